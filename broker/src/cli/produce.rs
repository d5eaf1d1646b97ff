//! `broker produce`: sends lines as records.
//!
//! A thread reads the lines, so that the next batch fills while the last one is on its way. Memory holds at most eight
//! batches. A batch has up to 1 MB, or one longer line. The leader enforces the topic's `max.message.bytes`, which a producer
//! may not be authorized to read, so batches shrink when it refuses one as too large.

use std::collections::BTreeMap;
use std::io::{self, BufRead, BufReader, IsTerminal, Read, Write};
use std::mem::take;
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::thread::JoinHandle;

use broker_core::record::MAX_BATCH_BYTES;
use broker_core::record::builder::{MAX_BATCH_SIZE, NewRecord};
use broker_core::record::partitioner::partition_of;
use bytes::Bytes;
use flotilla_ops::input::is_utf16;
use flotilla_ops::note;
use flotilla_ops::table::count;
use kafka_protocol::ResponseError;
use serde_json::json;

use super::args::ProduceArgs;
use super::connect::{PATIENCE, find_topic, reason};
use super::failure::Failure;
use super::topic::max_message_bytes;
use crate::client::producer::{Outcome, Producer};
use crate::client::topic::{IfAbsent, Topic};

/// How many batches may wait to be sent.
const WAITING: usize = 4;

/// Sends all records. Returns when each is acknowledged.
pub(super) fn run(mut args: ProduceArgs, out: &mut impl Write) -> Result<(), Failure> {
    let topic = find_topic(&args.topic, IfAbsent::Create, &args.at)?;
    let partition = choose(&topic, args.key.as_deref(), args.partition)?;
    let mut producer = Producer::new(topic, PATIENCE);
    let (mut batches, reading) = read(take(&mut args.records), args.key.clone().map(Bytes::from));
    let (mut stored, mut most) = (0, usize::MAX);
    while let Some(mut unsent) = batches.next() {
        while !unsent.is_empty() {
            let length = fitting(&unsent, most);
            let deliveries = producer.send(BTreeMap::from([(partition, unsent[..length].to_vec())]));
            match deliveries.first().map(|delivery| delivery.outcome) {
                Some(Outcome::Acknowledged { .. }) => stored += unsent.drain(..length).len(),
                Some(Outcome::Refused(ResponseError::MessageTooLarge)) if length > 1 => {
                    most = size(&unsent[..length]) / 2;
                }
                Some(Outcome::Refused(why)) => return Err(refusal(why, producer.refusal(), stored, &args)),
                Some(Outcome::Unknown) | None => {
                    let what = format!(
                        "no leader has acknowledged the last {}: they may be stored or not",
                        records(length)
                    );
                    return Err(Failure::new(what).hint(stored_before(stored)));
                }
            }
        }
    }
    match reading.join() {
        Ok(Ok(())) => {}
        Ok(Err(ReadError::TooLong)) => {
            let message = format!("no topic accepts more than {MAX_BATCH_BYTES} bytes");
            return Err(refusal(ResponseError::MessageTooLarge, Some(&message), stored, &args));
        }
        Ok(Err(ReadError::Io(why))) => {
            return Err(
                Failure::new(format!("cannot read line {}: {why}", stored + 1)).hint(stored_before(stored))
            );
        }
        Err(_) => {
            return Err(Failure::new("the thread that reads the lines failed").hint(stored_before(stored)));
        }
    }
    if args.at.json {
        writeln!(out, "{}", json!({"topic": args.topic, "partition": partition, "records": stored}))?;
    } else {
        writeln!(out, "sent {} to {}, partition {partition}", records(stored), args.topic)?;
    }
    Ok(())
}

/// Why the line after the `stored` ones is not stored. `message` is that of the broker.
fn refusal(why: ResponseError, message: Option<&str>, stored: usize, args: &ProduceArgs) -> Failure {
    let (topic, line) = (&args.topic, stored + 1);
    let what = match why {
        ResponseError::MessageTooLarge => match max_message_bytes(topic, &args.at) {
            Some(limit) => format!(
                "line {line} is too long: topic '{topic}' has max.message.bytes={limit}, which includes the key and about 70 \
                 bytes of overhead"
            ),
            None => format!(
                "line {line} is too long for max.message.bytes of topic '{topic}': {}",
                reason(why, message)
            ),
        },
        // Without the right to write to any topic, the request for a producer id fails first.
        ResponseError::TopicAuthorizationFailed | ResponseError::ClusterAuthorizationFailed => {
            let user = args.at.user.as_ref().map_or("USER", |user| user.as_str());
            format!(
                "this user is not authorized to write to topic '{topic}'. An admin can give it the right: \
                 broker acl allow {user} write --topic {topic}"
            )
        }
        _ => format!("the brokers refuse a record for topic '{topic}': {}", reason(why, message)),
    };
    Failure::new(what).hint(stored_before(stored))
}

fn stored_before(stored: usize) -> String {
    format!("{} before it {} stored", records(stored), if stored == 1 { "is" } else { "are" })
}

/// How many of the first records fit into `most` bytes; at least one.
fn fitting(records: &[NewRecord], most: usize) -> usize {
    let mut sum = 0;
    let fits = |record: &&NewRecord| {
        sum += record.size();
        sum <= most
    };
    records.iter().take_while(fits).count().max(1)
}

fn records(number: usize) -> String {
    count(i32::try_from(number).unwrap_or(i32::MAX), "record")
}

