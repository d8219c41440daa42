//! Service discovery: registering, looking up and watching service instances.

use super::{
    catalog::{Catalog, Completeness, Indexer, Local, Presence},
    timers::Timers,
};
use crate::{
    client::{Client, ClientError, Stopped, WeakClient, values::Scheduled},
    clock::Clock,
    driver::events::Subscription,
    service::{
        DEFINITION_PREFIX, Health, Instance, RESERVED_KEY_PREFIX, RegistrationError,
        ServiceDefinition, ServiceReader, may_offer,
    },
};
use futures_util::future::{Either, pending, select};
use ifrit_core::{
    Command, MemberId, Mono, SetValue,
    view::{MemberView, State, View},
};
use ifrit_node::{Event, Member, Node, NodeInput, internals::own_addrs};
use std::{collections::BTreeSet, fmt, pin::pin, sync::Arc};

/// Number of members without values beyond which no service is complete. A catalog reads those members
/// again after each change, which would slow down the join of a large cluster.
const AWAITED_MAX: usize = 64;

impl Client {
    /// Returns a handle for offering and finding services.
    pub fn services(&self) -> Services<'_> {
        Services(self)
    }
}

/// Service discovery, returned by [`Client::services`].
///
/// ```
/// # use ifrit_driver::{Client, discovery::{Health, ServiceDefinition}};
/// async fn serve(me: &Client) -> Result<(), Box<dyn std::error::Error>> {
///     let web = ServiceDefinition::new("web", 8080).with_tag("v2");
///     me.services().register(&web, Health::Passing).await?;
///     me.joined().await?;
///     me.values().complete().await?;
///     for instance in me.services().lookup("db").await? {
///         println!("{} is at {}", instance.node, instance.addr());
///     }
///     me.services().register(&web, Health::Maintenance).await?; // stop receiving traffic
///     Ok(())
/// }
/// ```
///
/// # Roles
/// **Other members accept an instance only if its member's certificate has a role with the
/// service's name, or the role `*`.** Every member checks this itself. In an open cluster, any
/// member can offer any service. A member that has the role can still lie about its own health and
/// address.
///
/// # Publishing
/// The application checks its own health, and reports it with [`Services::register`].
///
/// A member publishes its instances as [values](crate::values::Values), with keys under `ifrit/`.
/// Changes count against the rate limit of values, except that a change from [`Health::Passing`] to
/// any other health is published at once.
///
/// Like other values, instances do not survive a restart, unless the member
/// [offers](crate::Builder::offer) them from its start.
#[derive(Clone, Copy, Debug)]
pub struct Services<'a>(&'a Client);

/// Error returned by [`Services::lookup`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum LookupError {
    /// Instances may be missing; see [`Completeness::Incomplete`].
    #[error("{}: wait until it has joined and its values are complete", Completeness::Incomplete)]
    Incomplete,
    /// The member has stopped.
    #[error(transparent)]
    Stopped(#[from] Stopped),
}

