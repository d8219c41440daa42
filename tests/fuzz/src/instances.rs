//! Fuzzes the service records that a peer publishes, and checks that its roles bound the result.
//!
//! The first byte selects the peer's roles. Each following line is a key, a space and a value.

use ifrit_core::{MemberId, view::State};
use ifrit_driver::service::{Instance, SERVICES_MAX, ServiceReader};
use ifrit_node::Member;
use std::collections::BTreeSet;

pub(crate) fn run(bytes: &[u8]) {
    let Some((choice, lines)) = bytes.split_first() else { return };
    let roles = ["web", "cache", "routes", "*"].into_iter().enumerate();
    let mut member = Member::placeholder(MemberId([1; 32]), State::Live);
    member.declared_name = Some("declared".into());
    member.roles =
        roles.filter(|(bit, _)| choice >> bit & 1 == 1).map(|(_, role)| role.into()).collect();
    member.addrs = vec![([192, 0, 2, 1], 8301).into()];

    let pairs = lines.split(|byte| *byte == b'\n').filter_map(|line| {
        let (key, value) = line.split_at(line.iter().position(|byte| *byte == b' ')?);
        Some((str::from_utf8(key).ok()?, &value[1..]))
    });
    let instances = Instance::list(&member, pairs, ServiceReader::default());
    let names: BTreeSet<_> = instances.iter().map(|instance| &instance.service).collect();
    assert!(names.len() == instances.len() && names.len() <= SERVICES_MAX);
    for instance in &instances {
        let name = &instance.service;
        assert!(member.has_role(name) || member.has_role("*"));
        // This is how Traefik normalises names.
        let words =
            name.split(|c: char| !c.is_ascii_alphanumeric()).filter(|word| !word.is_empty());
        assert!(!name.is_empty() && Vec::from_iter(words).join("-").to_lowercase() == *name);
        assert_eq!(instance.node, member.id.to_string());
        assert!(instance.addr().port() != 0 && instance.addr().ip() == member.addrs[0].ip());
        for tag in &instance.tags {
            assert!(!tag.contains(['=', '/', ',', ' ', '`']) || member.has_role("routes"));
            assert!(tag.is_ascii() && !tag.contains(char::is_control));
        }
    }
}
