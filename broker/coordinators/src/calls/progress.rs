//! The encoding of [`ShareProgress`] between brokers: one list for each group of fields. A broker of
//! feature level 14 does not send the list of limits, and ignores it.

use broker_core::service::share::ShareProgress;
use manager_metadata::configs::DeliveryLimits;
use serde::Serialize;

type Counts = (Option<i64>, [u64; 6]);
type Delays = (u64, Option<i64>, bool, u64);
type Setbacks = (u64, bool, bool, u64, Option<i64>, Option<i64>);
type Order = (bool, u64, u64, bool, bool);
type Holds = (u64, u64, u64, bool, bool, u64, bool, bool);
type Lists = (Vec<Option<Counts>>, Vec<Delays>, Vec<Setbacks>, Vec<Order>, Vec<Holds>);
type Limits = (DeliveryLimits, bool, bool);

pub(super) fn encoded(all: &[Option<ShareProgress>]) -> impl Serialize {
    let counts = |it: ShareProgress| {
        (it.start_offset, [it.lag, it.locked, it.retried, it.archived, it.dead_lettered, it.archiving])
    };
    let delays =
        |it: &ShareProgress| (it.delayed, it.next_due_ms, it.is_at_delay_bound, it.oldest_waiting_ms);
    let setbacks = |it: &ShareProgress| {
        (it.held_back, it.is_stalled, it.is_paused, it.dropped, it.last_dropped_ms, it.clock_ms)
    };
    let order = |it: &ShareProgress| {
        (it.is_ordered, it.blocked, it.blocked_ranges, it.is_at_blocked_limit, it.awaits_promotion)
    };
    let holds = |it: &ShareProgress| {
        (
            it.oldest_blocked_ms,
            it.held,
            it.in_backoff,
            it.is_at_backoff_limit,
            it.is_at_memory_limit,
            it.behind_transaction,
            it.holds_failed,
            it.is_at_lock_limit,
        )
    };
    let limits = |it: &ShareProgress| (it.limits, it.is_at_rate_limit, it.is_at_running_limit);

    let limits: Vec<Limits> = all.iter().flatten().map(limits).collect();
    let holds: Vec<Holds> = all.iter().flatten().map(holds).collect();
    let orders: Vec<Order> = all.iter().flatten().map(order).collect();
    let setbacks: Vec<Setbacks> = all.iter().flatten().map(setbacks).collect();
    let counts: Vec<Option<Counts>> = all.iter().map(|it| it.map(counts)).collect();
    (counts, all.iter().flatten().map(delays).collect::<Vec<Delays>>(), setbacks, orders, holds, limits)
}

pub(super) fn decode(bytes: &[u8]) -> Option<Vec<Option<ShareProgress>>> {
    let ((counts, delays, setbacks, orders, holds), rest): (Lists, _) =
        postcard::take_from_bytes(bytes).ok()?;
    let mut details = delays.into_iter().zip(setbacks).zip(orders).zip(holds);
    let mut limits = postcard::from_bytes::<Vec<Limits>>(rest).unwrap_or_default().into_iter();

    let progress = |counts: Option<Counts>| {
        let (start_offset, [lag, locked, retried, archived, dead_lettered, archiving]) = counts?;
        let (((delays, setbacks), order), holds) = details.next()?;
        let (delayed, next_due_ms, is_at_delay_bound, oldest_waiting_ms) = delays;
        let (held_back, is_stalled, is_paused, dropped, last_dropped_ms, clock_ms) = setbacks;
        let (is_ordered, blocked, blocked_ranges, is_at_blocked_limit, awaits_promotion) = order;
        let (
            oldest_blocked_ms,
            held,
            in_backoff,
            is_at_backoff_limit,
            is_at_memory_limit,
            behind_transaction,
            holds_failed,
            is_at_lock_limit,
        ) = holds;
        let (limits, is_at_rate_limit, is_at_running_limit) = limits.next().unwrap_or_default();
        Some(ShareProgress {
            start_offset,
            lag,
            locked,
            retried,
            archived,
            dead_lettered,
            archiving,
            delayed,
            next_due_ms,
            is_at_delay_bound,
            oldest_waiting_ms,
            held_back,
            is_stalled,
            is_paused,
            dropped,
            last_dropped_ms,
            clock_ms,
            is_ordered,
            blocked,
            blocked_ranges,
            is_at_blocked_limit,
            awaits_promotion,
            oldest_blocked_ms,
            held,
            in_backoff,
            is_at_backoff_limit,
            is_at_memory_limit,
            behind_transaction,
            holds_failed,
            is_at_lock_limit,
            limits,
            is_at_rate_limit,
            is_at_running_limit,
        })
    };
    Some(counts.into_iter().map(progress).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_bytes_of_level_14_come_first_and_are_enough() {
        let counts =
            ShareProgress { start_offset: Some(1), lag: 9, locked: 2, archiving: 3, ..Default::default() };
        let new = ShareProgress { delayed: 4, next_due_ms: Some(5), oldest_waiting_ms: 6, ..counts };
        let lists: [&[u8]; 5] = [
            &[2, 0, 1, 1, 2, 9, 2, 0, 0, 0, 3],
            &[1, 4, 1, 10, 0, 6],
            &[1, 0, 0, 0, 0, 0, 0],
            &[1, 0, 0, 0, 0, 0],
            &[1, 0, 0, 0, 0, 0, 0, 0, 0],
        ];
        let level_14 = lists.concat();

        let bytes = postcard::to_allocvec(&encoded(&[None, Some(new)])).unwrap();
        assert_eq!(bytes, [&level_14[..], b"\x01\x09unlimited\0\0\0"].concat());
        assert_eq!(decode(&level_14), Some(vec![None, Some(new)]));
        assert_eq!(decode(&bytes), Some(vec![None, Some(new)]));

        let ordered = ShareProgress {
            is_ordered: true,
            blocked: 7,
            blocked_ranges: 2,
            awaits_promotion: true,
            oldest_blocked_ms: 8,
            held: 1,
            in_backoff: 3,
            is_at_backoff_limit: true,
            behind_transaction: 5,
            holds_failed: true,
            is_at_lock_limit: true,
            limits: DeliveryLimits { rate: "10/s".parse().unwrap(), max_running: Some(5) },
            is_at_running_limit: true,
            ..new
        };
        assert_eq!(
            decode(&postcard::to_allocvec(&encoded(&[Some(ordered)])).unwrap()),
            Some(vec![Some(ordered)])
        );
    }
}
