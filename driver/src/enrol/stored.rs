//! Obtains a usable identity for a data directory: the stored one, a renewed one, or a new one.

use super::{
    error::{EnrolError, Reason},
    protocol::workload_digest,
    requests::{Enrolment, read_token, request_enrolment, request_renewal, request_with_token},
};
use crate::{
    host::System,
    store::{CERTIFICATE_FILE, KEY_FILE, Store, StoreError},
};
use data_encoding::{BASE64URL_NOPAD, HEXLOWER};
use ifrit_core::{
    MemberId, Undialable, Wall,
    certificate::{Root, claimed_id},
    crypto::P256Signer,
};
use ifrit_node::{
    Contact,
    pki::{Admission, Identity, IdentityError, Invite, PlatformToken, RingVerifier},
};
use serde_json::Value;
use std::net::SocketAddr;

/// Returns a usable identity for the store's directory, and saves it there.
///
/// | the directory holds | result |
/// |---|---|
/// | a valid identity | that identity; renewed first only if the invite names an unknown root |
/// | an expired certificate | renewed if the CA's grace period allows; otherwise enrolled with `invite` |
/// | a certificate that is not valid yet | renewed, which succeeds unless the local clock is behind |
/// | an unusable identity, or none | enrolled with `invite`; the id stays the same if the key is intact |
/// | a revoked member | [`Revoked`](super::EnrolErrorKind::Revoked) |
/// | a member of a cluster other than the invite's | an error |
///
/// A member that has enrolled trusts only its stored root and that root's successors, whatever root
/// the invite names.
///
/// A damaged key is renamed, never overwritten. If the directory is read-only, a renewed
/// certificate is used without being saved. `addrs` are the addresses at which peers will reach
/// this member; the CA hands out the first to members that enrol later.
///
/// # Errors
/// Returns an [`EnrolError`] on failure. A generated key remains in the directory and is reused by
/// the next attempt.
pub fn obtain_identity(
    invite: Option<&str>,
    store: &mut Store,
    addrs: &[SocketAddr],
    now: Wall,
) -> Result<Identity, EnrolError> {
    obtain_with_invite(invite, store, addrs, now).map_err(EnrolError)
}

fn obtain_with_invite(
    invite: Option<&str>,
    store: &mut Store,
    addrs: &[SocketAddr],
    now: Wall,
) -> Result<Identity, Reason> {
    Undialable::check(addrs)?;

    let mut files = Files::read(store)?;
    if files.is_revoked(store, now) {
        return Err(Reason::Revoked);
    }

    let stored = files.identity(store).and_then(|identity| {
        identity.check_dates(now)?;
        Ok(identity)
    });
    let invite = match invite.map(str::parse::<Invite>).transpose() {
        Err(error) if (files.certificate.is_some() && stored.is_ok()) || files.can_renew(store) => {
            tracing::warn!(%error, "the invite is invalid; using the stored identity");
            None
        }
        parsed => parsed?,
    };

    if let (Some(invite), Some(root), Some(_)) = (&invite, &files.root, &files.certificate) {
        check_cluster(store, root, invite.cluster)?;
    }

    let identity = match (stored, &invite) {
        (Ok(identity), None) => identity,
        (Ok(identity), Some(invite)) if identity.root.matches_fingerprint(&invite.fingerprint) => {
            tracing::info!(
                "already enrolled, so the invite is not used; the member keeps its id, name and roles"
            );
            identity
        }
        // Either this member has missed a rotation of the root, or the invite is very old.
        (Ok(identity), Some(invite)) => match replace(&files, Some(invite), store, addrs, now) {
            Ok(replacement) => replacement,
            Err(Reason::Revoked) => return Err(Reason::Revoked),
            Err(error) => {
                tracing::warn!(%error, "the invite is for another root of this cluster; using the stored identity");
                identity
            }
        },
        (Err(problem), invite) => {
            replace_unusable(&files, problem, invite.as_ref(), store, addrs, now)?
        }
    };

    if let Some(invite) = &invite
        && store.ca().is_none()
        && let Err(error) = store.save_ca(&invite.ca)
    {
        tracing::warn!(%error, "failed to save the CA's address from the invite");
    }

    store.set_identity(identity.clone(), invite.map(Admission::Invite));
    Ok(identity)
}

