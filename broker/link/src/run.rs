//! `link run`: loops for topics, records, groups, problems and the progress, none of which waits for another.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use broker_client::ErrorKind;
use broker_client::offsets::OffsetSpec;
use broker_client::retry::{Retriable, Retry};
use broker_core::link::{LinkState, LinkStop, LinkTotals};
use broker_core::record::now_ms;
use futures_util::future::LocalBoxFuture;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep};

use crate::cuts::keep_all;
use crate::diff::{Promoted, TopicDiff};
use crate::exposure::Checked;
use crate::groups::LogStarts;
use crate::inventory::Topic;
use crate::link::{Error, Link};
use crate::problems::{Board, Reporter};
use crate::requests::{self, LinkedTopic, Partition};
use crate::status::{in_words, time_left};
use crate::topics::Changes;

/// How often topics, configs, offsets and ACLs are copied.
pub(crate) const INTERVAL: Duration = Duration::from_secs(5);
/// The same just after a change of the topics, and while a cluster is down at the start.
const SOON: Duration = Duration::from_millis(500);

impl Link {
    /// Copies and follows the source, until `stop` is ready. It waits for a cluster that is down.
    ///
    /// # Errors
    /// If a cluster refuses the link at its start, for example its login, or if the link would open protected
    /// records to anonymous clients.
    pub async fn run(&self, stop: impl Future<Output = ()>) -> Result<(), Error> {
        let board = Board::default();
        tokio::select! {
            outcome = self.follow_boxed(&board) => outcome?,
            () = stop => {}
        }
        self.withdraw_problems(&board).await;
        Ok(())
    }

    fn follow_boxed<'a>(&'a self, board: &'a Board) -> LocalBoxFuture<'a, Result<(), Error>> {
        Box::pin(self.follow(board))
    }

    async fn follow(&self, board: &Board) -> Result<(), Error> {
        let mut checked = Checked::nothing();
        let first = self.first_diff(&mut checked).await?;
        let count = first.absent.len() + first.linked.len();
        self.notes.say(&format!("Following cluster {}. Topics to copy: {count}.", first.cluster));
        self.unknown_starts(&first).for_each(|warning| self.notes.warn(&warning));

        let (sender, diffs) = watch::channel(Arc::new(first));
        let (release, log_starts) = watch::channel(LogStarts::new());
        let has_transactions = Arc::new(Notify::new());
        tokio::join!(
            self.follow_topics(sender, checked, board),
            self.dispatch(diffs.clone(), log_starts, has_transactions.clone()),
            self.follow_cuts(diffs.clone(), &has_transactions, board),
            self.follow_groups(diffs.clone(), release, board),
            self.publish_problems(diffs.clone(), board),
            self.show_progress(diffs),
        );
        Ok(())
    }

    async fn first_diff(&self, checked: &mut Checked) -> Result<TopicDiff, Error> {
        let may_pass = |error: &broker_client::Error| {
            error.retry() != Retry::Useless && !matches!(error.kind, ErrorKind::InvalidResponse { .. })
        };
        loop {
            match self.unexposed_diff(checked).await {
                Err(Error::Source(error)) if may_pass(&error) => {
                    self.notes.warn(&format!("waiting for the source cluster: {error}"));
                }
                Err(Error::Destination(error)) if may_pass(&error) => {
                    self.notes.warn(&format!("waiting for the destination cluster: {error}"));
                }
                outcome => return outcome,
            }
            sleep(SOON).await;
        }
    }

    async fn unexposed_diff(&self, checked: &mut Checked) -> Result<TopicDiff, Error> {
        let mut diff = self.diff().await?;
        // A deny ACL must precede the records that it protects. The first round reports what has failed.
        self.copy_acls(&diff).await;

        let exposed = self.withhold_exposed(&mut diff, checked).await?;
        if exposed.is_empty() { Ok(diff) } else { Err(Error::Exposed(exposed)) }
    }

    async fn follow_topics(&self, diffs: watch::Sender<Arc<TopicDiff>>, mut checked: Checked, board: &Board) {
        let mut moved = BTreeMap::new();
        let mut is_fresh = true;
        loop {
            let mut changes = Changes::default();
            if is_fresh {
                let diff = diffs.borrow().clone();
                self.apply(&diff, &mut changes, board).await;
                moved.extend(diff.promoted.clone());
            }

            self.source.close_idle();
            self.destination.close_idle();
            sleep(if changes.has_grown { SOON } else { INTERVAL }).await;

            let next = async {
                let mut diff = self.diff().await?;
                self.leave_deleted(&mut diff, &mut moved).await;
                self.withhold_exposed(&mut diff, &mut checked).await.map(|_| diff)
            };
            match next.await {
                Ok(diff) => {
                    diffs.send_replace(Arc::new(diff));
                    is_fresh = true;
                }
                Err(error) => {
                    self.notes.warn(&format!("cannot list the topics: {error}"));
                    is_fresh = false;
                }
            }
        }
    }

