//! `link copy-back`: appends what the destination has received since the cutover to the source, and moves the groups back.
//!
//! The source is an ordinary Kafka cluster, so the records get new offsets there. The command keeps no state: it finds the records
//! of an earlier run by their contents, and so it can be repeated after an interruption.
//!
//! - `topics`: which partitions go back, and from which offset on.
//! - `history`: how far the clusters have the same offsets.
//! - `records`: matches the records of both clusters.
//! - `append`: appends the records that the source lacks.
//! - `keys`, `table`: compare compacted partitions by key, and repeat the deletions whose tombstones have expired.
//! - `producers`: the ids by which a run recognises the records of earlier runs.
//! - `groups`: translates and sets the positions.
//! - `queues`: counts the jobs that may run again.

mod append;
mod groups;
mod history;
mod keys;
mod producers;
mod queues;
mod records;
mod table;
mod topics;

use std::collections::{BTreeMap, BTreeSet};

use broker_client::TopicPartition;
use broker_client::offsets::OffsetSpec;
use flotilla_ops::table::count;
use futures_util::future::LocalBoxFuture;
use futures_util::{StreamExt, stream};

use self::records::Matched;
use self::topics::Returning;
use crate::groups::Groups;
use crate::link::{Error, Link};
use crate::report::{Accept, Kind, Report};

/// How many partitions are read at a time.
const PARTITIONS_AT_ONCE: usize = 8;

/// What `link copy-back` has done, or would do.
#[derive(Debug, Default)]
pub struct CopiedBack {
    /// How many records this run has appended to each topic.
    pub topics: BTreeMap<String, u64>,
    /// How many keys of each topic this run has deleted, because their tombstones have expired in the destination.
    pub deleted_keys: BTreeMap<String, u64>,
    /// The groups whose positions are set at the source.
    pub groups: Vec<String>,
    /// What has not gone back. The command has failed unless all of that is accepted.
    pub report: Report,
}

