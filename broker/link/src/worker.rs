//! Copies some partitions that one broker of the source leads, in rounds of one Fetch and one Produce.
//!
//! After any failure it forgets what it knew of a partition, and asks that again. So it needs no care for unknown outcomes, or for
//! other links.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use broker_client::offsets::OffsetSpec;
use broker_client::retry::{Retriable, Retry};
use broker_client::{Error, TopicPartition};
use broker_core::link::{CopyStep, LinkState, LinkStop};
use broker_core::record::{Offset, now_ms};
use bytes::Bytes;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::BrokerId;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep_until};

use crate::link::Link;
use crate::requests::{self, Answers, Partition};

/// How often an idle partition hears that its copy is complete.
const HEARTBEAT: Duration = Duration::from_secs(2);
/// The pauses of a partition after a failure, and after a stop.
const AFTER_FAILURE: Duration = Duration::from_millis(250);
const AFTER_STOP: Duration = Duration::from_secs(5);
/// A round with fewer bytes lasts at least this long, so that a trickle of records makes few steps.
const SMALL_ROUND: (usize, Duration) = (256 << 10, Duration::from_millis(50));

/// What a worker copies.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Assignment {
    pub(crate) partitions: Vec<Partition>,
    /// The most bytes in one Fetch.
    pub(crate) max_bytes: usize,
}

/// The checks of a partition after each failure, and in each leader epoch of the source.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Check {
    Epoch,
    LastBatch,
    Done,
}

/// One partition of a worker.
struct Copying {
    partition: Partition,
    /// `None` until its leader here has told it.
    state: Option<LinkState>,
    /// What is left to check until it is certain that the source has the last copied record.
    check: Check,
    /// A stop that the partition must hear of.
    stop: Option<LinkStop>,
    paused_until: Instant,
    heard_at: Option<Instant>,
    /// When it last got records. Those that have waited longest come first in a Fetch.
    served_at: Instant,
}

impl Copying {
    /// The offset to fetch next.
    fn position(&self, state: &LinkState) -> Offset {
        Offset::new(state.end.as_i64() - i64::from(self.check == Check::LastBatch))
    }
}

/// A step, and the position of its partition among those of the worker.
type Outgoing = (usize, CopyStep, Bytes);

pub(crate) struct Worker {
    link: Link,
    leader: BrokerId,
    /// Asks for new metadata.
    is_stale: Arc<Notify>,
    copying: Vec<Copying>,
}

impl Worker {
    pub(crate) fn new(link: Link, leader: BrokerId, is_stale: Arc<Notify>) -> Self {
        Self { link, leader, is_stale, copying: Vec::new() }
    }

    /// Runs until it gets no more assignments.
    pub(crate) async fn run(mut self, mut assignments: watch::Receiver<Assignment>) {
        let mut max_bytes = 0;
        assignments.mark_changed();
        while let Ok(has_changed) = assignments.has_changed() {
            if has_changed {
                let assignment = assignments.borrow_and_update().clone();
                self.assign(assignment.partitions);
                max_bytes = assignment.max_bytes;
            }
            let begun = Instant::now();
            self.copying.sort_by_key(|it| it.served_at);
            self.load().await;
            self.check_epochs().await;
            let steps = self.fetch(max_bytes).await;
            let bytes: usize = steps.iter().map(|(.., bytes)| bytes.len()).sum();
            self.send(steps).await;
            if bytes < SMALL_ROUND.0 {
                sleep_until(begun + SMALL_ROUND.1).await;
            }
        }
    }

    fn assign(&mut self, partitions: Vec<Partition>) {
        let mut known: HashMap<_, _> = self.copying.drain(..).map(|it| (it.partition.key(), it)).collect();
        let now = Instant::now();
        let copying = |partition: Partition| {
            known.remove(&partition.key()).filter(|it| it.partition == partition).unwrap_or(Copying {
                partition,
                state: None,
                check: Check::Epoch,
                stop: None,
                paused_until: now,
                heard_at: None,
                served_at: now,
            })
        };
        self.copying = partitions.into_iter().map(copying).collect();
    }

