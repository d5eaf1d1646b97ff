//! The conformance suite passes correct hosts, and finds each planted mistake under the right rule.

use proptest::prelude::*;
use raft_core::conformance::{self, Failure, Origin, Rule, Step};

use crate::hosts::bare::{BareHost, MISTAKE, Mistake};
use crate::hosts::database::{self, DatabaseHost};
use crate::hosts::file::FileHost;
use crate::hosts::keyed::{self, KeyedHost};
use crate::hosts::memory::MemoryHost;

const MISTAKES: [(Mistake, Rule); 12] = [
    (Mistake::SendsPresentState, Rule::SnapshotState),
    (Mistake::TakesPayloadsByPosition, Rule::ApplyCommitted),
    (Mistake::ServesReadsEarly, Rule::LinearizableReads),
    (Mistake::IgnoresTheTermOfProposals, Rule::AnswerProposals),
    (Mistake::KeepsItsDiskId, Rule::NewDiskId),
    (Mistake::DoesNotWriteCuts, Rule::RestoreLog),
    (Mistake::DoesNotRestoreMemberships, Rule::RestoreMemberships),
    (Mistake::DoesNotFillInMemberships, Rule::ReceiveMemberships),
    (Mistake::ReportsBeforeSync, Rule::SyncBeforeReport),
    (Mistake::ForgetsItsVote, Rule::RestoreVote),
    (Mistake::NeverOffersSnapshots, Rule::Progress),
    (Mistake::PanicsAtSnapshots, Rule::NoPanic),
];

const DURABLE_MISTAKES: [(keyed::Mistake, Rule); 9] = [
    (keyed::Mistake::UsesDecimalKeys, Rule::Reopen),
    (keyed::Mistake::UsesLittleEndianKeys, Rule::Reopen),
    (keyed::Mistake::StoresLengthsIn16Bits, Rule::Reopen),
    (keyed::Mistake::DoesNotSyncVotes, Rule::RestoreVote),
    (keyed::Mistake::DeletesBeforeTheCheckpoint, Rule::Reopen),
    (keyed::Mistake::ReportsUnknownAsRefused, Rule::AnswerProposals),
    (keyed::Mistake::ReadsTheLeadersStaleState, Rule::LinearizableReads),
    (keyed::Mistake::FoundsAGroupOnAnEmptyDisk, Rule::RestoreMemberships),
    (keyed::Mistake::SendsOnlyToFounders, Rule::Progress),
];

const DATABASE_MISTAKES: [(database::Mistake, Rule); 9] = [
    (database::Mistake::DoesNotSyncFlushes, Rule::Reopen),
    (database::Mistake::FlushesTheIdSeparately, Rule::ApplyCommitted),
    (database::Mistake::ExportsTheLiveState, Rule::SnapshotState),
    (database::Mistake::KeepsAnUnfinishedImport, Rule::ApplyCommitted),
    (database::Mistake::DeletesTheStateBeforeTheCommit, Rule::ApplyCommitted),
    (database::Mistake::CommitsTheIdSeparately, Rule::ApplyCommitted),
    (database::Mistake::CommitsWithoutTheId, Rule::Reopen),
    (database::Mistake::KeepsItsCache, Rule::SnapshotState),
    (database::Mistake::RunsNoTasks, Rule::Progress),
];

fn with<T>(mistake: Mistake, check: impl FnOnce() -> T) -> T {
    MISTAKE.set(Some(mistake));
    let result = check();
    MISTAKE.set(None);
    result
}

#[test]
fn a_correct_host_of_the_core_passes() -> Result<(), Failure> {
    conformance::check::<BareHost>()
}

#[test]
fn a_correct_host_of_the_durable_replica_passes() -> Result<(), Failure> {
    conformance::check::<MemoryHost>()
}

#[test]
fn the_journal_of_the_example_passes_with_torn_writes() -> Result<(), Failure> {
    conformance::cases().try_for_each(conformance::check_case::<FileHost>)?;
    conformance::check_seed::<FileHost>(0)
}

#[test]
fn a_scripted_case_finds_each_mistake_under_its_rule() {
    for (mistake, rule) in MISTAKES {
        let failure = with(mistake, conformance::check::<BareHost>).expect_err(&format!("{mistake:?}"));
        assert_eq!(failure.rule, rule, "{mistake:?}: {failure}");

        let Origin::Case(name) = failure.origin else { panic!("no case finds {mistake:?}: {failure}") };
        assert!(failure.to_string().contains(&format!("check_case::<YourHost>({name:?})")));
        assert_eq!(with(mistake, || conformance::check_case::<BareHost>(name)), Err(failure));
    }
}

#[test]
fn a_correct_host_on_a_key_value_store_passes() -> Result<(), Failure> {
    conformance::check::<KeyedHost>()
}

