//! Stores what a running link cannot copy in the config `flotilla.link.problems` of one topic.
//!
//! So the status and the metrics show these problems without the link and without the source, and the problems disappear with that
//! topic's promotion or deletion. The link writes only when something changes, because the config is in the managers' log.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use broker_client::{Client, Error};
use broker_core::link::problems::encode;
use broker_core::protocol::ConfigResource;
use kafka_protocol::ResponseError;
use manager_metadata::configs::table::LINK_PROBLEMS;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};
use uuid::Uuid;

use crate::diff::TopicDiff;
use crate::inventory::Topic;
use crate::link::Link;
use crate::run::INTERVAL;
use crate::topics::alter_if_linked;

/// How often the link looks for a change of its problems.
const POLL: Duration = Duration::from_secs(1);

/// A loop of the link.
#[derive(Clone, Copy)]
pub(crate) enum Reporter {
    Topics,
    Groups,
    Cuts,
}

/// The problems that the loops of one link have found.
#[derive(Default)]
pub(crate) struct Board {
    posted: Mutex<[Posted; 3]>,
    /// The topics on which this link may have stored problems, and whether each topic was linked.
    carriers: Mutex<BTreeMap<String, bool>>,
}

#[derive(Default)]
struct Posted {
    last: Vec<String>,
    /// The problems of both the last two rounds, so that an election is none. `None` until that is known.
    lasting: Option<Vec<String>>,
}

impl Board {
    /// Takes the problems of one round.
    pub(crate) fn post(&self, reporter: Reporter, problems: Vec<String>) {
        let posted = &mut self.posted.lock()[reporter as usize];
        let before: BTreeSet<&String> = posted.last.iter().collect();
        let lasting: Vec<String> =
            problems.iter().filter(|problem| before.contains(problem)).cloned().collect();

        // A link that has just started must not erase what its predecessor has stored.
        if posted.lasting.is_some() || !before.is_empty() || problems.is_empty() {
            posted.lasting = Some(lasting);
        }
        posted.last = problems;
    }

    fn problems(&self, diff: &TopicDiff) -> Option<Vec<String>> {
        let mut all: Vec<String> = diff.conflicts.values().cloned().collect();
        for posted in self.posted.lock().iter() {
            all.extend(posted.lasting.clone()?);
        }
        Some(all)
    }
}

impl Link {
    /// Runs until it is dropped.
    pub(crate) async fn publish_problems(&self, diffs: watch::Receiver<Arc<TopicDiff>>, board: &Board) {
        let mut written: Option<(Option<String>, Instant)> = None;
        let mut unlinked = BTreeSet::new();
        loop {
            sleep(POLL).await;
            let diff = diffs.borrow().clone();
            let Some(problems) = board.problems(&diff).filter(|_| diff.is_flotilla) else { continue };
            let value = encode(&problems);

            // The carrier may have been promoted or deleted. A link with other flags may also have erased the value.
            let is_current = written.as_ref().is_some_and(|(last, at)| {
                *last == value
                    && (value.is_none() || !diff.reporting.is_empty() || at.elapsed() < 2 * INTERVAL)
            });
            if is_current {
                continue;
            }
            match self.store(&diff, value.as_deref(), board, &mut unlinked).await {
                Ok(()) => written = Some((value, Instant::now())),
                Err(error) => {
                    self.notes.warn(&format!("cannot store the link's problems for the status: {error}"));
                    sleep(INTERVAL).await;
                }
            }
        }
    }

    /// Erases the problems from the topics that are not linked, where no promotion would erase them.
    pub(crate) async fn withdraw_problems(&self, board: &Board) {
        let carriers = std::mem::take(&mut *board.carriers.lock());
        for (name, _) in carriers.iter().filter(|(_, is_linked)| !**is_linked) {
            if let Err(error) = set(&self.destination, name, None).await {
                self.notes.warn(&format!("cannot reset {} of topic '{name}': {error}", LINK_PROBLEMS.name));
            }
        }
    }

    /// Sets the value on one topic, and erases the problems from all other topics.
    async fn store(
        &self,
        diff: &TopicDiff,
        value: Option<&str>,
        board: &Board,
        unlinked: &mut BTreeSet<Uuid>,
    ) -> Result<(), Error> {
        let has_copies = copies(diff).next().is_some();
        let carrier = match value {
            None => None,
            Some(value) if has_copies => self.store_on_copy(diff, value, unlinked).await?,
            Some(value) => self.store_on_writable(diff, value, board).await?,
        };
        if let Some(name) = carrier {
            board.carriers.lock().insert(name.clone(), has_copies);
        }

        let mut stale = diff.reporting.clone();
        stale.extend(board.carriers.lock().keys().cloned());
        for name in stale.iter().filter(|name| Some(*name) != carrier) {
            set(&self.destination, name, None).await?;
            board.carriers.lock().remove(name);
        }
        Ok(())
    }

    /// Sets the value on the first copy that is still linked, and returns its name.
    ///
    /// While the source is down, the diff is not refreshed and may list promoted topics as linked. `unlinked` collects their ids.
    async fn store_on_copy<'a>(
        &self,
        diff: &'a TopicDiff,
        value: &str,
        unlinked: &mut BTreeSet<Uuid>,
    ) -> Result<Option<&'a String>, Error> {
        *unlinked = copies(diff).map(|(_, copy)| copy.id).filter(|id| unlinked.contains(id)).collect();

        for (name, copy) in copies(diff) {
            if unlinked.contains(&copy.id) {
                continue;
            }
            if alter_if_linked(&self.destination, name, copy, &[(LINK_PROBLEMS.name, Some(value))]).await? {
                return Ok(Some(name));
            }
            unlinked.insert(copy.id);
        }
        Ok(None)
    }

    /// Sets the value on a conflicting or promoted topic, and returns its name.
    async fn store_on_writable<'a>(
        &self,
        diff: &'a TopicDiff,
        value: &str,
        board: &Board,
    ) -> Result<Option<&'a String>, Error> {
        let Some(name) = diff.conflicts.keys().chain(diff.promoted.keys()).next() else { return Ok(None) };

        // The link may be stopped before the response arrives, and must then still withdraw the value.
        board.carriers.lock().insert(name.clone(), false);
        set(&self.destination, name, Some(value)).await?;
        Ok(Some(name))
    }
}

/// The topics of the destination that were linked to the source when the diff was made.
fn copies(diff: &TopicDiff) -> impl Iterator<Item = (&String, &Topic)> {
    let linked = diff.linked.iter().map(|(name, pair)| (name, &pair.copy));
    linked.chain(&diff.orphaned).chain(&diff.denied).chain(&diff.withheld)
}

async fn set(client: &Client, topic: &str, value: Option<&str>) -> Result<(), Error> {
    match client.alter_configs(ConfigResource::Topic, topic, &[(LINK_PROBLEMS.name, value)]).await {
        Err(error) if error.code() == Some(ResponseError::UnknownTopicOrPartition) => Ok(()),
        outcome => outcome,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_problem_counts_from_its_second_round_on_and_nothing_is_erased_before() {
        let board = Board::default();
        let round = |problems: &[&str]| {
            board.post(Reporter::Topics, Vec::new());
            board.post(Reporter::Cuts, Vec::new());
            board.post(Reporter::Groups, problems.iter().map(|it| (*it).to_owned()).collect());
            board.problems(&TopicDiff::default())
        };

        assert_eq!(round(&["denied"]), None);
        assert_eq!(round(&["denied", "election"]), Some(vec!["denied".to_owned()]));
        assert_eq!(round(&[]), Some(Vec::new()));
    }
}
