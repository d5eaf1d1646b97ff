//! Sets the positions of groups in the destination. Groups can move one at a time, so a group that has moved must never be set back.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use broker_client::groups::Position;
use broker_client::{Client, Error, TopicPartition};
use broker_core::link::LINK_EPOCH;
use broker_core::protocol::ConfigResource;
use broker_core::service::group::GroupType;
use broker_core::service::share::REDRIVE_INFIX;
use broker_core::share::QueueState;
use broker_queues::redrive::clamped;
use kafka_protocol::ResponseError;

use super::Ends;
use super::queues::{await_reset, configs_warning, is_denied, was_reset};
use super::read::{Group, Groups};
use crate::link::Link;
use crate::origin::Lacks;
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
    groups: HashMap<String, Memory>,
}

/// What a link remembers of one group.
#[derive(Default)]
struct Memory {
    /// The last position that the group should have got.
    seen: Ends,
    /// The last state of a share group that was installed.
    installed: BTreeMap<TopicPartition, QueueState>,
}

/// The result of one round of copying.
#[derive(Default)]
pub(crate) struct Outcome {
    pub(crate) failures: Vec<Difference>,
    /// A warning for each group in which an offset of a client was replaced.
    pub(crate) replaced: Vec<String>,
    /// A warning for each share group whose configs the link may not copy.
    pub(super) denied: Vec<String>,
    /// The partitions in which the position of a group could not be brought up to date.
    pub(super) outdated: BTreeSet<TopicPartition>,
    /// For each topic that share groups read.
    pub(super) lacks: BTreeMap<String, Lacks>,
}

/// What one round of copying has read.
struct Round<'a> {
    link: &'a Link,
    source: &'a Groups,
    safe: Option<&'a Groups>,
    present: &'a Groups,
    partitions: &'a BTreeMap<TopicPartition, Destination>,
}

impl Copier {
    /// Copies the groups of `source` in these partitions, but lets none advance beyond its state in `safe`.
    pub(crate) async fn copy(
        &mut self,
        link: &Link,
        source: &Groups,
        partitions: &BTreeMap<TopicPartition, Destination>,
        safe: Option<&Groups>,
    ) -> Outcome {
        let is_wanted = |partition: &TopicPartition| partitions.contains_key(partition);
        let mut present = Groups::read(&link.destination, &link.groups, false).await;
        present.add_unlisted(&link.destination, source.reading(is_wanted), false).await;
        present.add_queues(&link.destination, Some(source), is_wanted).await;
        if source.gaps.is_empty() {
            self.groups.retain(|name, _| source.all.contains_key(name));
        }

        let round = Round { link, source, safe, present: &present, partitions };
        let mut outcome = Outcome { outdated: round.unread(), ..Outcome::default() };
        for (name, _) in source.reading(is_wanted) {
            round.copy_configs(name, &mut outcome).await;
            match round.copy_group(name, self.groups.entry(name.to_owned()).or_default()).await {
                Ok(replaced) => outcome.replaced.extend(replaced),
                Err(error) if has_moved(&error) => {}
                Err(error) => {
                    let text = format!(
                        "cannot set the offsets of group '{name}' in the destination cluster: {error}"
                    );
                    outcome.failures.push(Difference::new(Kind::Group, name, text));
                    outcome.outdated.extend(source.all[name].known().map(|(at, _)| at.clone()));
                }
            }
        }
        outcome
    }
}

