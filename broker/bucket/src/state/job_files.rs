//! Keeps the large states of share groups out of the state files.
//!
//! A *job file* contains the large states of one partition, and the following state files contain only the changes
//! since. A state file refers only to its broker's latest job file of the partition, and only within the same hour. So
//! the names alone show which job files are still needed.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use broker_core::share::{QueueChanges, QueueState};
use bytes::Bytes;
use raft_core::GroupId;
use serde::{Deserialize, Serialize};
use tokio::task::spawn_blocking;

use super::files::{FILE_BYTES_MAX, Stamp, StateFile, Writer};
use crate::folder::ClusterFolder;
use crate::object::ReadError;
use crate::store::{Listed, StoreError};

/// The first byte of a job file.
const FORMAT: u8 = 1;
/// A state of up to this size stays in the state file, where its JSON is about five times as large.
const INLINE_BYTES_MAX: usize = 32 << 10;
/// A state file contains at most one changed run for this many bytes of the state. Beyond that, a new job file is
/// cheaper.
const BYTES_PER_CHANGE: usize = 512;

/// States by the names of their share groups.
type States = BTreeMap<String, QueueState>;

/// The state of a share group in a state file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(untagged)]
pub enum StoredQueue {
    /// The state itself.
    Whole(QueueState),
    /// What has changed since the state in a job file.
    Changed {
        /// The name of a job file.
        file: String,
        /// The size of that file.
        bytes: u64,
        /// What has changed since.
        changes: QueueChanges,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct JobFile {
    broker: u64,
    group: GroupId,
    /// The tick and the time of the first state file that refers to this file.
    tick: u64,
    time_ms: i64,
    crc: u32,
}

impl JobFile {
    fn parse(name: &str) -> Option<Self> {
        let fields: Vec<&str> = name.strip_suffix(".bin")?.split('-').collect();
        let [time, "jobs", broker, tick, group, crc] = fields[..] else { return None };

        let file = Self {
            broker: broker.parse().ok()?,
            group: group.parse().ok()?,
            tick: tick.parse().ok()?,
            time_ms: time.parse().ok()?,
            crc: u32::from_str_radix(crc, 16).ok()?,
        };
        Some(file).filter(|file| file.to_string() == name)
    }

    fn hour(&self) -> i64 {
        Stamp { tick: Some(self.tick), time_ms: self.time_ms }.hour()
    }

    /// The listed job files that are no longer needed once the `expired` state files are deleted.
    ///
    /// A list may omit a state file. So a job file to which no listed file refers is deleted only once a later state
    /// file has become too old in any case. `last_outdated` is the tick of the latest such file.
    pub(crate) fn unneeded(
        listed: &[Listed],
        files: &[StateFile],
        expired: &[StateFile],
        last_outdated: Option<u64>,
    ) -> Vec<Self> {
        let jobs: BTreeSet<Self> = listed.iter().filter_map(|it| Self::parse(&it.name)).collect();
        let expired: BTreeSet<&StateFile> = expired.iter().collect();
        let mut by_hour = BTreeMap::<_, Vec<&StateFile>>::new();
        for file in files {
            by_hour.entry((file.writer, file.stamp.hour())).or_default().push(file);
        }

        let is_unneeded = |job: &&Self| {
            let next =
                jobs.range(**job..).nth(1).filter(|it| (it.broker, it.group) == (job.broker, job.group));
            let ticks = job.tick..next.map_or(u64::MAX, |next| next.tick);
            let of_hour = by_hour.get(&(Writer::Broker(job.broker), job.hour())).into_iter().flatten();
            let mut users =
                of_hour.filter(|it| it.stamp.tick.is_some_and(|tick| ticks.contains(&tick))).peekable();

            match users.peek() {
                Some(_) => users.all(|file| expired.contains(file)),
                None => Some(job.tick) < last_outdated,
            }
        };
        jobs.iter().filter(is_unneeded).copied().collect()
    }
}

impl fmt::Display for JobFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { broker, group, tick, time_ms, crc } = self;
        write!(f, "{time_ms}-jobs-{broker}-{tick}-{group}-{crc:08x}.bin")
    }
}

/// The latest job file of each partition that a broker leads.
#[derive(Debug, Default)]
pub(crate) struct JobFiles(BTreeMap<GroupId, Written>);

#[derive(Debug)]
struct Written {
    file: JobFile,
    bytes: u64,
    states: States,
}

impl JobFiles {
    /// Forgets the files of all other partitions.
    pub(crate) fn retain(&mut self, is_led: impl Fn(&GroupId) -> bool) {
        self.0.retain(|group, _| is_led(group));
    }

