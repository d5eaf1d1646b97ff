//! Limits on what the HTTP API holds at one time, of which each client gets only a share.
//!
//! A client first takes from its own share and only then from the total. So it never holds or waits for more than its share
//! of the total, however many requests it sends.

use std::collections::HashMap;
use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// Whose share a request uses: the same clients as on the Kafka port.
pub(crate) type ClientKey = broker_kafka::Principal;

/// A number of units, such as bytes or requests.
#[derive(Debug)]
pub struct Pool {
    free: Arc<Semaphore>,
    total: u32,
    share: u32,
    /// What is left of the share of each client that holds or waits for units.
    clients: Mutex<HashMap<ClientKey, Weak<Semaphore>>>,
}

/// Units of a [`Pool`]. Dropping this returns them.
#[derive(Debug)]
pub struct Permit {
    own: OwnedSemaphorePermit,
    total: OwnedSemaphorePermit,
}

impl Permit {
    /// Returns all but `units`.
    pub(crate) fn shrink_to(&mut self, units: usize) {
        for part in [&mut self.own, &mut self.total] {
            let surplus = part.num_permits().saturating_sub(units);
            drop(part.split(surplus));
        }
    }
}

impl Pool {
    pub(crate) fn new(total: u32, share: u32) -> Self {
        Self { free: Arc::new(Semaphore::new(total as usize)), total, share, clients: Mutex::default() }
    }

    /// Waits for `units`. A client that holds nothing else may take more than its share, up to the total.
    pub async fn acquire(&self, client: &ClientKey, units: usize) -> Permit {
        const OPEN: &str = "the semaphores are never closed";
        let units = self.capped(units);
        let own = self.share_of(client).acquire_many_owned(units.min(self.share)).await.expect(OPEN);
        Permit { own, total: self.free.clone().acquire_many_owned(units).await.expect(OPEN) }
    }

    /// Like [`Pool::acquire`], but `None` instead of waiting.
    pub(crate) fn try_acquire(&self, client: &ClientKey, units: usize) -> Option<Permit> {
        let units = self.capped(units);
        let own = self.share_of(client).try_acquire_many_owned(units.min(self.share)).ok()?;
        Some(Permit { own, total: self.free.clone().try_acquire_many_owned(units).ok()? })
    }

    /// Like [`Pool::try_acquire`], if at least half a share stays free for those that have no alternative.
    pub(crate) fn try_acquire_spare(&self, client: &ClientKey, units: usize) -> Option<Permit> {
        let mut permit = self.try_acquire(client, self.share as usize / 2 + units)?;
        permit.shrink_to(units);
        Some(permit)
    }

    /// The units that all clients hold, and their limit.
    pub(crate) fn total_use(&self) -> (usize, usize) {
        (self.total as usize - self.free.available_permits(), self.total as usize)
    }

    /// The units that the largest client holds, and its share.
    pub(crate) fn largest_use(&self) -> (usize, usize) {
        let clients = self.clients.lock();
        let left = clients.values().filter_map(Weak::upgrade).map(|share| share.available_permits()).min();
        (left.map_or(0, |left| self.share as usize - left), self.share as usize)
    }

    fn capped(&self, units: usize) -> u32 {
        u32::try_from(units).unwrap_or(u32::MAX).min(self.total)
    }

    fn share_of(&self, client: &ClientKey) -> Arc<Semaphore> {
        let mut clients = self.clients.lock();
        if let Some(share) = clients.get(client).and_then(Weak::upgrade) {
            return share;
        }
        clients.retain(|_, share| share.strong_count() > 0);
        let share = Arc::new(Semaphore::new(self.share as usize));
        clients.insert(client.clone(), Arc::downgrade(&share));
        share
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;
    use std::task::{Context, Waker};

    use super::*;

    fn client(last: u8) -> ClientKey {
        ClientKey::of_address([10, 0, 0, last].into())
    }

    #[test]
    fn a_client_that_waits_for_its_share_does_not_delay_others() {
        let pool = Pool::new(10, 4);
        let greedy = client(1);
        let held = pool.try_acquire(&greedy, 4).expect("its share");
        let mut waiting = pin!(pool.acquire(&greedy, 4));
        let mut is_served = || waiting.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_ready();
        assert!(!is_served());
        let _other = pool.try_acquire(&client(2), 4).expect("its share");
        assert!(pool.try_acquire(&client(3), 3).is_none(), "the total holds");
        drop(held);
        assert!(is_served());
    }

    #[test]
    fn one_lease_may_exceed_the_share_and_counts_in_full() {
        let pool = Pool::new(10, 4);
        let _large = pool.try_acquire(&client(1), 7).expect("it holds nothing else");
        assert!(pool.try_acquire(&client(1), 1).is_none());
        assert!(pool.try_acquire(&client(2), 4).is_none() && pool.try_acquire(&client(2), 3).is_some());
    }

    #[test]
    fn spare_units_leave_half_of_the_share() {
        let pool = Pool::new(40, 8);
        let spare: Vec<_> = std::iter::from_fn(|| pool.try_acquire_spare(&client(1), 2)).collect();
        assert_eq!(spare.len(), 2);
        assert!(pool.try_acquire(&client(1), 4).is_some());
    }

    #[test]
    fn clients_that_hold_nothing_are_forgotten() {
        let pool = Pool::new(10, 4);
        (1..=200).for_each(|last| drop(pool.try_acquire(&client(last), 1)));
        assert_eq!(pool.clients.lock().len(), 1);
    }
}
