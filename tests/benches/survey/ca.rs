//! The CA's requests, where every member has a name and an invite of its own.

use crate::{Costs, Result, each};
use ifrit_ca::{Ca, Grant, HttpApi, wall};
use ifrit_core::{Mono, Now, certificate::Certificate};
use ifrit_driver::enrol::protocol::{
    Bytes, CHECK_IN_PATH, CheckInRequest, RENEW_PATH, RenewRequest,
};
use ifrit_node::pki::{generate_csr, generate_key};
use std::{net::SocketAddr, sync::Arc, time::Duration};

const CALLS: usize = 30;
const DAY: Duration = Duration::from_hours(24);

pub(crate) fn measure(count: usize) -> Result<Costs> {
    let dir = tempfile::tempdir()?;
    let ca = Arc::new(Ca::init(&dir.path().join("ca"), &Default::default(), wall())?);
    let api = HttpApi::new(Arc::clone(&ca));

    let csrs = Vec::from_iter((0..count + 2 * CALLS).map(|_| generate_csr(&generate_key())));
    let addr =
        |n: usize| Some(SocketAddr::from(((0x0a00_0001 + n as u32).to_be_bytes(), 8301)).into());
    let invite = |n| {
        let grant = Grant::default().with_name(format!("web-{n}"));
        ca.invite_with("127.0.0.1:1", 1, DAY, &grant, wall()).unwrap().secret
    };
    let enrol = |secret, n: usize| {
        ca.enrol(&secret, &csrs[n], addr(n), "survey", wall()).unwrap().certificate
    };

    let certificates = Vec::from_iter((0..count).map(|n| enrol(invite(n), n)));
    let shared = ca.invite("127.0.0.1:1", CALLS as u32, DAY, wall())?.secret;
    let mut secrets = Vec::new();

    let post = |path, body: Vec<u8>| {
        let now = Now { mono: Mono::ORIGIN, wall: wall() };
        assert_eq!(api.handle(now, [10, 0, 0, 1].into(), "POST", path, &body).status, 200);
    };
    let proof = |n: usize| (Bytes(certificates[n].clone()), Bytes(csrs[n].clone()));
    let check_in = |n, has_joined| {
        let ((certificate, csr), held) = (proof(n), Vec::new());
        let request = CheckInRequest {
            certificate,
            csr,
            addr: addr(n),
            again_s: 3600,
            has_joined,
            held,
            root: None,
        };
        post(CHECK_IN_PATH, serde_json::to_vec(&request).unwrap());
    };
    let renew = |n| {
        let (certificate, csr) = proof(n);
        post(RENEW_PATH, serde_json::to_vec(&RenewRequest { certificate, csr }).unwrap());
    };
    let id = |n: usize| Certificate::parse(&certificates[n], &ca.root()).unwrap().id;

    Ok(vec![
        ("enrol", each(CALLS, |n| enrol(shared, count + CALLS + n))),
        ("invite with a name", each(CALLS, |n| secrets.push(invite(count + n)))),
        ("enrol with a name", each(CALLS, |n| enrol(secrets[n], count + n))),
        ("check in", each(CALLS, |n| check_in(n, true))),
        ("check in before the join", each(CALLS, |n| check_in(CALLS + n, false))),
        ("renew", each(CALLS, renew)),
        ("operator: find", each(CALLS, |n| ca.find(&format!("web-{n}"), wall()).unwrap())),
        ("operator: revoke", each(CALLS, |n| ca.revoke(&id(n), "", wall()).unwrap())),
    ])
}
