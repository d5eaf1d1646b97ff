//! Places for connections, of which one address gets only some. So a stranger cannot take all.

use std::collections::HashMap;
use std::net::{IpAddr, Ipv6Addr};
use std::sync::{Arc, Mutex, PoisonError};

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// The places for connections.
#[derive(Debug)]
#[doc(alias = "ConnectionLimits")]
pub struct Places {
    /// One permit for each connection that may still be opened.
    free: Arc<Semaphore>,
    limit: usize,
    per_address: usize,
    /// How many connections each address has.
    taken: Mutex<HashMap<IpAddr, usize>>,
}

/// The place of one connection. It is free again when this is dropped.
#[derive(Debug)]
#[doc(alias = "ConnectionPermit")]
pub struct Place {
    places: Arc<Places>,
    address: IpAddr,
    _permit: OwnedSemaphorePermit,
}

impl Places {
    /// As many places as `limit`, of which one address may take `per_address`.
    pub fn new(limit: usize, per_address: usize) -> Self {
        let limit = limit.min(Semaphore::MAX_PERMITS);
        Self { free: Arc::new(Semaphore::new(limit)), limit, per_address, taken: Mutex::default() }
    }

    /// How many connections are open.
    pub fn taken(&self) -> usize {
        self.limit.saturating_sub(self.free.available_permits())
    }

    /// Takes a place for a client. `None` if all are taken, or too many by this address.
    pub fn take(self: &Arc<Self>, address: IpAddr) -> Option<Place> {
        let permit = self.free.clone().try_acquire_owned().ok()?;
        let mut taken = self.taken.lock().unwrap_or_else(PoisonError::into_inner);
        let address = network(address);
        let count = taken.entry(address).or_default();
        if *count >= self.per_address {
            return None;
        }
        *count += 1;
        Some(Place { places: self.clone(), address, _permit: permit })
    }
}

/// The part of an address that one host cannot choose: a host can have any address of its /64 network.
fn network(address: IpAddr) -> IpAddr {
    match address.to_canonical() {
        IpAddr::V6(address) => Ipv6Addr::from_bits(address.to_bits() & (u128::MAX << 64)).into(),
        address => address,
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        let mut taken = self.places.taken.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(count) = taken.get_mut(&self.address) {
            *count -= 1;
            if *count == 0 {
                taken.remove(&self.address);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_address_leaves_places_to_the_others() {
        let places = Arc::new(Places::new(4, 2));
        let [greedy, other] = [1, 2].map(|last| IpAddr::from([10, 0, 0, last]));
        let taken: Vec<Option<Place>> = (0..3).map(|_| places.take(greedy)).collect();
        assert_eq!(taken.iter().flatten().count(), 2);
        let others: Vec<Option<Place>> = (0..3).map(|_| places.take(other)).collect();
        assert_eq!((others.iter().flatten().count(), places.taken()), (2, 4));
        drop((taken, others));
        assert!(places.take(greedy).is_some() && places.taken.lock().unwrap().is_empty());
    }
}
