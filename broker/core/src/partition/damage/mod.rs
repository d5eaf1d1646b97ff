//! Damage in a partition's only replica.
//!
//! While the broker runs, [`holes`] lets readers pass the lost entries. When an operator accepts the loss, [`fillers`] chooses the
//! entries that replace them.

pub(super) mod fillers;
pub(super) mod holes;
mod markers;
mod sequel;
#[cfg(test)]
mod tests;
