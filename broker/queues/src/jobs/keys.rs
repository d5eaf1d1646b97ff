//! The keys of a share group's jobs: which keys have a backlog, and which job keeps a key's later jobs waiting.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;

use broker_core::service::share::{JobQuery, JobRange, JobState, KeyBacklog, LISTED_KEYS};
use serde::Serialize;

use super::Jobs;
use super::list::{Job, JobSearch, Scan};
use crate::error::QueueError;
use crate::id::JobId;

/// How many keys of one send are checked for an obstacle. Each key takes several requests.
const CHECKED_KEYS: usize = 10;
/// A job in backoff is an obstacle only if it keeps the later job waiting for longer than this.
const LONG_BACKOFF_MS: i64 = 60_000;

/// A key of an ordered group that is held, or has blocked jobs. The field names are those in JSON.
#[derive(Clone, Debug, Serialize)]
pub struct Backlog {
    /// The key as text. A long key is shortened, and ends with an ellipsis.
    pub key: String,
    /// The number of jobs behind the first job.
    pub blocked: u64,
    /// `None` if the leader is too old to report it.
    pub first: Option<FirstJob>,
}

/// The first unfinished job of a key, which blocks the others. The field names are those in JSON.
#[derive(Clone, Copy, Debug, Serialize)]
pub struct FirstJob {
    /// The job's id.
    pub id: JobId,
    /// What the job is waiting for.
    pub state: JobState,
    /// How many deliveries count so far.
    pub attempts: u16,
    /// When it is due, if it waits for a time.
    pub due_ms: Option<i64>,
    /// When its lock ends, if it is running.
    pub locked_until_ms: Option<i64>,
}

impl Backlog {
    fn new(partition: i32, KeyBacklog { key, blocked, first }: KeyBacklog) -> Self {
        let first =
            first.map(|JobRange { offsets, state, attempts, due_ms, locked_until_ms, .. }| FirstJob {
                id: JobId { partition, offset: offsets.start },
                // The group knows the key of an unread job only while it commits that job's delay.
                state: state.unwrap_or(JobState::Scheduled),
                attempts,
                due_ms,
                locked_until_ms,
            });
        Self { key, blocked, first }
    }

    /// Sorts held keys first, and then by descending backlog.
    fn urgency(&self) -> Reverse<(bool, u64)> {
        Reverse((self.first.is_some_and(|first| first.state == JobState::Held), self.blocked))
    }
}

/// A job that keeps a later job of its key waiting although no worker is busy with the key.
#[derive(Clone, Debug)]
pub struct Obstacle {
    /// The later job.
    pub blocked: JobId,
    /// A held job, a job that is scheduled for a later time than `blocked`, or a job in a long backoff.
    pub by: Job,
}

impl Jobs {
    /// The held keys of an ordered group, and then its keys with the most blocked jobs.
    ///
    /// # Errors
    /// If a partition has no leader, or if the user may not read the group and the topic.
    pub async fn backlogs(&self) -> Result<Vec<Backlog>, QueueError> {
        let mut parts = Vec::new();
        for partition in self.topic.partitions() {
            let end = JobId { partition, offset: i64::MAX };
            let known = self.unfinished(end, &JobQuery::default()).await?;
            parts.extend(known.keys.into_iter().map(|key| Backlog::new(partition, key)));
        }
        Ok(most_urgent(parts))
    }

    /// Looks for an obstacle of jobs that were just sent to an ordered group. Checks only the first few keys.
    ///
    /// # Errors
    /// As for [`Jobs::backlogs`].
    pub async fn find_obstacle(&self, sent: &[JobId]) -> Result<Option<Obstacle>, QueueError> {
        for id in self.first_with_each_key(sent).await? {
            if let Some(by) = self.obstacle_of(id).await? {
                return Ok(Some(Obstacle { blocked: id, by }));
            }
        }
        Ok(None)
    }

