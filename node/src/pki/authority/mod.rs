//! Certificate issuance from a root certificate and its key, without a database or any I/O.

mod csr;
mod key;
#[cfg(test)]
mod tests;

pub use self::csr::{CSR_MAX, CsrError, generate_csr, requested_key};

use self::key::{DeterministicKey, SubjectKey};
use der::{Encode, asn1::OctetString};
use ifrit_core::{
    ClusterId, MemberId, Wall,
    certificate::{CertificateError, GRANT_OID, Grant, GrantError, PARAMS_OID, Root, member_uri},
    crypto::{P256Signer, P256Verifier, PublicKey, Signer},
    params::{ClusterParams, ClusterSpec, ParamsError},
};
use rcgen::{
    BasicConstraints, CertificateParams, CustomExtension, DistinguishedName, DnType,
    ExtendedKeyUsagePurpose::{ClientAuth, ServerAuth},
    IsCa, Issuer, KeyUsagePurpose, SanType,
};
use std::time::Duration;

/// DNS name in the TLS certificate of the CA's HTTPS service.
pub const SERVICE_NAME: &str = "ca.ifrit";
/// Validity period of a root certificate.
pub const ROOT_VALIDITY: Duration = Duration::from_hours(10 * 365 * 24);
/// The latest time that X.509 can represent, 9999-12-31T23:59:59Z, in seconds since the Unix epoch.
const LAST_SECOND: u64 = 253_402_300_799;

/// A root certificate and its key.
///
/// The authority sets every field of a certificate. Only the public key is taken from a request,
/// after its signature has proved possession of the private key. Issuance is deterministic: the
/// same key, id, dates and serial number produce the same bytes on every machine. The simulator
/// relies on this.
///
/// The `ifrit-ca` crate adds a database and a service. In an open cluster, each member uses this
/// module to issue its own certificate.
#[derive(Debug)]
pub struct Authority {
    key: P256Signer,
    root: Root,
}