    /// The partitions with a known state that may go on.
    fn ready(&self) -> impl Iterator<Item = (usize, &Copying, LinkState)> {
        let now = Instant::now();
        let known = self.copying.iter().enumerate().filter_map(|(at, it)| Some((at, it, it.state?)));
        known.filter(move |(_, it, state)| it.paused_until <= now && it.stop.is_none() && !state.is_final())
    }

    /// Asks the partitions here where they end.
    async fn load(&mut self) {
        let now = Instant::now();
        let is_unknown =
            |at: &usize| self.copying[*at].state.is_none() && self.copying[*at].paused_until <= now;
        let unknown: Vec<usize> = (0..self.copying.len()).filter(is_unknown).collect();
        let found = self.link.here.link_states(&self.keys(&unknown)).await;
        for at in unknown {
            match found.known.get(&self.copying[at].partition.key()) {
                Some(state) => self.copying[at].state = Some(state.unwrap_or_default()),
                None => self.fail(at, "this cluster", found.failure.as_ref()),
            }
        }
    }

    async fn check_epochs(&mut self) {
        for it in
            self.copying.iter_mut().filter(|it| it.state.is_some_and(|state| state.source_epoch.is_none()))
        {
            it.check = Check::Done;
        }
        let unchecked = self.ready().filter(|(_, it, _)| it.check == Check::Epoch);
        let (places, wanted): (Vec<_>, Vec<_>) = unchecked
            .filter_map(|(at, it, state)| Some(((at, state), (&it.partition, state.source_epoch?))))
            .unzip();
        if wanted.is_empty() {
            return;
        }
        let answers = each(requests::epoch_ends(&self.link.source, self.leader, &wanted).await, places.len());
        for ((at, state), answer) in places.into_iter().zip(answers) {
            let has_crc = state.can_check_last_batch(self.copying[at].partition.topic.delete_retention_ms);
            match answer.map(|end| state.check_epoch(end)) {
                Ok(Ok(())) => self.copying[at].check = if has_crc { Check::LastBatch } else { Check::Done },
                Ok(Err(stop)) => self.copying[at].stop = Some(stop),
                Err(error) => self.fail_at_source(at, &error),
            }
        }
    }

    /// The steps for what the source has.
    async fn fetch(&mut self, max_bytes: usize) -> Vec<Outgoing> {
        let checked = self.ready().filter(|(_, it, _)| it.check != Check::Epoch);
        let (places, wanted): (Vec<_>, Vec<_>) =
            checked.map(|(at, it, state)| ((at, state), (&it.partition, it.position(&state)))).unzip();
        if wanted.is_empty() {
            return Vec::new();
        }
        let answers =
            each(requests::fetch(&self.link.source, self.leader, &wanted, max_bytes).await, places.len());
        let (mut steps, mut out_of_range) = (Vec::new(), Vec::new());
        for ((at, state), answer) in places.into_iter().zip(answers) {
            let it = &mut self.copying[at];
            match answer {
                Ok(fetched) if it.check == Check::LastBatch => {
                    match state.check_last_batch(fetched.batches) {
                        Some(Ok(())) => (it.check, it.served_at) = (Check::Done, Instant::now()),
                        Some(Err(stop)) => it.stop = Some(stop),
                        None => {}
                    }
                }
                // The source has deleted that batch. The next Fetch tells what else.
                Err(error) if it.check == Check::LastBatch && is_out_of_range(&error) => {
                    it.check = Check::Done
                }
                Ok(fetched) => {
                    let (step, chunk) = state.copying(fetched, it.partition.topic.delete_retention_ms);
                    let is_news = step.to > step.from || step.stop != state.stop || step.start > state.start;
                    if is_news || it.heard_at.is_none_or(|heard| heard.elapsed() >= HEARTBEAT) {
                        steps.push((at, step, step.encode(&chunk)));
                    }
                }
                Err(error) if is_out_of_range(&error) => out_of_range.push(at),
                Err(error) => self.fail_at_source(at, &error),
            }
        }
        let starts = self.link.source.offsets(&self.keys(&out_of_range), OffsetSpec::Start).await;
        for at in out_of_range {
            let it = &self.copying[at];
            match it.state.zip(starts.known.get(&it.partition.key())) {
                Some((state, start)) => {
                    let step = state.out_of_range(Offset::new(*start), now_ms());
                    steps.push((at, step, step.encode(&[])));
                }
                None => self.fail(at, "the source", starts.failure.as_ref()),
            }
        }
        steps
    }

