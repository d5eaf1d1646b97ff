//! `flotilla bench`: measures how many records the cluster acknowledges, and how long each waits for that.
//!
//! One thread for each partition sends batches of about 64 KiB, the next one when the last one is acknowledged. The
//! records are not compressed. The client needs processor time too, so its place matters: say where it ran.

mod latencies;

use std::collections::BTreeMap;
use std::io::Write;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::sync::{Arc, Barrier};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use broker_client::IfAbsent;
use broker_client::producer::{Outcome, Producer};
use broker_client::topic::Topic;
use broker_core::record::builder::NewRecord;
use flotilla_ops::process::StopSignals;
use flotilla_ops::progress;
use serde_json::json;

use self::latencies::Latencies;
use super::args::{BenchArgs, Bootstrap};
use super::connect::{Wait, find_topic, reason};
use super::failure::Failure;
use super::topic::{create_new, delete_quietly, new_name};

/// The size of a batch, unless a single record is larger.
const BATCH_BYTES: usize = 64 << 10;
const SHOW_EVERY: Duration = Duration::from_millis(250);
/// The percentiles in the output.
const PERCENTILES: [f64; 4] = [50.0, 90.0, 99.0, 99.9];

/// Measures, and prints the result.
pub(super) async fn run(args: BenchArgs) -> Result<(), Failure> {
    flotilla_ops::optimisation::note_if_missing();

    let mut stop = StopSignals::listen()?;
    let name = new_name("bench");
    let blocking = tokio::task::spawn_blocking({
        let (name, args) = (name.clone(), args.clone());
        move || Senders::start(&name, &args)
    });
    let failed = |_| Failure::new("a thread of this test failed");
    let measured = match blocking.await.map_err(failed)? {
        Ok(senders) => measure(senders, &args, &mut stop).await,
        Err(failure) => Err(failure),
    };
    let at = args.at.clone();
    let _ = tokio::task::spawn_blocking(move || delete_quietly(&name, &at)).await;
    let (latencies, elapsed) = measured?;
    print_result(&latencies, elapsed, &args)
}

async fn measure(
    senders: Senders,
    args: &BenchArgs,
    stop: &mut StopSignals,
) -> Result<(Latencies, Duration), Failure> {
    let (began, planned) = (Instant::now(), args.seconds);
    let mut ticks = tokio::time::interval(SHOW_EVERY);
    while began.elapsed() < planned && !senders.has_ended() {
        tokio::select! {
            () = stop.next() => break,
            _ = ticks.tick() => show(senders.acknowledged.load(Relaxed), began.elapsed(), planned),
        }
    }
    progress::clear();
    senders.is_stopping.store(true, Relaxed);
    let joined = tokio::task::spawn_blocking(move || senders.join()).await;
    let latencies = joined.unwrap_or_else(|_| Err(Failure::new("a thread of this test failed")))?;
    // The last batches were acknowledged after the planned time.
    Ok((latencies, began.elapsed()))
}

/// Shows a bar on a terminal.
fn show(acknowledged: u64, elapsed: Duration, planned: Duration) {
    let rate = acknowledged as f64 / elapsed.as_secs_f64().max(0.001);
    let caption = format!("{} of {} s  {rate:.0} records/s", elapsed.as_secs(), planned.as_secs());
    progress::show(elapsed.as_millis(), planned.as_millis(), ".", caption);
}

struct Senders {
    threads: Vec<JoinHandle<Result<Latencies, Failure>>>,
    is_stopping: Arc<AtomicBool>,
    acknowledged: Arc<AtomicU64>,
}

