//! How the model reports a broken invariant.

use crate::invariant::Invariant;

/// A broken invariant, and a sentence about the node that showed it.
pub(crate) type BrokenInvariant = (Invariant, String);

macro_rules! demand {
    ($holds:expr, $invariant:expr, $($text:tt)*) => {
        if !$holds {
            return Err(($invariant, format!($($text)*)));
        }
    };
}
pub(super) use demand;
