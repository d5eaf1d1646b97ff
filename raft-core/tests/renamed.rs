//! Programs written against `29af033` keep their names, as values and in patterns.

#![allow(deprecated)]

use raft_core::{Fault, Law, TransferError};

#[test]
fn each_old_name_means_its_new_one() {
    let position = |law: Law| match law {
        Law::OneLeaderPerTerm => 0,
        Law::CommittedIsForEver => 1,
        Law::LeaderAppendOnly => 2,
        Law::MatchWithinLeaderLog => 3,
        Law::HostContract => 4,
        Law::LogIsReadable => 5,
        _ => 6,
    };
    let faults = [
        Fault::TwoLeaders,
        Fault::CommittedEntryReplaced,
        Fault::SentEntryReplaced,
        Fault::UnknownEntryAcknowledged,
        Fault::HostContract,
        Fault::UnreadableLog,
        Fault::ApplyFailed,
    ];
    assert_eq!(faults.map(position), [0, 1, 2, 3, 4, 5, 6]);
    assert!(matches!(TransferError::NoSuccessor, TransferError::NobodyElse));
}
