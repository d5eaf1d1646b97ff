//! Chooses the catalog of a restore. The log of the metadata orders the catalogs, and a time only selects among them.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;

use super::reader::{Content, Reader, until};
use crate::object::ReadError;
use crate::state::{CLOCK_SLACK_MS, Catalog, StateFile};

/// The most catalogs that are read only to look for an older topic of the same name.
const NAMESAKE_CATALOGS_MAX: usize = 200;

/// What to restore. Times are in milliseconds since 1970.
#[derive(Clone, Debug, Default)]
pub struct Choice {
    /// Only the last topic with this name, even if it is deleted.
    pub topic: Option<String>,
    /// The topics, configs and positions of this time, and the records that were deleted since.
    pub at_ms: Option<i64>,
    /// No record from after this time. It also stands for `at_ms`, unless that is earlier.
    pub until_ms: Option<i64>,
    /// The current time, by which files from the future are recognised.
    pub now_ms: Option<i64>,
    /// Whether to restore every uploaded batch, although the other partitions of its transaction may lack theirs.
    pub allows_partial_transactions: bool,
}

impl Choice {
    /// The time whose state is wanted. `None` means the latest state.
    pub fn past_ms(&self) -> Option<i64> {
        self.at_ms.into_iter().chain(self.until_ms).min()
    }

    /// Whether a catalog contains the chosen topic, if a topic was chosen.
    pub(super) fn fits(&self, catalog: &Catalog) -> bool {
        self.topic.iter().all(|name| catalog.topics.iter().any(|topic| topic.name == *name))
    }
}

/// The catalogs up to a time, the best first. Of several catalogs with the same content, only the first is listed.
pub(super) fn ranked(files: &[StateFile], at_ms: Option<i64>) -> Vec<StateFile> {
    let fits = |file: &&StateFile| file.is_catalog() && at_ms.is_none_or(|at| file.stamp.time_ms <= at);
    let mut catalogs: Vec<StateFile> = files.iter().filter(fits).copied().collect();
    catalogs.sort_by_key(|file| Reverse((file.index, file.stamp)));

    // A clock that was behind gives later catalogs an earlier time. The wanted catalog is near the latest time that fits.
    if at_ms.is_some() {
        let latest_ms = catalogs.iter().map(|file| file.stamp.time_ms).max().unwrap_or_default();
        let first =
            catalogs.iter().position(|file| file.stamp.time_ms >= latest_ms.saturating_sub(CLOCK_SLACK_MS));
        catalogs.drain(..first.unwrap_or(0));
    }
    catalogs
}

/// Drops each catalog whose content an earlier one in the list has.
fn distinct(catalogs: &[StateFile]) -> impl Iterator<Item = StateFile> {
    let mut seen = BTreeSet::new();
    let content = |file: &StateFile| file.stamp.tick.map_or((0, file.crc), |_| (file.index, 0));
    catalogs.iter().copied().filter(move |file| seen.insert(content(file)))
}

/// The first of these catalogs that `fits`.
pub(super) async fn find(
    reader: &mut Reader<'_>,
    catalogs: &[StateFile],
    fits: impl Fn(&Catalog) -> bool,
) -> Result<Option<(StateFile, Catalog)>, ReadError> {
    let mut visit = |file, content| match content {
        Content::Catalog(catalog) if fits(&catalog) => ControlFlow::Break((file, *catalog)),
        _ => ControlFlow::Continue(()),
    };

    // A damaged catalog must not hide the sound catalogs with the same content.
    let damaged = reader.damaged.len();
    let found = reader.scan(distinct(catalogs), &mut visit).await?;
    if reader.damaged.len() == damaged {
        Ok(found)
    } else {
        reader.scan(catalogs.iter().copied(), visit).await
    }
}

/// Adds the partitions that the topics of a past catalog have gained since. Their records are among the later records
/// that a restore promises. With `until_ms`, only the first catalog after that time can still matter.
pub(super) async fn add_later_partitions(
    reader: &mut Reader<'_>,
    files: &[StateFile],
    (chosen, catalog): (StateFile, &mut Catalog),
    until_ms: Option<i64>,
) -> Result<(), ReadError> {
    let mut later = ranked(files, None);
    later.retain(|file| file.stamp > chosen.stamp);
    let beyond = later.iter().take_while(|file| until_ms.is_some_and(|ms| file.stamp.time_ms > ms)).count();
    later.drain(..beyond.saturating_sub(1));

    // The newest catalog of a topic has all its partitions. Only a deleted topic needs older catalogs.
    let mut open: BTreeMap<_, _> = catalog.topics.iter_mut().map(|topic| (topic.id, topic)).collect();
    let visit = |_, content| {
        if let Content::Catalog(newer) = content {
            for grown in newer.topics {
                if let Some(topic) = open.remove(&grown.id)
                    && grown.partitions.starts_with(&topic.partitions)
                {
                    topic.partitions = grown.partitions;
                }
            }
        }
        until(open.is_empty())
    };
    reader.scan(distinct(&later), visit).await.map(drop)
}

/// The time of the last catalog before `chosen` that has another topic with the same name as its only topic.
pub(super) async fn namesake_ms(
    reader: &mut Reader<'_>,
    catalogs: &[StateFile],
    (chosen, catalog): (StateFile, &Catalog),
) -> Result<Option<i64>, ReadError> {
    let [topic] = &catalog.topics[..] else { return Ok(None) };
    let older = distinct(catalogs).filter(|file| file.stamp < chosen.stamp).take(NAMESAKE_CATALOGS_MAX);

    let visit = |file: StateFile, content| match content {
        Content::Catalog(older)
            if older.topics.iter().any(|it| it.name == topic.name && it.id != topic.id) =>
        {
            ControlFlow::Break(file.stamp.time_ms)
        }
        _ => ControlFlow::Continue(()),
    };
    reader.scan(older, visit).await
}
