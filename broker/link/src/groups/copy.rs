//! Sets the positions of groups in the destination. Groups can move one at a time, so a group that has moved must never be set back.

use std::collections::{BTreeMap, HashMap};

use broker_client::groups::Position;
use broker_client::{Client, Error, TopicPartition};
use broker_core::link::LINK_EPOCH;
use broker_core::service::group::GroupType;
use kafka_protocol::ResponseError;

use super::Ends;
use super::read::{Group, Groups};
use crate::link::Link;
use crate::report::{Difference, Kind};

/// A partition in which positions can be set.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Destination {
    /// The offsets that the link has copied.
    pub(crate) start: i64,
    pub(crate) end: i64,
    pub(crate) is_promoted: bool,
}

/// Copies positions, and remembers what it has copied.
#[derive(Default)]
pub(crate) struct Copier {
    /// Whether the destination hides [`LINK_EPOCH`] from consumers.
    pub(crate) marks_offsets: bool,
    /// The last position that each group should have got.
    seen: HashMap<String, Ends>,
}

impl Copier {
    pub(crate) fn new(marks_offsets: bool) -> Self {
        Self { marks_offsets, seen: HashMap::new() }
    }

    /// Copies the positions of `source` in these partitions. `limit` returns the highest position that a group may get, or `None`
    /// if it may not advance. Returns what has failed.
    pub(crate) async fn copy(
        &mut self,
        link: &Link,
        source: &Groups,
        partitions: &BTreeMap<TopicPartition, Destination>,
        limit: impl Fn(&str, &TopicPartition) -> Option<i64>,
    ) -> Vec<Difference> {
        let is_wanted = |partition: &TopicPartition| partitions.contains_key(partition);
        let mut present = Groups::read(&link.destination, &link.groups, false).await;
        present.add_unlisted(&link.destination, source.reading(is_wanted), false).await;
        if source.gaps.is_empty() {
            self.seen.retain(|name, _| source.all.contains_key(name));
        }

        let mut failures = Vec::new();
        for (name, _) in source.reading(is_wanted) {
            match self
                .copy_group(link, name, [&source.all[name], &present.all[name]], partitions, &limit)
                .await
            {
                Err(error) if !has_moved(&error) => {
                    let text = format!(
                        "cannot set the offsets of group '{name}' in the destination cluster: {error}"
                    );
                    failures.push(Difference::new(Kind::Group, name, text));
                }
                _ => {}
            }
        }
        failures
    }

    async fn copy_group(
        &mut self,
        link: &Link,
        name: &str,
        [source, present]: [&Group; 2],
        partitions: &BTreeMap<TopicPartition, Destination>,
        limit: &impl Fn(&str, &TopicPartition) -> Option<i64>,
    ) -> Result<(), Error> {
        // A leader epoch of the source would send a consumer back to the start, or make it wait forever.
        let leader_epoch = if self.marks_offsets { LINK_EPOCH } else { -1 };
        let seen = self.seen.entry(name.to_owned()).or_default();
        seen.retain(|partition, _| !matches!(source.position(partition), Ok(None)));

        let mut wanted = Ends::new();
        let mut due = BTreeMap::new();
        let mut set_back = Ends::new();
        for (partition, position) in source.known() {
            let Some(destination) = partitions.get(partition) else { continue };
            let current = present.position(partition).map_err(Clone::clone)?;
            let Some(offset) = allowed(position.offset, limit(name, partition), current, destination) else {
                continue;
            };

            let position = Position { offset, leader_epoch, metadata: position.metadata.clone() };
            wanted.insert(partition.clone(), offset);
            if is_due(&position, seen.get(partition).copied(), current, destination.is_promoted) {
                due.insert(partition.clone(), position);
                set_back
                    .extend(current.filter(|it| offset < it.offset).map(|it| (partition.clone(), it.offset)));
            }
        }

        // Since `source` was read, a promotion or another link may have copied a newer position, which looks like a reset.
        if !set_back.is_empty() {
            let latest = Group::read(&link.source, name, source.group_type, false).await;
            for partition in not_reset(&set_back, &latest) {
                due.remove(partition);
                wanted.remove(partition);
            }
        }

        set_positions(&link.destination, name, source.group_type, &due).await?;
        seen.extend(wanted);
        Ok(())
    }
}

/// The position that a group may get, if it is at `offset` in the source. `None` if it must stay where it is.
fn allowed(
    offset: i64,
    limit: Option<i64>,
    current: Option<&Position>,
    destination: &Destination,
) -> Option<i64> {
    let offset = offset.min(destination.end);
    // Without any position, a consumer would follow `auto.offset.reset` and could skip everything.
    let limit = limit.unwrap_or(destination.start);

    match current {
        _ if offset <= limit => Some(offset),
        Some(current) if offset < current.offset => Some(offset),
        Some(current) if limit <= current.offset => None,
        _ => Some(limit),
    }
}

