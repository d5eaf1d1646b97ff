//! Remembers which passwords each connection has proven. Each HTTP request carries its password, and a check takes
//! milliseconds.
//!
//! An entry serves only its own connection, so a stranger cannot guess any faster. It covers the user's stored keys, so
//! it ends as soon as the password is changed or the user is deleted.

use std::collections::HashSet;
use std::hash::Hash;
use std::net::SocketAddr;

use manager_metadata::access::{Access, Mechanism, UserName};
use parking_lot::Mutex;
use siphasher::sip128::{Hasher128, SipHasher24};
use uuid::Uuid;

/// Entries outlive their connections, so all are forgotten at this number. They then take about 1 MiB.
const ENTRIES_MAX: usize = 50_000;

/// A hash of a login under a random key.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) struct Fingerprint(u128);

pub(crate) struct VerifiedLogins {
    hasher: SipHasher24,
    entries: Mutex<HashSet<Fingerprint>>,
}

impl VerifiedLogins {
    pub(crate) fn new() -> Self {
        Self { hasher: SipHasher24::new_with_key(Uuid::new_v4().as_bytes()), entries: Mutex::default() }
    }

    /// `header` is the request's `Authorization`, which names `user`.
    pub(crate) fn fingerprint(
        &self,
        from: SocketAddr,
        header: &str,
        user: &UserName,
        access: &Access,
    ) -> Fingerprint {
        let mut hasher = self.hasher;
        (from, header).hash(&mut hasher);
        for mechanism in Mechanism::ALL {
            access.credential(user, mechanism).map(|credential| credential.stored_key()).hash(&mut hasher);
        }
        Fingerprint(hasher.finish128().as_u128())
    }

    pub(crate) fn contains(&self, login: Fingerprint) -> bool {
        self.entries.lock().contains(&login)
    }

    pub(crate) fn insert(&self, login: Fingerprint) {
        let mut entries = self.entries.lock();
        if entries.len() >= ENTRIES_MAX {
            entries.clear();
        }
        entries.insert(login);
    }
}
