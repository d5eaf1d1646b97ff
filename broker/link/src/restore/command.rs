//! The order of a restore, and its rehearsal without a cluster.

use std::collections::BTreeMap;
use std::sync::Arc;

use broker_bucket::restore::{Backup, ReplayError};
use broker_client::Client;

use super::records::{self, Failure, Progress};
use super::settings;
use super::topics::{self, Copies};
use crate::promote::unlink;

/// How often a compacted topic may begin again.
const ROUNDS: usize = 3;

/// What to restore, and where.
pub struct Restore {
    /// What the bucket has.
    pub backup: Backup,
    /// The cluster that gets it.
    pub here: Client,
    /// Whether to restore the ACLs, the quotas, and the configs of the cluster and of groups.
    pub is_whole: bool,
    /// Another name for the only topic. It then gets no offsets of groups.
    pub new_name: Option<String>,
    /// How far it has come.
    pub progress: Arc<Progress>,
}

/// What a restore or a check has done.
#[derive(Debug, Default)]
pub struct Restored {
    /// The topics that are complete now.
    pub topics: Vec<String>,
    /// Those that an earlier run has completed.
    pub skipped: Vec<String>,
    /// How many groups have got offsets.
    pub groups: usize,
    /// What may be missing.
    pub warnings: Vec<String>,
    /// What is missing.
    pub failures: Vec<String>,
}

impl Restore {
    /// Restores all topics that it can. One that fails stays linked, so that no producer writes behind its gap.
    ///
    /// # Errors
    /// If the cluster does not answer.
    pub async fn run(&self) -> Result<Restored, broker_client::Error> {
        let (backup, here) = (&self.backup, &self.here);
        let mut done = Restored::default();
        let mut wanted = topics::named(backup, self.new_name.as_deref());
        (done.skipped, done.failures) = topics::sort_out(here, backup, &mut wanted).await?;
        // This may be a cluster in use, whose configs and ACLs must stay.
        if !done.failures.is_empty() {
            return Ok(done);
        }
        let is_whole = self.is_whole && (!wanted.is_empty() || done.skipped.is_empty());
        if is_whole {
            done.failures.extend(settings::restore_configs(here, &backup.catalog).await);
        }
        let (mut complete, mut ends) = (Copies::new(), BTreeMap::new());
        for round in 1..=ROUNDS {
            if wanted.is_empty() {
                break;
            }
            let copies =
                topics::create(here, backup, &wanted, &mut done.warnings, &mut done.failures).await?;
            let mut copied = records::copy(here, backup, &copies, &self.progress).await;
            wanted.clear();
            for (name, copy) in copies {
                let outcomes = copied.remove(&name).unwrap_or_default();
                let is_overtaken =
                    |it: &Result<_, _>| matches!(it, Err(Failure::Bucket(ReplayError::Overtaken)));
                if round < ROUNDS && outcomes.values().any(is_overtaken) {
                    topics::delete(here, &name).await?;
                    wanted.insert(name, copy.topic);
                } else if done.note(&name, &outcomes) {
                    ends.extend(
                        outcomes
                            .into_iter()
                            .filter_map(|(number, end)| Some(((name.clone(), number), end.ok()?))),
                    );
                    complete.insert(name, copy);
                }
            }
        }
        let mut failures = Vec::new();
        if self.new_name.is_none() {
            (done.groups, failures) = settings::restore_positions(here, backup, &complete, &ends).await;
        }
        if is_whole {
            failures.extend(settings::restore_access(here, &backup.catalog).await);
        }
        // The next run skips a topic that is promoted.
        if failures.is_empty() && !complete.is_empty() {
            done.topics = complete.into_keys().collect();
            unlink(here, &done.topics).await?;
        }
        done.failures.extend(failures);
        done.warnings.extend(gaps(backup));
        Ok(done)
    }
}

impl Restored {
    /// Returns whether all partitions of a topic are complete.
    fn note<T>(&mut self, topic: &str, outcomes: &BTreeMap<i32, Result<T, Failure>>) -> bool {
        let failed = outcomes
            .iter()
            .filter_map(|(number, it)| Some(format!("{topic}/{number}: {}", it.as_ref().err()?)));
        self.failures.extend(failed);
        outcomes.values().all(Result::is_ok)
    }
}

/// Reads every record that a restore would copy, and checks it.
pub async fn check(backup: &Backup, progress: &Progress) -> Restored {
    let mut done =
        Restored { warnings: gaps(backup), groups: backup.positions.committed.len(), ..Restored::default() };
    for (name, outcomes) in records::check(backup, progress).await {
        if done.note(&name, &outcomes) {
            done.topics.push(name);
        }
    }
    done
}

/// What the recovery point does not hold for.
fn gaps(backup: &Backup) -> Vec<String> {
    let topics = backup.catalog.topics.iter();
    let incomplete =
        topics.filter(|topic| topic.partitions.iter().any(|group| backup.incomplete.contains(group)));
    let of_topics = incomplete.map(|topic| {
        format!("the first backup of topic '{}' is not complete: it may lack records", topic.name)
    });
    let of_groups = backup
        .positions
        .has_gaps
        .then(|| "the backup began after its recovery point, so groups may lack offsets".to_owned());
    of_topics.chain(of_groups).collect()
}
