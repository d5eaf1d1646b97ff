//! `queue work`: takes jobs while it has free capacity, and runs at most one task for each job.

mod attempt;
mod family;
pub(in crate::cli) mod guard;
mod input;
mod lock;
mod process;
mod reason;
mod report;
mod stop;
mod variables;

use std::sync::Arc;
use std::time::Duration;

use broker_client::share_consumer::{Lease, LockedJob, ShareConsumer, Verdict};
use broker_client::{Error, IfAbsent};
use flotilla_ops::note;
use flotilla_ops::table::printable;
use parking_lot::Mutex;
use tokio::task::{JoinError, JoinSet};
use tokio::time::{sleep, timeout};
use uuid::Uuid;

use self::guard::Guard;
use self::lock::{Running, is_lost};
use self::stop::{Stage, Stop};
use crate::cli::args::WorkArgs;
use crate::cli::connect::{RECORDS_RETRY, client};
use crate::cli::failure::Failure;
use crate::cli::group::refusal;

/// How often a worker without free capacity checks whether a heartbeat is due.
const CHECK_EVERY: Duration = Duration::from_millis(250);
/// The pause after the cluster was unavailable for longer than the client retries.
const PAUSE: Duration = Duration::from_secs(1);
/// How long a worker with several queues waits for its partitions in each group, before it takes any job.
const JOIN_WITHIN: Duration = Duration::from_secs(10);

/// What the tasks of all jobs share.
struct Worker {
    id: Uuid,
    args: WorkArgs,
    stop: Stop,
    /// In the order of their priority.
    queues: Vec<Source>,
    guard: Mutex<Guard>,
}

/// One queue of a worker.
struct Source {
    name: String,
    running: Running,
}

/// Fetches jobs, and starts their tasks.
struct Dispatcher {
    worker: Arc<Worker>,
    /// One for each queue.
    consumers: Vec<ShareConsumer>,
    tasks: JoinSet<Ended>,
    /// How many more commands must end to reach `--count`.
    left: u64,
    failure: Option<Failure>,
}

/// The result of a job's task.
struct Ended {
    /// The position of the job's queue.
    queue: usize,
    id: String,
    /// `None` if the command was not started.
    outcome: Option<Result<(), Failure>>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Delivery {
    Fresh,
    /// The job arrived while its previous task ran. That task may have used up the lock.
    Repeated,
}

pub(super) async fn run(args: WorkArgs) -> Result<(), Failure> {
    if args.reject_status.is_some() && args.reject_status == args.postpone_status {
        return Err(Failure::new("--reject-status and --postpone-status must differ"));
    }
    let stop = Stop::on_signals(args.stop_timeout)?;

    let client = client(&args.at).with_retry(RECORDS_RETRY);
    let mut queues = Vec::<Source>::new();
    let mut consumers = Vec::new();
    for name in &args.names {
        if queues.iter().all(|queue| queue.name != *name) {
            consumers.push(ShareConsumer::new(client.topic(name, IfAbsent::Fail).await?, name).reading_all());
            queues.push(Source { name: name.clone(), running: Running::default() });
        }
    }

    let id = Uuid::new_v4();
    let guard = Mutex::new(Guard::start(id, args.grace).map_err(guard_failure)?);
    let left = args.count.unwrap_or(u64::MAX);
    let worker = Arc::new(Worker { id, args, stop, queues, guard });

    Dispatcher { worker, consumers, tasks: JoinSet::new(), left, failure: None }.run().await
}

fn guard_failure(why: std::io::Error) -> Failure {
    Failure::new(format!("cannot start the process that stops the commands if the worker is killed: {why}"))
}

impl Worker {
    /// Whether a renewal shows that the job is no longer locked to this worker.
    async fn has_lost(&self, job: &LockedJob) -> bool {
        tokio::select! {
            renewed = job.acknowledge(&Verdict::Renew) => {
                renewed.is_err_and(|error| is_lost(&error) || error.code().is_none())
            }
            () = self.stop.after(Stage::Draining, PAUSE) => true,
        }
    }
}

impl Dispatcher {
    async fn run(mut self) -> Result<(), Failure> {
        if self.consumers.len() > 1 {
            self.join().await;
        }

        loop {
            // Only between fetches: a response on its way may contain a job that a task has just finished.
            while let Some(ended) = self.tasks.try_join_next() {
                self.end(ended);
            }
            let revived = self.worker.guard.lock().revive();
            if let Err(why) = revived {
                self.fail(guard_failure(why));
            }

            match self.free_capacity() {
                0 if self.tasks.is_empty() => break,
                0 => self.wait_for_one().await,
                free => self.fetch(free).await,
            }
        }

        // If this fails, the group notices after the session timeout.
        for consumer in self.consumers {
            let _ = timeout(PAUSE, consumer.leave()).await;
        }
        self.worker.guard.lock().finish();
        self.failure.map_or(Ok(()), Err)
    }

