//! Field-by-field validation of the certificate profile.

use super::{CertificateError, GRANT_OID, PARAMS_OID, Root, params};
use crate::{
    MemberId, Wall,
    crypto::{PublicKey, Signature},
    limits::CERTIFICATE_MAX,
    params::ClusterParams,
};
use CertificateError::{Malformed, NewerVersion, OtherCluster, Profile, UnknownRoot};
use alloc::{sync::Arc, vec::Vec};
use der::{
    Decode, Encode, Header, Reader, SliceReader, Tag,
    asn1::{ObjectIdentifier, OctetStringRef},
};
use p256::ecdsa::Signature as P256Signature;
use x509_cert::{TbsCertificate, certificate::Version, ext::Extension};

pub(super) const SCHEME: &str = "ifrit://";

/// `AlgorithmIdentifier { ecdsa-with-SHA256 }`, without parameters.
pub(crate) const ALGORITHM: &[u8] =
    &[0x30, 0x0a, 0x06, 0x08, 0x2a, 0x86, 0x48, 0xce, 0x3d, 0x04, 0x03, 0x02];
/// A P-256 `SubjectPublicKeyInfo` without the trailing 65-byte key.
pub(crate) const KEY_PREFIX: &[u8] = &[
    0x30, 0x59, 0x30, 0x13, 0x06, 0x07, 0x2a, 0x86, 0x48, 0xce, 0x3d, 0x02, 0x01, 0x06, 0x08, 0x2a,
    0x86, 0x48, 0xce, 0x3d, 0x03, 0x01, 0x07, 0x03, 0x42, 0x00,
];

pub(crate) const BASIC_CONSTRAINTS: ObjectIdentifier = ObjectIdentifier::new_unwrap("2.5.29.19");
pub(crate) const KEY_USAGE: ObjectIdentifier = ObjectIdentifier::new_unwrap("2.5.29.15");
const EXTENDED_KEY_USAGE: ObjectIdentifier = ObjectIdentifier::new_unwrap("2.5.29.37");
pub(crate) const ALTERNATIVE_NAME: ObjectIdentifier = ObjectIdentifier::new_unwrap("2.5.29.17");

/// `BasicConstraints` of a CA. There is no path length limit, because a root cross-signs its
/// successor.
pub(crate) const IS_CA: &[u8] = &[0x30, 0x03, 0x01, 0x01, 0xff];
/// `BasicConstraints` of a member, if present.
const NOT_CA: &[u8] = &[0x30, 0x00];
/// `KeyUsage`: keyCertSign and cRLSign.
pub(crate) const SIGNS_CERTIFICATES: &[u8] = &[0x03, 0x02, 0x01, 0x06];
/// `ExtKeyUsage`: serverAuth, clientAuth.
const SERVER_AND_CLIENT_AUTH: &[u8] = &[
    0x30, 0x14, 0x06, 0x08, 0x2b, 0x06, 0x01, 0x05, 0x05, 0x07, 0x03, 0x01, 0x06, 0x08, 0x2b, 0x06,
    0x01, 0x05, 0x05, 0x07, 0x03, 0x02,
];

const EMPTY_NAME: &[u8] = &[0x30, 0x00];

/// Byte offsets of the signed part of a certificate. They take 4 bytes, versus 64 for a copy of the
/// signature, which matters in a view with 10⁵ certificates.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Envelope {
    tbs_start: u16,
    tbs_end: u16,
}

impl Envelope {
    /// Parses the outer SEQUENCE strictly, because it is not signed.
    pub(super) fn open(der: &[u8]) -> Result<Self, CertificateError> {
        if der.len() > CERTIFICATE_MAX {
            return Err(Malformed);
        }

        let envelope = Self::frame(der).map_err(|_| Malformed)?;
        let rest = &der[usize::from(envelope.tbs_end)..];
        let Some(signature) = rest.strip_prefix(ALGORITHM) else {
            return Err(Profile("signature algorithm is not ecdsa-with-SHA256"));
        };

        let signature = decode_signature(signature).ok_or(Malformed)?;
        if !signature.is_low_s() {
            return Err(Profile(
                "signature has a high s; other tools produce that half of the time, so let the cluster's CA issue the certificate",
            ));
        }
        Ok(envelope)
    }

    /// Splits off the first of several concatenated certificates.
    pub(super) fn split(ders: &[u8]) -> Option<(&[u8], &[u8])> {
        let mut reader = SliceReader::new(ders).ok()?;
        let first = reader.tlv_bytes().ok()?;
        Some((first, &ders[first.len()..]))
    }