impl Services<'_> {
    /// Offers an instance, replacing this member's instance of the same name and port. Call it
    /// again whenever the health changes. Repeating a registration causes no traffic.
    ///
    /// # Errors
    /// Fails without any change if the definition is invalid, this member's roles do not permit
    /// it, or its values would exceed their size limit.
    pub async fn register(
        self,
        service: &ServiceDefinition,
        health: Health,
    ) -> Result<Scheduled, ClientError> {
        let service = service.clone();
        self.update(move |view| service.publish(health, view)).await
    }

    /// Removes this member's instance of a service at `port`, if any.
    ///
    /// # Errors
    /// Fails if the member has stopped.
    pub async fn deregister(
        self,
        name: impl Into<String>,
        port: u16,
    ) -> Result<Scheduled, ClientError> {
        let name = name.into();
        self.update(move |_| Ok(ServiceDefinition::unpublish(&name, port))).await
    }

    /// Changes this member's values. `changes` runs on the event loop, once per attempt.
    async fn update(
        self,
        changes: impl Fn(&View<'_>) -> Result<Vec<SetValue>, RegistrationError> + Send + 'static,
    ) -> Result<Scheduled, ClientError> {
        let publish = move |node: &mut Node, now| {
            let changes = changes(&node.view()).map_err(ClientError::from)?;
            node.handle(now, NodeInput::Command(Command::SetValues(changes)))?;
            Ok(Scheduled { delay: node.view().values_delay() })
        };
        self.0.retry(publish).await
    }

    /// Returns the passing instances of a service, including this member's, sorted by member id.
    /// Each member has at most one. To find instances by tag, use [`Catalog::select`].
    ///
    /// This method scans all members on the event loop. To choose an instance for each request,
    /// read the latest snapshot of a [watch](Services::watch) instead. A watch also keeps the last
    /// passing instances while this member is [cut off](Completeness::CutOff), and it notices a
    /// [mass expiry](Catalog::is_mass_expiry).
    ///
    /// # Errors
    /// Returns [`LookupError::Incomplete`] instead of a list that may lack instances.
    pub async fn lookup(self, name: &str) -> Result<Vec<Instance>, LookupError> {
        let clock = self.0.shared.member.clock.clone();
        let prefix = format!("{DEFINITION_PREFIX}{name}:");
        let read_providers = move |node: &Node| {
            let view = node.view();
            let is_provider = |id: &MemberId| {
                let previous = view.carried_over_values(id).into_iter().flat_map(|(_, old)| old);
                view.values(id).chain(previous).any(|(key, _)| key.starts_with(&prefix))
            };
            Claims::read(&view, view.live_members().filter(is_provider), clock.now().mono)
        };
        let claims = self.0.query(read_providers).await?;
        if claims.local.awaited_roles.as_ref().is_none_or(|roles| may_offer(roles, name)) {
            return Err(LookupError::Incomplete);
        }

        Ok(claims
            .parse()
            .filter(|(peer, _)| !peer.is_overdue)
            .filter_map(|(_, instances)| instances.into_iter().find(|it| it.service == name))
            .filter(Instance::is_passing)
            .collect())
    }

    /// Watches all services.
    ///
    /// ```
    /// # use ifrit_driver::{Client, discovery::Completeness};
    /// async fn balance(me: Client) {
    ///     let mut watch = me.services().watch();
    ///     while let Some(catalog) = watch.next().await {
    ///         if catalog.completeness() != Completeness::Incomplete {
    ///             let backends: Vec<_> = catalog.passing("web").map(|web| web.addr()).collect();
    ///             println!("{backends:?}");
    ///         }
    ///     }
    /// }
    /// ```
    pub fn watch(self) -> ServiceWatch {
        let member = &self.0.shared.member;
        ServiceWatch {
            client: self.0.downgrade(),
            clock: member.clock.clone(),
            events: member.events.subscribe(),
            indexer: Indexer::new(member.id, member.clock.now()),
            stale: Some(Stale::All),
            local: None,
            awaited: None,
            reassess_at: None,
            restarting: Timers::default(),
            reported: None,
        }
    }
}

/// Returns the members whose values have yet to arrive, or `None` if any instance may be missing.
fn awaited(view: &View<'_>) -> Option<Vec<MemberId>> {
    if !view.is_ready() || view.lacks_members() {
        return None;
    }
    if view.has_all_values() {
        return Some(Vec::new());
    }

    // In an open cluster, any member may offer any service.
    let awaited = view.awaited_values().filter(|_| !view.root().is_open())?;
    Some(Vec::from_iter(awaited.take(AWAITED_MAX + 1).copied()))
        .filter(|ids| ids.len() <= AWAITED_MAX)
}

fn has_link(view: &View<'_>) -> bool {
    view.links().next().is_some()
}

/// Members' service records, copied on the event loop so that they can be parsed elsewhere.
struct Claims {
    members: Vec<(Peer, Option<Records>)>,
    reader: ServiceReader,
    local: Local,
    awaited: Option<Vec<MemberId>>,
}

/// The state of a member, as far as its instances depend on it.
struct Peer {
    id: MemberId,
    presence: Presence,
    /// Whether it is live, but its latest values are overdue (R31).
    is_overdue: bool,
    /// If its records are from its previous generation, the time at which they expire.
    restarting_until: Option<Mono>,
}

/// A member and its values under the reserved prefix.
struct Records {
    member: Member,
    pairs: Vec<(String, Vec<u8>)>,
}

impl Claims {
    /// Reads the records of the members `ids`, and the state of the local member.
    fn read(view: &View<'_>, ids: impl IntoIterator<Item = MemberId>, now: Mono) -> Self {
        let awaited = awaited(view);
        let roles = |ids: &[MemberId]| ids.iter().flat_map(|id| view.grant(id).roles).collect();

        Self {
            members: ids.into_iter().map(|id| read_member(view, id, now)).collect(),
            reader: ServiceReader::new(view),
            local: Local {
                awaited_roles: awaited.as_deref().map(roles).map(Arc::new),
                has_link: has_link(view),
                ip: own_addrs(view).first().map(|addr| addr.ip()),
                revocations: view.revocations().sequence(),
                outage_window: view.params().detection * 2,
            },
            awaited,
        }
    }

