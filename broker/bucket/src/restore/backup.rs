//! Finds the recovery point in the state files, and the positions of groups that go with it.
//!
//! The objects contain every record that was acknowledged before that point. The positions and the log start offsets
//! come from files that were read before it. So a program that reads one topic and writes another may repeat work after
//! a restore, but skips none, even if the program deletes its input.
//!
//! A cut decides about transactions, and has the offsets that they have committed. All other positions precede the cut.
//!
//! The first recovery points of a timeline precede every file that contains the partition. The partition then starts
//! where it started when its backup began.

use std::collections::{BTreeMap, BTreeSet};

use broker_core::cut::{CutId, PartitionCut};
use broker_core::record::Offset;
use flotilla_ops::input::time;
use raft_core::GroupId;

use super::catalogs::{self, Choice};
use super::cut::{self, ChosenCut};
use super::extent::{Extent, Until};
use super::reader::{Content, Reader, until};
use crate::folder::ClusterFolder;
use crate::object::ReadError;
use crate::state::{
    BrokerState, CLOCK_SLACK_MS, Catalog, CatalogTopic, CoordinatorEntry, PartitionEntry, SeenTicks, Stamp,
    StateFile, Timeline, Writer,
};

/// A topic is late if its recovery point is so many periods of state files behind the catalog, and this time more.
const LATE_PERIODS: u64 = 15;
const LATE_MS: u64 = 120_000;
/// A topic has this config while a link or a restore fills it.
const LINK_SOURCE: &str = "flotilla.link.source";

/// What a bucket contains of one timeline of a cluster.
#[derive(Debug)]
pub struct Backup {
    /// Where it is.
    pub folder: ClusterFolder,
    /// The metadata, with only the chosen topics.
    pub catalog: Catalog,
    /// The time of the catalog, if the choice has asked for a past state.
    pub past_ms: Option<i64>,
    /// The time after which records are left out.
    pub until_ms: Option<i64>,
    /// The recovery point, in milliseconds since 1970. It does not hold for the `incomplete` partitions.
    pub point_ms: i64,
    /// The partitions for which no leader has vouched yet.
    pub incomplete: BTreeSet<GroupId>,
    /// Where groups continue. The state of a share group is whole, unless its job file is among the `gaps`.
    pub positions: Positions,
    /// The cut at which the transactions end.
    pub cut: Option<CutId>,
    /// The files that are damaged or missing. In place of such a state file, the backup was read from older files.
    pub gaps: Vec<String>,
    /// What the user should know, although nothing is missing.
    pub warnings: Vec<String>,
    known: BTreeMap<GroupId, Known>,
}

/// Where groups were at some time.
#[derive(Debug, Default)]
pub struct Positions {
    /// The offsets of consumer groups.
    pub committed: CoordinatorEntry,
    /// Each partition at that time, with its log start and its share groups.
    pub partitions: BTreeMap<GroupId, PartitionEntry>,
    /// When the oldest of these positions was read, in milliseconds since 1970.
    pub time_ms: Option<i64>,
    /// Whether some are missing, because the backup began later.
    pub has_gaps: bool,
}

/// What the files so far say about a partition.
#[derive(Debug, Default)]
struct Known {
    /// The last entry of the highest epoch.
    newest: Option<PartitionEntry>,
    /// The same among the entries that vouch for a time.
    vouched: Option<PartitionEntry>,
    /// The lowest log start offset with which a leader in these files began its backup.
    first_start: Option<Offset>,
    /// A moment at which the partition did not exist yet.
    absent: Option<Stamp>,
    /// The heads that were seen before the recovery point. Files of feature level 10 do not record them.
    seen_ticks: Option<SeenTicks>,
    /// The last entry before the chosen time.
    past: Option<PartitionEntry>,
    /// The first high watermark after the time of `--until`, and the time of its file.
    later_end: Option<(Offset, i64)>,
    cut: Option<PartitionCut>,
}

impl Known {
    /// The newest entry, with the greatest end that any entry vouches for.
    fn entry(&self) -> PartitionEntry {
        let mut entry = self.newest.clone().unwrap_or_default();
        entry.end = entry.end.max(self.vouched.as_ref().map_or(Offset::ZERO, |it| it.end));
        entry
    }

