//! Slows down clients that write or read more than their quotas allow (KIP-13).
//!
//! Each quota has a bucket that holds [`BURST`] worth of bytes and fills steadily. A client may take more than there is.
//! It gets its response at once, which says for how long the bucket is overdrawn. The connection's next request waits for
//! that time (KIP-219), but at most [`LONGEST_WAIT`]. So does a new connection of the same user. Each broker counts by
//! itself, as in Kafka.

use std::collections::HashMap;
use std::hash::{BuildHasher, RandomState};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use manager_metadata::access::{Access, ByteRate, ClientId, QuotaEntity, QuotaKind, UserName};
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::session::Session;

/// How much a client may take at once after a pause: what its quota allows in this time. Kafka averages over as long.
const BURST: Duration = Duration::from_secs(10);
/// The longest that a client waits. What it took beyond that is forgiven.
const LONGEST_WAIT: Duration = Duration::from_secs(30);
/// What a fetch may return in any case: what the quota allows in this time. Otherwise a throttled consumer would get one
/// batch at a time.
const LEAST_FETCH: Duration = Duration::from_secs(1);
/// How many buckets there are at most. If there are more clients at the same time, the others are not throttled.
const MAX_BUCKETS: usize = 100_000;

/// The buckets of all clients that have a quota.
#[derive(Debug, Default)]
pub(crate) struct Throttle {
    hasher: RandomState,
    /// Whether a client has had a quota since this broker started.
    is_used: AtomicBool,
    buckets: Mutex<Buckets>,
}

/// The quota of a client for one kind of requests.
#[derive(Debug)]
pub(crate) struct ClientQuota<'a> {
    throttle: &'a Throttle,
    session: &'a Session,
    bucket: BucketId,
    rate: ByteRate,
}

/// The hash of what a quota limits and of those who share it. It takes little memory however long their names are.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct BucketId(u64);

impl Throttle {
    /// Whether a client may have to wait. Costs next to nothing.
    pub(crate) fn is_used(&self) -> bool {
        self.is_used.load(Ordering::Relaxed)
    }

    /// Pauses a connection for as long as the quota of its user is overdrawn.
    pub(crate) fn inherit_debt(&self, access: &Access, kind: QuotaKind, session: &Session) {
        if let Some(quota) = self.quota(access, kind, session, "") {
            quota.take(0);
        }
    }

    /// The quota for a request with this client id. `None` if there is none. Nodes of the cluster have no quota.
    pub(crate) fn quota<'a>(
        &'a self,
        access: &Access,
        kind: QuotaKind,
        session: &'a Session,
        client: &str,
    ) -> Option<ClientQuota<'a>> {
        if session.is_node() {
            return None;
        }
        let user = session.user().unwrap_or(UserName::anonymous());
        let (entity, rate) = access.quota(kind, user, ClientId::new(client).ok().as_ref())?;
        self.is_used.store(true, Ordering::Relaxed);
        let shared_by = match entity {
            QuotaEntity::UserAndClient(..) => (Some(user), Some(client)),
            QuotaEntity::User(_) => (Some(user), None),
            QuotaEntity::Client(_) => (None, Some(client)),
        };
        let bucket = BucketId(self.hasher.hash_one((kind, shared_by)));
        Some(ClientQuota { throttle: self, session, bucket, rate })
    }
}

impl ClientQuota<'_> {
    /// Whether the client would have to wait if it took this many bytes now.
    pub(crate) fn is_overdrawn_by(&self, bytes: u64) -> bool {
        time_for(bytes, self.rate) > self.with_buckets(|buckets| buckets.left(self.bucket, Instant::now()))
    }

    /// How many bytes a fetch may return.
    pub(crate) fn fetch_limit(&self) -> usize {
        let left = self.with_buckets(|buckets| buckets.left(self.bucket, Instant::now()));
        (self.rate.as_u64() as f64 * left.max(LEAST_FETCH).as_secs_f64()) as usize
    }

    /// Counts what the client has sent or gets. Returns how long its next request waits.
    pub(crate) fn take(&self, bytes: u64) -> Duration {
        let now = Instant::now();
        let worth = time_for(bytes, self.rate);
        let wait = self.with_buckets(|buckets| buckets.take(self.bucket, worth, now));
        self.session.pause_until(now + wait);
        wait
    }

    fn with_buckets<T>(&self, act: impl FnOnce(&mut Buckets) -> T) -> T {
        act(&mut self.throttle.buckets.lock())
    }
}

