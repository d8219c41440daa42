//! Chooses which of the host's addresses to advertise.
//!
//! The routing table only gives a *guess*. That guess changes while a network interface is down, or
//! when the host gains a floating address. An address is *proven* once a peer or the CA has reached
//! the member there.
//!
//! | situation | advertised address |
//! |---|---|
//! | the guess has been proven before | the guess |
//! | the host still has the last proven address, and the CA has not failed to reach it since | that address |
//! | otherwise | the guess |
//!
//! Peers may be on another interface than the guess, so the addresses that they use are advertised
//! too. Service lookups return the first address. That is the chosen address if any peer uses it,
//! so the order does not depend on which peer came first.

use ifrit_core::ADDRS_MAX;
use std::net::IpAddr;

/// Number of proven addresses to remember. A host rarely moves between more networks.
const PROVEN_MAX: usize = 8;

#[derive(Clone, Debug, Default)]
pub(super) struct Choice {
    /// The addresses that have been proven, latest last.
    proven: Vec<IpAddr>,
    /// The last proven address, unless it has been refuted.
    working: Option<IpAddr>,
}

impl Choice {
    /// Records whether the member is reachable at the address that it advertises.
    pub(super) fn on_evidence(&mut self, ip: IpAddr, is_reachable: bool) {
        if !is_reachable {
            self.working.take_if(|working| *working == ip);
            return;
        }

        self.working = Some(ip);
        self.proven.retain(|proven| *proven != ip);
        self.proven.push(ip);
        self.proven.drain(..self.proven.len().saturating_sub(PROVEN_MAX));
    }

    pub(super) fn proven(&self) -> &[IpAddr] {
        &self.proven
    }

    /// Returns the address to advertise, given the source address towards the CA or a seed.
    pub(super) fn choose(
        &self,
        guess: Option<IpAddr>,
        host_has: impl Fn(IpAddr) -> bool,
    ) -> Option<IpAddr> {
        if guess.is_some_and(|guess| self.proven.contains(&guess)) {
            return guess;
        }
        self.working.filter(|working| host_has(*working)).or(guess)
    }
}

/// Returns all addresses to advertise: those that peers use, and the `chosen` one.
pub(super) fn advertised(chosen: IpAddr, in_use: &[IpAddr]) -> Vec<IpAddr> {
    let mut ips = Vec::from_iter(in_use.iter().copied().filter(|ip| *ip != chosen));
    ips.sort_unstable();
    ips.truncate(ADDRS_MAX - 1);

    if in_use.contains(&chosen) {
        ips.insert(0, chosen);
    } else if !chosen.is_loopback() {
        ips.push(chosen);
    }
    ips
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn guess_is_corrected_but_never_displaces_a_working_address() {
        let [a, b] = [1, 2].map(|n| IpAddr::from([192, 0, 2, n]));

        for (case, evidence, guess, host, expected) in [
            ("first guess", &[][..], a, &[a, b][..], a),
            ("bad guess", &[(b, false)], a, &[a, b], a),
            ("link is down, or floating address", &[(a, true)], b, &[a, b], a),
            ("address is gone", &[(a, true)], b, &[b], b),
            ("address is dead", &[(a, true), (a, false)], b, &[a, b], b),
            ("it is back", &[(a, true), (a, false), (b, true)], a, &[a, b], a),
            ("reached again", &[(a, true), (a, false), (a, true)], b, &[a, b], a),
        ] {
            let mut choice = Choice::default();
            evidence.iter().for_each(|(ip, is_reachable)| choice.on_evidence(*ip, *is_reachable));
            assert_eq!(
                choice.choose(Some(guess), |ip| host.contains(&ip)),
                Some(expected),
                "{case}"
            );
        }
    }

    #[test]
    fn order_of_addresses_depends_only_on_which_are_in_use() {
        let [a, b, guess] = [1, 2, 3].map(|n| IpAddr::from([192, 0, 2, n]));

        assert_eq!(advertised(guess, &[]), [guess]);
        assert_eq!(advertised(guess, &[a]), [a, guess], "the guess may be wrong");
        assert_eq!(advertised(guess, &[a, guess]), [guess, a]);
        assert_eq!(advertised(guess, &[b, a]), [a, b, guess]);
        assert_eq!(advertised([127, 0, 0, 1].into(), &[a]), [a]);
    }
}