    /// Takes entries from the newest file to the oldest.
    fn note(&mut self, entry: &PartitionEntry, state: &BrokerState) {
        let first_start = entry.first_start.unwrap_or_default();
        self.first_start = Some(self.first_start.map_or(first_start, |start| start.min(first_start)));

        let is_beaten =
            |known: &Option<PartitionEntry>| known.as_ref().is_none_or(|it| it.epoch < entry.epoch);
        if is_beaten(&self.newest) {
            self.newest = Some(entry.clone());
        }
        if entry.complete_ms.is_some() && is_beaten(&self.vouched) {
            self.vouched = Some(entry.clone());
            self.seen_ticks = entry.complete_tick.and_then(|tick| state.seen_ticks.get(&tick)).cloned();
        }
    }

    /// Takes the catalogs that predate the partition, from the newest to the oldest.
    fn note_absent(&mut self, file: &StateFile, catalog: &Catalog) {
        if self.complete().is_none() {
            self.seen_ticks.clone_from(&catalog.seen_ticks);
        }
        self.absent.get_or_insert(point_of(file, catalog));
    }

    /// The recovery point of the partition.
    fn complete(&self) -> Option<Stamp> {
        let of_entry =
            |entry: &PartitionEntry| Some(Stamp { time_ms: entry.complete_ms?, tick: entry.complete_tick });
        self.vouched.as_ref().and_then(of_entry).or(self.absent)
    }
}

/// Whether the content of a file was read before a recovery point. Only files of feature level 10 need the clocks for that.
fn precedes(file: &StateFile, point: Stamp) -> bool {
    match file.stamp.tick.zip(point.tick) {
        Some((tick, last)) => tick <= last,
        None => file.stamp.time_ms <= point.time_ms,
    }
}

/// Whether the head of a broker's file, or a later head of that broker, was seen. Other files have no head that could say so.
fn was_seen(file: &StateFile, seen_ticks: &SeenTicks) -> bool {
    match (file.writer, file.stamp.tick) {
        (Writer::Broker(broker), Some(tick)) => seen_ticks.get(&broker).is_some_and(|seen| tick <= *seen),
        _ => true,
    }
}

/// The moment up to which a catalog contains every change.
fn point_of(file: &StateFile, catalog: &Catalog) -> Stamp {
    Stamp { time_ms: catalog.complete_ms.unwrap_or(file.stamp.time_ms), tick: catalog.complete_tick }
}

impl Backup {
    /// Reads the state files of a timeline, from the newest back as far as it must. `None` if no catalog fits the choice.
    ///
    /// # Errors
    /// If the store fails, or a newer version has written a file.
    pub async fn open(timeline: &Timeline, choice: &Choice) -> Result<Option<Self>, ReadError> {
        let (files, mut gaps) = usable_files(timeline, choice.now_ms);
        let mut reader = Reader::new(&timeline.folder);
        let has_topic = |catalog: &Catalog| choice.fits(catalog);

        // Records can have timestamps from before their topic existed. Only those timestamps decide `--until` then.
        let mut is_past = choice.past_ms().is_some();
        let mut ranked = catalogs::ranked(&files, choice.past_ms());
        let mut found = catalogs::find(&mut reader, &ranked, has_topic).await?;
        if found.is_none() && is_past && choice.at_ms.is_none() {
            is_past = false;
            ranked = catalogs::ranked(&files, None);
            found = catalogs::find(&mut reader, &ranked, has_topic).await?;
        }
        let Some((file, mut catalog)) = found else { return Ok(None) };
        catalog.topics.retain(|topic| choice.topic.as_ref().is_none_or(|name| *name == topic.name));
        if is_past {
            catalogs::add_later_partitions(&mut reader, &files, (file, &mut catalog), choice.until_ms)
                .await?;
        }

        let mut backup = Self {
            folder: timeline.folder.clone(),
            known: catalog.partitions().map(|group| (group, Known::default())).collect(),
            catalog,
            past_ms: is_past.then_some(file.stamp.time_ms),
            until_ms: choice.until_ms,
            point_ms: 0,
            incomplete: BTreeSet::new(),
            positions: Positions::default(),
            cut: None,
            gaps: Vec::new(),
            warnings: Vec::new(),
        };
        let point = backup.find_point(&mut reader, &files, file).await?;
        backup.point_ms = point.time_ms.min(choice.until_ms.unwrap_or(i64::MAX));
        let entries = backup.known.iter().map(|(group, known)| (*group, known.entry())).collect();
        let cut = match choice.allows_partial_transactions {
            true => None,
            false => cut::choose(&mut reader, &files, (choice, file), &entries).await?,
        };

        // If no catalog is as old as `--until`, every position may be ahead of the records that remain.
        let has_positions = is_past || choice.until_ms.is_none();
        let mut seen_ticks = backup.seen_ticks();
        seen_ticks.extend(cut.iter().flat_map(|cut| &cut.catalog.seen_ticks));
        let cut_point = cut.as_ref().map_or(point, |cut| point_of(&cut.file, &cut.catalog));
        let is_earlier = |file: &StateFile| {
            precedes(file, point)
                && precedes(file, cut_point)
                && seen_ticks.iter().all(|seen| was_seen(file, seen))
        };
        let earlier = files.iter().filter(|file| has_positions && is_earlier(file));
        backup.positions = backup.read_positions(&mut reader, earlier).await?;
        if let Some(cut) = cut {
            backup.end_at(cut);
        }
        gaps.extend(backup.complete_queues().await?);
        if backup.positions_limit_point() {
            backup.point_ms = backup.point_ms.min(backup.positions.time_ms.unwrap_or(i64::MAX));
        }
        if let Some(past_ms) = choice.past_ms().filter(|_| is_past) {
            backup.find_past(&mut reader, &files, file, past_ms).await?;
        }

        gaps.extend(std::mem::take(&mut reader.damaged));
        backup.gaps = gaps;
        backup.warn_of_clocks(&files, file, choice);
        backup.warn_of_late_topics(timeline, file);
        if choice.topic.is_some() && !is_past {
            let namesake_ms = catalogs::namesake_ms(&mut reader, &ranked, (file, &backup.catalog)).await?;
            backup.warnings.extend(namesake_ms.map(|ms| {
                format!(
                    "an earlier topic of that name existed until {}. Choose that topic with --at",
                    time::show(ms)
                )
            }));
        }
        Ok(Some(backup))
    }