    /// Makes the changes that a diff calls for, and reports the topics that cannot be copied.
    async fn apply(&self, diff: &TopicDiff, changes: &mut Changes, board: &Board) {
        self.create_copies(diff, changes).await;
        self.align_copies(diff, changes).await;
        self.stop_copies(&diff.orphaned, LinkStop::TopicGone).await;
        self.stop_copies(&diff.denied, LinkStop::Denied).await;
        // No further cut lists a deleted topic. The next round repeats what has failed.
        let orphans = diff.orphaned.iter().flat_map(|(name, copy)| copy.copies(name));
        let _ = keep_all(&self.destination, orphans.collect()).await;

        let mut failures = std::mem::take(&mut changes.failures);
        failures.extend(self.copy_acls(diff).await);
        failures.extend(self.hidden_literal_topics(diff).await);
        let problems: Vec<String> =
            diff.unknown.values().cloned().chain(failures.into_iter().map(|it| it.text)).collect();

        diff.conflicts.values().chain(&problems).for_each(|problem| self.notes.warn(problem));
        board.post(Reporter::Topics, problems);
    }

    /// A topic that has `moved` belongs to the destination. If someone deletes it there, it must not come back with old records.
    /// New records at the source show that the promotion was a rehearsal.
    async fn leave_deleted(&self, diff: &mut TopicDiff, moved: &mut BTreeMap<String, Promoted>) {
        moved.retain(|name, promoted| {
            let is_same = |topic: &Topic| {
                (topic.id, topic.partitions) == (promoted.pair.source.id, promoted.pair.source.partitions)
            };
            diff.absent.get(name).is_some_and(is_same) || diff.unknown.contains_key(name)
        });
        let all: Vec<_> = moved.values().flat_map(|promoted| promoted.ends.keys().cloned()).collect();
        let ends = self.source.offsets(&all, OffsetSpec::End).await.known;
        moved.retain(|_, promoted| {
            promoted.ends.iter().all(|(at, end)| ends.get(at).is_none_or(|now| now == end))
        });

        for name in moved.keys() {
            if diff.absent.remove(name).is_some() {
                diff.deleted.insert(name.clone());
                self.notes.warn(&format!(
                    "topic '{name}' was promoted and then deleted, so this link skips it. Restart the link to copy it again"
                ));
            }
        }
    }

    /// Tells copies why the link has stopped. The next round repeats what has failed.
    async fn stop_copies(&self, copies: &BTreeMap<String, Topic>, stop: LinkStop) {
        for (name, copy) in copies {
            self.notes.warn(&format!("topic '{name}' has stopped: {stop}"));
            let topic = Arc::new(LinkedTopic::by_id(name, copy.id, copy.partitions));
            let states =
                self.destination.with_stale_offsets().link_states(&copy.partitions(name)).await.known;

            let mut steps = Vec::new();
            for ((_, number), state) in states {
                let state = state.unwrap_or_default();
                if !state.is_final() && state.stop != Some(stop) {
                    let partition = Partition { topic: topic.clone(), number, leader_epoch: -1 };
                    steps.push((partition, state.stopping(stop).encode(&[])));
                }
            }
            let steps = steps.iter().map(|(partition, step)| (partition, step.clone()));
            requests::produce(&self.destination, steps.collect()).await;
        }
    }

    async fn show_progress(&self, diffs: watch::Receiver<Arc<TopicDiff>>) {
        let mut progress = Progress::default();
        loop {
            let diff = diffs.borrow().clone();
            let all = diff.linked_partitions();
            let states = self.destination.with_stale_offsets().link_states(&all).await.known;
            let reached = states.values().flatten().count();

            if reached > 0 {
                let left_out = diff.differences().len();
                if let Some(line) = progress.update(states.values().flatten(), reached == all.len(), left_out)
                {
                    self.notes.say(&line);
                }
            }
            sleep(if reached == 0 { SOON } else { INTERVAL }).await;
        }
    }
}

/// What the link has last said about its records.
#[derive(Default)]
struct Progress {
    last: Option<(LinkTotals, Instant)>,
    is_caught_up: bool,
}

impl Progress {
    /// The next line, if there is news. `is_whole` says that these are all partitions of the linked topics.
    fn update<'a>(
        &mut self,
        states: impl Iterator<Item = &'a LinkState>,
        is_whole: bool,
        left_out: usize,
    ) -> Option<String> {
        let (running, stopped): (Vec<_>, Vec<_>) = states.partition(|state| state.stop.is_none());
        let totals = LinkTotals::of(running, now_ms());
        let before = self.last.replace((totals, Instant::now()));

        let is_late = totals.lag_ms.is_some_and(|lag| u128::from(lag) > INTERVAL.as_millis());
        let is_near = !is_late && (totals.lag_records == 0 || before.is_some());
        if totals.lag_records > 0 && !is_near && (is_late || !self.is_caught_up) {
            self.is_caught_up = false;
            return Some(in_words(
                &totals,
                before.and_then(|(before, at)| time_left(&before, &totals, at.elapsed())),
            ));
        }

        let has_caught_up = is_whole && is_near && totals.lag_ms.is_some() && !self.is_caught_up;
        self.is_caught_up |= has_caught_up;
        has_caught_up.then(|| match left_out + stopped.len() {
            0 => "The copy has caught up.".to_owned(),
            _ => "The other partitions have caught up, but the copy is not complete: see `flotilla link status`.".to_owned(),
        })
    }
}
