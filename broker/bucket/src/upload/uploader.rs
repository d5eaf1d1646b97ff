//! Runs the jobs of one partition: it reads, PUTs, lists, deletes and proposes.

use std::collections::BTreeMap;
use std::sync::Arc;

use broker_core::partition::{Command, ForgetUploads, ObjectId, ObjectName, PartitionState, Tiers, Uploaded};
use broker_core::record::{LeaderEpoch, Offset};
use broker_core::service::PartitionError;
use bytes::Bytes;
use parking_lot::Mutex;
use raft_core::GroupId;

use super::builder::{NewObject, Upload, UploadError};
use super::garbage::{Manifest, Manifests};
use super::host::UploadHost;
use super::schedule::{Job, Schedule};
use super::sweep::{Sweep, Swept};
use super::tuning::{Policy, Tuning};
use super::vouch::Sample;
use crate::moment::Moment;
use crate::publish::{Seen, Session};
use crate::state::PartitionEntry;
use crate::store::StoreError;

/// The backup of a partition by one leader, within one epoch and one session.
pub struct Uploader {
    group: GroupId,
    epoch: LeaderEpoch,
    /// The log start offset before the first recovery point of this uploader.
    first_start: Offset,
    state: Arc<PartitionState>,
    session: Arc<Session>,
    progress: Mutex<Progress>,
}

struct Progress {
    schedule: Schedule,
    manifests: Manifests,
    status: UploadStatus,
}

/// What the operator should see of a partition. Times are in milliseconds since 1970.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct UploadStatus {
    /// The recovery point in the last state file.
    pub published_ms: Option<i64>,
    /// The offset up to which that state file shows the records as uploaded or deleted.
    pub published_end: Offset,
    /// Whether the leader vouches for a recovery point, also one that no state file contains yet.
    pub is_vouching: bool,
    /// Why the last job has failed.
    pub failure: Option<String>,
    /// Why the last sweep could not delete the garbage.
    pub delete_failure: Option<String>,
    /// An object that the bucket has lost, and whose records the log no longer has.
    pub lost: Option<ObjectName>,
    /// An object that exists and cannot be read, with the reason.
    pub unreadable: Option<(ObjectName, String)>,
}

/// How far the upload of all records of a partition has come.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Completion {
    /// The objects contain every acknowledged record.
    Done,
    /// A job is running or due.
    Running,
    /// The last job has failed for this reason, and will be repeated.
    Failed(String),
    /// The objects contain the records before a transaction that is still open.
    TransactionOpen,
    /// The bucket has lost records that the log no longer has.
    ObjectLost,
}

/// A recovery point that holds if the broker still leads the partition.
#[derive(Debug)]
pub struct Claim(Sample);

/// Why a job is not done.
enum Failure {
    /// An election, retention or the cleaner has made the job obsolete.
    Overtaken,
    Failed(String),
}

impl From<StoreError> for Failure {
    fn from(error: StoreError) -> Self {
        Self::Failed(error.to_string())
    }
}

impl From<UploadError> for Failure {
    fn from(error: UploadError) -> Self {
        Self::Failed(error.to_string())
    }
}

impl Uploader {
    /// Begins the backup of a partition that serves in this epoch.
    pub fn new(
        (group, epoch): (GroupId, LeaderEpoch),
        state: Arc<PartitionState>,
        session: Arc<Session>,
        tuning: Tuning,
        policy: Policy,
        now: Moment,
    ) -> Self {
        let schedule = state.tiers(|tiers| Schedule::new(epoch, tuning, tiers, policy, now));
        let progress =
            Progress { schedule, manifests: Manifests::default(), status: UploadStatus::default() };
        let first_start = state.tiers(|tiers| tiers.log_start());
        Self { group, epoch, first_start, state, session, progress: Mutex::new(progress) }
    }

    /// The Raft group of the partition.
    pub fn group(&self) -> GroupId {
        self.group
    }

    /// The epoch of the leader.
    pub fn epoch(&self) -> LeaderEpoch {
        self.epoch
    }

    /// The session in which it writes.
    pub fn session(&self) -> &Arc<Session> {
        &self.session
    }