    /// The newest catalog of a timeline that contains the chosen topic, up to the time of `--at`.
    ///
    /// # Errors
    /// As [`open`](Self::open).
    pub async fn catalog_for(timeline: &Timeline, choice: &Choice) -> Result<Option<Catalog>, ReadError> {
        let mut reader = Reader::new(&timeline.folder);
        let ranked = catalogs::ranked(&timeline.files, choice.at_ms);
        let found = catalogs::find(&mut reader, &ranked, |catalog| choice.fits(catalog)).await?;
        Ok(found.map(|(_, catalog)| catalog))
    }

    /// Whether the timeline has ever had a topic, as far as its catalogs reach back.
    ///
    /// # Errors
    /// As [`open`](Self::open).
    pub async fn has_had_topics(timeline: &Timeline) -> Result<bool, ReadError> {
        let mut reader = Reader::new(&timeline.folder);
        let ranked = catalogs::ranked(&timeline.files, None);
        let found = catalogs::find(&mut reader, &ranked, |catalog| !catalog.topics.is_empty()).await?;
        Ok(found.is_some() || !reader.damaged.is_empty())
    }

    /// Lowers the point from that of the catalog to that of the partition that is furthest behind.
    async fn find_point(
        &mut self,
        reader: &mut Reader<'_>,
        files: &[StateFile],
        chosen: StateFile,
    ) -> Result<Stamp, ReadError> {
        let mut newest_missing_peer = None;
        let visit = |file: StateFile, content| {
            match content {
                Content::Broker(state) => {
                    newest_missing_peer.get_or_insert(state.missing_peer);
                    for (group, entry) in &state.partitions {
                        self.known.entry(*group).and_modify(|known| known.note(entry, &state));
                    }
                }
                Content::Catalog(other) => {
                    let is_absent = |group| {
                        other.predates(group) && (file.stamp < chosen.stamp || self.catalog.predates(group))
                    };
                    for (_, known) in self.known.iter_mut().filter(|(group, _)| is_absent(**group)) {
                        known.note_absent(&file, &other);
                    }
                }
            }
            // A deposed leader may have written the newest file, so a later epoch can be in any file after the point.
            until(
                self.known.values().all(|known| known.complete().is_some_and(|point| precedes(&file, point))),
            )
        };
        reader.scan(files.iter().copied(), visit).await?;

        self.warnings.extend(newest_missing_peer.flatten().map(|peer| {
            format!("broker {peer} was running, but did not write to this bucket. Another bucket may contain that \
                broker's later records")
        }));
        let incomplete = self.known.iter().filter(|(_, known)| known.complete().is_none());
        self.incomplete = incomplete.map(|(group, _)| *group).collect();
        let earlier = |one: Stamp, other: Stamp| Stamp {
            time_ms: one.time_ms.min(other.time_ms),
            tick: one.tick.min(other.tick),
        };
        Ok(self.known.values().filter_map(Known::complete).fold(point_of(&chosen, &self.catalog), earlier))
    }