    /// Locates the TBS, and checks that the outer SEQUENCE spans all of `der`.
    fn frame(der: &[u8]) -> der::Result<Self> {
        let mut reader = SliceReader::new(der)?;
        let outer = Header::decode(&mut reader)?;
        outer.tag().assert_eq(Tag::Sequence)?;
        if u32::from(outer.length()) != u32::from(reader.remaining_len()) {
            return Err(Tag::Sequence.length_error().into());
        }

        let tbs_start = u32::from(reader.position()) as u16;
        let tbs_len = reader.tlv_bytes()?.len() as u16;
        Ok(Self { tbs_start, tbs_end: tbs_start + tbs_len })
    }

    pub(super) fn tbs<'a>(&self, der: &'a [u8]) -> &'a [u8] {
        &der[usize::from(self.tbs_start)..usize::from(self.tbs_end)]
    }

    pub(super) fn signature(&self, der: &[u8]) -> Signature {
        decode_signature(&der[usize::from(self.tbs_end) + ALGORITHM.len()..])
            .expect("signature was validated by `open`")
    }
}

/// Decodes a BIT STRING that contains exactly one strict DER `ECDSA-Sig-Value`.
fn decode_signature(bit_string: &[u8]) -> Option<Signature> {
    let (&[tag, len, unused], der) = bit_string.split_first_chunk()?;
    if tag != 0x03 || usize::from(len) != der.len() + 1 || unused != 0 {
        return None;
    }

    let signature = P256Signature::from_der(der).ok()?;
    // The parser may be lenient, so require the canonical encoding.
    (signature.to_der().as_bytes() == der).then(|| Signature(signature.to_bytes().into()))
}

pub(super) struct RootFields {
    pub(super) serial: u64,
    pub(super) params: ClusterParams,
    pub(super) key: PublicKey,
    pub(super) not_before: Wall,
    pub(super) not_after: Wall,
    pub(super) validity: Arc<[u8]>,
    pub(super) subject: Arc<[u8]>,
}

/// Parses a root certificate.
pub(super) fn root(tbs: &[u8]) -> Result<RootFields, CertificateError> {
    let tbs = Tbs::parse(tbs)?;
    let subject = encode(tbs.0.subject())?;
    if encode(tbs.0.issuer())? != subject {
        return Err(Profile("root is not self-issued"));
    }

    let mut is_ca = false;
    let mut signs_certificates = false;
    let mut params = None;
    for extension in tbs.extensions() {
        let value = extension.extn_value.as_bytes();
        match extension.extn_id {
            BASIC_CONSTRAINTS => is_ca = extension.critical && value == IS_CA,
            KEY_USAGE => signs_certificates = extension.critical && value == SIGNS_CERTIFICATES,
            EXTENDED_KEY_USAGE | ALTERNATIVE_NAME => {
                return Err(Profile("root has a member-only extension"));
            }
            oid if oid.arcs().eq(PARAMS_OID) => params = Some(cluster_params(value)?),
            _ => reject_if_critical(extension)?,
        }
    }
    if !is_ca || !signs_certificates {
        return Err(Profile("root is not marked as a certificate-signing CA"));
    }

    let (not_before, not_after) = tbs.dates()?;
    let params = params.ok_or(Profile("root has no cluster parameters"))?;
    Ok(RootFields {
        params,
        validity: tbs.validity()?.into(),
        serial: tbs.serial(),
        key: tbs.key()?,
        subject: subject.into(),
        not_before,
        not_after,
    })
}

pub(super) fn not_after(tbs: &[u8]) -> Result<Wall, CertificateError> {
    let (_, not_after) = Tbs::parse(tbs)?.dates()?;
    Ok(not_after)
}

pub(super) struct CrossFields {
    pub(super) issuer: Vec<u8>,
    pub(super) subject: Vec<u8>,
    pub(super) key: PublicKey,
    pub(super) not_after: Wall,
}

