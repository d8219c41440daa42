//! The application API: [`Builder`] starts a member, and [`Client`] is a handle to it.
//!
//! The member itself runs in the [`driver`](crate::driver) event loop. A client sends commands to
//! the loop through a bounded queue, and reads the snapshots that the loop publishes, so it can be
//! cloned and used from any task.

mod address;
mod builder;
mod call;
mod context;
pub mod diagnostics;
#[cfg(feature = "discovery")]
pub mod discovery;
pub mod error;
mod events;
mod handlers;
pub mod low_level;
#[cfg(feature = "metrics")]
pub mod metrics;
mod note;
mod owners;
mod shutdown;
mod snapshot;
mod stream;
mod topic;
pub mod values;
pub mod wills;

pub use self::{
    builder::Builder,
    call::{PendingCall, Responses},
    context::{Context, WeakClient},
    events::{Broadcasts, Events},
    handlers::{Handlers, state as handler_state},
    shutdown::Shutdown,
    snapshot::{Change, Snapshot, Watch},
    stream::{MessageStream, StreamReceiver, StreamSender},
    topic::TopicClient,
};
pub use crate::driver::{Runtime, limits::Limits};
pub use bytes::Bytes;
pub use ifrit_core::{
    MemberId,
    view::{Readiness, State},
};
pub use ifrit_node::{
    Broadcast, Code, DownReason, Event, Failure, Member, Notice, Problem, REQUEST_MAX, Tags, Topic,
};

/// Certificates, what they attest, and signatures.
pub mod identity {
    pub use ifrit_core::{
        certificate::Grant,
        crypto::{P256Signer, Signature},
    };
    pub use ifrit_node::{
        SignatureStatus,
        pki::{Identity, PlatformToken},
    };
}

use self::{
    error::{
        BroadcastError, CallError, ClientError, JoinError, OperationError, Stopped, StreamError,
    },
    identity::{Signature, SignatureStatus},
};
use crate::{
    clock::Clock,
    driver::{
        events::Publisher,
        inbox::{Call, Completion, Outgoing, TaskResult, Ticket},
        roster::SharedRoster,
        sequencer::Sequencer,
        signal::Signal,
        tasks::is_handler_of,
    },
    store::Warning,
};
use address::AutoAddress;
use async_channel::Sender;
use futures_channel::oneshot;
use ifrit_core::{Command as CoreCommand, Mono, Now, params::ClusterParams};
use ifrit_node::{Node, NodeInput, Target, internals::AppSigner};
use std::{
    fmt,
    net::SocketAddr,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::Duration,
};

/// Timeout for [`Client::joined`]. Joining a busy cluster with thousands of members takes several
/// seconds.
pub(crate) const JOIN_TIMEOUT: Duration = Duration::from_secs(30);
/// Interval at which a condition that a caller waits for is rechecked in the absence of events.
const CONDITION_PERIOD: Duration = Duration::from_millis(100);

/// A handle to a running member. It is cheap to clone and can be used from any thread and any
/// runtime.
///
/// [`Builder::start`] returns the first client. The most common methods are:
///
/// | to | use |
/// |---|---|
/// | wait until this member has joined | [`joined`](Self::joined) |
/// | find other members, and the owner of a key | [`snapshot`](Self::snapshot), [`watch`](Self::watch) |
/// | follow changes and diagnose faults | [`events`](Self::events), [`diagnostics`](Self::diagnostics) |
/// | send data to one member | [`request`](Self::request), [`send`](Self::send), [`open_stream`](Self::open_stream) |
/// | send data to all members | [`broadcast`](Self::broadcast), [`values`](Self::values), [`set_tags`](Self::set_tags) |
/// | take no work for a while | [`set_draining`](Self::set_draining) |
/// | shut down | [`leave`](Self::leave), [`stop`](Self::stop) |
///
/// On this page, *this member* is the member that the client belongs to. Its *view* is everything
/// that it knows about all members. Methods that read the membership use that local view, and send
/// nothing.
///
/// # Cancel safety
/// This holds for the client and for the types that it returns, unless a method says otherwise. A
/// cancelled read has no effect, and a cancelled `next` loses no item. A cancelled change is made
/// either completely or not at all, and is safe to repeat.
///
/// # Dropping the client
/// When the last clone is dropped, the member stops in the background, as if [`Client::stop`] had
/// been called. Its peers then notice that it does not respond, and report it down. To leave
/// gracefully, call [`Client::leave`].
///
#[doc = include_str!("isolation.md")]
#[derive(Clone)]
pub struct Client {
    shared: Arc<Shared>,
    calls: Sender<Call>,
}