    fn end_at(&mut self, mut cut: ChosenCut) {
        self.cut = Some(cut.id);
        if !cut.is_newest {
            self.point_ms = self.point_ms.min(point_of(&cut.file, &cut.catalog).time_ms);
        }
        cut::replace_offsets(&mut self.positions.committed, cut.offsets);

        // The transactions of an unfinished copy were committed elsewhere, so the cuts of this cluster know nothing of
        // them.
        for topic in self.catalog.topics.iter().filter(|topic| !topic.configs.contains_key(LINK_SOURCE)) {
            for group in &topic.partitions {
                self.known.entry(*group).or_default().cut = cut.partitions.remove(group);
            }
        }
    }

    /// The cut that may exclude batches of a topic. `None` if the topic gets the same records with any cut.
    pub fn cut_of(&self, topic: &CatalogTopic) -> Option<CutId> {
        let mut entries = topic.partitions.iter().filter_map(|group| self.known.get(group)?.newest.as_ref());
        self.cut.filter(|_| entries.any(|entry| entry.has_transactions))
    }

    /// Reads the job files to which the positions refer. Returns what is damaged.
    async fn complete_queues(&mut self) -> Result<BTreeSet<String>, ReadError> {
        let mut damaged = BTreeSet::new();
        for (name, stored) in self.positions.partitions.values_mut().flat_map(|it| &mut it.share_states) {
            match self.folder.complete_queue(name, stored).await {
                Err(error @ ReadError::Damaged { .. }) => drop(damaged.insert(error.to_string())),
                read => read?,
            }
        }
        Ok(damaged)
    }

    /// Whether the recovery point must go back to the time of the positions. No job that was settled before the point
    /// may run again. And if a leader trimmed records after its last file, the next leader may have begun much later.
    fn positions_limit_point(&self) -> bool {
        self.positions.partitions.iter().any(|(group, entry)| {
            let next_start = self.known.get(group).and_then(|known| known.newest.as_ref()?.first_start);
            !entry.share_starts.is_empty() || self.past_ms.is_none() && next_start > Some(entry.start)
        })
    }

    /// The heads that were seen before the recovery points of the catalog and of each partition.
    fn seen_ticks(&self) -> BTreeSet<&SeenTicks> {
        let of_partitions = self.known.values().filter_map(|known| known.seen_ticks.as_ref());
        of_partitions.chain(&self.catalog.seen_ticks).collect()
    }