    /// The state of the partition.
    pub fn state(&self) -> &PartitionState {
        &self.state
    }

    /// Looks at the partition, which must have served in the epoch after `now`. Call it many times within the margin. Returns
    /// whether a job is due.
    pub fn observe(&self, policy: Policy, now: Moment) -> bool {
        // The ticks come first, so the high watermark is later than the content of all files up to those ticks.
        let seen = self.session.seen();
        self.scheduled(|schedule, tiers| {
            schedule.observe(tiers, seen, now);
            schedule.due(tiers, policy, now).is_some()
        })
    }

    /// Asks for an immediate upload of the records before `end`. Returns whether that upload is worth waiting for: it
    /// is still outstanding, and the last job has not failed.
    pub fn expedite(&self, end: Offset) -> bool {
        let is_outstanding = self.scheduled(|schedule, tiers| schedule.expedite(end, tiers));
        is_outstanding && self.session.is_open() && self.progress.lock().status.failure.is_none()
    }

    /// Asks for an immediate upload of all records, and says how far that upload has come.
    pub fn complete(&self) -> Completion {
        let reached = self.scheduled(|schedule, tiers| {
            let is_outstanding = schedule.expedite(tiers.high_watermark(), tiers);
            let is_lost = schedule.flaws().is_some_and(|flaws| flaws.lost.is_some());

            match schedule.sound_end(tiers) {
                _ if is_outstanding => None,
                _ if is_lost => Some(Completion::ObjectLost),
                Some(end) if end < tiers.high_watermark() => Some(Completion::TransactionOpen),
                Some(_) => Some(Completion::Done),
                None => None,
            }
        });

        let failure = || self.progress.lock().status.failure.clone();
        reached.unwrap_or_else(|| failure().map_or(Completion::Running, Completion::Failed))
    }

    /// Claims the present moment as the recovery point. Confirm the leadership, and then pass the claim to
    /// [`vouch`](Self::vouch).
    pub fn claim(&self, now: Moment) -> Claim {
        let seen = self.session.seen();
        Claim(Sample { at: now, seen, end: self.state.tiers(|tiers| tiers.high_watermark()) })
    }

    /// Moves the recovery point to a claim after which a majority has confirmed the leader, without waiting for the
    /// margin. Returns `false` if the objects lack records of that moment.
    pub fn vouch(&self, Claim(sample): Claim) -> bool {
        self.scheduled(|schedule, tiers| schedule.vouch(sample, tiers))
    }

    /// The command with which the logs drop old records, if one is due. `peers` are the other live brokers that write heads.
    pub fn drop_due(&self, policy: Policy, peers: &[u64], now: Moment) -> Option<Bytes> {
        // This comes first, so that the session also learns of a peer that stops while no drop is due.
        let is_shared = self.session.is_shared(peers, now);
        let start = self.scheduled(|schedule, tiers| schedule.local_start(tiers, policy, now))?;
        is_shared.then(|| Command::LocalStartAt(start).to_bytes())
    }

    /// What the operator should see.
    pub fn status(&self) -> UploadStatus {
        let Progress { schedule, status, .. } = &*self.progress.lock();
        let flaws = schedule.flaws().cloned().unwrap_or_default();
        let is_vouching = schedule.vouched().is_some();
        UploadStatus {
            published_ms: status.published_ms.filter(|_| is_vouching && flaws.is_complete()),
            is_vouching,
            lost: flaws.lost,
            unreadable: flaws.unreadable,
            ..status.clone()
        }
    }