impl Senders {
    /// Creates the topic, and returns when each thread has sent a first batch, which is not measured.
    fn start(name: &str, args: &BenchArgs) -> Result<Self, Failure> {
        let at: &Bootstrap = &args.at;
        create_new(name, i32::try_from(args.partitions).unwrap_or(i32::MAX), at)?;
        let topic = find_topic(name, IfAbsent::Fail, at)?;
        let size = args.records_of as usize;
        let record = NewRecord::of(vec![b'x'; size]);
        let batch = vec![record; (BATCH_BYTES / size).max(1)];
        let (is_stopping, acknowledged) = (Arc::new(AtomicBool::new(false)), Arc::new(AtomicU64::new(0)));
        let ready = Arc::new(Barrier::new(topic.partitions().count() + 1));
        let mut threads = Vec::new();
        for partition in topic.partitions() {
            let (topic, batch, ready) = (topic.clone(), batch.clone(), ready.clone());
            let (is_stopping, acknowledged) = (is_stopping.clone(), acknowledged.clone());
            threads.push(std::thread::spawn(move || {
                let mut sender = Sender::new(topic, partition, batch);
                let first = sender.send();
                ready.wait();
                first?;
                let mut latencies = Latencies::new();
                while !is_stopping.load(Relaxed) {
                    let (records, latency) = sender.send()?;
                    latencies.record(latency, records);
                    acknowledged.fetch_add(records, Relaxed);
                }
                Ok(latencies)
            }));
        }
        ready.wait();
        Ok(Self { threads, is_stopping, acknowledged })
    }

    /// Whether a thread has failed.
    fn has_ended(&self) -> bool {
        self.threads.iter().any(JoinHandle::is_finished)
    }

    fn join(self) -> Result<Latencies, Failure> {
        let mut all = Latencies::new();
        for thread in self.threads {
            let latencies =
                thread.join().unwrap_or_else(|_| Err(Failure::new("a thread of this test failed")))?;
            all.add(&latencies);
        }
        Ok(all)
    }
}

struct Sender {
    producer: Producer,
    partition: i32,
    batch: Vec<NewRecord>,
}

impl Sender {
    fn new(topic: Topic, partition: i32, batch: Vec<NewRecord>) -> Self {
        Self { producer: Producer::new(topic), partition, batch }
    }

    /// Sends a batch. Returns its number of records, and how long they took.
    fn send(&mut self) -> Result<(u64, Duration), Failure> {
        let batch = BTreeMap::from([(self.partition, self.batch.clone())]);
        let began = Instant::now();
        match self.producer.send(batch).wait().first().map(|delivery| delivery.outcome) {
            Some(Outcome::Acknowledged { .. }) => Ok((self.batch.len() as u64, began.elapsed())),
            Some(Outcome::Refused(why)) => Err(Failure::new(format!(
                "the brokers rejected the records: {}",
                reason(why, self.producer.refusal())
            ))),
            Some(Outcome::Unknown) | None => {
                let failure = Failure::new(format!("partition {} has no reachable leader", self.partition));
                Err(self
                    .producer
                    .topic()
                    .leader_failure(self.partition)
                    .into_iter()
                    .fold(failure, Failure::hint))
            }
        }
    }
}

fn print_result(latencies: &Latencies, elapsed: Duration, args: &BenchArgs) -> Result<(), Failure> {
    let records = latencies.count();
    let per_second = records as f64 / elapsed.as_secs_f64().max(0.001);
    let megabytes = per_second * f64::from(args.records_of) / 1e6;
    let ms = |latency: Duration| latency.as_secs_f64() * 1000.0;
    let at = |percentile: f64| ms(latencies.within(percentile / 100.0));
    let mut out = std::io::stdout().lock();
    if args.at.json {
        let percentiles: serde_json::Map<_, _> =
            PERCENTILES.iter().map(|percentile| (format!("p{percentile}"), json!(at(*percentile)))).collect();
        let shown = json!({"records": records, "seconds": elapsed.as_secs_f64(), "records-per-second": per_second,
                           "megabytes-per-second": megabytes, "latency-ms": percentiles,
                           "longest-latency-ms": ms(latencies.longest())});
        writeln!(out, "{shown}")?;
        return Ok(());
    }
    writeln!(out, "{per_second:>12.0} records/s of {} bytes", args.records_of)?;
    writeln!(out, "{megabytes:>12.1} MB/s")?;
    for percentile in PERCENTILES {
        writeln!(out, "{:>12.1} ms until {percentile} % of the records were acknowledged", at(percentile))?;
    }
    writeln!(out, "{:>12.1} ms at most", ms(latencies.longest()))?;
    Ok(())
}
