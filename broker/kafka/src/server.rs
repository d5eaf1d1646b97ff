//! The Kafka port: accepts clients and gives each its own task.

use std::future::poll_fn;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use broker_core::service::Backend;
use flotilla_ops::identity::Identity;
use flotilla_ops::metrics::MetricsText;
use flotilla_ops::task;
use futures_util::future::BoxFuture;
use manager_metadata::MetadataView;
use manager_metadata::access::QuotaKind;
use manager_metadata::alerts::Offender;
use manager_metadata::client_load::ClientLoad;
use manager_metadata::configs::cluster::network::MAX_SHARE_SESSIONS;
use manager_metadata::usage::Usage;
use raft_net::monitoring::Queue;
use tokio::io::DuplexStream;
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio::time::timeout;
use tokio_rustls::{TlsAcceptor, rustls};
use tokio_util::sync::CancellationToken;

use crate::apis::SERVED;
use crate::clients::{Clients, Evicted};
use crate::connection;
use crate::context::ServerContext;
use crate::limits::Limits;
use crate::listener::{Encryption, Listener, Login};
use crate::local::LocalPort;
use crate::network_configs::{self, ConnectionConfigs};
use crate::refusals::Harm;
use crate::sasl::Authenticator;
use crate::sasl::token::Tokens;
use crate::session::Session;

/// The pause after a failed accept. Most often the process has run out of file descriptors, so an immediate retry would
/// fail again.
const ACCEPT_RETRY: Duration = Duration::from_millis(100);

/// How much of a request or response a connection within this process buffers.
const LOCAL_BUFFER_BYTES: usize = 64 * 1024;
/// How many encrypted bytes one system call can write.
const TLS_BUFFER_BYTES: usize = 256 << 10;

/// The Kafka port of a broker, and what its clients have requested.
pub struct Port {
    clients: Arc<Clients>,
    context: Arc<ServerContext>,
}

impl Clone for Port {
    fn clone(&self) -> Self {
        Self { clients: self.clients.clone(), context: self.context.clone() }
    }
}

impl Port {
    /// A port that no client can reach yet. Clients may log in with `tokens`, if there are any.
    pub fn new(limits: Limits, backend: Arc<dyn Backend>, tokens: Option<Arc<Tokens>>) -> Self {
        Self::with_authenticator(limits, backend, Authenticator { tokens, ..Authenticator::default() })
    }

    /// A port that no client can reach yet, with its own rules for logins.
    pub fn with_authenticator(
        limits: Limits,
        backend: Arc<dyn Backend>,
        authenticator: Authenticator,
    ) -> Self {
        let mut context = ServerContext::new(backend, SERVED, limits);
        context.authenticator = authenticator;
        Self {
            clients: Clients::new(context.limits.connections, context.shares()),
            context: Arc::new(context),
        }
    }

