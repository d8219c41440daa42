//! The API for programs: [`Builder`] starts a member, [`Client`] is a handle on it.
//!
//! The member itself runs in the loop of [`driver`](crate::driver). A client sends commands to that loop
//! through a bounded queue and never touches the member's state, so it can be cloned and used from any task.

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
// The rest of what a program needs, so that a driver crate can offer all with one line.
pub use crate::{
    driver::{LEAVE_MARGIN, STOP_LIMIT, inbox::CALLS_MAX},
    limits::Limits,
    pki::identity::Identity,
    proto::{
        Broadcast, BroadcastError, CODE_BUSY, CODE_DROPPED, CODE_ERROR, CODE_NO_HANDLER, CODE_PANIC,
        CODE_TIMEOUT, CODE_TOO_LARGE, Failure, RequestError, StreamError, Verdict,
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
    Command as CoreCommand, Mono, Now, Wall, crypto::Hash, limits::BROADCAST_MAX, params::NetworkParams,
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

/// How long [`Client::request`] waits for an answer.
pub const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// How long [`Client::joined`] waits: a newcomer of a busy network of thousands needs some seconds.
pub const JOIN_TIMEOUT: Duration = Duration::from_secs(30);
/// Requests of one [`Client::request_each`] in progress at a time, so that it leaves room for others.
pub const EACH_AT_ONCE: usize = 64;

/// How often the condition of [`Client::wait_for`] is checked without an event.
const CONDITION_PERIOD: Duration = Duration::from_millis(100);

/// Answers of several members: see [`Client::request_each`].
pub type Answers = BoxStream<'static, (MemberId, Result<Bytes, RequestError>)>;

/// A handle on a running member: cheap to clone, usable from any thread and any runtime.
///
/// Every method is cancel-safe. Dropping a request's future cancels the request; a command that has already
/// reached the loop is still carried out. When the last clone is dropped the member stops as with
/// [`Client::stop`]: its peers see it fall silent and accuse it. To leave cleanly, call [`Client::leave`].
#[derive(Clone)]
pub struct Client {
    shared: Arc<Shared>,
    calls: Sender<Call>,
}

struct Shared {
    member: LocalMember,
    tickets: AtomicU64,
}

/// What does not change while the member runs.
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
    /// Set if the queue had no room for the message that cancels a request.
    has_cancelled_calls: Arc<AtomicBool>,
}

/// A member's current state with its evidence, and its history.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Explained {
    /// Its current state; `None` if its note has expired or is unknown.
    pub now: Option<Explanation>,
    /// What happened to it, oldest first, out of the last [`HISTORY_MAX`](crate::limits::HISTORY_MAX) events of
    /// all members.
    pub history: Vec<PastEvent>,
}

/// An event that the member remembers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PastEvent {
    /// When it happened, on the member's monotonic clock.
    pub at: Mono,
    /// The same on its wall clock.
    pub wall: Wall,
    /// The event. Its member has the epoch of that time; the rest is as it is known now.
    pub event: Event,
}

/// The events that the member remembers, oldest first: all, or those about one member.
fn past(node: &Node, of: Option<MemberId>) -> Vec<PastEvent> {
    let all = node.history().iter().filter(|seen| of.is_none() || seen.notice.subject() == of);
    all.filter_map(|seen| {
        let event = Event::past(&seen.notice, &node.view(), seen.epoch)?;
        Some(PastEvent { at: seen.at, wall: seen.wall, event })
    })
    .collect()
}

impl Client {
    fn new(member: LocalMember, calls: Sender<Call>) -> Self {
        Self { shared: Arc::new(Shared { member, tickets: AtomicU64::new(0) }), calls }
    }

    /// This member's id.
    pub fn id(&self) -> MemberId {
        self.shared.member.id
    }

    /// The socket's address, with the real port if port 0 was requested.
    pub fn local_addr(&self) -> SocketAddr {
        self.shared.member.local_addr
    }

    /// The network's parameters when this member started. Only the patience can change later.
    pub fn network(&self) -> &NetworkParams {
        &self.shared.member.network
    }

    /// The member's clocks. Times in views and histories refer to them.
    pub fn now(&self) -> Now {
        self.shared.member.clock.now()
    }

