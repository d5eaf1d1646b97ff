//! Derives the cluster time from the clocks of the machines. No I/O, no clock.
//!
//! An *offset* is a wall time minus this process's monotonic time. Offsets from different moments can be compared.

use std::collections::BTreeMap;

use super::Clocks;

/// A system clock that is this near to the cluster time is used as it is. A poll cannot measure much more exactly.
pub(super) const TOLERANCE_MS: u64 = 1_000;
/// From this difference on, the status has a notice.
const NOTICE_MS: u64 = 5_000;
/// Two machines without an earlier cluster time agree on one only if their clocks are this near.
const DISPUTE_MS: u64 = 60_000;

/// What one node has answered.
#[derive(Clone, Copy, Debug)]
pub(super) struct Reading {
    /// Nodes that share a system clock have the same number, and one vote together.
    pub(super) machine: u128,
    /// The offset of the node's system clock.
    pub(super) system_ms: i64,
    /// The offset of the node's cluster time, if that is confirmed.
    pub(super) confirmed_ms: Option<i64>,
}

/// What a node knows about the nodes that have not answered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Absent {
    /// The cluster has no further node.
    NoNode,
    /// Further nodes exist, or may exist.
    Awaited,
    /// Further nodes have been silent for long, although the managers work. They are down, or of an earlier version.
    GivenUp,
}

/// What a process takes for the cluster time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Estimate {
    /// No other machine has answered yet. The system clock stamps data, and nothing expires.
    Unknown,
    /// The other machines have never answered. The system clock applies, but decides no later dispute.
    Unchecked,
    /// The cluster has one machine, whose system clock applies. The clock had this offset at the last poll.
    Alone { offset_ms: i64 },
    /// Several machines have confirmed the time. With two machines, `spread_ms` is the difference of their clocks.
    Agreed { offset_ms: i64, spread_ms: u64 },
    /// Two machines disagree, and either could be right. Nothing expires. The later clock stamps data, so that the data
    /// does not count as old once the wrong clock is corrected.
    Disputed { offset_ms: i64, spread_ms: u64 },
}

impl Estimate {
    /// The estimate after a poll. The readings include that of this node.
    pub(super) fn after(self, readings: &[Reading], absent: Absent) -> Self {
        let machines: BTreeMap<_, _> = readings.iter().map(|it| (it.machine, it.system_ms)).collect();
        let mut offsets: Vec<i64> = machines.into_values().collect();
        offsets.sort_unstable();

        let (earlier, later) = match offsets[..] {
            [] => return self,
            [offset_ms] => return self.without_others(offset_ms, absent),
            _ => (offsets[(offsets.len() - 1) / 2], offsets[offsets.len() / 2]),
        };
        let spread_ms = later.abs_diff(earlier);

        // An even number of clocks has two medians. The time so far decides between them, so a clock that jumps loses.
        let so_far = self.confirmed_ms().or_else(|| readings.iter().find_map(|it| it.confirmed_ms));
        match so_far {
            Some(offset_ms) => Self::Agreed { offset_ms: offset_ms.clamp(earlier, later), spread_ms },
            None if spread_ms <= DISPUTE_MS => Self::Agreed { offset_ms: earlier, spread_ms },
            None => Self::Disputed { offset_ms: later, spread_ms },
        }
    }

    /// A machine that loses contact with the others keeps their time, because its own clock may be the wrong one.
    fn without_others(self, offset_ms: i64, absent: Absent) -> Self {
        match (self, absent) {
            (Self::Alone { .. }, _) | (_, Absent::NoNode) => Self::Alone { offset_ms },
            (Self::Unknown, Absent::GivenUp) => Self::Unchecked,
            (Self::Agreed { offset_ms, .. }, _) => Self::Agreed { offset_ms, spread_ms: 0 },
            _ => self,
        }
    }

    pub(super) fn is_confirmed(self) -> bool {
        !matches!(self, Self::Unknown | Self::Disputed { .. })
    }

