//! Service discovery: registering, looking up and watching service instances.

use super::{
    Client, ClientError, Scheduled, Stopped, WeakClient,
    catalog::{Catalog, Completeness, Indexer, Local, Presence},
};
use crate::{clock::Clock, driver::events::Subscription};
use futures_util::future::{Either, pending, select};
use ifrit_core::{
    Command, MemberId, Mono, SetValue,
    view::{State, View},
};
use ifrit_node::{
    Event, Health, Input, Instance, Member, Node, RESERVED_KEY_PREFIX, RegistrationError,
    ServiceDefinition, ServiceReader, internals::own_addrs,
};
use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    pin::pin,
};

impl Client {
    /// Returns a handle for offering and finding services.
    pub fn services(&self) -> Services<'_> {
        Services(self)
    }
}

/// Service discovery, returned by [`Client::services`].
///
/// ```
/// # use ifrit_client::{Client, Health, ServiceDefinition};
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
/// **An instance is listed only if its member's certificate has a role with the service's name, or
/// the role `*`.** Every reader checks this itself. In an open network, all claims count. A member
/// that has the role can still lie about its own health and address.
///
/// Services travel as [values](super::Values) with keys under `ifrit/`, and likewise do not survive
/// a restart, unless the new run [offers](super::Builder::offer) them from its start. They share the values' budget, except that leaving [`Health::Passing`] is published
/// at once. The application checks its own health.
#[derive(Clone, Copy, Debug)]
pub struct Services<'a>(&'a Client);

/// Error returned by [`Services::lookup`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum LookupError {
    /// The member is not ready or does not have all values, so instances may be missing.
    #[error("{}: wait until it has joined and its values are complete", Completeness::Incomplete)]
    Incomplete,
    /// The member has stopped.
    #[error(transparent)]
    Stopped(#[from] Stopped),
}

impl Services<'_> {
    /// Offers an instance, replacing this member's instance of the same name and port. Call it again whenever
    /// the health changes. Repeating a registration causes no traffic.
    ///
    /// # Errors
    /// Fails without any change if the definition is invalid, this member's roles do not permit
    /// it, or its values would exceed their size limit.
    ///
    /// # Cancel safety
    /// If cancelled, the change is made either completely or not at all. It is safe to repeat.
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
    ///
    /// # Cancel safety
    /// If cancelled, the change is made either completely or not at all. It is safe to repeat.
    pub async fn deregister(
        self,
        name: impl Into<String>,
        port: u16,
    ) -> Result<Scheduled, ClientError> {
        let name = name.into();
        self.update(move |_| Ok(ServiceDefinition::unpublish(&name, port))).await
    }

    async fn update(
        self,
        changes: impl Fn(&View<'_>) -> Result<Vec<SetValue>, RegistrationError> + Send + 'static,
    ) -> Result<Scheduled, ClientError> {
        let publish = move |node: &mut Node, now| {
            let changes = changes(&node.view())?;
            node.handle(now, Input::Command(Command::SetValues(changes)))?;
            Ok(Scheduled { delay: node.view().values_delay() })
        };
        self.0.retry(publish).await
    }

    /// Returns the passing instances of a service, including this member's, sorted by member id.
    ///
    /// This scans all members on the event loop. To choose an instance per request, read the
    /// latest snapshot of a [watch](Services::watch) instead, which also keeps the last passing instances
    /// while this member is [cut off](Completeness::CutOff), and notices a [mass expiry](Catalog::is_mass_expiry).
    ///
    /// # Errors
    /// Returns [`LookupError::Incomplete`] instead of a list that may lack instances.
    ///
    /// # Cancel safety
    /// This method is cancel safe: it changes nothing.
    pub async fn lookup(self, name: &str) -> Result<Vec<Instance>, LookupError> {
        let clock = self.0.shared.member.clock.clone();
        let copy = move |node: &Node| {
            Claims::copy(&node.view(), node.view().live_members(), clock.now().mono)
        };
        let claims = self.0.query(copy).await?;
        if !claims.local.has_complete_view {
            return Err(LookupError::Incomplete);
        }
        let current = claims.parse().filter(|(peer, _)| !peer.is_overdue);
        let instances = current.flat_map(|(_, instances)| instances);
        Ok(instances.filter(|instance| instance.service == name && instance.is_passing()).collect())
    }

    /// Watches all services.
    ///
    /// ```
    /// # use ifrit_client::{Client, Completeness};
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
            reassess_at: None,
            restarting: BTreeMap::new(),
            reported: None,
        }
    }
}

fn has_complete_view(view: &View<'_>) -> bool {
    view.is_ready() && view.has_all_values()
}

fn has_link(view: &View<'_>) -> bool {
    view.links().next().is_some()
}

/// Members' service records, copied on the event loop so that they can be parsed elsewhere.
struct Claims {
    members: Vec<(Peer, Option<Records>)>,
    reader: ServiceReader,
    local: Local,
}

/// The state of a member, as far as its instances depend on it.
struct Peer {
    id: MemberId,
    presence: Presence,
    is_overdue: bool,
    /// If its records are from its previous run, the time at which they expire.
    restarting_until: Option<Mono>,
}

/// A member and its values under the reserved prefix.
type Records = (Member, Vec<(String, Vec<u8>)>);

impl Claims {
    fn copy(view: &View<'_>, ids: impl IntoIterator<Item = MemberId>, now: Mono) -> Self {
        Self {
            members: ids.into_iter().map(|id| copy_member(view, id, now)).collect(),
            reader: ServiceReader::new(view),
            local: Local {
                has_complete_view: has_complete_view(view),
                has_link: has_link(view),
                ip: own_addrs(view).first().map(|addr| addr.ip()),
                outage_window: view.params().detection * 2,
            },
        }
    }

