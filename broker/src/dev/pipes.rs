//! Messages between the supervisor and a node, over the node's standard input and output.
//!
//! Only these two processes have the pipes, so no other program can give orders to a node or the supervisor. A message is
//! a line of JSON. Both ends have a queue: what does not fit is dropped, and neither end ever waits for the other.

use std::io;
use std::os::fd::OwnedFd;

use flotilla_ops::task;
use manager::admin::dev::{DevAnswer, DevRequest};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncBufRead, AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::unix::pipe;
use tokio::sync::mpsc;

/// The longest line, in bytes. The rest of a longer one is dropped.
const MAX_LINE: usize = 4096;
/// The most messages that wait at one end.
const MAX_WAITING: usize = 64;

/// What the supervisor tells a node. When the pipe closes, the node stops.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Order {
    /// Lose all messages from and to other nodes.
    Cut,
    /// Lose none any more.
    Heal,
    /// The answer to the [`Report::Asks`] with this number.
    Answer(u64, DevAnswer),
}

/// What a node tells the supervisor.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Report {
    /// The process runs, and will end with its parent.
    Begun,
    /// The node listens on its ports.
    Listening,
    /// The node serves its clients.
    Serving,
    /// Also, a broker is connected to all other brokers, and has created the initial topics.
    Ready,
    /// The node has carried out an [`Order::Cut`] or an [`Order::Heal`].
    Rewired,
    /// An HTTP client of a manager asks for this. The manager numbers its requests.
    Asks(u64, DevRequest),
}

/// Sends messages until the returned sender is dropped. Then it closes the pipe.
pub(super) fn write_to<T: Serialize + Send + 'static>(pipe: OwnedFd) -> io::Result<mpsc::Sender<T>> {
    let mut pipe = pipe::Sender::from_owned_fd(pipe)?;
    let (sender, mut messages) = mpsc::channel(MAX_WAITING);
    task::spawn("pipe writer", async move {
        while let Some(message) = messages.recv().await {
            let Ok(mut line) = serde_json::to_vec(&message) else { continue };
            line.push(b'\n');
            if pipe.write_all(&line).await.is_err() {
                return;
            }
        }
    });
    Ok(sender)
}

/// Receives messages until the pipe closes. Ignores other lines.
pub(super) fn read_from<T: DeserializeOwned + Send + 'static>(
    pipe: OwnedFd,
) -> io::Result<mpsc::Receiver<T>> {
    let mut lines = lines(pipe)?;
    let (sender, messages) = mpsc::channel(MAX_WAITING);
    task::spawn("pipe reader", async move {
        while let Some(line) = next_line(&mut lines).await {
            if let Ok(message) = serde_json::from_str(&line)
                && sender.send(message).await.is_err()
            {
                return;
            }
        }
    });
    Ok(messages)
}

/// The lines that come out of a pipe, for [`next_line`].
pub(super) fn lines(pipe: OwnedFd) -> io::Result<BufReader<pipe::Receiver>> {
    Ok(BufReader::new(pipe::Receiver::from_owned_fd(pipe)?))
}

/// The next line, or `None` at the end.
pub(super) async fn next_line(reader: &mut (impl AsyncBufRead + Unpin)) -> Option<String> {
    let mut line = Vec::new();
    loop {
        let bytes = reader.fill_buf().await.unwrap_or_default();
        if bytes.is_empty() {
            return (!line.is_empty()).then(|| String::from_utf8_lossy(&line).into_owned());
        }
        let end = bytes.iter().position(|byte| *byte == b'\n');
        let part = &bytes[..end.unwrap_or(bytes.len())];
        line.extend_from_slice(&part[..part.len().min(MAX_LINE - line.len())]);
        let used = part.len() + usize::from(end.is_some());
        reader.consume(used);
        if end.is_some() {
            return Some(String::from_utf8_lossy(&line).into_owned());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn long_lines_are_cut_and_the_next_one_is_whole() {
        let long = "x".repeat(3 * MAX_LINE);
        let text = format!("first\n\n{long}\nnext\nunfinished");
        // A small buffer, so that lines come in parts.
        let mut reader = BufReader::with_capacity(7, text.as_bytes());
        let mut seen = Vec::new();
        while let Some(line) = next_line(&mut reader).await {
            seen.push(line);
        }
        assert_eq!(seen, ["first", "", &long[..MAX_LINE], "next", "unfinished"]);
    }

    #[tokio::test]
    async fn messages_arrive_in_order_until_the_sender_is_dropped() {
        let (output, input) = std::io::pipe().expect("a pipe");
        let sender = write_to(input.into()).expect("its writer");
        let mut received = read_from::<Order>(output.into()).expect("its reader");
        let orders =
            [Order::Cut, Order::Answer(7, DevAnswer::Done("line 1\nline 2".to_owned())), Order::Heal];
        for order in &orders {
            sender.send(order.clone()).await.expect("the pipe is open");
        }
        drop(sender);
        for order in orders {
            assert_eq!(received.recv().await, Some(order));
        }
        assert_eq!(received.recv().await, None);
    }
}
