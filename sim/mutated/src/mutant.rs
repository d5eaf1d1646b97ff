//! Switches known bugs on and off.
//!
//! Each thread has its own switch, so that several seeds can run at the same time.

use core::cell::Cell;

std::thread_local! {
    static CURRENT: Cell<Option<u16>> = const { Cell::new(None) };
}

/// Describes a bug.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MutantInfo {
    /// The number, as in `m13` on command lines.
    pub number: u16,
    /// A short name.
    pub name: &'static str,
    /// What goes wrong.
    pub story: &'static str,
    /// The projects that had this bug, or the literature that warns of it.
    pub origin: &'static str,
    /// The codes of the invariants that should break, the likeliest first.
    pub invariant: &'static str,
    /// Whether it shows only when the membership changes, which takes more seeds.
    pub is_membership: bool,
}

/// All known bugs, by number.
pub const ALL: &[MutantInfo] = include!(concat!(env!("OUT_DIR"), "/all.rs"));

/// Switches this bug on and all others off, in this thread. `None` switches all off.
pub fn set(number: Option<u16>) {
    CURRENT.set(number);
}

/// Whether this bug is switched on in this thread.
#[inline]
pub fn is(number: u16) -> bool {
    CURRENT.get() == Some(number)
}
