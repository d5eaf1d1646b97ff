//! Runs the real uploader on the leaders of partitions, against a store that fails, and whose PUTs can land late.
//!
//! The product has tasks for that. Here the task is an event, which does one step of a job. `restores` checks the result.

use std::collections::BTreeMap;
use std::sync::Arc;

use broker_bucket::testing::{MemoryStore, at_once};
use broker_bucket::upload::{Job, NewObject, Policy, Schedule, Sweep, Tuning, Upload};
use broker_core::partition::{BatchRead, ObjectId, ObjectName, PartitionState, Retention, WantedEntries};
use broker_core::record::{Batches, LeaderEpoch, Offset};
use broker_core::service::{CommittedRead, PartitionView, ReadLimit};
use bytes::Bytes;
use raft_core::GroupId;
use raft_net::Outcome;
use raft_net::sans_io::Ticket;
use raft_wal::LogReader;

use super::cleaners::unwrapped;
use super::restores::Restores;
use super::{Cluster, Event, What};
use crate::full::app::partition::Shared;
use crate::full::marks::Mark;
use crate::full::mutant::Mutant;
use crate::full::plan::{Micros, Plan};
use crate::invariant::{Checked, Invariant, Violation};
use crate::rng::{Rng, Stream};

/// The longest pause between two steps of a job, and between two looks at a replica.
const BUSY: Micros = 4_000;
const IDLE: Micros = 30_000;
/// How long a read can stall.
const STALL: Micros = 300_000;
/// How late a PUT can land.
const LATE: Micros = 1_000_000;

/// What a history does with its bucket.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum BucketUse {
    /// It backs up a compacted partition.
    Compacted,
    /// It backs up partitions with transactions.
    Transactional,
    /// A partition drops its old records.
    Tiered,
}

/// The bucket, and the uploaders of all hosts.
pub(super) struct Uploaders {
    pub(super) usage: Option<BucketUse>,
    pub(super) rng: Rng,
    pub(super) store: Arc<MemoryStore>,
    tuning: Tuning,
    policy: Policy,
    /// The backup is switched off during this time.
    pub(super) pause: std::ops::Range<Micros>,
    tasks: BTreeMap<(usize, GroupId), Task>,
    /// The commands that uploaders wait for, and whether they are applied.
    outcomes: BTreeMap<Ticket, Option<bool>>,
    /// The commands so far, which the network may repeat.
    commands: BTreeMap<GroupId, Vec<Bytes>>,
    late: Vec<(Micros, String, Vec<Bytes>)>,
    pub(super) restores: Restores,
}

/// The uploader of one replica.
pub(super) struct Task {
    life: u64,
    pub(super) shared: Shared,
    log: LogReader,
    /// Its last epoch as the leader, and until when it believes in that. It notices late that it is deposed.
    leads: Option<(LeaderEpoch, Micros)>,
    /// `None` unless it does.
    pub(super) schedule: Option<Schedule>,
    step: Step,
    attempts: u64,
    /// The objects that its table did not name at the last sweep, for a mutant.
    unnamed: Vec<ObjectName>,
}

/// What a job does next.
enum Step {
    Idle,
    Read(Box<Upload>),
    Put(NewObject),
    Submit(Bytes),
    Wait(Ticket),
    List(Sweep),
}

impl Uploaders {
    pub(super) fn new(seed: u64, plan: &Plan, usage: Option<BucketUse>, mutant: Option<Mutant>) -> Self {
        let mut rng = Rng::new(seed, Stream::Uploaders);
        let tuning = Tuning {
            interval_ms: rng.between(20, 300),
            sweep_ms: rng.between(50, 500),
            margin_ms: if mutant == Some(Mutant::M204) {
                0
            } else {
                3 * plan.raft.election_timeout.as_millis() as u64
            },
            retry_ms: 20,
            object_bytes: rng.tailed(100, 4_000),
            chunk_bytes: rng.between(1, 500) as usize,
            merge_rows: rng.between(2, 6) as usize,
        };
        let local = Retention { bytes: Some(rng.below(2_000)), ms: None };
        let policy = Policy {
            is_backed_up: true,
            local_retention: (usage == Some(BucketUse::Tiered)).then_some(local),
        };
        let off_at = rng.below(plan.faults_until);
        let pause = if rng.chance(300) { off_at..off_at + rng.below(LATE) } else { 0..0 };
        let (store, tasks, outcomes, commands, late, restores) = Default::default();
        Self { usage, rng, store, tuning, policy, pause, tasks, outcomes, commands, late, restores }
    }

