//! `link verify`: compares both clusters. A promotion runs the same checks.
//!
//! Each check adds to a [`Report`]. What a cluster does not answer is a difference too, and never counts as "nothing there".
//!
//! - `listing`: whether the source shows all topics and groups to the link's user.
//! - `offsets`: where each partition starts and ends.
//! - `history`: whether the source still has the last copied records.
//! - `contents`: the records.
//! - `groups`: the positions of groups.
//! - `queues`: the configs and the settled jobs of share groups.
//! - `retention`: the records that the destination deletes right after a promotion.

mod contents;
mod groups;
mod history;
mod listing;
mod offsets;
mod queues;
mod retention;

use std::time::Duration;

use futures_util::future::LocalBoxFuture;
pub(crate) use groups::GroupCheck;
pub(crate) use offsets::{Copies, Deletions, missed};
pub(crate) use retention::due_records;
use tokio::time::{Instant, sleep};

use crate::configs::CopyConfigs;
use crate::diff::{Pair, TopicDiff};
use crate::link::{Error, Link};
use crate::report::{Accept, Difference, Kind, Report};

/// How long a running link may take to copy what the source had at the start. It copies topics and positions every 5 s.
const WAIT: Duration = Duration::from_secs(15);
const POLL: Duration = Duration::from_millis(200);

/// Which records a comparison reads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Depth {
    /// Only the last batch of each partition.
    Quick,
    /// Also all records of compacted topics, for which no leader epoch and no CRC can vouch.
    Compacted,
    /// All records.
    Full,
}

/// The result of a comparison.
#[derive(Debug, Default)]
pub struct Verification {
    /// The topics that were compared.
    pub topics: Vec<String>,
    /// How many records were read on both sides, and are equal.
    pub records: u64,
    /// The groups that have positions in these topics at the source.
    pub groups: Vec<String>,
    /// What differs.
    pub report: Report,
}

impl Link {
    /// Compares the destination with what the source had at the start, so producers may go on writing. Changes nothing.
    ///
    /// # Errors
    /// If a cluster does not list its topics.
    pub fn verify<'a>(
        &'a self,
        depth: Depth,
        accepted: &'a [Accept],
    ) -> LocalBoxFuture<'a, Result<Verification, Error>> {
        Box::pin(self.run_verify(depth, accepted))
    }

    async fn run_verify(&self, depth: Depth, accepted: &[Accept]) -> Result<Verification, Error> {
        let mut report = Report::accepting(accepted);
        let deadline = Instant::now() + WAIT;
        let diff = self.await_topics(deadline).await?;
        self.check_topics(&diff, &mut report).await;
        report.extend(config_differences(&diff));

        let earlier = self.source_groups(&diff, false).await;
        let copies = self
            .check_offsets(&diff, deadline.max(Instant::now() + 2 * WAIT / 3), Deletions::Await, &mut report)
            .await;
        let is_behind = report.differences.iter().any(|difference| difference.kind == Kind::Records);
        let groups_deadline = if is_behind { deadline } else { Instant::now() + WAIT };
        let source =
            self.follow_and_compare_groups(&diff, &copies, &earlier, groups_deadline, &mut report).await;

        let records = self.check_records(&diff, &copies, depth, &mut report).await;
        self.warn_of_retention(&diff, &copies, &source, &mut report).await;
        report.extend(self.missing_acls().await);
        self.check_surplus_acls(&diff, &mut report).await;

        Ok(Verification {
            topics: diff.linked.keys().chain(diff.promoted.keys()).cloned().collect(),
            records,
            groups: source
                .reading(|partition| copies.contains_key(partition))
                .map(|(name, _)| name.to_owned())
                .collect(),
            report,
        })
    }

    /// Adds the topics that have no complete copy, and whatever the source may hide.
    pub(crate) async fn check_topics(&self, diff: &TopicDiff, report: &mut Report) {
        report.extend(diff.differences());
        report.extend(partition_differences(diff));
        self.check_listing(diff, report).await;
    }

    /// Adds the partitions whose records differ. Returns how many records were compared and are equal.
    pub(crate) async fn check_records(
        &self,
        diff: &TopicDiff,
        copies: &Copies,
        depth: Depth,
        report: &mut Report,
    ) -> u64 {
        self.check_history(diff, copies, report).await;
        self.check_contents(diff, copies, depth, report).await
    }

    /// Waits for a running link to create and alter topics.
    async fn await_topics(&self, deadline: Instant) -> Result<TopicDiff, Error> {
        loop {
            let diff = self.diff().await?;
            let is_pending = !diff.absent.is_empty()
                || partition_differences(&diff).chain(config_differences(&diff)).next().is_some();
            if !is_pending || Instant::now() >= deadline {
                return Ok(diff);
            }
            sleep(5 * POLL).await;
        }
    }
}

fn partition_differences(diff: &TopicDiff) -> impl Iterator<Item = Difference> {
    let unequal = diff.linked.iter().filter(|(_, pair)| pair.source.partitions != pair.copy.partitions);
    unequal.map(|(name, Pair { source, copy })| {
        let text = format!(
            "topic '{name}' has {} partitions at the source, and its copy has {}",
            source.partitions, copy.partitions
        );
        Difference::new(Kind::Records, name, text)
    })
}

fn config_differences(diff: &TopicDiff) -> impl Iterator<Item = Difference> {
    diff.linked.iter().filter_map(|(name, Pair { source, copy })| {
        let wanted = CopyConfigs::of(&source.configs);
        let names: Vec<&str> = wanted.changes(&copy.configs).into_iter().map(|(name, _)| name).collect();
        let text = format!("the copy of topic '{name}' differs in the configs {}", names.join(", "));
        (!names.is_empty()).then(|| Difference::new(Kind::Configs, name, text))
    })
}
