//! `group describe`: the members of a group, and how far it has come in each partition.

use std::io::Write;

use broker_client::Client;
use broker_client::groups::{GroupView, PartitionLag, share};
use broker_core::record::now_ms;
use broker_core::service::group::GroupType;
use broker_core::service::share::ShareProgress;
use flotilla_ops::note;
use flotilla_ops::table::{Table, count, printable};
use serde::{Serialize, Serializer};
use serde_json::json;

use super::awaiting::AwaitingCounts;
use super::refusal::{absent, refusal};
use crate::cli::args::Bootstrap;
use crate::cli::connect::{Wait, connect, for_display, hint_at_gap};
use crate::cli::failure::Failure;

/// A partition of a group in the output. The field names are those in JSON, which scripts use: add new ones, and don't
/// rename old ones.
#[derive(Serialize)]
#[serde(rename_all = "kebab-case")]
struct Progress {
    topic: String,
    partition: i32,
    /// The offset at which the group continues; null if it has committed none, or a negative one.
    committed: Option<i64>,
    /// The offset after the last record; null if the partition has no leader.
    end: Option<i64>,
    /// Records that the group has not read or settled, without those that are deleted. Without a commit, all records.
    lag: Option<i64>,
    /// The member that reads the partition; null in a share group.
    member: Option<String>,
    /// All members that read it.
    members: Vec<String>,
    /// The records of a share group by their state.
    #[serde(serialize_with = "counts")]
    records: Option<ShareProgress>,
    /// How long its first waiting record has been due, and when its next delayed one will be, in milliseconds since 1970.
    oldest_waiting_ms: Option<u64>,
    next_due_ms: Option<i64>,
    /// Whether it may leave new records unread, because too many are delayed.
    at_delay_bound: Option<bool>,
}

fn counts<S: Serializer>(records: &Option<ShareProgress>, serializer: S) -> Result<S::Ok, S::Error> {
    records.map(|it| share::counts(&it, '-')).serialize(serializer)
}

pub(super) fn run(name: &str, at: &Bootstrap, out: &mut impl Write) -> Result<(), Failure> {
    let client = connect(at)?;
    let group = client
        .describe_group(name)
        .wait()
        .map_err(|error| refusal(name, error))?
        .ok_or_else(|| absent(name))?;
    let is_share = group.group_type == GroupType::Share;
    let partitions = partitions(&group, &client)?;
    let lag: i64 = partitions.iter().filter_map(|partition| partition.lag).sum();
    let is_complete = partitions.iter().all(|it| if is_share { it.lag.is_some() } else { it.end.is_some() });
    let topics = partitions.iter().map(|it| it.topic.as_str()).collect();
    let awaiting = is_share.then(|| AwaitingCounts::find(&client, name, topics));
    if at.json {
        let total = awaiting.as_ref().map(AwaitingCounts::total);
        let by_topic = awaiting.as_ref().map(AwaitingCounts::by_topic).unwrap_or_default();
        let shown = json!({"group": name, "group-type": group.group_type.as_str(), "state": group.state,
                           "protocol": group.assignor, "lag": lag, "complete": is_complete, "members": group.members,
                           "partitions": partitions, "awaiting-redrive": total.and_then(|it| it.known()),
                           "awaiting-redrive-complete": total.map(|it| it.is_complete), "awaiting-redrive-by-topic": by_topic,
                           "redrive-position": group.is_redrive_position()});
        return Ok(writeln!(out, "{shown}")?);
    }
    let members = count(group.members.len(), "member");
    let or_more = if is_complete { "" } else { " or more" };
    let (name, GroupView { state, group_type, .. }) = (printable(name), &group);
    writeln!(out, "{name}: {state}, {members}, lag {lag}{or_more}, type {group_type}")?;
    write!(out, "{}", if is_share { share_table(&partitions) } else { table(&partitions) })?;
    if let Some(awaiting) = &awaiting {
        awaiting.lines().try_for_each(|line| writeln!(out, "{line}"))?;
        awaiting.hint();
    }
    if group.is_redrive_position() {
        note!(
            "This group is not a consumer, so it has no lag. The group only records which dead letters were redriven."
        );
    }
    let uncommitted =
        partitions.iter().filter(|it| !is_share && it.committed.is_none() && it.lag > Some(0)).count();
    if uncommitted > 0 {
        note!(
            "Hint: the group has no committed offset in {}, so all their records count as lag",
            count(uncommitted, "partition")
        );
    }
    let total = share::total(partitions.iter().filter_map(|it| it.records));
    let ShareProgress { archiving, held, behind_transaction, next_due_ms, .. } = total;
    if let Some(due_ms) = next_due_ms {
        note!(
            "The next delayed record is due in {}.",
            seconds(due_ms.saturating_sub(now_ms()).max(0).unsigned_abs())
        );
    }
    if total.is_at_delay_bound || total.is_at_blocked_limit {
        let limit = total.limit();
        note!(
            "Hint: a partition has reached {}, so the group may leave new records of that partition unread. To deliver \
             them, {}",
            limit.name(),
            limit.remedy()
        );
    }
    if held > 0 {
        note!(
            "Hint: the group has {}. A held record has failed, and blocks its key",
            count(held, "held record")
        );
    }
    if behind_transaction > 0 {
        note!("The lag omits up to {} behind an open transaction.", count(behind_transaction, "record"));
    }
    if archiving > 0 {
        note!(
            "Hint: {} not in the dead-letter topic yet. If this persists, check that the topic exists and has \
             errors.deadletterqueue.group.enable=true. A compacted topic rejects dead letters without a key. \
             `flotilla cluster status` shows the cause",
            count(archiving, "record") + if archiving == 1 { " is" } else { " are" }
        );
    }
    Ok(())
}

