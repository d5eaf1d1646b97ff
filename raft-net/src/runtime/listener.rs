//! Accepts connections, with one task for each.
//!
//! At most [`MAX_CONNECTIONS`] are open at a time, and at most an eighth of the files that the process may open. One
//! address has at most [`STRANGERS`] without a complete handshake, so that it cannot keep the other nodes out.
//! Further callers are refused at once.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use raft_core::NodeId;
use raft_wal::open_files;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Semaphore;
use tokio::task::JoinSet;

use crate::handshake::{Admitted, Greeting, HandshakeRefusal, Purpose, RefusalReason};
use crate::node::SILENCE;
use crate::places::{Place, Places};
use crate::runtime::greet;
use crate::runtime::link;
use crate::runtime::shared::Shared;
use crate::runtime::stream::Stream;

/// The most accepted connections at a time, inclusive, with or without a complete handshake.
pub(crate) const MAX_CONNECTIONS: usize = 1024;
/// The most connections of one address without a complete handshake.
const STRANGERS: usize = 64;
/// The pause after the system could not accept a connection, for example because no file descriptor was free.
const PAUSE: Duration = Duration::from_millis(100);

/// Accepts connections until it is aborted, which closes them all.
pub(crate) async fn listen(listener: TcpListener, shared: Arc<Shared>) {
    let share = usize::try_from(open_files::limit() / 8).unwrap_or(usize::MAX);
    let places = Arc::new(Semaphore::new(share.clamp(1, MAX_CONNECTIONS)));
    let strangers = Arc::new(Places::new(MAX_CONNECTIONS, STRANGERS));
    let mut open = JoinSet::new();
    loop {
        let accepted = tokio::select! {
            accepted = listener.accept() => accepted,
            Some(_) = open.join_next() => continue,
        };
        let (stream, from) = match accepted {
            Ok(accepted) => accepted,
            Err(error) => {
                tracing::warn!(%error, "cannot accept a connection");
                tokio::time::sleep(PAUSE).await;
                continue;
            }
        };
        match places.clone().try_acquire_owned().ok().zip(strangers.take(from.ip().to_canonical())) {
            Some((place, stranger)) => {
                let shared = shared.clone();
                let serving = async move {
                    serve(&shared, stream, from, stranger).await;
                    drop(place);
                };
                open.spawn(serving);
            }
            None => refuse(&shared, &stream, from),
        }
    }
}

async fn serve(shared: &Arc<Shared>, stream: TcpStream, from: SocketAddr, stranger: Place) {
    if let Err(error) = stream.set_nodelay(true) {
        tracing::debug!(%from, %error, "cannot set TCP_NODELAY");
    }
    // A caller that forms the cluster has its answer. This node counts a founder as heard only when it calls it itself.
    let answered = greet::answer(shared, stream, from).await;
    drop(stranger);
    let Some((stream, Admitted { peer, purpose: Purpose::Connect })) = answered else { return };
    if !shared.is_live(peer.node) || is_meant(&stream).await {
        link::run(stream, peer, from, shared).await;
    }
}

/// Whether the caller goes on after the handshake. One that wanted another node hangs up, and must not replace the connection
/// that it has to this one. With certificates, it has done so before the handshake.
async fn is_meant(stream: &Stream) -> bool {
    let Stream::Plain(tcp) = stream else { return true };
    matches!(tokio::time::timeout(SILENCE, tcp.peek(&mut [0])).await, Ok(Ok(1..)))
}

/// Refuses a caller without waiting for its handshake.
fn refuse(shared: &Shared, stream: &TcpStream, from: SocketAddr) {
    let reason = RefusalReason::Busy { limit: MAX_CONNECTIONS };
    // Its id is unknown. All such callers count as one node, which is logged once in a while.
    shared.note_refusal(NodeId::new(u64::MAX), from, &reason);
    if shared.certificates.is_none() {
        let _ = stream.try_write(&Greeting::Refusal(HandshakeRefusal::new(&reason)).encode());
    }
}
