//! `flotilla verify`: sends numbered records and reads them, while you kill brokers or pull cables.
//!
//! One thread for each partition sends, and one thread reads all partitions. Both try again until the run ends. Then
//! the senders have [`LAST_ATTEMPTS`] for their last batches, and the reader for the rest of the log.

mod beside;
mod ledger;

use std::collections::BTreeMap;
use std::io::{IsTerminal, Write};
use std::mem::take;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, OnceLock};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use broker_client::IfAbsent;
use broker_client::consumer::{Consumer, Fetched};
use broker_client::offsets::OffsetSpec;
use broker_client::producer::{Outcome, Producer};
use broker_client::retry::RetryPolicy;
use broker_client::topic::Topic;
use broker_core::record::builder::NewRecord;
use flotilla_ops::note;
use flotilla_ops::process::StopSignals;
use flotilla_ops::table::count;
use parking_lot::Mutex;
use serde_json::{Value, json};

use self::ledger::{Ledger, Report};
use super::args::{Bootstrap, VerifyArgs};
use super::connect::{Wait, find_topic};
use super::failure::Failure;
use super::topic::{create_new, delete_quietly, new_name};

pub(super) use self::beside::Beside;

/// Records of a batch.
const BATCH: u64 = 10;
/// The pause after each acknowledged batch. With it, each partition gets at most 1,000 records in a second.
const PAUSE: Duration = Duration::from_millis(10);
/// How long the last batches and the rest of the log may take, after the run has ended.
const LAST_ATTEMPTS: Duration = Duration::from_secs(30);
/// Partitions of a new topic.
const PARTITIONS: i32 = 6;
/// The most partitions that are used. Each needs a thread.
const PARTITIONS_MAX: usize = 64;
/// How often the progress is shown.
const SHOW_EVERY: Duration = Duration::from_millis(250);

const THREAD_FAILED: &str = "a thread of this test failed";

/// What the threads share.
struct Run {
    /// Tells the records of this run from others.
    id: String,
    began: Instant,
    ledgers: Mutex<BTreeMap<i32, Ledger>>,
    is_stopping: AtomicBool,
    /// When to give up what does not succeed. Set when the run ends.
    give_up: Arc<OnceLock<Instant>>,
}

/// Runs until the time is over or a signal comes. Fails if a record was lost, duplicated or reordered.
pub(super) async fn run(args: VerifyArgs) -> Result<(), Failure> {
    let mut stop = StopSignals::listen()?;
    let (name, is_new) = match &args.topic {
        Some(name) => (name.clone(), false),
        None => (new_name("verify"), true),
    };
    let starting = tokio::task::spawn_blocking({
        let (name, at) = (name.clone(), args.at.clone());
        move || Threads::start(&name, is_new, &at)
    });
    let threads = starting.await.unwrap_or_else(|_| Err(Failure::new(THREAD_FAILED)))?;
    let run = threads.run.clone();
    note!(
        "Producing to and consuming from topic {name}: {}. You can now kill brokers or inject other faults. The test ends {}.",
        count(i32::try_from(run.ledgers.lock().len()).unwrap_or(i32::MAX), "partition"),
        args.seconds
            .map_or_else(|| "with Ctrl-C".to_owned(), |time| format!("after {} s", time.as_secs_f64())),
    );
    watch(&threads, args.seconds, &mut stop).await;

    // Waits after the end are no waits of the cluster.
    let (elapsed, longest_wait_ms) = (run.began.elapsed(), run.report().longest_wait_ms);
    run.is_stopping.store(true, Relaxed);
    let _ = run.give_up.set(Instant::now() + LAST_ATTEMPTS);
    let problems = tokio::select! {
        finished = tokio::task::spawn_blocking(move || threads.finish()) => {
            finished.unwrap_or_else(|_| vec![THREAD_FAILED.to_owned()])
        }
        () = stop.next() => return Err(Failure::new("stopped before all records were read")),
    };
    let report = Report { longest_wait_ms, ..run.report() };
    let verdict = verdict(&report, &problems);
    // A closed pipe must not hide the verdict.
    let printed = print_report(&report, elapsed, &problems, verdict.is_ok(), args.at.json);
    if is_new && verdict.is_ok() {
        let _ = tokio::task::spawn_blocking(move || delete_quietly(&name, &args.at)).await;
        return printed;
    }
    verdict.map_err(|failure| failure.hint(format!("topic {name} is kept, so that you can examine it")))?;
    printed
}

