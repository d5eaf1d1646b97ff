//! Decides what the leader of a partition uploads next, and for which time it vouches. Nothing here is replicated.

use std::collections::{BTreeSet, VecDeque};

use broker_core::partition::{Command, ForgetUploads, ObjectName, Retention, Tiers};
use broker_core::record::{LeaderEpoch, Offset};
use bytes::Bytes;

use super::builder::Upload;
use super::sweep::{Sweep, Swept};
use super::tuning::Tuning;

/// With more looks than this to remember, every second one goes.
const LOOKS_MAX: usize = 64;

/// The topic configs that matter here.
#[derive(Clone, Copy, Debug)]
pub struct Policy {
    /// The opposite of `remote.log.copy.disable`.
    pub is_backed_up: bool,
    /// What the log keeps. `None` unless the topic has `remote.storage.enable`.
    pub local_retention: Option<Retention>,
}

/// What to do next. Report its end with [`Schedule::ended`].
#[derive(Debug)]
pub enum Job {
    /// List the objects, and pass what the sweep finds to [`Schedule::swept`].
    Sweep(Sweep),
    /// Make an object.
    Upload(Box<Upload>),
    /// Propose a command.
    Submit(Bytes),
}

/// What one leader knows within one epoch. All times are in milliseconds since 1970.
#[derive(Debug)]
pub struct Schedule {
    epoch: LeaderEpoch,
    tuning: Tuning,
    /// When it has seen each high watermark that it does not vouch for yet.
    looks: VecDeque<(i64, Offset)>,
    looked_at: i64,
    /// The last look that it vouches for.
    complete: Option<(i64, Offset)>,
    /// When the objects last had all stable records.
    fresh_at: Option<i64>,
    /// The same once the running upload has come to this offset.
    freshening: Option<(i64, Offset)>,
    /// Merges and rewrites take turns with new records, so that neither can hold up the other.
    has_replaced: bool,
    swept_at: Option<i64>,
    /// What the last sweep has found. `None` until it knows that the bucket has what the table says.
    swept: Option<Swept>,
    published_at: Option<i64>,
    failed_at: Option<i64>,
}

impl Schedule {
    /// Begins an epoch.
    pub fn new(epoch: LeaderEpoch, tuning: Tuning, now: i64) -> Self {
        Self {
            epoch,
            tuning,
            looks: VecDeque::new(),
            looked_at: now,
            complete: None,
            fresh_at: None,
            freshening: None,
            has_replaced: false,
            swept_at: None,
            swept: None,
            published_at: None,
            failed_at: None,
        }
    }

    /// Its epoch.
    pub fn epoch(&self) -> LeaderEpoch {
        self.epoch
    }

    /// Looks at a partition that is serving in that epoch. Call it many times within the margin.
    pub fn observe(&mut self, tiers: Tiers<'_>, now: i64) {
        let (margin, uploaded_end) = (self.tuning.margin_ms, tiers.uploaded_end());
        let before = std::mem::replace(&mut self.looked_at, now);
        // A process that was paused may not know that it is deposed.
        if now < before || now.abs_diff(before) > margin / 2 {
            self.looks.retain(|(at, _)| at.saturating_add_unsigned(margin) <= before.min(now));
        }
        if self.looks.len() >= LOOKS_MAX {
            self.looks = self.looks.iter().copied().step_by(2).collect();
        }
        self.looks.push_back((now, tiers.end()));
        if uploaded_end >= tiers.stable() {
            self.fresh_at = Some(now);
        }
        if tiers.last_id().is_none() {
            self.swept.get_or_insert_default();
        }
        if let Some(swept) = &mut self.swept {
            swept.redo_from.take_if(|from| *from >= uploaded_end);
            swept.lost.take_if(|name| name.to <= tiers.start());
        }
        let is_sound = self.is_sound() && tiers.cleaned_end() <= uploaded_end;
        self.complete.take_if(|(_, end)| !is_sound || *end > uploaded_end);
        while let Some(&(at, end)) = self.looks.front().filter(|_| is_sound)
            && end <= uploaded_end
            && now.abs_diff(at) >= margin
        {
            self.complete = self.looks.pop_front();
        }
    }

    fn is_sound(&self) -> bool {
        self.swept.as_ref().is_some_and(|swept| swept.redo_from.is_none() && swept.lost.is_none())
    }

    /// The objects have every record that was acknowledged before this time. `None` if it cannot say that of any time.
    pub fn complete_ms(&self) -> Option<i64> {
        self.complete.map(|(at, _)| at)
    }

    /// An object that the bucket has lost, and whose records the log no longer has.
    pub fn lost(&self) -> Option<ObjectName> {
        self.swept.as_ref()?.lost
    }