    /// Damage found in the data directory at the start: the named file was bad, and its previous version is
    /// used.
    pub fn warnings(&self) -> &[Warning] {
        &self.shared.member.warnings
    }

    /// Returns when the member has joined (R16): from then on its view matches the network's, and members that
    /// crashed earlier are not taken for live ones. Waits up to [`JOIN_TIMEOUT`].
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
    /// [`JoinError::NoAnswer`] if no member shows its view in time. This member keeps trying: wait again.
    pub async fn joined(&self) -> Result<(), JoinError> {
        let mut until = None; // by the loop's clock, which may be virtual
        self.wait(move |now, node| node.view().joined() || now >= *until.get_or_insert(now + JOIN_TIMEOUT))
            .await?;
        if self.query(|node| node.view().joined()).await? { Ok(()) } else { Err(JoinError::NoAnswer) }
    }

    /// Returns when `condition` is true. It is evaluated at once, after every
    /// [`Notification`](ifrit_core::Notification), and every 100 ms, inside the loop, so it must be quick. For a
    /// time limit, use your runtime's timeout.
    pub async fn wait_for(
        &self,
        mut condition: impl FnMut(View<'_>) -> bool + Send + 'static,
    ) -> Result<(), Stopped> {
        self.wait(move |_, node| condition(node.view())).await
    }

    async fn wait(&self, condition: impl FnMut(Mono, &Node) -> bool + Send + 'static) -> Result<(), Stopped> {
        let (done, met) = oneshot::channel();
        self.call(Call::WaitFor(Box::new(condition), CONDITION_PERIOD, done)).await?;
        met.await.map_err(|_| Stopped)
    }

    /// The other live members, sorted by id. To follow changes, use [`Client::watch`].
    pub async fn peers(&self) -> Result<Vec<Member>, Stopped> {
        self.query(watch::live).await
    }

    /// All members that are known, in any [`State`], including this one, sorted by id. O(N).
    pub async fn members(&self) -> Result<Vec<Member>, Stopped> {
        self.query(|node| node.view().members().map(Member::from).collect()).await
    }

    /// One member; `None` if it is unknown or has expired.
    pub async fn member(&self, id: MemberId) -> Result<Option<Member>, Stopped> {
        self.query(move |node| node.view().member(&id).map(Member::from)).await
    }

    /// Explains a member's state, with the signed evidence. `None` if the member has never been seen.
    pub async fn explain(&self, id: MemberId) -> Result<Option<Explained>, Stopped> {
        let look =
            move |node: &Node| Explained { now: node.view().explain(&id), history: past(node, Some(id)) };
        let explained = self.query(look).await?;
        Ok(Some(explained).filter(|known| known.now.is_some() || !known.history.is_empty()))
    }

    /// The last events of all members, oldest first: at most [`HISTORY_MAX`](crate::limits::HISTORY_MAX).
    pub async fn history(&self) -> Result<Vec<PastEvent>, Stopped> {
        self.query(|node| past(node, None)).await
    }

    /// The digest of the view. Members with equal views have equal digests.
    pub async fn digest(&self) -> Result<Hash, Stopped> {
        self.query(|node| node.view().digest()).await
    }

    /// Whether a ring neighbour's view equals this member's, judging by its last ping or pong; nothing is
    /// sent. `None` for members that are not neighbours. Views differ briefly while an event spreads: wait
    /// with [`Client::wait_for`] and [`View::agrees_with`], or exchange [`Client::digest`] in requests of
    /// your own.
    pub async fn agrees_with(&self, id: MemberId) -> Result<Option<bool>, Stopped> {
        self.query(move |node| node.view().agrees_with(&id)).await
    }

    /// Runs `look` on the member inside its loop. All reads use this. It must be quick, since the member does
    /// nothing else meanwhile. If it panics, the member stops.
    pub async fn query<T: Send + 'static>(
        &self,
        look: impl FnOnce(&Node) -> T + Send + 'static,
    ) -> Result<T, Stopped> {
        let (answer, seen) = oneshot::channel();
        let look = Box::new(move |node: &Node| drop(answer.send(look(node))));
        self.call(Call::Query(look)).await?;
        seen.await.map_err(|_| Stopped)
    }

