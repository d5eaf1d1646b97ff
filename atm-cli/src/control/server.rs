//! The server: the running ATM executes the commands of `exec`.
//!
//! It executes at most [`MAX_AT_ONCE`] commands; further ones wait. A connection that has not sent its request yet does
//! not count, so idle clients delay no one. The server drops a client that does not send its request, or does not read its
//! reply, within [`FRAME_TIME`].

use std::collections::VecDeque;
use std::fs::Permissions;
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use tokio::net::{UnixListener, UnixStream};
use tokio::sync::Semaphore;
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::timeout;

use super::{FRAME_TIME, Identity, MAX_REQUEST_BYTES, Request, read_frame, socket_path, write_frame};
use crate::reply::Reply;
use crate::session::Session;
use crate::timeout::Timeout;

/// The most connections that have not sent their request yet. A further one closes the oldest.
const MAX_IDLE: usize = 128;

/// The most commands executed at the same time.
const MAX_AT_ONCE: usize = 32;

/// How long to wait after `accept` fails, for example because too many files are open.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// The socket of a running ATM. Dropping it removes the file.
pub struct ControlSocket {
    listener: UnixListener,
    path: PathBuf,
}

/// Why the socket could not be opened.
#[derive(Debug, thiserror::Error)]
#[error("cannot open the control socket {}: {why}; a shorter --data on a local disk may help", .path.display())]
pub struct BindError {
    /// The path of the socket.
    path: PathBuf,
    /// The system's reason.
    why: io::Error,
}

impl ControlSocket {
    /// Opens the socket in the data directory, and replaces one that a killed ATM left behind.
    ///
    /// Call this only after the node has started: the node locks the directory, so no other ATM uses the socket then.
    ///
    /// # Errors
    /// When the system refuses, for example because the path is too long for a socket.
    pub fn bind(data: &Path) -> Result<Self, BindError> {
        let path = socket_path(data);
        match open(&path) {
            Ok(listener) => Ok(Self { listener, path }),
            Err(why) => Err(BindError { path, why }),
        }
    }

    /// Executes commands until the future is dropped.
    pub async fn serve(&self, me: Identity, session: Arc<Session>) -> ! {
        let permits = Arc::new(Semaphore::new(MAX_AT_ONCE));
        let mut reading: JoinSet<io::Result<(UnixStream, Vec<u8>)>> = JoinSet::new();
        // The tasks of `reading`, oldest first.
        let mut idle: VecDeque<AbortHandle> = VecDeque::new();
        loop {
            tokio::select! {
                biased;
                Some(read) = reading.join_next() => {
                    let Ok(Ok((stream, request))) = read else { continue };
                    let (permit, session) = (permits.clone().acquire_owned().await, session.clone());
                    tokio::spawn(async move {
                        if let Err(error) = respond(stream, &request, me, &session).await {
                            tracing::debug!(%error, "dropped a control connection");
                        }
                        drop(permit);
                    });
                }
                accepted = self.listener.accept() => {
                    idle.retain(|task| !task.is_finished());
                    if (idle.len() >= MAX_IDLE || accepted.is_err()) && let Some(oldest) = idle.pop_front() {
                        oldest.abort();
                    }
                    match accepted {
                        Ok((stream, _)) => idle.push_back(reading.spawn(read_request(stream))),
                        Err(error) => {
                            tracing::warn!(%error, "cannot accept a control connection");
                            tokio::time::sleep(ACCEPT_PAUSE).await;
                        }
                    }
                }
            }
        }
    }
}

impl Drop for ControlSocket {
    fn drop(&mut self) {
        // If this fails, the next ATM replaces the file.
        let _ = std::fs::remove_file(&self.path);
    }
}

fn open(path: &Path) -> io::Result<UnixListener> {
    match std::fs::remove_file(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
        _ => {}
    }
    let listener = UnixListener::bind(path)?;
    std::fs::set_permissions(path, Permissions::from_mode(0o600))?;
    Ok(listener)
}

async fn read_request(mut stream: UnixStream) -> io::Result<(UnixStream, Vec<u8>)> {
    let request = timeout(FRAME_TIME, read_frame(&mut stream, MAX_REQUEST_BYTES)).await??;
    Ok((stream, request))
}

async fn respond(stream: UnixStream, request: &[u8], me: Identity, session: &Session) -> io::Result<()> {
    let reply = match serde_json::from_slice(request) {
        Ok(request) => answer(request, me, session).await,
        Err(error) => Reply::usage(format_args!("invalid request: {error}")),
    };
    let sent = timeout(FRAME_TIME, write_frame(stream, reply.to_json().into_bytes())).await;
    session.delivered(&reply);
    sent?
}

async fn answer(request: Request, me: Identity, session: &Session) -> Reply {
    let Request { to, command, timeout_ms } = request;
    if to != me {
        return Reply::usage(format_args!(
            "this data directory belongs to ATM {} at {}, not to ATM {} at {}: nothing was done",
            me.id, me.listen, to.id, to.listen
        ));
    }
    let timeout = Timeout::nearest(Duration::from_millis(timeout_ms));
    match command.parse() {
        Ok(command) => session.execute(command, timeout).await,
        Err(error) => Reply::usage(error),
    }
}
