//! Attested roles and readiness, as an application sees them.

use crate::{
    cluster::{Cluster, local_spec},
    driver::Driver,
};
use ifrit_ca as ca;
use ifrit_core::certificate::Grant;
use ifrit_driver::{Code, Handlers, Readiness};
use ifrit_node::CallError;
use std::time::Duration;

pub(crate) async fn attested_roles_authorise_requests_and_select_owners<D: Driver>() {
    let dir = tempfile::tempdir().expect("temp dir is created");
    let ca = ca::builder(dir.path().join("ca")).cluster(local_spec());
    let ca = ca.start().await.expect("CA is created");
    let start = async |name: &str, grant| {
        let invite = ca.invite_with(1, Duration::from_secs(600), grant).await;
        let builder = D::builder()
            .data_dir(dir.path().join(name))
            .invite(invite.expect("grant is valid"))
            .tags([("role", "admin")])
            .declared_name("admin-1")
            .renew(name != "admin")
            .handlers(
                Handlers::new()
                    .on_request(|context, body| async move {
                        context.require_role("admin")?;
                        Ok(body)
                    })
                    .concurrency(8192),
            );
        builder.start().await.expect("enrolment succeeds")
    };
    let liar = start("liar", Grant::default()).await;
    let mut watch = liar.watch();
    let admin = start("admin", Grant::default().with_name("admin-1").with_role("admin")).await;
    for member in [&liar, &admin] {
        let joined = member.diagnostics().wait_for(|view| view.is_ready() && view.live() == 2);
        D::within("join", joined).await.expect("member is running");
        for key in 0..16 {
            let admins = member.snapshot().among(|member| member.has_role("admin"));
            assert_eq!(admins.owner([key]).map(|owner| owner.id), Some(admin.id()));
        }
        let row = member.snapshot().member(liar.id()).cloned();
        assert_eq!(row.map(|row| (row.name, row.roles.len())), Some((None, 0)));
    }
    loop {
        let live = D::within("watch", watch.next()).await.expect("member is running");
        if live.member(admin.id()).is_some() {
            assert_eq!(live.me().name, None);
            break;
        }
    }
    assert_eq!(admin.request(liar.id(), "go").await, Ok("go".into()));
    let refused = liar.request(admin.id(), "go").await;
    assert!(
        matches!(&refused, Err(CallError::Remote(failure)) if failure.code == Code::Forbidden),
        "{refused:?}"
    );
    // The admin keeps its certificate, because it never contacts the CA again.
    ca.ca().change_roles(&admin.id(), &[], &["admin".into()], ca::wall()).expect("member is known");
    for list in ca.ca().revocations().expect("database is readable").lists() {
        liar.set_revocations(list.signed().bytes().to_vec()).await.expect("the CA signed it");
    }
    let (newcomer, id) = (start("newcomer", Grant::default()).await, admin.id());
    for reader in [&liar, &newcomer] {
        let reader_id = reader.id();
        D::within(
            "join",
            reader.diagnostics().wait_for(move |view| view.is_ready() && view.live() == 3),
        )
        .await
        .expect("member is running");
        D::within(
            "join",
            admin.diagnostics().wait_for(move |view| view.member(&reader_id).is_some()),
        )
        .await
        .expect("member is running");
        assert_eq!(admin.request(reader_id, "go").await, refused);
        assert_eq!(
            reader.diagnostics().query(move |node| node.view().grant(&id).roles.len()).await,
            Ok(0)
        );
    }
    for member in [liar, admin, newcomer] {
        member.stop().await.expect("member was running");
    }
}

pub(crate) async fn r18_revoked_member_is_not_ready_and_owns_no_keys<D: Driver>() {
    let mut cluster = Cluster::joined::<D>(3).await;
    let revoked = cluster.members.pop().expect("cluster has three members");
    let list = cluster.revoke(1, &[revoked.id()]);
    cluster.members[0].set_revocations(list).await.expect("list is signed by the CA");
    let notified = revoked.diagnostics().wait_for(|view| view.readiness() == Readiness::Revoked);
    D::within("revocation", notified).await.expect("member is running");
    // The link is still open to deliver the proof, but carries nothing else.
    let peer = &cluster.members[0];
    assert_eq!(peer.request(revoked.id(), "secret").await, Err(CallError::UnknownMember));
    for key in 0..16 {
        assert!(!revoked.snapshot().owns([key]));
    }
    assert!(revoked.joined().await.is_err());
    revoked.stop().await.ok();
    cluster.stop::<D>().await;
}