    /// Sends these steps, and the stops.
    async fn send(&mut self, mut steps: Vec<Outgoing>) {
        for (at, it) in self.copying.iter_mut().enumerate() {
            let step = it.state.zip(it.stop.take()).map(|(state, stop)| state.stopping(stop));
            steps.extend(step.map(|step| (at, step, step.encode(&[]))));
        }
        let (places, encoded): (Vec<_>, Vec<_>) = steps
            .into_iter()
            .map(|(at, step, bytes)| ((at, step), (&self.copying[at].partition, bytes)))
            .unzip();
        let (answers, now) = (requests::produce(&self.link.here, encoded).await, Instant::now());
        for ((at, step), answer) in places.into_iter().zip(answers) {
            match answer {
                Ok(()) => self.committed(at, &step, now),
                Err(error) if is_about_records(&error) && step.to > step.from => {
                    self.copying[at].stop = Some(LinkStop::Unreadable { at: step.from });
                }
                // Another link was faster, or the topic is promoted.
                Err(error) if is_late(&error) => self.fail(at, "this cluster", None),
                Err(error) => self.fail(at, "this cluster", Some(&error)),
            }
        }
    }

    fn committed(&mut self, at: usize, step: &CopyStep, now: Instant) {
        let it = &mut self.copying[at];
        let before = it.state.unwrap_or_default();
        let (after, Partition { topic, number, .. }) = (before.after(step), &it.partition);
        (it.state, it.heard_at) = (Some(after), Some(now));
        if step.to > step.from {
            it.served_at = now;
        }
        if after.missed > before.missed {
            self.link.notes.warn(&format!(
                "the source has deleted records of {}/{number} before they were copied",
                topic.name
            ));
        }
        if let Some(stop) = step.stop {
            (it.check, it.paused_until) = (Check::Epoch, now + AFTER_STOP);
            self.link.notes.warn(&format!("{}/{number} has stopped: {stop}", topic.name));
        }
    }

    fn fail_at_source(&mut self, at: usize, error: &Error) {
        match error.code() {
            Some(ResponseError::TopicAuthorizationFailed) => self.copying[at].stop = Some(LinkStop::Denied),
            _ => self.fail(at, "the source", Some(error)),
        }
    }

    /// A leader that moves is no news.
    fn fail(&mut self, at: usize, cluster: &str, error: Option<&Error>) {
        if let Some(error) = error.filter(|error| error.retry() == Retry::Useless || error.cause().is_some())
        {
            self.link
                .notes
                .warn(&format!("a request to {cluster} has failed: {}", error.at_advertised_address()));
        }
        let it = &mut self.copying[at];
        (it.state, it.check, it.paused_until) = (None, Check::Epoch, Instant::now() + AFTER_FAILURE);
        self.is_stale.notify_one();
    }

    fn keys(&self, places: &[usize]) -> Vec<TopicPartition> {
        places.iter().map(|at| self.copying[*at].partition.key()).collect()
    }
}

/// Gives the failure of a request to each of its partitions.
fn each<T>(answers: Result<Answers<T>, Error>, count: usize) -> Answers<T> {
    answers.unwrap_or_else(|error| (0..count).map(|_| Err(error.clone())).collect())
}

fn is_about_records(error: &Error) -> bool {
    use ResponseError::{CorruptMessage, InvalidRecord, MessageTooLarge, UnsupportedCompressionType};
    matches!(
        error.code(),
        Some(CorruptMessage | InvalidRecord | MessageTooLarge | UnsupportedCompressionType)
    )
}

pub(crate) fn is_out_of_range(error: &Error) -> bool {
    error.code() == Some(ResponseError::OffsetOutOfRange)
}

fn is_late(error: &Error) -> bool {
    matches!(error.code(), Some(ResponseError::OffsetOutOfRange | ResponseError::PolicyViolation))
}