    /// The offset that decides between two medians.
    pub(super) fn confirmed_ms(self) -> Option<i64> {
        match self {
            Self::Alone { offset_ms } | Self::Agreed { offset_ms, .. } => Some(offset_ms),
            Self::Unknown | Self::Unchecked | Self::Disputed { .. } => None,
        }
    }

    pub(super) fn time_ms(self, now: Clocks) -> i64 {
        match self {
            Self::Agreed { offset_ms, .. } | Self::Disputed { offset_ms, .. }
                if offset_ms.abs_diff(now.offset_ms()) > TOLERANCE_MS =>
            {
                now.steady_ms.saturating_add(offset_ms).max(0)
            }
            _ => now.system_ms,
        }
    }

    pub(super) fn skew_ms(self, now: Clocks) -> i64 {
        now.system_ms.saturating_sub(self.time_ms(now))
    }

    pub(super) fn problem(self) -> Option<String> {
        let Self::Disputed { spread_ms, .. } = self else { return None };

        Some(format!(
            "deletes nothing by age and compacts no topic, because the clocks of the machines differ by {} s and no \
             majority shows which clock is right. Synchronise the clocks",
            seconds(spread_ms)
        ))
    }

    pub(super) fn notice(self, now: Clocks) -> Option<String> {
        let Self::Agreed { spread_ms, .. } = self else { return None };
        let skew_ms = self.skew_ms(now);

        if skew_ms.unsigned_abs() >= NOTICE_MS {
            return Some(format!(
                "has a system clock that is {} s {} the cluster time, and uses the cluster time instead. Synchronise \
                 the clock of that machine",
                seconds(skew_ms.unsigned_abs()),
                if skew_ms > 0 { "ahead of" } else { "behind" }
            ));
        }
        (spread_ms >= NOTICE_MS).then(|| {
            format!(
                "finds that the clocks of the machines differ by {} s, and no majority shows which clock is right. \
                 Synchronise the clocks",
                seconds(spread_ms)
            )
        })
    }
}

fn seconds(millis: u64) -> u64 {
    millis.saturating_add(500) / 1_000
}

#[cfg(test)]
mod tests {
    use super::*;

    const RIGHT: i64 = 1_800_000_000_000;
    const WEEK: i64 = 7 * 86_400_000;
    const AGREED: Estimate = Estimate::Agreed { offset_ms: RIGHT, spread_ms: 0 };

    /// One node on each machine, whose clock is wrong by so much.
    fn readings(errors_ms: &[i64]) -> Vec<Reading> {
        let reading =
            |(machine, error_ms)| Reading { machine, system_ms: RIGHT + error_ms, confirmed_ms: None };
        (0..).zip(errors_ms.iter().copied()).map(reading).collect()
    }

    /// An hour after the start of the process.
    fn clocks(error_ms: i64) -> Clocks {
        Clocks { system_ms: RIGHT + 3_600_000 + error_ms, steady_ms: 3_600_000 }
    }

    /// How wrong the cluster time is on a machine whose clock is wrong by `error_ms`.
    fn error_of(estimate: Estimate, error_ms: i64) -> i64 {
        estimate.time_ms(clocks(error_ms)) - clocks(0).system_ms
    }

    #[test]
    fn one_wrong_clock_among_three_or_more_is_outvoted_whatever_the_node_believed() {
        for wrong in [WEEK, -WEEK, -RIGHT] {
            for before in [Estimate::Unknown, AGREED, Estimate::Alone { offset_ms: RIGHT + wrong }] {
                for errors in [&[wrong, 0, 0][..], &[wrong, 0, 0, 0], &[wrong, 0, wrong, 0, 0]] {
                    assert_eq!(before.after(&readings(errors), Absent::NoNode), AGREED);
                }
            }
        }
    }