    fn parse(self) -> impl Iterator<Item = (Peer, Vec<Instance>)> {
        let list = move |(member, pairs): Records| {
            let pairs = pairs.iter().map(|(key, value)| (key.as_str(), value.as_slice()));
            Instance::list(&member, pairs, self.reader)
        };
        self.members
            .into_iter()
            .map(move |(peer, claims)| (peer, claims.map(list).unwrap_or_default()))
    }
}

fn copy_member(view: &View<'_>, id: MemberId, now: Mono) -> (Peer, Option<Records>) {
    let mut peer =
        Peer { id, presence: Presence::Expired, is_overdue: false, restarting_until: None };
    let Some(mut member) = view.member(&id) else { return (peer, None) };

    peer.presence = match member.state {
        State::Accused => Presence::Accused { overdue_at: member.since + view.params().delta },
        state if state.is_live() => Presence::Live,
        State::Down if member.cause.is_none() => {
            Presence::Silent { is_ephemeral: member.grant.ephemeral }
        }
        State::Expired => Presence::Expired,
        _ => Presence::Absent,
    };
    peer.is_overdue = member.state.is_live() && view.has_overdue_values(&id);

    // The indexer needs the health that the member last signed. A remembered member goes down without an event.
    if matches!(member.state, State::Down | State::Remembered) {
        member.state = State::Live;
    }

    let (until, previous) = view.carried_over_values(&id).filter(|(until, _)| now < *until).unzip();
    peer.restarting_until = until;

    let records = view.values(&id).chain(previous.into_iter().flatten());
    let records = records.filter(|(key, _)| key.starts_with(RESERVED_KEY_PREFIX));
    let pairs: Vec<_> = records.map(|(key, value)| (key.into(), value.into())).collect();
    (peer, (!pairs.is_empty()).then(|| (Member::new(member), pairs)))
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
    reassess_at: Option<Mono>,
    /// The members to read again when the records of their previous run expire.
    restarting: BTreeMap<MemberId, Mono>,
    /// Version and completeness of the last snapshot.
    reported: Option<(u64, Completeness)>,
}

#[derive(Clone)]
enum Stale {
    Members(BTreeSet<MemberId>),
    All,
}

impl ServiceWatch {
    /// Omits the instances of a member once it has been down for this long, until it returns.
    pub fn hide_after(mut self, time: std::time::Duration) -> Self {
        self.indexer.hide_after(time);
        self
    }

    /// Waits for the first snapshot or the next change. Returns `None` once the member has stopped.
    ///
    /// # Cancel safety
    /// This method is cancel safe: if it is cancelled, no change is lost.
    pub async fn next(&mut self) -> Option<Catalog> {
        loop {
            if self.stale.is_none() {
                self.wait().await?;
            }
            while let Some(event) = self.events.try_next() {
                self.mark(Some(&event));
            }
            self.refresh().await.ok()?;
            let catalog = self.indexer.catalog();
            let current = Some((catalog.version(), catalog.completeness()));
            if std::mem::replace(&mut self.reported, current) != current {
                return Some(catalog.clone());
            }
        }
    }

    /// Waits for an event, or for a change that comes without one.
    async fn wait(&mut self) -> Option<()> {
        let is_incomplete = !self.had_complete_view();
        let had_link = self.local.filter(|_| self.indexer.has_doubts()).map(|local| local.has_link);
        let (client, reassess_at) = (self.client.clone(), self.reassess_at);
        let condition = async move {
            if !is_incomplete && reassess_at.is_none() && had_link.is_none() {
                return pending().await;
            }
            let is_due = move |now, node: &Node| {
                (is_incomplete && has_complete_view(&node.view()))
                    || had_link.is_some_and(|had| had != has_link(&node.view()))
                    || reassess_at.is_some_and(|at| now >= at)
            };
            client.wait(is_due).await
        };
        let event = match select(pin!(self.events.next()), pin!(condition)).await {
            Either::Left((event, _)) => Some(event?),
            Either::Right((met, _)) => met.ok().map(|()| None)?,
        };
        self.mark(event.as_ref());
        Some(())
    }

    fn had_complete_view(&self) -> bool {
        self.local.is_some_and(|local| local.has_complete_view)
    }

    fn mark(&mut self, event: Option<&Event>) {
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

    async fn refresh(&mut self) -> Result<(), Stopped> {
        let was_incomplete = !self.had_complete_view();
        let (mut ids, is_all) = match self.stale.clone() {
            Some(Stale::Members(ids)) => (ids, false),
            _ => (self.indexer.members().collect(), true),
        };
        let (now, clock) = (self.clock.now(), self.clock.clone());
        ids.extend(
            self.restarting.iter().filter(|(_, until)| **until <= now.mono).map(|(id, _)| id),
        );
        let copy = move |node: &Node| {
            let view = node.view();
            // The events for the last missing values may still be queued.
            if is_all || was_incomplete && has_complete_view(&view) {
                ids.extend(view.members().map(|member| member.id));
            }
            Claims::copy(&view, ids, clock.now().mono)
        };
        let claims = self.client.query(copy).await?;
        let local = claims.local;
        self.restarting.retain(|_, until| *until > now.mono);
        self.local = Some(local);
        for (peer, instances) in claims.parse() {
            self.restarting.extend(peer.restarting_until.map(|until| (peer.id, until)));
            self.indexer.set(peer.id, peer.presence, instances, now.mono);
            self.indexer.set_overdue(peer.id, peer.is_overdue);
        }
        self.reassess_at =
            self.restarting.values().copied().chain(self.indexer.commit(local, now)).min();
        self.stale = None;
        Ok(())
    }
}

impl fmt::Debug for ServiceWatch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ServiceWatch").finish_non_exhaustive()
    }
}
