//! The recovery point of one partition: the last moment up to which the objects contain every acknowledged record.

use std::collections::VecDeque;
use std::sync::Arc;

use broker_core::record::Offset;

use crate::moment::Moment;
use crate::publish::Seen;

/// With more samples than this, every second sample is dropped.
const SAMPLES_MAX: usize = 64;

/// The high watermark at one moment.
#[derive(Clone, Debug)]
pub(super) struct Sample {
    pub(super) at: Moment,
    /// The heads that the broker had seen before.
    pub(super) seen: Arc<Seen>,
    pub(super) end: Offset,
}

/// The samples of one leader.
#[derive(Debug)]
pub(super) struct Samples {
    margin_ms: u64,
    /// The samples for which the leader does not vouch yet.
    pending: VecDeque<Sample>,
    last: Moment,
    vouched: Option<Sample>,
}

impl Samples {
    pub(super) fn new(margin_ms: u64, now: Moment) -> Self {
        Self { margin_ms, pending: VecDeque::new(), last: now, vouched: None }
    }

    /// Adds a sample. `uploaded_end` is `None` unless the bucket is known to contain what the table says.
    pub(super) fn note(&mut self, sample: Sample, uploaded_end: Option<Offset>) {
        let now = sample.at;
        let before = std::mem::replace(&mut self.last, now);

        // A process that was paused may not know that it is deposed. A suspended machine shows the pause only on its wall clock.
        let pause_ms =
            now.since(before).max(now.wall_ms.saturating_sub(before.wall_ms).max(0).unsigned_abs());
        if pause_ms > self.margin_ms / 2 {
            self.pending.retain(|it| before.since(it.at) >= self.margin_ms);
        }
        if self.pending.len() >= SAMPLES_MAX {
            self.pending = self.pending.iter().step_by(2).cloned().collect();
        }
        self.pending.push_back(sample);

        let is_uploaded = |it: &Sample| uploaded_end.is_some_and(|end| it.end <= end);
        self.vouched.take_if(|it| !is_uploaded(it));
        while self.pending.front().is_some_and(|it| is_uploaded(it) && now.since(it.at) >= self.margin_ms) {
            self.vouched = self.pending.pop_front();
        }
    }

    /// Vouches for a sample without waiting for the margin.
    pub(super) fn accept(&mut self, sample: Sample) {
        self.pending.retain(|it| it.at.steady_ms > sample.at.steady_ms);
        if self.vouched.as_ref().is_none_or(|it| it.at.steady_ms <= sample.at.steady_ms) {
            self.vouched = Some(sample);
        }
    }

    pub(super) fn vouched(&self) -> Option<&Sample> {
        self.vouched.as_ref()
    }

    pub(super) fn retract(&mut self) {
        self.vouched = None;
    }
}