/// An error creating an [`Authority`].
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum AuthorityError {
    /// The cluster parameters are invalid.
    #[error(transparent)]
    Params(#[from] ParamsError),
    /// The root certificate is invalid.
    #[error("invalid root certificate: {0}")]
    Root(CertificateError),
    /// The key does not match the root certificate.
    #[error("the CA's key does not match its root certificate")]
    WrongKey,
}

impl From<CertificateError> for AuthorityError {
    fn from(error: CertificateError) -> Self {
        Self::Root(error)
    }
}

impl Authority {
    /// Creates a cluster: a self-signed root that contains the parameters derived from `spec`.
    ///
    /// Dates are truncated to whole seconds. The root has serial number 1.
    ///
    /// # Errors
    /// Returns [`AuthorityError::Params`] if `spec` cannot be satisfied, or
    /// [`AuthorityError::Root`] if `not_after` precedes `not_before`.
    pub fn create(
        key: P256Signer,
        cluster: ClusterId,
        spec: &ClusterSpec,
        not_before: Wall,
        not_after: Wall,
    ) -> Result<Self, AuthorityError> {
        let params = ClusterParams::new(cluster, spec)?;
        let der = self_signed_root(&params, 1, &key, not_before, not_after);
        let root = Root::parse(&der, &P256Verifier)?;
        Ok(Self { key, root })
    }

    /// Creates the cluster's next root, with a new key. The old root signs a cross-certificate that
    /// names the new root as its successor. Members accept certificates from both roots until
    /// `until`, which may have passed.
    ///
    /// # Errors
    /// Returns [`AuthorityError::Root`] if the dates are out of order, `key` is the current root's
    /// key, or the cluster is open.
    pub fn successor(
        &self,
        key: P256Signer,
        not_before: Wall,
        not_after: Wall,
        until: Wall,
    ) -> Result<Self, AuthorityError> {
        self.successor_with(&self.root.params, key, not_before, not_after, until)
    }

    /// Like [`Authority::successor`], but with new parameters. Only the timing may change.
    ///
    /// # Errors
    /// In addition to the errors of [`Authority::successor`], returns [`AuthorityError::Params`] if
    /// the patience is invalid, or [`AuthorityError::Root`] if any other parameter changes.
    pub fn successor_with(
        &self,
        params: &ClusterParams,
        key: P256Signer,
        not_before: Wall,
        not_after: Wall,
        until: Wall,
    ) -> Result<Self, AuthorityError> {
        params.check()?;

        let serial = self.root.serial + 1;
        let der = self_signed_root(params, serial, &key, not_before, not_after);
        let cross_params = ca_params(&params.id, serial, not_before.min(until), until);
        let cross = self.sign(&cross_params, &key.public_key());

        // Parsing the bare certificate drops the current root's own predecessor.
        let former = Root::parse(self.root.der(), &P256Verifier)?;
        let root = Root::parse(&der, &P256Verifier)?.with_former(former, &cross, &P256Verifier)?;
        Ok(Self { key, root })
    }

    /// Reissues the root with the same key and new parameters. Only the timing may change. The new
    /// root is valid from `not_before`, or from just after the start of this one if that is later.
    ///
    /// # Errors
    /// Returns [`AuthorityError::Params`] if the patience is invalid, or [`AuthorityError::Root`]
    /// if any other parameter changes or the cluster is open.
    pub fn reissue(
        &self,
        params: &ClusterParams,
        not_before: Wall,
    ) -> Result<Self, AuthorityError> {
        params.check()?;

        let not_before = not_before.max(self.root.not_before + Duration::from_secs(1));
        let der =
            self_signed_root(params, self.root.serial, &self.key, not_before, self.root.not_after);

        let root = self.root.reissue(&der, &P256Verifier);
        let root = root.ok_or(CertificateError::Profile("only the timing of a root can change"))?;
        Ok(Self { key: self.key.clone(), root })
    }

    /// Opens an authority from its key and the [bundle](Root::bundle) of its root.
    ///
    /// # Errors
    /// Returns an [`AuthorityError`] if the root is invalid or the key does not match it.
    pub fn open(key: P256Signer, root: &[u8]) -> Result<Self, AuthorityError> {
        let root = Root::from_bundle(root, &P256Verifier)?;
        if key.public_key() != root.key {
            return Err(AuthorityError::WrongKey);
        }
        Ok(Self { key, root })
    }

    /// Returns the root certificate.
    pub fn root(&self) -> &Root {
        &self.root
    }

    /// Returns the root's private key.
    pub fn key(&self) -> &P256Signer {
        &self.key
    }

    /// Issues a DER-encoded member certificate of about 400 bytes.
    ///
    /// To renew a certificate, call this with the same id and key. Dates are truncated to whole
    /// seconds. Use a new `serial` each time.
    pub fn issue(
        &self,
        key: &PublicKey,
        id: MemberId,
        not_before: Wall,
        not_after: Wall,
        serial: u64,
    ) -> Vec<u8> {
        self.sign(&self.member_params(&id, not_before, not_after, serial), key)
    }

    /// Like [`Authority::issue`], but also attests the member's name and roles.
    ///
    /// # Errors
    /// Returns a [`GrantError`] if the grant is invalid.
    pub fn issue_with(
        &self,
        key: &PublicKey,
        id: MemberId,
        (not_before, not_after): (Wall, Wall),
        serial: u64,
        grant: &Grant,
    ) -> Result<Vec<u8>, GrantError> {
        let mut params = self.member_params(&id, not_before, not_after, serial);
        let grant = grant.encode()?;
        if !grant.is_empty() {
            params.custom_extensions = vec![extension(&GRANT_OID.map(u64::from), &grant)];
        }
        Ok(self.sign(&params, key))
    }

    /// Issues the TLS certificate of the CA's HTTPS service, for the DNS name `ca.ifrit`. The
    /// certificate has no URI, so it cannot be used as a member certificate.
    pub fn issue_service(
        &self,
        key: &PublicKey,
        not_before: Wall,
        not_after: Wall,
        serial: u64,
    ) -> Vec<u8> {
        let mut params = base_params(serial, not_before, not_after);
        params.subject_alt_names =
            vec![SanType::DnsName(SERVICE_NAME.try_into().expect("name is ASCII"))];
        params.extended_key_usages = vec![ServerAuth];
        self.sign(&params, key)
    }

    /// Issues a certificate with modified fields, to emulate other CAs in tests.
    #[cfg(feature = "testing")]
    pub fn issue_modified(
        &self,
        key: &PublicKey,
        id: MemberId,
        serial: u64,
        change: &dyn Fn(&mut CertificateParams),
    ) -> Vec<u8> {
        let mut params = self.member_params(&id, self.root.not_before, self.root.not_after, serial);
        change(&mut params);
        self.sign(&params, key)
    }

    fn member_params(
        &self,
        id: &MemberId,
        not_before: Wall,
        not_after: Wall,
        serial: u64,
    ) -> CertificateParams {
        let uri = member_uri(&self.root.params.id, id);
        let mut params = base_params(serial, not_before, not_after);
        params.subject_alt_names = vec![SanType::URI(uri.try_into().expect("URI is ASCII"))];
        params.extended_key_usages = vec![ServerAuth, ClientAuth];
        params
    }

    /// Signs a certificate for `subject` with the root key, and returns its DER encoding.
    fn sign(&self, params: &CertificateParams, subject: &PublicKey) -> Vec<u8> {
        let root = &self.root;
        let issuer_params =
            ca_params(&root.params.id, root.serial, root.not_before, root.not_after);
        let issuer = Issuer::new(issuer_params, DeterministicKey::new(&self.key));
        params
            .signed_by(&SubjectKey(*subject), &issuer)
            .expect("parameters are valid")
            .der()
            .to_vec()
    }
}

/// Creates a self-signed root certificate (DER) that contains the cluster parameters.
fn self_signed_root(
    cluster: &ClusterParams,
    serial: u64,
    key: &P256Signer,
    not_before: Wall,
    not_after: Wall,
) -> Vec<u8> {
    let mut params = ca_params(&cluster.id, serial, not_before, not_after);
    params.custom_extensions = vec![extension(&PARAMS_OID.map(u64::from), &cluster.encode())];
    params.self_signed(&DeterministicKey::new(key)).expect("parameters are valid").der().to_vec()
}

/// Returns a non-critical extension. The value is wrapped in an OCTET STRING so that other tools
/// can print the certificate.
fn extension(oid: &[u64], value: &[u8]) -> CustomExtension {
    let value = OctetString::new(value).and_then(|value| value.to_der());
    CustomExtension::from_oid_content(oid, value.expect("extension values are small"))
}

/// Returns the parameters of a root certificate or cross-certificate. Each root of a cluster has a
/// distinct subject name.
fn ca_params(
    cluster: &ClusterId,
    serial: u64,
    not_before: Wall,
    not_after: Wall,
) -> CertificateParams {
    let suffix = if serial == 1 { String::new() } else { format!(" root {serial}") };
    let mut params = base_params(serial, not_before, not_after);
    params.distinguished_name.push(DnType::CommonName, format!("ifrit {cluster}{suffix}"));
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    params
}

/// Returns parameters with an empty subject and no extensions. Times are truncated to whole
/// seconds.
fn base_params(serial: u64, not_before: Wall, not_after: Wall) -> CertificateParams {
    let time = |wall: Wall| {
        rcgen::date_time_ymd(1970, 1, 1)
            + Duration::from_secs((wall.as_unix_millis() / 1000).min(LAST_SECOND))
    };

    let mut params = CertificateParams::default();
    params.distinguished_name = DistinguishedName::new();
    params.serial_number = Some(serial.into());
    params.not_before = time(not_before);
    params.not_after = time(not_after);
    params
}

/// Returns the start of validity for a certificate issued at `now`. It is backdated so that members
/// with a slow clock can use the certificate immediately.
pub fn backdated(now: Wall, by_s: u32) -> Wall {
    Wall::from_unix_millis(now.as_unix_millis().saturating_sub(u64::from(by_s) * 1000))
}
