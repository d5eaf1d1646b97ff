//! Chooses the cluster and the timeline whose backup to read. Where there are several candidates, the user must choose.

use std::collections::BTreeSet;
use std::fmt::Write;
use std::sync::Arc;

use broker_bucket::restore::{Backup, Choice, Chosen};
use broker_bucket::state::{Catalog, Timeline};
use broker_bucket::store::{Store, StoreError};
use broker_bucket::{ReadError, inventory};
use broker_core::partition::TimelineId;
use flotilla_ops::input::time;
use manager_metadata::configs::table::ORIGIN;
use uuid::Uuid;

use super::target::Target;

/// What the user has said about the backup.
#[derive(Clone, Debug, Default)]
pub struct Selection {
    /// The id of the cluster.
    pub cluster: Option<String>,
    /// The timeline.
    pub timeline: Option<TimelineId>,
    /// The topic and the time.
    pub choice: Choice,
}

/// Why no backup was chosen. A list has one candidate on each line.
#[derive(Debug, thiserror::Error)]
#[allow(missing_docs, reason = "each message says what its fields are")]
pub enum ChoiceError {
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error(transparent)]
    Read(#[from] ReadError),
    #[error("has no backup")]
    NoBackup,
    #[error("has no backup of that cluster")]
    NoSuchCluster,
    #[error("contains backups of several clusters:{0}")]
    SeveralClusters(String),
    #[error("has no backup in that timeline. The timelines are:{0}")]
    NoSuchTimeline(String),
    #[error(
        "has several timelines that were written concurrently, for example by a cluster and its clone:{0}"
    )]
    SeveralTimelines(String),
}

impl Selection {
    /// Finds the only timeline that fits. `target` is the cluster that the restore fills.
    ///
    /// # Errors
    /// See [`ChoiceError`].
    pub async fn choose(
        &self,
        store: &Arc<dyn Store>,
        target: Option<&Target>,
    ) -> Result<Chosen, ChoiceError> {
        let mut clusters = Vec::new();
        for folder in inventory::clusters(store).await? {
            if self.cluster.as_ref().is_none_or(|wanted| folder.cluster.eq_ignore_ascii_case(wanted)) {
                let mut timelines = folder.read_timelines().await?;
                timelines.retain(|timeline| timeline.has_catalog(None));
                clusters.extend((!timelines.is_empty()).then_some(timelines));
            }
        }

        if clusters.len() > 1 {
            match (&self.choice.topic, target) {
                (Some(topic), _) => self.narrow_by_topic(&mut clusters, topic, target).await?,
                (None, Some(target)) => narrow(&mut clusters, target).await?,
                (None, None) => {}
            }
        }
        if clusters.len() > 1 {
            self.drop_replaced(&mut clusters).await?;
        }
        if clusters.len() > 1 {
            let mut list = String::new();
            for timelines in &clusters {
                let last_ms = last_written_ms(timelines).unwrap_or_default();
                let _ = write!(list, "\n  {}, last written {}", cluster_of(timelines), time::show(last_ms));
            }
            return Err(ChoiceError::SeveralClusters(list));
        }

        let absent = if self.cluster.is_some() { ChoiceError::NoSuchCluster } else { ChoiceError::NoBackup };
        self.choose_timeline(clusters.pop().ok_or(absent)?)
    }

    /// Keeps the clusters whose backups contain the topic. Among those, prefers the source of a restore that was
    /// interrupted, and then the target's own backup.
    async fn narrow_by_topic(
        &self,
        clusters: &mut Vec<Vec<Timeline>>,
        topic: &str,
        target: Option<&Target>,
    ) -> Result<(), ReadError> {
        let mut having = Vec::new();
        for timelines in clusters.iter() {
            if self.catalog_of(timelines).await?.is_some() {
                having.push(cluster_of(timelines).to_owned());
            }
        }

        let unfinished = target.and_then(|target| Some(target.topics.get(topic)?.source()?.0));
        let preferred = unfinished.into_iter().chain(target.map(|target| target.cluster.as_str()));
        // If no backup has the topic, the error about the target's own backup says so.
        let is_possible = |id: &&str| match having.is_empty() {
            true => clusters.iter().any(|timelines| cluster_of(timelines) == *id),
            false => having.iter().any(|known| known == id),
        };

        match preferred.into_iter().find(is_possible) {
            Some(id) => clusters.retain(|timelines| cluster_of(timelines) == id),
            None if having.is_empty() => {}
            None => clusters.retain(|timelines| having.iter().any(|id| id == cluster_of(timelines))),
        }
        Ok(())
    }

