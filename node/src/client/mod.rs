//! The application API: [`Builder`] starts a member, and [`Client`] is a handle to it.
//!
//! The member itself runs in the [`driver`](crate::driver) event loop. A client sends commands to
//! the loop through a bounded queue and never accesses the member's state directly, so it can be
//! cloned and used from any task.

mod address;
mod builder;
mod context;
mod error;
mod events;
#[cfg(feature = "metrics")]
mod metrics;
mod owners;
mod service;
mod stream;
mod values;
mod watch;

pub use self::{
    builder::Builder,
    context::{Context, WeakClient},
    error::{ClientError, JoinError, StartError, Stopped},
    events::{Broadcasts, Events},
    service::Service,
    stream::{MessageStream, STREAM_OPEN_TIMEOUT, StreamReceiver, StreamSender},
    values::{Value, ValueChange, ValueUpdate, ValueWatch, Values},
    watch::{Change, Live, Watch},
};
// Re-export everything else that applications need, so that a driver crate can expose the whole API
// in one line.
pub use crate::{
    driver::{LEAVE_MARGIN, STOP_TIMEOUT, inbox::CALLS_MAX},
    limits::Limits,
    pki::identity::Identity,
    proto::{
        Broadcast, BroadcastError, CODE_BUSY, CODE_DROPPED, CODE_ERROR, CODE_NO_HANDLER,
        CODE_PANIC, CODE_TIMEOUT, CODE_TOO_LARGE, Failure, RequestError, StreamError, Verdict,
    },
    types::{
        event::{DownReason, Event, Evidence},
        member::Member,
        tags::{TagError, Tags},
    },
};
pub use bytes::Bytes;
pub use ifrit_core::{
    MemberId, RecoveryPolicy,
    crypto::Signature,
    records::Cause,
    view::{Explanation, State, View},
};

use crate::{
    driver::{
        clock::Clock,
        events::Publisher,
        inbox::{Call, CommandReply, Shutdown, Ticket},
    },
    proto::{AppSigner, Node, Target},
    store::Warning,
    types::addr::dialable,
};
use address::AutoAddress;
use async_channel::Sender;
use futures_channel::oneshot;
use futures_util::stream::{BoxStream, StreamExt};
use ifrit_core::{
    Command as CoreCommand, Mono, Now, Wall, crypto::Hash, limits::BROADCAST_MAX,
    params::NetworkParams,
};
use std::{
    fmt,
    net::SocketAddr,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::Duration,
};

/// Timeout for [`Client::request`].
pub const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// Timeout for [`Client::joined`]. Joining a busy network with thousands of members takes several
/// seconds.
pub const JOIN_TIMEOUT: Duration = Duration::from_secs(30);
/// Maximum number of concurrent requests per [`Client::request_each`] call, which leaves capacity
/// for other requests.
pub const REQUEST_EACH_CONCURRENCY: usize = 64;

/// Interval at which the [`Client::wait_for`] condition is rechecked in the absence of events.
const CONDITION_PERIOD: Duration = Duration::from_millis(100);

/// A stream of responses from several members, returned by [`Client::request_each`].
pub type Responses = BoxStream<'static, (MemberId, Result<Bytes, RequestError>)>;

/// A handle to a running member. It is cheap to clone and can be used from any thread and any
/// runtime.
///
/// All methods are cancel-safe. Dropping a request's future cancels the request, but a command that
/// has already reached the event loop is still executed. When the last clone is dropped, the member
/// stops as if [`Client::stop`] had been called: its peers detect that it is unresponsive and
/// accuse it. To leave gracefully, call [`Client::leave`].
#[derive(Clone)]
pub struct Client {
    shared: Arc<Shared>,
    calls: Sender<Call>,
}

struct Shared {
    member: LocalMember,
    tickets: AtomicU64,
}

