//! Accepts connections, with one task for each.
//!
//! At most [`MAX_CONNECTIONS`] are open at a time, and at most an eighth of the files that the process may open. One
//! address has at most [`STRANGERS`] without a complete handshake, so that it cannot keep the other nodes out.
//! Further callers are refused at once. Only the first limit applies to callers whose address the application does not tell.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use raft_core::NodeId;
use raft_wal::open_files;
use tokio::sync::Semaphore;
use tokio::task::JoinSet;

use crate::handshake::{Admitted, Greeting, HandshakeRefusal, Purpose, RefusalReason};
use crate::node::SILENCE;
use crate::places::{Place, Places};
use crate::runtime::acceptor::{Accepted, Acceptor, Source};
use crate::runtime::event::Event;
use crate::runtime::greet;
use crate::runtime::link;
use crate::runtime::shared::Shared;
use crate::runtime::stream::{self, Stream};

/// The most accepted connections at a time, inclusive, with or without a complete handshake.
pub(crate) const MAX_CONNECTIONS: usize = 1024;
/// The most connections of one address without a complete handshake.
const STRANGERS: usize = 64;
/// The pause after the system could not accept a connection, for example because no file descriptor was free.
const PAUSE: Duration = Duration::from_millis(100);

/// Accepts connections until it is aborted or the application's listener is closed. Either closes all accepted connections.
pub(super) async fn listen(mut acceptor: Acceptor, shared: Arc<Shared>) {
    let share = usize::try_from(open_files::limit() / 8).unwrap_or(usize::MAX);
    let places = Arc::new(Semaphore::new(share.clamp(1, MAX_CONNECTIONS)));
    let strangers = Arc::new(Places::new(MAX_CONNECTIONS, STRANGERS));
    let mut open = JoinSet::new();
    loop {
        let mut accepting = pin!(acceptor.accept());
        let accepted = loop {
            tokio::select! {
                accepted = &mut accepting => break accepted,
                Some(_) = open.join_next() => {}
            }
        };
        let (accepted, from) = match accepted {
            Ok(Some(accepted)) => accepted,
            Ok(None) => return drop(shared.events.send(Event::ListenerClosed).await),
            Err(error) => {
                tracing::warn!(%error, "cannot accept a connection");
                tokio::time::sleep(PAUSE).await;
                continue;
            }
        };

        let stranger = match from.ip() {
            Some(ip) => strangers.take(ip.to_canonical()).map(Some),
            None => Some(None),
        };
        match places.clone().try_acquire_owned().ok().zip(stranger) {
            Some((place, stranger)) => {
                let shared = shared.clone();
                let serving = async move {
                    serve(&shared, accepted, from, stranger).await;
                    drop(place);
                };
                open.spawn(serving);
            }
            None => refuse(&shared, &accepted, from),
        }
    }
}

async fn serve(shared: &Arc<Shared>, accepted: Accepted, from: Source, stranger: Option<Place>) {
    if let Accepted::Tcp(tcp) = &accepted
        && let Err(error) = stream::configure(tcp)
    {
        tracing::debug!(%from, %error, "cannot set TCP_NODELAY");
    }

    let answered = greet::answer(shared, accepted, from).await;
    drop(stranger);
    let Some((mut stream, Admitted { peer, purpose })) = answered else { return };
    if purpose == Purpose::Form {
        // A caller that forms the cluster has its answer. This node counts a founder as heard only when it calls it itself.
        return stream.close().await;
    }

    if shared.connected_disk(peer.node).is_none() || is_meant(&mut stream).await {
        link::run(stream, peer, &from.to_string(), shared).await;
    }
}

/// Whether the caller goes on after the handshake. One that wanted another node hangs up, and must not replace the connection
/// that it has to this one. With certificates, it has done so before the handshake.
async fn is_meant(stream: &mut Stream) -> bool {
    match stream {
        Stream::Plain(tcp) => matches!(tokio::time::timeout(SILENCE, tcp.peek(&mut [0])).await, Ok(Ok(1..))),
        Stream::Encrypted(_) => true,
        Stream::Custom(stream) => tokio::time::timeout(SILENCE, stream.has_more()).await == Ok(true),
    }
}

/// Refuses a caller without waiting for its handshake.
fn refuse(shared: &Shared, accepted: &Accepted, from: Source) {
    let reason = RefusalReason::Busy { limit: MAX_CONNECTIONS };
    // Its id is unknown. All such callers count as one node, which is logged once in a while.
    shared.note_refusal(NodeId::new(u64::MAX), from, &reason);
    if let (Accepted::Tcp(tcp), None) = (accepted, &shared.certificates) {
        let _ = tcp.try_write(&Greeting::Refusal(HandshakeRefusal::new(&reason)).encode());
    }
}