    /// The partition for a state file, without its share groups, and what the broker had seen at its recovery point.
    pub(crate) fn entry(&self, now: Moment) -> (PartitionEntry, Option<Arc<Seen>>) {
        self.scheduled(|schedule, tiers| {
            let mut inherited = BTreeMap::new();
            for name in tiers.objects().map(|row| row.name) {
                if name.timeline != self.session.folder().timeline {
                    let last = inherited.entry(name.timeline).or_insert(name.id);
                    *last = name.id.max(*last);
                }
            }

            let entry = PartitionEntry {
                epoch: self.epoch,
                start: tiers.log_start(),
                first_start: (self.first_start > Offset::ZERO).then_some(self.first_start),
                end: tiers.uploaded_end(),
                complete_ms: schedule.vouched().map(|sample| sample.at.label(now)),
                complete_tick: schedule.vouched().map(|sample| sample.seen.tick),
                high_watermark: Some(tiers.high_watermark()),
                copied_end: tiers.copied_end(),
                has_transactions: tiers.has_transactions(),
                version: Some(tiers.version()),
                last_object: tiers.last_id(),
                inherited,
                share_starts: BTreeMap::new(),
                share_states: BTreeMap::new(),
            };
            (entry, schedule.vouched().map(|sample| sample.seen.clone()))
        })
    }

    /// Notes that a state file contains the partition as it was at `read`.
    pub(crate) fn published(&self, read: Moment, entry: Option<&PartitionEntry>) {
        let mut progress = self.progress.lock();
        progress.manifests.published(read);
        progress.status.published_ms = entry.and_then(|entry| entry.complete_ms);
        progress.status.published_end = entry.map_or(Offset::ZERO, |entry| entry.end.max(entry.start));
    }

    /// Runs the job that is due. Returns the bytes that the job has uploaded, or `None` if no job is due. Never run two jobs of a
    /// partition at the same time.
    pub async fn run_next(&self, host: &impl UploadHost) -> Option<u64> {
        let policy = || host.policy().filter(|_| self.session.is_open());
        let before = policy()?;
        let bytes = self.scheduled(|schedule, tiers| schedule.due(tiers, before, host.now()))?;
        let _permit = host.permit(bytes).await;

        let policy = policy()?;
        let done = match self.scheduled(|schedule, tiers| schedule.next(tiers, policy, host.now()))? {
            Job::Upload(upload) => self.upload(host, upload).await,
            Job::Sweep(sweep) => self.sweep(host, sweep, policy).await.map(|()| 0),
            Job::Confirm(rows) => self.confirm(host, &rows).await.map(|()| 0),
            Job::Forget(from) => {
                tracing::warn!(group = %self.group, "backup: objects are missing from the bucket or the topic is no \
                    longer backed up, so the partition drops its references to them");
                self.forget(host, from).await.map(|()| 0)
            }
        };

        self.scheduled(|schedule, tiers| schedule.ended(done.is_ok(), tiers, host.now()));
        self.progress.lock().status.failure = match &done {
            Err(Failure::Failed(why)) => Some(why.clone()),
            _ => None,
        };
        Some(done.unwrap_or(0))
    }