#[test]
fn a_host_of_three_fixed_nodes_passes() -> Result<(), Failure> {
    conformance::cases().try_for_each(conformance::check_case::<KeyedHost<false>>)
}

#[test]
fn a_scripted_case_finds_each_mistake_with_a_durable_replica_under_its_rule() {
    for (mistake, rule) in DURABLE_MISTAKES {
        keyed::MISTAKE.set(Some(mistake));
        let result = conformance::check::<KeyedHost>();
        keyed::MISTAKE.set(None);

        let failure = result.expect_err(&format!("{mistake:?}"));
        assert_eq!(failure.rule, rule, "{mistake:?}: {failure}");
        assert!(matches!(failure.origin, Origin::Case(_)), "no case finds {mistake:?}: {failure}");
    }
}

#[test]
fn a_correct_host_of_a_state_on_disk_passes() -> Result<(), Failure> {
    conformance::check::<DatabaseHost>()
}

#[test]
fn a_founder_that_is_added_again_before_its_first_entry_keeps_its_founders() -> Result<(), Failure> {
    let steps = [Step::Isolate(2), Step::Campaign(3), Step::Remove(2), Step::Run(960)];
    conformance::check_steps::<MemoryHost>(&steps)?;
    conformance::check_steps::<DatabaseHost>(&steps)
}

#[test]
fn a_scripted_case_finds_each_mistake_with_a_state_on_disk_under_its_rule() {
    let found = DATABASE_MISTAKES.map(|(mistake, _)| {
        database::MISTAKE.set(Some(mistake));
        let result = conformance::cases().try_for_each(conformance::check_case::<DatabaseHost>);
        database::MISTAKE.set(None);
        (mistake, result.err().map(|failure| failure.rule))
    });
    assert_eq!(found, DATABASE_MISTAKES.map(|(mistake, rule)| (mistake, Some(rule))));
}

#[test]
fn the_glue_of_the_key_value_store_has_at_most_300_lines() {
    let sources = [
        include_str!("../examples/kv_store/store.rs"),
        include_str!("../examples/kv_store/log.rs"),
        include_str!("../examples/kv_store/network.rs"),
        include_str!("../examples/kv_store/host.rs"),
    ];
    let is_code = |line: &&str| !line.trim().is_empty() && !line.trim().starts_with("//");
    let lines = sources.iter().flat_map(|source| source.lines()).filter(is_code).count();
    assert!(lines <= 300, "{lines} lines");
}

#[test]
fn the_guide_shows_the_real_report_and_the_number_of_cases() {
    let guide =
        std::fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/embedding-core.md")).unwrap();
    let failure = with(Mistake::ForgetsItsVote, conformance::check::<BareHost>).unwrap_err();
    assert!(guide.contains(&failure.to_string()), "{failure}");
    assert!(guide.contains(&format!("{} scripted cases", conformance::cases().count())));
}

#[test]
fn a_vote_that_leaves_before_its_fsync_is_found() {
    let check = || conformance::check_case::<BareHost>("crash before a vote is synced");
    let failure = with(Mistake::ReportsBeforeSync, check).unwrap_err();
    assert_eq!(failure.rule, Rule::SyncBeforeReport);
    assert!(failure.detail.contains("sent a message"), "{failure}");
}

#[test]
fn a_random_history_is_shortened_and_can_be_replayed() {
    let mistake = Mistake::IgnoresTheTermOfProposals;
    let failure = with(mistake, || (0..32).try_for_each(conformance::check_seed::<BareHost>)).unwrap_err();
    let Origin::Seed(seed) = failure.origin else { panic!("{failure}") };
    assert!(failure.to_string().contains(&format!("check_seed::<YourHost>({seed})")));
    assert!(failure.steps.len() < 30, "{failure}");

    let replayed = with(mistake, || conformance::check_steps::<BareHost>(&failure.steps)).unwrap_err();
    assert_eq!(replayed.rule, Rule::AnswerProposals);
    assert_eq!(replayed.detail, failure.detail);
}

#[test]
fn the_hosts_of_both_examples_have_at_most_100_lines() {
    for source in
        [include_str!("../examples/checked_host/host.rs"), include_str!("../examples/udp_list/host.rs")]
    {
        assert!(!source.contains("rustfmt::skip"));
        assert!(source.lines().count() <= 100, "{} lines", source.lines().count());
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(16))]

    #[test]
    fn correct_hosts_pass_any_steps(numbers in prop::collection::vec(any::<u32>(), 0..300)) {
        let steps: Vec<Step> = numbers.into_iter().map(Step::from_number).collect();
        conformance::check_steps::<MemoryHost>(&steps)?;
        conformance::check_steps::<DatabaseHost>(&steps)?;
        conformance::check_steps::<BareHost>(&steps)?;
    }
}