struct Shared {
    member: LocalMember,
    tickets: AtomicU64,
    sequencer: Sequencer<Call>,
}

/// Properties and handles that are fixed for the lifetime of the member.
struct LocalMember {
    id: MemberId,
    local_addr: SocketAddr,
    cluster: ClusterParams,
    clock: Clock,
    warnings: Vec<Warning>,
    roster: SharedRoster,
    events: Publisher<Event>,
    broadcasts: Publisher<Broadcast>,
    address: AutoAddress,
    signer: AppSigner,
    /// Carries cancellations, which must not wait for room. Each follows a call that was queued.
    results: Sender<TaskResult>,
    stopping: Signal,
    closed: Signal,
    is_announced: AtomicBool,
}

impl Client {
    fn new(member: LocalMember, calls: Sender<Call>) -> Self {
        let shared = Shared { member, tickets: AtomicU64::new(0), sequencer: Sequencer::new() };
        Self { shared: Arc::new(shared), calls }
    }

    /// Returns this member's id.
    pub fn id(&self) -> MemberId {
        self.shared.member.id
    }

    /// Returns the socket's local address, including the assigned port if port 0 was requested.
    pub fn local_addr(&self) -> SocketAddr {
        self.shared.member.local_addr
    }

    /// Lets a member that was [started unannounced](Builder::start_unannounced) join the cluster.
    /// Does nothing for any other member.
    pub async fn announce(&self) -> Result<(), Stopped> {
        self.call(Call::Announce).await?;
        self.shared.member.is_announced.store(true, Ordering::Relaxed);
        Ok(())
    }

    /// Waits up to 30 s for this member to join the cluster.
    ///
    /// Once the member has joined, it knows the members that its contacts know, and does not
    /// mistake those that crashed earlier for live members. One that answers late is reported up
    /// afterwards. If many members are absent, the join takes a few seconds, and may be
    /// [unconfirmed](Event::Joined).
    ///
    /// ```no_run
    /// # async fn start(me: ifrit_driver::Client) -> Result<(), Box<dyn std::error::Error>> {
    /// me.joined().await?;
    /// for peer in me.snapshot().peers() {
    ///     println!("{peer}");
    /// }
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// Returns [`JoinError::NoResponse`] if no member responds with its view in time. This member
    /// keeps trying to join, so the call can be retried.
    ///
    /// Returns [`JoinError::RefusedAsDuplicate`] instead if the likely cause is another process
    /// that uses this member's key. See [`JoinError`] for the other errors.
    pub async fn joined(&self) -> Result<(), JoinError> {
        if self.snapshot().is_ready() {
            return Ok(());
        }

        // The deadline is set on the event loop, whose clock may be virtual.
        let mut deadline = None;
        let has_outcome = move |now: Mono, node: &Node| match node.view().readiness() {
            Readiness::Ready | Readiness::Revoked | Readiness::Left => true,
            Readiness::Joining | Readiness::Expired => {
                let deadline = *deadline.get_or_insert(now + JOIN_TIMEOUT);
                now >= deadline
            }
        };
        self.wait(has_outcome).await?;

        match self.snapshot().readiness()? {
            Readiness::Ready => Ok(()),
            Readiness::Joining if !self.shared.member.is_announced.load(Ordering::Relaxed) => {
                Err(JoinError::Unannounced)
            }
            Readiness::Joining => match self.query(Node::refused_as_duplicate_by).await? {
                Some(peer) => Err(JoinError::RefusedAsDuplicate { peer }),
                None => Err(JoinError::NoResponse),
            },
            Readiness::Expired => Err(JoinError::Expired),
            Readiness::Revoked => Err(JoinError::Revoked),
            Readiness::Left => Err(Stopped.into()),
        }
    }

    async fn wait(
        &self,
        condition: impl FnMut(Mono, &Node) -> bool + Send + 'static,
    ) -> Result<(), Stopped> {
        self.downgrade().wait(condition).await
    }