/// Parses a cross certificate, which one root issues for another.
pub(super) fn cross(tbs: &[u8]) -> Result<CrossFields, CertificateError> {
    let tbs = Tbs::parse(tbs)?;

    let mut is_ca = false;
    let mut signs_certificates = false;
    for extension in tbs.extensions() {
        let value = extension.extn_value.as_bytes();
        match extension.extn_id {
            BASIC_CONSTRAINTS => is_ca = extension.critical && value == IS_CA,
            KEY_USAGE => signs_certificates = extension.critical && value == SIGNS_CERTIFICATES,
            EXTENDED_KEY_USAGE | ALTERNATIVE_NAME => {
                return Err(Profile("cross certificate has a member-only extension"));
            }
            _ => reject_if_critical(extension)?,
        }
    }
    if !is_ca || !signs_certificates {
        return Err(Profile("cross certificate is not marked as a certificate-signing CA"));
    }

    let issuer = encode(tbs.0.issuer())?;
    let subject = encode(tbs.0.subject())?;
    let key = tbs.key()?;
    let (_, not_after) = tbs.dates()?;
    Ok(CrossFields { issuer, subject, key, not_after })
}

pub(super) struct MemberFields {
    /// Whether the certificate was issued by the former root.
    pub(super) by_former: bool,
    /// The encoded grant, or nothing.
    pub(super) grant: Vec<u8>,
    pub(super) id: MemberId,
    pub(super) key: PublicKey,
    pub(super) not_before: Wall,
    pub(super) not_after: Wall,
}

/// Parses a member certificate, whose issuer must be `root` or its former root.
pub(super) fn member(tbs: &[u8], root: &Root) -> Result<MemberFields, CertificateError> {
    let tbs = Tbs::parse(tbs)?;
    let issuer = encode(tbs.0.issuer())?;
    let by_former = root.former().is_some_and(|former| issuer == *former.root.subject);

    let mut id = None;
    let mut grant: &[u8] = &[];
    for extension in tbs.extensions() {
        let value = extension.extn_value.as_bytes();
        match extension.extn_id {
            ALTERNATIVE_NAME => id = Some(member_id(value, root)?),
            BASIC_CONSTRAINTS if value == NOT_CA => {}
            BASIC_CONSTRAINTS => return Err(Profile("member certificate is marked as a CA")),
            KEY_USAGE => {
                return Err(Profile(
                    "member certificate has a key usage extension, which other tools add by default; let the cluster's CA issue the certificate",
                ));
            }
            EXTENDED_KEY_USAGE if value != SERVER_AND_CLIENT_AUTH => {
                return Err(Profile("extended key usage is not server and client authentication"));
            }
            EXTENDED_KEY_USAGE => {}
            oid if oid.arcs().eq(GRANT_OID) && !extension.critical => {
                grant = <&OctetStringRef>::from_der(value).map_or(&[], OctetStringRef::as_bytes);
            }
            _ => reject_if_critical(extension)?,
        }
    }

    let (not_before, not_after) = tbs.dates()?;
    let id = id.ok_or(Profile("missing member URI"))?;
    if issuer != *root.subject && !by_former {
        return Err(UnknownRoot);
    }

    let key = tbs.key()?;
    if let Some(validity) = &root.open {
        let has_root_dates = tbs.validity()? == **validity;
        let is_plain = tbs.is_plain(super::OPEN_SERIAL)?;
        super::open::check(&id, &key, has_root_dates, is_plain)?;
    }

    Ok(MemberFields { by_former, grant: grant.to_vec(), id, key, not_before, not_after })
}

pub(super) fn claimed_id(tbs: &[u8], root: &Root) -> Option<MemberId> {
    let tbs = Tbs::parse(tbs).ok()?;
    let name = tbs.extensions().iter().find(|extension| extension.extn_id == ALTERNATIVE_NAME)?;
    member_id(name.extn_value.as_bytes(), root).ok()
}

/// Extracts the member id from a `SubjectAltName` with exactly one URI.
fn member_id(value: &[u8], root: &Root) -> Result<MemberId, CertificateError> {
    const INVALID_SAN: CertificateError =
        Profile("subject alternative name must be a single `ifrit://CLUSTER/ID` URI");

    // A valid URI is 77 bytes long, so both headers use the short length form.
    let (&[0x30, outer, 0x86, inner], uri) = value.split_first_chunk().ok_or(INVALID_SAN)? else {
        return Err(INVALID_SAN);
    };
    if usize::from(inner) != uri.len() || usize::from(outer) != uri.len() + 2 {
        return Err(INVALID_SAN);
    }

    let uri = core::str::from_utf8(uri).map_err(|_| INVALID_SAN)?;
    let path = uri.strip_prefix(SCHEME).ok_or(INVALID_SAN)?;
    let (cluster, id) = path.split_once('/').ok_or(INVALID_SAN)?;
    let id = MemberId::from_base32(id).map_err(|_| INVALID_SAN)?;
    if uri == super::member_uri(&root.params.id, &id) {
        return Ok(id);
    }

    // Only a URI that is otherwise canonical counts as that of another cluster.
    let is_cluster = cluster.len() == 16
        && cluster.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'));
    Err(if is_cluster && uri.ends_with(&id.base32()) { OtherCluster } else { INVALID_SAN })
}