    /// Reads each partition as it was at the chosen catalog, and how far it had come just after the time of `--until`.
    async fn find_past(
        &mut self,
        reader: &mut Reader<'_>,
        files: &[StateFile],
        chosen: StateFile,
        past_ms: i64,
    ) -> Result<(), ReadError> {
        // If the catalog's writer could not store its heads, another broker may use a lower tick later. The clock
        // therefore decides for the files that the writer had not seen.
        let seen_ticks = self.catalog.seen_ticks.as_ref();
        let is_earlier = |file: &&StateFile| {
            let is_seen = seen_ticks.is_none_or(|seen| was_seen(file, seen));
            file.stamp <= chosen.stamp && (is_seen || file.stamp.time_ms <= past_ms)
        };

        let mut wanted: BTreeSet<GroupId> = self.known.keys().copied().collect();
        let visit = |_, content| {
            match content {
                Content::Broker(state) => {
                    for (group, entry) in
                        state.partitions.into_iter().filter(|(group, _)| wanted.remove(group))
                    {
                        self.known.entry(group).or_default().past = Some(entry);
                    }
                }
                Content::Catalog(older) => wanted.retain(|group| !older.predates(*group)),
            }
            until(wanted.is_empty())
        };
        reader.scan(files.iter().filter(is_earlier).copied(), visit).await?;

        let Some(until_ms) = self.until_ms else { return Ok(()) };
        let later = files.iter().rev().filter(|file| !is_earlier(file) && file.stamp.time_ms > until_ms);
        let mut wanted: BTreeSet<GroupId> = self.known.keys().copied().collect();
        let mut first_ends = BTreeMap::new();
        let visit = |file: StateFile, content| {
            match content {
                Content::Broker(state) if state.read_ms > Some(until_ms) => {
                    // A leader that was deposed before that time has not seen all records. A later file shows that it was not.
                    for (group, entry) in state.partitions {
                        if !wanted.contains(&group) {
                            continue;
                        }
                        let end = entry.high_watermark.map(|end| (end, file.stamp.time_ms));
                        let end = *first_ends.entry((group, entry.epoch)).or_insert(end);
                        if entry.complete_ms > Some(until_ms) {
                            wanted.remove(&group);
                            self.known.entry(group).or_default().later_end = end;
                        }
                    }
                }
                Content::Broker(_) => {}
                Content::Catalog(newer) => {
                    let named: BTreeSet<GroupId> = newer.partitions().collect();
                    wanted.retain(|group| named.contains(group));
                }
            }
            until(wanted.is_empty())
        };
        reader.scan(later.copied(), visit).await.map(drop)
    }

    /// Names the topics that hold the recovery point far back.
    fn warn_of_late_topics(&mut self, timeline: &Timeline, chosen: StateFile) {
        let period_ms = timeline.heads.iter().map(|head| head.period_ms).max();
        let late_ms =
            period_ms.map_or(u64::MAX, |ms| ms.saturating_mul(LATE_PERIODS).saturating_add(LATE_MS));
        let lacks_first_upload = |group: &GroupId| {
            let known =
                self.known.get(group).filter(|known| known.vouched.is_none() && known.absent.is_some());
            known
                .and_then(|known| known.newest.as_ref())
                .is_some_and(|entry| entry.high_watermark > Some(entry.end))
        };

        let mut warnings = Vec::new();
        for topic in &self.catalog.topics {
            let Some(point_ms) = self.point_of(topic) else { continue };
            let is_late = point_ms.saturating_add_unsigned(late_ms) < chosen.stamp.time_ms;
            if is_late || topic.partitions.iter().any(lacks_first_upload) {
                warnings.push(format!(
                    "the backup of topic '{}' was behind: it is complete only up to {}",
                    topic.name,
                    time::show(point_ms)
                ));
            }
        }
        self.warnings.extend(warnings);
    }

    fn warn_of_clocks(&mut self, files: &[StateFile], chosen: StateFile, choice: &Choice) {
        if choice.now_ms.is_some_and(|now_ms| self.point_ms > now_ms.saturating_add(CLOCK_SLACK_MS)) {
            let text = "the recovery point is in the future, so the clock of the brokers or of this machine is wrong. \
                This is the latest backup, but its true time is not known";
            self.warnings.push(text.to_owned());
        }

        let is_ahead =
            |file: &StateFile| file.stamp.time_ms > chosen.stamp.time_ms.saturating_add(CLOCK_SLACK_MS);
        if self.past_ms.is_some() && files.iter().any(|file| file.stamp < chosen.stamp && is_ahead(file)) {
            let text = "a broker's clock was wrong before the chosen time, so that time may refer to a different moment \
                than you expect";
            self.warnings.push(text.to_owned());
        }
    }

    /// The newest positions in the timeline. They can be ahead of the records, so no restore may apply them.
    ///
    /// # Errors
    /// As [`open`](Self::open).
    pub async fn newest_positions(&self, timeline: &Timeline) -> Result<Positions, ReadError> {
        self.read_positions(&mut Reader::new(&self.folder), timeline.files.iter()).await
    }

