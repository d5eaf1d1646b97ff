//! Compares the positions of consumer groups and share groups.

use std::collections::BTreeSet;

use broker_client::groups::Position;
use broker_client::{Error, ErrorKind, TopicPartition};
use broker_core::service::group::GroupType;
use tokio::time::{Instant, sleep};

use super::POLL;
use super::offsets::{Copies, Copy};
use crate::diff::TopicDiff;
use crate::groups::{Group, Groups, is_from_link};
use crate::link::Link;
use crate::report::{Difference, Kind, Report};

/// How many partitions a line about a group names.
const NAMED: usize = 5;

/// The source's side of a comparison.
pub(crate) struct GroupCheck<'a> {
    /// A group that still runs may have any position between this earlier one and that in `source`.
    pub(crate) earlier: &'a Groups,
    pub(crate) source: &'a Groups,
    pub(crate) copies: &'a Copies,
    /// Whether to pass over the positions that a promotion would set.
    pub(crate) expects_copy: bool,
}

/// How a group's position in the destination relates to that at the source.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Relation {
    Equal,
    /// A client has set it, and the group no longer runs at the source.
    Moved,
    /// The link could still set it.
    Stale,
    /// Clients use the group in both clusters, or its members in the destination keep the link from setting it.
    Conflict,
}

#[derive(Default)]
pub(super) struct Findings {
    pub(super) differences: Vec<Difference>,
    pub(super) warnings: Vec<String>,
    /// Whether a running link, or an election, may still remove a difference.
    pub(super) is_pending: bool,
}

impl Link {
    /// The groups of the source, with those that it does not list although the destination or `--groups` has them.
    pub(crate) async fn source_groups(&self, diff: &TopicDiff, is_stable: bool) -> Groups {
        let is_wanted =
            |(name, _): &TopicPartition| diff.linked.contains_key(name) || diff.promoted.contains_key(name);
        let present = Groups::read(&self.destination, &self.groups, false).await;
        let mut source = Groups::read(&self.source, &self.groups, is_stable).await;

        source.add_unlisted(&self.source, present.reading(is_wanted), is_stable).await;
        source.add_unlisted(&self.source, self.groups.literal_groups(), is_stable).await;

        // A source without share groups cannot have this one.
        let is_unsupported = |error: &Error| matches!(error.kind, ErrorKind::Unsupported { .. });
        for group in source.all.values_mut().filter(|group| group.group_type == GroupType::Share) {
            if group.protocol_type.is_empty() && group.positions.as_ref().is_err_and(is_unsupported) {
                group.positions = Ok(Default::default());
            }
        }
        source.add_queues(&self.source, None, |at| is_wanted(at) || diff.absent.contains_key(&at.0)).await;
        source
    }

    /// Compares until the positions are equal, or until the deadline.
    pub(crate) async fn await_groups(&self, check: &GroupCheck<'_>, deadline: Instant, report: &mut Report) {
        loop {
            let present = self.destination_groups(check).await;
            let mut findings = check.compare(&present);
            self.compare_queues(check, &present, &mut findings).await;
            if !findings.is_pending || Instant::now() >= deadline {
                return self.add_findings(findings, check.source, report);
            }
            sleep(POLL).await;
        }
    }

    /// The same while the groups at the source go on. Returns their last positions.
    pub(super) async fn follow_and_compare_groups(
        &self,
        diff: &TopicDiff,
        copies: &Copies,
        earlier: &Groups,
        deadline: Instant,
        report: &mut Report,
    ) -> Groups {
        loop {
            // The destination comes first, so that it cannot be newer than the source.
            let present = self
                .destination_groups(&GroupCheck { earlier, source: earlier, copies, expects_copy: false })
                .await;
            let source = self.source_groups(diff, false).await;
            let unknown = source.unknown("source", |partition| copies.contains_key(partition));
            let check = GroupCheck { earlier, source: &source, copies, expects_copy: false };
            let mut findings = check.compare(&present);
            self.compare_queues(&check, &present, &mut findings).await;

            if !findings.is_pending || Instant::now() >= deadline {
                report.extend(unknown);
                self.add_findings(findings, &source, report);
                return source;
            }
            sleep(5 * POLL).await;
        }
    }

    async fn destination_groups(&self, check: &GroupCheck<'_>) -> Groups {
        let mut present = Groups::read(&self.destination, &self.groups, false).await;
        let wanted = check.source.reading(|partition| check.copies.contains_key(partition));
        present.add_unlisted(&self.destination, wanted, false).await;
        present.add_queues(&self.destination, Some(check.source), |at| check.copies.contains_key(at)).await;
        present
    }

    fn add_findings(&self, findings: Findings, source: &Groups, report: &mut Report) {
        report.extend(findings.differences);
        report.warnings.extend(findings.warnings);

        let existing = source.all.iter().filter(|(_, group)| group.may_exist());
        for pattern in self.groups.unmatched(&existing.map(|(name, _)| name.as_str()).collect()) {
            report.warnings.push(format!("--groups '{pattern}' matches no group with offsets at the source"));
        }
    }
}

