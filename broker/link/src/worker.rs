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
use broker_core::link::{CatchUp, CopyStep, CutCommand, LinkState, LinkStop};
use broker_core::record::{Batches, Isolation, Offset, now_ms};
use bytes::Bytes;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::BrokerId;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep_until};

use crate::groups::LogStarts;
use crate::link::Link;
use crate::requests::{self, FetchLimits, Partition, each, is_late, is_omitted, is_out_of_range};

/// How often an idle partition hears that its copy is complete.
const HEARTBEAT: Duration = Duration::from_secs(2);
/// The pauses of a partition after a failure, and after a stop.
const AFTER_FAILURE: Duration = Duration::from_millis(250);
const AFTER_STOP: Duration = Duration::from_secs(5);
/// How long the source waits for new records.
const FETCH_WAIT: Duration = Duration::from_millis(500);
/// A round with fewer bytes lasts at least this long, so that a trickle of records makes few steps.
const SMALL_ROUND: (usize, Duration) = (256 << 10, Duration::from_millis(50));

const SOURCE: &str = "the source cluster";
const DESTINATION: &str = "the destination cluster";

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
    /// The source has shown another batch, so only the records can tell.
    LastRecords,
    Done,
}

/// One partition of a worker.
struct Copying {
    partition: Partition,
    /// `None` until the leader of the copy has told it.
    state: Option<LinkState>,
    /// What is left to check until it is certain that the source has the last copied record.
    check: Check,
    /// A stop that the partition must hear of.
    stop: Option<LinkStop>,
    catch_up: CatchUp,
    /// Whether `--start` was applied since the copy last had a reason for that.
    has_started: bool,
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
    /// Asks for a cut.
    has_transactions: Arc<Notify>,
    log_starts: watch::Receiver<LogStarts>,
    copying: Vec<Copying>,
}