    async fn read_positions(
        &self,
        reader: &mut Reader<'_>,
        files: impl Iterator<Item = &StateFile>,
    ) -> Result<Positions, ReadError> {
        let mut wanted: BTreeSet<GroupId> =
            self.known.keys().chain(&self.catalog.coordinators).copied().collect();
        let mut positions = Positions::default();
        if self.known.is_empty() {
            return Ok(positions);
        }

        let visit = |file: StateFile, content| {
            match content {
                Content::Broker(BrokerState { partitions, coordinators, read_ms, .. }) => {
                    if partitions.keys().chain(coordinators.keys()).any(|group| wanted.contains(group)) {
                        let read_ms = read_ms.unwrap_or(file.stamp.time_ms);
                        positions.time_ms = Some(positions.time_ms.map_or(read_ms, |ms| ms.min(read_ms)));
                    }

                    positions
                        .partitions
                        .extend(partitions.into_iter().filter(|(group, _)| wanted.remove(group)));
                    let coordinators = coordinators.into_iter().filter(|(group, _)| wanted.remove(group));
                    positions.committed.extend(coordinators.flat_map(|(_, groups)| groups));
                }
                Content::Catalog(older) => {
                    let named: BTreeSet<GroupId> =
                        older.partitions().chain(older.coordinators.clone()).collect();
                    wanted.retain(|group| named.contains(group));
                }
            }
            until(wanted.is_empty())
        };
        reader.scan(files.copied(), visit).await?;
        Ok(Positions { has_gaps: !wanted.is_empty(), ..positions })
    }

    /// The recovery point of one topic. `None` if its first backup is not complete.
    pub fn point_of(&self, topic: &CatalogTopic) -> Option<i64> {
        let points = topic.partitions.iter().map(|group| Some(self.known.get(group)?.complete()?.time_ms));
        points.min().flatten()
    }

    /// What the objects of a partition of this topic must contain.
    pub fn extent(&self, topic: &CatalogTopic, group: GroupId) -> Extent {
        let none = Known::default();
        let known = self.known.get(&group).unwrap_or(&none);
        let entry = known.entry();

        // A partition without an earlier entry was new, and so empty.
        let empty = || PartitionEntry { version: Some(0), ..PartitionEntry::default() };
        let past = self.past_ms.map(|_| known.past.clone().unwrap_or_else(empty));
        let earliest = past.as_ref().map_or(Offset::ZERO, |past| past.high_watermark.unwrap_or(past.end));
        // Whatever their timestamps say, the records of the cut were written before the time of `--until`.
        let earliest = known
            .cut
            .as_ref()
            .filter(|_| entry.has_transactions)
            .map_or(earliest, |cut| earliest.max(cut.end));
        let latest = known.later_end.map(|(end, _)| end.max(earliest));
        let latest_ms = known.later_end.map(|(_, time_ms)| time_ms);

        // The time of `--until` may be long before the backup began.
        let first_start = known.first_start.filter(|_| self.positions.has_gaps && self.until_ms.is_none());
        let first = PartitionEntry { start: first_start.unwrap_or_default(), ..PartitionEntry::default() };

        Extent {
            entry,
            past,
            resumed: Some(self.positions.partitions.get(&group).cloned().unwrap_or(first)),
            until: self.until_ms.map(|time_ms| Until { time_ms, earliest, latest, latest_ms }),
            is_compacted: topic
                .configs
                .get("cleanup.policy")
                .is_some_and(|policy| policy.contains("compact")),
            cut: known.cut.clone(),
        }
    }
}

/// The state files whose place in the order is known, and what is wrong with the others.
fn usable_files(timeline: &Timeline, now_ms: Option<i64>) -> (Vec<StateFile>, Vec<String>) {
    let mut files = timeline.files.clone();
    let mut gaps = Vec::new();
    let folder = timeline.folder.states();

    let last_tick = files.first().and_then(|file| file.stamp.tick);
    let written_tick = timeline.heads.iter().filter(|head| head.has_file).map(|head| head.tick).max();
    if written_tick > last_tick {
        gaps.push(format!(
            "the listing of {folder} lacks the newest state files. The listing may be truncated"
        ));
    }

    // Only the time orders the files of feature level 10.
    let future_ms = now_ms.map_or(i64::MAX, |now_ms| now_ms.saturating_add(CLOCK_SLACK_MS));
    let is_misplaced = |file: &StateFile| file.stamp.tick.is_none() && file.stamp.time_ms > future_ms;
    if let Some(file) = files.first().filter(|file| is_misplaced(file)) {
        gaps.push(format!(
            "{folder}{file} has a timestamp in the future, so it is not known which state file is the newest"
        ));
    }
    if files.iter().any(|file| file.is_catalog() && !is_misplaced(file)) {
        files.retain(|file| !is_misplaced(file));
    }
    (files, gaps)
}
