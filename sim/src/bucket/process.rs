//! A running broker: the tasks that poll its publisher and its uploaders, as those of the server do.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::task::{Context, Poll, Waker};

use broker_bucket::ClusterFolder;
use broker_bucket::publish::{Checkpoint, Identity, Publisher, Report, StateHost};
use broker_bucket::upload::Uploader;
use broker_core::partition::ObjectName;
use broker_core::record::Offset;
use parking_lot::Mutex;
use raft_core::GroupId;

use super::history::Machine;
use super::host::{Host, Replica};
use super::marks::Mark;
use super::mutant::Mutant;
use super::partition::records_in;
use super::plan::STEP_MS;
use super::state::{MAIN, Shared, State, widened};
use super::store::BrokerStore;
use crate::invariant::Invariant;

type Task = Pin<Box<dyn Future<Output = ()>>>;

/// One broker of one history.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct BrokerId {
    pub(super) history: usize,
    pub(super) broker: usize,
}

impl fmt::Display for BrokerId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "broker {} of history {}", self.broker, self.history)
    }
}

impl State {
    pub(super) fn machine(&mut self, id: BrokerId) -> &mut Machine {
        &mut self.histories[id.history].machines[id.broker]
    }
}

pub(super) struct Process {
    pub(super) host: Arc<Host>,
    pub(super) report: Arc<Mutex<Report>>,
    /// Why old files could not be deleted.
    pub(super) expiry_failure: Arc<Mutex<Option<String>>>,
    tasks: Vec<Task>,
    jobs: BTreeMap<GroupId, Task>,
}

async fn next_step() {
    let mut is_next = false;
    poll_fn(|_| if std::mem::replace(&mut is_next, true) { Poll::Ready(()) } else { Poll::Pending }).await;
}

/// Each task is polled in every step, so it needs no waker.
fn is_pending(task: &mut Task) -> bool {
    task.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending()
}

impl Process {
    pub(super) fn start(shared: &Shared, me: BrokerId) -> Self {
        let state = &mut *shared.lock();
        state.machine(me).is_running = true;
        state.events.push(format!("{me} starts"));

        let Machine { mut checkpoint, ahead_ms, .. } = *state.machine(me);
        state.start_errors_ms = widened(&state.start_errors_ms, ahead_ms);
        if state.has(Mutant::CheckpointIgnored) {
            let tick = state.buckets[MAIN].tick_of(state.histories[me.history].cluster.timeline, me.broker);
            checkpoint = Checkpoint { tick, ..Checkpoint::default() };
        }

        let store = Arc::new(BrokerStore::new(shared.clone(), me));
        let folder = ClusterFolder { store, ..state.buckets[MAIN].store.folder() };
        let identity = Identity { broker: me.broker as u64, disk: me.broker as u128, run: state.rng.any() };
        let publisher = Publisher::new(folder.clone(), identity, state.plan.tuning, checkpoint);
        let host = Arc::new(Host {
            shared: shared.clone(),
            me,
            folder,
            started_ahead_ms: ahead_ms,
            attempts: AtomicU64::new(1),
            session: Mutex::default(),
            uploaders: Mutex::default(),
        });

        let report = Arc::<Mutex<Report>>::default();
        let expiry_failure = Arc::<Mutex<Option<String>>>::default();
        let tasks: Vec<Task> = vec![
            Box::pin(keep_publishing(host.clone(), publisher, report.clone())),
            Box::pin(keep_expiring(host.clone(), expiry_failure.clone())),
        ];
        Self { host, report, expiry_failure, tasks, jobs: BTreeMap::new() }
    }

    pub(super) fn step(&mut self) {
        self.observe();
        self.tasks.retain_mut(is_pending);
        self.jobs.retain(|_, job| is_pending(job));
    }

    /// Gives each partition that the broker leads an uploader for its epoch and its session, and starts the jobs that are due.
    fn observe(&mut self) {
        let host = &self.host;
        let now = host.now();
        let tuning = host.shared.lock().plan.tuning;
        let led: Vec<_> = {
            let state = host.shared.lock();
            let led = state.histories[host.me.history]
                .existing()
                .filter(|(_, it)| it.leader == Some(host.me.broker));
            led.map(|(group, partition)| (group, partition.epoch(), partition.state.clone())).collect()
        };

        let before = std::mem::take(&mut *host.uploaders.lock());
        for (group, epoch, state) in led {
            let Some((session, policy)) = host.session().zip(host.policy(group)) else { continue };
            let is_current = |it: &&Arc<Uploader>| it.epoch() == epoch && Arc::ptr_eq(it.session(), &session);
            let uploader = before.get(&group).filter(is_current).cloned().unwrap_or_else(|| {
                Arc::new(Uploader::new((group, epoch), state, session, tuning, policy, now))
            });

            host.uploaders.lock().insert(group, uploader.clone());
            if uploader.observe(policy, now) {
                let replica = Replica { host: host.clone(), uploader };
                let work = async move { while replica.uploader.run_next(&replica).await.is_some() {} };
                self.jobs.entry(group).or_insert_with(|| Box::pin(work));
            }
        }
    }

    /// A consumer reads from this offset on, and must get the records of its own history.
    pub(super) fn consume(&mut self, group: GroupId, from: Offset) {
        let host = self.host.clone();
        self.tasks.push(Box::pin(async move {
            let Ok(read) = host.read(group, from).await else { return };
            let state = &mut *host.shared.lock();
            let partition = &state.histories[host.me.history].partitions[&group];
            let is_blurred = |name: ObjectName| state.blurred.contains(&name.timeline);
            let remote = partition.state.locate_remote(from);
            if remote.is_some_and(|read| is_blurred(read.object)) {
                return;
            }

            let records = records_in(read.batches.concat().into());
            let is_own = records.iter().all(|record| partition.ledger.content(record.offset) == Some(record));
            if !is_own || !records.iter().any(|record| record.offset == from) {
                state
                    .violate(Invariant::X32, format!("{} reads {records:?} from {group} at {from}", host.me));
            }
            state.marks.hit_if(remote.is_some(), Mark::ReadFromBucket);
        }));
    }
}

async fn keep_publishing(host: Arc<Host>, mut publisher: Publisher, report: Arc<Mutex<Report>>) {
    loop {
        if publisher.is_due(&*host, false) {
            publisher.round(&*host).await;
        }

        let session = publisher.session();
        if session.as_ref().map(Arc::as_ptr) != host.session().as_ref().map(Arc::as_ptr) {
            let bucket = host.shared.lock().machine(host.me).claimed;
            *host.session.lock() = session.map(|session| (session, bucket));
        }

        let published = publisher.report(&*host);
        if published.failure.is_some() && published.failure != report.lock().failure {
            host.shared.lock().events.push(format!("{} fails: {:?}", host.me, published.failure));
        }
        *report.lock() = published;
        next_step().await;
    }
}

async fn keep_expiring(host: Arc<Host>, failure: Arc<Mutex<Option<String>>>) {
    let plan = host.shared.lock().plan;
    loop {
        for _ in 0..plan.tuning.sweep_ms as i64 / STEP_MS {
            next_step().await;
        }
        let Some(session) = host.session().filter(|_| host.writes_catalog()) else { continue };

        let deleted: BTreeSet<GroupId> = {
            let state = host.shared.lock();
            let partitions = state.histories[host.me.history].partitions.iter();
            partitions.filter(|(_, it)| it.deleted_ms.is_some()).map(|(group, _)| *group).collect()
        };
        let expired = session.expire(&|group| deleted.contains(&group), plan.keep, host.now()).await;
        *failure.lock() = expired.err().map(|why| why.to_string());
    }
}
