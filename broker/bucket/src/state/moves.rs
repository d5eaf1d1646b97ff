//! Tells a move to other disks from a rollback or a clone, and prunes the timeline that the move has left.
//!
//! A broker that joins another timeline records its *arrival*: the timeline that it comes from, and the last tick that
//! its disk remembers. If every broker of an old timeline has arrived with all its ticks, the old timeline has no
//! history of its own. A disk that was rolled back lacks ticks, and so does a clone once its original has written
//! again.
//!
//! Only a clone whose original stays stopped looks like a move. So the prune waits for the erasure deadline. It deletes
//! no object: the new timeline then [owns](super::lineage) the objects, and deletes them like its own.

use std::collections::{BTreeMap, BTreeSet};

use broker_core::partition::{ObjectName, TimelineId};

use super::expiry::{Keep, with_ages};
use super::files::Writer;
use super::lineage::Lineage;
use super::timelines::Timeline;
use crate::folder::ClusterFolder;
use crate::store::StoreError;

const ARRIVAL: &str = "from-";
/// The file in a timeline whose managers were recovered. Its catalogs may contain topics that the managers have
/// forgotten.
const RECOVERED: &str = "recovered";

/// For each timeline that brokers have left, the last tick of each of these brokers.
type Arrivals = BTreeMap<TimelineId, BTreeMap<u64, u64>>;

fn parse_arrival(name: &str) -> Option<(TimelineId, u64, u64)> {
    let fields: Vec<&str> = name.strip_prefix(ARRIVAL)?.split('-').collect();
    let [timeline, "broker", broker, tick] = fields[..] else { return None };

    Some((timeline.parse().ok()?, broker.parse().ok()?, tick.parse().ok()?))
}

impl Timeline {
    /// Whether the disks with these ticks remember everything that was written to this timeline.
    fn is_remembered_by(&self, ticks: &BTreeMap<u64, u64>) -> bool {
        let has_all_files = self.files.iter().all(|file| match (file.writer, file.stamp.tick) {
            (Writer::Broker(broker), tick) => ticks.get(&broker).is_some_and(|last| tick <= Some(*last)),
            (Writer::Catalog, _) => true,
        });

        // The heads of a decommissioned broker are never deleted, but they are older than those of the other brokers.
        let newest = ticks.values().max();
        let has_all_heads =
            self.heads.iter().all(|head| Some(&head.tick) <= ticks.get(&head.broker).or(newest));

        has_all_files && has_all_heads
    }
}

impl ClusterFolder {
    /// Records that a broker joins this timeline, and that its disk remembers the timeline `left` up to `tick`.
    pub(crate) async fn note_arrival(
        &self,
        left: TimelineId,
        broker: u64,
        tick: u64,
    ) -> Result<(), StoreError> {
        let name = format!("{ARRIVAL}{left}-broker-{broker}-{tick}");
        self.put_once(&name, "A broker has come from that timeline, and remembered it up to that tick.\n")
            .await
    }

    /// Records that the cluster leaves this timeline because its managers were recovered.
    pub(crate) async fn note_recovery(&self) -> Result<(), StoreError> {
        self.put_once(RECOVERED, "The managers were recovered, so no broker prunes this timeline.\n").await
    }

    /// A bucket with a retention policy refuses to replace a file.
    async fn put_once(&self, name: &str, text: &'static str) -> Result<(), StoreError> {
        let key = format!("{}{name}", self.root());
        if self.has(&key).await? { Ok(()) } else { self.store.put(&key, vec![text.into()]).await }
    }

    /// The ancestors that the cluster has left by a move, and that still have state files or heads.
    pub(crate) async fn moved_from(&self) -> Result<Vec<TimelineId>, StoreError> {
        if self.timeline == TimelineId::FIRST {
            return Ok(Vec::new());
        }
        let ancestors = Lineage::read(self).await?.ancestors(self.timeline);

        let mut arrivals = Arrivals::new();
        for id in ancestors.iter().chain([&self.timeline]) {
            let files = self.files(&self.of(*id).root()).await?;
            for (left, broker, tick) in files.iter().filter_map(|file| parse_arrival(&file.name)) {
                let last = arrivals.entry(left).or_default().entry(broker).or_default();
                *last = tick.max(*last);
            }
        }

        let mut moved = Vec::new();
        for (id, ticks) in arrivals.iter().filter(|(id, _)| ancestors.contains(id)) {
            let old = Timeline::read(self.of(*id)).await?;
            let has_files = !old.files.is_empty() || !old.heads.is_empty();
            let recovered = format!("{}{RECOVERED}", old.folder.root());

            if has_files && old.is_remembered_by(ticks) && !self.has(&recovered).await? {
                moved.push(*id);
            }
        }
        Ok(moved)
    }

    /// Takes over the objects of these timelines once this timeline is as old as the erasure deadline. Their state
    /// files are kept for another undo window, as are the objects.
    pub(crate) async fn prune_moved(&self, moved: &[TimelineId], keep: Keep) -> Result<(), StoreError> {
        let age_ms = with_ages(self.state_files().await?).last().map_or(0, |(_, age_ms)| *age_ms);
        if age_ms < keep.erasure_ms {
            return Ok(());
        }

        let mut kept = BTreeSet::from_iter(self.timeline_ids().await?);
        kept.insert(self.timeline);
        for id in moved {
            let others: Vec<_> = kept.iter().copied().filter(|other| other != id).collect();
            self.of(*id).mark_pruned(&others).await?;
        }
        if age_ms < keep.deleted_topics_ms() {
            return Ok(());
        }

        for id in moved {
            self.of(*id).delete_states().await?;
        }
        // The arrivals in one timeline are the evidence for the timelines before it, so they are deleted last.
        for id in moved.iter().filter(|id| **id != TimelineId::FIRST) {
            self.delete_files(&self.of(*id).root(), |_| true).await?;
        }
        Ok(())
    }

    /// Deletes everything in the folders of this timeline that is not an object. The heads come last, so that an
    /// interrupted deletion is repeated.
    async fn delete_states(&self) -> Result<(), StoreError> {
        self.delete_files(&self.states(), |_| true).await?;
        for group in self.groups().await? {
            let is_no_object = |name: &str| ObjectName::parse(name, self.timeline).is_none();
            self.delete_files(&self.partition(group), is_no_object).await?;
        }
        self.delete_files(&self.heads_folder(), |_| true).await
    }

    async fn delete_files(&self, folder: &str, is_doomed: impl Fn(&str) -> bool) -> Result<(), StoreError> {
        for file in self.files(folder).await? {
            if is_doomed(&file.name) {
                self.store.delete(&format!("{folder}{}", file.name)).await?;
            }
        }
        Ok(())
    }
}