    #[test]
    fn the_nodes_of_one_machine_have_one_vote() {
        let mut all = readings(&[WEEK, 0, 0]);
        all.extend([all[0]; 4]);
        assert_eq!(Estimate::Unknown.after(&all, Absent::NoNode), AGREED);
    }

    #[test]
    fn a_jump_has_no_effect_before_the_next_poll_and_a_small_difference_is_kept() {
        assert_eq!([WEEK, -WEEK, 1_001, 1_000, -7].map(|ms| error_of(AGREED, ms)), [0, 0, 0, 1_000, -7]);
    }

    #[test]
    fn the_time_follows_if_all_clocks_jump() {
        for errors in [&[WEEK; 2][..], &[WEEK; 3], &[-WEEK; 2]] {
            let estimate = AGREED.after(&readings(errors), Absent::NoNode);
            assert_eq!(
                (error_of(estimate, errors[0]), estimate.notice(clocks(errors[0]))),
                (errors[0], None)
            );
        }
    }

    #[test]
    fn of_two_machines_the_one_whose_clock_has_jumped_loses_also_after_its_restart() {
        for wrong in [WEEK, -WEEK] {
            let mut both = readings(&[wrong, 0]);
            let running = AGREED.after(&both, Absent::NoNode);
            assert_eq!((error_of(running, wrong), error_of(running, 0)), (0, 0));
            assert!(running.notice(clocks(0)).unwrap().contains("differ by 604800 s"));

            both[1].confirmed_ms = running.confirmed_ms();
            assert_eq!(Estimate::Unknown.after(&both, Absent::NoNode), running);
        }
    }

    #[test]
    fn two_machines_that_start_far_apart_stamp_the_later_time_and_delete_nothing_until_they_agree() {
        let disputed = Estimate::Unknown.after(&readings(&[-WEEK, 0]), Absent::NoNode);
        assert_eq!((disputed.is_confirmed(), error_of(disputed, -WEEK)), (false, 0));
        assert!(disputed.problem().unwrap().contains("differ by 604800 s"));
        assert_eq!(disputed.after(&readings(&[-WEEK]), Absent::GivenUp), disputed);

        let near = disputed.after(&readings(&[60_000, 0]), Absent::NoNode);
        assert_eq!((near.confirmed_ms(), near.problem()), (Some(RIGHT), None));
    }

    #[test]
    fn a_machine_that_is_cut_off_keeps_the_cluster_time() {
        for absent in [Absent::Awaited, Absent::GivenUp] {
            assert_eq!(AGREED.after(&readings(&[WEEK]), absent), AGREED);
        }
    }

    #[test]
    fn a_starting_node_trusts_its_clock_only_if_no_second_opinion_can_be_expected() {
        let own = readings(&[0]);
        assert!(!Estimate::Unknown.after(&own, Absent::Awaited).is_confirmed());

        for absent in [Absent::NoNode, Absent::GivenUp] {
            let alone = Estimate::Unknown.after(&own, absent);
            assert_eq!((alone.is_confirmed(), error_of(alone, WEEK)), (true, WEEK));
            assert_eq!(alone.notice(clocks(WEEK)), None);
        }
    }

    #[test]
    fn the_first_upgraded_machine_does_not_pass_an_unchecked_clock_on_to_the_second() {
        let first = Estimate::Unknown.after(&readings(&[WEEK]), Absent::GivenUp);
        assert_eq!(first.confirmed_ms(), None);
        assert!(!first.after(&readings(&[WEEK, 0]), Absent::GivenUp).is_confirmed());
    }

    #[test]
    fn the_notice_says_in_which_direction_the_clock_is_wrong() {
        assert!(AGREED.notice(clocks(5_000)).unwrap().contains("is 5 s ahead of the cluster time"));
        assert!(AGREED.notice(clocks(1 - WEEK)).unwrap().contains("is 604800 s behind the cluster time"));
        assert_eq!(AGREED.notice(clocks(4_999)), None);
    }
}