    /// For each key, the first of these jobs that may be blocked.
    async fn first_with_each_key(&self, ids: &[JobId]) -> Result<Vec<JobId>, QueueError> {
        let ids = BTreeSet::from_iter(ids.iter().copied());
        let mut firsts = BTreeMap::new();

        for partition in self.topic.partitions() {
            let mut offsets = ids.iter().filter(|id| id.partition == partition).map(|id| id.offset);
            let Some(start) = offsets.next() else { continue };
            let last = offsets.next_back().unwrap_or(start);

            let wanted = &JobSearch { offsets: start..last + 1, ..JobSearch::default() };
            let visit = |job: Job| {
                let may_be_blocked = job.blocked_by.is_some() || job.is_unread;
                if let Some(key) = job.key.filter(|_| may_be_blocked && ids.contains(&job.id)) {
                    firsts.entry(key).or_insert(job.id);
                }
                ControlFlow::Continue(())
            };
            self.only(partition).scan(Scan { wanted, deadline: None, visit }).await?;
        }
        Ok(firsts.into_values().take(CHECKED_KEYS).collect())
    }

    async fn obstacle_of(&self, id: JobId) -> Result<Option<Job>, QueueError> {
        let Some((job, record)) = self.unfinished_job(id).await? else { return Ok(None) };
        let Some(key) = record.key.as_deref() else { return Ok(None) };

        // The obstacle need not be the key's first job, which may be running.
        let mut found = None;
        for state in [JobState::Held, JobState::Scheduled, JobState::Retrying] {
            let wanted =
                &JobSearch { state: Some(state), key: Some(key), offsets: 0..id.offset, is_delayed: None };
            let visit = |earlier: Job| {
                let harmless_until_ms = match state {
                    JobState::Retrying => {
                        Some(job.due_ms.unwrap_or(record.timestamp_ms).saturating_add(LONG_BACKOFF_MS))
                    }
                    _ => job.due_ms,
                };
                if state != JobState::Held && earlier.due_ms <= harmless_until_ms {
                    return ControlFlow::Continue(());
                }
                found = Some(earlier);
                ControlFlow::Break(())
            };

            self.only(id.partition).scan(Scan { wanted, deadline: None, visit }).await?;
            if found.is_some() {
                break;
            }
        }
        Ok(found)
    }
}

/// Merges the leaders' lists, because a key can be in several partitions, and two long keys can look the same.
fn most_urgent(mut parts: Vec<Backlog>) -> Vec<Backlog> {
    parts.sort_by_key(Backlog::urgency);
    let mut merged = BTreeMap::<String, Backlog>::new();
    for part in parts {
        let blocked = part.blocked;
        let entry = merged.entry(part.key.clone());
        entry.and_modify(|sum| sum.blocked = sum.blocked.saturating_add(blocked)).or_insert(part);
    }

    let mut keys: Vec<_> = merged.into_values().collect();
    keys.sort_by_key(Backlog::urgency);
    keys.truncate(LISTED_KEYS);
    keys
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn held_keys_come_first_and_a_key_in_two_partitions_names_its_held_job() {
        let part = |partition, key: &str, blocked, state| {
            let first = JobRange {
                offsets: 7..8,
                state: Some(state),
                attempts: 1,
                due_ms: None,
                locked_until_ms: None,
                blocked_by: None,
            };
            Backlog::new(partition, KeyBacklog { key: key.to_owned(), blocked, first: Some(first) })
        };
        let parts = vec![
            part(0, "ann", 50, JobState::Running),
            part(0, "bob", 3, JobState::Scheduled),
            part(1, "bob", 1, JobState::Held),
            part(1, "eve", 0, JobState::Held),
        ];

        let shown = |it: &Backlog| format!("{} {} {}", it.key, it.blocked, it.first.unwrap().id);
        let keys: Vec<_> = most_urgent(parts).iter().map(shown).collect();
        assert_eq!(keys, ["bob 4 1:7", "eve 0 1:7", "ann 50 0:7"]);
    }
}