    /// Sends `frame` unchanged over the Urgent lane of the link to a member. Returns whether there is such a
    /// link.
    ///
    /// For demonstrations and tests of lying members; see [`Node::send_as_is`].
    #[cfg(feature = "fault-injection")]
    pub async fn send_as_is(&self, to: MemberId, frame: Vec<u8>) -> Result<bool, Stopped> {
        let (done, sent) = oneshot::channel();
        self.call(Call::SendAsIs(to, frame, done)).await?;
        sent.await.map_err(|_| Stopped)
    }

    /// Subscribes to the member's events, with a bounded buffer; see [`Events`]. The first subscription within
    /// [`FIRST_EVENTS_KEPT`](crate::limits::FIRST_EVENTS_KEPT) begins with the start of the member, so that none is lost
    /// before it; others begin now.
    pub fn events(&self) -> Events {
        Events(self.shared.member.events.subscribe_first())
    }

    /// Sends a request to a member and waits up to [`REQUEST_TIMEOUT`] for the answer.
    ///
    /// Both sides are authenticated by certificate. The request is delivered at most once: after an error the
    /// other side may still have acted on it. If this member stops meanwhile, the error is
    /// [`RequestError::Cancelled`]. A request to this member itself goes to its own handler.
    ///
    /// ```no_run
    /// # async fn ask(me: &ifrit_node::client::Client) -> Result<(), Box<dyn std::error::Error>> {
    /// for peer in me.peers().await? {
    ///     let answer = me.request(peer.id, "how are you?").await?;
    ///     println!("{}: {answer:?}", peer.id);
    /// }
    /// # Ok(()) }
    /// ```
    pub async fn request(&self, to: MemberId, body: impl Into<Bytes>) -> Result<Bytes, RequestError> {
        self.request_with(to, body, REQUEST_TIMEOUT).await
    }

    /// Like [`Client::request`], with another timeout.
    pub async fn request_with(
        &self,
        to: MemberId,
        body: impl Into<Bytes>,
        timeout: Duration,
    ) -> Result<Bytes, RequestError> {
        Ok(self.send_request(Target::Member(to), body.into(), timeout).await?.1)
    }

    /// Sends the same request to several members, up to [`EACH_AT_ONCE`] at a time, and gives the answers as they
    /// come. Each member answers once, or ends with its error. Dropping the stream cancels the rest; until then it keeps
    /// this member running.
    ///
    /// ```no_run
    /// # use futures_util::StreamExt;
    /// # async fn ask(me: &ifrit_node::client::Client) -> Result<(), Box<dyn std::error::Error>> {
    /// let databases = me.peers().await?.into_iter().filter(|peer| peer.tag("role") == Some("db"));
    /// let mut answers = me.request_each(databases.map(|peer| peer.id), "version");
    /// while let Some((member, answer)) = answers.next().await {
    ///     println!("{member}: {answer:?}");
    /// }
    /// # Ok(()) }
    /// ```
    pub fn request_each(
        &self,
        members: impl IntoIterator<Item = MemberId>,
        body: impl Into<Bytes>,
    ) -> Answers {
        let (client, body, members) = (self.clone(), body.into(), members.into_iter().collect::<Vec<_>>());
        let ask = move |member| {
            let (client, body) = (client.clone(), body.clone());
            async move { (member, client.request(member, body).await) }
        };
        futures_util::stream::iter(members).map(ask).buffer_unordered(EACH_AT_ONCE).boxed()
    }

    /// Checks whether a member responds. Its node answers, not its application. Dials if there is no link. To
    /// get the round-trip time, measure this call; for the members that this one monitors, [`View::watched`]
    /// has it already.
    ///
    /// # Errors
    /// As for [`Client::request`].
    pub async fn ping(&self, to: MemberId, timeout: Duration) -> Result<(), RequestError> {
        self.send_request(Target::Echo(to), Bytes::new(), timeout).await.map(drop)
    }