/// Properties and handles that are fixed for the lifetime of the member.
struct LocalMember {
    id: MemberId,
    local_addr: SocketAddr,
    network: NetworkParams,
    clock: Clock,
    warnings: Vec<Warning>,
    events: Publisher<Event>,
    broadcasts: Publisher<Broadcast>,
    address: AutoAddress,
    signer: AppSigner,
    /// Set when a request cancellation could not be sent because the queue was full.
    has_cancelled_calls: Arc<AtomicBool>,
}

/// A member's current state, the evidence for it, and the member's history.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberReport {
    /// The member's current state, or `None` if its note has expired or is unknown.
    pub now: Option<Explanation>,
    /// Events concerning the member, oldest first, taken from the last
    /// [`HISTORY_MAX`](crate::limits::HISTORY_MAX) events across all members.
    pub history: Vec<PastEvent>,
}

/// An entry in the member's event history.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PastEvent {
    /// Time of the event on the local member's monotonic clock.
    pub at: Mono,
    /// Time of the event on the local member's wall clock.
    pub wall: Wall,
    /// The event. The affected member's epoch is as of the time of the event; its other fields are
    /// current.
    pub event: Event,
}

/// Returns the event history, oldest first, optionally restricted to events concerning one member.
fn past_events(node: &Node, of: Option<MemberId>) -> Vec<PastEvent> {
    let all = node.history().iter().filter(|seen| of.is_none() || seen.notice.subject() == of);
    all.map(|seen| {
        let event = Event::at_epoch(&seen.notice, &node.view(), seen.epoch);
        PastEvent { at: seen.at, wall: seen.wall, event }
    })
    .collect()
}

impl Client {
    fn new(member: LocalMember, calls: Sender<Call>) -> Self {
        Self { shared: Arc::new(Shared { member, tickets: AtomicU64::new(0) }), calls }
    }

    /// Returns this member's id.
    pub fn id(&self) -> MemberId {
        self.shared.member.id
    }

    /// Returns the socket's local address, including the assigned port if port 0 was requested.
    pub fn local_addr(&self) -> SocketAddr {
        self.shared.member.local_addr
    }

    /// Returns the network parameters as of this member's startup. Only the patience can change
    /// afterwards.
    pub fn network(&self) -> &NetworkParams {
        &self.shared.member.network
    }

    /// Returns the current time on the member's clocks. Timestamps in views and histories refer to
    /// these clocks.
    pub fn now(&self) -> Now {
        self.shared.member.clock.now()
    }

    /// Returns warnings about corrupt files found in the data directory at startup. The previous
    /// version of each such file is used instead.
    pub fn warnings(&self) -> &[Warning] {
        &self.shared.member.warnings
    }

    /// Waits up to [`JOIN_TIMEOUT`] for the member to join the network (R16). Once it has joined,
    /// its view matches the network's, and members that crashed earlier are not mistaken for live
    /// members.
    ///
    /// ```no_run
    /// # async fn start(me: ifrit_node::client::Client) -> Result<(), Box<dyn std::error::Error>> {
    /// me.joined().await?;
    /// for peer in me.peers().await? {
    ///     println!("{peer}");
    /// }
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// Returns [`JoinError::NoResponse`] if no member responds with its view in time. This member
    /// keeps trying to join, so the call can be retried.
    pub async fn joined(&self) -> Result<(), JoinError> {
        let mut until = None; // on the event loop's clock, which may be virtual
        self.wait(move |now, node| {
            node.view().joined() || now >= *until.get_or_insert(now + JOIN_TIMEOUT)
        })
        .await?;
        if self.query(|node| node.view().joined()).await? {
            Ok(())
        } else {
            Err(JoinError::NoResponse)
        }
    }