    /// Without this, the queue whose group answers first would deliver first. A fetch reports any error again.
    async fn join(&mut self) {
        for consumer in &mut self.consumers {
            tokio::select! {
                _ = timeout(JOIN_WITHIN, consumer.join()) => {}
                () = self.worker.stop.after(Stage::Draining, Duration::ZERO) => return,
            }
        }
    }

    fn free_capacity(&self) -> u64 {
        if self.worker.stop.stage() != Stage::Working {
            return 0;
        }
        self.left.min(self.worker.args.concurrency.into()).saturating_sub(self.tasks.len() as u64)
    }

    async fn fetch(&mut self, most: u64) {
        let (queue, polled) = tokio::select! {
            polled = poll(&mut self.consumers, most as i32) => polled,
            // A fetch that is abandoned may have locked jobs, so a healthy one gets the time to end.
            () = self.worker.stop.after(Stage::Draining, PAUSE) => return,
        };

        match polled {
            Ok(leases) => {
                let jobs = leases.into_iter().flat_map(|lease| self.consumers[queue].split(lease));
                let new: Vec<_> =
                    jobs.filter_map(|job| self.worker.queues[queue].running.adopt(job)).collect();
                for job in new {
                    self.start(queue, job, Delivery::Fresh);
                }
            }
            Err(error) if error.code().is_some_and(|code| !code.is_retriable()) => {
                self.fail(refusal(&self.worker.queues[queue].name, error));
            }
            Err(error) => {
                note!("Warning: cannot fetch jobs, and will try again: {}", printable(&error.to_string()));
                sleep(PAUSE).await;
            }
        }
    }

    /// Waits a moment for a job to end, and stays a member of the group meanwhile.
    async fn wait_for_one(&mut self) {
        let heartbeat = async {
            sleep(CHECK_EVERY).await;
            // The locks do not depend on the membership.
            for consumer in &mut self.consumers {
                let _ = consumer.stay().await;
            }
        };
        tokio::select! {
            Some(ended) = self.tasks.join_next() => self.end(ended),
            () = heartbeat => {}
        }
    }

    fn start(&mut self, queue: usize, job: LockedJob, delivery: Delivery) {
        let is_wanted = self.free_capacity() > 0;
        let worker = self.worker.clone();
        worker.queues[queue].running.add(&job);

        self.tasks.spawn(async move {
            let source = &worker.queues[queue];
            let outcome = if delivery == Delivery::Repeated && worker.has_lost(&job).await {
                None
            } else if is_wanted && worker.stop.stage() == Stage::Working {
                Some(attempt::run(&worker, source, &job).await)
            } else {
                let _ = attempt::acknowledge(&worker, source, &job, &Verdict::Return).await;
                None
            };
            Ended { queue, id: job.id(), outcome }
        });
    }

    fn end(&mut self, ended: Result<Ended, JoinError>) {
        let Ok(Ended { queue, id, outcome }) = ended else {
            return self.fail(Failure::new("the task that runs a job failed"));
        };

        self.left = self.left.saturating_sub(outcome.is_some().into());
        if let Some(Err(failure)) = outcome {
            self.fail(failure);
        }
        if let Some(job) = self.worker.queues[queue].running.remove(&id) {
            self.start(queue, job, Delivery::Repeated);
        }
    }

    fn fail(&mut self, failure: Failure) {
        self.worker.stop.advance(Stage::Draining);
        self.failure.get_or_insert(failure);
    }
}

/// Takes jobs from the first queue that has any. If none has, waits a moment for the first queue.
async fn poll(consumers: &mut [ShareConsumer], most: i32) -> (usize, Result<Vec<Lease>, Error>) {
    if consumers.len() > 1 {
        for (queue, consumer) in consumers.iter_mut().enumerate() {
            match consumer.poll_now(most).await {
                Ok(leases) if leases.is_empty() => {}
                polled => return (queue, polled),
            }
        }
    }
    (0, consumers[0].poll(most).await)
}
