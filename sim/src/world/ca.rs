//! The real CA, with its database on a simulated disk. Worlds without one get their certificates
//! from [`Pki`](super::Pki), which is far cheaper, but has no policy.

use super::{
    client::{Backup, CA_IP, CA_NAME, CaService, Disk, Machine, Shared, VirtualHost, lock, token},
    quic::tls::TlsRng,
};
use crate::rng::{CounterRng, Decision, Rng};
use core::time::Duration;
use ifrit_ca::{Ca, CaError, HttpApi, internals::Acceptor};
use ifrit_core::{
    Wall,
    certificate::{Grant, Root},
    crypto::Hash,
    params::ClusterSpec,
};
use ifrit_driver::{Builder, Runtime, host::Host};
use ifrit_node::pki::PlatformToken;
use serde::{Deserialize, Serialize};
use std::{collections::BTreeMap, net::IpAddr, path::Path, sync::Arc};

/// The CA's directory on its disk.
const DIR: &str = "/ca";
/// Index that identifies the CA in random decisions. Members have small indices.
const INDEX: usize = usize::MAX;
/// Lifetime of an invite for one member.
const INVITE_LIFETIME: Duration = Duration::from_secs(3600);
/// Lifetime of the invite that ephemeral members share, and the number of its uses.
const SHARED_INVITE: (Duration, u32) = (Duration::from_hours(20 * 365 * 24), 1_000_000);

/// How members obtain their certificates.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum AdmissionMethod {
    /// Each member has an invite of its own, with a name. The invite stays in the member's
    /// configuration.
    #[default]
    Invite,
    /// Like [`Invite`](Self::Invite), but the invite is removed from the configuration once the
    /// member has enrolled.
    InviteOnce,
    /// All members share a reusable invite for short-lived certificates.
    Ephemeral,
    /// Each member has a token from a platform such as Kubernetes, and gets a name and long-lived
    /// certificates.
    Token,
    /// Like [`Token`](Self::Token), but with short-lived certificates.
    EphemeralToken,
}

impl AdmissionMethod {
    /// Returns `true` if a member has its own invite, and so depends on renewal.
    pub(crate) fn is_single_use(self) -> bool {
        matches!(self, Self::Invite | Self::InviteOnce)
    }

    pub(crate) fn is_ephemeral(self) -> bool {
        matches!(self, Self::Ephemeral | Self::EphemeralToken)
    }
}

/// The settings of a [`SimulatedCa`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CaSetup {
    /// How members obtain their certificates.
    pub admission: AdmissionMethod,
    /// The lifetime of certificates, or `None` for the CA's default.
    pub lifetime: Option<Duration>,
    /// The grace period, in which an expired certificate can still be renewed, or `None` for the
    /// CA's default.
    pub grace: Option<Duration>,
    /// The roles that members get when they enrol.
    pub roles: Vec<String>,
}

/// The real CA on a simulated machine.
///
/// Members can reach the CA unless they are [cut off](Self::cut) from it, or in one of the groups
/// that a partition names. Requests to the CA take no virtual time, and never overlap.
#[derive(Debug)]
pub struct SimulatedCa {
    setup: CaSetup,
    shared: Arc<Shared>,
    host: Arc<dyn Host>,
    disk: Disk,
    service: Option<Arc<CaService>>,
    tls_rng: TlsRng,
    rng: Rng,
    /// The roots as of each command or start that has changed it, oldest first.
    roots: Vec<Root>,
    /// The fingerprint with which workloads are configured.
    first_fingerprint: Hash,
    shared_invite: Option<String>,
    /// Each member's own invite, and the time at which that invite expires.
    invites: BTreeMap<usize, (String, Wall)>,
}