/// Like [`obtain_identity`], but with a platform's token.
///
/// | the directory holds | result |
/// |---|---|
/// | a member that enrolled with an invite | as for [`obtain_identity`] |
/// | a valid identity; the token is this workload's or unreadable | that identity, without a request to the CA |
/// | a revoked identity; the token is this workload's | [`Revoked`](super::EnrolErrorKind::Revoked) |
/// | a revoked identity; the token is unreadable | the token's error |
/// | another workload's identity | a new key, enrolled with the token |
/// | an expired identity, or none | renewed or enrolled with the token |
///
/// An unreadable token does not yield [`Revoked`](super::EnrolErrorKind::Revoked), because the next
/// token may belong to a new workload that replaces the revoked member.
///
/// # Errors
/// See [`obtain_identity`].
pub fn obtain_identity_with_token(
    token: &PlatformToken,
    store: &mut Store,
    addrs: &[SocketAddr],
    now: Wall,
) -> Result<Identity, EnrolError> {
    obtain_with_token(token, store, addrs, now).map_err(EnrolError)
}

fn obtain_with_token(
    token: &PlatformToken,
    store: &mut Store,
    addrs: &[SocketAddr],
    now: Wall,
) -> Result<Identity, Reason> {
    Undialable::check(addrs)?;

    let mut files = Files::read(store)?;
    let is_revoked = files.is_revoked(store, now);
    let stored = files.identity(store).ok();

    let was_invited =
        stored.as_ref().is_some_and(|identity| identity.certificate.grant().scope.is_none());
    if was_invited {
        return obtain_with_invite(None, store, addrs, now);
    }

    // The configured root may have been rotated out because its key leaked.
    let fingerprint = files.root.as_ref().map_or(token.fingerprint, |root| root.fingerprint);
    let token = &PlatformToken { fingerprint, ..token.clone() };
    let admission = Some(Admission::Token(token.clone()));

    let jwt = read_token(store.host(), token);
    if let Some(identity) = &stored {
        // `None` if the token is unreadable or malformed.
        let is_own = jwt.as_ref().ok().and_then(|jwt| is_token_of(jwt.as_bytes(), &identity.id()));
        if is_revoked && is_own == Some(true) {
            return Err(Reason::Revoked);
        }

        if !is_revoked && is_own != Some(false) && identity.check_dates(now).is_ok() {
            store.set_identity(identity.clone(), admission);
            if store.ca() != Some(&token.ca)
                && let Err(error) = store.save_ca(&token.ca)
            {
                tracing::warn!(%error, "failed to save the CA's address");
            }
            return Ok(identity.clone());
        }
    }

    let jwt = jwt?;
    let request = || {
        let key = load_or_generate_key(store)?;
        let addr = Contact::new(addrs.iter().copied());
        request_with_token(store.host(), token, &jwt, &key, files.certificate.as_deref(), addr, now)
    };
    let enrolment = match request() {
        Err(Reason::OtherWorkload) => {
            tracing::info!("the directory was another workload's; enrolling as a new member");
            discard_identity(store, stored.is_some())?;
            request()?
        }
        result => result?,
    };

    let identity = save(store, &token.ca, enrolment);
    store.set_identity(identity.clone(), admission);
    Ok(identity)
}

/// Clears the certificate and key out of the directory. A workload's key is useless without its
/// tokens, so it is deleted. Any other key is set aside.
fn discard_identity(store: &Store, is_workload: bool) -> Result<(), StoreError> {
    for name in [CERTIFICATE_FILE, KEY_FILE] {
        let path = store.dir().join(name);
        if !store.host().exists(&path) {
            continue;
        }

        let removed = if is_workload {
            store.host().remove(&path)
        } else {
            store.host().set_aside(&path).map(drop)
        };
        removed.map_err(|cause| StoreError::Io { path, cause })?;
    }
    Ok(())
}

/// Returns whether the token that is in the file now names the workload of `member`, or `None` if
/// it is unreadable.
///
/// A member that has started without a readable token may have another workload's identity. It must
/// then be restarted, which enrols it anew.
pub fn has_token_of(token: &PlatformToken, member: &MemberId) -> Option<bool> {
    is_token_of(read_token(&System, token).ok()?.as_bytes(), member)
}