    /// Waits until `condition` returns `true`.
    ///
    /// The condition is evaluated immediately, after every
    /// [`Notification`](ifrit_core::Notification), and every 100 ms. It runs on the event loop, so
    /// it must be fast. To limit the wait, use your runtime's timeout.
    pub async fn wait_for(
        &self,
        mut condition: impl FnMut(View<'_>) -> bool + Send + 'static,
    ) -> Result<(), Stopped> {
        self.wait(move |_, node| condition(node.view())).await
    }

    async fn wait(
        &self,
        condition: impl FnMut(Mono, &Node) -> bool + Send + 'static,
    ) -> Result<(), Stopped> {
        let (done, met) = oneshot::channel();
        self.call(Call::WaitFor(Box::new(condition), CONDITION_PERIOD, done)).await?;
        met.await.map_err(|_| Stopped)
    }

    /// Returns all other live members, sorted by id. To track changes, use [`Client::watch`].
    pub async fn peers(&self) -> Result<Vec<Member>, Stopped> {
        self.query(watch::live_members).await
    }

    /// Returns all known members in any [`State`], including this member, sorted by id. Runs in
    /// O(N).
    pub async fn members(&self) -> Result<Vec<Member>, Stopped> {
        self.query(|node| node.view().members().map(Member::from).collect()).await
    }

    /// Returns the member with the given id, or `None` if it is unknown or has expired.
    pub async fn member(&self, id: MemberId) -> Result<Option<Member>, Stopped> {
        self.query(move |node| node.view().member(&id).map(Member::from)).await
    }

    /// Explains a member's state, including the signed evidence. Returns `None` if the member has
    /// never been seen.
    pub async fn explain(&self, id: MemberId) -> Result<Option<MemberReport>, Stopped> {
        let inspect = move |node: &Node| MemberReport {
            now: node.view().explain(&id),
            history: past_events(node, Some(id)),
        };
        let explained = self.query(inspect).await?;
        Ok(Some(explained).filter(|known| known.now.is_some() || !known.history.is_empty()))
    }

    /// Returns up to [`HISTORY_MAX`](crate::limits::HISTORY_MAX) of the most recent events across
    /// all members, oldest first.
    pub async fn history(&self) -> Result<Vec<PastEvent>, Stopped> {
        self.query(|node| past_events(node, None)).await
    }

    /// Returns the digest of the view. Members with equal views have equal digests.
    pub async fn digest(&self) -> Result<Hash, Stopped> {
        self.query(|node| node.view().digest()).await
    }

    /// Returns whether a ring neighbour's view equals this member's, based on the neighbour's last
    /// ping or pong. Sends no messages. Returns `None` if `id` is not a neighbour.
    ///
    /// Views differ briefly while an event propagates. To wait for agreement, use
    /// [`Client::wait_for`] with [`View::agrees_with`], or exchange [`Client::digest`] in your own
    /// requests.
    pub async fn agrees_with(&self, id: MemberId) -> Result<Option<bool>, Stopped> {
        self.query(move |node| node.view().agrees_with(&id)).await
    }

    /// Runs `f` on the event loop with read access to the node. All read methods are built on this
    /// one.
    ///
    /// `f` blocks the event loop, so it must be fast. If it panics, the member stops.
    pub async fn query<T: Send + 'static>(
        &self,
        f: impl FnOnce(&Node) -> T + Send + 'static,
    ) -> Result<T, Stopped> {
        let (reply, result) = oneshot::channel();
        let query = Box::new(move |node: &Node| drop(reply.send(f(node))));
        self.call(Call::Query(query)).await?;
        result.await.map_err(|_| Stopped)
    }

    /// Sends `frame` unmodified on the Urgent lane of the link to a member. Returns `true` if such
    /// a link exists.
    ///
    /// Intended for demos and tests of Byzantine behaviour; see [`Node::send_raw`].
    #[cfg(feature = "fault-injection")]
    pub async fn send_raw(&self, to: MemberId, frame: Vec<u8>) -> Result<bool, Stopped> {
        let (done, sent) = oneshot::channel();
        self.call(Call::SendRaw(to, frame, done)).await?;
        sent.await.map_err(|_| Stopped)
    }

