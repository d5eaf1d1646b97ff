//! One client's connection: reads its requests and writes the responses, both in the same order.
//!
//! The reader and the writer run in one task. The reader takes a request, and starts it at once if it is a Produce
//! request: its batches get their places in the log. It then queues the rest of the work. The writer finishes the
//! oldest work in the queue and writes the response. So many Produce requests of a client replicate at the same time.
//! Any other request takes effect after all earlier ones and before all later ones, as Kafka guarantees for one
//! connection.
//!
//! A connection has at most `in_flight_requests` requests and `in_flight_bytes` bytes in flight. At either limit the
//! reader stops, TCP's flow control slows the client down, and nothing is refused. It also stops for a while if the client
//! has a quota and took more ([`crate::throttle`]), and after a request that may wait for other members of a group.

use std::future::{Future, poll_fn};
use std::pin::Pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use bytes::Buf;
use flotilla_ops::transfer;
use kafka_protocol::messages::ApiKey;
use manager_metadata::access::{Access, Mechanism, QuotaKind, UserName};
use tokio::io::{AsyncRead, AsyncWriteExt};
use tokio::sync::mpsc::error::TryRecvError;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, oneshot};
use tokio::time::{Instant, Sleep, sleep, sleep_until, timeout, timeout_at};
use tokio_util::sync::CancellationToken;

use crate::apis::{self, Call, CallError, produce};
use crate::authenticate;
use crate::busy_clients::{Meter, RequestMeter};
use crate::clients::{ConnectionLimit, Slot};
use crate::context::ServerContext;
use crate::limits::Limits;
use crate::listener::Login;
use crate::pace::Pace;
use crate::response_budget::{Reserved, Response};
use crate::sending::{Output, write_some};
use crate::session::Session;
use crate::wire::{ClosedAfter, FrameError, FrameReader, HeaderError, Reply, Request, Skipped};

