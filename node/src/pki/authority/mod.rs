//! Issues certificates, with a root certificate and its key. Has no database and does no I/O.

mod csr;
#[cfg(test)]
mod tests;
pub(crate) mod x509;

pub use self::csr::{CSR_MAX, CsrError, generate_csr, requested_key};

use self::x509::{CLIENT_AUTH, Fields, SERVER_AUTH, ascii};
use der::asn1::{ObjectIdentifier, OctetString};
use ifrit_core::{
    MemberId, NetworkId, Wall,
    certificate::{CertificateError, PARAMS_OID, Root, member_uri},
    crypto::{P256Signer, P256Verifier, PublicKey, Signer},
    params::{NetworkParams, NetworkSpec, ParamsError},
};
use std::time::Duration;
use x509_cert::{ext::pkix::name::GeneralName, name::Name};

/// The name in the TLS certificate of the CA's own HTTPS service.
pub const SERVICE_NAME: &str = "ca.ifrit";
/// How long a root is valid.
pub const ROOT_VALIDITY: Duration = Duration::from_secs(10 * 365 * 86_400);

/// A root certificate and its key.
///
/// All fields of a certificate are set here. Of a request only the public key is used, once the signature has
/// proved that the requester has the private key. Issuing is deterministic: the same key, id, dates and
/// serial number give the same bytes on every machine. The simulator relies on that.
///
/// The module `ca` (with the feature of that name) adds a database and a service. In an [open
/// network](crate::enrol), each member issues its own certificate with this module.
#[derive(Debug)]
pub struct Authority {
    key: P256Signer,
    root: Root,
}