impl Worker {
    pub(crate) fn new(
        link: Link,
        leader: BrokerId,
        is_stale: Arc<Notify>,
        has_transactions: Arc<Notify>,
        log_starts: watch::Receiver<LogStarts>,
    ) -> Self {
        Self { link, leader, is_stale, has_transactions, log_starts, copying: Vec::new() }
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
            self.apply_starts().await;
            self.check_epochs().await;
            self.check_last_records().await;
            let steps = self.fetch(max_bytes).await;
            let bytes: usize = steps.iter().map(|(.., bytes)| bytes.len()).sum();
            let needs_cut = steps.iter().any(|(.., step)| is_transactional(step));
            self.send(steps).await;
            if needs_cut {
                self.has_transactions.notify_one();
            }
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
                catch_up: CatchUp::default(),
                has_started: false,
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

    /// Fetches the state of each partition from the destination cluster.
    async fn load(&mut self) {
        let now = Instant::now();
        let is_unknown =
            |at: &usize| self.copying[*at].state.is_none() && self.copying[*at].paused_until <= now;
        let unknown: Vec<usize> = (0..self.copying.len()).filter(is_unknown).collect();
        let found = self.link.destination.link_states(&self.keys(&unknown)).await;
        let mut beginning = Vec::new();
        for at in unknown {
            let partition = &self.copying[at].partition;
            match found.known.get(&partition.key()) {
                Some(None) if partition.topic.begins_with_cut => beginning.push(at),
                Some(state) => self.copying[at].state = Some(state.unwrap_or_default()),
                None => self.fail(at, DESTINATION, found.failure.as_ref()),
            }
        }

        let commands = beginning.iter().map(|at| (&self.copying[*at].partition, CutCommand::Begin.encode()));
        let answers = requests::produce(&self.link.destination, commands.collect()).await;
        for (at, answer) in beginning.into_iter().zip(answers) {
            match answer {
                Ok(()) => self.copying[at].state = Some(LinkState::default()),
                Err(error) => self.fail(at, DESTINATION, Some(&error).filter(|error| !is_late(error))),
            }
        }
    }

    /// Moves a copy to the offset of `--start`. That deletes its records, so it must have none, or be stuck at a batch.
    async fn apply_starts(&mut self) {
        let is_due = |(_, it, state): &(usize, &Copying, LinkState)| {
            let may_jump = state.start == state.end || state.stop.is_some_and(LinkStop::is_about_batch);
            !it.has_started && may_jump && self.link.start_of(&it.partition.key()).is_some()
        };
        let due: Vec<_> = self.ready().filter(is_due).map(|(at, _, state)| (at, state)).collect();

        let mut steps = Vec::new();
        for (at, state) in due {
            match self.link.resolve_start(&self.copying[at].partition.key()).await {
                Ok(start) => {
                    self.copying[at].has_started = true;
                    let start = start.map(Offset::new).filter(|start| *start > state.end);
                    steps.extend(
                        start
                            .map(|start| state.out_of_range(start, now_ms()))
                            .map(|step| (at, step, step.encode(&[]))),
                    );
                }
                Err(error) => self.fail_at_source(at, &error),
            }
        }
        self.send(steps).await;
    }

    async fn check_last_records(&mut self) {
        let due = self.ready().filter(|(_, it, _)| it.check == Check::LastRecords);
        for (at, state) in due.map(|(at, _, state)| (at, state)).collect::<Vec<_>>() {
            match self.link.compare_last_records(&self.copying[at].partition, &state).await {
                Ok(None) => self.copying[at].check = Check::Done,
                Ok(stop) => self.copying[at].stop = stop,
                Err(error) => self.fail(at, "a cluster", Some(&error)),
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
        let checked = self.ready().filter(|(_, it, _)| matches!(it.check, Check::LastBatch | Check::Done));
        let (places, wanted): (Vec<_>, Vec<_>) =
            checked.map(|(at, it, state)| ((at, state), (&it.partition, it.position(&state)))).unzip();
        if wanted.is_empty() {
            return Vec::new();
        }
        let limits = FetchLimits { max_bytes, wait: FETCH_WAIT, isolation: Isolation::ReadCommitted };
        let answers =
            requests::fetch(&self.link.source, &self.link.pacer, self.leader, &wanted, limits).await;
        let answers = each(answers, places.len());

        let (mut steps, mut out_of_range) = (Vec::new(), Vec::new());
        for ((at, state), answer) in places.into_iter().zip(answers) {
            let it = &mut self.copying[at];
            match answer {
                Ok(fetched) if it.check == Check::LastBatch => match state.has_last_batch(fetched.batches) {
                    Some(true) => (it.check, it.served_at) = (Check::Done, Instant::now()),
                    Some(false) => it.check = Check::LastRecords,
                    None => {}
                },
                // The source has deleted that batch. The next Fetch tells what else.
                Err(error) if it.check == Check::LastBatch && is_out_of_range(&error) => {
                    it.check = Check::Done
                }
                Ok(fetched) => {
                    let (mut step, chunk) =
                        state.copying(fetched, it.partition.topic.delete_retention_ms, &mut it.catch_up);
                    let key = (it.partition.topic.id, it.partition.number);
                    let released =
                        self.log_starts.borrow().get(&key).copied().map_or(state.start, Offset::new);
                    step.start = step.start.min(released.max(state.start));

                    let is_news = step.to > step.from || step.stop != state.stop || step.start > state.start;
                    if is_news || it.heard_at.is_none_or(|heard| heard.elapsed() >= HEARTBEAT) {
                        steps.push((at, step, step.encode(&chunk)));
                    }
                }
                Err(error) if is_omitted(&error) => {}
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
                None => self.fail(at, SOURCE, starts.failure.as_ref()),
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
        let (answers, now) = (requests::produce(&self.link.destination, encoded).await, Instant::now());
        for ((at, step), answer) in places.into_iter().zip(answers) {
            match answer {
                Ok(()) => self.committed(at, &step, now),
                Err(error) if is_about_records(&error) && step.to > step.from => {
                    self.copying[at].stop = Some(LinkStop::Unreadable { at: step.from });
                }
                // Another link was faster, or the topic is promoted.
                Err(error) if is_late(&error) => self.fail(at, DESTINATION, None),
                Err(error) => self.fail(at, DESTINATION, Some(&error)),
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
                "records of {}/{number} were never copied: the source deleted them first, or --start left them out",
                topic.name
            ));
        }
        if let Some(stop) = step.stop {
            it.check = Check::Epoch;
            it.has_started = false;
            it.paused_until = now + AFTER_STOP;
            self.link.notes.warn(&format!("{}/{number} has stopped: {stop}", topic.name));
        }
    }

    fn fail_at_source(&mut self, at: usize, error: &Error) {
        match error.code() {
            Some(ResponseError::TopicAuthorizationFailed) => self.copying[at].stop = Some(LinkStop::Denied),
            _ => self.fail(at, SOURCE, Some(error)),
        }
    }

    /// A leader that moves is no news.
    fn fail(&mut self, at: usize, cluster: &str, error: Option<&Error>) {
        if let Some(error) = error.filter(|error| error.retry() == Retry::Useless || error.cause().is_some())
        {
            self.link
                .notes
                .warn(&format!("a request to {cluster} failed: {}", error.at_advertised_address()));
        }
        let it = &mut self.copying[at];
        it.state = None;
        it.check = Check::Epoch;
        it.has_started = false;
        it.paused_until = Instant::now() + AFTER_FAILURE;
        self.is_stale.notify_one();
    }

    fn keys(&self, places: &[usize]) -> Vec<TopicPartition> {
        places.iter().map(|at| self.copying[*at].partition.key()).collect()
    }
}

fn is_transactional(step: &Bytes) -> bool {
    let chunk = CopyStep::decode(step).map(|(_, chunk)| step.slice_ref(chunk)).unwrap_or_default();
    Batches::new(chunk).flatten().any(|batch| batch.header().is_transactional())
}

fn is_about_records(error: &Error) -> bool {
    use ResponseError::{CorruptMessage, InvalidRecord, MessageTooLarge, UnsupportedCompressionType};
    matches!(
        error.code(),
        Some(CorruptMessage | InvalidRecord | MessageTooLarge | UnsupportedCompressionType)
    )
}
