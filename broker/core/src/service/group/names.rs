//! The names of groups, members and protocols.
//!
//! Clients choose all of them, except the ids of classic members. [`NAME_BYTES_MAX`] bounds their length.

use core::borrow::Borrow;
use core::fmt;

use serde::{Deserialize, Serialize};

/// The longest name that a coordinator accepts, in bytes.
pub const NAME_BYTES_MAX: usize = 1024;

macro_rules! names {
    ($($(#[$doc:meta])* $name:ident)*) => {$(
        $(#[$doc])*
        #[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
        pub struct $name(String);

        impl $name {
            /// Wraps a text from a client.
            pub fn new(text: impl Into<String>) -> Self {
                Self(text.into())
            }

            /// The text.
            pub fn as_str(&self) -> &str {
                &self.0
            }
        }

        impl Borrow<str> for $name {
            fn borrow(&self) -> &str {
                &self.0
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(&self.0)
            }
        }

        impl fmt::Debug for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(f, "{:?}", self.0)
            }
        }
    )*};
}

names! {
    /// The name of a group: a client's `group.id`. Raft groups have a [`raft_core::GroupId`] instead.
    GroupName
    /// The id of a member. A client that starts again gets another one.
    MemberId
    /// The name of a static member: a client's `group.instance.id` (KIP-345). It stays the same when the client starts
    /// again.
    InstanceId
    /// What the members of a group do together: `consumer`, `connect` and others.
    ProtocolType
    /// How the members share their work. For consumers it is the name of an assignor, such as `range`.
    ProtocolName
}

impl ProtocolType {
    /// The type of consumers that subscribe to topics.
    pub const CONSUMER: &'static str = "consumer";
}

/// Counts the rebalances of a group. A member that names an older generation has missed one. The consumer protocol calls
/// it an epoch, and each member has its own.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize)]
pub struct Generation(i32);

impl Generation {
    /// The generation of a group that had no member yet.
    pub const ZERO: Self = Self(0);

    /// Converts a number from the wire; `None` if it is negative, which means "no generation".
    pub const fn from_wire(number: i32) -> Option<Self> {
        if number < 0 { None } else { Some(Self(number)) }
    }

    /// The number for the wire.
    pub const fn as_i32(self) -> i32 {
        self.0
    }

    /// The next generation. After the largest number comes 1.
    pub const fn next(self) -> Self {
        if self.0 == i32::MAX { Self(1) } else { Self(self.0 + 1) }
    }
}

impl fmt::Display for Generation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.0)
    }
}
