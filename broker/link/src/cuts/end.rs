//! Ends the cuts of the copies that are being promoted.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use broker_client::groups::Position;
use broker_client::retry::RetryPolicy;
use broker_client::{Client, Error, TopicPartition};
use broker_core::link::{CopyCuts, CutCommand, CutStatus, LINK_EPOCH};
use broker_core::record::Offset;

use super::{Copy, send};
use crate::groups::{has_moved, is_from_link};
use crate::status::TopicStatus;

/// How long a promotion waits for the leader of a copy, and for the coordinator of a group.
const RETRY: RetryPolicy = RetryPolicy::within(Duration::from_secs(30));

/// What a forced promotion has done about transactions.
#[derive(Debug, Default)]
pub(crate) struct Ending {
    /// The topics without a cut, which may contain a part of a transaction.
    pub(crate) uncut: BTreeSet<String>,
    /// The topics whose later transactions are hidden.
    pub(crate) shortened: BTreeSet<String>,
    /// The offsets of the transactional groups at the cut.
    offsets: BTreeMap<String, BTreeMap<TopicPartition, Position>>,
}

impl Ending {
    /// Moves the transactional groups to the cut. Returns the groups that refuse, because they have members.
    pub(crate) async fn move_groups(&self, destination: &Client) -> Result<Vec<String>, Error> {
        let mut active = Vec::new();
        for (group, positions) in &self.offsets {
            match RETRY.run_idempotent(|| advance(destination, group, positions)).await {
                Err(error) if has_moved(&error) => active.push(group.clone()),
                outcome => outcome?,
            }
        }
        Ok(active)
    }
}

/// Makes all transactions of these copies stable.
pub(crate) async fn keep_all(destination: &Client, copies: Vec<Copy>) -> Result<(), Error> {
    let partitions: Vec<_> = copies.iter().map(|(at, _)| at.clone()).collect();
    let statuses = destination.cut_statuses(&partitions).await.known;

    let is_open =
        |at: &TopicPartition| statuses.get(at).and_then(|it| it.cuts.as_ref()).is_some_and(CopyCuts::is_open);
    let open = copies.into_iter().filter(|(at, _)| is_open(at));
    send(destination, &RETRY, open.map(|copy| (copy, CutCommand::KeepAll)).collect()).await
}

/// Hides the transactions beyond the newest complete cut, and adds the result to `ending`. All topics must have the
/// same source.
pub(crate) async fn end_at_cut(
    destination: &Client,
    topics: &[&TopicStatus],
    ending: &mut Ending,
) -> Result<(), Error> {
    let mut copies: Vec<Copy> = topics.iter().flat_map(|topic| topic.copies()).collect();
    let found = destination.cut_statuses(&partitions_of(&copies)).await.known;
    if found.values().all(|status| status.cuts.is_none()) {
        ending.uncut.extend(topics.iter().map(|topic| topic.name.clone()));
        return Ok(());
    }

    // A copy without a leader may have the only confirmation of the newest cut, unless the source has no transactions.
    if found.len() < copies.len() && !found.values().any(has_transactions) {
        let leaderless = copies.extract_if(.., |(at, _)| !found.contains_key(at));
        ending.uncut.extend(leaderless.map(|((name, _), _)| name));
    }

    send(destination, &RETRY, copies.iter().map(|copy| (copy.clone(), CutCommand::Freeze)).collect()).await?;
    let frozen = destination.with_retry(RETRY).cut_statuses(&partitions_of(&copies)).await.complete()?;
    let all = frozen.values().filter_map(|status| status.cuts.as_ref());

    let mut commands = Vec::new();
    for (at, id) in copies {
        let status = &frozen[&at];
        let Some((cuts, cut)) = status.cuts.as_ref().and_then(|cuts| Some((cuts, cuts.choose(all.clone())?)))
        else {
            ending.uncut.extend((status.end > Offset::ZERO).then(|| at.0.clone()));
            commands.push(((at, id), CutCommand::KeepAll));
            continue;
        };

        ending.shortened.extend(cuts.has_transactions_beyond(&cut.records).then(|| at.0.clone()));
        for it in &cut.offsets {
            let position = Position {
                offset: it.offset.as_i64(),
                leader_epoch: LINK_EPOCH,
                metadata: it.metadata.clone(),
            };
            ending.offsets.entry(it.group.clone()).or_default().insert(at.clone(), position);
        }
        commands.push(((at, id), CutCommand::EndAt(cut.id)));
    }
    send(destination, &RETRY, commands).await
}

fn partitions_of(copies: &[Copy]) -> Vec<TopicPartition> {
    copies.iter().map(|(at, _)| at.clone()).collect()
}

fn has_transactions(status: &CutStatus) -> bool {
    let is_empty = |cuts: &CopyCuts| cuts.current().is_some_and(|cut| cut.id == Default::default());
    !status.cuts.as_ref().is_none_or(is_empty)
}

/// A link copies an offset only after a cut contains the output before that offset. So a greater copied offset is from
/// after the cut, and has no transaction in between.
async fn advance(
    destination: &Client,
    group: &str,
    of_cut: &BTreeMap<TopicPartition, Position>,
) -> Result<(), Error> {
    let present = destination.consumer_group_offsets(group, false).await?;
    let mut due = BTreeMap::new();
    for (at, wanted) in of_cut {
        let current = present.get(at).cloned().transpose()?;
        if current.is_none_or(|current| is_from_link(&current) && current.offset < wanted.offset) {
            due.insert(at.clone(), wanted.clone());
        }
    }
    destination.alter_consumer_group_offsets(group, &due).await
}