    /// Whether [`next`](Self::next) has a job. If so, about how many bytes that holds in memory.
    pub fn due(&self, tiers: Tiers<'_>, policy: Policy, now: i64) -> Option<u64> {
        Some(match self.choose(tiers, policy, now)? {
            Choice::Upload(from) => tiers.stable_bytes_from(from).min(self.tuning.object_bytes),
            Choice::Sweep | Choice::Forget(_) => 0,
        })
    }

    /// Begins the job that is due.
    pub fn next(&mut self, tiers: Tiers<'_>, policy: Policy, now: i64) -> Option<Job> {
        Some(match self.choose(tiers, policy, now)? {
            Choice::Sweep => Job::Sweep(Sweep::new(tiers)),
            Choice::Forget(from) => {
                Job::Submit(Command::ForgetUploads(ForgetUploads { epoch: self.epoch, from }).to_bytes())
            }
            Choice::Upload(from) => {
                (self.has_replaced, self.freshening) =
                    (from < tiers.uploaded_end(), Some((now, tiers.stable())));
                Job::Upload(Box::new(Upload::new(from, tiers, self.tuning)))
            }
        })
    }

    fn choose(&self, tiers: Tiers<'_>, policy: Policy, now: i64) -> Option<Choice> {
        let (tuning, end) = (&self.tuning, tiers.uploaded_end());
        let has_passed = |since: Option<i64>, ms: u64| since.is_none_or(|since| now.abs_diff(since) >= ms);
        if !has_passed(self.failed_at, tuning.retry_ms) {
            return None;
        }
        if tiers.last_id().is_some() && has_passed(self.swept_at, tuning.sweep_ms) {
            return Some(Choice::Sweep);
        }
        let unwanted = (!policy.is_backed_up).then(|| tiers.local_start());
        if let Some(from) = unwanted.or(self.swept.as_ref().and_then(|swept| swept.redo_from)) {
            let last = tiers.objects().next_back();
            return last
                .filter(|last| last.from >= from.max(tiers.local_start()))
                .map(|_| Choice::Forget(from));
        }
        let has_news = end < tiers.stable()
            && (has_passed(self.fresh_at, tuning.interval_ms)
                || tiers.stable_bytes_from(end) >= tuning.object_bytes);
        // The log drops no record that the cleaner has changed since its upload.
        let rewrite = tuning.rewrite_from(tiers).or_else(|| policy.local_retention.and(tiers.first_stale()));
        let from = match rewrite {
            Some(from) if tiers.cleaned_end() > end => from,
            _ if has_news && self.has_replaced => end,
            Some(from) if !tiers.is_cleaning() || policy.local_retention.is_some() => from,
            _ if has_news => tuning.merge_from(tiers).unwrap_or(end),
            _ => return None,
        };
        Some(Choice::Upload(from))
    }

    /// Notes that a state file has the partition as it was at this time.
    pub fn published(&mut self, time_ms: i64) {
        self.published_at = Some(time_ms);
    }

    /// Takes the result of a sweep. Returns the objects to delete: those that were garbage the last time too, so that a reader or
    /// a restore has had time to finish.
    pub fn swept(&mut self, swept: Swept, now: i64) -> BTreeSet<ObjectName> {
        let before = self.swept.take().unwrap_or_default();
        // A restore must have learnt from a state file that the log start has moved.
        let is_published = self.published_at > self.swept_at;
        let old = if is_published { &swept.garbage & &before.garbage } else { BTreeSet::new() };
        (self.swept, self.swept_at) = (Some(swept), Some(now));
        old
    }

    /// Notes the end of a job.
    pub fn ended(&mut self, is_done: bool, tiers: Tiers<'_>, now: i64) {
        self.failed_at = (!is_done).then_some(now);
        let reached = self.freshening.take().filter(|(_, stable)| tiers.uploaded_end() >= *stable);
        self.fresh_at = reached.map(|(at, _)| at).or(self.fresh_at);
        if let Some(swept) = &mut self.swept
            && swept.redo_from.take_if(|from| *from >= tiers.uploaded_end()).is_some()
        {
            (self.complete, self.fresh_at) = (None, None);
        }
    }

    /// The command with which the log drops old records, if one is due. It needs no turn among the jobs.
    pub fn drop_due(&self, tiers: Tiers<'_>, policy: Policy, now: i64) -> Option<Bytes> {
        let retention = policy
            .local_retention
            .filter(|_| self.swept.as_ref().is_some_and(|it| it.redo_from.is_none()))?;
        Some(Command::LocalStartAt(tiers.local_start_for(retention, now)?).to_bytes())
    }
}

enum Choice {
    Sweep,
    Forget(Offset),
    Upload(Offset),
}
