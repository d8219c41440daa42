//! Short forms of member ids.

/// Length of a short id: `m-` plus 40 bits, as in [`MemberId::short`](ifrit_core::MemberId::short).
const SHORT: usize = 10;

/// Returns the short form of a member id, which all commands accept.
pub(crate) fn short(id: &str) -> &str {
    id.get(..SHORT).unwrap_or(id)
}

/// Returns the node of a service instance: an attested name, or a short id.
pub(crate) fn node(node: &str) -> &str {
    if node.starts_with("m-") { short(node) } else { node }
}
