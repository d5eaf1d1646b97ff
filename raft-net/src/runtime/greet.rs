//! The handshake over a socket, from both ends. [`crate::handshake`] has the rules.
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

use crate::codec::encode;
use crate::frame::{Frame, FrameBody};
use crate::handshake::{
    Admitted, Greeting, GreetingError, HandshakeRefusal, Hello, PREAMBLE_BYTES, Purpose, RefusalCode,
    RefusalReason,
};
use crate::metrics::counters::count;
use crate::runtime::event::Event;
use crate::runtime::resolver::{ResolveError, Resolver};
use crate::runtime::shared::Shared;
use crate::runtime::stream::{Stream, StreamError};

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
    #[error("no answer within {CALLING:?} from {0}")]
    TimedOut(SocketAddr),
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
            Self::Resolve(ResolveError::Slow(_)) => false,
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
        tcp.set_nodelay(true)?;
        let mut stream = Stream::calling(tcp, expected, shared.certificates.as_deref()).await?;
        write(&mut stream, &Greeting::Hello(shared.hello(purpose))).await?;
        let greeting = read(&mut stream).await?;
        Ok::<_, CallError>((stream, greeting))
    };
    let (mut stream, greeting) =
        timeout(CALLING, calling).await.map_err(|_| CallError::TimedOut(address))??;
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
    if let Err(reason) = shared.admit(&hello) {
        if let RefusalReason::OlderCopy { remembered, .. } = reason {
            tell_older_copy(shared, &mut stream, found, remembered).await;
        }
        return Err(CallError::Reason(reason));
    }
    if found != expected {
        return Err(CallError::OtherNode { expected, found });
    }
    Ok((stream, hello))
}

/// Tells a called node that its directory is an older copy. It has admitted this node already and expects frames, so a
/// ping tells it.
async fn tell_older_copy(shared: &Shared, stream: &mut Stream, to: NodeId, remembered: u64) {
    let marks = shared.hello(Purpose::Connect).marks;
    let content = FrameBody::Ping { marks, remembered, has_room: true };
    let frame = Frame { group: GroupId::ROOT, from: shared.id(), to, content };
    for piece in encode(&frame).into_iter().flatten() {
        let _ = stream.write_all(&piece).await;
    }
    let _ = stream.shutdown().await;
}

/// Answers a caller. `None` if the handshake failed, which is then logged and counted.
pub(crate) async fn answer(
    shared: &Shared,
    stream: TcpStream,
    from: SocketAddr,
) -> Option<(Stream, Admitted)> {
    let result = match timeout(ANSWERING, try_answer(shared, stream, from)).await {
        Ok(result) => result,
        Err(_) => {
            count(&shared.counters.timeouts);
            if shared.may_log_stranger(from) {
                tracing::warn!(%from, "close: no complete handshake within {ANSWERING:?}");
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
                tracing::warn!(%from, %error, "close: invalid handshake");
            }
            None
        }
    }
}

async fn try_answer(
    shared: &Shared,
    tcp: TcpStream,
    from: SocketAddr,
) -> Result<Option<(Stream, Admitted)>, CallError> {
    let mut stream = Stream::called(tcp, shared.certificates.as_deref()).await?;
    let theirs = match read(&mut stream).await {
        Ok(Greeting::Hello(hello)) => hello,
        // A caller has nothing to refuse yet.
        Ok(Greeting::Refusal(_)) => return Err(GreetingError::Field { field: "kind" }.into()),
        Err(CallError::Greeting(GreetingError::Version { found })) => {
            let reason = RefusalReason::OtherVersion { theirs: found };
            refuse(&mut stream, &reason).await;
            return Err(GreetingError::Version { found }.into());
        }
        Err(error) => return Err(error),
    };
    if shared.is_cut(theirs.replica.node) {
        return Err(io::Error::from(io::ErrorKind::ConnectionReset).into());
    }
    let node = theirs.replica.node;
    let admitted = match stream.may_be(node) {
        true => shared.admit(&theirs),
        false => Err(RefusalReason::OtherCertificate { node }),
    };
    match admitted {
        Ok(admitted) => {
            write(&mut stream, &Greeting::Hello(shared.hello(theirs.purpose))).await?;
            Ok(Some((stream, admitted)))
        }
        Err(reason) => {
            shared.note_refusal(node, from, &reason);
            refuse(&mut stream, &reason).await;
            Ok(None)
        }
    }
}

async fn refuse(stream: &mut Stream, reason: &RefusalReason) {
    let _ = write(stream, &Greeting::Refusal(HandshakeRefusal::new(reason))).await;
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