    /// Serves clients on `listeners` until `stop` is cancelled. Then it reads no more requests, has
    /// `limits.unfinished` to answer those in flight, and closes all connections. Dropping the future closes them at once.
    /// Batches that the backend has accepted are still committed, but not answered.
    ///
    /// The future is boxed, because an `async fn` is compiled in the crate that polls it, with all handlers below it.
    pub fn serve(self, listeners: Vec<Listener>, stop: CancellationToken) -> BoxFuture<'static, ()> {
        Box::pin(self.accept(listeners, stop))
    }

    async fn accept(self, mut listeners: Vec<Listener>, stop: CancellationToken) {
        let mut server = Server { port: self, stop: stop.clone(), connections: JoinSet::new() };
        while let Some((accepted, listener)) = stop.run_until_cancelled(accept_any(&listeners)).await {
            server.take(accepted, listener).await;
            // A flood of connections on one listener must not starve the others.
            listeners.rotate_left(1);
        }

        drop(listeners);
        while server.connections.join_next().await.is_some() {}
    }

    /// A connection of this broker to its own port at `address`. It takes no descriptor, and counts against no limit on
    /// connections. On an encrypted port it has the rights of a node, as it would with its certificate.
    pub fn connect_locally(&self, address: SocketAddr, is_encrypted: bool) -> DuplexStream {
        let session = Arc::new(self.own_session(address, is_encrypted));
        let (client, server) = tokio::io::duplex(LOCAL_BUFFER_BYTES);
        let (read, write) = tokio::io::split(server);
        let serving = connection::serve(self.context.clone(), session, read, write, CancellationToken::new());
        tokio::spawn(task::isolated(async {
            let reason = serving.await;
            if !reason.is_ordinary() {
                tracing::warn!(%reason, "close: a connection from this broker to itself");
            }
        }));
        client
    }

    /// The same rights without a connection, for the requests that carry jobs.
    pub fn local(&self, address: SocketAddr, is_encrypted: bool) -> LocalPort {
        LocalPort::new(self.context.clone(), self.own_session(address, is_encrypted))
    }

    fn own_session(&self, address: SocketAddr, is_encrypted: bool) -> Session {
        let session = Session::new(address, address).with_encryption(is_encrypted);
        session.with_certificate(is_encrypted.then_some(Identity::Node), &self.context.backend.access())
    }

    /// Applies the cluster configs, now and at each change of the metadata, until the node stops.
    pub async fn follow_configs(self, mut view: MetadataView) {
        let mut applied = None;
        loop {
            let metadata = view.current();
            self.context.configs.update(&metadata, &self.context.limits);
            self.context.share_sessions.set_max(network_configs::count(&metadata, &MAX_SHARE_SESSIONS));
            let texts = Some(ConnectionConfigs::texts(&metadata));
            if texts != applied {
                self.clients.configure(ConnectionConfigs::of(&metadata).await);
                applied = texts;
            }
            drop(metadata);
            if view.changed().await.is_err() {
                return;
            }
        }
    }

    /// The use of the limits on connections and share sessions.
    pub fn usage(&self) -> Vec<Usage> {
        self.clients.usage().into_iter().chain([self.context.share_sessions.usage()]).collect()
    }

    /// Adds what the memory pools have refused lately. Each text continues "broker 1 ".
    pub fn add_refusals(&self, problems: &mut Vec<String>, notices: &mut Vec<String>) {
        for (pool, harm) in self.context.refusing().filter(|(pool, _)| pool.refusals.is_recent()) {
            let (texts, what) = match harm {
                Harm::Stops(what) => (&mut *problems, what),
                Harm::Costs(what) => (&mut *notices, what),
            };
            texts.push(format!(
                "has too little memory for {what} ({}): raise the `memory` setting, or add brokers",
                pool.name
            ));
        }
    }

    /// Whether a client has produced or fetched since the start, through the listener that is bound to `port`.
    pub fn has_record_clients(&self, port: u16) -> bool {
        self.context.record_ports.lock().contains(&port)
    }

    /// Whether a client has lately aborted its TLS handshake, as it does when it rejects the node's certificate.
    pub fn is_certificate_rejected(&self) -> bool {
        self.context.rejected_handshakes.is_recent()
    }

    /// Says that a client has lately fetched from `__consumer_offsets`, which is refused. The text continues "broker 1
    /// ".
    pub fn offsets_reader_notice(&self) -> Option<String> {
        self.context.offsets_readers.notice()
    }

    /// Adds what clients have requested to a page of metrics.
    pub fn add_metrics(&self, page: &mut MetricsText) {
        page.gauge(
            "flotilla_kafka_connections",
            "Open connections from Kafka clients.",
            self.clients.connections() as u64,
        );
        page.gauge(
            "flotilla_kafka_connections_limit",
            "The maximum number of connections from Kafka clients.",
            self.clients.limit() as u64,
        );
        page.counters(
            ("flotilla_queue_refusals_total", "queue"),
            "Requests, responses, sessions and redirects that a memory pool of the Kafka listener refused.",
            self.context.refusing().map(|(pool, _)| (pool.name, pool.refusals.count())),
        );
        let offenders = self.offenders();
        page.labelled_gauges(
            "flotilla_kafka_client_share_exhausted",
            "1 for each client that has used up its share of a resource.",
            offenders.iter().map(|it| ([("client", &*it.client), ("resource", &*it.resource)], 1)),
        );
        self.context.request_metrics.add_metrics(page);
    }

    /// Adds the traffic of each topic that `is_shown`.
    pub fn add_topic_metrics(&self, page: &mut MetricsText, is_shown: impl Fn(&str) -> bool) {
        let exists = |topic: &str| self.context.backend.topic_id(topic).is_some();
        self.context.request_metrics.traffic.add_topics(page, exists, is_shown);
    }

    /// The clients that have used up their share of the memory or of the connections.
    pub fn offenders(&self) -> Vec<Offender> {
        self.clients.offenders()
    }

    /// The ten clients with the most traffic in the last minute. Call this each second, because the traffic of open
    /// connections is dated by these calls.
    pub fn busiest_clients(&self) -> Vec<ClientLoad> {
        self.context.busy_clients.collect()
    }

    /// Marks the connections of deleted users at each change of the metadata, until the node stops. They close at their next
    /// check, even if the user exists again by then.
    pub async fn revoke_deleted_users(self, mut metadata: MetadataView) {
        while metadata.changed().await.is_ok() {
            let access = self.context.backend.access();
            self.clients.revoke(|user| connection::is_deleted(&access, user));
        }
    }

    /// Checks who clients are, also for other ports.
    pub fn authenticator(&self) -> Authenticator {
        self.context.authenticator.clone()
    }

    /// Counts bytes that a client has read on another port against its fetch quota. Returns how long its next read waits.
    pub fn count_read(&self, session: &Session, bytes: u64) -> Duration {
        self.count(QuotaKind::Fetch, session, bytes)
    }

    /// Counts bytes that a client has written on another port against its produce quota. Returns how long its next
    /// write waits.
    pub fn count_write(&self, session: &Session, bytes: u64) -> Duration {
        self.count(QuotaKind::Produce, session, bytes)
    }

    /// Whether [`Port::count_write`] would make the client wait. Counts nothing.
    pub fn would_delay_write(&self, session: &Session, bytes: u64) -> bool {
        let access = self.context.backend.access();
        let quota = self.context.throttle.quota(&access, QuotaKind::Produce, session, "");
        quota.is_some_and(|quota| quota.is_overdrawn_by(bytes))
    }

    fn count(&self, kind: QuotaKind, session: &Session, bytes: u64) -> Duration {
        let access = self.context.backend.access();
        let quota = self.context.throttle.quota(&access, kind, session, "");
        quota.map_or(Duration::ZERO, |quota| quota.take(bytes))
    }

    /// The memory that requests and responses take, with its limits.
    pub fn queues(&self) -> Vec<Queue> {
        self.context.queues()
    }
}

