//! `flotilla consume`: prints records.

use std::collections::BTreeMap;
use std::io::{self, BufWriter, IsTerminal, Write};
use std::mem::take;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use broker_client::consumer::{Consumer, Fetched};
use broker_client::groups::{Membership, Standing};
use broker_client::{Error, IfAbsent};
use broker_core::record::Isolation;
use flotilla_ops::note;
use flotilla_ops::process::StopSignals;

use super::args::ConsumeArgs;
use super::connect::{RECORDS_RETRY, Wait, client, find_topic};
use super::consume_shared;
use super::failure::Failure;
use super::group::refusal;
use super::held_back::{HeldBack, StallWatch};
use super::printer::Printer;
use super::start::Range;

/// How often to commit the offsets of a group.
const COMMIT_EVERY: Duration = Duration::from_secs(1);

/// Prints records until the end that was asked for. A member of a group also leaves it after Ctrl-C.
pub(super) fn run(args: ConsumeArgs) -> Result<(), Failure> {
    let is_stopping = Arc::new(AtomicBool::new(false));
    if args.group.is_none() && args.share.is_none() {
        return read(&args, &is_stopping, io::stdout().lock());
    }
    super::on_runtime(async move {
        let mut stop = StopSignals::listen()?;
        let mut reading = tokio::task::spawn_blocking({
            let is_stopping = is_stopping.clone();
            move || read(&args, &is_stopping, io::stdout().lock())
        });
        let ended = tokio::select! {
            ended = &mut reading => ended,
            () = stop.next() => {
                is_stopping.store(true, Relaxed);
                tokio::select! {
                    ended = reading => ended,
                    () = stop.next() => return Err(Failure::new("stopped before the last offsets were committed")),
                }
            }
        };
        ended.unwrap_or_else(|_| Err(Failure::new("the thread that reads the records failed")))
    })
}

/// An internal topic ends at offset 0, so a consumer that stops at the end would send no fetch, and get no error.
fn refuse_internal(args: &ConsumeArgs) -> Result<(), Failure> {
    let name = args.topic.as_str();
    if !name.starts_with("__") {
        return Ok(());
    }

    let metadata = client(&args.at).metadata(Some(&[name])).wait()?;
    if metadata.topics.iter().any(|topic| topic.is_internal) {
        return Err(Failure::new(format!("topic '{name}' is internal, and has no records for consumers"))
            .hint("use `flotilla group describe` or `flotilla transaction list`"));
    }
    Ok(())
}