impl SimulatedCa {
    /// Creates a cluster, and starts its CA.
    pub(super) fn new(
        setup: CaSetup,
        spec: &ClusterSpec,
        shared: Arc<Shared>,
        rng: CounterRng,
    ) -> Result<Self, CaError> {
        let disk = Disk::default();
        let host: Arc<dyn Host> = Arc::new(VirtualHost {
            shared: Arc::clone(&shared),
            member: None,
            ip: CA_IP,
            disk: disk.clone(),
        });

        let configure = |ca: &Ca| {
            setup.lifetime.map_or(Ok(()), |lifetime| ca.set_lifetime(lifetime))?;
            setup.grace.map_or(Ok(()), |grace| ca.set_grace(grace))
        };
        let mut tls_rng = TlsRng::new(rng.bytes(Decision::Tls, INDEX, 0));
        let init =
            || Ca::init_on(Arc::clone(&host), Path::new(DIR), spec, shared.wall(), configure);
        let root = tls_rng.scope(init)?.root();

        let mut ca = Self {
            setup,
            shared,
            host,
            disk,
            service: None,
            tls_rng,
            rng: Rng(rng.bits(Decision::Run, INDEX, 0, 0)),
            first_fingerprint: root.fingerprint,
            roots: vec![root],
            shared_invite: None,
            invites: BTreeMap::new(),
        };
        ca.start()?;

        if ca.setup.admission == AdmissionMethod::Ephemeral {
            let (lifetime, uses) = SHARED_INVITE;
            let grant = ca.default_grant().ephemeral();
            let invite =
                ca.command(|ca, now| ca.invite_with(CA_NAME, uses, lifetime, &grant, now))?;
            ca.shared_invite = Some(invite.to_string());
        }
        Ok(ca)
    }

    /// Starts the CA's service, unless it is running.
    ///
    /// # Errors
    /// Fails if the database cannot be opened, for example because the disk is full.
    pub fn start(&mut self) -> Result<(), CaError> {
        if self.service.is_some() {
            return Ok(());
        }

        let ca = self.tls_rng.scope(|| Ca::open_on(Arc::clone(&self.host), Path::new(DIR)))?;
        self.roots.push(ca.root());
        self.roots.dedup();
        let api = HttpApi::new(Arc::new(ca)).with_probing();
        api.set_trust(token::trust(&self.setup.roles, self.setup.admission.is_ephemeral()));

        let service = CaService { api, tls: Acceptor::default(), started_at: self.shared.now() };
        let service = self.service.insert(Arc::new(service));
        lock(&self.shared.ca).service = Arc::downgrade(service);
        self.tick();
        Ok(())
    }

    /// Stops the service in an orderly way.
    pub fn stop(&mut self) {
        self.tick();
        self.service = None;
    }

    /// Cuts the power of the CA's machine.
    pub fn crash(&mut self) {
        self.tick();
        self.disk.lose_power(&mut self.rng);
        self.service = None;
    }

    /// Returns `true` if the service is running.
    pub fn is_running(&self) -> bool {
        self.service.is_some()
    }

    /// Runs an operator's command, which receives the time on the CA's clock. Like `ifrit ca`, this
    /// method opens the database itself if the service is stopped.
    ///
    /// # Errors
    /// Returns the command's error, or the reason why the database cannot be opened.
    pub fn command<T>(
        &mut self,
        command: impl FnOnce(&Ca, Wall) -> Result<T, CaError>,
    ) -> Result<T, CaError> {
        self.tick();
        self.tls_rng.scope(|| {
            let ca = match &self.service {
                Some(service) => Arc::clone(service.api.ca()),
                None => Arc::new(Ca::open_on(Arc::clone(&self.host), Path::new(DIR))?),
            };

            let result = command(&ca, self.shared.ca_wall());
            self.roots.push(ca.root());
            self.roots.dedup();
            result
        })
    }

    /// Stops the service for a moment, and copies its files.
    ///
    /// # Errors
    /// Fails if the service does not start again.
    pub fn backup(&mut self) -> Result<Backup, CaError> {
        let was_running = self.is_running();
        self.stop();
        let backup = self.disk.backup();

        if was_running {
            self.start()?;
        }
        Ok(backup)
    }

    /// Stops the service, and replaces its files. The service stays stopped, so that you can run
    /// commands before it serves its first request.
    pub fn restore(&mut self, backup: &Backup) {
        self.stop();
        self.disk.free();
        self.disk.restore(backup);
    }

    /// Returns the CA's disk.
    pub fn disk(&self) -> &Disk {
        &self.disk
    }

    /// Sets the CA's wall clock ahead by `millis`, or behind if `millis` is negative.
    pub fn skew(&mut self, millis: i64) {
        self.tick();
        lock(&self.shared.ca).ahead_ms = millis;
    }

    /// Cuts `members` off from the CA, until [`SimulatedCa::heal`].
    pub fn cut(&mut self, members: &[usize]) {
        lock(&self.shared.ca).cut.extend(members);
    }

