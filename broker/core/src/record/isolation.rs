//! What a consumer does with the batches of transactions. The HTTP API and our own client use it.

use std::collections::HashSet;
use std::str::FromStr;

use super::control::ControlBatch;
use super::position::Offset;
use super::run::Batch;

/// A consumer's `isolation.level`, with its number in Kafka's protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub enum Isolation {
    /// It reads all records below the high watermark.
    ReadUncommitted = 0,
    /// It stops at the last stable offset, and drops the records of aborted transactions.
    ReadCommitted = 1,
}

impl Isolation {
    /// Reads the number in a request.
    pub const fn from_wire(level: i8) -> Self {
        if level == 0 { Self::ReadUncommitted } else { Self::ReadCommitted }
    }
}

impl FromStr for Isolation {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text.trim().to_ascii_lowercase().replace('-', "_").as_str() {
            "read_committed" => Ok(Self::ReadCommitted),
            "read_uncommitted" => Ok(Self::ReadUncommitted),
            _ => Err("invalid isolation level: use read_committed or read_uncommitted".to_owned()),
        }
    }
}

/// Tells which batches of one fetch have records for the application.
#[derive(Debug)]
pub struct Visibility {
    /// The aborted transactions that have not begun yet, the next one last.
    ahead: Vec<(Offset, i64)>,
    aborted: HashSet<i64>,
}

impl Visibility {
    /// Takes the first offset and the producer id of each aborted transaction that the fetch lists.
    pub fn new(aborted: impl IntoIterator<Item = (Offset, i64)>) -> Self {
        let mut ahead: Vec<_> = aborted.into_iter().collect();
        ahead.sort_unstable_by(|one, other| other.cmp(one));
        Self { ahead, aborted: HashSet::new() }
    }

    /// Whether a batch is neither a marker nor aborted. Pass all batches of the fetch, in order.
    pub fn shows(&mut self, batch: &Batch) -> bool {
        while let Some((_, producer)) = self.ahead.pop_if(|(first, _)| *first < batch.end_offset()) {
            self.aborted.insert(producer);
        }
        let header = batch.header();
        if ControlBatch::decode(batch.bytes()).is_some_and(|marker| !marker.commit) {
            self.aborted.remove(&header.producer_id);
        }
        !(header.is_control() || header.is_transactional() && self.aborted.contains(&header.producer_id))
    }
}
