//! Gives the leader of each partition a real [`Uploader`], as the broker does, and polls its jobs.
//!
//! `upload_host` is what such a job sees of its replica, and `bucket_store` what it sees of the bucket. `publishers` writes the
//! state files, and `restores` checks the result.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use broker_bucket::Moment;
use broker_bucket::publish::StateHost;
use broker_bucket::state::Keep;
use broker_bucket::testing::MemoryStore;
use broker_bucket::upload::{Policy, Tuning, Uploader};
use broker_core::partition::{ObjectName, PartitionState, Retention};
use broker_core::record::{LeaderEpoch, Offset};
use broker_core::service::{PartitionView, ReadLimit};
use bytes::Bytes;
use raft_core::GroupId;
use raft_wal::LogReader;

use super::bucket_store::LATE;
use super::publishers::{Broker, Publishers};
use super::restores::Restores;
use super::upload_host::{Job, Replica};
use super::{Cluster, Event, What};
use crate::full::app::partition::Shared;
use crate::full::marks::Mark;
use crate::full::mutant::Mutant;
use crate::full::plan::{Micros, Plan};
use crate::full::workload::BucketUse;
use crate::invariant::{Checked, Invariant, Violation};
use crate::rng::{Rng, Stream};

/// The longest pause between two checks of a replica.
const IDLE: Micros = 30_000;

/// The bucket, and the uploaders of all hosts.
pub(super) struct Uploaders {
    pub(super) usage: Option<BucketUse>,
    pub(super) rng: Rng,
    pub(super) store: Arc<MemoryStore>,
    /// How many of 1,000 requests to the store fail.
    pub(super) failures: u64,
    pub(super) tuning: Tuning,
    policy: Policy,
    /// The backup is switched off during this time.
    pub(super) pause: Range<Micros>,
    pub(super) tasks: BTreeMap<(usize, GroupId), Task>,
    /// The commands so far, which the network may repeat.
    pub(super) commands: BTreeMap<GroupId, Vec<Bytes>>,
    /// The latest epoch in which a leader has served.
    pub(super) epochs: BTreeMap<GroupId, LeaderEpoch>,
    pub(super) publishers: Publishers,
    pub(super) restores: Restores,
}

/// One replica of a partition that is backed up.
pub(super) struct Task {
    life: u64,
    pub(super) replica: Arc<Replica>,
    /// Its last epoch as the leader, and until when it believes in that. It notices late that it is deposed.
    leads: Option<(LeaderEpoch, Micros)>,
    is_busy: bool,
    /// The objects that its table did not name at the last sweep, for a mutant.
    pub(super) unnamed: Vec<ObjectName>,
}

impl Uploaders {
    pub(super) fn new(seed: u64, plan: &Plan, usage: Option<BucketUse>, mutant: Option<Mutant>) -> Self {
        let mut rng = Rng::new(seed, Stream::Uploaders);
        let margin_ms = 3 * plan.raft.election_timeout.as_millis() as u64;
        let tuning = Tuning {
            interval_ms: rng.between(20, 300),
            period_ms: rng.between(50, 300),
            sweep_ms: rng.between(50, 500),
            margin_ms: if mutant == Some(Mutant::DeposedLeaderVouches) { 0 } else { margin_ms },
            retry_ms: 20,
            object_bytes: rng.tailed(100, 4_000),
            chunk_bytes: rng.between(1, 500) as usize,
            merge_rows: rng.between(2, 6) as usize,
        };

        let local = Retention { bytes: Some(rng.below(2_000)), ms: None };
        let policy = Policy {
            is_backed_up: true,
            local_retention: (usage == Some(BucketUse::Tiered)).then_some(local),
            retention_ms: None,
            segment_ms: u64::MAX,
            keep: Keep { undo_ms: rng.below(300), erasure_ms: rng.tailed(100, 3_000) },
        };

        let off_at = rng.below(plan.faults_until);
        let pause = if rng.chance(300) { off_at..off_at + rng.below(LATE) } else { 0..0 };
        Self {
            usage,
            failures: rng.between(10, 80),
            rng,
            store: Arc::default(),
            tuning,
            policy,
            pause,
            tasks: BTreeMap::new(),
            commands: BTreeMap::new(),
            epochs: BTreeMap::new(),
            publishers: Publishers::new(plan),
            restores: Restores::default(),
        }
    }
}

impl Cluster {
    /// A process has opened a replica of a partition.
    pub(super) fn start_uploader(
        &mut self,
        host: usize,
        group: GroupId,
        shared: Shared,
        log: LogReader,
    ) -> Checked {
        let life = self.hosts[host].life;
        let broker = self.broker_on(host)?;
        broker.set_uploader(group, None);

        let replica = Arc::new(Replica { broker, group, shared, log, mutant: self.mutant });
        let task = Task { life, replica, leads: None, is_busy: false, unnamed: Vec::new() };
        if self.uploaders.tasks.insert((host, group), task).is_none_or(|before| before.life != life) {
            self.schedule(self.now + IDLE, Event::Upload { host, life, group });
        }
        Ok(())
    }

    /// How far the backup lets a new pass of the cleaner go.
    pub(super) fn cleanable_end(&self, state: &PartitionState) -> Option<Offset> {
        let is_held = self.uploaders.usage.is_some()
            && !self.is_backup_off()
            && self.mutant != Some(Mutant::CleanerAheadOfBackup);
        is_held.then(|| state.tiers(|tiers| self.uploaders.tuning.cleanable_end(tiers)))
    }

    fn is_backup_off(&self) -> bool {
        self.healing.is_none() && self.uploaders.pause.contains(&self.now)
    }