/// The partitions in which the `source` does not confirm that the group is behind its `current` offset in the destination.
fn not_reset<'a>(current: &'a Ends, source: &'a Group) -> impl Iterator<Item = &'a TopicPartition> {
    let is_reset =
        |partition, offset| matches!(source.position(partition), Ok(Some(it)) if it.offset < offset);
    current
        .iter()
        .filter(move |(partition, offset)| !is_reset(partition, **offset))
        .map(|(partition, _)| partition)
}

/// Whether to set a position. `seen` is the one that was wanted before, unless the link has just started.
fn is_due(wanted: &Position, seen: Option<i64>, current: Option<&Position>, is_promoted: bool) -> bool {
    let is_news = seen != Some(wanted.offset);
    match current {
        // In a linked topic, it may have expired because the group has no members. In a promoted one, it may have been deleted.
        None => is_news || !is_promoted,
        Some(current) if is_from_link(current) => {
            (current.offset, &current.metadata) != (wanted.offset, &wanted.metadata)
        }
        // Share groups, and consumer groups below feature level 11, carry no mark.
        Some(current) if seen == Some(current.offset) => is_news,
        Some(current) => is_news && wanted.offset > current.offset && !is_promoted,
    }
}

/// Whether a link has committed the offset, and no consumer since.
pub(crate) fn is_from_link(position: &Position) -> bool {
    position.leader_epoch == LINK_EPOCH
}

/// Whether a group has refused a change from outside, because it has members.
pub(crate) fn has_moved(error: &Error) -> bool {
    use ResponseError::{IllegalGeneration, NonEmptyGroup, RebalanceInProgress, UnknownMemberId};
    matches!(error.code(), Some(UnknownMemberId | IllegalGeneration | RebalanceInProgress | NonEmptyGroup))
}

/// Commits offsets, or sets the start offsets of a share group.
pub(crate) async fn set_positions(
    client: &Client,
    group: &str,
    group_type: GroupType,
    positions: &BTreeMap<TopicPartition, Position>,
) -> Result<(), Error> {
    if group_type != GroupType::Share || positions.is_empty() {
        return client.alter_consumer_group_offsets(group, positions).await;
    }
    let starts = positions.iter().map(|(partition, position)| (partition.clone(), position.offset));
    client.set_offsets(group, group_type, &starts.collect()).await
}

#[cfg(test)]
mod tests {
    use super::*;

    fn due(wanted: i64, seen: Option<i64>, current: Option<Position>, is_promoted: bool) -> bool {
        is_due(&Position::at(wanted), seen, current.as_ref(), is_promoted)
    }

    #[test]
    fn an_offset_follows_the_source_until_the_group_has_moved() {
        let own = |offset| Some(Position::at(offset));
        let marked = |offset| Some(Position { leader_epoch: LINK_EPOCH, ..Position::at(offset) });

        assert!(due(10, Some(10), None, false), "it has expired in the destination");
        assert!(due(10, Some(5), own(5), false) && due(10, None, own(5), false), "the source has gone on");
        assert!(due(0, Some(10), own(10), false), "it was reset at the source");
        assert!(due(20, None, marked(100), false), "it was reset at the source while the link was down");
        assert!(!due(10, Some(10), own(3), false), "it was reset in the destination");
        for seen in [None, Some(5), Some(10)] {
            assert!(!due(10, seen, own(20), false), "the group has read on in the destination");
        }

        assert!(due(10, None, marked(5), true), "the group still reads a promoted topic at the source");
        assert!(
            !due(10, None, own(5), true) && !due(10, Some(10), None, true),
            "the destination decides now"
        );
    }

    #[test]
    fn a_group_goes_back_only_where_the_source_confirms_a_reset() {
        let partition = |number| ("orders".to_owned(), number);
        let current: Ends = (0..5).map(|number| (partition(number), 10)).collect();
        let failed = Error::check(ResponseError::NotCoordinator.code(), None).unwrap_err();
        let positions = [Ok(Position::at(9)), Ok(Position::at(10)), Ok(Position::at(11)), Err(failed)];
        let source = Group {
            group_type: GroupType::Classic,
            protocol_type: String::new(),
            has_members: false,
            positions: Ok((0..).map(partition).zip(positions).collect()),
        };

        let kept: Vec<i32> = not_reset(&current, &source).map(|(_, number)| *number).collect();

        assert_eq!(kept, [1, 2, 3, 4]);
    }

    #[test]
    fn a_group_advances_only_to_its_limit_and_goes_back_at_once() {
        let destination = Destination { start: 5, end: 100, is_promoted: false };
        let at = |offset, limit, current: Option<i64>| {
            allowed(offset, limit, current.map(Position::at).as_ref(), &destination)
        };

        assert_eq!(at(200, Some(i64::MAX), Some(50)), Some(100));
        assert_eq!(at(90, Some(70), Some(50)), Some(70));
        assert_eq!([at(90, Some(40), Some(50)), at(90, None, Some(50))], [None, None]);
        assert_eq!(at(20, None, Some(50)), Some(20));
        assert_eq!(at(90, None, None), Some(5));
    }
}