    /// Sends a request to the member at `addr`, whichever it is, and waits up to [`REQUEST_TIMEOUT`]. Returns
    /// its id, proved by its certificate, and its answer. Otherwise like [`Client::request`].
    pub async fn request_addr(
        &self,
        addr: SocketAddr,
        body: impl Into<Bytes>,
    ) -> Result<(MemberId, Bytes), RequestError> {
        self.request_addr_with(addr, body, REQUEST_TIMEOUT).await
    }

    /// Like [`Client::request_addr`], with another timeout.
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
        let (reply, answer) = oneshot::channel();
        self.call(Call::Request { ticket, to, body, timeout, reply })
            .await
            .map_err(|_| RequestError::Cancelled)?;
        let has_cancelled_calls = &self.shared.member.has_cancelled_calls;
        let mut cancel = CancelOnDrop { ticket, calls: Some(&self.calls), has_cancelled_calls };
        let result = answer.await.unwrap_or(Err(RequestError::Cancelled));
        cancel.calls = None;
        result
    }

    /// Broadcasts `body` to all members and returns its sequence number in this run. Every member receives it
    /// once, in the order in which this member sends; this member does not receive its own. At most
    /// [`BROADCAST_MAX`] bytes.
    ///
    /// A broadcast carries its time. A member discards it if, by its own clock, it is older than the
    /// retention time plus the network's clock tolerance.
    ///
    /// Waits while this member exceeds the rate that others accept
    /// ([`BROADCAST_RATE`](crate::limits::BROADCAST_RATE)). If the future is dropped, the broadcast is either
    /// sent completely or not at all.
    ///
    /// # Errors
    /// Nothing was sent.
    pub async fn broadcast(&self, body: impl Into<Bytes>) -> Result<u64, BroadcastError> {
        let (done, said) = oneshot::channel();
        let body = body.into();
        if body.len() > BROADCAST_MAX {
            return Err(BroadcastError::TooLarge { limit: BROADCAST_MAX });
        }
        let call = Call::Broadcast(body, done);
        self.call(call).await.map_err(|Stopped| BroadcastError::Stopped)?;
        said.await.unwrap_or(Err(BroadcastError::Stopped))
    }

    /// Subscribes to all members' broadcasts from now on, with a bounded buffer; see [`Broadcasts`].
    pub fn broadcasts(&self) -> Broadcasts {
        Broadcasts(self.shared.member.broadcasts.subscribe())
    }

    /// Signs application data with this member's key, in the caller's task (0.1 ms). Any member can
    /// [verify](Client::verify) the signature, now or later. The signature covers a prefix as well as the
    /// bytes ([`application`](ifrit_core::records)), so it is safe to sign data that a stranger chose.
    pub fn sign(&self, bytes: &[u8]) -> Signature {
        self.shared.member.signer.sign(bytes)
    }

    /// Checks whether the application of `id` signed `bytes`; also works for this member's own id. If the
    /// signer's certificate is not known, the result is [`Verdict::Unknown`], not [`Verdict::Invalid`].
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

    /// Opens a message stream to a member, waiting up to [`STREAM_OPEN_TIMEOUT`] for a link. If the member
    /// accepts no streams, the first send or receive fails.
    pub async fn open_stream(&self, to: MemberId) -> Result<MessageStream, StreamError> {
        self.open_stream_with(to, STREAM_OPEN_TIMEOUT).await
    }

    /// Like [`Client::open_stream`], with another timeout.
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
    /// A name or tag is invalid, or all are too long: see [`Tags`]. Nothing has changed.
    pub async fn set_tags(&self, tags: impl Into<Tags>) -> Result<(), ClientError> {
        self.command(CoreCommand::SetTags(tags.into().encode()?)).await
    }

    /// Replaces the addresses at which others reach this member, and publishes them; at most
    /// [`ADDRS_MAX`](ifrit_core::limits::ADDRS_MAX). Port 0 stands for the port that the member listens on. With an
    /// empty list the member finds its address by itself again.
    pub async fn set_addrs(&self, addrs: Vec<SocketAddr>) -> Result<(), ClientError> {
        let is_automatic = addrs.is_empty() && self.local_addr().ip().is_unspecified();
        let address = &self.shared.member.address;
        let addrs = match addrs.is_empty() {
            true if is_automatic => vec![address.choose_again()],
            true => vec![self.local_addr()],
            false => addrs,
        };
        // First, so that the machine's own address does not replace these. A refused call changes nothing.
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

    /// This machine has other addresses: publishes them, and links migrate or are made again.
    async fn moved(&self, addrs: Vec<SocketAddr>) -> Result<(), ClientError> {
        self.call(Call::Moved).await?;
        self.publish_addrs(addrs).await
    }

    /// Installs a renewed certificate (DER) with the same id and key (R14), for new links and for the records
    /// of other members. It is stored in the data directory, if there is one. Not needed where the member
    /// renews by itself: see [`Builder::ca`](self::Builder::ca).
    pub async fn set_certificate(&self, certificate: impl Into<Vec<u8>>) -> Result<(), ClientError> {
        self.command(CoreCommand::SetCertificate(certificate.into())).await
    }

    /// Installs a [revocation list](ifrit_core::records) of the CA, as written by `ifrit ca revoke --out`.
    /// This member drops the revoked members at once and passes the list on. A list that is not newer than
    /// the current one changes nothing. Not needed where the member asks the CA by itself: see
    /// [`Builder::ca`](self::Builder::ca).
    pub async fn set_revocations(&self, list: impl Into<Vec<u8>>) -> Result<(), ClientError> {
        self.command(CoreCommand::SetRevocations(list.into())).await
    }

    /// Sets the content that this member gossips from now on; `None` ends it. At most
    /// [`GOSSIP_MAX`](crate::limits::GOSSIP_MAX) bytes.
    ///
    /// Once per Δ it is sent to the nearest live members on both sides of one ring, taking the rings in turn.
    /// Those do not forward it. They answer through [`Builder::on_gossip`](self::Builder::on_gossip), and
    /// this member receives the answers in [`Builder::on_gossip_reply`](self::Builder::on_gossip_reply). A
    /// neighbour that does not answer delays nobody.
    pub async fn set_gossip(&self, content: Option<Bytes>) -> Result<(), ClientError> {
        self.ask_for(|done| Call::SetGossip(content, done)).await
    }

    /// Replaces the seeds (`host:port`). Those beyond [`SEEDS_MAX`](ifrit_core::limits::SEEDS_MAX) are
    /// ignored.
    pub async fn set_seeds(&self, seeds: Vec<String>) -> Result<(), Stopped> {
        self.shared.member.address.set_seeds(seeds.clone());
        self.call(Call::SetSeeds(seeds)).await
    }

    /// Tells all members that this one leaves, so that nobody has to accuse it, then stops. Returns once it
    /// has stopped, at the latest after the network's Δ, [`LEAVE_MARGIN`] and
    /// [`STOP_LIMIT`] together.
    pub async fn leave(&self) -> Result<(), Stopped> {
        self.end(Shutdown::Leave).await
    }

    /// Stops without leaving, as before a restart. Closes the links, finishes pending saves, and frees the
    /// socket and the directory before it returns, within [`STOP_LIMIT`].
    pub async fn stop(&self) -> Result<(), Stopped> {
        self.end(Shutdown::Stop).await
    }

    /// Ends at once, like a killed process: nothing more is sent and no link is closed. For tests and
    /// demonstrations. The socket and the directory are free when this returns.
    pub async fn abort(&self) -> Result<(), Stopped> {
        self.end(Shutdown::Abort).await
    }

    async fn end(&self, how: Shutdown) -> Result<(), Stopped> {
        let (done, ended) = oneshot::channel();
        self.call(Call::Shutdown { how, done }).await?;
        ended.await.map_err(|_| Stopped)
    }

    async fn command(&self, command: CoreCommand) -> Result<(), ClientError> {
        self.ask_for(|done| Call::Command(command, done)).await
    }

    async fn ask_for(&self, call: impl FnOnce(CommandReply) -> Call) -> Result<(), ClientError> {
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
        f.debug_struct("Client").field("id", &self.id()).field("local_addr", &self.local_addr()).finish()
    }
}

/// Cancels a request whose future was dropped. If the queue is full, the flag makes the loop look for such
/// requests.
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