    /// A broker checks one of its replicas.
    pub(super) fn upload(&mut self, host: usize, life: u64, group: GroupId) -> Checked {
        if self.hosts[host].process.is_none() || self.hosts[host].life != life {
            return Ok(());
        }
        let pause = self.uploaders.rng.between(1, IDLE);
        self.schedule(self.now + pause, Event::Upload { host, life, group });

        let Some(task) = self.uploaders.tasks.get(&(host, group)) else { return Ok(()) };
        let replica = task.replica.clone();
        self.check_tiered_read(host, &replica)?;

        let epoch = self.believed_epoch(host, group);
        if let Some(uploader) = self.renew_uploader(&replica, epoch) {
            self.run_uploader(host, replica, uploader)?;
        }
        self.sometimes_restore(group, 20)
    }

    /// The epoch in which a replica believes that it leads.
    fn believed_epoch(&mut self, host: usize, group: GroupId) -> Option<LeaderEpoch> {
        let now_ms = self.moment().wall_ms;
        let Uploaders { tasks, epochs, restores, publishers, .. } = &mut self.uploaders;
        let task = tasks.get_mut(&(host, group))?;

        let view = *task.replica.shared.view.borrow();
        if let Ok(epoch) = view.serving() {
            task.leads = Some((epoch, self.now + self.plan.raft.election_timeout.as_micros() as Micros));
            epochs.entry(group).and_modify(|latest| *latest = epoch.max(*latest)).or_insert(epoch);
            restores.note_acknowledged(group, now_ms, view.high_watermark);
            publishers.commit_offset(group, view.high_watermark);
        }
        task.leads.filter(|(_, until)| self.now < *until).map(|(epoch, _)| epoch)
    }

    /// Each epoch and each session gets a new uploader.
    fn renew_uploader(&self, replica: &Replica, epoch: Option<LeaderEpoch>) -> Option<Arc<Uploader>> {
        let Replica { broker, group, shared, .. } = replica;
        let Uploaders { tuning, policy, .. } = self.uploaders;
        let wanted = epoch.zip(broker.session()).filter(|_| !self.is_backup_off());

        let uploader = wanted.map(|(epoch, session)| {
            let is_current = |it: &Arc<Uploader>| it.epoch() == epoch && Arc::ptr_eq(it.session(), &session);
            broker.uploader(*group).filter(is_current).unwrap_or_else(|| {
                let state = shared.state.clone();
                Arc::new(Uploader::new((*group, epoch), state, session, tuning, policy, self.moment()))
            })
        });
        broker.set_uploader(*group, uploader.clone());
        uploader
    }

    fn run_uploader(&mut self, host: usize, replica: Arc<Replica>, uploader: Arc<Uploader>) -> Checked {
        let policy = self.uploaders.policy;
        let group = replica.group;
        let is_due = uploader.observe(policy, self.moment());
        if let Some(command) = uploader.drop_due(policy, &replica.broker.peers(), self.moment()) {
            self.request(host, group, What::Submit, &command, 0, self.plan.load.timeout)?;
        }

        let Some(task) = self.uploaders.tasks.get_mut(&(host, group)).filter(|it| is_due && !it.is_busy)
        else {
            return Ok(());
        };
        task.is_busy = true;
        self.spawn(host, Job::run_all(replica, uploader, policy), move |it, overtaken| {
            it.summary.marks.hit_if(overtaken, Mark::UploadOvertaken);
            it.uploaders.tasks.entry((host, group)).and_modify(|task| task.is_busy = false);
            Ok(())
        })
    }

    pub(super) fn moment(&self) -> Moment {
        Moment::at((self.now / 1_000) as i64)
    }

    /// Reads from a random offset of a tiered partition, and holds the result against the ledger.
    fn check_tiered_read(&mut self, host: usize, replica: &Arc<Replica>) -> Checked {
        let PartitionView { log_start, high_watermark, .. } = *replica.shared.view.borrow();
        let Uploaders { usage, rng, .. } = &mut self.uploaders;
        if *usage != Some(BucketUse::Tiered) || log_start == high_watermark || !rng.chance(400) {
            return Ok(());
        }

        let from = log_start.plus(rng.below(high_watermark.since(log_start)) as u32);
        let limit = ReadLimit::AtLeastOneBatch(rng.below(600) as usize);
        let group = replica.group;
        let replica = replica.clone();
        let read = async move { replica.read(from, high_watermark, limit).await };

        self.spawn(host, read, move |it, read| {
            let (Ok(read), Some(ledger)) = (read, it.oracle.model(group).records()) else { return Ok(()) };
            let verdict = ledger.read(0, from.as_i64() as usize, &read.batches);
            verdict.map_err(|seen| Violation::by(it.hosts[host].id(), Invariant::X29, seen).within(group))
        })
    }

    /// The replicas of running processes that serve as leaders.
    pub(super) fn backed_up_leaders(&self) -> impl Iterator<Item = (&Replica, LeaderEpoch)> {
        let is_running = |broker: &Broker| self.is_alive(broker.place);
        let running = self.uploaders.tasks.values().filter(move |task| is_running(&task.replica.broker));
        running.filter_map(|task| Some((&*task.replica, task.replica.shared.view.borrow().serving().ok()?)))
    }

    /// In a healed cluster, the bucket gets every stable record, unless a disk has lost it.
    pub(super) fn check_uploaders(&self) -> Checked {
        let lags = |replica: &Replica| {
            replica.shared.state.tiers(|tiers| tiers.uploaded_end() < tiers.last_stable())
        };
        match self.backed_up_leaders().find(|(replica, _)| lags(replica) && !self.cleaners.has_damage) {
            Some((replica, _)) => {
                Err(Violation::new(Invariant::X29, "has records that are never uploaded")
                    .within(replica.group))
            }
            None => Ok(()),
        }
    }
}
