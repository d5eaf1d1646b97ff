//! Heads: small files that show how far each broker has come in a timeline. The name of a head describes the round, so one list
//! reads the heads of all brokers. The content repeats the newest listed head of each broker.

use std::collections::BTreeMap;
use std::fmt;

use crate::folder::ClusterFolder;
use crate::store::StoreError;

/// The most bytes that are read of a head. That is enough for the heads of thousands of brokers.
const HEAD_BYTES_MAX: u64 = 1 << 20;
const FIRST_LINE: &str = "A broker has written this timeline up to here, after it has listed these heads:";

/// The latest round of one process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Head {
    pub(crate) broker: u64,
    pub(crate) disk: u128,
    /// A random number that the process draws at its start.
    pub(crate) run: u64,
    pub(crate) tick: u64,
    /// The broker's wall clock, in milliseconds since 1970.
    pub(crate) time_ms: i64,
    /// The time until its next head.
    pub(crate) period_ms: u64,
    /// Whether the round has written a state file with this tick in its name.
    pub(crate) has_file: bool,
}

impl Head {
    fn parse(name: &str) -> Option<Self> {
        let fields: Vec<&str> = name.split('-').collect();
        let ["broker", broker, disk, run, tick, time, period, kind] = fields[..] else { return None };

        let head = Self {
            broker: broker.parse().ok()?,
            disk: u128::from_str_radix(disk, 16).ok()?,
            run: u64::from_str_radix(run, 16).ok()?,
            tick: tick.parse().ok().filter(|tick| *tick < u64::MAX / 2)?,
            time_ms: time.parse().ok()?,
            period_ms: period.parse().ok()?,
            has_file: kind == "state",
        };
        Some(head).filter(|head| head.to_string() == name)
    }
}

impl fmt::Display for Head {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { broker, disk, run, tick, time_ms, period_ms, has_file } = self;
        let kind = if *has_file { "state" } else { "claim" };
        write!(f, "broker-{broker}-{disk:x}-{run:x}-{tick}-{}-{period_ms}-{kind}", time_ms.max(&0))
    }
}

impl ClusterFolder {
    pub(crate) fn head_key(&self, head: &Head) -> String {
        format!("{}{head}", self.heads_folder())
    }

    pub(crate) async fn heads(&self) -> Result<Vec<Head>, StoreError> {
        let listed = self.store.list(&self.heads_folder()).await?;
        Ok(listed.iter().filter_map(|file| Head::parse(&file.name)).collect())
    }

    pub(crate) async fn write_head(&self, head: &Head, listed: &[Head]) -> Result<(), StoreError> {
        // Old heads pile up in a bucket that refuses deletions.
        let mut listed = listed.to_vec();
        listed.sort_by_key(|other| other.tick);
        let newest: BTreeMap<u64, Head> = listed.into_iter().map(|other| (other.broker, other)).collect();

        let names: String = newest.values().map(|other| format!("{other}\n")).collect();
        self.store.put(&self.head_key(head), vec![format!("{FIRST_LINE}\n{names}").into()]).await
    }

    /// Whether a GET of a range within a head returns the bytes that were written.
    pub(crate) async fn serves_range_of(&self, head: &Head) -> Result<bool, StoreError> {
        Ok(self.store.get(&self.head_key(head), 1..4).await? == FIRST_LINE[1..4])
    }

    /// The heads that the writer of this head had listed.
    pub(crate) async fn listed_by(&self, head: &Head) -> Result<Vec<Head>, StoreError> {
        let text = self.store.get(&self.head_key(head), 0..HEAD_BYTES_MAX).await?;
        Ok(String::from_utf8_lossy(&text).lines().filter_map(Head::parse).collect())
    }
}
