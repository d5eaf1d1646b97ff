//! Deletes old state files, their job files, and the objects of deleted topics.
//!
//! Ages add up the steps from one state file to the next, and limit each step. So a clock that jumps ahead by a month makes the
//! files at most two hours older.

use std::collections::BTreeSet;

use raft_core::GroupId;

use super::files::{HOUR_MS, Stamp, StateFile};
use super::job_files::JobFile;
use super::lineage::Inheritance;
use crate::folder::ClusterFolder;
use crate::moment::Moment;
use crate::store::StoreError;

/// Up to this age all state files are kept, and up to that age the last file of each hour.
const ALL_MS: u64 = 24 * HOUR_MS;
const HOURLY_MS: u64 = 7 * 24 * HOUR_MS;
/// The longest step between two files that counts in full.
const STEP_MS_MAX: u64 = 2 * HOUR_MS;
/// How far a file may be ahead of the clock before it counts as a file from the future.
pub(crate) const CLOCK_SLACK_MS: i64 = 2 * 60 * 1000;
/// A file with this name, a time and a tick says when a partition was first found deleted.
const DELETED: &str = "deleted-";

/// How long the bucket keeps what the cluster has deleted, in milliseconds.
#[derive(Clone, Copy, Debug)]
pub struct Keep {
    /// The undo window.
    pub undo_ms: u64,
    /// The erasure deadline, which follows the undo window.
    pub erasure_ms: u64,
}

impl Keep {
    pub(super) fn deleted_topics_ms(self) -> u64 {
        self.undo_ms.saturating_add(self.erasure_ms)
    }
}

/// Each file with its age. The files are ordered from the newest to the oldest.
pub(super) fn with_ages(files: Vec<StateFile>) -> Vec<(StateFile, u64)> {
    // Each writer has its own clock, so only the catalogs measure the time.
    let mut newer_ms: Option<i64> = None;
    let mut age_ms = 0;

    let aged = files.into_iter().map(|file| {
        if file.is_catalog() {
            let step = newer_ms.map_or(0, |newer| newer.saturating_sub(file.stamp.time_ms));
            age_ms += step.max(0).unsigned_abs().min(STEP_MS_MAX);
            newer_ms = Some(file.stamp.time_ms);
        }
        (file, age_ms)
    });
    aged.collect()
}

impl ClusterFolder {
    /// Deletes what has expired in this timeline. `is_deleted` must be certain, and `tick` is that of the broker's last head.
    /// Returns the number of files from the future.
    pub(crate) async fn expire(
        &self,
        is_deleted: &(dyn Fn(GroupId) -> bool + Sync),
        inheritance: &Inheritance,
        keep: Keep,
        tick: u64,
        now: Moment,
    ) -> Result<usize, StoreError> {
        let listed = self.store.list(&self.states()).await?;
        let state_files = StateFile::among(&listed);
        let files = with_ages(state_files.clone());
        let mut groups = BTreeSet::from_iter(self.groups().await?);
        groups.extend(inheritance.owned.keys().chain(&inheritance.shared));
        for group in groups {
            if is_deleted(group) {
                self.expire_partition(group, inheritance, &files, keep, tick, now).await?;
            }
        }

        // A restore at the edge of the undo window needs the files just before that edge.
        let all_ms = ALL_MS.max(keep.undo_ms.saturating_add(HOUR_MS));
        let hourly_ms = HOURLY_MS.max(keep.deleted_topics_ms()).saturating_add(2 * STEP_MS_MAX);
        let mut hours = BTreeSet::new();
        let mut expired = Vec::new();
        for (file, age_ms) in &files {
            let is_last_of_hour = hours.insert((file.stamp.hour(), file.writer));
            if *age_ms > if is_last_of_hour { hourly_ms } else { all_ms } {
                expired.push(*file);
            }
        }

        // Only the state files show that a job file has expired, so they are deleted after it.
        let outdated = files.iter().find(|(_, age_ms)| *age_ms > hourly_ms);
        let last_outdated = outdated.and_then(|(file, _)| file.stamp.tick);
        for file in JobFile::unneeded(&listed, &state_files, &expired, last_outdated) {
            self.store.delete(&self.job_key(&file)).await?;
        }

        // A retention policy releases the oldest files first.
        while let Some(file) = expired.pop() {
            self.store.delete(&self.state_key(&file)).await?;
        }

        let future_ms = now.wall_ms.saturating_add(CLOCK_SLACK_MS);
        Ok(files.iter().filter(|(file, _)| file.stamp.time_ms > future_ms).count())
    }

    async fn expire_partition(
        &self,
        group: GroupId,
        inheritance: &Inheritance,
        files: &[(StateFile, u64)],
        keep: Keep,
        own_tick: u64,
        now: Moment,
    ) -> Result<(), StoreError> {
        let folder = self.partition(group);
        let mut listed = self.files(&folder).await?;
        let mut inherited = Vec::new();
        for ancestor in inheritance.owned(group) {
            inherited.extend(self.of(*ancestor).objects(group).await?);
        }

        // The deadline of shared objects counts from the deletion too, and not from the prune of their timeline.
        let is_shared = inheritance.shared.contains(&group);

        let Some(since) = listed.iter().filter_map(|file| deleted_at(&file.name)).min() else {
            // A list that lacks the newest files must not backdate the deletion.
            let tick = files.first().and_then(|(file, _)| file.stamp.tick).map(|tick| tick.max(own_tick));
            let tick = tick.map(|tick| format!("-{tick}")).unwrap_or_default();
            let key = format!("{folder}{DELETED}{}{tick}", now.latest_ms());
            return if listed.is_empty() && inherited.is_empty() && !is_shared {
                Ok(())
            } else {
                self.store.put(&key, vec!["\n".into()]).await
            };
        };

        let age_ms = match since.tick {
            Some(tick) => {
                let later = files.iter().take_while(|(file, _)| file.stamp.tick > Some(tick));
                later.last().map_or(0, |(_, age_ms)| *age_ms)
            }
            None => now.earliest_ms().saturating_sub(since.time_ms).max(0).unsigned_abs(),
        };
        if age_ms > keep.deleted_topics_ms() {
            for name in inherited {
                self.store.delete(&self.object(group, name)).await?;
            }
            listed.retain(|file| !is_shared || !file.name.starts_with(DELETED));
            listed.sort_by_key(|file| file.name.starts_with(DELETED));
            for file in listed {
                self.store.delete(&format!("{folder}{}", file.name)).await?;
            }
        }
        Ok(())
    }
}

fn deleted_at(name: &str) -> Option<Stamp> {
    let mut fields = name.strip_prefix(DELETED)?.split('-');
    let time_ms = fields.next()?.parse().ok()?;
    Some(Stamp { time_ms, tick: fields.next().and_then(|tick| tick.parse().ok()) })
}
