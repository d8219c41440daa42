//! Renews the certificate, and fetches roots and revocations. The CA's client blocks, so each
//! exchange runs on its own thread.

use ifrit_core::{Command, Mono, Now, Wall, view::View};
use ifrit_driver::enrol::{self, EnrolError};
use ifrit_node::pki::Identity;
use std::{net::SocketAddr, thread, time::Duration};

/// Maximum interval between exchanges, and so the maximum delay of a revocation.
const INTERVAL_MAX: Duration = Duration::from_secs(60);

pub(crate) struct Ca {
    /// The CA's address, as `host:port`.
    addr: String,
    identity: Identity,
    advertised: SocketAddr,
    next_exchange: Mono,
    exchange: Option<thread::JoinHandle<Vec<Command>>>,
}

impl Ca {
    pub(crate) fn new(addr: String, identity: Identity, advertised: SocketAddr) -> Self {
        Self { addr, identity, advertised, next_exchange: Mono::ORIGIN, exchange: None }
    }

    /// Starts an exchange if one is due. Returns the commands of one that has finished.
    pub(crate) fn poll(&mut self, view: &View<'_>, now: Now) -> Vec<Command> {
        if let Some(exchange) = self.exchange.take_if(|exchange| exchange.is_finished()) {
            return exchange.join().expect("the exchange does not panic");
        }
        if self.exchange.is_some() || now.mono < self.next_exchange {
            return Vec::new();
        }

        self.identity.root = view.root().clone();
        self.identity.certificate = view.own_certificate().clone();
        let interval = INTERVAL_MAX.min(lifetime(&self.identity) / 16);
        self.next_exchange = now.mono + interval;

        let (ca, identity, advertised) =
            (self.addr.clone(), self.identity.clone(), self.advertised);
        self.exchange = Some(thread::spawn(move || {
            let checked_in = check_in(&ca, &identity, advertised, now.wall);
            let renewed = renew(&ca, &identity, now.wall);

            let log =
                |error| eprintln!("the request to the CA failed, and will be repeated: {error}");
            [checked_in, renewed]
                .into_iter()
                .flat_map(|result| result.map_err(log))
                .flatten()
                .collect()
        }));
        Vec::new()
    }

    /// Tells the CA not to hand out this member as a contact any more.
    pub(crate) fn leave(self, now: Wall) -> Result<(), EnrolError> {
        // Wait for a running check-in. If it arrived after the leave, the CA would hand out this
        // member again.
        if let Some(exchange) = self.exchange {
            exchange.join().expect("the exchange does not panic");
        }
        enrol::leave(&self.addr, &self.identity, now)
    }
}

fn check_in(
    ca: &str,
    identity: &Identity,
    advertised: SocketAddr,
    now: Wall,
) -> Result<Vec<Command>, EnrolError> {
    let outcome = enrol::check_in(ca, identity, Some(advertised.into()), INTERVAL_MAX * 2, now)?;

    let roots = outcome.roots.into_iter().map(Command::SetRoot);
    Ok(roots.chain(outcome.revocations.into_iter().map(Command::SetRevocations)).collect())
}

/// Renews a certificate that is past half of its lifetime, or whose root has been replaced.
fn renew(ca: &str, identity: &Identity, now: Wall) -> Result<Vec<Command>, EnrolError> {
    let is_old = now + lifetime(identity) / 2 > identity.certificate.not_after;
    if !is_old && !identity.certificate.is_issued_by_former() {
        return Ok(Vec::new());
    }

    let Identity { root, certificate, .. } = enrol::renew(ca, identity, now)?.identity;
    Ok(vec![Command::SetRoot(root.bundle()), Command::SetCertificate(certificate.der().to_vec())])
}

/// Returns the certificate's lifetime from its issue. The CA backdates it by the maximum clock
/// skew.
fn lifetime(identity: &Identity) -> Duration {
    let issued = identity.certificate.not_before + identity.root.params.max_clock_skew();
    identity.certificate.not_after.since(issued)
}