/// Prints records to `out` until the end that was asked for, or until `is_stopping` is set.
fn read(args: &ConsumeArgs, is_stopping: &AtomicBool, out: impl Write) -> Result<(), Failure> {
    let mut out = BufWriter::with_capacity(1 << 16, out);
    let mut printer = Printer::new(args)?;
    let mut topic = find_topic(&args.topic, IfAbsent::Fail, &args.at)?;
    refuse_internal(args)?;
    if let Some(group) = &args.share {
        return consume_shared::read(args, topic, group, printer, is_stopping, out);
    }
    let Range { mut positions, ends } = Range::of(args, &mut topic)?;
    let is_follower = ends.is_empty();
    let refused = |error| refusal(args.group.as_deref().unwrap_or_default(), error);
    let mut assignment = match &args.group {
        Some(group) => {
            let member = Membership::new(client(&args.at).with_retry(RECORDS_RETRY), group, &args.topic);
            Some(Assignment::join(member, &mut positions).map_err(refused)?)
        }
        None => None,
    };
    if is_follower && io::stderr().is_terminal() {
        note!("Waiting for new records. Press Ctrl-C to stop.");
    }
    let mut left = args.count.unwrap_or(u64::MAX);
    let mut consumer = Consumer::new(topic, positions).with_isolation(args.isolation);
    let (is_committed, mut stalls) = (args.isolation == Isolation::ReadCommitted, StallWatch::new());
    while !is_stopping.load(Relaxed) {
        for (partition, end) in &ends {
            if consumer.positions().get(partition).is_some_and(|position| position >= end) {
                consumer.stop(*partition);
            }
        }
        if left == 0 || !is_follower && consumer.positions().is_empty() {
            break;
        }
        if is_follower && is_committed {
            stalls.look(consumer.topic());
        }
        for fetched in consumer.poll().wait()? {
            let batch = match fetched {
                Fetched::Batch(batch) => batch,
                Fetched::Deleted { partition, offsets } => {
                    let last = offsets.end - 1;
                    note!(
                        "Partition {partition}: the records at offsets {} to {last} were deleted.",
                        offsets.start
                    );
                    continue;
                }
            };
            for record in batch.records()?.take(usize::try_from(left).unwrap_or(usize::MAX)) {
                let record = record?;
                if args.last.is_some()
                    && ends.get(&batch.partition).is_some_and(|end| record.offset.as_i64() >= *end)
                {
                    break;
                }
                if let Err(why) = printer.print(&mut out, batch.partition, &record) {
                    return Err(abandon(assignment, why));
                }
                left -= 1;
                if let Some(assignment) = &mut assignment {
                    assignment.read.insert(batch.partition, record.offset.as_i64() + 1);
                }
            }
            // Otherwise markers and aborted records would count as the group's lag.
            if let Some(assignment) = assignment.as_mut().filter(|_| left > 0) {
                assignment.read.insert(batch.partition, batch.end());
            }
        }
        if let Err(why) = out.flush() {
            return Err(abandon(assignment, why));
        }
        if let Some(assignment) = &mut assignment {
            assignment.keep(&mut consumer).map_err(refused)?;
        }
    }
    assignment.map_or(Ok(()), Assignment::leave).map_err(refused)?;
    if is_committed && !is_follower && left > 0 && !is_stopping.load(Relaxed) {
        HeldBack::of(consumer.topic()).tell(&args.topic, consumer.topic().client());
    }
    Ok(())
}

/// Leaves the group without a commit, because the last records may not have reached the reader.
fn abandon(assignment: Option<Assignment>, why: io::Error) -> Failure {
    // If this fails, the group notices after the session timeout.
    let _ = assignment.map(|assignment| assignment.member.leave().wait());
    why.into()
}

/// The partitions that a group has given to this process.
struct Assignment {
    member: Membership,
    /// The first offset of each partition of the topic.
    starts: BTreeMap<i32, i64>,
    /// The next offset of each partition with records that were printed and are not committed.
    read: BTreeMap<i32, i64>,
    committed_at: Instant,
}

impl Assignment {
    /// Joins the group. Leaves only its own partitions in `positions`, at the offsets where the group continues.
    fn join(member: Membership, positions: &mut BTreeMap<i32, i64>) -> Result<Self, Error> {
        let starts = positions.clone();
        let mut assignment = Self { member, starts, read: BTreeMap::new(), committed_at: Instant::now() };
        *positions = assignment.positions()?;
        Ok(assignment)
    }

    fn start(&self, partition: i32) -> i64 {
        self.starts.get(&partition).copied().unwrap_or(0)
    }

    fn positions(&mut self) -> Result<BTreeMap<i32, i64>, Error> {
        let partitions = self.member.join().wait()?;
        let committed = self.member.committed().wait()?;
        let position =
            |partition| committed.get(&partition).copied().unwrap_or_else(|| self.start(partition));
        Ok(partitions.into_iter().map(|partition| (partition, position(partition))).collect())
    }

    /// Commits once a second. If the group shares out its partitions again, it joins again.
    fn keep(&mut self, consumer: &mut Consumer) -> Result<(), Error> {
        let mut standing = self.member.beat().wait()?;
        if (standing == Standing::Rejoin || self.committed_at.elapsed() >= COMMIT_EVERY)
            && self.commit()? == Standing::Rejoin
        {
            standing = Standing::Rejoin;
        }
        if standing == Standing::Rejoin {
            consumer.assign(self.positions()?);
        }
        Ok(())
    }

    fn commit(&mut self) -> Result<Standing, Error> {
        self.committed_at = Instant::now();
        let read = take(&mut self.read);
        if read.is_empty() { Ok(Standing::Member) } else { self.member.commit(&read).wait() }
    }

    fn leave(mut self) -> Result<(), Error> {
        self.commit()?;
        self.member.leave().wait()
    }
}