impl GroupCheck<'_> {
    fn compare(&self, present: &Groups) -> Findings {
        let is_wanted = |partition: &TopicPartition| self.copies.contains_key(partition);
        let mut findings =
            Findings { differences: present.unknown("destination", is_wanted), ..Findings::default() };
        findings.is_pending = !findings.differences.is_empty();

        let names: BTreeSet<&str> =
            self.source.reading(is_wanted).chain(present.reading(is_wanted)).map(|(name, _)| name).collect();
        for name in names {
            self.compare_group(name, [self.source.all.get(name), present.all.get(name)], &mut findings);
        }
        findings
    }

    fn compare_group<'a>(&self, name: &str, groups: [Option<&'a Group>; 2], findings: &mut Findings) {
        let partitions: BTreeSet<_> =
            groups.iter().flatten().flat_map(|group| group.known()).map(|(at, _)| at).collect();
        let members = groups.map(|group| group.is_some_and(|group| group.has_members));
        let mut moved = Vec::new();
        let mut different = Vec::new();

        for (partition, copy) in partitions.into_iter().filter_map(|at| Some((at, self.copies.get(at)?))) {
            let position =
                |group: Option<&'a Group>| group.map_or(Ok(None), |group| group.position(partition));
            // A position that cannot be read is a difference of its own.
            let (Ok(source), Ok(present)) = (position(groups[0]), position(groups[1])) else { continue };
            let earlier = self
                .earlier
                .all
                .get(name)
                .map_or(Ok(None), |group| group.position(partition))
                .unwrap_or(source);

            let line = || {
                let shown = |position: Option<&Position>| {
                    position.map_or("no offset".to_owned(), |it| it.offset.to_string())
                };
                format!(
                    "{}/{}: {} at the source, {} in the destination",
                    partition.0,
                    partition.1,
                    shown(source),
                    shown(present)
                )
            };
            match relation([earlier, source], present, members, copy) {
                Relation::Equal => {}
                Relation::Moved => moved.push(line()),
                Relation::Stale if self.expects_copy => {}
                relation => {
                    findings.is_pending |= relation == Relation::Stale;
                    different.push(line());
                }
            }
        }

        if !different.is_empty() {
            let remedy = match members {
                [_, true] => {
                    "The group has members in the destination cluster: stop them, so that its offsets can be set"
                }
                [true, false] => "Stop the group at the source, or delete it in the destination cluster",
                [false, false] => {
                    "Let the link or the promotion set the offsets, or use `flotilla group reset-offsets`"
                }
            };
            let text = format!("group '{name}' differs ({}). {remedy}", list(different));
            findings.differences.push(Difference::new(Kind::Group, name, text));
        }
        if moved.is_empty() {
            return;
        }

        // The position of a share group does not show whether a link or a worker has set it.
        if !members[1] && groups[1].is_some_and(|group| group.group_type == GroupType::Share) {
            findings.warnings.push(format!(
                "share group '{name}' has already moved, or was reset at the source while the link was down. It keeps \
                 its offsets in the destination cluster ({}). To use the offsets of the source, delete the group in the \
                 destination cluster",
                list(moved)
            ));
        } else {
            findings.warnings.push(format!(
                "group '{name}' has already moved, and keeps its offsets in the destination cluster ({}). If these \
                 offsets are left over from a rehearsal, delete the group in the destination cluster",
                list(moved)
            ));
        }
    }
}

/// `members` says whether the group has members at the source, and in the destination.
fn relation(
    [earlier, source]: [Option<&Position>; 2],
    present: Option<&Position>,
    members: [bool; 2],
    copy: &Copy,
) -> Relation {
    // The link never sets a position beyond the records.
    let offset = |position: Option<&Position>| position.map(|it| it.offset);
    let cut = earlier.map(|it| it.offset.min(copy.source_end));
    let (low, high) = (cut.min(offset(source)), offset(earlier).max(offset(source)));
    if (low..=high).contains(&offset(present)) {
        return Relation::Equal;
    }

    let is_own = present.is_some_and(|position| !is_from_link(position));
    let is_ahead = offset(present) > high;
    match members {
        _ if copy.is_promoted && source.is_none() => Relation::Equal,
        _ if copy.is_promoted && is_own => Relation::Moved,
        [true, _] if is_own && is_ahead && source.is_some() => Relation::Conflict,
        _ if is_own && is_ahead => Relation::Moved,
        [_, true] => Relation::Conflict,
        _ => Relation::Stale,
    }
}

fn list(mut lines: Vec<String>) -> String {
    if lines.len() > NAMED {
        let more = format!("and {} more", lines.len() - NAMED);
        lines.splice(NAMED.., [more]);
    }
    lines.join("; ")
}