    /// Subscribes to the member's events, with a bounded buffer; see [`Events`].
    ///
    /// The first subscription receives all events since startup if it is created within
    /// [`STARTUP_EVENTS_RETENTION`](crate::limits::STARTUP_EVENTS_RETENTION). Any other
    /// subscription receives only subsequent events.
    pub fn events(&self) -> Events {
        Events(self.shared.member.events.subscribe_first())
    }

    /// Sends a request to a member and waits up to [`REQUEST_TIMEOUT`] for the response.
    ///
    /// Both sides are authenticated by their certificates. The request is delivered at most once;
    /// the peer may have processed it even if an error is returned. If this member stops in the
    /// meantime, the request fails with [`RequestError::Cancelled`]. A request addressed to this
    /// member is passed to the local handler.
    ///
    /// ```no_run
    /// # async fn example(me: &ifrit_node::client::Client) -> Result<(), Box<dyn std::error::Error>> {
    /// for peer in me.peers().await? {
    ///     let response = me.request(peer.id, "how are you?").await?;
    ///     println!("{}: {response:?}", peer.id);
    /// }
    /// # Ok(()) }
    /// ```
    pub async fn request(
        &self,
        to: MemberId,
        body: impl Into<Bytes>,
    ) -> Result<Bytes, RequestError> {
        self.request_with(to, body, REQUEST_TIMEOUT).await
    }

    /// Like [`Client::request`], but with a custom timeout.
    pub async fn request_with(
        &self,
        to: MemberId,
        body: impl Into<Bytes>,
        timeout: Duration,
    ) -> Result<Bytes, RequestError> {
        Ok(self.send_request(Target::Member(to), body.into(), timeout).await?.1)
    }

    /// Sends the same request to several members, up to [`REQUEST_EACH_CONCURRENCY`] at a time, and
    /// yields the responses as they arrive.
    ///
    /// The stream yields exactly one response or error per member. It keeps this member running
    /// until it is dropped, which cancels the remaining requests.
    ///
    /// ```no_run
    /// # use futures_util::StreamExt;
    /// # async fn example(me: &ifrit_node::client::Client) -> Result<(), Box<dyn std::error::Error>> {
    /// let databases = me.peers().await?.into_iter().filter(|peer| peer.tag("role") == Some("db"));
    /// let mut responses = me.request_each(databases.map(|peer| peer.id), "version");
    /// while let Some((member, response)) = responses.next().await {
    ///     println!("{member}: {response:?}");
    /// }
    /// # Ok(()) }
    /// ```
    pub fn request_each(
        &self,
        members: impl IntoIterator<Item = MemberId>,
        body: impl Into<Bytes>,
    ) -> Responses {
        let (client, body, members) =
            (self.clone(), body.into(), members.into_iter().collect::<Vec<_>>());
        let send = move |member| {
            let (client, body) = (client.clone(), body.clone());
            async move { (member, client.request(member, body).await) }
        };
        futures_util::stream::iter(members)
            .map(send)
            .buffer_unordered(REQUEST_EACH_CONCURRENCY)
            .boxed()
    }

    /// Checks whether a member is responsive, dialling it if there is no link. The reply comes from
    /// the peer's node, not from its application.
    ///
    /// To measure the round-trip time, time this call. For monitored members, it is already
    /// available from [`View::monitored`].
    ///
    /// # Errors
    /// Same as [`Client::request`].
    pub async fn ping(&self, to: MemberId, timeout: Duration) -> Result<(), RequestError> {
        self.send_request(Target::Echo(to), Bytes::new(), timeout).await.map(drop)
    }

    /// Sends a request to whichever member is listening on `addr` and waits up to
    /// [`REQUEST_TIMEOUT`]. Returns the member's id, authenticated by its certificate, and its
    /// response. Otherwise behaves like [`Client::request`].
    pub async fn request_addr(
        &self,
        addr: SocketAddr,
        body: impl Into<Bytes>,
    ) -> Result<(MemberId, Bytes), RequestError> {
        self.request_addr_with(addr, body, REQUEST_TIMEOUT).await
    }

