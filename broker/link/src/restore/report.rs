//! What a restore or a check has done, and what is missing.

use std::collections::BTreeMap;

use broker_bucket::restore::Backup;
use broker_bucket::state::CatalogTopic;
use manager_metadata::configs::table::MIN_INSYNC_REPLICAS;

use super::cautions::Cautions;
use super::records::Outcomes;
use crate::report::named;

/// The result of a restore or of a check.
#[derive(Debug, Default)]
pub struct Report {
    /// The topics that are complete now.
    pub topics: Vec<String>,
    /// The offsets of their partitions.
    pub partitions: Vec<RestoredPartition>,
    /// The topics that an earlier run has restored from the same backup.
    pub skipped: Vec<String>,
    /// How many groups have received offsets.
    pub groups: usize,
    /// What the backup should contain and does not.
    pub gaps: Vec<String>,
    /// For each topic, how many offsets its retention deletes at once.
    pub due: BTreeMap<String, u64>,
    /// What the cluster had, and no restore brings back.
    pub left_behind: Vec<String>,
    /// What the user should know.
    pub warnings: Vec<String>,
    /// The topics that some of the warnings name.
    pub cautions: Cautions,
    /// How many settled jobs may run again.
    pub repeated_jobs: u64,
    /// Why the command has not succeeded. A gap is among them unless gaps are allowed.
    pub failures: Vec<String>,
    /// Whether the command has refused before it changed anything.
    pub is_refused: bool,
}

/// The offsets that a partition contains.
#[derive(Debug)]
pub struct RestoredPartition {
    /// The name of the topic.
    pub topic: String,
    /// The number of the partition.
    pub partition: i32,
    /// Its first offset.
    pub start: i64,
    /// The offset after its last one.
    pub end: i64,
}

impl Report {
    pub(super) fn add_gap(&mut self, text: String, is_allowed: bool) {
        self.failures.extend((!is_allowed).then(|| text.clone()));
        self.gaps.push(text);
    }

    /// Adds what the state files lack.
    pub(super) fn add_backup(&mut self, backup: &Backup, allows_gaps: bool) {
        for gap in &backup.gaps {
            self.add_gap(gap.clone(), allows_gaps);
        }
        self.warnings.extend(backup.warnings.iter().cloned());
        if backup.positions.has_gaps {
            let text = "some group offsets were first backed up after the recovery point, so groups may lack offsets. \
                Settled jobs may run again, and input that was deleted before the backup began may be skipped";
            self.warnings.push(text.to_owned());
        }
    }

    /// Adds the partitions of one topic. Returns whether the topic may become writable. `name` is the name of the restored topic.
    pub(super) fn add_topic(
        &mut self,
        name: &str,
        backup: &Backup,
        topic: &CatalogTopic,
        outcomes: &Outcomes,
        allows_gaps: bool,
    ) -> bool {
        self.cautions.add_topic(name, backup, topic, outcomes);

        let failures = self.failures.len();
        if backup.point_of(topic).is_none() {
            self.add_gap(
                format!("the first backup of topic '{}' is not complete: it may lack records", topic.name),
                allows_gaps,
            );
        }

        for (number, outcome) in outcomes {
            match outcome {
                Ok(copied) => {
                    self.gaps.extend(copied.gaps.iter().map(|gap| format!("{name}/{number}: {gap}")))
                }
                Err(failure) if failure.is_gap() => {
                    self.add_gap(format!("{name}/{number}: {failure}"), false)
                }
                Err(failure) => self.failures.push(format!("{name}/{number}: {failure}")),
            }
        }
        self.failures.len() == failures
    }

    pub(super) fn add_complete(&mut self, name: &str, outcomes: &Outcomes) {
        self.topics.push(name.to_owned());
        for (partition, outcome) in outcomes {
            self.partitions.extend(outcome.iter().map(|copied| RestoredPartition {
                topic: name.to_owned(),
                partition: *partition,
                start: copied.offsets.start,
                end: copied.offsets.end,
            }));
        }
    }

    /// Adds what no restore brings back.
    pub(super) fn add_left_behind(&mut self, backup: &Backup, is_whole: bool) {
        let catalog = &backup.catalog;
        let has_own =
            |configs: &broker_bucket::state::Configs| configs.contains_key(MIN_INSYNC_REPLICAS.name);
        let with_minimum: Vec<_> =
            catalog.topics.iter().filter(|it| has_own(&it.configs)).map(|it| it.name.clone()).collect();
        if !with_minimum.is_empty() {
            self.left_behind.push(format!("min.insync.replicas of {}", named(&with_minimum, "topic")));
        }
        if !is_whole {
            return;
        }

        if !catalog.users.is_empty() {
            let users = named(&catalog.users, "user");
            self.left_behind
                .push(format!("the passwords of {users}. Create the users in the restored cluster"));
        }
        if catalog.requires_login {
            self.left_behind.push("the authentication requirement and the superusers".to_owned());
        }
        if !catalog.excluded_topics.is_empty() {
            self.left_behind.push(format!(
                "{}, with remote.log.copy.disable=true",
                named(&catalog.excluded_topics, "topic")
            ));
        }
    }
}
