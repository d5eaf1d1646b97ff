//! `queue work`: takes jobs while it has free capacity, and runs at most one task for each job.

mod attempt;
mod family;
pub(in crate::cli) mod guard;
mod input;
mod lock;
mod process;
mod reason;
mod stop;

use std::sync::Arc;
use std::time::Duration;

use broker_client::IfAbsent;
use broker_client::share_consumer::{LockedJob, ShareConsumer, Verdict};
use flotilla_ops::note;
use flotilla_ops::table::printable;
use parking_lot::Mutex;
use tokio::task::{JoinError, JoinSet};
use tokio::time::sleep;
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

/// What the tasks of all jobs share.
struct Worker {
    id: Uuid,
    args: WorkArgs,
    stop: Stop,
    running: Running,
    guard: Mutex<Guard>,
}

/// Fetches jobs, and starts their tasks.
struct Dispatcher {
    worker: Arc<Worker>,
    consumer: ShareConsumer,
    tasks: JoinSet<Ended>,
    /// How many more commands must end to reach `--count`.
    left: u64,
    failure: Option<Failure>,
}

/// The result of a job's task.
struct Ended {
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
    let stop = Stop::on_signals()?;
    let topic = client(&args.at).with_retry(RECORDS_RETRY).topic(&args.name, IfAbsent::Fail).await?;
    let consumer = ShareConsumer::new(topic, &args.name).reading_all();

    let id = Uuid::new_v4();
    let guard = Mutex::new(Guard::start(id, args.grace).map_err(guard_failure)?);
    let left = args.count.unwrap_or(u64::MAX);
    let worker = Arc::new(Worker { id, args, stop, running: Running::default(), guard });

    Dispatcher { worker, consumer, tasks: JoinSet::new(), left, failure: None }.run().await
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
        let _ = tokio::time::timeout(PAUSE, self.consumer.leave()).await;
        self.worker.guard.lock().finish();
        self.failure.map_or(Ok(()), Err)
    }

    fn free_capacity(&self) -> u64 {
        if self.worker.stop.stage() != Stage::Working {
            return 0;
        }
        self.left.min(self.worker.args.concurrency.into()).saturating_sub(self.tasks.len() as u64)
    }

    async fn fetch(&mut self, most: u64) {
        let polled = tokio::select! {
            polled = self.consumer.poll(most as i32) => polled,
            // A fetch that is abandoned may have locked jobs, so a healthy one gets the time to end.
            () = self.worker.stop.after(Stage::Draining, PAUSE) => return,
        };

        match polled {
            Ok(leases) => {
                let jobs = leases.into_iter().flat_map(|lease| self.consumer.split(lease));
                let new: Vec<_> = jobs.filter_map(|job| self.worker.running.adopt(job)).collect();
                for job in new {
                    self.start(job, Delivery::Fresh);
                }
            }
            Err(error) if error.code().is_some_and(|code| !code.is_retriable()) => {
                self.fail(refusal(&self.worker.args.name, error));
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
            let _ = self.consumer.stay().await;
        };
        tokio::select! {
            Some(ended) = self.tasks.join_next() => self.end(ended),
            () = heartbeat => {}
        }
    }

    fn start(&mut self, job: LockedJob, delivery: Delivery) {
        let is_wanted = self.free_capacity() > 0;
        let worker = self.worker.clone();
        worker.running.add(&job);

        self.tasks.spawn(async move {
            let outcome = if delivery == Delivery::Repeated && worker.has_lost(&job).await {
                None
            } else if is_wanted && worker.stop.stage() == Stage::Working {
                Some(attempt::run(&worker, &job).await)
            } else {
                let _ = attempt::acknowledge(&worker, &job, &Verdict::Return).await;
                None
            };
            Ended { id: job.id(), outcome }
        });
    }

    fn end(&mut self, ended: Result<Ended, JoinError>) {
        let Ok(Ended { id, outcome }) = ended else {
            return self.fail(Failure::new("the task that runs a job failed"));
        };

        self.left = self.left.saturating_sub(outcome.is_some().into());
        if let Some(Err(failure)) = outcome {
            self.fail(failure);
        }
        if let Some(job) = self.worker.running.remove(&id) {
            self.start(job, Delivery::Repeated);
        }
    }

    fn fail(&mut self, failure: Failure) {
        self.worker.stop.advance(Stage::Draining);
        self.failure.get_or_insert(failure);
    }
}
