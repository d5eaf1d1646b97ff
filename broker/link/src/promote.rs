//! `link promote`: makes linked topics ordinary ones, after a comparison of both clusters.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use broker_client::TopicPartition;
use broker_client::offsets::OffsetSpec;
use broker_core::link::CopyStep;
use broker_core::record::Offset;
use broker_core::service::group::GroupType;
use futures_util::future::LocalBoxFuture;
use tokio::time::{Instant, sleep_until};

use crate::cuts::keep_all;
use crate::diff::TopicDiff;
use crate::groups::{Copier, Groups, is_from_link};
use crate::link::{Error, Link};
use crate::origin::{Origin, Stage};
use crate::report::{Accept, Kind, Report};
use crate::requests::{self, LinkedTopic, Partition};
use crate::topics::Changes;
use crate::unlink::unlink;
use crate::verify::{Copies, Deletions, Depth, GroupCheck};

/// How long a running link may take for the last records, and the leaders to learn of a share group's new start offsets.
const WAIT: Duration = Duration::from_secs(5);
/// How long the source must get no record.
const STANDSTILL: Duration = Duration::from_secs(2);

/// What a promotion has done.
#[derive(Debug, Default)]
pub struct Promotion {
    /// The topics that have become writable. Empty after a refusal.
    pub topics: Vec<String>,
    /// What is missing, skipped or different. The promotion has failed unless all of that is accepted.
    pub report: Report,
}

impl Link {
    /// Promotes the chosen topics, unless the clusters differ in something that the user has not accepted. It can be repeated after
    /// an interruption.
    ///
    /// # Errors
    /// If a cluster does not list its topics, or the destination refuses the change.
    pub fn promote<'a>(&'a self, accepted: &'a [Accept]) -> LocalBoxFuture<'a, Result<Promotion, Error>> {
        Box::pin(self.run_promote(accepted))
    }

    async fn run_promote(&self, accepted: &[Accept]) -> Result<Promotion, Error> {
        let mut report = Report::accepting(accepted);
        let diff = self.diff().await?;
        self.check_topics(&diff, &mut report).await;

        let mut copies =
            self.check_offsets(&diff, Instant::now() + WAIT, Deletions::Defer, &mut report).await;
        let caught_up_at = Instant::now();
        self.check_records(&diff, &copies, Depth::Compacted, &mut report).await;
        sleep_until(caught_up_at + STANDSTILL).await;

        // The positions are read first: they must not be newer than the records.
        let source = self.source_groups(&diff, true).await;
        for (name, number) in self.grown(&mut copies, &mut report).await {
            report.add(
                Kind::Records,
                &name,
                format!("{name}/{number} is still receiving records at the source: stop its producers"),
            );
        }
        self.move_groups(&copies, &source, &mut report).await;
        self.warn_of_retention(&diff, &copies, &source, &mut report).await;

        let mut changes = Changes::default();
        self.align_copies(&diff, &mut changes).await;
        report.extend(changes.failures);
        report.extend(self.copy_acls(&diff).await);
        self.check_surplus_acls(&diff, &mut report).await;
        if report.is_accepted() {
            self.copy_deletions(&diff, &copies, &mut report).await;
        }
        if !report.is_accepted() {
            return Ok(Promotion { topics: Vec::new(), report });
        }

        let topics = self.with_origins(&diff, &report);
        let linked = diff.linked.iter().map(|(name, pair)| (name, &pair.copy)).chain(&diff.orphaned);
        let copied = linked.flat_map(|(name, copy)| copy.copies(name));
        keep_all(&self.destination, copied.collect()).await.map_err(Error::Destination)?;
        unlink(&self.destination, &topics).await.map_err(Error::Destination)?;
        for (name, number) in self.grown(&mut copies, &mut report).await {
            let text = format!(
                "{name}/{number} received records at the source during the promotion, and the copy may lack them"
            );
            report.add(Kind::Records, &name, text);
        }
        Ok(Promotion { topics: topics.into_iter().map(|(name, _)| name).collect(), report })
    }

    /// Gives the copies the log start offsets of the source, which a running link may still hold back.
    async fn copy_deletions(&self, diff: &TopicDiff, copies: &Copies, report: &mut Report) {
        let mut due = Vec::new();
        for (at @ (name, number), copy) in copies {
            let Some((pair, difference)) = diff.linked.get(name).zip(copy.undeleted(at, copy.shared.start))
            else {
                continue;
            };
            if report.accepts(&difference) {
                report.extend([difference]);
                continue;
            }

            let topic = Arc::new(LinkedTopic::by_id(name, pair.copy.id, pair.copy.partitions));
            let start = Offset::new(copy.shared.start).min(copy.state.end);
            let step = CopyStep { start, stop: copy.state.stop, ..CopyStep::idle(&copy.state) };
            due.push((Partition { topic, number: *number, leader_epoch: -1 }, step, difference));
        }

        let steps = due.iter().map(|(partition, step, _)| (partition, step.encode(&[])));
        let answers = requests::produce(&self.destination, steps.collect()).await;
        let failed = due.into_iter().zip(answers).filter(|(_, answer)| answer.is_err());
        report.extend(failed.map(|((.., difference), _)| difference));
    }