/// Waits for a client on any listener.
async fn accept_any(listeners: &[Listener]) -> (io::Result<(TcpStream, SocketAddr)>, &Listener) {
    poll_fn(|context| {
        let mut polls =
            listeners.iter().map(|it| it.socket.poll_accept(context).map(|accepted| (accepted, it)));
        polls.find(Poll::is_ready).unwrap_or(Poll::Pending)
    })
    .await
}

struct Server {
    port: Port,
    stop: CancellationToken,
    connections: JoinSet<()>,
}

impl Server {
    async fn take(&mut self, accepted: io::Result<(TcpStream, SocketAddr)>, listener: &Listener) {
        let (stream, peer) = match accepted {
            Ok(accepted) => accepted,
            Err(error) => {
                tracing::warn!(%error, "accept failed");
                return tokio::time::sleep(ACCEPT_RETRY).await;
            }
        };
        while self.connections.try_join_next().is_some() {}
        let session = match stream.local_addr() {
            Ok(local) => Session::new(peer, local).through(listener.addresses.clone(), listener.login),
            Err(reason) => return tracing::debug!(%peer, %reason, "close"), // The client is gone already.
        };

        let Port { clients, context } = self.port.clone();
        let (slot, evicted) = match clients.admit(peer) {
            Ok(admitted) => admitted,
            Err(reason) => {
                context.request_metrics.refused_connection();
                return tracing::warn!(%peer, %reason, "close");
            }
        };
        if let Some(evicted) = evicted {
            self.close(evicted).await;
        }
        // Each poll locks the token, so connections do not share one.
        let stop = self.stop.child_token();
        let id = slot.id();
        let serving = serve_one(context, stream, session.with_slot(slot), listener.encryption.clone(), stop);
        let task = self.connections.spawn(task::isolated(serving));
        clients.set_task(id, task);
    }

