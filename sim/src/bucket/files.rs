//! Remembers who has written each file, and checks each PUT, each DELETE and each drop from a disk (X30, X32, X33).

use std::collections::BTreeMap;
use std::sync::Arc;

use broker_bucket::testing::MemoryStore;
use broker_core::partition::{ObjectName, TimelineId};
use broker_core::record::Offset;
use bytes::Bytes;
use raft_core::GroupId;

use super::history::Sign;
use super::marks::Mark;
use super::plan::STEP_MS;
use super::process::BrokerId;
use super::state::State;
use crate::invariant::Invariant;

/// How long a look at an object is fresh enough for a drop, with the tuning of any plan.
const FRESH_MS: i64 = 15_000 + STEP_MS;

#[derive(Default)]
pub(super) struct Bucket {
    pub(super) store: Arc<MemoryStore>,
    /// The history that has written each file, and when.
    pub(super) writers: BTreeMap<String, (usize, i64)>,
    removed_ms: BTreeMap<String, i64>,
}

impl Bucket {
    pub(super) fn copy(&self) -> Self {
        let copy = Self { writers: self.writers.clone(), ..Self::default() };
        *copy.store.objects() = self.store.objects().clone();
        copy
    }

    pub(super) fn remove(&mut self, key: &str, now_ms: i64) {
        self.store.objects().remove(key);
        self.writers.remove(key);
        self.removed_ms.insert(key.to_owned(), now_ms);
    }

    /// The greatest tick among the heads of a broker in a timeline.
    pub(super) fn tick_of(&self, timeline: TimelineId, broker: usize) -> u64 {
        let tick = |key: &String| {
            let name = Key::parse(key).filter(|it| it.timeline == timeline && it.folder == "heads")?.name;
            name.strip_prefix(&format!("broker-{broker}-"))?.split('-').nth(2)?.parse().ok()
        };
        self.writers.keys().filter_map(tick).max().unwrap_or(0)
    }
}

/// The parts of a key within the folder of a timeline.
#[derive(Clone, Copy)]
pub(super) struct Key<'a> {
    pub(super) timeline: TimelineId,
    pub(super) folder: &'a str,
    pub(super) name: &'a str,
}

impl<'a> Key<'a> {
    pub(super) fn parse(key: &'a str) -> Option<Self> {
        let (_, within_cluster) = key.split_once('/')?;
        let (timeline, within) = match within_cluster.strip_prefix("timelines/") {
            Some(rest) => rest.split_once('/').and_then(|(id, within)| Some((id.parse().ok()?, within)))?,
            None => (TimelineId::FIRST, within_cluster),
        };
        within.split_once('/').map(|(folder, name)| Self { timeline, folder, name })
    }

    /// The partition and the name of an object with records.
    pub(super) fn object(self) -> Option<(GroupId, ObjectName)> {
        let (group, name) = self.name.split_once('/').filter(|_| self.folder == "partitions")?;
        Some((group.parse().ok()?, ObjectName::parse(name, self.timeline)?))
    }
}

impl State {
    pub(super) fn put(&mut self, bucket: usize, by: BrokerId, key: &str, content: Bytes) {
        self.events.push(format!("{by} PUT {key} in bucket {bucket}"));
        let is_replaced = self.buckets[bucket].store.objects().get(key).is_some_and(|old| *old != content);
        if let Some(parts) = self.guarded(key) {
            self.check_timeline(by, key, parts);
            if is_replaced {
                self.check_writer(bucket, by, key, parts);
            }
        }
        if let Some(Key { folder: "state", timeline, .. }) = Key::parse(key) {
            self.histories[by.history].timelines.insert(timeline);
        }

        self.buckets[bucket].store.objects().insert(key.to_owned(), content);
        self.buckets[bucket].writers.insert(key.to_owned(), (by.history, self.now_ms));
    }

    pub(super) fn delete(&mut self, bucket: usize, by: BrokerId, key: &str) {
        self.events.push(format!("{by} DELETE {key} in bucket {bucket}"));
        if let Some(parts) = self.guarded(key).filter(|_| self.buckets[bucket].writers.contains_key(key)) {
            match parts.object().filter(|_| self.pruned.contains(&parts.timeline)) {
                Some(object) => self.check_heir(bucket, by, key, object),
                None => {
                    self.check_timeline(by, key, parts);
                    self.check_writer(bucket, by, key, parts);
                }
            }
            if let Some((group, name)) = parts.object() {
                self.check_undo_window(by, key, group, name);
            }
        }
        self.buckets[bucket].remove(key, self.now_ms);
    }