    /// Sends `frame` unmodified on the Urgent lane of the link to a member. Returns `true` if such
    /// a link exists.
    ///
    /// Intended for demos and tests of Byzantine behaviour; see [`Node::send_raw`].
    ///
    /// # Cancel safety
    /// This method is not cancel safe: if it is cancelled, the data may still be sent, but never in
    /// part.
    #[cfg(feature = "raw-frames")]
    #[doc(hidden)]
    pub async fn send_raw(&self, to: MemberId, frame: Vec<u8>) -> Result<bool, Stopped> {
        self.apply(move |node, now| node.send_raw(now, to, ifrit_core::Lane::Urgent, &frame)).await
    }

    /// Subscribes to the member's events, with a bounded buffer; see [`Events`].
    ///
    /// A subscription receives the events that occur after it was created. The first subscription
    /// also receives all events since startup, provided that it is created within 60 s of startup.
    pub fn events(&self) -> Events {
        Events(self.shared.member.events.subscribe_with_backlog(Topic::default()))
    }

    /// Sends a request to a member, and waits for the response.
    ///
    /// The recipient handles the request in [`Handlers::on_request`]. A request to this member goes
    /// to the local handler. Both sides are authenticated by their certificates. The request and
    /// the response are each limited to [`REQUEST_MAX`] bytes.
    ///
    /// The [timeout](PendingCall::timeout) is 10 s by default. Under load, the request [waits for
    /// capacity](Client#isolation) within that time. The request fails as soon as the recipient is
    /// down.
    ///
    /// A request is delivered at most once. After an error, [`CallError::may_have_run`] tells
    /// whether the recipient may have processed the request.
    ///
    /// ```no_run
    /// # use std::time::Duration;
    /// # async fn example(me: &ifrit_driver::Client) -> Result<(), Box<dyn std::error::Error>> {
    /// for peer in me.snapshot().peers() {
    ///     let response = me.request(peer.id, "how are you?").timeout(Duration::from_secs(1)).await?;
    ///     println!("{}: {response:?}", peer.id);
    /// }
    /// # Ok(()) }
    /// ```
    ///
    /// # Cancel safety
    /// Cancelling this method cancels the request and drops the peer's handler, which may already
    /// have run in part or in full.
    pub fn request(
        &self,
        to: MemberId,
        body: impl Into<Bytes>,
    ) -> PendingCall<Result<Bytes, CallError>> {
        self.default_topic().request(to, body)
    }