/// Why a connection was closed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Closed {
    /// The client closed it or sent an invalid frame, or the network failed.
    #[error(transparent)]
    Frame(#[from] FrameError),
    /// The client sent a request that this broker does not know.
    #[error(transparent)]
    Header(#[from] HeaderError),
    /// A request has no response.
    #[error(transparent)]
    Call(#[from] CallError),
    /// The client has too many connections.
    #[error(transparent)]
    Limit(#[from] ConnectionLimit),
    /// This broker is shutting down.
    #[error("this broker is stopping")]
    Stopping,
    /// This broker cannot help the client and has told it so.
    #[error("this broker is cut off from the other brokers, so the client should use another broker")]
    CutOff,
    /// The client has a wrong password, or sent something else than a login.
    #[error("the client failed to authenticate")]
    FailedLogin,
    /// The cluster asks for a login, and the client requests something else.
    #[error("{0:?} requires authentication")]
    NeedsLogin(ApiKey),
    /// The cluster has begun to ask for a login.
    #[error("the client must authenticate again")]
    LateLogin,
    /// The client has logged in with a password, and its user has none any more.
    #[error("the client's user was deleted")]
    DeletedUser,
    /// The mapping rules have changed.
    #[error("ssl.principal.mapping.rules now give the client's certificate another user")]
    Renamed,
    /// The client sent no request for this long.
    #[error("no request for {0:?}")]
    Idle(Duration),
    /// The client reads its response too slowly or not at all.
    #[error("the client read nothing for {0:?}, or read less than 4 KiB per second")]
    WriteStall(Duration),
    /// The client reads its response slowly, and other clients need its memory.
    #[error("the client reads less than 64 KiB per second, while other clients wait for memory")]
    SlowReader,
    /// The network failed.
    #[error("cannot write a response: {0}")]
    Write(std::io::Error),
    /// A batch failed, and its producer does not read responses (acks=0). Closing is the only way to tell it.
    #[error("a batch sent with acks=0 was not appended ({0}), so the producer must look for the leader")]
    Unanswered(Arc<str>),
}

impl Closed {
    /// Whether connections end like this every day.
    pub(crate) fn is_ordinary(&self) -> bool {
        // Many clients with TLS close the connection without a last message.
        use std::io::ErrorKind::{BrokenPipe, ConnectionReset, UnexpectedEof};
        match self {
            Self::Frame(FrameError::Closed) | Self::Idle(_) | Self::Stopping | Self::CutOff => true,
            Self::Frame(FrameError::Io(error)) | Self::Write(error) => {
                matches!(error.kind(), ConnectionReset | BrokenPipe | UnexpectedEof)
            }
            _ => false,
        }
    }
}

impl From<ClosedAfter> for Closed {
    fn from(why: ClosedAfter) -> Self {
        match why {
            ClosedAfter::CutOff => Self::CutOff,
            ClosedAfter::FailedLogin => Self::FailedLogin,
        }
    }
}

/// The work that a request still needs. Ends without an answer if the client wants none (acks=0).
type Work = Pin<Box<dyn Future<Output = Result<Option<Response>, Closed>> + Send>>;

/// Work in the queue, with its place there until its answer is written.
struct Queued {
    api: ApiKey,
    /// When its last byte had arrived.
    begun: Instant,
    work: Work,
    _slot: OwnedSemaphorePermit,
    /// Dropped when the work is done.
    _done: Option<oneshot::Sender<()>>,
}

/// Serves a client until it closes the connection, breaks a rule, or `stop` is cancelled. If the client closes only its
/// sending half, or the broker stops, requests in flight are still answered within `limits.unfinished`.
pub(crate) async fn serve<R, W>(
    context: Arc<ServerContext>,
    session: Arc<Session>,
    read: R,
    write: W,
    stop: CancellationToken,
) -> Closed
where
    R: AsyncRead + Unpin + Send,
    W: Output,
{
    let Limits { in_flight_requests, unfinished, .. } = context.limits;
    let (queue, work) = mpsc::channel(in_flight_requests.max(1));
    let meter = Meter::new(context.busy_clients.clone(), session.slot().map(Slot::id));
    let mut reader = Reader::new(context.clone(), session.clone(), meter.clone(), read, queue);
    let mut writer = Box::pin(write_answers(work, write, &context, &session, &meter));

    let closed = tokio::select! {
        // The writer must come after the reader: see `next_work`.
        biased;
        () = stop.cancelled() => Closed::Stopping,
        closed = reader.run() => closed,
        closed = lacks_login(&context, &session) => closed,
        written = &mut writer => return written.err().unwrap_or(Closed::Frame(FrameError::Closed)),
    };

    session.share_sessions.end();
    if matches!(closed, Closed::Frame(_)) {
        session.standing.close();
    }
    if matches!(closed, Closed::Frame(FrameError::Closed) | Closed::Stopping) {
        // The client may have closed only its sending half, and still read.
        drop(reader);
        let _ = timeout(unfinished, writer).await;
    }
    closed
}

/// Whether this client must log in, perhaps again, before it can do anything else.
pub(crate) fn must_log_in(context: &ServerContext, session: &Session) -> bool {
    let has_ended = has_login_ended(session);
    if session.is_node() || session.user().is_some() && !has_ended {
        return false;
    }

    let is_anonymous_allowed = session.login_rule() == Login::Optional && !has_ended;
    !is_anonymous_allowed && are_logins_enforced(context, session)
}

/// Whether the client's token or `connections.max.reauth.ms` has ended its login.
fn has_login_ended(session: &Session) -> bool {
    session.login_ends().is_some_and(|end| end <= Instant::now())
}

/// Whether a client loses its service when its login ends or its user is deleted.
fn are_logins_enforced(context: &ServerContext, session: &Session) -> bool {
    match session.login_rule() {
        Login::Required | Login::Certificate => true,
        Login::Optional | Login::Cluster => context.backend.access().is_on(),
    }
}

/// Refuses a request of a client whose login has ended, unless the request renews the login (KIP-368). A request that
/// has waited behind another request is checked again when its turn comes.
fn check_login_lasts(context: &ServerContext, session: &Session, api: ApiKey) -> Result<(), Closed> {
    let is_renewal = matches!(api, ApiKey::SaslHandshake | ApiKey::SaslAuthenticate);
    if !is_renewal && has_login_ended(session) && must_log_in(context, session) {
        return Err(Closed::NeedsLogin(api));
    }
    Ok(())
}

/// Waits until a client that has been served must be disconnected: the cluster has begun to ask for logins, or the
/// client's user was renamed or deleted. A connection that has not got that far may take its time.
///
/// The end of a login does not close a connection, because clients log in again only before their next request, and a
/// worker would lose the jobs of its share session.
async fn lacks_login(context: &ServerContext, session: &Session) -> Closed {
    loop {
        sleep(context.limits.login).await;
        let was_served = || session.slot().is_some_and(Slot::is_established);
        if !session.has_logged_in() && must_log_in(context, session) && was_served() {
            return Closed::LateLogin;
        }
        if session.is_renamed(&context.backend.access()) {
            return Closed::Renamed;
        }
        if let Some(user) = session.user_of_password()
            && are_logins_enforced(context, session)
            && (is_deleted(&context.backend.access(), user) || session.slot().is_some_and(Slot::is_revoked))
        {
            return Closed::DeletedUser;
        }
    }
}

/// Whether a user has no password any more.
pub(super) fn is_deleted(access: &Access, user: &UserName) -> bool {
    Mechanism::ALL.iter().all(|mechanism| access.credential(user, *mechanism).is_none())
}

/// Writes the answers in the order of the queue, until the queue is closed or an error occurs.
async fn write_answers(
    mut queue: mpsc::Receiver<Queued>,
    mut write: impl Output,
    context: &ServerContext,
    session: &Session,
    meter: &Meter,
) -> Result<(), Closed> {
    let stall = context.limits.write_stall;
    while let Some(queued) = next_work(&mut queue).await {
        let outcome = queued.work.await;
        let now = Instant::now();
        let has_failed = outcome.as_ref().map_or(true, |answer| answer.iter().any(|it| it.reply.has_error()));
        context.request_metrics.answered(queued.api, now - queued.begun, has_failed);

        if let Some(mut answer) = outcome? {
            meter.count_response(answer.reply.remaining());
            let mut deadline = now + stall;
            let mut pace = Pace::new(now);
            while answer.reply.has_remaining() {
                // The kernel's buffer accepts the first megabytes at once, which moves the deadline far ahead. A client
                // that reads nothing must still be closed after `stall`.
                let latest = deadline.min(Instant::now() + stall);
                // The requests behind this response hold memory, too.
                let on_stall = || {
                    answer.memory.on_stall()
                        || answer._elements.on_stall()
                        || context.requests.is_pool_exhausted()
                };
                let written = tokio::select! {
                    biased;
                    written = timeout_at(latest, write_some(&mut write, &mut answer.reply)) => written,
                    () = pace.stalled(on_stall) => return Err(Closed::SlowReader),
                };

                let written = written.map_err(|_| Closed::WriteStall(stall))?.map_err(Closed::Write)?;
                if written == 0 {
                    return Err(Closed::Write(std::io::ErrorKind::WriteZero.into()));
                }
                deadline += transfer::time_for(written);
                if answer.reply.has_remaining() {
                    pace.advance(written);
                }
                answer.memory.written_down_to(answer.reply.remaining());
            }

            // An encrypted connection may still hold the last bytes.
            let flushed = timeout(stall, write.flush()).await;
            flushed.map_err(|_| Closed::WriteStall(stall))?.map_err(Closed::Write)?;
            if let Some(why) = answer.reply.closes() {
                return Err(why.into());
            }
        }

        session.note_activity();
    }
    Ok(())
}

/// Like `recv`, but the reader does not wake the writer: their task polls the writer after the reader anyway. A task that wakes
/// itself makes tokio wake a second thread.
async fn next_work(queue: &mut mpsc::Receiver<Queued>) -> Option<Queued> {
    poll_fn(|_| match queue.try_recv() {
        Err(TryRecvError::Empty) => Poll::Pending,
        taken => Poll::Ready(taken.ok()),
    })
    .await
}

struct Reader<R> {
    /// Has the shares of the client for which this connection counts.
    context: Arc<ServerContext>,
    session: Arc<Session>,
    meter: RequestMeter,
    frames: FrameReader<R>,
    queue: mpsc::Sender<Queued>,
    slots: Arc<Semaphore>,
    bytes: Arc<Semaphore>,
    /// One timer for all requests, because to postpone a timer costs much less than to start one.
    idle: Pin<Box<Sleep>>,
    /// Ends when the last request that was not a Produce request is answered.
    barrier: Option<oneshot::Receiver<()>>,
    /// Whether that request may wait for other members of its group, which takes up to minutes.
    waits_for_group: bool,
    /// The quotas whose debt this connection has waited for.
    settled: Vec<QuotaKind>,
    /// See [`crate::clients`].
    is_established: bool,
    /// Whether the client has produced or fetched.
    has_used_records: bool,
}

impl<R: AsyncRead + Unpin> Reader<R> {
    fn new(
        context: Arc<ServerContext>,
        session: Arc<Session>,
        meter: Arc<Meter>,
        read: R,
        queue: mpsc::Sender<Queued>,
    ) -> Self {
        let Limits { max_request_bytes, unfinished, .. } = context.limits;
        let slots = Arc::new(Semaphore::new(slot_count(&context.limits)));
        let bytes = Arc::new(Semaphore::new(byte_count(&context.limits)));
        let frames = FrameReader::new(read, context.requests.clone(), max_request_bytes, unfinished);
        Self {
            context,
            session,
            meter: RequestMeter::new(meter),
            frames,
            queue,
            slots,
            bytes,
            idle: Box::pin(sleep(Duration::ZERO)),
            barrier: None,
            waits_for_group: false,
            settled: Vec::new(),
            is_established: false,
            has_used_records: false,
        }
    }

    async fn run(&mut self) -> Closed {
        self.use_own_shares();
        let has_certificate = self.session.user().is_some() || self.session.is_node();
        if has_certificate && let Err(closed) = self.establish() {
            return closed;
        }
        loop {
            if let Err(closed) = self.take_request().await {
                return closed;
            }
        }
    }

    /// Reads the next request, and queues its work for the writer.
    async fn take_request(&mut self) -> Result<(), Closed> {
        // A client that has not logged in gets one request at a time. Otherwise it could fill the memory with requests
        // whose responses it never reads.
        if must_log_in(&self.context, &self.session)
            && let Some(earlier) = self.barrier.take()
        {
            let _ = earlier.await;
        }

        let slot = acquire(&self.slots, 1).await?;
        let (request, skipped, begun) = self.read_request().await?;
        let api = request.api.key;
        let version = request.version;

        self.check_login(api)?;
        if !self.is_established && !is_for_login(api) {
            self.establish()?;
        }
        if !self.has_used_records
            && matches!(api, ApiKey::Produce | ApiKey::Fetch | ApiKey::ShareFetch)
            && self.session.slot().is_some()
        {
            self.has_used_records = true;
            self.context.record_ports.lock().insert(self.session.listener.port());
        }

        tracing::trace!(peer = %self.session.peer, ?api, version, "request");
        let (work, done) = match api {
            ApiKey::Produce => {
                let started = self.start_produce(request, skipped).await;
                let count_failure =
                    |_: &Closed| self.context.request_metrics.answered(api, begun.elapsed(), true);
                (started.inspect_err(count_failure)?, None)
            }
            _ => self.prepare(request),
        };
        self.enqueue(Queued { api, begun, work, _slot: slot, _done: done }).await?;

        if matches!(api, ApiKey::SaslHandshake | ApiKey::SaslAuthenticate) {
            self.finish_login(api, version).await?;
        }
        Ok(())
    }

    /// Reads a request as soon as the client's quota and the memory allow. Also returns the batches that did not fit,
    /// and the time at which the last byte arrived.
    async fn read_request(&mut self) -> Result<(Request, Vec<Skipped>, Instant), Closed> {
        self.await_begin().await?;
        if std::mem::take(&mut self.waits_for_group) {
            // The next requests would fill the memory meanwhile. They stay with the client.
            self.await_earlier().await;
        }
        if self.context.throttle.is_used() {
            self.await_quota().await;
        }

        let length = match must_log_in(&self.context, &self.session) {
            true => self.frames.length_within(self.context.limits.max_login_bytes).await?,
            false => self.frames.length_to_skim(self.context.configs.max_request_bytes()).await?,
        };
        if self.context.throttle.is_used() {
            self.await_debt().await?;
        }

        // The wait for memory does not count against the client's time to send the request.
        let waiting = Instant::now();
        let bytes = acquire(&self.bytes, length.min(byte_count(&self.context.limits))).await?;
        self.frames.excuse(waiting.elapsed());

        let (frame, memory, skipped) = self.frames.request(length).await?;
        let begun = Instant::now();
        let request = Request::parse(frame, self.context.served)?;
        self.meter.count(&self.session, request.client_id(), length);

        Ok((Request { memory: Some((bytes, memory)), ..request }, skipped, begun))
    }

    /// Waits for the outcome of a SASL request, which decides what the next bytes are and whose memory they use.
    async fn finish_login(&mut self, api: ApiKey, version: i16) -> Result<(), Closed> {
        self.await_earlier().await;
        let mut has_sent_proof = api == ApiKey::SaslAuthenticate;
        while (api, version) == (ApiKey::SaslHandshake, 0) && self.session.is_authenticating() {
            Box::pin(self.take_raw_token()).await?;
            has_sent_proof = true;
        }

        // This also clears the mark of a deleted user, so a login that was only begun must not count.
        if has_sent_proof && self.session.has_logged_in() && !self.session.is_authenticating() {
            self.establish()?;
        }
        Ok(())
    }

    /// Answers one SASL message after SaslHandshake version 0. That form has no errors, so a failure only closes the connection.
    async fn take_raw_token(&mut self) -> Result<(), Closed> {
        let slot = acquire(&self.slots, 1).await?;
        self.await_begin().await?;
        let length = self.frames.token_length(self.context.limits.max_login_bytes).await?;
        let (token, _memory) = self.frames.body(length).await?;
        let (api, begun) = (ApiKey::SaslAuthenticate, Instant::now());
        let Ok(message) = authenticate::step(&self.context, &self.session, &token).await else {
            self.context.request_metrics.answered(api, begun.elapsed(), true);
            sleep_until(begun + self.context.limits.failed_login).await;
            return Err(Closed::FailedLogin);
        };
        let reply = Reply::raw_token(message.as_bytes());
        let answer =
            Response { reply, memory: Reserved::default(), _elements: Reserved::default(), _request: None };
        let work = Box::pin(std::future::ready(Ok(Some(answer))));
        self.enqueue(Queued { api, begun, work, _slot: slot, _done: None }).await
    }

    /// Counts this connection, and its next requests, for the client that it has turned out to be.
    fn establish(&mut self) -> Result<(), Closed> {
        self.is_established = true;
        if let Some(slot) = self.session.slot() {
            slot.establish(self.session.principal())?;
            self.use_own_shares();
        }
        Ok(())
    }

    fn use_own_shares(&mut self) {
        if let Some(shares) = self.session.slot().and_then(Slot::shares) {
            self.frames.set_share(shares.requests.clone());
            self.context = Arc::new(self.context.with_shares(shares));
        }
    }

    async fn enqueue(&mut self, queued: Queued) -> Result<(), Closed> {
        // The queue has room for as many requests as there are slots. It is closed only after the writer has ended.
        self.queue.send(queued).await.map_err(|_| Closed::Frame(FrameError::Closed))
    }

    /// Refuses a request that needs a login. All requests of all clients pass here, before anything is done for them.
    fn check_login(&self, api: ApiKey) -> Result<(), Closed> {
        if is_for_login(api) {
            check_login_lasts(&self.context, &self.session, api)
        } else if must_log_in(&self.context, &self.session) {
            Err(Closed::NeedsLogin(api))
        } else {
            Ok(())
        }
    }

    /// Waits for the first byte of the next request. A connection without requests in flight may be idle for
    /// `connections.max.idle.ms`, which can change meanwhile.
    async fn await_begin(&mut self) -> Result<(), Closed> {
        let mut left = self.context.configs.idle();
        loop {
            self.idle.as_mut().reset(Instant::now() + left.min(self.context.limits.login));
            tokio::select! {
                biased;
                begun = self.frames.begin() => return Ok(begun?),
                () = &mut self.idle => {}
            }
            let idle = self.context.configs.idle();
            let is_busy = self.slots.available_permits() + 1 < slot_count(&self.context.limits);
            left = if is_busy { idle } else { idle.saturating_sub(self.session.idle_for()) };
            if left.is_zero() {
                return Err(Closed::Idle(idle));
            }
        }
    }

    /// Waits until the earlier requests are answered, except for Produce requests.
    async fn await_earlier(&mut self) {
        let waiting = Instant::now();
        if let Some(earlier) = self.barrier.take() {
            let _ = earlier.await;
        }
        self.frames.excuse(waiting.elapsed());
    }

    /// Waits as long as this client is throttled.
    async fn await_quota(&mut self) {
        // A fetch counts when its response is ready.
        self.await_earlier().await;
        let waiting = Instant::now();
        let until = self.session.paused_until();
        if let Some(until) = until.filter(|until| *until > Instant::now()) {
            self.context.request_metrics.throttled_request();
            sleep_until(until).await;
        }
        self.frames.excuse(waiting.elapsed());
    }

    /// Lets the first Produce and the first Fetch wait for what the user owes. Otherwise a client would escape its quota by
    /// connecting again. The request stays with the client meanwhile.
    async fn await_debt(&mut self) -> Result<(), Closed> {
        let kind = match ApiKey::try_from(self.frames.api_key().await?) {
            Ok(ApiKey::Produce) => QuotaKind::Produce,
            Ok(ApiKey::Fetch | ApiKey::ShareFetch) => QuotaKind::Fetch,
            _ => return Ok(()),
        };
        if !self.settled.contains(&kind) {
            self.settled.push(kind);
            self.await_earlier().await; // It may be the login.
            self.context.throttle.inherit_debt(&self.context.backend.access(), kind, &self.session);
            self.await_quota().await;
        }
        Ok(())
    }

    /// Gives the batches their places in the log now. Waiting for their commit is the rest of the work.
    async fn start_produce(&mut self, mut request: Request, skipped: Vec<Skipped>) -> Result<Work, Closed> {
        if let Some(earlier) = self.barrier.take() {
            let _ = earlier.await;
            check_login_lasts(&self.context, &self.session, ApiKey::Produce)?;
        }
        let started = produce::start(Call::new(&self.context, &self.session, &mut request), skipped).await?;
        let (context, session) = (self.context.clone(), self.session.clone());
        Ok(Box::pin(async move {
            let finished = produce::finish(started, &context.request_metrics.traffic).await;
            if finished.is_response_wanted() {
                return Ok(Some(finished.answer(&mut request, &*context.backend, &session)));
            }
            match finished.failure() {
                Some(refused) => Err(Closed::Unanswered(refused.message.clone())),
                None => Ok(None),
            }
        }))
    }

    /// Leaves all of the work to the writer.
    fn prepare(&mut self, mut request: Request) -> (Work, Option<oneshot::Sender<()>>) {
        let (context, session) = (self.context.clone(), self.session.clone());
        let (done, barrier) = oneshot::channel();
        self.barrier = Some(barrier);
        self.waits_for_group = matches!(request.api.key, ApiKey::JoinGroup | ApiKey::SyncGroup);
        let work = async move {
            check_login_lasts(&context, &session, request.api.key)?;
            Ok(Some(apis::answer(Call::new(&context, &session, &mut request)).await?))
        };
        (Box::pin(work), Some(done))
    }
}

fn is_for_login(api: ApiKey) -> bool {
    matches!(api, ApiKey::ApiVersions | ApiKey::SaslHandshake | ApiKey::SaslAuthenticate)
}

fn slot_count(limits: &Limits) -> usize {
    limits.in_flight_requests.clamp(1, 1 << 16)
}

fn byte_count(limits: &Limits) -> usize {
    limits.in_flight_bytes.clamp(1, u32::MAX as usize)
}

async fn acquire(semaphore: &Arc<Semaphore>, count: usize) -> Result<OwnedSemaphorePermit, Closed> {
    let count = u32::try_from(count).unwrap_or(u32::MAX);
    // No one closes this semaphore.
    semaphore.clone().acquire_many_owned(count).await.map_err(|_| Closed::Frame(FrameError::Closed))
}