/// Returns whether a token names the workload of `member`, or `None` if it is malformed.
///
/// The id commits to the claim that identifies the workload. Only the CA knows which claim that is,
/// so this tries them all. The token need not be valid: the CA verifies it at the next renewal.
fn is_token_of(token: &[u8], member: &MemberId) -> Option<bool> {
    let payload = token.split(|byte| *byte == b'.').nth(1)?;
    let json = BASE64URL_NOPAD.decode(payload).ok()?;
    let claims: Value = serde_json::from_slice(&json).ok()?;
    let issuer = claims["iss"].as_str()?;

    let mut pending = vec![&claims];
    while let Some(claim) = pending.pop() {
        match claim {
            Value::String(text) if workload_digest::<16>(&[issuer, text]) == member.0[16..] => {
                return Some(true);
            }
            Value::Array(items) => pending.extend(items),
            Value::Object(fields) => pending.extend(fields.values()),
            _ => {}
        }
    }
    Some(false)
}

/// Checks that the cluster of the stored `root` is the one that the configuration names.
pub(super) fn check_cluster(store: &Store, root: &Root, given: [u8; 8]) -> Result<(), Reason> {
    if root.params.id.prefix() == given {
        return Ok(());
    }

    Err(Reason::OtherCluster {
        dir: store.dir().into(),
        stored: root.params.id,
        given: HEXLOWER.encode(&given),
    })
}

/// The identity files that are present and intact.
struct Files {
    root: Option<Root>,
    certificate: Option<Vec<u8>>,
    key: Option<P256Signer>,
}

impl Files {
    /// Reads the files. Fails if one cannot be read at the moment.
    fn read(store: &Store) -> Result<Self, Reason> {
        fn intact<T>(result: Result<T, IdentityError>) -> Result<Option<T>, StoreError> {
            match result {
                Err(error @ IdentityError::Io { .. }) => Err(error.into()),
                result => Ok(result.ok()),
            }
        }

        let files = store.files();
        let root = intact(files.root())?;
        let certificate = intact(files.certificate())?;
        let key = intact(files.existing_key())?.flatten();
        Ok(Self { root, certificate, key })
    }

    /// Returns `true` if a stored list revokes the certificate. Also applies the lists' root
    /// rotations to `self.root`.
    fn is_revoked(&mut self, store: &Store, now: Wall) -> bool {
        let (Some(root), Some(der)) = (&mut self.root, &self.certificate) else { return false };
        let revoked = store.persisted().revocations(root, &RingVerifier, now);
        claimed_id(der, root).is_some_and(|id| revoked.contains(&id))
    }

    /// Returns the root, certificate and key, all of which a renewal needs.
    fn renewal(&self) -> Option<(&Root, &[u8], &P256Signer)> {
        Some((self.root.as_ref()?, self.certificate.as_deref()?, self.key.as_ref()?))
    }

    fn can_renew(&self, store: &Store) -> bool {
        self.renewal().is_some() && store.ca().is_some()
    }

    fn identity(&self, store: &Store) -> Result<Identity, IdentityError> {
        match self.renewal() {
            Some((root, der, key)) => Identity::new(&root.bundle(), der, key.clone()),
            // The error names the file that is missing or damaged.
            None => store.files().load(),
        }
    }
}

/// Replaces an identity that is unusable because of `problem`, if the CA can help with that.
fn replace_unusable(
    files: &Files,
    problem: IdentityError,
    invite: Option<&Invite>,
    store: &mut Store,
    addrs: &[SocketAddr],
    now: Wall,
) -> Result<Identity, Reason> {
    if invite.is_none() && !files.can_renew(store) {
        return Err(StoreError::from(problem).into());
    }

    let identity = replace(files, invite, store, addrs, now).map_err(|error| match problem {
        // Most likely the local clock is behind, so the CA's absence is not the cause.
        IdentityError::NotYetValid { .. }
            if error.is_temporary() || matches!(error, Reason::Clock(_)) =>
        {
            StoreError::from(problem).into()
        }
        IdentityError::Expired { ago, .. } if error.is_temporary() => {
            Reason::Expired { ago, cause: Box::new(error) }
        }
        _ => error,
    })?;

    if files.key.is_some() && files.root.is_some() {
        let id = identity.id();
        let grant = identity.certificate.grant();
        tracing::info!(%id, name = grant.name, roles = ?grant.roles, "the CA has replaced a certificate that was expired, not yet valid or damaged");
    }
    Ok(identity)
}