    fn scheduled<T>(&self, work: impl FnOnce(&mut Schedule, Tiers<'_>) -> T) -> T {
        let schedule = &mut self.progress.lock().schedule;
        self.state.tiers(|tiers| work(schedule, tiers))
    }

    async fn upload(&self, host: &impl UploadHost, mut upload: Box<Upload>) -> Result<u64, Failure> {
        while let Some(at) = upload.wanted() {
            let read = match host.read(at).await {
                Err(PartitionError::Storage | PartitionError::Damaged { .. }) => {
                    return Err(UploadError::Missing { at }.into());
                }
                read => read.map_err(|_| Failure::Overtaken)?,
            };
            upload = host.feed(upload, read).await.ok_or(Failure::Overtaken)??;
        }
        // An object with records of a later epoch would look like one of another history.
        self.check_leading(host)?;

        let folder = self.session.folder();
        let id = ObjectId { epoch: self.epoch, counter: host.next_counter() };
        let object = upload.finish(&self.state, (self.group, folder.timeline), id, host.now().wall_ms);
        let NewObject { name, parts, command } = object.ok_or(Failure::Overtaken)?;
        let bytes = parts.iter().map(|part| part.len() as u64).sum();

        folder.store.put(&folder.object(self.group, name), parts).await?;
        self.session.check().await?;
        self.submit(host, command).await?;
        Ok(bytes)
    }

    async fn confirm(&self, host: &impl UploadHost, rows: &[Uploaded]) -> Result<(), Failure> {
        let begun = host.now();
        let mut end = rows.last().map(|row| row.name.to);
        for row in rows {
            if !self.session.folder().has_object(self.group, row).await? {
                end = None;
                break;
            }
        }

        self.session.check().await?;
        self.progress.lock().schedule.confirmed(end, begun);
        Ok(())
    }

    async fn sweep(&self, host: &impl UploadHost, sweep: Sweep, policy: Policy) -> Result<(), Failure> {
        let inheritance = self.session.inheritance(host.now()).await?;
        let mut swept = sweep.run(self.session.folder(), self.group, inheritance.owned(self.group)).await?;
        // An empty mount point lists no objects either.
        self.session.check().await?;
        self.rule_out_other_history(host, &swept.newer).await?;

        // While an object is missing, the garbage may have the only copy of its records.
        let undo_ms = policy.keep.undo_ms;
        let is_complete = swept.flaws.is_complete();
        let collected = if is_complete { self.collect(host, &mut swept, undo_ms).await } else { Ok(()) };

        let now = host.now();
        let Progress { schedule, manifests, status } = &mut *self.progress.lock();
        let due_ms = manifests.next_due_ms(undo_ms, now).filter(|_| is_complete && collected.is_ok());
        schedule.swept(swept.flaws, due_ms, now);
        if let (None, Err(why)) = (&status.delete_failure, &collected) {
            tracing::error!(group = %self.group, %why, "backup: cannot delete from the bucket");
        }
        status.delete_failure = collected.err().map(|why| why.to_string());
        Ok(())
    }

    /// Closes the session if the folder contains an object that this history cannot have written. A disk that was rolled back by
    /// less than one round shows only in this way.
    async fn rule_out_other_history(
        &self,
        host: &impl UploadHost,
        newer: &[ObjectName],
    ) -> Result<(), Failure> {
        let unused = ObjectId { epoch: self.epoch, counter: host.next_counter() };
        let is_foreign =
            |name: &ObjectName| name.id >= unused || self.state.tiers(|tiers| tiers.is_beyond_log(*name));
        let Some(name) = newer.iter().find(|name| is_foreign(name)) else { return Ok(()) };

        // A later leader writes such objects too. A command that changes nothing proves that there is no later leader.
        self.forget(host, Offset::new(i64::MAX)).await?;
        tracing::warn!(group = %self.group, %name, "backup: the bucket contains an object from a different history of \
            this cluster");
        self.session.meet_other_history();
        Err(Failure::Overtaken)
    }

    /// Deletes the garbage whose undo window has passed, and lists the new garbage in a manifest.
    async fn collect(
        &self,
        host: &impl UploadHost,
        swept: &mut Swept,
        undo_ms: u64,
    ) -> Result<(), StoreError> {
        let folder = self.session.folder();
        let now = host.now();
        let due = self.progress.lock().manifests.note(&swept.garbage, &swept.manifests, undo_ms, now);
        for manifest in due {
            folder.delete_listed(self.group, manifest, &mut swept.garbage).await?;
            self.progress.lock().manifests.deleted(manifest);
        }

        let unlisted = self.progress.lock().manifests.unlisted(&swept.garbage);
        if !unlisted.is_empty() {
            let manifest = Manifest::new(ObjectId { epoch: self.epoch, counter: host.next_counter() }, now);
            folder.write_manifest(self.group, manifest, &unlisted).await?;
            self.progress.lock().manifests.written(manifest, unlisted, now);
        }
        Ok(())
    }

    async fn forget(&self, host: &impl UploadHost, from: Offset) -> Result<(), Failure> {
        self.submit(host, Command::ForgetUploads(ForgetUploads { epoch: self.epoch, from }).to_bytes()).await
    }

    /// The commands of a deposed leader change nothing, so it must not continue.
    async fn submit(&self, host: &impl UploadHost, command: Bytes) -> Result<(), Failure> {
        if host.submit(command).await { self.check_leading(host) } else { Err(Failure::Overtaken) }
    }

    fn check_leading(&self, host: &impl UploadHost) -> Result<(), Failure> {
        let is_leading = host.serving() == Some(self.epoch) && self.session.is_open();
        if is_leading { Ok(()) } else { Err(Failure::Overtaken) }
    }
}