    /// A node has answered a request. An uploader may wait for it.
    pub(super) fn ended(&mut self, ticket: Ticket, outcome: &Outcome) {
        if let Some(waiting) = self.outcomes.get_mut(&ticket) {
            *waiting = Some(matches!(outcome, Outcome::Done(_)));
        }
    }
}

impl Cluster {
    /// A process has opened a replica of a partition.
    pub(super) fn start_uploader(&mut self, host: usize, group: GroupId, shared: Shared, log: LogReader) {
        let life = self.hosts[host].life;
        let task = Task {
            life,
            shared,
            log,
            leads: None,
            schedule: None,
            step: Step::Idle,
            attempts: 0,
            unnamed: Vec::new(),
        };
        if self.uploaders.tasks.insert((host, group), task).is_none_or(|before| before.life != life) {
            self.schedule(self.now + IDLE, Event::Upload { host, life, group });
        }
    }

    /// How far the backup lets a new pass of the cleaner go.
    pub(super) fn cleanable_end(&self, state: &PartitionState) -> Option<Offset> {
        let is_held =
            self.uploaders.usage.is_some() && !self.is_backup_off() && self.mutant != Some(Mutant::M201);
        is_held.then(|| state.tiers(|tiers| self.uploaders.tuning.cleanable_end(tiers)))
    }

    fn is_backup_off(&self) -> bool {
        self.healing.is_none() && self.uploaders.pause.contains(&self.now)
    }

    /// Whether a request to the store fails.
    pub(super) fn store_fails(&mut self) -> bool {
        self.healing.is_none() && self.uploaders.rng.chance(80)
    }

    /// The task of an uploader runs.
    pub(super) fn upload(&mut self, host: usize, life: u64, group: GroupId) -> Checked {
        if self.hosts[host].process.is_none() || self.hosts[host].life != life {
            return Ok(());
        }
        let Uploaders { store, late, tasks, .. } = &mut self.uploaders;
        let Some(mut task) = tasks.remove(&(host, group)) else { return Ok(()) };
        for (_, key, parts) in late.extract_if(.., |(at, ..)| *at <= self.now) {
            store.objects().insert(key, parts.concat().into());
        }
        self.observe_uploads(group, &mut task);
        let checked = (self.check_tiered_read(host, group, &task))
            .and_then(|()| self.advance_upload(host, group, &mut task))
            .and_then(|()| self.keep_backup(host, group, &mut task));
        let may_stall = self.uploaders.usage == Some(BucketUse::Compacted) && self.healing.is_none();
        let longest = match task.step {
            Step::Idle => IDLE,
            // Long enough for a pass of the cleaner to overtake it.
            Step::Read(_) if may_stall && self.uploaders.rng.chance(100) => STALL,
            _ => BUSY,
        };
        let pause = self.uploaders.rng.between(1, longest);
        self.schedule(self.now + pause, Event::Upload { host, life, group });
        self.uploaders.tasks.insert((host, group), task);
        checked
    }

    fn observe_uploads(&mut self, group: GroupId, task: &mut Task) {
        let (now_ms, view) = (self.now_ms(), *task.shared.view.borrow());
        if let Ok(epoch) = view.serving() {
            task.leads = Some((epoch, self.now + self.plan.raft.election_timeout.as_micros() as Micros));
            self.uploaders.restores.note_acknowledged(group, now_ms, view.high_watermark);
        }
        let epoch = task.leads.filter(|(_, until)| self.now < *until).map(|(epoch, _)| epoch);
        // A job goes on after its leader is deposed.
        let is_idle = matches!(task.step, Step::Idle);
        if is_idle && task.schedule.as_ref().map(Schedule::epoch) != epoch.filter(|_| !self.is_backup_off()) {
            task.schedule = epoch
                .filter(|_| !self.is_backup_off())
                .map(|it| Schedule::new(it, self.uploaders.tuning, now_ms));
        }
        if let Some(schedule) = task.schedule.as_mut().filter(|schedule| Some(schedule.epoch()) == epoch) {
            task.shared.state.tiers(|tiers| schedule.observe(tiers, now_ms));
        }
    }

