//! Chooses the cluster and the timeline whose backup to read. Where there are several candidates, the user must choose.

use std::fmt::Write;
use std::sync::Arc;

use broker_bucket::restore::{Backup, Chosen};
use broker_bucket::state::Timeline;
use broker_bucket::store::{Store, StoreError};
use broker_bucket::{ReadError, inventory};
use broker_core::partition::TimelineId;
use flotilla_ops::input::time;

use super::target::Target;

/// What the user has said about the backup.
#[derive(Clone, Debug, Default)]
pub struct Selection {
    /// The id of the cluster.
    pub cluster: Option<String>,
    /// The timeline.
    pub timeline: Option<TimelineId>,
    /// The time whose state is wanted, in milliseconds since 1970.
    pub past_ms: Option<i64>,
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
    /// Finds the only timeline that fits. `target` is the cluster that a whole restore fills.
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

        if let Some(target) = target.filter(|_| clusters.len() > 1) {
            narrow(&mut clusters, target).await?;
        }
        if clusters.len() > 1 {
            let mut list = String::new();
            for timelines in &clusters {
                let last_ms =
                    timelines.iter().filter_map(Timeline::last_written_ms).max().unwrap_or_default();
                let _ = write!(list, "\n  {}, last written {}", cluster_of(timelines), time::show(last_ms));
            }
            return Err(ChoiceError::SeveralClusters(list));
        }

        let absent = if self.cluster.is_some() { ChoiceError::NoSuchCluster } else { ChoiceError::NoBackup };
        self.choose_timeline(clusters.pop().ok_or(absent)?)
    }

    fn choose_timeline(&self, mut timelines: Vec<Timeline>) -> Result<Chosen, ChoiceError> {
        let mut candidates = Timeline::candidates(&timelines, self.past_ms);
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

fn cluster_of(timelines: &[Timeline]) -> &str {
    timelines.first().map_or("", |timeline| &timeline.folder.cluster)
}

fn list<'a>(timelines: impl Iterator<Item = &'a Timeline>) -> String {
    timelines.map(|timeline| format!("\n  {timeline}")).collect()
}