    /// Like [`Client::request_addr`], but with a custom timeout.
    pub async fn request_addr_with(
        &self,
        addr: SocketAddr,
        body: impl Into<Bytes>,
        timeout: Duration,
    ) -> Result<(MemberId, Bytes), RequestError> {
        self.send_request(Target::Addr(dialable(addr)), body.into(), timeout).await
    }

    async fn send_request(
        &self,
        to: Target,
        body: Bytes,
        timeout: Duration,
    ) -> Result<(MemberId, Bytes), RequestError> {
        let ticket = self.shared.tickets.fetch_add(1, Ordering::Relaxed);
        let (reply, response) = oneshot::channel();
        self.call(Call::Request { ticket, to, body, timeout, reply })
            .await
            .map_err(|_| RequestError::Cancelled)?;
        let has_cancelled_calls = &self.shared.member.has_cancelled_calls;
        let mut cancel = CancelOnDrop { ticket, calls: Some(&self.calls), has_cancelled_calls };
        let result = response.await.unwrap_or(Err(RequestError::Cancelled));
        cancel.calls = None;
        result
    }

    /// Broadcasts `body` to all other members and returns its sequence number within the current
    /// run. Each member receives the broadcast once, in send order; the sender does not receive it.
    /// `body` is limited to [`BROADCAST_MAX`] bytes.
    ///
    /// Broadcasts are timestamped. A receiver discards a broadcast that, according to its own
    /// clock, is older than the retention time plus the network's max clock skew.
    ///
    /// Waits if this member would exceed the rate that peers accept
    /// ([`BROADCAST_RATE`](crate::limits::BROADCAST_RATE)). If the future is dropped, the broadcast
    /// is either sent completely or not at all.
    ///
    /// # Errors
    /// If an error is returned, nothing was sent.
    pub async fn broadcast(&self, body: impl Into<Bytes>) -> Result<u64, BroadcastError> {
        let (done, sent) = oneshot::channel();
        let body = body.into();
        if body.len() > BROADCAST_MAX {
            return Err(BroadcastError::TooLarge { limit: BROADCAST_MAX });
        }
        let call = Call::Broadcast(body, done);
        self.call(call).await.map_err(|Stopped| BroadcastError::Stopped)?;
        sent.await.unwrap_or(Err(BroadcastError::Stopped))
    }

    /// Subscribes to subsequent broadcasts from all members, with a bounded buffer; see
    /// [`Broadcasts`].
    pub fn broadcasts(&self) -> Broadcasts {
        Broadcasts(self.shared.member.broadcasts.subscribe())
    }

    /// Signs application data with this member's key. Runs in the caller's task and takes about 0.1
    /// ms.
    ///
    /// Any member can [verify](Client::verify) the signature, now or later. The signature also
    /// covers a [domain separation prefix](ifrit_core::records), so it is safe to sign untrusted
    /// data.
    pub fn sign(&self, bytes: &[u8]) -> Signature {
        self.shared.member.signer.sign(bytes)
    }

    /// Verifies that the application on member `id` signed `bytes`. `id` may be this member's own
    /// id. If the signer's certificate is unknown, returns [`Verdict::Unknown`] rather than
    /// [`Verdict::Invalid`].
    pub async fn verify(
        &self,
        id: MemberId,
        bytes: &[u8],
        signature: &Signature,
    ) -> Result<Verdict, Stopped> {
        let key = self.query(move |node| node.view().key(&id)).await?;
        Ok(self.shared.member.signer.verify(&id, key, bytes, signature))
    }

    /// Like [`Client::verify`], but waits up to `timeout` for the signer to become known.
    pub async fn verify_within(
        &self,
        id: MemberId,
        bytes: &[u8],
        signature: &Signature,
        timeout: Duration,
    ) -> Result<Verdict, Stopped> {
        let until = self.now().mono + timeout;
        let is_known = move |node: &Node| id == node.view().me() || node.view().key(&id).is_some();
        self.wait(move |now, node| now >= until || is_known(node)).await?;
        self.verify(id, bytes, signature).await
    }

