//! The client: `exec` sends one command and waits for its reply.

use std::io;
use std::path::Path;
use std::time::Duration;

use tokio::net::UnixStream;
use tokio::time;

use super::{FRAME_TIME, Identity, MAX_REPLY_BYTES, Request, read_frame, socket_path, write_frame};
use crate::command::{Command, history_of};
use crate::reply::{RefusedBy, Reply};
use crate::timeout::Timeout;

/// How long past the command's timeout to wait for the reply.
const GRACE: Duration = Duration::from_secs(5);

/// Sends a command to the ATM that runs on the data directory, and returns its reply within `timeout` plus 15 seconds.
///
/// The ATM executes a command only when it has all of it. If sending fails, nothing was done. If the reply does not
/// come, the outcome is unknown.
pub async fn hand_over(to: Identity, data: &Path, command: &Command, timeout: Timeout) -> Reply {
    let stream = match time::timeout(FRAME_TIME, UnixStream::connect(socket_path(data))).await {
        Ok(Ok(stream)) => stream,
        Ok(Err(error)) => return not_reached(to, data, &error),
        Err(_) => return not_reached(to, data, &io::ErrorKind::TimedOut.into()),
    };
    let (reader, writer) = stream.into_split();
    let timeout_ms = u64::try_from(timeout.duration().as_millis()).unwrap_or(u64::MAX);
    let request = Request { to, command: command.to_string(), timeout_ms };
    // This cannot fail: a request has only text keys.
    let frame = serde_json::to_vec(&request).unwrap_or_default();
    // The line end is sent last, and the ATM waits for it. So if this fails, nothing was done.
    match time::timeout(FRAME_TIME, write_frame(writer, frame)).await {
        Ok(Ok(())) => {}
        Ok(Err(error)) => return not_reached(to, data, &error),
        Err(_) => return not_reached(to, data, &io::ErrorKind::TimedOut.into()),
    }
    match time::timeout(timeout.duration() + GRACE, read_frame(reader, MAX_REPLY_BYTES)).await {
        Ok(Ok(frame)) => serde_json::from_slice(&frame)
            .unwrap_or_else(|error| silence(to, command, &format!("its reply cannot be read: {error}"))),
        Ok(Err(error)) => silence(to, command, &error.to_string()),
        Err(_) => silence(to, command, &format!("no reply within {:?}", timeout.duration() + GRACE)),
    }
}

fn not_reached(to: Identity, data: &Path, error: &io::Error) -> Reply {
    let absent = matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::ConnectionRefused);
    let cause = if absent { String::new() } else { format!(" ({error})") };
    Reply::refused(
        RefusedBy::Atm,
        format_args!(
            "no ATM is running at {} with its data in {}{cause}: nothing was done",
            to.listen,
            data.display()
        ),
    )
}

fn silence(to: Identity, command: &Command, why: &str) -> Reply {
    let hint = match command {
        Command::Operate(operation) => {
            format!(
                "start the ATM again: it will show how to repeat the operation safely; \"{}\" shows whether it was done",
                history_of(operation.account())
            )
        }
        Command::Retry(_) => "repeat the retry: the operation takes effect at most once".to_owned(),
        _ => "repeat the command: it moves no money".to_owned(),
    };
    Reply::Unknown {
        sentence: format!("unknown outcome: no reply from the ATM at {}: {why}", to.listen),
        ticket: None,
        hint,
    }
}

#[cfg(test)]
mod tests {
    use raft_core::NodeId;
    use tokio::net::UnixListener;

    use super::*;

    fn me() -> Identity {
        Identity { id: NodeId::new(1), listen: ([127, 0, 0, 1], 6001).into() }
    }

    fn short() -> Timeout {
        "20ms".parse().unwrap()
    }

    #[tokio::test]
    async fn without_a_running_atm_nothing_is_done() {
        let data = tempfile::tempdir().unwrap();
        let absent = hand_over(me(), data.path(), &Command::Status, short()).await;
        // A killed ATM leaves its socket behind.
        drop(UnixListener::bind(socket_path(data.path())).unwrap());
        let left_behind = hand_over(me(), data.path(), &Command::Status, short()).await;
        for reply in [absent, left_behind] {
            assert!(reply.to_string().starts_with("no ATM is running at 127.0.0.1:6001"), "{reply}");
            assert_eq!(reply.exit_code(), 1);
        }
    }

    #[tokio::test]
    async fn the_outcome_is_unknown_when_the_atm_dies_before_it_replies() {
        let data = tempfile::tempdir().unwrap();
        let listener = UnixListener::bind(socket_path(data.path())).unwrap();
        let server = tokio::spawn(async move {
            let (mut stream, _) = listener.accept().await.unwrap();
            read_frame(&mut stream, 4096).await.unwrap()
        });
        let command: Command = "deposit alice 50".parse().unwrap();
        let reply = hand_over(me(), data.path(), &command, short()).await;
        assert!(reply.to_string().starts_with("unknown outcome: "), "{reply}");
        assert_eq!(reply.exit_code(), 3);
        assert!(reply.hint().unwrap_or_default().contains("history alice"));
        let request: Request = serde_json::from_slice(&server.await.unwrap()).unwrap();
        assert_eq!(request, Request { to: me(), command: "deposit alice 50.00".into(), timeout_ms: 20 });
    }
}