    /// Returns when the socket is closed, so that a flood of connections cannot use up the file descriptors.
    async fn close(&mut self, Evicted { peer, task, reason }: Evicted) {
        self.port.context.request_metrics.refused_connection();
        tracing::warn!(%peer, %reason, "close: an unused connection was evicted to admit a new connection");
        if let Some(task) = task {
            task.abort();
            while !task.is_finished() && self.connections.join_next().await.is_some() {}
        }
    }
}

/// Whether the client has aborted a TLS handshake with an alert. Some clients encrypt that alert with the wrong key.
fn is_rejection(error: &io::Error) -> bool {
    let cause = error.get_ref().and_then(|cause| cause.downcast_ref());
    matches!(cause, Some(rustls::Error::AlertReceived(_) | rustls::Error::DecryptError))
}

async fn serve_one(
    context: Arc<ServerContext>,
    mut stream: TcpStream,
    session: Session,
    encryption: Encryption,
    stop: CancellationToken,
) {
    let peer = session.peer;
    if let Err(error) = stream.set_nodelay(true) {
        tracing::debug!(%peer, %error, "cannot set TCP_NODELAY");
    }
    tracing::debug!(%peer, listener = %session.listener, "open");
    let (session, reason) = match encryption.config() {
        None => {
            let session = Arc::new(session.on_plain_socket());
            let (read, write) = stream.split();
            (session.clone(), connection::serve(context, session, read, write, stop).await)
        }
        Some(config) => {
            // Some clients connect early, and begin the handshake only with their first request.
            let mut first = [0];
            let is_begun = tokio::select! {
                peeked = timeout(context.configs.idle(), stream.peek(&mut first)) => matches!(peeked, Ok(Ok(1..))),
                () = stop.cancelled() => false,
            };
            if !is_begun {
                return tracing::debug!(%peer, "close: no TLS handshake");
            }
            let accepting = TlsAcceptor::from(config)
                .accept_with(stream, |tls| tls.set_buffer_limit(Some(TLS_BUFFER_BYTES)));
            let stream = match timeout(context.limits.login, accepting).await {
                Ok(Ok(stream)) => stream,
                Ok(Err(why)) => {
                    if is_rejection(&why) {
                        match encryption.with_own_certificate() {
                            Some(tls) => tls.note_rejection(),
                            None => context.rejected_handshakes.add(),
                        }
                    }
                    return tracing::info!(%peer, %why, "close: the TLS handshake failed");
                }
                Err(_) => return tracing::info!(%peer, "close: the TLS handshake timed out"),
            };
            if let Some(tls) = encryption.with_own_certificate() {
                tls.note_acceptance();
            }

            let shown = stream.get_ref().1.peer_certificates().and_then(<[_]>::first);
            let identity = shown.and_then(|certificate| encryption.identify(certificate));
            let session = session.with_encryption(true).with_certificate(identity, &context.backend.access());
            if session.user().is_none() {
                if let Some((subject, why)) = session.subject_without_user() {
                    tracing::warn!(%peer, subject, %why, "the certificate has no user name");
                }
                if session.login_rule() == Login::Certificate {
                    return tracing::info!(%peer, "close: the listener requires a certificate with a user name");
                }
            }

            let session = Arc::new(session);
            let (read, write) = tokio::io::split(stream);
            (session.clone(), connection::serve(context, session, read, write, stop).await)
        }
    };
    let software = session.software().map(tracing::field::display);
    if reason.is_ordinary() {
        tracing::debug!(%peer, software, %reason, "close");
    } else {
        tracing::warn!(%peer, software, %reason, "close");
    }
}