    /// Opens a message stream to a member, waiting up to [`STREAM_OPEN_TIMEOUT`] for a link. If the
    /// member does not accept streams, the first send or receive fails.
    pub async fn open_stream(&self, to: MemberId) -> Result<MessageStream, StreamError> {
        self.open_stream_with(to, STREAM_OPEN_TIMEOUT).await
    }

    /// Like [`Client::open_stream`], but with a custom timeout.
    pub async fn open_stream_with(
        &self,
        to: MemberId,
        timeout: Duration,
    ) -> Result<MessageStream, StreamError> {
        let (reply, opened) = oneshot::channel();
        let call = Call::OpenStream { to, timeout, reply };
        self.call(call).await.map_err(|_| StreamError::Stopped)?;
        opened.await.unwrap_or(Err(StreamError::Stopped)).map(MessageStream::new)
    }

    /// Replaces this member's name and tags, and publishes them.
    ///
    /// ```no_run
    /// # use ifrit_node::client::{Client, ClientError, Tags};
    /// # async fn ready(me: &Client) -> Result<(), ClientError> {
    /// me.set_tags([("role", "db"), ("ready", "yes")]).await?;
    /// me.set_tags(Tags::new().name("db-1").tag("role", "db")).await
    /// # }
    /// ```
    ///
    /// # Errors
    /// Fails without making any change if the name or a tag is invalid, or if their combined size
    /// is too large; see [`Tags`].
    pub async fn set_tags(&self, tags: impl Into<Tags>) -> Result<(), ClientError> {
        self.command(CoreCommand::SetTags(tags.into().encode()?)).await
    }

    /// Replaces and publishes this member's advertised addresses, of which there can be at most
    /// [`ADDRS_MAX`](ifrit_core::limits::ADDRS_MAX). Port 0 is replaced with the listening port. An
    /// empty list restores automatic address detection.
    pub async fn set_addrs(&self, addrs: Vec<SocketAddr>) -> Result<(), ClientError> {
        let is_automatic = addrs.is_empty() && self.local_addr().ip().is_unspecified();
        let address = &self.shared.member.address;
        let addrs = match addrs.is_empty() {
            true if is_automatic => vec![address.cached_or_detect()],
            true => vec![self.local_addr()],
            false => addrs,
        };
        // Update the flag first so that a detected address cannot overwrite these addresses. Roll
        // back if the command is rejected.
        let was_automatic = address.set_automatic(is_automatic);
        let result = self.publish_addrs(addrs).await;
        if result.is_err() {
            address.set_automatic(was_automatic);
        }
        result
    }

    async fn publish_addrs(&self, mut addrs: Vec<SocketAddr>) -> Result<(), ClientError> {
        for addr in addrs.iter_mut().filter(|addr| addr.port() == 0) {
            addr.set_port(self.local_addr().port());
        }
        self.command(CoreCommand::SetAddrs(addrs)).await
    }

    /// Handles a change of the host's addresses: migrates or re-establishes links and publishes the
    /// new addresses.
    async fn on_address_changed(&self, addrs: Vec<SocketAddr>) -> Result<(), ClientError> {
        self.call(Call::Moved).await?;
        self.publish_addrs(addrs).await
    }

    /// Installs a renewed certificate (DER) with the same id and key (R14), for use on new links
    /// and in other members' records. The certificate is stored in the data directory, if any. Not
    /// needed with automatic renewal; see [`Builder::ca`](self::Builder::ca).
    pub async fn set_certificate(
        &self,
        certificate: impl Into<Vec<u8>>,
    ) -> Result<(), ClientError> {
        self.command(CoreCommand::SetCertificate(certificate.into())).await
    }

    /// Installs a [revocation list](ifrit_core::records) issued by the CA, as written by `ifrit ca
    /// revoke --out`.
    ///
    /// This member immediately removes the revoked members and forwards the list. A list that is
    /// not newer than the current list is ignored. Not needed if the member polls the CA; see
    /// [`Builder::ca`](self::Builder::ca).
    pub async fn set_revocations(&self, list: impl Into<Vec<u8>>) -> Result<(), ClientError> {
        self.command(CoreCommand::SetRevocations(list.into())).await
    }