/// The time in which a quota allows this many bytes, as far as it matters.
fn time_for(bytes: u64, rate: ByteRate) -> Duration {
    let seconds = bytes as f64 / rate.as_u64() as f64;
    Duration::from_secs_f64(seconds.min((BURST + LONGEST_WAIT).as_secs_f64()))
}

/// Token buckets. Their content is counted in time, so a new rate counts at once.
#[derive(Debug, Default)]
struct Buckets {
    /// When each bucket will be full again. A full bucket needs no entry.
    full_at: HashMap<BucketId, Instant>,
    swept: Option<Instant>,
}

impl Buckets {
    /// What is left in a bucket.
    fn left(&self, id: BucketId, now: Instant) -> Duration {
        let missing = self.full_at.get(&id).map_or(Duration::ZERO, |at| at.saturating_duration_since(now));
        BURST.saturating_sub(missing)
    }

    /// Takes this much from a bucket. Returns how long it is overdrawn.
    fn take(&mut self, id: BucketId, worth: Duration, now: Instant) -> Duration {
        if !self.full_at.contains_key(&id) && !self.has_room(now) {
            return Duration::ZERO;
        }
        let full_at = self.full_at.entry(id).or_insert(now);
        *full_at = ((*full_at).max(now) + worth).min(now + BURST + LONGEST_WAIT);
        full_at.saturating_duration_since(now).saturating_sub(BURST)
    }

    /// Whether there may be another bucket. Forgets the full ones from time to time.
    fn has_room(&mut self, now: Instant) -> bool {
        if self.swept.is_none_or(|at| now.saturating_duration_since(at) >= BURST) {
            self.full_at.retain(|_, full_at| *full_at > now);
            self.swept = Some(now);
        }
        self.full_at.len() < MAX_BUCKETS
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ONE: BucketId = BucketId(1);
    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn a_client_waits_for_what_it_took_beyond_the_burst_and_then_keeps_to_its_rate() {
        let (mut buckets, begun) = (Buckets::default(), Instant::now());
        assert_eq!(buckets.take(ONE, BURST, begun), Duration::ZERO);
        assert_eq!(buckets.left(ONE, begun), Duration::ZERO);
        let mut now = begun;
        for _ in 0..100 {
            let wait = buckets.take(ONE, 3 * SECOND, now);
            assert_eq!(wait, 3 * SECOND);
            now += wait;
        }
        assert_eq!(buckets.left(ONE, now + 4 * SECOND), 4 * SECOND);
        assert_eq!(buckets.left(ONE, now + 99 * SECOND), BURST, "a pause earns no more than the burst");
        assert_eq!(buckets.take(BucketId(2), SECOND, begun), Duration::ZERO, "another client has its own");
    }

    #[test]
    fn no_one_waits_longer_than_the_limit_whatever_was_taken() {
        let (mut buckets, now) = (Buckets::default(), Instant::now());
        let slowest = ByteRate::new(1).unwrap();
        for _ in 0..3 {
            assert!(buckets.take(ONE, time_for(u64::MAX, slowest), now) <= LONGEST_WAIT);
        }
        assert_eq!(buckets.take(ONE, SECOND, now), LONGEST_WAIT);
        assert_eq!(buckets.take(ONE, Duration::ZERO, now + LONGEST_WAIT), Duration::ZERO);
        assert_eq!(time_for(0, slowest), Duration::ZERO);
        assert_eq!(time_for(3000, ByteRate::new(1000).unwrap()), 3 * SECOND);
    }

    #[test]
    fn full_buckets_are_forgotten_and_there_are_never_more_than_the_limit() {
        let (mut buckets, begun) = (Buckets::default(), Instant::now());
        for id in 0..MAX_BUCKETS as u64 + 10 {
            buckets.take(BucketId(id), SECOND, begun);
        }
        assert_eq!(buckets.full_at.len(), MAX_BUCKETS);
        let beyond = BucketId(u64::MAX);
        assert_eq!(buckets.take(beyond, 2 * BURST, begun), Duration::ZERO, "it is not counted");
        assert_eq!(buckets.take(beyond, 2 * BURST, begun + BURST), BURST);
        assert_eq!(buckets.full_at.len(), 1);
    }
}