/// Shows the progress until the time is over, a signal comes or a thread has failed.
async fn watch(threads: &Threads, longest: Option<Duration>, stop: &mut StopSignals) {
    let run = &threads.run;
    let longest = longest.unwrap_or(Duration::MAX);
    let mut ticks = tokio::time::interval(SHOW_EVERY);
    let mut screen = Screen { shown: 0 };
    while run.began.elapsed() < longest && !threads.has_ended() {
        tokio::select! {
            () = stop.next() => break,
            _ = ticks.tick() => screen.show(&run.report()),
        }
    }
    screen.clear();
}

fn verdict(report: &Report, problems: &[String]) -> Result<(), Failure> {
    match problems.first() {
        _ if !report.is_sound() => {
            Err(Failure::new("the log does not contain each acknowledged record exactly once and in order"))
        }
        Some(problem) => Err(Failure::new(problem)),
        None if report.acknowledged == 0 => Err(Failure::new("no record was acknowledged")),
        None => Ok(()),
    }
}

impl Run {
    fn report(&self) -> Report {
        Report::of(self.ledgers.lock().values(), self.began.elapsed())
    }

    fn with<T>(&self, partition: i32, change: impl FnOnce(&mut Ledger) -> T) -> Option<T> {
        self.ledgers.lock().get_mut(&partition).map(change)
    }

    fn retry(&self) -> RetryPolicy {
        RetryPolicy::until(self.give_up.clone())
    }

    fn value(&self, partition: i32, number: u64) -> String {
        format!("{} {partition} {number}", self.id)
    }

    /// The number of a record. `None` if it is not of this run.
    fn number(&self, partition: i32, value: &[u8]) -> Option<u64> {
        let rest = std::str::from_utf8(value).ok()?.strip_prefix(&self.id)?;
        let (sent_to, number) = rest.strip_prefix(' ')?.split_once(' ')?;
        number.parse().ok().filter(|_| sent_to.parse() == Ok(partition))
    }

    /// Sends numbered records until the run ends. Returns what went wrong.
    fn send(&self, partition: i32, topic: Topic) -> Option<String> {
        let mut producer = Producer::new(topic.with_retry(self.retry()));
        let mut next = 0;
        while !self.is_stopping.load(Relaxed) {
            let record = |number| NewRecord::of(self.value(partition, number));
            let batch = BTreeMap::from([(partition, (next..next + BATCH).map(record).collect())]);
            match producer.send(batch).wait().first().map(|delivery| delivery.outcome) {
                Some(Outcome::Acknowledged { offset }) => {
                    let now = self.began.elapsed();
                    self.with(partition, |ledger| ledger.acknowledge(BATCH, offset, now));
                }
                Some(Outcome::Refused(why)) => {
                    return Some(format!("partition {partition} rejected records: {why}"));
                }
                // The run has ended. Such a batch may be in the log or not.
                Some(Outcome::Unknown) | None => return None,
            }
            next += BATCH;
            std::thread::sleep(PAUSE);
        }
        None
    }

    /// Reads all partitions until the senders have ended and no record is left. Returns what went wrong.
    fn read(&self, mut consumer: Consumer, have_senders_ended: &AtomicBool) -> Result<(), Failure> {
        let mut ends = None;
        loop {
            if ends.is_none() && have_senders_ended.load(Relaxed) {
                ends = Some(consumer.topic().offsets(OffsetSpec::End).wait()?);
            }
            if let Some(ends) = &ends {
                let is_read = |(partition, position): (&i32, &i64)| {
                    ends.get(partition).is_none_or(|end| position >= end)
                };
                if consumer.positions().iter().all(is_read) {
                    self.ledgers.lock().values_mut().for_each(Ledger::end);
                    return Ok(());
                }
            }
            for fetched in consumer.poll().wait()? {
                let Fetched::Batch(batch) = fetched else { continue };
                let records: Vec<_> = batch.records()?.collect::<Result<_, _>>()?;
                let numbers =
                    records.iter().filter_map(|r| self.number(batch.partition, r.value.as_deref()?));
                self.with(batch.partition, |ledger| numbers.for_each(|number| ledger.read(number)));
            }
        }
    }
}

