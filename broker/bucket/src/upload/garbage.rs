//! Keeps the objects that no row needs for the undo window, and then deletes them.
//!
//! The window can outlast many leaders. So a sweep lists new garbage in a small file beside the objects, a *manifest*, whose name
//! contains the time. Once the window has passed, the leader deletes the listed objects, and then the manifest.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use broker_core::partition::{ObjectId, ObjectName};
use futures_util::future::try_join_all;
use raft_core::GroupId;

use crate::folder::ClusterFolder;
use crate::moment::Moment;
use crate::store::StoreError;

const PREFIX: &str = "garbage-";
/// The most names in one manifest, and the most bytes that they take.
const NAMES_MAX: usize = 100_000;
const MANIFEST_BYTES_MAX: u64 = 128 * NAMES_MAX as u64;
const DELETES_AT_ONCE: usize = 8;

/// The name of a manifest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Manifest {
    time_ms: i64,
    epoch: i32,
    counter: u64,
}

impl Manifest {
    pub(super) fn new(id: ObjectId, now: Moment) -> Self {
        Self { time_ms: now.latest_ms().max(0), epoch: id.epoch.as_i32(), counter: id.counter }
    }

    pub(super) fn parse(name: &str) -> Option<Self> {
        let mut fields = name.strip_prefix(PREFIX)?.split('-');
        let time_ms = fields.next()?.parse().ok()?;
        let epoch = fields.next()?.parse().ok()?;
        let counter = fields.next()?.parse().ok()?;
        Some(Self { time_ms, epoch, counter }).filter(|manifest| manifest.to_string() == name)
    }
}

impl fmt::Display for Manifest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{PREFIX}{}-{}-{}", self.time_ms, self.epoch, self.counter)
    }
}

/// What one leader knows about the manifests of its partition.
#[derive(Debug, Default)]
pub(super) struct Manifests {
    /// The garbage that this leader has listed. A new leader lists all garbage again, and the earliest manifest counts.
    listed: BTreeSet<ObjectName>,
    /// When this leader first saw each manifest.
    seen: BTreeMap<Manifest, Moment>,
    /// When the content of the last state file was read.
    published: Option<Moment>,
}

impl Manifests {
    pub(super) fn published(&mut self, read: Moment) {
        self.published = Some(read);
    }

    /// Takes the result of a sweep. Returns the manifests that are due.
    pub(super) fn note(
        &mut self,
        garbage: &BTreeSet<ObjectName>,
        manifests: &[Manifest],
        undo_ms: u64,
        now: Moment,
    ) -> Vec<Manifest> {
        self.listed.retain(|name| garbage.contains(name) && !manifests.is_empty());
        self.seen = manifests
            .iter()
            .map(|manifest| (*manifest, self.seen.get(manifest).copied().unwrap_or(now)))
            .collect();

        // A restore must first have learnt from a state file that the log start has moved.
        let is_published = |seen: Moment| self.published.is_some_and(|read| read.steady_ms > seen.steady_ms);
        let due = self
            .seen
            .iter()
            .filter(|(manifest, seen)| age_ms(**manifest, **seen, now) >= undo_ms && is_published(**seen));
        due.map(|(manifest, _)| *manifest).collect()
    }

    pub(super) fn unlisted(&self, garbage: &BTreeSet<ObjectName>) -> Vec<ObjectName> {
        garbage.difference(&self.listed).copied().take(NAMES_MAX).collect()
    }

    pub(super) fn written(&mut self, manifest: Manifest, names: Vec<ObjectName>, now: Moment) {
        self.seen.insert(manifest, now);
        self.listed.extend(names);
    }

    pub(super) fn deleted(&mut self, manifest: Manifest) {
        self.seen.remove(&manifest);
    }

    /// The time until the next manifest is due.
    pub(super) fn next_due_ms(&self, undo_ms: u64, now: Moment) -> Option<u64> {
        self.seen.iter().map(|(manifest, seen)| undo_ms.saturating_sub(age_ms(*manifest, *seen, now))).min()
    }
}

/// A manifest from a clock that was ahead still ages while one leader watches it.
fn age_ms(manifest: Manifest, seen: Moment, now: Moment) -> u64 {
    now.since(seen).max(now.earliest_ms().saturating_sub(manifest.time_ms).max(0).unsigned_abs())
}

impl ClusterFolder {
    fn manifest_key(&self, group: GroupId, manifest: Manifest) -> String {
        format!("{}{manifest}", self.partition(group))
    }

    fn manifest_line(&self, name: &ObjectName) -> String {
        if name.timeline == self.timeline {
            format!("{name}\n")
        } else {
            format!("{}/{name}\n", name.timeline)
        }
    }

    fn parse_manifest_line(&self, line: &str) -> Option<ObjectName> {
        match line.split_once('/') {
            Some((timeline, name)) => ObjectName::parse(name, timeline.parse().ok()?),
            None => ObjectName::parse(line, self.timeline),
        }
    }

    pub(super) async fn write_manifest(
        &self,
        group: GroupId,
        manifest: Manifest,
        names: &[ObjectName],
    ) -> Result<(), StoreError> {
        let lines: String = names.iter().map(|name| self.manifest_line(name)).collect();
        self.store.put(&self.manifest_key(group, manifest), vec![lines.into()]).await
    }

    /// Deletes the objects in a manifest, and then the manifest. Only `garbage` is deleted, so a damaged manifest does no harm.
    pub(super) async fn delete_listed(
        &self,
        group: GroupId,
        manifest: Manifest,
        garbage: &mut BTreeSet<ObjectName>,
    ) -> Result<(), StoreError> {
        let key = self.manifest_key(group, manifest);
        let lines = match self.store.get(&key, 0..MANIFEST_BYTES_MAX).await {
            Err(StoreError::Absent) => return Ok(()),
            lines => lines?,
        };

        let lines = String::from_utf8_lossy(&lines);
        let names = lines.lines().filter_map(|line| self.parse_manifest_line(line));
        let keys: Vec<String> =
            names.filter(|name| garbage.remove(name)).map(|name| self.object(group, name)).collect();
        for part in keys.chunks(DELETES_AT_ONCE) {
            let deletes: Vec<_> = part.iter().map(|key| self.store.delete(key)).collect();
            try_join_all(deletes).await?;
        }
        self.store.delete(&key).await
    }
}