    pub(super) fn now_ms(&self) -> i64 {
        (self.now / 1_000) as i64
    }

    /// Reads as the broker does. `None` if that fails.
    fn read_tiers(
        &mut self,
        group: GroupId,
        task: &Task,
        from: Offset,
        until: Offset,
    ) -> Option<CommittedRead> {
        let (state, limit) =
            (&*task.shared.state, ReadLimit::AtLeastOneBatch(self.uploaders.rng.below(600) as usize));
        if let Some(read) = state.locate_remote(from).filter(|_| self.mutant != Some(Mutant::M194)) {
            let chunk = at_once(self.uploaders.store.folder().chunk(group, read))
                .ok()
                .filter(|_| !self.store_fails());
            if chunk.is_none() && self.mutant == Some(Mutant::M195) {
                return self.read_tiers(group, task, read.object.to, until);
            }
            self.summary.marks.hit_if(chunk.is_some(), Mark::ReadFromBucket);
            return Some(CommittedRead { batches: read.take(chunk?, limit)?, aborted: Vec::new() });
        }
        let mut read = BatchRead::new(state, from, until, limit);
        while let Some(WantedEntries { first, last, bytes }) = read.wanted() {
            let entries = task.log.read_from(first, last, bytes).ok()?;
            read.take(&entries.into_iter().map(unwrapped).collect::<Vec<_>>()).ok()?;
        }
        read.finish_committed()
    }

    /// Reads from a random offset of a tiered partition, and holds the result against the ledger.
    fn check_tiered_read(&mut self, host: usize, group: GroupId, task: &Task) -> Checked {
        let PartitionView { log_start, high_watermark, .. } = *task.shared.view.borrow();
        if self.uploaders.usage != Some(BucketUse::Tiered)
            || log_start == high_watermark
            || !self.uploaders.rng.chance(200)
        {
            return Ok(());
        }
        let from = log_start.plus(self.uploaders.rng.below(high_watermark.since(log_start)) as u32);
        let Some(read) = self.read_tiers(group, task, from, high_watermark) else { return Ok(()) };
        let verdict = self
            .oracle
            .model(group)
            .records()
            .map_or(Ok(()), |it| it.read(0, from.as_i64() as usize, &read.batches));
        verdict.map_err(|seen| Violation::by(self.hosts[host].id(), Invariant::X29, seen).within(group))
    }

    fn advance_upload(&mut self, host: usize, group: GroupId, task: &mut Task) -> Checked {
        let (now_ms, state, policy) = (self.now_ms(), task.shared.state.clone(), self.uploaders.policy);
        let Some(schedule) = &mut task.schedule else { return Ok(()) };
        // `Err` ends the job, and says whether it is done.
        let next = match std::mem::replace(&mut task.step, Step::Idle) {
            Step::Idle => Ok(state.tiers(|tiers| match schedule.next(tiers, policy, now_ms) {
                Some(Job::Upload(upload)) => Step::Read(upload),
                Some(Job::Sweep(sweep)) => Step::List(sweep),
                Some(Job::Submit(command)) => Step::Submit(command),
                None => schedule.drop_due(tiers, policy, now_ms).map_or(Step::Idle, Step::Submit),
            })),
            Step::Read(upload) => self.read_for_upload(group, task, upload).ok_or(false),
            Step::Put(object) => self.put(group, task, object).ok_or(false),
            Step::Submit(command) => Ok(Step::Wait(self.submit_upload(host, group, command)?)),
            Step::Wait(ticket) => self.uploaders.outcomes[&ticket].map_or(Ok(Step::Wait(ticket)), Err),
            Step::List(sweep) => Err(self.sweep(group, task, sweep).is_some()),
        };
        match (next, &mut task.schedule) {
            (Ok(step), _) => task.step = step,
            (Err(is_done), Some(schedule)) => state.tiers(|tiers| schedule.ended(is_done, tiers, now_ms)),
            (Err(_), None) => {}
        }
        Ok(())
    }