/// The partition for all records.
fn choose(topic: &Topic, key: Option<&str>, partition: Option<i32>) -> Result<i32, Failure> {
    let partitions = topic.partitions().count() as u32;
    if partitions == 0 {
        return Err(Failure::new(format!("topic '{}' has no partitions", topic.name())));
    }
    match (partition, key) {
        (Some(partition), _) if topic.partitions().any(|known| known == partition) => Ok(partition),
        (Some(partition), _) => {
            Err(Failure::new(format!("topic '{}' has no partition {partition}", topic.name()))
                .hint(format!("choose one from 0 to {}", partitions - 1)))
        }
        (None, Some(key)) => Ok(partition_of(key.as_bytes(), partitions)),
        (None, None) => Ok((uuid::Uuid::new_v4().as_u128() % u128::from(partitions)) as i32),
    }
}

/// Batches of lines. Several small ones become a larger one.
struct Batches {
    lines: Receiver<Vec<NewRecord>>,
    next: Option<Vec<NewRecord>>,
}

impl Batches {
    fn next(&mut self) -> Option<Vec<NewRecord>> {
        let mut batch = self.next.take().or_else(|| self.lines.recv().ok())?;
        let mut size = size(&batch);
        while let Ok(more) = self.lines.try_recv() {
            size += self::size(&more);
            if size > MAX_BATCH_SIZE {
                self.next = Some(more);
                break;
            }
            batch.extend(more);
        }
        Some(batch)
    }
}

fn size(records: &[NewRecord]) -> usize {
    records.iter().map(NewRecord::size).sum()
}

/// Why the next line cannot be read.
#[derive(Debug, PartialEq, Eq)]
enum ReadError {
    /// No topic could accept it.
    TooLong,
    Io(String),
}

/// Warns if the first line shows that the input has bytes which are probably not meant for consumers.
fn warn_of_encoding(first: &[u8]) {
    if is_utf16(first) {
        note!(
            "Warning: the input looks like UTF-16, and is sent byte for byte. Convert it with: iconv -f UTF-16 -t UTF-8"
        );
    }
    if first.starts_with("\u{feff}".as_bytes()) {
        note!(
            "Warning: the input starts with a byte order mark (BOM), which becomes part of the first record."
        );
    }
    if first.ends_with(b"\r\n") {
        note!(
            "Warning: lines end with CRLF, and the records keep the carriage return. Remove it with: tr -d '\\r'"
        );
    }
}

/// Reads the records from the command line, or else from standard input.
fn read(records: Vec<String>, key: Option<Bytes>) -> (Batches, JoinHandle<Result<(), ReadError>>) {
    let (sender, lines) = sync_channel(WAITING);
    let reading = std::thread::spawn(move || {
        if !records.is_empty() {
            let text = records.into_iter().map(|record| record + "\n").collect::<String>();
            return split(text.as_bytes(), key.as_ref(), &sender);
        }
        if io::stdin().is_terminal() {
            note!("Each line becomes a record. Ctrl-D ends.");
        }
        split(io::stdin().lock(), key.as_ref(), &sender)
    });
    (Batches { lines, next: None }, reading)
}

/// Splits `input` into lines, and sends those that have arrived as a batch.
fn split(input: impl Read, key: Option<&Bytes>, to: &SyncSender<Vec<NewRecord>>) -> Result<(), ReadError> {
    let mut input = BufReader::with_capacity(1 << 16, input);
    let (mut batch, mut batch_size) = (Vec::new(), 0);
    for number in 1u64.. {
        let mut line = Vec::new();
        let read = (&mut input).take(MAX_BATCH_BYTES as u64 + 1).read_until(b'\n', &mut line);
        let is_end = read.map_err(|why| ReadError::Io(why.to_string()))? == 0;
        if number == 1 {
            warn_of_encoding(&line);
        }
        if line.last() == Some(&b'\n') {
            line.pop();
        }
        let record = NewRecord { key: key.cloned(), value: line.into() };
        let size = record.size();
        if record.value.len() > MAX_BATCH_BYTES {
            if !batch.is_empty() {
                let _ = to.send(batch);
            }
            return Err(ReadError::TooLong);
        }
        if is_end || batch_size + size > MAX_BATCH_SIZE {
            // If the receiver is gone, it has reported why.
            if !batch.is_empty() && to.send(take(&mut batch)).is_err() || is_end {
                return Ok(());
            }
            batch_size = 0;
        }
        batch.push(record);
        batch_size += size;
        if !input.buffer().contains(&b'\n') {
            if to.send(take(&mut batch)).is_err() {
                return Ok(());
            }
            batch_size = 0;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lines(input: &[u8]) -> (Vec<Vec<usize>>, Result<(), ReadError>) {
        let (sender, receiver) = sync_channel(100);
        let ended = split(input, None, &sender);
        drop(sender);
        let lengths = |batch: Vec<NewRecord>| batch.iter().map(|record| record.value.len()).collect();
        (receiver.iter().map(lengths).collect(), ended)
    }

    #[test]
    fn each_line_is_a_record() {
        assert_eq!(lines(b"one\n\nthree\r\nlast"), (vec![vec![3, 0, 6], vec![4]], Ok(())));
        assert_eq!(lines(b""), (vec![], Ok(())));
    }

    #[test]
    fn batches_and_lines_have_a_largest_size() {
        let (batches, ended) = lines(&b"twenty bytes of text\n".repeat(100_000));
        assert_eq!((batches.iter().map(Vec::len).sum::<usize>(), ended), (100_000, Ok(())));
        assert!(batches.iter().all(|batch| batch.len() * (20 + 28) <= MAX_BATCH_SIZE));

        let (batches, ended) = lines(&[&b"short\n"[..], &vec![b'x'; MAX_BATCH_BYTES + 1]].concat());
        assert_eq!(batches.concat(), [5]);
        assert_eq!(ended, Err(ReadError::TooLong));
    }
}