/// Decodes the parameters from the extension's OCTET STRING.
fn cluster_params(value: &[u8]) -> Result<ClusterParams, CertificateError> {
    let octets = <&OctetStringRef>::from_der(value).map_err(|_| Malformed)?;
    let bytes = octets.as_bytes();

    match bytes.first() {
        Some(&version) if version != params::VERSION => Err(NewerVersion),
        _ => ClusterParams::decode(bytes).ok_or(Profile("invalid cluster parameters")),
    }
}

/// Rejects an unknown extension if it is critical. Later versions mark an extension as critical if
/// older members must not ignore it.
fn reject_if_critical(extension: &Extension) -> Result<(), CertificateError> {
    if extension.critical { Err(NewerVersion) } else { Ok(()) }
}

fn encode(value: &impl Encode) -> Result<Vec<u8>, CertificateError> {
    value.to_der().map_err(|_| Malformed)
}

/// Checks and accessors common to root and member certificates.
pub(super) struct Tbs(TbsCertificate);

impl Tbs {
    fn parse(bytes: &[u8]) -> Result<Self, CertificateError> {
        let tbs = TbsCertificate::from_der(bytes).map_err(|_| Malformed)?;

        if encode(&tbs)? != bytes {
            return Err(Profile("non-canonical DER encoding"));
        }
        if tbs.version() != Version::V3 {
            return Err(Profile("X.509 version is not 3"));
        }
        if encode(tbs.signature())? != ALGORITHM {
            return Err(Profile("signature algorithm is not ecdsa-with-SHA256"));
        }
        if tbs.issuer_unique_id().is_some() || tbs.subject_unique_id().is_some() {
            return Err(Profile("unique identifiers are not allowed"));
        }

        let tbs = Self(tbs);
        if tbs.has_duplicate_extension() {
            return Err(Profile("duplicate extension"));
        }
        Ok(tbs)
    }

    fn extensions(&self) -> &[Extension] {
        self.0.extensions().map_or(&[], |extensions| extensions)
    }

    fn has_duplicate_extension(&self) -> bool {
        let extensions = self.extensions();
        extensions.iter().enumerate().any(|(i, extension)| {
            extensions[..i].iter().any(|earlier| earlier.extn_id == extension.extn_id)
        })
    }

    fn key(&self) -> Result<PublicKey, CertificateError> {
        let info = encode(self.0.subject_public_key_info())?;
        let key = info.strip_prefix(KEY_PREFIX).and_then(|key| key.try_into().ok()).map(PublicKey);
        key.filter(|key| key.0[0] == 4).ok_or(Profile("key is not an uncompressed P-256 point"))
    }

    /// Returns the serial number, or 0 if it does not fit in a `u64`.
    fn serial(&self) -> u64 {
        let bytes = self.0.serial_number().as_bytes();
        if bytes.len() > 8 {
            0
        } else {
            bytes.iter().fold(0, |serial, byte| (serial << 8) | u64::from(*byte))
        }
    }

    pub(super) fn validity(&self) -> Result<Vec<u8>, CertificateError> {
        encode(self.0.validity())
    }

    /// Returns `true` if the certificate has the given serial number, an empty subject, and only
    /// the two standard member extensions.
    pub(super) fn is_plain(&self, serial: u8) -> Result<bool, CertificateError> {
        let [name, usage] = self.extensions() else { return Ok(false) };
        let is_standard_name = name.extn_id == ALTERNATIVE_NAME && name.critical;
        let is_standard_usage = usage.extn_id == EXTENDED_KEY_USAGE && !usage.critical;

        Ok(is_standard_name
            && is_standard_usage
            && self.0.serial_number().as_bytes() == [serial]
            && encode(self.0.subject())? == EMPTY_NAME)
    }

    /// Returns the start and end of the validity period.
    fn dates(&self) -> Result<(Wall, Wall), CertificateError> {
        let validity = self.0.validity();
        let wall = |time: x509_cert::time::Time| Wall::default() + time.to_unix_duration();
        let not_before = wall(validity.not_before);
        let not_after = wall(validity.not_after);

        if not_before > not_after {
            return Err(Profile("validity period ends before it starts"));
        }
        Ok((not_before, not_after))
    }
}