    /// Sends the same request to several members, up to 64 at a time, and
    /// yields the responses as they arrive.
    ///
    /// The stream yields exactly one response or error per member. The stream keeps this member
    /// running. Dropping the stream cancels the remaining requests.
    ///
    /// ```no_run
    /// # use futures_util::StreamExt;
    /// # async fn example(me: &ifrit_driver::Client) -> Result<(), Box<dyn std::error::Error>> {
    /// let snapshot = me.snapshot();
    /// let databases = snapshot.peers().filter(|peer| peer.tag("role") == Some("db"));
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
        self.default_topic().request_each(members, body)
    }

    /// Checks whether a member responds, and connects to it first if necessary. The reply comes
    /// from Ifrit itself on the peer, so the peer's application is not involved.
    ///
    /// To measure the round-trip time, time this call. For the members that this member monitors,
    /// [`View::monitored`](low_level::View::monitored) already has the round-trip time.
    ///
    /// # Errors
    /// Same as [`Client::request`].
    pub fn ping(&self, to: MemberId) -> PendingCall<Result<(), CallError>> {
        self.default_topic().send_request(Target::Echo(to), Bytes::new(), drop)
    }

    /// Sends a request to whichever member is listening on `addr`.
    /// Returns the member's id, authenticated by its certificate, and its
    /// response. Otherwise behaves like [`Client::request`].
    ///
    /// # Cancel safety
    /// Cancelling this method cancels the request and drops the peer's handler, which may already
    /// have run in part or in full.
    pub fn request_addr(
        &self,
        addr: SocketAddr,
        body: impl Into<Bytes>,
    ) -> PendingCall<Result<(MemberId, Bytes), CallError>> {
        self.default_topic().request_addr(addr, body)
    }

    /// Makes a call that is cancelled if this future is dropped. Returns `None` if the member stops
    /// before the call has an outcome.
    async fn cancellable_call<T>(
        &self,
        call: impl FnOnce(oneshot::Sender<T>) -> Outgoing,
    ) -> Result<Option<T>, Stopped> {
        let ticket = self.shared.tickets.fetch_add(1, Ordering::Relaxed);
        let (reply, outcome) = oneshot::channel();
        let call = call(reply);
        let is_ordered = matches!(call, Outgoing::Message { .. } | Outgoing::Broadcast { .. });
        let call = Call::Start { ticket, is_from_handler: is_handler_of(self.id()), call };
        let call = if is_ordered { Call::Ordered(self.shared.sequencer.push(call)) } else { call };
        self.call(call).await?;

        let mut guard =
            CancelOnDrop { ticket, outcome, results: Some(&self.shared.member.results) };
        let outcome = (&mut guard.outcome).await.ok();
        guard.results = None;
        Ok(outcome)
    }

    /// Sends a one-way message of up to [`MESSAGE_MAX`](ifrit_core::MESSAGE_MAX) bytes to a member, which may be this
    /// member.
    ///
    /// The recipient handles the message in [`Handlers::on_message`]. This member connects to the
    /// recipient first if necessary. The call returns `Ok` once the recipient's handler has taken
    /// the message. If that handler is slow, the call waits until its
    /// [timeout](PendingCall::timeout), which is 10 s by default.
    ///
    /// While one of the recipient's handlers awaits `send` itself, the recipient accepts up to 16
    /// messages ahead of its handler, so that two members do not wait for each other. Its drain
    /// timeout must allow for those.
    ///
    /// A message is delivered at most once. Messages to one member arrive in the order in which
    /// their calls were first polled. To avoid a round trip per message, await several calls
    /// concurrently.
    ///
    /// ```no_run
    /// # async fn example(me: &ifrit_driver::Client) -> Result<(), Box<dyn std::error::Error>> {
    /// for peer in me.snapshot().peers() {
    ///     me.send(peer.id, "invalidate user/17").await?;
    /// }
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// [`CallError::may_have_run`] tells whether the message may still have been delivered.
    ///
    /// # Cancel safety
    /// This method is not cancel safe: if it is cancelled, the message may still be sent, but never
    /// in part.
    pub fn send(
        &self,
        to: MemberId,
        message: impl Into<Bytes>,
    ) -> PendingCall<Result<(), CallError>> {
        let client = self.clone();
        let body = message.into();

        PendingCall::new(move |timeout| async move {
            let call = |reply| Outgoing::Message { to, body, timeout, reply };
            let outcome =
                client.cancellable_call(call).await.map_err(|Stopped| CallError::Stopped)?;
            outcome.unwrap_or(Err(CallError::Cancelled))
        })
    }

    /// Broadcasts `body` to all other members.
    ///
    /// Each other member receives the broadcast once, in [`Handlers::on_broadcast`] or from
    /// [`Client::broadcasts`]. The sender does not receive its own broadcast. One sender's
    /// broadcasts to one topic arrive in the order in which they were sent. `body` is limited to
    /// [`BROADCAST_MAX`](ifrit_core::BROADCAST_MAX) bytes.
    ///
    /// Returns the broadcast's sequence number. Each topic has its own sequence numbers, which
    /// start again with each *generation* of this member. A generation is the life of a member from
    /// one start to its exit.
    ///
    /// **Broadcasts alone cannot keep state replicated,** because a member that is away for ten
    /// minutes can miss some without being told. Members must also exchange their state
    /// periodically, as in the example `replicated_register`.
    ///
    /// # Rate limit
    /// The call waits if this member would exceed the rate that peers accept, which is 1 MiB/s. It
    /// also waits if this member would send faster than its fastest neighbour receives. Both limits
    /// cover all topics together, but each topic may queue 16 KiB despite the backlog of others.
    ///
    /// **Neither limit protects a slow link elsewhere in the cluster.** A broadcast can cross a
    /// shared link once for every member on its far side. If the link cannot carry that,
    /// broadcasts arrive late, and authors share it.
    ///
    /// A receiver that cannot keep up gets [`Broadcast::Missed`], and does not slow the author.
    /// If no neighbour fetches a backlog for the detection bound (25.6 s by default), the call stops
    /// waiting for it.
    ///
    /// # Restarts and crashes
    /// A member that is stopping or stopped fetches broadcasts after its restart, from the members
    /// that still store them. Members store broadcasts in memory for ten minutes, up to 4 MiB and
    /// four generations per author, and lose them when they restart.
    ///
    /// Members keep the last broadcast of each topic for longer, as evidence. A member that has been
    /// away therefore gets [`Broadcast::Missed`] for what has expired, unless all others have
    /// restarted too.
    ///
    /// [`Client::leave`] and [`Client::stop`] wait until neighbours have taken over this member's
    /// broadcasts. They also save which broadcasts this member has received from other members. **A
    /// crash skips both steps**, with these results:
    ///
    /// - The crashed member's last broadcasts may be lost.
    /// - After its restart, the member receives the broadcasts of the last ten minutes again, but
    ///   none from before its last clean stop. These include its own broadcasts. It can recognise a
    ///   duplicate by its author, generation, topic and sequence number. Older broadcasts since
    ///   that stop are reported as missed, because the member cannot know that it had them.
    ///
    /// If the deadline of a stop cuts off a broadcast handler, the handler gets its unprocessed
    /// broadcasts after the restart, beginning with the one that it was processing. These too are
    /// fetched from other members.
    ///
    /// # Old broadcasts
    /// A member normally receives no broadcasts from before its first start, unless it asks for
    /// [history](Builder::broadcast_history). Without a data directory, every start counts as the
    /// first start. An earlier broadcast can still arrive in three cases:
    ///
    /// - The broadcast was still in transit, possibly across a partition.
    /// - A Byzantine neighbour replays the broadcast.
    /// - A neighbour restarts, and the broadcast's age is less than the clock skew.
    ///
    /// Every broadcast has a timestamp, which you can check if its age matters. A broadcast is
    /// reported as missed if it is older, by the receiver's clock, than the retention time plus the
    /// cluster's max clock skew.
    ///
    /// # Errors
    /// If an error is returned, nothing was sent.
    ///
    /// # Cancel safety
    /// This method is not cancel safe: if it is cancelled, the broadcast may still be sent, but
    /// never in part.
    pub async fn broadcast(&self, body: impl Into<Bytes>) -> Result<u64, BroadcastError> {
        self.default_topic().broadcast(body).await
    }

    /// Subscribes to the broadcasts of all members, with a bounded buffer; see [`Broadcasts`].
    ///
    /// A subscription receives the broadcasts that arrive after it was created. The first
    /// subscription or handler for a topic also receives all broadcasts since startup, provided
    /// that it is created within 60 s of startup.
    ///
    /// A broadcast counts as delivered once it is in the buffer, so read the subscription to its
    /// end after a stop. Only a handler receives its unprocessed broadcasts again after a restart.
    pub fn broadcasts(&self) -> Broadcasts {
        self.default_topic().broadcasts()
    }

    /// Signs application data with this member's key. Runs in the caller's task, and takes about
    /// 0.1 ms.
    ///
    /// Any member can [verify](Client::verify) the signature for as long as it knows this member.
    /// Members forget this member when it is revoked, or when its certificate or its lease expires.
    /// (A running member keeps renewing its lease.)
    ///
    /// It is safe to sign untrusted data. The signature also covers a [domain separation
    /// prefix](ifrit_core::records), so it cannot be used as a signature in the protocol.
    pub fn sign(&self, bytes: &[u8]) -> Signature {
        self.shared.member.signer.sign(bytes)
    }

    /// Verifies that the application on member `id` signed `bytes`. `id` may be this member's own
    /// id. If the signer's certificate is unknown, returns [`SignatureStatus::Unknown`] rather than
    /// [`SignatureStatus::Invalid`].
    pub async fn verify(
        &self,
        id: MemberId,
        bytes: &[u8],
        signature: &Signature,
    ) -> Result<SignatureStatus, Stopped> {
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
    ) -> Result<SignatureStatus, Stopped> {
        let until = self.shared.member.clock.now().mono + timeout;
        let is_known = move |node: &Node| id == node.view().me() || node.view().key(&id).is_some();
        self.wait(move |now, node| now >= until || is_known(node)).await?;

        self.verify(id, bytes, signature).await
    }

    /// Opens a message stream to a member, which may be this member.
    ///
    /// The recipient handles the stream in [`Handlers::on_stream`]. The call waits until the
    /// recipient has accepted the stream, [by default](PendingCall::timeout) for up to 10 s. If the
    /// two members are connected and have capacity, this takes one round trip.
    ///
    /// If the recipient has no handler for streams, the first send or receive on the stream fails.
    ///
    /// # Cancel safety
    /// If cancelled, a stream that has already been opened is reset.
    pub fn open_stream(&self, to: MemberId) -> PendingCall<Result<MessageStream, StreamError>> {
        self.default_topic().open_stream(to)
    }

    /// Installs a renewed certificate (DER), which must have the same id and key as the current
    /// certificate.
    ///
    /// The member uses the certificate for new links, and distributes it to the other members. It
    /// also stores the certificate in its data directory, if it has one. You do not need this
    /// method with automatic renewal; see [`Builder::ca`](self::Builder::ca).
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

    /// Sets the content that this member gossips, up to [`GOSSIP_MAX`](ifrit_node::GOSSIP_MAX)
    /// bytes. `None` stops gossiping.
    ///
    /// Use this method to build your own anti-entropy protocol. Once per
    /// [interval](Builder::gossip_interval), this member picks the next of the rings in which Ifrit
    /// arranges all members. It sends the content to the nearest live member in each direction on
    /// that ring. Recipients do not forward the content. An unresponsive recipient does not delay
    /// the gossip to other members.
    ///
    /// Recipients reply from [`Handlers::on_gossip`], and this member receives the replies in
    /// [`Handlers::on_gossip_reply`].
    pub async fn set_gossip(&self, content: Option<Bytes>) -> Result<(), ClientError> {
        self.retry(move |node, now| Ok(node.set_gossip(now, content.clone())?)).await
    }

    /// Replaces the seeds, which are the addresses (`host:port`) of members to join through. Seeds
    /// in excess of [`SEEDS_MAX`](ifrit_core::SEEDS_MAX) are ignored.
    pub async fn set_seeds(&self, seeds: Vec<String>) -> Result<(), Stopped> {
        let address = self.shared.member.address.clone();
        self.apply(move |node, now| {
            address.set_seeds(seeds.clone());
            node.set_seeds(now, seeds);
        })
        .await
    }

    async fn command(&self, command: CoreCommand) -> Result<(), ClientError> {
        self.retry(move |node, now| Ok(node.handle(now, NodeInput::Command(command.clone()))?))
            .await
    }

    async fn query<T: Send + 'static>(
        &self,
        f: impl FnOnce(&Node) -> T + Send + 'static,
    ) -> Result<T, Stopped> {
        self.apply(|node, _| f(node)).await
    }

    /// Runs `operation` on the event loop, and repeats it while the node applies back-pressure.
    async fn retry<T: Send + 'static>(
        &self,
        mut operation: impl FnMut(&mut Node, Now) -> Result<T, OperationError> + Send + 'static,
    ) -> Result<T, ClientError> {
        let (reply, result) = oneshot::channel();
        let mut reply = Some(reply);
        let attempt = move |node: &mut Node, now: Now| {
            let outcome = match operation(node, now) {
                Ok(output) => Ok(output),
                Err(OperationError::Failed(error)) => Err(error),
                Err(OperationError::Backpressure) => return None,
            };

            let reply = reply.take()?;
            Some(Box::new(move || drop(reply.send(outcome))) as Completion)
        };

        self.call(Call::Apply(Box::new(attempt))).await?;
        result.await.map_err(|_| Stopped)?
    }

    /// Runs `operation` once on the event loop.
    async fn apply<T: Send + 'static>(
        &self,
        operation: impl FnOnce(&mut Node, Now) -> T + Send + 'static,
    ) -> Result<T, Stopped> {
        let mut operation = Some(operation);
        let once =
            move |node: &mut Node, now| Ok(operation.take().map(|operation| operation(node, now)));
        self.retry(once).await.ok().flatten().ok_or(Stopped)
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

/// Cancels a call when its future is dropped.
struct CancelOnDrop<'a, T> {
    ticket: Ticket,
    outcome: oneshot::Receiver<T>,
    /// `None` once the call has completed.
    results: Option<&'a Sender<TaskResult>>,
}

impl<T> Drop for CancelOnDrop<'_, T> {
    fn drop(&mut self) {
        if let Some(results) = self.results {
            // If the cancellation overtakes the call, the closed channel stands in for it.
            self.outcome.close();
            _ = results.try_send(TaskResult::Cancelled(self.ticket));
        }
    }
}