    /// The partitions whose source has received records since the last look.
    async fn grown(&self, copies: &mut Copies, report: &mut Report) -> Vec<TopicPartition> {
        let all: Vec<_> = copies.keys().cloned().collect();
        let ends = self.source.offsets(&all, OffsetSpec::End).await;
        if let Some(error) = ends.failure {
            report.add(
                Kind::Unlisted,
                "topics",
                format!("cannot get the end offset of a partition from the source cluster: {error}"),
            );
        }

        let mut grown = Vec::new();
        for (partition, end) in ends.known {
            let copy = copies.get_mut(&partition).expect("it was asked for");
            if std::mem::replace(&mut copy.source_end, end) != end {
                grown.push(partition);
            }
        }
        grown
    }

    /// Copies the positions a last time, and compares them.
    async fn move_groups(&self, copies: &Copies, source: &Groups, report: &mut Report) {
        let partitions =
            copies.iter().map(|(partition, copy)| (partition.clone(), copy.destination())).collect();
        let is_wanted = |partition: &TopicPartition| copies.contains_key(partition);

        // If records are missing, the last positions could make a program skip work after a forced promotion.
        let lacks_records = report.open().any(|difference| difference.kind.is_about_records());
        if !lacks_records {
            let before = Groups::read(&self.destination, &self.groups, false).await;
            let outcome = Copier::default().copy(self, source, &partitions, Some(source)).await;
            report.extend(outcome.failures);
            report.warnings.extend(outcome.replaced);
            self.delete_stale_offsets(&before, source, copies, report).await;
        }

        let check = GroupCheck { earlier: source, source, copies, expects_copy: lacks_records };
        let deadline = Instant::now() + if lacks_records { Duration::ZERO } else { WAIT };
        self.await_groups(&check, deadline, report).await;

        report.extend(source.unknown("source", is_wanted));
        for (name, _) in source.all.iter().filter(|(_, group)| group.has_members) {
            report.warnings.push(format!(
                "group '{name}' still has members at the source. Keep the link running until the group has stopped, so that its last offsets are copied"
            ));
        }
    }

    /// Deletes the link's own offsets that the source no longer has.
    async fn delete_stale_offsets(
        &self,
        before: &Groups,
        source: &Groups,
        copies: &Copies,
        report: &mut Report,
    ) {
        for (name, group) in before.all.iter().filter(|(_, group)| group.group_type != GroupType::Share) {
            let mut stale: BTreeMap<&str, Vec<i32>> = BTreeMap::new();

            for (partition @ (topic, number), position) in group.known() {
                if copies.get(partition).is_none_or(|copy| copy.is_promoted) || group.has_members {
                    continue;
                }
                let is_gone =
                    source.all.get(name).is_some_and(|group| matches!(group.position(partition), Ok(None)));
                if is_gone && is_from_link(position) {
                    stale.entry(topic).or_default().push(*number);
                }
            }

            for (topic, numbers) in stale {
                // The comparison that follows names an offset that is left.
                if self.destination.delete_offsets(name, group.group_type, topic, &numbers).await.is_ok() {
                    report.warnings.push(format!(
                        "group '{name}' no longer has offsets in topic '{topic}' at the source, so the copied offsets were deleted"
                    ));
                }
            }
        }
    }

    /// The topics to promote. A copy whose source is gone is among them, because the user has accepted that.
    fn with_origins(&self, diff: &TopicDiff, report: &Report) -> Vec<(String, Option<Origin>)> {
        let linked = diff.linked.iter().map(|(name, pair)| (name, Some(self.origin_of(diff, pair))));
        let orphaned = diff.orphaned.iter().map(|(name, copy)| (name, Origin::of(copy)));

        let promoted = |(name, origin): (&String, Option<Origin>)| {
            let differs = report.differences.iter().any(|it| it.kind.is_about_records() && it.name == *name);
            let stage = if differs { Stage::Forced } else { Stage::Promoted };
            (name.clone(), origin.map(|origin| Origin { stage, ..origin }))
        };
        linked.chain(orphaned).map(promoted).collect()
    }
}