    /// Returns each member with the instances that it offers.
    fn parse(self) -> impl Iterator<Item = (Peer, Vec<Instance>)> {
        let reader = self.reader;
        self.members.into_iter().map(move |(peer, records)| {
            let instances = records.map(|records| records.parse(reader)).unwrap_or_default();
            (peer, instances)
        })
    }
}

impl Records {
    /// Copies the service records among `values`. Returns `None` if there are none.
    fn extract<'a>(
        mut member: MemberView,
        values: impl Iterator<Item = (&'a str, &'a [u8])>,
    ) -> Option<Self> {
        let pairs: Vec<_> = values
            .filter(|(key, _)| key.starts_with(RESERVED_KEY_PREFIX))
            .map(|(key, value)| (key.to_owned(), value.to_vec()))
            .collect();
        if pairs.is_empty() {
            return None;
        }

        // The indexer needs the health that the member last signed, so parse the records as if it
        // were live. This includes a remembered member, which goes down without an event.
        if matches!(member.state, State::Down | State::Remembered) {
            member.state = State::Live;
        }
        Some(Self { member: Member::new(member), pairs })
    }

    fn parse(&self, reader: ServiceReader) -> Vec<Instance> {
        let pairs = self.pairs.iter().map(|(key, value)| (key.as_str(), value.as_slice()));
        Instance::list_all(&self.member, pairs, reader)
    }
}

/// Reads the state of one member, and its service records if it has any.
fn read_member(view: &View<'_>, id: MemberId, now: Mono) -> (Peer, Option<Records>) {
    let Some(member) = view.member(&id) else {
        let unknown =
            Peer { id, presence: Presence::Expired, is_overdue: false, restarting_until: None };
        return (unknown, None);
    };

    // After a restart, the previous generation's values are used for a limited time (R33).
    let carried_over = view.carried_over_values(&id).filter(|(until, _)| now < *until);
    let (restarting_until, previous_values) = carried_over.unzip();
    let values = view.values(&id).chain(previous_values.into_iter().flatten());

    let peer = Peer {
        id,
        presence: presence_of(view, &member),
        is_overdue: member.state.is_live() && view.has_overdue_values(&id),
        restarting_until,
    };
    (peer, Records::extract(member, values))
}

/// Reduces a member's state to the cases that the catalog distinguishes.
fn presence_of(view: &View<'_>, member: &MemberView) -> Presence {
    match member.state {
        State::Live => Presence::Live,
        State::Accused => {
            Presence::Accused { overdue_at: member.since + view.params().gossip_time }
        }
        State::Down if member.cause.is_none() => {
            Presence::Silent { is_ephemeral: member.grant.ephemeral }
        }
        State::Expired => Presence::Expired,
        State::Revoked => Presence::Revoked,
        _ => Presence::Absent,
    }
}

/// Yields a [`Catalog`] after every change, created by [`Services::watch`].
///
/// The first snapshot is available immediately, and may be incomplete. Changes between two reads
/// are coalesced. The watch does not keep the member running.
#[must_use = "a watch does nothing unless polled"]
pub struct ServiceWatch {
    client: WeakClient,
    clock: Clock,
    events: Subscription<Event>,
    indexer: Indexer,
    /// What must be read again. Kept until the read completes, for cancel safety.
    stale: Option<Stale>,
    /// The state of the local member at the last read.
    local: Option<Local>,
    /// The members that were [`awaited`] at the last read.
    awaited: Option<Vec<MemberId>>,
    /// The next time at which the catalog may change without an event.
    reassess_at: Option<Mono>,
    /// The members to read again when the records of their previous generation expire.
    restarting: Timers,
    /// The last snapshot.
    reported: Option<Catalog>,
}

/// The members whose records must be read again.
#[derive(Clone)]
enum Stale {
    Members(BTreeSet<MemberId>),
    All,
}

impl ServiceWatch {
    /// Omits the instances of a member that has been down for `time`, until that member returns.
    pub fn hide_after(mut self, time: std::time::Duration) -> Self {
        self.indexer.hide_after(time);
        self
    }

    /// Waits for the first snapshot or the next change. Returns `None` once the member has stopped.
    pub async fn next(&mut self) -> Option<Catalog> {
        loop {
            if self.stale.is_none() {
                self.wait().await?;
            }
            while let Some(event) = self.events.try_next() {
                self.mark_stale(Some(&event));
            }
            self.refresh().await.ok()?;

            let catalog = self.indexer.catalog();
            if self.reported.as_ref().is_none_or(|reported| reported.differs_from(catalog)) {
                return Some(self.reported.insert(catalog.clone()).clone());
            }
        }
    }

