//! Identities for examples and tests.

use crate::{
    ClusterId, MemberId,
    api::config::LocalIdentity,
    certificate::{PARAMS_OID, Root, member_uri, open::derive_key, profile},
    crypto::{P256Signer, P256Verifier, Signer},
    params::{ClusterParams, ClusterSpec, ParamsError},
};
use alloc::{boxed::Box, vec::Vec};
use der::{Any, Encode, Tag, TagNumber, asn1::ObjectIdentifier};

/// The CA of a cluster for examples and tests. Requires the `testing` feature.
///
/// **Its keys are not secret.** Certificates are valid from 1970 to 2199, and the same on every
/// machine. For a real cluster, use `ifrit ca` or `ifrit_node::pki::Authority`.
///
/// ```
/// use ifrit_core::{Config, Mono, Now, Protocol, RngSeed, TestCluster, Wall};
///
/// let cluster = TestCluster::new(&Default::default())?;
/// let (config, now) = (Config::new(cluster.root()), Now { mono: Mono::ORIGIN, wall: Wall::UNIX_EPOCH });
/// let member = Protocol::new(config, cluster.identity(7), Default::default(), RngSeed([7; 32]), now)?;
/// assert_eq!(member.view().me(), TestCluster::id(7));
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Debug)]
pub struct TestCluster(ClusterParams);

impl TestCluster {
    /// Creates the cluster that `spec` describes.
    ///
    /// # Errors
    /// Returns an error if `spec` cannot be satisfied.
    pub fn new(spec: &ClusterSpec) -> Result<Self, ParamsError> {
        ClusterParams::new(ClusterId([0; 32]), spec).map(Self)
    }

    /// Returns the root certificate.
    pub fn root(&self) -> Root {
        let params = ObjectIdentifier::from_arcs(PARAMS_OID).expect("the OID is valid");
        let extensions = [
            extension(profile::BASIC_CONSTRAINTS, true, profile::IS_CA),
            extension(profile::KEY_USAGE, true, profile::SIGNS_CERTIFICATES),
            extension(params, false, &der(Tag::OctetString, &[&self.0.encode()])),
        ];

        let root = certificate(NAME, &key(CA), &extensions.concat());
        Root::parse(&root, &P256Verifier).expect("the root conforms to the profile")
    }

    /// Returns the id of member `n`, which is the byte `n`, repeated.
    pub fn id(n: u8) -> MemberId {
        MemberId([n; 32])
    }

    /// Returns the certificate and key of member `n`.
    pub fn identity(&self, n: u8) -> LocalIdentity {
        let uri_tag = Tag::ContextSpecific { constructed: false, number: TagNumber(6) };
        let uri = der(uri_tag, &[member_uri(&self.0.id, &Self::id(n)).as_bytes()]);
        let name = extension(profile::ALTERNATIVE_NAME, true, &der(Tag::Sequence, &[&uri]));

        let key = key([0, n]);
        LocalIdentity { certificate: certificate(b"\x30\0", &key, &name), signer: Box::new(key) }
    }
}

/// Selects the CA's key. Member `n` uses `[0, n]`.
const CA: [u8; 2] = [1, 0];
/// The CA's name, `CN=test`.
const NAME: &[u8] = b"\x30\x0f\x31\x0d\x30\x0b\x06\x03\x55\x04\x03\x0c\x04test";
/// Version 3 and serial number 1.
const HEADER: &[u8] = b"\xa0\x03\x02\x01\x02\x02\x01\x01";
const VALIDITY: &[u8] = b"\x30\x20\x17\x0d700101000000Z\x18\x0f21991231235959Z";

fn key([kind, n]: [u8; 2]) -> P256Signer {
    derive_key(&ClusterId(crate::crypto::hash(b"test key", &[&[kind, n]])))
}

fn certificate(subject: &[u8], subject_key: &P256Signer, extensions: &[u8]) -> Vec<u8> {
    let tag = Tag::ContextSpecific { constructed: true, number: TagNumber(3) };
    let extensions = der(tag, &[&der(Tag::Sequence, &[extensions])]);

    let spki = [profile::KEY_PREFIX, &subject_key.public_key().0].concat();
    let fields = [HEADER, profile::ALGORITHM, NAME, VALIDITY, subject, &spki, &extensions];
    let tbs = der(Tag::Sequence, &fields);

    let signature = p256::ecdsa::Signature::from_slice(&key(CA).sign(&tbs).0);
    let signature = signature.expect("the signer's output is valid").to_der();
    let signature = der(Tag::BitString, &[&[0], signature.as_bytes()]);
    der(Tag::Sequence, &[&tbs, profile::ALGORITHM, &signature])
}

fn extension(oid: ObjectIdentifier, is_critical: bool, value: &[u8]) -> Vec<u8> {
    let critical: &[u8] = if is_critical { b"\x01\x01\xff" } else { b"" };
    let oid = der(Tag::ObjectIdentifier, &[oid.as_bytes()]);
    der(Tag::Sequence, &[&oid, critical, &der(Tag::OctetString, &[value])])
}

fn der(tag: Tag, parts: &[&[u8]]) -> Vec<u8> {
    Any::new(tag, parts.concat()).and_then(|any| any.to_der()).expect("certificates are small")
}
