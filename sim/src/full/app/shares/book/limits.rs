//! What a limit on running jobs (X67) and a rate (X68) promise.

use std::collections::BTreeMap;
use std::ops::Range;

use broker_core::record::LeaderEpoch;
use broker_core::service::share::Acquired;
use broker_core::share::{RATE_SLACK, Subscription};

use super::{Book, BrokenInvariant, demand, each};
use crate::full::plan::Micros;
use crate::invariant::Invariant::{X67, X68};

/// The deliveries of each group at each leader.
#[derive(Debug, Default)]
pub(super) struct Rates(BTreeMap<(LeaderEpoch, u64), Delivered>);

#[derive(Debug, Default)]
struct Delivered {
    /// When the leader took the group over from an earlier leader.
    inherited_at: Option<Micros>,
    /// The number of records for the requests that arrived at each time.
    records: BTreeMap<Micros, u64>,
}

impl Rates {
    pub(super) fn inherit(&mut self, at: (LeaderEpoch, u64), now: Micros) {
        self.0.entry(at).or_insert_with(|| Delivered { inherited_at: Some(now), ..Delivered::default() });
    }
}

impl Book {
    /// The log has so many locks of a group.
    pub(super) fn check_running(&self, group: u64, locks: usize) -> Result<(), BrokenInvariant> {
        let most = self.policies[group as usize].local.limits.max_running;
        demand!(
            most.is_none_or(|most| locks <= most as usize),
            X67,
            "has {locks} locks of group {group}, above {most:?}"
        );
        Ok(())
    }

    /// A leader delivers records. `request` lasts from the arrival of the request until now.
    pub(crate) fn check_limits(
        &mut self,
        request: Range<Micros>,
        (epoch, of): (LeaderEpoch, Subscription),
        acquired: &Acquired,
    ) -> Result<(), BrokenInvariant> {
        let limits = self.policies[of.group as usize].local.limits;

        if let Some(tally) = self.tally(epoch, of).filter(|_| limits.max_running.is_some()) {
            let mut offsets = acquired.records.iter().flat_map(|it| each(&it.offsets));
            let unstored = offsets.find(|offset| !tally.locks.contains_key(offset));
            demand!(
                unstored.is_none(),
                X67,
                "delivers offset {unstored:?} of {of:?}, whose lock the log lacks"
            );
        }

        let Some(interval) = limits.interval.map(|interval| interval.as_micros() as Micros) else {
            return Ok(());
        };
        let delivered = self.rates.0.entry((epoch, of.group)).or_default();
        *delivered.records.entry(request.start).or_default() += acquired.count();

        let mut records = 0;
        for (since, count) in delivered.records.iter().rev() {
            records += count;
            let most = (request.end - since + RATE_SLACK.as_micros() as Micros) / interval + 1;
            demand!(records <= most, X68, "delivers {records} records of {of:?} since {since}, above {most}");
        }

        let most = delivered.inherited_at.map(|since| (request.end - since) / interval);
        demand!(
            most.is_none_or(|most| records <= most),
            X68,
            "delivers {records} records of {of:?} since its election, above {most:?}"
        );
        Ok(())
    }
}
