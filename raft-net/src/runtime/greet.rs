//! The handshake over a stream, from both ends. [`crate::handshake`] has the rules.
//!
//! It reads exactly the bytes of the handshake, because the first frame follows at once. It ends after a bounded time,
//! whatever the other end does.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use raft_core::{GroupId, NodeId};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;

use crate::address::HostPort;
use crate::codec::encode;
use crate::frame::{Frame, FrameBody};
use crate::handshake::{
    Admitted, Greeting, GreetingError, HandshakeRefusal, Hello, PREAMBLE_BYTES, Purpose, RefusalCode,
    RefusalReason,
};
use crate::metrics::counters::count;
use crate::runtime::acceptor::{Accepted, Source};
use crate::runtime::event::Event;
use crate::runtime::resolver::{ResolveError, Resolver};
use crate::runtime::shared::Shared;
use crate::runtime::stream::{self, Stream, StreamError};
use crate::runtime::transport::{CustomStream, ErasedConnector};

/// How long a caller may take for its handshake.
const ANSWERING: Duration = Duration::from_secs(10);
/// How long a called node may take for its answer, at each of its addresses. The DNS lookup does not count.
const CALLING: Duration = Duration::from_secs(2);

/// Why a handshake failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum CallError {
    #[error("{0}")]
    Io(#[from] io::Error),
    #[error("{0}")]
    Stream(StreamError),
    #[error("{0}")]
    Resolve(#[from] ResolveError),
    #[error("no response within {CALLING:?} from {0}")]
    TimedOut(SocketAddr),
    /// An error of the application's connector, or of its handshake with a caller.
    #[error("{0}")]
    Transport(io::Error),
    #[error("connecting and the handshake did not finish within {0:?}, which is the connector's timeout")]
    ConnectorTimedOut(Duration),
    #[error("the connector has authenticated node {found} instead of node {expected}: check the addresses")]
    OtherIdentity { expected: NodeId, found: NodeId },
    #[error("{0}")]
    Greeting(#[from] GreetingError),
    #[error("the other node refuses: {}", .0.text)]
    Refused(HandshakeRefusal),
    #[error("this node refuses: {0}")]
    Reason(RefusalReason),
    #[error("node {found} answered instead of node {expected}: check the addresses")]
    OtherNode { expected: NodeId, found: NodeId },
}

impl CallError {
    /// Whether this happens while a cluster forms or a node is down, so that it deserves no warning.
    pub(crate) fn is_usual(&self) -> bool {
        match self {
            Self::Io(_) | Self::TimedOut(_) | Self::Resolve(ResolveError::Failed(..)) => true,
            Self::ConnectorTimedOut(_) => true,
            Self::Transport(error) => {
                !matches!(error.kind(), io::ErrorKind::PermissionDenied | io::ErrorKind::InvalidData)
            }
            Self::Resolve(ResolveError::Slow(_)) | Self::OtherIdentity { .. } => false,
            Self::Refused(refusal) => refusal.code == RefusalCode::NotFormed,
            Self::Reason(reason) => reason.code() == RefusalCode::NotFormed,
            Self::Stream(_) | Self::Greeting(_) | Self::OtherNode { .. } => false,
        }
    }
}

impl From<StreamError> for CallError {
    fn from(error: StreamError) -> Self {
        match error {
            StreamError::Io(error) => Self::Io(error),
            other => Self::Stream(other),
        }
    }
}

/// Calls a node at one address after the other. Returns the connection, ready for frames, and what the node says about
/// itself.
pub(crate) async fn call(
    shared: &Shared,
    resolver: &mut Resolver,
    expected: NodeId,
    purpose: Purpose,
) -> Result<(Stream, Hello), CallError> {
    if let Some(connector) = &shared.connector {
        return call_through(shared, &**connector, resolver.address(), expected, purpose).await;
    }

    let mut errors = Vec::new();
    for address in resolver.resolve().await? {
        match call_at(shared, address, expected, purpose).await {
            Ok(connection) => {
                resolver.prefer(address);
                return Ok(connection);
            }
            Err(error) => errors.push(error),
        }
    }
    // What a node has said tells more than an address at which nothing listens.
    let is_silence = |error: &CallError| matches!(error, CallError::Io(_) | CallError::TimedOut(_));
    Err(errors.into_iter().min_by_key(is_silence).expect("a resolver returns at least one address"))
}

async fn call_at(
    shared: &Shared,
    address: SocketAddr,
    expected: NodeId,
    purpose: Purpose,
) -> Result<(Stream, Hello), CallError> {
    let calling = async {
        let tcp = TcpStream::connect(address).await?;
        stream::configure(&tcp)?;
        let stream = Stream::calling(tcp, expected, shared.certificates.as_deref()).await?;
        introduce(shared, stream, purpose).await
    };
    let (stream, greeting) = timeout(CALLING, calling).await.map_err(|_| CallError::TimedOut(address))??;
    check_answer(shared, stream, greeting, expected).await
}

/// Calls a node through the application's connector.
async fn call_through(
    shared: &Shared,
    connector: &dyn ErasedConnector,
    address: &HostPort,
    expected: NodeId,
    purpose: Purpose,
) -> Result<(Stream, Hello), CallError> {
    let calling = async {
        let connection = connector.connect_boxed(expected, address).await.map_err(CallError::Transport)?;
        // Before any greeting: a refusal from the wrong node could make this node take its disk for an older copy.
        if let Some(found) = connection.authenticated_peer().filter(|found| *found != expected) {
            return Err(CallError::OtherIdentity { expected, found });
        }

        let stream = CustomStream::calling(connection, expected, shared.certificates.as_deref()).await;
        introduce(shared, Stream::Custom(stream.map_err(StreamError::from)?), purpose).await
    };
    let limit = connector.time_limit();
    let (stream, greeting) =
        timeout(limit, calling).await.map_err(|_| CallError::ConnectorTimedOut(limit))??;
    check_answer(shared, stream, greeting, expected).await
}

/// Sends this node's hello, and reads the answer.
async fn introduce(
    shared: &Shared,
    mut stream: Stream,
    purpose: Purpose,
) -> Result<(Stream, Greeting), CallError> {
    write(&mut stream, &Greeting::Hello(shared.hello(purpose))).await?;
    let greeting = read(&mut stream).await?;
    Ok((stream, greeting))
}

/// Decides whether this node talks to the node that has answered its call.
async fn check_answer(
    shared: &Shared,
    stream: Stream,
    greeting: Greeting,
    expected: NodeId,
) -> Result<(Stream, Hello), CallError> {
    let hello = match greeting {
        Greeting::Hello(hello) => hello,
        Greeting::Refusal(refusal) => {
            if refusal.code == RefusalCode::OlderCopy {
                let remembered = refusal.remembered;
                let _ = shared.events.send(Event::SeenBy { node: expected, remembered }).await;
            }
            return Err(CallError::Refused(refusal));
        }
    };
    let found = hello.replica.node;
    match shared.admit(&hello) {
        Ok(_) => {}
        // If no disk is known to be right, the process at the peer's address replaces a process that has called.
        Err(RefusalReason::OtherDisk { .. }) if shared.right_disk(found).is_none() => {}
        Err(reason) => {
            if let RefusalReason::OlderCopy { remembered, .. } = reason {
                let _ = timeout(CALLING, tell_older_copy(shared, stream, found, remembered)).await;
            }
            return Err(CallError::Reason(reason));
        }
    }

    if found != expected {
        return Err(CallError::OtherNode { expected, found });
    }
    Ok((stream, hello))
}

/// Tells a called node that its directory is an older copy. It has admitted this node already and expects frames, so a
/// ping tells it.
async fn tell_older_copy(shared: &Shared, mut stream: Stream, to: NodeId, remembered: u64) {
    let marks = shared.hello(Purpose::Connect).marks;
    let content = FrameBody::Ping { marks, remembered, has_room: true };
    let frame = Frame { group: GroupId::ROOT, from: shared.id(), to, content };
    for piece in encode(&frame).into_iter().flatten() {
        let _ = stream.write_all(&piece).await;
    }
    let _ = stream.shutdown().await;
    stream.close().await;
}

/// Answers a caller. `None` if the handshake failed, which is then logged and counted.
pub(super) async fn answer(shared: &Shared, accepted: Accepted, from: Source) -> Option<(Stream, Admitted)> {
    let result = match timeout(ANSWERING, try_answer(shared, accepted, from)).await {
        Ok(result) => result,
        Err(_) => {
            count(&shared.counters.timeouts);
            if shared.may_log_stranger(from) {
                tracing::warn!(%from, "connection closed: no complete handshake within {ANSWERING:?}");
            }
            return None;
        }
    };
    match result {
        Ok(admitted) => admitted,
        Err(CallError::Io(error)) => {
            tracing::debug!(%from, %error, "close: the connection broke during the handshake");
            None
        }
        Err(error) => {
            count(&shared.counters.bad_bytes);
            if shared.may_log_stranger(from) {
                tracing::warn!(%from, %error, "connection closed: invalid handshake");
            }
            None
        }
    }
}

async fn try_answer(
    shared: &Shared,
    accepted: Accepted,
    from: Source,
) -> Result<Option<(Stream, Admitted)>, CallError> {
    let certificates = shared.certificates.as_deref();
    let mut stream = match accepted {
        Accepted::Tcp(tcp) => Stream::called(tcp, certificates).await?,
        Accepted::Custom(incoming) => {
            let connection = incoming.open().await.map_err(CallError::Transport)?;
            Stream::Custom(CustomStream::called(connection, certificates).await.map_err(StreamError::from)?)
        }
    };

    let theirs = match read(&mut stream).await {
        Ok(Greeting::Hello(hello)) => hello,
        // A caller has nothing to refuse yet.
        Ok(Greeting::Refusal(_)) => return Err(GreetingError::Field { field: "kind" }.into()),
        Err(CallError::Greeting(GreetingError::Version { found })) => {
            let reason = RefusalReason::OtherVersion { theirs: found };
            refuse(stream, &reason).await;
            return Err(GreetingError::Version { found }.into());
        }
        Err(error) => return Err(error),
    };
    if shared.is_cut(theirs.replica.node) {
        return Err(io::Error::from(io::ErrorKind::ConnectionReset).into());
    }
    let node = theirs.replica.node;
    match stream.check_caller(node).and_then(|()| shared.admit(&theirs)) {
        Ok(admitted) => {
            write(&mut stream, &Greeting::Hello(shared.hello(theirs.purpose))).await?;
            Ok(Some((stream, admitted)))
        }
        Err(reason) => {
            shared.note_refusal(node, from, &reason);
            refuse(stream, &reason).await;
            Ok(None)
        }
    }
}

async fn refuse(mut stream: Stream, reason: &RefusalReason) {
    let _ = write(&mut stream, &Greeting::Refusal(HandshakeRefusal::new(reason))).await;
    stream.close().await;
}

async fn write(stream: &mut Stream, greeting: &Greeting) -> io::Result<()> {
    stream.write_all(&greeting.encode()).await?;
    stream.flush().await
}

async fn read(stream: &mut Stream) -> Result<Greeting, CallError> {
    let mut preamble = [0; PREAMBLE_BYTES];
    stream.read_exact(&mut preamble).await?;
    let mut bytes = vec![0; Greeting::length(&preamble)?];
    let (front, rest) = bytes.split_at_mut(PREAMBLE_BYTES);
    front.copy_from_slice(&preamble);
    stream.read_exact(rest).await?;
    Ok(Greeting::decode(&bytes)?)
}
