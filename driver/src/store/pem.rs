//! Parses PEM files. They may hold secrets, so an error is fixed text: the library's own errors
//! quote the offending line, which is the whole file if it has lost its line ends.

use ifrit_core::crypto::P256Signer;
use p256::{SecretKey, pkcs8::DecodePrivateKey};
use rustls_pki_types::{
    CertificateDer, PrivatePkcs8KeyDer,
    pem::{Error, PemObject},
};

/// Returns all certificates, of which there is at least one.
pub(crate) fn parse_certificates(pem: &str) -> Result<Vec<CertificateDer<'static>>, &'static str> {
    let certificates: Vec<_> = CertificateDer::pem_slice_iter(pem.as_bytes())
        .collect::<Result<_, _>>()
        .map_err(describe)?;
    if certificates.is_empty() {
        Err("it has no PEM section CERTIFICATE")
    } else {
        Ok(certificates)
    }
}

/// Returns the first private key.
pub(crate) fn parse_key(pem: &str) -> Result<P256Signer, &'static str> {
    let der = PrivatePkcs8KeyDer::pem_slice_iter(pem.as_bytes()).next();
    let der = der.ok_or("it has no PEM section PRIVATE KEY")?.map_err(describe)?;

    let secret =
        SecretKey::from_pkcs8_der(der.secret_pkcs8_der()).map_err(|_| "not a PKCS #8 P-256 key")?;
    P256Signer::from_scalar(&secret.to_bytes().into()).ok_or("the key is zero")
}

fn describe(error: Error) -> &'static str {
    match error {
        Error::MissingSectionEnd { .. } | Error::IllegalSectionStart { .. } => {
            "a PEM section is cut short, or has lost its line ends"
        }
        _ => "a PEM section is not valid Base64",
    }
}
