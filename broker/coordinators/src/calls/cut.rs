//! The calls with which a broker takes a [cut](crate::transaction::cut).

use serde::{Deserialize, Serialize};

/// A call about one attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CutCall {
    /// A random number.
    pub(crate) attempt: u64,
    pub(crate) step: CutStep,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum CutStep {
    Pause,
    ReadOffsets,
    ReadPartitions,
    Finish,
    /// Asks for the encoded readings from this byte on.
    NextPage(usize),
    Cancel,
}