/// Why an [`Authority`] cannot be created.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum AuthorityError {
    /// The network's parameters are impossible.
    #[error(transparent)]
    Params(#[from] ParamsError),
    /// The root certificate is invalid.
    #[error("the root certificate: {0}")]
    Root(#[from] CertificateError),
    /// The key does not belong to the root.
    #[error("the CA's key does not belong to its root certificate")]
    WrongKey,
}

impl Authority {
    /// Creates a network: a self-signed root that contains the parameters for `wish`.
    ///
    /// Dates are cut to whole seconds. The root has serial number 1.
    ///
    /// # Errors
    /// [`AuthorityError::Params`] if `wish` is impossible; [`AuthorityError::Root`] if the end is before the
    /// beginning.
    pub fn create(
        key: P256Signer,
        network: NetworkId,
        wish: &NetworkSpec,
        not_before: Wall,
        not_after: Wall,
    ) -> Result<Self, AuthorityError> {
        let params = NetworkParams::new(network, wish)?;
        let root = root(&params, 1, &key, not_before, not_after);
        let root = Root::parse(&root, &P256Verifier)?;
        Ok(Self { key, root })
    }

    /// Creates the next root of the same network, with another key. The old root signs a cross certificate
    /// that names it as the successor. Until `until`, members accept certificates of both roots.
    ///
    /// # Errors
    /// [`AuthorityError::Root`] if the dates are not in order, `key` belongs to this root, or the network is
    /// open.
    pub fn succeed(
        &self,
        key: P256Signer,
        not_before: Wall,
        not_after: Wall,
        until: Wall,
    ) -> Result<Self, AuthorityError> {
        self.succeed_with(&self.root.params, key, not_before, not_after, until)
    }

    /// Like [`Authority::succeed`], with other parameters. Only the patience can change.
    ///
    /// # Errors
    /// The same, [`AuthorityError::Params`] if the patience is impossible, and [`AuthorityError::Root`] if anything else
    /// changes.
    pub fn succeed_with(
        &self,
        params: &NetworkParams,
        key: P256Signer,
        not_before: Wall,
        not_after: Wall,
        until: Wall,
    ) -> Result<Self, AuthorityError> {
        params.check()?;
        let generation = self.root.generation + 1;
        let root = root(params, generation, &key, not_before, not_after);
        let subject = name_of(&params.id, generation);
        let public = key.public_key();
        let cross = Fields::of_ca(self.name(), subject, &public, generation, not_before, until);
        let cross = cross.sign(&self.key);
        let former = Root::parse(self.root.der(), &P256Verifier)?;
        let root = Root::parse(&root, &P256Verifier)?.with_former(former, &cross, &P256Verifier)?;
        Ok(Self { key, root })
    }

    /// Opens an authority from its key and the [bundle](Root::bundle) of its root.
    ///
    /// # Errors
    /// [`AuthorityError`] if the root is invalid, or the key does not belong to it.
    pub fn open(key: P256Signer, root: &[u8]) -> Result<Self, AuthorityError> {
        let root = Root::from_bundle(root, &P256Verifier)?;
        if key.public_key() != root.key {
            return Err(AuthorityError::WrongKey);
        }
        Ok(Self { key, root })
    }

    /// The root certificate.
    pub fn root(&self) -> &Root {
        &self.root
    }

    /// The root's key.
    pub fn key(&self) -> &P256Signer {
        &self.key
    }

    /// Issues a member's certificate: DER, about 400 bytes.
    ///
    /// To renew a certificate, call this with the same id and key. Dates are cut to whole seconds. Use a new
    /// `serial` each time.
    pub fn issue(
        &self,
        key: &PublicKey,
        id: MemberId,
        not_before: Wall,
        not_after: Wall,
        serial: u64,
    ) -> Vec<u8> {
        self.member(key, &id, not_before, not_after, serial).sign(&self.key)
    }

    /// Issues the TLS certificate of the CA's HTTPS service, for [`SERVICE_NAME`]. It has no URI, so it
    /// cannot be used as a member's.
    pub fn issue_service(&self, key: &PublicKey, not_before: Wall, not_after: Wall, serial: u64) -> Vec<u8> {
        let name = GeneralName::DnsName(ascii(SERVICE_NAME));
        let usages = vec![SERVER_AUTH];
        Fields::of_leaf(self.name(), name, usages, key, serial, not_before, not_after).sign(&self.key)
    }

    /// Signs a certificate as a CA with other habits would, for tests.
    #[cfg(test)]
    pub(crate) fn issue_changed(
        &self,
        key: &PublicKey,
        id: MemberId,
        serial: u64,
        change: &dyn Fn(&mut Fields),
    ) -> Vec<u8> {
        let mut fields = self.member(key, &id, self.root.not_before, self.root.not_after, serial);
        change(&mut fields);
        fields.sign(&self.key)
    }

    fn member(
        &self,
        key: &PublicKey,
        id: &MemberId,
        not_before: Wall,
        not_after: Wall,
        serial: u64,
    ) -> Fields {
        let name = GeneralName::UniformResourceIdentifier(ascii(&member_uri(&self.root.params.id, id)));
        let usages = vec![SERVER_AUTH, CLIENT_AUTH];
        Fields::of_leaf(self.name(), name, usages, key, serial, not_before, not_after)
    }

    /// The issuer name in the certificates.
    fn name(&self) -> Name {
        name_of(&self.root.params.id, self.root.generation)
    }
}

/// A root certificate (DER) that contains the network's parameters.
fn root(
    params: &NetworkParams,
    generation: u64,
    key: &P256Signer,
    not_before: Wall,
    not_after: Wall,
) -> Vec<u8> {
    let name = name_of(&params.id, generation);
    let oid = ObjectIdentifier::from_arcs(PARAMS_OID).expect("an OID");
    // As an OCTET STRING, so that tools can print the certificate.
    let encoded = OctetString::new(&params.encode()[..]).expect("59 bytes");
    Fields::of_ca(name.clone(), name, &key.public_key(), generation, not_before, not_after)
        .with((oid, false, &encoded))
        .sign(key)
}

/// The name of a root. Each root of a network has a different one.
fn name_of(network: &NetworkId, generation: u64) -> Name {
    let number = if generation == 1 { String::new() } else { format!(" root {generation}") };
    format!("CN=ifrit {network}{number}").parse().expect("hexadecimal digits need no escape")
}

/// The start of the validity of a certificate issued `now`: a little earlier, so that members with a slow
/// clock can use it at once.
pub(crate) fn backdated(now: Wall, by_s: u32) -> Wall {
    Wall(now.0.saturating_sub(u64::from(by_s) * 1000))
}