fn partitions(group: &GroupView, client: &Client) -> Result<Vec<Progress>, Failure> {
    let offsets = client
        .group_offsets(&group.name, group.group_type)
        .wait()
        .map_err(|error| refusal(&group.name, error))?;

    let positions = offsets.positions();
    let assigned = group.assignments().map(|(_, topic, _)| topic);
    client.find_topics(positions.keys().map(|(topic, _)| topic.as_str()).chain(assigned).collect()).wait()?;

    let found = for_display(client).partition_lags(group, &offsets, |_| true).wait();
    hint_at_gap(found.failure);
    let partitions = found.known.into_iter().map(|((topic, partition), lag)| {
        let PartitionLag { committed, end, lag, members, records } = lag;
        let member = members.last().filter(|_| group.group_type != GroupType::Share).cloned();
        Progress {
            topic,
            partition,
            committed,
            end,
            lag,
            member,
            members,
            records,
            oldest_waiting_ms: records.map(|it| it.oldest_waiting_ms),
            next_due_ms: records.and_then(|it| it.next_due_ms),
            at_delay_bound: records.map(|it| it.is_at_delay_bound),
        }
    });
    Ok(partitions.collect())
}

fn seconds(millis: u64) -> String {
    format!("{}s", millis / 1_000)
}

fn cell(value: Option<impl ToString>) -> String {
    value.map_or_else(|| "-".to_owned(), |value| value.to_string())
}

fn table(partitions: &[Progress]) -> Table {
    let mut table = Table::new(["TOPIC", "PARTITION", "COMMITTED", "END", "LAG", "MEMBER"]);
    for Progress { topic, partition, committed, end, lag, member, .. } in partitions {
        let (topic, partition) = (topic.clone(), partition.to_string());
        table.row([topic, partition, cell(*committed), cell(*end), cell(*lag), cell(member.as_ref())]);
    }
    table
}

fn share_table(partitions: &[Progress]) -> Table {
    let is_ordered = partitions.iter().any(|partition| partition.records.is_some_and(|it| it.is_ordered));
    let mut table = Table::new([
        "TOPIC",
        "PARTITION",
        "START",
        "END",
        "WAITING",
        "LOCKED",
        "RETRIED",
        "ARCHIVED",
        "DEAD-LETTERED",
        "MEMBERS",
        "DELAYED",
        "OLDEST",
        "BLOCKED",
    ]);
    for Progress { topic, partition, committed, end, members, records, .. } in partitions {
        table.row([
            topic.clone(),
            partition.to_string(),
            cell(*committed),
            cell(*end),
            cell(records.map(|it| it.waiting())),
            cell(records.map(|it| it.locked)),
            cell(records.map(|it| it.retried)),
            cell(records.map(|it| it.archived)),
            cell(records.map(|it| it.dead_lettered)),
            members.len().to_string(),
            cell(records.map(|it| it.delayed)),
            cell(records.filter(|it| it.waiting() > 0).map(|it| seconds(it.oldest_waiting_ms))),
            cell(records.map(|it| it.blocked)),
        ]);
    }
    table.keeping_last_column(is_ordered)
}