    /// Sets the content that this member gossips, up to [`GOSSIP_MAX`](crate::limits::GOSSIP_MAX)
    /// bytes. `None` stops gossiping.
    ///
    /// Once per Δ, the content is sent to the nearest live member in each direction on one ring,
    /// cycling through the rings. Recipients do not forward it. They reply from
    /// [`Builder::on_gossip`](self::Builder::on_gossip), and this member receives the replies in
    /// [`Builder::on_gossip_reply`](self::Builder::on_gossip_reply). An unresponsive neighbour does
    /// not delay gossip to other members.
    pub async fn set_gossip(&self, content: Option<Bytes>) -> Result<(), ClientError> {
        self.call_and_wait(|done| Call::SetGossip(content, done)).await
    }

    /// Replaces the seeds (`host:port`). Seeds in excess of
    /// [`SEEDS_MAX`](ifrit_core::limits::SEEDS_MAX) are ignored.
    pub async fn set_seeds(&self, seeds: Vec<String>) -> Result<(), Stopped> {
        self.shared.member.address.set_seeds(seeds.clone());
        self.call(Call::SetSeeds(seeds)).await
    }

    /// Leaves the network gracefully: notifies all members, so that no accusation is needed, and
    /// then stops. Returns once the member has stopped, which takes at most the network's Δ plus
    /// [`LEAVE_MARGIN`] plus [`STOP_TIMEOUT`].
    pub async fn leave(&self) -> Result<(), Stopped> {
        self.shutdown(Shutdown::Leave).await
    }

    /// Stops the member without leaving the network, for example before a restart. Closes all
    /// links, completes pending saves, and releases the socket and the data directory. Returns
    /// within [`STOP_TIMEOUT`].
    pub async fn stop(&self) -> Result<(), Stopped> {
        self.shutdown(Shutdown::Stop).await
    }

    /// Stops the member immediately, as if the process had been killed: nothing more is sent and
    /// links are not closed. The socket and the data directory are released before this returns.
    /// Intended for tests and demos.
    pub async fn abort(&self) -> Result<(), Stopped> {
        self.shutdown(Shutdown::Abort).await
    }

    async fn shutdown(&self, how: Shutdown) -> Result<(), Stopped> {
        let (done, ended) = oneshot::channel();
        self.call(Call::Shutdown { mode: how, done }).await?;
        ended.await.map_err(|_| Stopped)
    }

    async fn command(&self, command: CoreCommand) -> Result<(), ClientError> {
        self.call_and_wait(|done| Call::Command(command, done)).await
    }

    async fn call_and_wait(
        &self,
        call: impl FnOnce(CommandReply) -> Call,
    ) -> Result<(), ClientError> {
        let (done, outcome) = oneshot::channel();
        self.call(call(done)).await?;
        Ok(outcome.await.map_err(|_| Stopped)??)
    }

    async fn call(&self, call: Call) -> Result<(), Stopped> {
        self.calls.send(call).await.map_err(|_| Stopped)
    }
}

impl fmt::Debug for Client {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Client")
            .field("id", &self.id())
            .field("local_addr", &self.local_addr())
            .finish()
    }
}

/// Guard that cancels a request when its future is dropped. If the queue is full, it sets a flag
/// that makes the event loop scan for cancelled requests.
struct CancelOnDrop<'a> {
    ticket: Ticket,
    calls: Option<&'a Sender<Call>>,
    has_cancelled_calls: &'a AtomicBool,
}

impl Drop for CancelOnDrop<'_> {
    fn drop(&mut self) {
        if let Some(calls) = self.calls
            && calls.try_send(Call::Cancel(self.ticket)).is_err()
        {
            self.has_cancelled_calls.store(true, Ordering::Relaxed);
        }
    }
}
