//! The names that commit `29af033` had for what has been renamed since.

#![allow(non_upper_case_globals, reason = "the constants stand in for variants, also in patterns")]

use crate::effect::Fault;
use crate::raft::transfer::TransferError;

/// The former name of [`Fault`].
#[deprecated(note = "renamed to `Fault`")]
pub type Law = Fault;

macro_rules! renamed {
    ($type:ty: $($old:ident => $new:ident, $note:literal;)*) => {
        impl $type {
            $(
                #[doc = concat!("The former name of [`Self::", stringify!($new), "`].")]
                #[deprecated(note = $note)]
                pub const $old: Self = Self::$new;
            )*
        }
    };
}

renamed! { Fault:
    OneLeaderPerTerm => TwoLeaders, "renamed to `TwoLeaders`";
    CommittedIsForEver => CommittedEntryReplaced, "renamed to `CommittedEntryReplaced`";
    LeaderAppendOnly => SentEntryReplaced, "renamed to `SentEntryReplaced`";
    MatchWithinLeaderLog => UnknownEntryAcknowledged, "renamed to `UnknownEntryAcknowledged`";
    LogIsReadable => UnreadableLog, "renamed to `UnreadableLog`";
}

renamed! { TransferError:
    NobodyElse => NoSuccessor, "renamed to `NoSuccessor`";
}