    /// Lets requests take effect, but loses their responses, until [`SimulatedCa::heal`].
    pub fn lose_responses(&mut self) {
        lock(&self.shared.ca).loses_responses = true;
    }

    /// Ends all cuts, and the loss of responses. Returns `false` if there were none.
    pub fn heal(&mut self) -> bool {
        let mut route = lock(&self.shared.ca);
        let had_cuts = !core::mem::take(&mut route.cut).is_empty();
        core::mem::take(&mut route.loses_responses) || had_cuts
    }

    /// Returns the cluster's current root.
    pub fn root(&self) -> Root {
        let last = || self.roots.last().expect("a CA is created with a root").clone();
        self.service.as_ref().map_or_else(last, |service| service.api.ca().root())
    }

    /// Returns every root that the CA has had. The CA itself forgets one after two rotations.
    pub(crate) fn roots(&self) -> &[Root] {
        &self.roots
    }

    pub(crate) fn setup(&self) -> &CaSetup {
        &self.setup
    }

    /// Returns the action of a scenario that keeps the CA from working, if any.
    pub(crate) fn outage(&self) -> Option<&'static str> {
        let route = lock(&self.shared.ca);
        let outages = [
            ("ca.skew", route.ahead_ms != 0),
            ("ca.stop", !self.is_running()),
            ("ca.cut", !route.cut.is_empty()),
            ("ca.lose-responses", route.loses_responses),
            ("ca.fill-disk", self.disk.is_filled()),
        ];
        outages.into_iter().find_map(|(action, applies)| applies.then_some(action))
    }

    /// Does what the real server does every second, but only before something could tell the
    /// difference.
    fn tick(&self) {
        if let Some(service) = &self.service {
            service.api.ca().tick(service.now(&self.shared));
        }
    }

    fn default_grant(&self) -> Grant {
        self.setup.roles.iter().fold(Grant::default(), Grant::with_role)
    }

    /// Creates a member's invite, if it needs one of its own. Without a `grant`, it gets a name and
    /// the roles of the setup.
    pub(crate) fn admit(&mut self, member: usize, grant: Option<&Grant>) -> Result<(), CaError> {
        if !self.setup.admission.is_single_use() {
            return Ok(());
        }

        let named = || self.default_grant().with_name(format!("member-{member}"));
        let grant = grant.cloned().unwrap_or_else(named);
        let invite =
            self.command(|ca, now| ca.invite_with(CA_NAME, 1, INVITE_LIFETIME, &grant, now))?;
        self.invites.insert(member, (invite.to_string(), self.shared.ca_wall() + INVITE_LIFETIME));
        Ok(())
    }

    /// Returns `true` if the member has an invite of its own, which has expired by the CA's clock.
    pub(crate) fn has_expired_invite(&self, member: usize) -> bool {
        self.invites.get(&member).is_some_and(|(_, expires)| *expires < self.shared.ca_wall())
    }

    /// Gives a member that is about to start its invite or token, and lets the CA probe it.
    pub(super) fn configure<R: Runtime>(
        &self,
        builder: Builder<R>,
        (machine, ip): (&Arc<Machine>, IpAddr),
        is_enrolled: bool,
    ) -> Builder<R> {
        lock(&self.shared.ca).machines.insert(ip, Arc::downgrade(machine));

        let invite = match self.setup.admission {
            AdmissionMethod::InviteOnce if is_enrolled => None,
            AdmissionMethod::Invite | AdmissionMethod::InviteOnce => {
                self.invites.get(&machine.member).map(|(invite, _)| invite)
            }
            AdmissionMethod::Ephemeral => self.shared_invite.as_ref(),
            AdmissionMethod::Token | AdmissionMethod::EphemeralToken => {
                let fingerprint = self.first_fingerprint;
                return builder.token(PlatformToken {
                    ca: CA_NAME.into(),
                    fingerprint,
                    file: token::FILE.into(),
                });
            }
        };
        invite.into_iter().fold(builder, Builder::invite)
    }

    /// Separates the members in a partition's groups from the CA, which is among the rest.
    pub(super) fn partition(&self, groups: &[Vec<usize>]) {
        lock(&self.shared.ca).partitioned = groups.iter().flatten().copied().collect();
    }
}
