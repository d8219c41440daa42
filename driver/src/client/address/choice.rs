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
//! too. Service lookups return the first address, so they keep the order in which they were first
//! used. A new address thus never displaces an earlier one that is still in use.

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
    /// The addresses that peers on other hosts have used, earliest first.
    used: Vec<IpAddr>,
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

    /// Restores the order in which peers used the addresses before a restart.
    pub(super) fn resume(&mut self, used: Vec<IpAddr>) {
        self.used = used;
    }

    /// Returns all addresses to advertise, given those that peers use.
    pub(super) fn extend(&mut self, chosen: IpAddr, in_use: &[IpAddr]) -> Vec<IpAddr> {
        for ip in [chosen].iter().chain(in_use).filter(|ip| in_use.contains(ip)) {
            if !self.used.contains(ip) {
                self.used.push(*ip);
            }
        }
        if self.used.len() > PROVEN_MAX {
            self.used.retain(|ip| in_use.contains(ip));
        }

        let used = self.used.iter().copied().filter(|ip| in_use.contains(ip));
        let mut ips = Vec::from_iter(used.take(ADDRS_MAX - 1));
        if !ips.contains(&chosen) && !chosen.is_loopback() {
            ips.push(chosen);
        }
        ips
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
    fn peer_on_a_second_interface_adds_an_address_but_displaces_none() {
        let [guess, other] = [1, 2].map(|n| IpAddr::from([192, 0, 2, n]));
        let mut choice = Choice::default();

        assert_eq!(choice.extend(guess, &[other, guess]), [guess, other]);
        assert_eq!(choice.extend(guess, &[other]), [other, guess], "the first path has died");
        assert_eq!(choice.extend(guess, &[other, guess]), [guess, other], "it is back");

        let mut choice = Choice::default();
        assert_eq!(choice.extend(guess, &[other]), [other, guess], "the guess is wrong");
        assert_eq!(choice.extend(guess, &[guess, other]), [other, guess]);
        assert_eq!(choice.extend([127, 0, 0, 1].into(), &[other]), [other]);
    }
}