    /// Drops each lost cluster that another candidate has replaced. A cluster that has written after its copy began is
    /// not lost: the copy may be a rehearsal.
    async fn drop_replaced(&self, clusters: &mut Vec<Vec<Timeline>>) -> Result<(), ReadError> {
        let mut known = Vec::new();
        for timelines in clusters.iter() {
            known.extend(self.catalog_of(timelines).await?.map(|catalog| (timelines, catalog)));
        }

        let mut replaced = Vec::new();
        for (lost, topics) in &known {
            let is_successor = |(timelines, catalog): &(&Vec<Timeline>, Catalog)| {
                let begun_ms = timelines.iter().filter_map(Timeline::first_written_ms).min();
                last_written_ms(lost) < begun_ms && has_restored_most(catalog, topics)
            };
            replaced.extend(known.iter().any(is_successor).then(|| cluster_of(lost).to_owned()));
        }

        clusters.retain(|timelines| replaced.iter().all(|id| id != cluster_of(timelines)));
        Ok(())
    }

    /// A catalog of a cluster that fits the chosen topic and time.
    async fn catalog_of(&self, timelines: &[Timeline]) -> Result<Option<Catalog>, ReadError> {
        let latest = Timeline::candidates(timelines, None);
        for timeline in latest.into_iter().chain(timelines) {
            if let Some(catalog) = Backup::catalog_for(timeline, &self.choice).await? {
                return Ok(Some(catalog));
            }
        }
        Ok(None)
    }

    fn choose_timeline(&self, mut timelines: Vec<Timeline>) -> Result<Chosen, ChoiceError> {
        let mut candidates = Timeline::candidates(&timelines, self.choice.past_ms());
        if candidates.is_empty() {
            candidates = Timeline::candidates(&timelines, None);
        }
        let id = match (self.timeline, &candidates[..]) {
            (Some(id), _) => id,
            (None, [only]) => only.id(),
            (None, several) => return Err(ChoiceError::SeveralTimelines(list(several.iter().copied()))),
        };

        let place = timelines.iter().position(|timeline| timeline.id() == id);
        let place = place.ok_or_else(|| ChoiceError::NoSuchTimeline(list(timelines.iter())))?;
        let is_replaced = Timeline::candidates(&timelines, None).iter().all(|latest| latest.id() != id);
        Ok(Chosen {
            timeline: timelines.remove(place),
            others: timelines,
            is_replaced,
            is_named: self.timeline.is_some(),
        })
    }
}

/// A new cluster often uses the bucket of the lost cluster. Its own backup is no candidate as long as it has never had a topic, or
/// has only the topics of an earlier run.
async fn narrow(clusters: &mut Vec<Vec<Timeline>>, target: &Target) -> Result<(), ReadError> {
    let origins = Vec::from_iter(target.origins());
    if let [Some(origin)] = &origins[..]
        && *origin != target.cluster
        && clusters.iter().any(|timelines| cluster_of(timelines) == origin)
    {
        clusters.retain(|timelines| cluster_of(timelines) == origin);
        return Ok(());
    }

    let Some(own) = clusters.iter().position(|timelines| cluster_of(timelines) == target.cluster) else {
        return Ok(());
    };
    let mut is_used = !origins.is_empty() || !target.restored_from.is_empty();
    for timeline in &clusters[own] {
        is_used = is_used || Backup::has_had_topics(timeline).await?;
    }
    if !is_used {
        clusters.remove(own);
    }
    Ok(())
}

/// Whether more than half of the topics of `lost` were restored. Some copies may have been deleted since.
fn has_restored_most(catalog: &Catalog, lost: &Catalog) -> bool {
    let origins = catalog.topics.iter().filter_map(|topic| topic.configs.get(ORIGIN.name));
    let items = origins.flat_map(|origin| origin.split(','));
    let sources: BTreeSet<Uuid> =
        items.filter_map(|item| item.strip_prefix("topic=")?.parse().ok()).collect();

    2 * lost.topics.iter().filter(|topic| sources.contains(&topic.id)).count() > lost.topics.len()
}

fn last_written_ms(timelines: &[Timeline]) -> Option<i64> {
    timelines.iter().filter_map(Timeline::last_written_ms).max()
}

fn cluster_of(timelines: &[Timeline]) -> &str {
    timelines.first().map_or("", |timeline| &timeline.folder.cluster)
}

fn list<'a>(timelines: impl Iterator<Item = &'a Timeline>) -> String {
    timelines.map(|timeline| format!("\n  {timeline}")).collect()
}