impl Link {
    /// Copies records and positions back to the source. With `is_dry_run` it only counts them.
    ///
    /// # Errors
    /// If a cluster does not list its topics or their offsets.
    pub fn copy_back<'a>(
        &'a self,
        accepted: &'a [Accept],
        is_dry_run: bool,
    ) -> LocalBoxFuture<'a, Result<CopiedBack, Error>> {
        Box::pin(self.run_copy_back(accepted, is_dry_run))
    }

    async fn run_copy_back(&self, accepted: &[Accept], is_dry_run: bool) -> Result<CopiedBack, Error> {
        let mut result = CopiedBack { report: Report::accepting(accepted), ..CopiedBack::default() };

        // The positions come first: they must not be newer than the records.
        let groups = Groups::read(&self.destination, &self.groups, true).await;
        let mut partitions = self.returning(&mut result.report).await?;
        let topics: BTreeSet<&str> = partitions.iter().map(|it| it.partition.0.as_str()).collect();
        let exposed = self.exposed_at_source(&Vec::from_iter(topics)).await?;
        if !exposed.is_empty() {
            return Err(Error::Exposed(exposed));
        }

        let mut matched = self.match_all(&partitions, &groups, &mut result.report).await;
        for it in &partitions {
            let (name, number) = &it.partition;
            let Some((first, records)) = matched.get(&it.partition).and_then(|found| found.foreign) else {
                continue;
            };
            let mut text = format!(
                "{name}/{number} has {} at the source, starting at offset {first}, that the destination cluster lacks. \
                 Stop the producers at the source. If you accept this difference, the records of the destination cluster \
                 are appended after these records, and groups read both sets",
                count(records, "record")
            );
            if it.is_restored && it.is_compacted() {
                text +=
                    ". The topic was restored, so these may also be old values of changed or deleted keys";
            }
            result.report.add(Kind::Foreign, name, text);
        }
        if !result.report.is_accepted() {
            return Ok(result);
        }

        partitions.retain(|it| matched.contains_key(&it.partition));
        self.warn_of_repeated_jobs(&groups, &partitions, &matched, &mut result.report).await;

        if !is_dry_run && partitions.iter().any(|partition| !partition.exists) {
            self.create_at_source(&mut partitions).await?;
        }
        self.append_all(&partitions, &matched, is_dry_run, &mut result).await;
        if is_dry_run {
            self.return_all_keys(&partitions, &matched, is_dry_run, &mut result).await;
            result.groups = groups::moved_groups(&groups, &partitions).map(str::to_owned).collect();
            return Ok(result);
        }

        if result.report.is_accepted() {
            matched = self.check_result(&partitions, &groups, &matched, &mut result.report).await?;
        }
        if result.report.is_accepted() {
            self.return_all_keys(&partitions, &matched, is_dry_run, &mut result).await;
        }
        if result.report.is_accepted() && !result.deleted_keys.is_empty() {
            matched = self.check_result(&partitions, &groups, &matched, &mut result.report).await?;
        }
        if result.report.is_accepted() {
            result.groups = self.return_groups(&groups, &partitions, &matched, &mut result.report).await;
        }
        Ok(result)
    }

    async fn match_all(
        &self,
        partitions: &[Returning],
        groups: &Groups,
        report: &mut Report,
    ) -> BTreeMap<TopicPartition, Matched> {
        let matches = stream::iter(partitions)
            .map(async |it| (it, self.match_records(it, groups::offsets_in(groups, it)).await));
        let mut matched = BTreeMap::new();
        for (Returning { partition, .. }, outcome) in
            matches.buffered(PARTITIONS_AT_ONCE).collect::<Vec<_>>().await
        {
            let (name, number) = partition;
            match outcome {
                Ok(found) => drop(matched.insert(partition.clone(), found)),
                Err(why) => {
                    report.add(Kind::Records, name, format!("{name}/{number} cannot be copied back: {why}"))
                }
            }
        }
        matched
    }

    async fn append_all(
        &self,
        partitions: &[Returning],
        matched: &BTreeMap<TopicPartition, Matched>,
        is_dry_run: bool,
        result: &mut CopiedBack,
    ) {
        let jobs = partitions.iter().filter_map(|it| Some((it, matched.get(&it.partition)?)));
        let appends =
            stream::iter(jobs).map(async |(it, matched)| (it, self.append(it, matched, is_dry_run).await));

        for (it, outcome) in appends.buffered(PARTITIONS_AT_ONCE).collect::<Vec<_>>().await {
            let (name, number) = &it.partition;
            match outcome {
                Ok(records) => *result.topics.entry(name.clone()).or_default() += records,
                Err(why) => {
                    let text = format!(
                        "{name}/{number} was not copied back completely: {why}. Run the command again to continue"
                    );
                    result.report.add(Kind::Records, name, text);
                }
            }
        }
    }

    /// Compares one partition at a time, which limits the memory.
    async fn return_all_keys(
        &self,
        partitions: &[Returning],
        matched: &BTreeMap<TopicPartition, Matched>,
        is_dry_run: bool,
        result: &mut CopiedBack,
    ) {
        for it in partitions.iter().filter(|it| it.is_compacted() && !it.is_linked) {
            if let Some(matched) = matched.get(&it.partition) {
                self.return_keys(it, matched, is_dry_run, result).await;
            }
        }
    }

    /// Reads both clusters again. The source must have every record now, and neither cluster may have received other ones.
    async fn check_result(
        &self,
        partitions: &[Returning],
        groups: &Groups,
        before: &BTreeMap<TopicPartition, Matched>,
        report: &mut Report,
    ) -> Result<BTreeMap<TopicPartition, Matched>, Error> {
        let after = self.match_all(partitions, groups, report).await;
        let all: Vec<_> = partitions.iter().map(|it| it.partition.clone()).collect();
        let ends =
            self.destination.offsets(&all, OffsetSpec::End).await.complete().map_err(Error::Destination)?;

        for it in partitions.iter().filter(|it| !it.is_linked) {
            let (name, number) = &it.partition;
            let (Some(before), Some(after)) = (before.get(&it.partition), after.get(&it.partition)) else {
                continue;
            };
            if !after.is_complete {
                let text = format!(
                    "{name}/{number} lacks records at the source, starting at offset {} of the destination cluster",
                    after.next
                );
                report.add(Kind::Contents, name, text);
            } else if after.foreign != before.foreign {
                let text = format!(
                    "{name}/{number} received other records at the source while it was being copied back. Stop its producers"
                );
                report.add(Kind::Foreign, name, text);
            } else if ends[&it.partition] > it.offsets.end {
                let text = format!(
                    "{name}/{number} is still receiving records in the destination cluster, or has an open transaction. \
                     Stop its producers, and run the command again"
                );
                report.add(Kind::Records, name, text);
            }
        }
        Ok(after)
    }
}