    fn read_for_upload(&mut self, group: GroupId, task: &mut Task, mut upload: Box<Upload>) -> Option<Step> {
        let view = *task.shared.view.borrow();
        let Some(from) = upload.wanted() else {
            task.attempts += 1;
            let id = ObjectId { epoch: task.schedule.as_ref()?.epoch(), counter: task.attempts };
            let unchecked = (self.mutant == Some(Mutant::M200)).then(|| upload.clone());
            let object = upload.finish(&task.shared.state, group, id, self.now_ms());
            self.summary.marks.hit_if(object.is_none(), Mark::UploadOvertaken);
            let anyway = || unchecked?.finish(&PartitionState::default(), group, id, self.now_ms());
            return object.or_else(anyway).map(Step::Put);
        };
        let until = if self.mutant == Some(Mutant::M198) { view.high_watermark } else { view.last_stable };
        let mut read = self.read_tiers(group, task, from, until).filter(|_| from >= view.log_start)?;
        // One read in a hundred meets a damaged entry.
        if self.healing.is_none() && self.uploaders.rng.chance(10) {
            let lost = Batches::new(read.batches.first()?.clone())
                .next()?
                .ok()
                .filter(|_| self.mutant == Some(Mutant::M199))?;
            read = self.read_tiers(group, task, lost.end_offset(), until)?;
        }
        upload.feed(read).ok().map(|()| Step::Read(upload))
    }

    fn put(
        &mut self,
        group: GroupId,
        task: &mut Task,
        NewObject { name, parts, command }: NewObject,
    ) -> Option<Step> {
        let key = self.uploaders.store.folder().object(group, name);
        if !self.store_fails() {
            self.uploaders.store.objects().insert(key, parts.concat().into());
            return Some(Step::Submit(command));
        }
        if self.uploaders.rng.chance(500) {
            let at = self.now + self.uploaders.rng.below(LATE);
            self.uploaders.late.push((at, key, parts));
        }
        task.attempts -= u64::from(self.mutant == Some(Mutant::M205));
        (self.mutant == Some(Mutant::M196)).then_some(Step::Submit(command))
    }

    /// Sometimes an earlier command, also of another leader, gets into the log just before this one.
    fn submit_upload(&mut self, host: usize, group: GroupId, command: Bytes) -> Checked<Ticket> {
        let Uploaders { rng, commands, .. } = &mut self.uploaders;
        let commands = commands.entry(group).or_default();
        let old = rng.pick(commands).filter(|_| self.healing.is_none() && rng.chance(100)).cloned();
        commands.push(command.clone());
        if let Some(old) = old {
            self.request(host, group, What::Submit, &old, 0, self.plan.load.timeout)?;
        }
        let ticket = Ticket(self.next_ticket + 1);
        self.uploaders.outcomes.insert(ticket, None);
        self.request(host, group, What::Submit, &command, 0, self.plan.load.timeout).map(|_| ticket)
    }

    fn sweep(&mut self, group: GroupId, task: &mut Task, sweep: Sweep) -> Option<()> {
        let folder = self.uploaders.store.folder();
        let listed = at_once(folder.objects(group)).ok().filter(|_| !self.store_fails())?;
        let mut garbage = task.schedule.as_mut()?.swept(sweep.classify(listed.clone()), self.now_ms());
        if self.mutant == Some(Mutant::M197) {
            let is_new = |name: &ObjectName| task.shared.state.tiers(|tiers| Some(name.id) > tiers.last_id());
            let before =
                std::mem::replace(&mut task.unnamed, listed.iter().map(|it| it.0).filter(is_new).collect());
            garbage.extend(before.into_iter().filter(|name| task.unnamed.contains(name)));
        }
        self.summary.marks.hit_if(!garbage.is_empty(), Mark::ObjectSwept);
        garbage
            .into_iter()
            .try_for_each(|name| at_once(folder.store.delete(&folder.object(group, name))))
            .ok()
    }

    /// In a healed cluster, the bucket gets every stable record, unless a disk has lost it.
    pub(super) fn check_uploaders(&self) -> Checked {
        let lags = |task: &Task| task.shared.state.tiers(|tiers| tiers.uploaded_end() < tiers.stable());
        let is_running = |host: usize, task: &Task| {
            self.hosts[host].process.is_some() && self.hosts[host].life == task.life
        };
        let behind = self.uploaders.tasks.iter().find(|((host, _), task)| {
            is_running(*host, task) && task.shared.view.borrow().serving().is_ok() && lags(task)
        });
        match behind.filter(|_| !self.cleaners.has_damage) {
            Some(((_, group), _)) => {
                Err(Violation::new(Invariant::X29, "has records that are never uploaded").within(*group))
            }
            None => Ok(()),
        }
    }
}
