//! The owners of locks.

use std::hash::Hasher;

use serde::{Deserialize, Serialize};
use siphasher::sip128::{Hasher128, SipHasher13};

/// Who holds an acquisition lock: a share session, or a lease. The highest bit is set for a session.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LockOwner(pub u128);

/// How a share session has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SessionEnd {
    /// The member has closed the session, and so has stopped working on its records.
    Closed,
    /// The connection has closed, or another session has replaced this one. The member may still be working.
    Lost,
}

impl LockOwner {
    const SESSION_BIT: u128 = 1 << 127;

    /// The owner for the share session with this random number. No client can name it.
    pub const fn session(number: u128) -> Self {
        Self(number | Self::SESSION_BIT)
    }

    /// Whether the owner is a share session, which cannot acknowledge records at another broker.
    pub const fn is_session(self) -> bool {
        self.0 & Self::SESSION_BIT != 0
    }

    /// The owner of the leases with this name, on every broker.
    pub fn named(name: &str) -> Self {
        let mut hasher = SipHasher13::new();
        hasher.write(name.as_bytes());
        Self(hasher.finish128().as_u128() & !Self::SESSION_BIT)
    }
}
