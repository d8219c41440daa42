//! Signing of application data with the member's key.

use crate::pki::{identity::Identity, verifier::RingVerifier};
use ifrit_core::{
    MemberId,
    crypto::{P256Signer, PublicKey, Signature, Signed, Signer, Verifier},
    params::ClusterParams,
    records::{self, Cause, Note},
};

/// The result of verifying a signature.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum SignatureStatus {
    /// The member's application signed exactly these bytes in this cluster. The member may have
    /// left since.
    Valid,
    /// The bytes, the signer or the cluster do not match, or the signature is not an application
    /// signature.
    Invalid,
    /// The signature cannot be verified because the member's certificate is unknown. The member has
    /// not yet been added to the view, or has been removed from it.
    Unknown,
}

/// Signs application data with the member's key, in domains that the protocol does not use.
#[derive(Clone, Debug)]
pub struct AppSigner {
    cluster: ClusterParams,
    me: MemberId,
    key: P256Signer,
}

impl AppSigner {
    /// Creates a signer with this identity's key.
    pub fn new(identity: &Identity) -> Self {
        Self { cluster: identity.root.params, me: identity.id(), key: identity.signer.clone() }
    }

    pub(crate) fn cluster(&self) -> &ClusterParams {
        &self.cluster
    }

    pub(crate) fn me(&self) -> MemberId {
        self.me
    }

    /// Signs the wills that supersede this member's note (R21).
    pub(crate) fn wills(&self, note: &Note) -> Vec<(Cause, Signed)> {
        note.wills(&mut self.key.clone()).collect()
    }

    /// Signs a body that already includes its domain separation prefix.
    pub(super) fn sign_raw(&self, body: &[u8]) -> Signature {
        self.key.clone().sign(body)
    }

    /// Signs `bytes` with a domain separation prefix, so that the signature is never valid for a
    /// protocol message.
    pub fn sign(&self, bytes: &[u8]) -> Signature {
        self.key.clone().sign(&records::application_body(&self.cluster, &self.me, bytes))
    }

    /// Verifies a signature by member `id` against its public `key`. The local member's key is
    /// always known.
    pub fn verify(
        &self,
        id: &MemberId,
        key: Option<PublicKey>,
        bytes: &[u8],
        signature: &Signature,
    ) -> SignatureStatus {
        let Some(key) = key.or_else(|| (*id == self.me).then(|| self.key.public_key())) else {
            return SignatureStatus::Unknown;
        };

        let body = records::application_body(&self.cluster, id, bytes);
        if RingVerifier.verify(&key, &body, signature) {
            SignatureStatus::Valid
        } else {
            SignatureStatus::Invalid
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::tests::network::{authority, identity};
    use ifrit_core::records::Accusation;
    use proptest::prelude::*;

    fn signer(n: u8) -> AppSigner {
        AppSigner::new(&identity(&authority(1), n))
    }

    #[test]
    fn signature_is_bound_to_member_cluster_and_payload() {
        let (one, two) = (signer(1), signer(2));
        let signature = one.sign(b"text");
        let key = Some(one.key.public_key());
        assert_eq!(two.verify(&one.me, key, b"text", &signature), SignatureStatus::Valid);
        assert_eq!(two.verify(&one.me, key, b"texts", &signature), SignatureStatus::Invalid);
        assert_eq!(
            two.verify(&two.me, key, b"text", &signature),
            SignatureStatus::Invalid,
            "signature should cover the id"
        );
        assert_eq!(two.verify(&one.me, None, b"text", &signature), SignatureStatus::Unknown);
        assert_eq!(
            one.verify(&one.me, None, b"text", &signature),
            SignatureStatus::Valid,
            "local key should be known"
        );
        let foreign = AppSigner::new(&identity(&authority(9), 2));
        assert_eq!(foreign.verify(&one.me, key, b"text", &signature), SignatureStatus::Invalid);
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(256))]

        #[test]
        fn application_body_never_parses_as_record(bytes in proptest::collection::vec(any::<u8>(), 0..600)) {
            let signer = signer(1);
            let signed = [records::application_body(&signer.cluster, &signer.me, &bytes), vec![0; 64]].concat();
            prop_assert!(Note::parse(&signed, &signer.cluster).is_err());
            prop_assert!(Accusation::parse(&signed, &signer.cluster).is_err());
        }
    }
}
