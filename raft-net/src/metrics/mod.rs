//! What a node measures: counters, latency histograms, and how full its queues are.

pub(crate) mod busy;
pub(crate) mod counters;
pub(crate) mod histogram;
pub(crate) mod load;
