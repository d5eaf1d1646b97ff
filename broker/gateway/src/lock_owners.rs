//! Draws the owners of locks without a system call.

use std::sync::atomic::{AtomicU64, Ordering};

use siphasher::sip128::SipHasher24;
use uuid::Uuid;

/// Each owner is the hash of a counter under a random key, so no receipt reveals another owner.
pub(crate) struct LockOwners {
    hasher: SipHasher24,
    drawn: AtomicU64,
}

impl LockOwners {
    pub(crate) fn new() -> Self {
        Self { hasher: SipHasher24::new_with_key(Uuid::new_v4().as_bytes()), drawn: AtomicU64::default() }
    }

    pub(crate) fn draw(&self) -> Uuid {
        let number = self.drawn.fetch_add(1, Ordering::Relaxed);
        Uuid::from_u128(self.hasher.hash(&number.to_le_bytes()).as_u128())
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn no_owner_repeats_within_a_broker_or_after_its_restart() {
        let runs = [LockOwners::new(), LockOwners::new()];
        let owners: BTreeSet<_> = (0..1000).map(|nth| runs[nth % 2].draw()).collect();
        assert_eq!(owners.len(), 1000);
    }
}