    fn guarded<'a>(&self, key: &'a str) -> Option<Key<'a>> {
        Key::parse(key)
            .filter(|it| matches!(it.folder, "state" | "partitions") && !self.blurred.contains(&it.timeline))
    }

    /// An object of a pruned timeline stays while another history needs it. Only a list reveals a copy that has started
    /// after the prune, and only once that copy has written its own timeline.
    fn check_heir(&mut self, bucket: usize, by: BrokerId, key: &str, object: (GroupId, ObjectName)) {
        let is_known = |timeline: TimelineId| {
            let description = format!("/{timeline}/timeline.json");
            let mut files = self.buckets[bucket].writers.iter();
            files.any(|(key, (_, ms))| key.ends_with(&description) && self.now_ms - ms > FRESH_MS)
        };
        let own = self.histories[by.history].cluster.timeline;
        let user = self.histories.iter().enumerate().position(|(number, other)| {
            let timeline = other.cluster.timeline;
            let is_named = other.named_ms.get(&object).is_some_and(|ms| self.now_ms - ms <= STEP_MS);
            let is_visible = number < by.history || self.omission.is_none();
            is_named && is_visible && timeline != own && other.begun.contains(&timeline) && is_known(timeline)
        });
        if let Some(user) = user {
            self.violate(
                Invariant::X30,
                format!("{by} deletes {key}, which history {user} has inherited too"),
            );
        }
    }

    /// A history changes only timelines that it has begun, or in which it has started without a sign.
    fn check_timeline(&mut self, by: BrokerId, key: &str, parts: Key<'_>) {
        let history = &self.histories[by.history];
        let is_own = match history.origin {
            None if parts.timeline == TimelineId::FIRST => true,
            Some((Sign::None, first)) if parts.timeline == first => true,
            _ => history.begun.contains(&parts.timeline),
        };
        if !is_own {
            self.violate(Invariant::X30, format!("{by} changes {key}, which is in another timeline"));
        }
    }

    /// Within its timelines, a history spares whatever another history has added after the two have parted.
    fn check_writer(&mut self, bucket: usize, by: BrokerId, key: &str, parts: Key<'_>) {
        let Some((writer, written_ms)) = self.buckets[bucket].writers.get(key).copied() else { return };
        let is_past = self.histories[by.history].ancestors.get(&writer).is_some_and(|ms| written_ms <= *ms);
        let is_foreign = match parts.object() {
            Some((group, name)) => {
                let last = Offset::new(name.to.as_i64() - 1);
                let record =
                    |history: usize| self.histories[history].partitions.get(&group)?.ledger.content(last);
                record(writer) != record(by.history)
            }
            None => parts.folder == "state",
        };

        if writer != by.history && !is_past && is_foreign {
            self.violate(
                Invariant::X30,
                format!("{by} deletes or replaces {key}, which history {writer} has written"),
            );
        }
    }

    /// A process that starts with a wrong clock may shorten the window by as much. The window of a deleted topic follows the
    /// wall clock of the catalogs.
    fn check_undo_window(&mut self, by: BrokerId, key: &str, group: GroupId, name: ObjectName) {
        let history = &self.histories[by.history];
        let Some(named_ms) = history.named_ms.get(&(group, name)) else { return };
        let is_deleted = history.partitions.get(&group).is_some_and(|it| it.deleted_ms.is_some());
        if is_deleted && !self.were_clocks_right() {
            return;
        }

        let age_ms = self.now_ms - named_ms;
        let error_ms = self.start_errors_ms.end() - self.start_errors_ms.start();
        if age_ms <= STEP_MS || age_ms + error_ms < self.plan.keep.undo_ms as i64 {
            self.violate(
                Invariant::X33,
                format!("{by} deletes {key}, which its table named {age_ms} ms ago"),
            );
        }
        self.marks.hit(Mark::GarbageDeleted);
    }

    /// A disk has dropped the records in these objects. `buckets` are those in which the running brokers have their sessions.
    pub(super) fn check_drop(&mut self, by: BrokerId, keys: &[String], buckets: &[usize]) {
        for (key, number) in keys.iter().flat_map(|key| buckets.iter().map(move |number| (key, *number))) {
            let bucket = &self.buckets[number];
            let was_there = bucket.removed_ms.get(key).is_some_and(|ms| self.now_ms - ms <= FRESH_MS);
            if !bucket.writers.contains_key(key) && !was_there {
                self.violate(
                    Invariant::X32,
                    format!("{by} drops the records in {key}, which bucket {number} lacks"),
                );
            }
        }
        self.marks.hit_if(!keys.is_empty(), Mark::Dropped);
    }
}
