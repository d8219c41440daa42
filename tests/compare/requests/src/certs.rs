//! A CA and a certificate shared by both endpoints, for the stacks that do not provide their own.

use anyhow::Result;
use rcgen::{BasicConstraints, CertificateParams, IsCa, Issuer, KeyPair, PKCS_ECDSA_P256_SHA256};
use std::env::var;

/// Host name of both endpoints.
pub const NAME: &str = "localhost";

/// PEM-encoded certificates and key.
pub struct Certs {
    pub root: String,
    pub certificate: String,
    pub key: String,
}

impl Certs {
    /// Returns the environment that passes these to a server process.
    pub fn to_env(&self) -> [(&str, &str); 3] {
        [("ROOT", &self.root), ("CERTIFICATE", &self.certificate), ("KEY", &self.key)]
    }

    pub fn from_env() -> Result<Self> {
        Ok(Self { root: var("ROOT")?, certificate: var("CERTIFICATE")?, key: var("KEY")? })
    }
}

/// Uses P-256 as Ifrit does. rcgen's default, P-384, would slow the other stacks' handshakes.
pub fn make() -> Result<Certs> {
    let ca_key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256)?;
    let mut params = CertificateParams::new(Vec::<String>::new())?;
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let root = params.self_signed(&ca_key)?;
    let issuer = Issuer::new(params, ca_key);
    let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256)?;
    let certificate = CertificateParams::new(vec![NAME.to_owned()])?.signed_by(&key, &issuer)?;
    Ok(Certs { root: root.pem(), certificate: certificate.pem(), key: key.serialize_pem() })
}