    /// Waits for an event, or for a change that comes without one. Returns `None` once the member
    /// has stopped.
    async fn wait(&mut self) -> Option<()> {
        let was_awaited = self.awaited.clone();
        let was_incomplete = was_awaited.as_ref().is_none_or(|ids| !ids.is_empty());
        // Gaining or losing the last link matters only while some peer's state is in doubt.
        let had_link =
            self.local.as_ref().filter(|_| self.indexer.has_doubts()).map(|local| local.has_link);
        let revocations = self.watched_revocations();
        let reassess_at = self.reassess_at;
        let has_changed = move |now: Mono, node: &Node| {
            (was_incomplete && was_awaited != awaited(&node.view()))
                || had_link.is_some_and(|had_link| had_link != has_link(&node.view()))
                || revocations.is_some_and(|known| known != node.view().revocations().sequence())
                || reassess_at.is_some_and(|at| now >= at)
        };

        let can_change =
            was_incomplete || had_link.is_some() || revocations.is_some() || reassess_at.is_some();
        let client = self.client.clone();
        let silent_change = async move {
            if can_change { client.wait(has_changed).await } else { pending().await }
        };

        let event = match select(pin!(self.events.next()), pin!(silent_change)).await {
            Either::Left((Some(event), _)) => Some(event),
            Either::Right((Ok(()), _)) => None,
            Either::Left((None, _)) | Either::Right((Err(Stopped), _)) => return None,
        };
        self.mark_stale(event.as_ref());
        Some(())
    }

    /// Returns the last known sequence number of the revocation lists, if the watch must poll for a
    /// new list. Revoking a member that has expired causes no event, but it can end a mass expiry.
    fn watched_revocations(&self) -> Option<u64> {
        let local = self.local.as_ref().filter(|_| self.indexer.expired().next().is_some());
        local.map(|local| local.revocations)
    }

    /// Schedules a refresh, which includes the members that `event` may have affected.
    fn mark_stale(&mut self, event: Option<&Event>) {
        let stale = self.stale.get_or_insert_with(|| Stale::Members(BTreeSet::new()));
        match (event, stale) {
            (Some(Event::Lagged { .. } | Event::Joined { .. }), stale) => *stale = Stale::All,
            // The local member's addresses decide which of the others' are acceptable.
            (Some(Event::Updated { member }), stale) if member.id == self.indexer.me() => {
                *stale = Stale::All
            }
            (Some(event), Stale::Members(ids)) => {
                ids.extend(event.member().map(|member| member.id))
            }
            _ => {}
        }
    }

    /// Reads the stale members again, and updates the catalog.
    async fn refresh(&mut self) -> Result<(), Stopped> {
        let now = self.clock.now();
        while let Some(id) = self.restarting.pop_if(|until| until <= now.mono) {
            if let Some(Stale::Members(ids)) = &mut self.stale {
                ids.insert(id);
            }
        }
        let mut claims = self.read_stale().await?;

        self.awaited = claims.awaited.take();
        let local = claims.local.clone();
        let has_new_list =
            self.watched_revocations().is_some_and(|known| known != local.revocations);
        for (peer, instances) in claims.parse() {
            if let Some(until) = peer.restarting_until {
                self.restarting.insert(peer.id, until);
            }
            self.indexer.set(peer.id, peer.presence, instances, now.mono);
            self.indexer.set_overdue(peer.id, peer.is_overdue);
        }

        let next_commit = self.indexer.commit(&local, now);
        self.local = Some(local);
        self.reassess_at = self.restarting.earliest().into_iter().chain(next_commit).min();
        self.stale = has_new_list.then(|| Stale::Members(self.indexer.expired().collect()));
        Ok(())
    }

    /// Reads the members that are stale.
    async fn read_stale(&self) -> Result<Claims, Stopped> {
        let (mut ids, is_all_stale) = match self.stale.clone() {
            Some(Stale::Members(ids)) => (ids, false),
            Some(Stale::All) | None => (self.indexer.members().collect(), true),
        };

        // The events for the values that were awaited may still be queued.
        ids.extend(self.awaited.iter().flatten());
        let was_all_awaited = self.awaited.is_none();

        let clock = self.clock.clone();
        let read_members = move |node: &Node| {
            let view = node.view();
            if is_all_stale || (was_all_awaited && awaited(&view).is_some()) {
                ids.extend(view.members().map(|member| member.id));
            }
            Claims::read(&view, ids, clock.now().mono)
        };
        self.client.query(read_members).await
    }
}

impl fmt::Debug for ServiceWatch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ServiceWatch").finish_non_exhaustive()
    }
}
