//! A CA and a certificate shared by both endpoints, for the stacks that do not provide their own.

use anyhow::Result;
use rcgen::{BasicConstraints, CertificateParams, IsCa, Issuer, KeyPair};

/// Host name of both endpoints.
pub const NAME: &str = "localhost";

/// PEM-encoded certificates and key.
pub struct Certs {
    pub root: String,
    pub certificate: String,
    pub key: String,
}

pub fn make() -> Result<Certs> {
    let ca_key = KeyPair::generate()?;
    let mut params = CertificateParams::new(Vec::<String>::new())?;
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let root = params.self_signed(&ca_key)?;
    let issuer = Issuer::new(params, ca_key);
    let key = KeyPair::generate()?;
    let certificate = CertificateParams::new(vec![NAME.to_owned()])?.signed_by(&key, &issuer)?;
    Ok(Certs { root: root.pem(), certificate: certificate.pem(), key: key.serialize_pem() })
}