/// Obtains a certificate from the CA: by renewal if possible, which does not consume the invite.
fn replace(
    files: &Files,
    invite: Option<&Invite>,
    store: &mut Store,
    addrs: &[SocketAddr],
    now: Wall,
) -> Result<Identity, Reason> {
    let mut refusal = Reason::NotRenewable;
    if let Some((root, der, key)) = files.renewal() {
        // The invite may have a newer address.
        let mut cas: Vec<String> =
            store.ca().into_iter().chain(invite.map(|invite| &invite.ca)).cloned().collect();
        cas.dedup();

        for ca in cas {
            match request_renewal(store.host(), &ca, root, der, key, now) {
                Ok(renewed) => {
                    if invite.is_some() {
                        tracing::warn!(
                            "the certificate was renewed, so the invite is not used; the member keeps its name and roles. To change its roles, use `ifrit ca roles`"
                        );
                    }
                    return Ok(save(store, &ca, renewed));
                }
                Err(error @ (Reason::Revoked | Reason::Clock(_) | Reason::ClockSkew { .. })) => {
                    return Err(error);
                }
                Err(error) => refusal = error,
            }
        }
    }

    // Use the invite only if retrying the renewal is unlikely to help.
    let Some(invite) = invite else { return Err(refusal) };
    if refusal.is_temporary() && !refusal.may_be_unrenewable() {
        return Err(refusal);
    }

    // The invite's root may have been rotated out because its key leaked.
    let stored_root = files.root.as_ref().filter(|root| root.params.id.prefix() == invite.cluster);
    let fingerprint = stored_root.map_or(invite.fingerprint, |root| root.fingerprint);
    let invite = &Invite { fingerprint, ..invite.clone() };

    let key = load_or_generate_key(store)?;
    let addr = Contact::new(addrs.iter().copied());
    let previous = files.certificate.as_deref();
    let mut enrolment = match request_enrolment(store.host(), invite, &key, previous, addr, now) {
        Err(error) if files.renewal().is_some() => return Err(error.after_renewal(refusal)),
        result => result?,
    };

    add_invite_members(&mut enrolment.contacts.addrs, invite, addrs);
    Ok(save(store, &invite.ca, enrolment))
}

/// Adds the members that the invite names to `contacts`, except for this member and duplicates.
fn add_invite_members(contacts: &mut Vec<Contact>, invite: &Invite, own_addrs: &[SocketAddr]) {
    for member in &invite.members {
        let is_known = contacts.iter().any(|contact| contact.addrs().contains(member));
        if !is_known && !own_addrs.contains(member) {
            contacts.push((*member).into());
        }
    }
}

/// Saves what the CA has returned. The key is already on disk, so the next start can obtain the
/// rest again if this fails.
fn save(store: &mut Store, ca: &str, Enrolment { identity, contacts }: Enrolment) -> Identity {
    // Attempt every write, even if an earlier one fails.
    let saved = [
        store.save_contacts(contacts),
        store.save_ca(ca),
        store.files().save(&identity).map_err(StoreError::from),
    ];
    if let Some(error) = saved.into_iter().find_map(Result::err) {
        tracing::warn!(%error, "failed to save the new certificate; until it is saved, a restart will need the CA again");
        store.set_unsaved(ca, identity.clone());
    }
    identity
}

/// Loads the stored key, or generates a new key and saves it before use.
pub(super) fn load_or_generate_key(store: &Store) -> Result<P256Signer, StoreError> {
    match store.files().existing_key() {
        Ok(Some(key)) => return Ok(key),
        Ok(None) => {}
        Err(IdentityError::Damaged { .. }) => {
            let path = store.dir().join(KEY_FILE);
            let kept =
                store.host().set_aside(&path).map_err(|cause| StoreError::Io { path, cause })?;
            tracing::warn!(kept = %kept.display(), "the key is damaged; enrolling as a new member");
        }
        Err(error) => return Err(error.into()),
    }

    let key = store.host().generate_key();
    store.files().save_key(&key)?;
    Ok(key)
}
