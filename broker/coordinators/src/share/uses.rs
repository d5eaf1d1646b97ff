//! Which share groups a broker has served, and when. It is not durable: coordinators ask for it every few seconds.

use core::ops::Bound;
use core::time::Duration;
use std::collections::BTreeMap;

use raft_core::GroupId;
use serde::{Deserialize, Serialize};

use crate::coordinator::LogTime;

/// The most groups in one report, so that it fits into a call.
const GROUPS_PER_REPORT: usize = 256;

/// The last use of each share group on this broker, by its own clock.
#[derive(Debug, Default)]
pub struct RecentUses(BTreeMap<String, LogTime>);

/// Asks a broker which share groups of one coordinator it has served.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UseQuestion {
    /// The Raft group of the coordinator.
    pub coordinator: GroupId,
    /// The [`UseReport::at`] of the broker's last report. Earlier uses are left out.
    pub since: LogTime,
    /// Only groups whose names sort after this one.
    pub after: String,
}

/// The response to a [`UseQuestion`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct UseReport {
    /// The clock of the broker.
    pub at: LogTime,
    /// How long ago each group was used, sorted by name. So the clocks of the two brokers need not agree.
    pub ages: Vec<(String, Duration)>,
}

impl RecentUses {
    /// Notes that a client uses a group.
    pub fn note(&mut self, group: &str, now: LogTime) {
        match self.0.get_mut(group) {
            Some(used_at) => *used_at = now,
            None => drop(self.0.insert(group.to_owned(), now)),
        }
    }

    /// Forgets the groups that are gone.
    pub fn retain(&mut self, exists: impl Fn(&str) -> bool) {
        self.0.retain(|group, _| exists(group));
    }

    /// Answers a question. `is_asked` says whether a group belongs to its coordinator.
    pub fn report(&self, question: &UseQuestion, now: LogTime, is_asked: impl Fn(&str) -> bool) -> UseReport {
        let later = self.0.range::<str, _>((Bound::Excluded(question.after.as_str()), Bound::Unbounded));
        let used = later.filter(|(group, used_at)| **used_at >= question.since && is_asked(group));
        let ages = used.map(|(group, used_at)| (group.clone(), now.since(*used_at)));
        UseReport { at: now, ages: ages.take(GROUPS_PER_REPORT).collect() }
    }
}

impl UseReport {
    /// The [`UseQuestion::after`] with which to ask for the rest. `None` if the report is complete.
    pub fn continues_after(&self) -> Option<&str> {
        self.ages.get(GROUPS_PER_REPORT - 1).map(|(group, _)| group.as_str())
    }
}