    /// The states of a partition, in the form for the state file with this stamp. Writes a job file if that is needed.
    pub(crate) async fn store(
        &mut self,
        folder: &ClusterFolder,
        (broker, stamp): (u64, Stamp),
        group: GroupId,
        states: States,
    ) -> Result<BTreeMap<String, StoredQueue>, StoreError> {
        // A file whose PUT fails may still appear, and then counts as the latest. So a failure forgets the earlier
        // file.
        let earlier = self.0.remove(&group).filter(|it| it.file.hour() == stamp.hour());
        let (large, small): (States, States) =
            states.into_iter().partition(|(_, state)| state.bytes() > INLINE_BYTES_MAX);
        let mut stored: BTreeMap<_, _> =
            small.into_iter().map(|(name, it)| (name, StoredQueue::Whole(it))).collect();
        if large.is_empty() {
            return Ok(stored);
        }

        let current = large.clone();
        let reused = off_thread(move || earlier.and_then(|it| Some((it.changes_to(&current)?, it)))).await?;
        let (changes, written) = match reused {
            Some(reused) => reused,
            None => {
                let changes = large.values().map(QueueChanges::none).collect();
                (changes, folder.write_jobs((broker, stamp), group, large).await?)
            }
        };

        for (name, changes) in written.states.keys().zip(changes) {
            let file = written.file.to_string();
            stored.insert(name.clone(), StoredQueue::Changed { file, bytes: written.bytes, changes });
        }
        self.0.insert(group, written);
        Ok(stored)
    }
}

impl Written {
    /// The changes of each state, in their order. `None` if the states need a new file.
    fn changes_to(&self, current: &States) -> Option<Vec<QueueChanges>> {
        if !current.keys().eq(self.states.keys()) {
            return None;
        }
        let pairs = current.values().zip(self.states.values());
        pairs.map(|(state, earlier)| state.changes_since(earlier, state.bytes() / BYTES_PER_CHANGE)).collect()
    }
}

impl ClusterFolder {
    pub(crate) fn job_key(&self, file: &JobFile) -> String {
        format!("{}{file}", self.states())
    }

    async fn write_jobs(
        &self,
        (broker, stamp): (u64, Stamp),
        group: GroupId,
        states: States,
    ) -> Result<Written, StoreError> {
        let shared = states.clone();
        let (parts, crc) = off_thread(move || encode(&shared)).await?;

        let file = JobFile { broker, group, tick: stamp.tick.unwrap_or(0), time_ms: stamp.time_ms, crc };
        let bytes = parts.iter().map(|part| part.len() as u64).sum();
        self.store.put(&self.job_key(&file), parts).await?;
        Ok(Written { file, bytes, states })
    }

    /// Makes the state of a share group [whole](StoredQueue::Whole).
    pub(crate) async fn complete_queue(&self, name: &str, stored: &mut StoredQueue) -> Result<(), ReadError> {
        let StoredQueue::Changed { file, bytes, changes } = &*stored else { return Ok(()) };
        let key = format!("{}{file}", self.states());
        let damaged = |why: &str| ReadError::Damaged { key: key.clone(), why: why.to_owned() };
        let file = JobFile::parse(file).ok_or_else(|| damaged("that is not the name of a job file"))?;

        let content = match self.get(&key, 0..FILE_BYTES_MAX.min(*bytes)).await {
            Err(error) if error.is_absent() => return Err(damaged("it is missing")),
            content => content?,
        };
        if content.is_empty() || crc32c::crc32c(&content) != file.crc {
            return Err(damaged("it has a wrong CRC"));
        }

        let earlier = decode(&content, name).ok_or_else(|| ReadError::Newer { key: key.clone() })?;
        *stored = StoredQueue::Whole(earlier.with(changes));
        Ok(())
    }
}

/// The parts of a job file, and its CRC. After the format comes a postcard map from names to the bytes of states.
fn encode(states: &States) -> (Vec<Bytes>, u32) {
    // Numbers and texts are written into growing vectors, which cannot fail.
    let mut parts = vec![Bytes::from(postcard::to_allocvec(&(FORMAT, states.len())).unwrap_or_default())];
    for (name, state) in states {
        let bytes = state.to_bytes();
        parts.push(postcard::to_allocvec(&(name, bytes.len())).unwrap_or_default().into());
        parts.push(bytes.into());
    }

    let crc = parts.iter().fold(0, |crc, part| crc32c::crc32c_append(crc, part));
    (parts, crc)
}

fn decode(content: &[u8], name: &str) -> Option<QueueState> {
    let states: BTreeMap<&str, &[u8]> = postcard::from_bytes(content.strip_prefix(&[FORMAT])?).ok()?;
    QueueState::from_bytes(states.get(name)?)
}

/// Runs work that may decode or copy millions of runs.
async fn off_thread<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Result<T, StoreError> {
    spawn_blocking(work).await.map_err(|why| StoreError::Unavailable(why.to_string()))
}

#[cfg(test)]
mod tests;