struct Threads {
    run: Arc<Run>,
    senders: Vec<JoinHandle<Option<String>>>,
    reader: JoinHandle<Result<(), Failure>>,
    have_senders_ended: Arc<AtomicBool>,
}

impl Threads {
    fn start(name: &str, is_new: bool, at: &Bootstrap) -> Result<Self, Failure> {
        if is_new {
            create_new(name, PARTITIONS, at)?;
        }
        let topic = find_topic(name, IfAbsent::Create, at)?;
        let mut positions = topic.offsets(OffsetSpec::End).wait()?;
        positions.retain(|partition, _| (*partition as usize) < PARTITIONS_MAX);
        let run = Arc::new(Run {
            id: uuid::Uuid::new_v4().simple().to_string(),
            began: Instant::now(),
            ledgers: Mutex::new(positions.keys().map(|partition| (*partition, Ledger::default())).collect()),
            is_stopping: AtomicBool::new(false),
            give_up: Arc::default(),
        });
        let mut senders = Vec::new();
        for partition in positions.keys().copied() {
            let (run, topic) = (run.clone(), topic.clone());
            senders.push(std::thread::spawn(move || run.send(partition, topic)));
        }
        let have_senders_ended = Arc::new(AtomicBool::new(false));
        let reader = std::thread::spawn({
            let (run, have_senders_ended) = (run.clone(), have_senders_ended.clone());
            let consumer = Consumer::new(topic.with_retry(run.retry()), positions);
            move || run.read(consumer, &have_senders_ended)
        });
        Ok(Self { run, senders, reader, have_senders_ended })
    }

    /// Whether a thread has ended before the run, because something went wrong.
    fn has_ended(&self) -> bool {
        self.reader.is_finished() || self.senders.iter().any(JoinHandle::is_finished)
    }

    /// Waits for the threads. Returns what went wrong.
    fn finish(self) -> Vec<String> {
        let failed = || THREAD_FAILED.to_owned();
        let senders = self.senders.into_iter().map(|sender| sender.join().unwrap_or_else(|_| Some(failed())));
        let mut problems: Vec<String> = senders.flatten().collect();
        self.have_senders_ended.store(true, Relaxed);
        match self.reader.join() {
            Ok(Ok(())) => {}
            Ok(Err(failure)) => problems.push(format!("cannot read all records: {failure}")),
            Err(_) => problems.push(failed()),
        }
        problems
    }
}

/// The report as a table that changes, on a terminal only.
struct Screen {
    /// Lines of the last table.
    shown: usize,
}

impl Screen {
    fn show(&mut self, report: &Report) {
        if std::io::stderr().is_terminal() {
            self.clear();
            let table = table(report);
            eprint!("{table}");
            self.shown = table.lines().count();
        }
    }

    /// Removes the last table.
    fn clear(&mut self) {
        if self.shown > 0 {
            eprint!("\x1b[{}A\x1b[J", take(&mut self.shown)); // Moves up by as many lines, and clears what follows.
        }
    }
}

fn table(report: &Report) -> String {
    let Report { acknowledged, read, lost, duplicated, reordered, longest_wait_ms } = report;
    let seconds = *longest_wait_ms as f64 / 1000.0;
    format!(
        "{acknowledged:>12} acknowledged\n{read:>12} read\n{lost:>12} lost\n{duplicated:>12} duplicated\n\
         {reordered:>12} reordered\n{seconds:>10.1} s longest time without an acknowledgement\n"
    )
}

fn print_report(
    report: &Report,
    elapsed: Duration,
    problems: &[String],
    is_sound: bool,
    is_json: bool,
) -> Result<(), Failure> {
    let mut out = std::io::stdout().lock();
    if is_json {
        let mut shown = json!(report);
        shown["seconds"] = json!(elapsed.as_secs_f64());
        shown["sound"] = Value::from(is_sound);
        shown["problems"] = json!(problems);
        writeln!(out, "{shown}")?;
        return Ok(());
    }
    write!(out, "{}", table(report))?;
    problems.iter().try_for_each(|problem| writeln!(out, "{problem}"))?;
    Ok(())
}
