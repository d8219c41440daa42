//! Signing and verification.

use crate::{cluster::Cluster, driver::Driver};
use futures_util::future::join;
use ifrit_core::{
    crypto::{Signature, Signed},
    records::Note,
};
use ifrit_node::{SignatureStatus, pki::RingVerifier};
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(60);

pub(crate) async fn signature_verifies_everywhere_for_signed_bytes_only<D: Driver>() {
    let cluster = Cluster::joined::<D>(3).await;
    let signer = &cluster.members[0];
    let signature = signer.sign(b"agreed");
    for member in &cluster.members {
        let status = |bytes: &'static [u8], signature| async move {
            member.verify(signer.id(), bytes, &signature).await.expect("member is running")
        };
        assert_eq!(status(b"agreed", signature).await, SignatureStatus::Valid);
        assert_eq!(status(b"agree", signature).await, SignatureStatus::Invalid);
        assert_eq!(status(b"agreed", Signature([7; 64])).await, SignatureStatus::Invalid);
        let other = cluster.members[1].sign(b"agreed");
        assert_eq!(
            status(b"agreed", other).await,
            SignatureStatus::Invalid,
            "signed by another member"
        );
    }
    cluster.stop::<D>().await;
}

pub(crate) async fn unknown_signer_is_distinct_from_invalid_signature<D: Driver>() {
    let mut cluster = Cluster::joined::<D>(1).await;
    let index = cluster.enrol();
    let builder = cluster.builder::<D>(index);
    let member = cluster.members[0].clone();
    // Without a seed, this member forms a separate cluster.
    let alone =
        D::builder().data_dir(cluster.dirs[index].path()).start().await.expect("member starts");
    let (id, signature) = (alone.id(), alone.sign(b"early"));
    assert_eq!(member.verify(id, b"early", &signature).await, Ok(SignatureStatus::Unknown));
    let short = member.verify_within(id, b"early", &signature, Duration::from_millis(1));
    assert_eq!(D::within("a status", short).await, Ok(SignatureStatus::Unknown));
    D::within("stop", alone.stop()).await.expect("member was running");

    let (status, started) =
        join(member.verify_within(id, b"early", &signature, TIMEOUT), builder.start()).await;
    cluster.members.push(started.expect("member starts"));
    assert_eq!(status, Ok(SignatureStatus::Valid), "should verify once the signer is known");
    cluster.stop::<D>().await;
}

/// The Go library signs any bytes it receives, even a note body crafted by an attacker.
pub(crate) async fn application_signature_cannot_forge_note<D: Driver>() {
    let cluster = Cluster::joined::<D>(2).await;
    let (member, victim) = (&cluster.members[0], &cluster.members[1]);
    let (id, params) = (victim.id(), *victim.diagnostics().cluster());
    let seen = member.diagnostics().query(move |node| {
        let view = node.view();
        (view.note(&id).expect("member is known").to_vec(), view.key(&id).expect("member is known"))
    });
    let (note, key) = seen.await.expect("member is running");
    let body = &note[..note.len() - Signed::SIGNATURE];
    let verifies = |signature: Signature| {
        let bytes = [body, &signature.0[..]].concat();
        Note::parse(&bytes, &params)
            .expect("note is well-formed")
            .signed()
            .verify(&RingVerifier, &key)
    };
    let genuine = Signed::from_bytes(&note).expect("note is signed").signature();
    assert!(verifies(genuine));
    assert!(!verifies(victim.sign(body)), "application signature must not verify as a note");
    let status = member.verify(id, body, &genuine).await;
    assert_eq!(
        status,
        Ok(SignatureStatus::Invalid),
        "note signature must not verify as an application signature"
    );
    cluster.stop::<D>().await;
}