impl Round<'_> {
    /// The partitions with a copied offset whose value at the source is unknown.
    fn unread(&self) -> BTreeSet<TopicPartition> {
        let mut unread = BTreeSet::new();
        for (name, group) in &self.present.all {
            for (at, _) in group.known().filter(|(_, position)| is_from_link(position)) {
                let is_unknown =
                    |it: &Groups| it.all.get(name).map_or(!it.gaps.is_empty(), |it| it.position(at).is_err());
                if is_unknown(self.source) || self.safe.is_some_and(is_unknown) {
                    unread.insert(at.clone());
                }
            }
        }
        unread
    }

    /// Copies the configs of a share group until the group has moved, and notes what its copy lacks.
    async fn copy_configs(&self, name: &str, outcome: &mut Outcome) {
        let Some((queue, copy)) = self.source.queues.get(name).zip(self.present.queues.get(name)) else {
            return;
        };
        let is_linked = |at: &TopicPartition| self.partitions.get(at).is_some_and(|it| !it.is_promoted);
        let follows = !self.present.all[name].has_members && queue.states.keys().all(is_linked);

        let altered = match queue.config_changes(copy) {
            Ok(changes) if follows && !changes.is_empty() => {
                self.link.destination.alter_configs(ConfigResource::Group, name, &changes).await
            }
            Err(error) if follows => Err(error),
            _ => Ok(()),
        };
        match &altered {
            Ok(()) => {}
            Err(error) if is_denied(error) => outcome.denied.push(configs_warning(name)),
            Err(error) => {
                let text = format!("cannot copy the configs of share group '{name}': {error}");
                outcome.failures.push(Difference::new(Kind::Configs, name, text));
            }
        }

        // A source that fails in the middle of a round must not erase what is recorded.
        if altered.as_ref().is_err_and(|error| !is_denied(error)) && queue.configs.is_err() {
            return;
        }
        for (at, _) in queue.states.iter().filter(|(_, state)| state.is_ok()) {
            let lacks = outcome.lacks.entry(at.0.clone()).or_default();
            lacks.jobs |= queue.is_unsupported(at) || copy.is_unsupported(at);
            lacks.configs |= altered.is_err();
        }
    }

    /// Returns a warning if an offset of a client was replaced.
    async fn copy_group(&self, name: &str, memory: &mut Memory) -> Result<Option<String>, Error> {
        let source = &self.source.all[name];
        let present = &self.present.all[name];
        memory.seen.retain(|partition, _| !matches!(source.position(partition), Ok(None)));

        let mut wanted = Ends::new();
        let mut due = BTreeMap::new();
        let mut set_back = Ends::new();
        let mut following = Vec::new();
        for (partition, position) in source.known() {
            let Some(destination) = self.partitions.get(partition) else { continue };
            let current = present.position(partition).map_err(Clone::clone)?;
            if current.is_some() && self.lacks_state(name, partition) {
                continue;
            }

            let seen = memory.seen.get(partition).copied();
            let is_untouched =
                seen.zip(current).is_some_and(|(seen, it)| it.offset <= seen.max(destination.start));
            let is_reset = is_untouched && !destination.is_promoted && self.is_reset(name, partition, memory);
            // A reset wipes the settled jobs at once, even if the start offset may not advance yet.
            let position = self.allowed_position(name, partition, position, current);
            let position = position.or_else(|| current.filter(|_| is_reset).cloned());
            if !destination.is_promoted || seen == current.map(|it| it.offset) {
                following.push(partition);
            }
            let Some(position) = position else { continue };

            let offset = position.offset;
            let is_installed =
                current.is_some_and(|it| it.offset <= offset) && self.can_advance(name, partition, offset);
            wanted.insert(partition.clone(), offset);
            if is_reset || (!is_installed && is_due(&position, seen, current, destination.is_promoted)) {
                due.insert(partition.clone(), position);
                set_back
                    .extend(current.filter(|it| offset < it.offset).map(|it| (partition.clone(), it.offset)));
            }
        }

        // Since `source` was read, a promotion or another link may have copied a newer position, which looks like a reset.
        if !set_back.is_empty() {
            let latest = Group::read(&self.link.source, name, source.group_type, false).await;
            for partition in not_reset(&set_back, &latest) {
                due.remove(partition);
                wanted.remove(partition);
                following.retain(|it| *it != partition);
            }
        }

        set_positions(&self.link.destination, name, source.group_type, &due).await?;
        memory.seen.extend(wanted);
        memory.installed.retain(|partition, _| !due.contains_key(partition));

        for partition in following.into_iter().filter(|_| !present.has_members) {
            self.install(name, partition, due.contains_key(partition), memory).await?;
        }
        Ok(self.replaced(name, &due))
    }

    /// The position that a group may get, if it has `position` at the source. `None` if it must stay where it is.
    fn allowed_position(
        &self,
        name: &str,
        partition: &TopicPartition,
        position: &Position,
        current: Option<&Position>,
    ) -> Option<Position> {
        let destination = &self.partitions[partition];
        let safe = self.safe.and_then(|safe| safe.all.get(name)?.position(partition).ok()?);
        let offset = allowed(position.offset, safe.map(|it| it.offset), current, destination)?;

        // The metadata of a redrive lists letters whose jobs were appended again, so it must wait for those records.
        let metadata = if name.contains(REDRIVE_INFIX) {
            let mut known =
                safe.into_iter().chain(current).map(|it| clamped(it.clone(), name, destination.end));
            known.find(|it| it.offset == offset).map(|it| it.metadata).unwrap_or_default()
        } else {
            position.metadata.clone()
        };

        // A leader epoch of the source would send a consumer back to the start, or make it wait forever.
        Some(Position { offset, leader_epoch: LINK_EPOCH, metadata })
    }

    /// Whether a leader has failed to report the state of a share group. A new start offset would wipe the copied state.
    fn lacks_state(&self, name: &str, partition: &TopicPartition) -> bool {
        let all = [self.source, self.present].into_iter().chain(self.safe);
        all.filter_map(|groups| groups.queues.get(name)?.states.get(partition)).any(Result::is_err)
    }

    /// Whether a share group was reset at the source since its state was installed.
    fn is_reset(&self, name: &str, partition: &TopicPartition, memory: &Memory) -> bool {
        let states = memory.installed.get(partition).zip(self.source.queue_state(name, partition));
        states.is_some_and(|(installed, latest)| was_reset(installed, latest))
    }

    /// The state of a share group whose records are all copied, unless the group was reset since.
    fn safe_state(&self, name: &str, partition: &TopicPartition) -> Option<&QueueState> {
        let latest = self.source.queue_state(name, partition)?;
        self.safe?.queue_state(name, partition).filter(|safe| !was_reset(safe, latest))
    }

    /// Whether an installation alone brings a share group to `offset`. Unlike a new start offset, it wipes nothing.
    fn can_advance(&self, name: &str, partition: &TopicPartition, offset: i64) -> bool {
        let Destination { start, end, .. } = self.partitions[partition];
        let states = self.source.queue_state(name, partition).zip(self.present.queue_state(name, partition));

        // Jobs that only the destination has settled may be left from before a reset that no link has seen.
        self.safe_state(name, partition).is_some_and(|safe| safe.start().max(start) >= offset)
            && states.is_some_and(|(latest, present)| present.settled_beyond(&latest.within(start..end)) == 0)
    }

    /// Copies the jobs of a share group. `is_wiped` says that this round has set the start offset.
    async fn install(
        &self,
        name: &str,
        partition: &TopicPartition,
        is_wiped: bool,
        memory: &mut Memory,
    ) -> Result<(), Error> {
        let Some(safe) = self.safe_state(name, partition) else { return Ok(()) };
        let client = &self.link.destination;
        let destination = self.partitions[partition];
        let present = self.present.queue_state(name, partition);
        let state = safe.within(destination.start..destination.end);

        let is_needed = match present {
            _ if is_wiped => await_reset(client, name, partition, present).await?,
            None => false,
            Some(_) if memory.installed.get(partition) != Some(safe) => true,
            // A second link may have wiped the state.
            Some(present) => {
                let present = present.within(destination.start..destination.end);
                !destination.is_promoted
                    && present.start() == state.start()
                    && state.settled_beyond(&present) > 0
            }
        };
        if is_needed {
            // A later round and the comparison of the clusters find the jobs that remain unsettled.
            client.install_queue_state(name, partition, &state).await?;
            memory.installed.insert(partition.clone(), safe.clone());
            memory.seen.entry(partition.clone()).and_modify(|seen| *seen = state.start().max(*seen));
        }
        Ok(())
    }

    /// The warning for a group in which `set` has replaced an offset that a client had committed.
    fn replaced(&self, name: &str, set: &BTreeMap<TopicPartition, Position>) -> Option<String> {
        let group = Some(&self.present.all[name]).filter(|group| group.group_type != GroupType::Share)?;
        group.known().find_map(|(partition @ (topic, number), position)| {
            let from = position.offset;
            let to = set.get(partition)?.offset;
            (!is_from_link(position) && from != to).then(|| {
                format!(
                    "group '{name}' was at offset {from} of {topic}/{number} in the destination cluster, and now has \
                     the source's offset {to}"
                )
            })
        })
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
        // Share groups, and offsets that a link has committed below feature level 11, carry no mark.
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
