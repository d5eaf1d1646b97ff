//! Tests of the command line, with the real program.
//!
//! A debug build is slow, so these search for about one mutant for each invariant. `sim mutants` searches for all.

use std::process::Command;

/// Exit code and standard output.
fn sim(arguments: &[&str]) -> (Option<i32>, String) {
    let run = Command::new(env!("CARGO_BIN_EXE_sim")).args(arguments).output().expect("the binary runs");
    (run.status.code(), String::from_utf8_lossy(&run.stdout).into_owned())
}

/// Each search begins at a seed that has found its mutant, and so usually ends at once.
#[track_caller]
fn assert_found(base: u64, mutants: &[(&str, u64, &str)]) {
    for (mutant, first, invariant) in mutants {
        let seeds = format!("{}..{}", base + first, base + first + 100);
        let (code, out) = sim(&["swarm", "--seeds", &seeds, "--mutant", mutant]);
        assert!(code == Some(1) && out.contains(invariant), "{mutant}: {out}");
    }
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn a_swarm_without_a_bug_breaks_no_invariant() {
    let (code, out) = sim(&["swarm", "--seeds", "0..12"]);
    assert_eq!(code, Some(0), "{out}");
    let (code, out) = sim(&["swarm", "--seeds", "0..5", "--nodes", "5", "--json"]);
    assert_eq!(code, Some(0), "{out}");
    assert!(out.contains("\"breach\":null"), "{out}");
}

#[test]
fn a_vote_before_its_fsync_and_an_acknowledgement_before_its_fsync_are_found() {
    for mutant in ["m03", "m06"] {
        let (code, out) = sim(&["swarm", "--seeds", "0..25", "--mutant", mutant]);
        assert_eq!(code, Some(1), "{out}");
        assert!(out.contains("L4") && out.contains(&format!("--mutant {mutant} --trace")), "{out}");
    }
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn wrong_snapshots_are_found() {
    assert_found(0, &[("m91", 1, "L11"), ("m92", 1, "L11"), ("m93", 1, "L11"), ("m97", 1, "R5")]);
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn a_mistake_of_managers_that_move_partitions_is_found() {
    let (code, out) = sim(&["swarm", "--seeds", "0..25", "--mutant", "m107"]);
    assert!(code == Some(1) && out.contains("V11"), "{out}");
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn mistakes_of_applications_are_found() {
    assert_found(
        0,
        &[
            ("m35", 1, "X7"),
            ("m36", 3, "X8"),
            ("m38", 3, "X8"),
            ("m39", 3, "X8"),
            ("m94", 0, "X5"),
            ("m95", 1, "R5"),
            ("m96", 3, "X6"),
            ("m98", 3, "X6"),
            ("m109", 0, "R5"),
            ("m110", 4, "S1"),
        ],
    );
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn mistakes_with_closed_clusters_and_copied_acls_are_found() {
    assert_found(0, &[("m335", 3, "X85"), ("m336", 3, "X86")]);
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn mistakes_of_the_cleaner_are_found() {
    assert_found(0, &[("m111", 1, "X10"), ("m116", 1, "X11"), ("m118", 1, "R5")]);
}

/// The first seed from which on all have transactions.
const TRANSACTIONS: u64 = 1_000_000_000_000;

#[test]
#[ignore = "slow: .ci/run runs it"]
fn a_history_with_transactions_breaks_no_invariant_and_repeats() {
    let run = || sim(&["run", "--seed", &TRANSACTIONS.to_string(), "--trace"]);
    let (code, out) = run();
    assert_eq!(code, Some(0), "{:?}", out.lines().rev().take(5).collect::<Vec<_>>());
    assert!(out.lines().any(|line| line.contains(" mark ") && line.contains("commit: true")));
    assert!(out == run().1, "the two runs differ");
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn mistakes_in_transactions_are_found() {
    assert_found(
        TRANSACTIONS,
        &[("m122", 4, "X12"), ("m132", 0, "X13"), ("m139", 0, "X14"), ("m125", 5, "X15"), ("m140", 0, "X10")],
    );
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn mistakes_in_cuts_are_found() {
    assert_found(
        TRANSACTIONS,
        &[("m340", 0, "X80"), ("m341", 6, "X82"), ("m345", 0, "X80"), ("m346", 0, "X80")],
    );
    assert_found(TRANSACTIONS, &[("m342", 0, "X82"), ("m343", 0, "X80"), ("m344", 18, "X80")]);
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn a_promoted_standby_ends_at_one_cut_unless_it_has_a_mistake() {
    let (code, out) = sim(&["swarm", "--seeds", "0..4", "--workload", "links"]);
    assert_eq!(code, Some(0), "{out}");
    assert_found(0, &[("m348", 0, "X83"), ("m349", 0, "X83"), ("m350", 0, "X83"), ("m351", 0, "X84")]);
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn groups_of_the_consumer_protocol_break_no_invariant_unless_they_have_a_mistake() {
    let (code, out) = sim(&["swarm", "--seeds", "848000000000..848000000005"]);
    assert_eq!(code, Some(0), "{out}");
    assert_found(
        848_000_000_000,
        &[("m144", 6, "X16"), ("m145", 1, "X16"), ("m146", 7, "X9"), ("m171", 0, "X21")],
    );
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn share_groups_break_no_invariant_unless_they_have_a_mistake() {
    let (code, out) = sim(&["swarm", "--seeds", "932000000000..932000000004"]);
    assert_eq!(code, Some(0), "{out}");
    assert_found(
        932_000_000_000,
        &[("m150", 0, "X17"), ("m156", 3, "X18"), ("m155", 0, "X19"), ("m151", 0, "X20")],
    );
    assert_found(0, &[("m215", 3, "X34")]);
    assert_found(0, &[("m227", 0, "X39"), ("m230", 0, "X40"), ("m233", 1, "X41")]);
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn mistakes_with_changing_topics_are_found() {
    assert_found(0, &[("m320", 3, "X74"), ("m321", 3, "X74")]);
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn mistakes_with_redrives_are_found() {
    assert_found(932_000_000_000, &[("m178", 0, "X65"), ("m179", 0, "X65"), ("m385", 0, "X50")]);
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn mistakes_with_schedules_turns_holds_and_replacements_are_found() {
    assert_found(
        932_000_000_000,
        &[("m241", 3, "X47"), ("m242", 7, "X48"), ("m243", 6, "X49"), ("m245", 2, "X50"), ("m246", 1, "X41")],
    );
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn a_retention_that_deletes_unfinished_jobs_is_found() {
    assert_found(932_000_000_000, &[("m165", 0, "X57"), ("m166", 0, "X57"), ("m167", 9, "X57")]);
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn mistakes_with_deadlines_deletes_and_unlimited_deliveries_are_found() {
    assert_found(
        932_000_000_000,
        &[("m247", 0, "X51"), ("m248", 0, "X51"), ("m250", 0, "X52"), ("m252", 0, "X53")],
    );
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn mistakes_with_failing_jobs_and_locks_are_found() {
    assert_found(
        932_000_000_000,
        &[("m163", 0, "X60"), ("m164", 0, "X61"), ("m173", 54, "X62"), ("m174", 0, "X63")],
    );
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn mistakes_with_followers_rates_and_running_jobs_are_found() {
    assert_found(932_000_000_000, &[("m360", 12, "X66"), ("m361", 0, "X66"), ("m362", 0, "X39")]);
    assert_found(932_000_000_000, &[("m363", 0, "X67"), ("m364", 0, "X68"), ("m365", 0, "X68")]);
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn automatic_actions_leave_no_client_worse_off() {
    // A hanging disk, and skewed traffic. A seed without these actions would prove nothing.
    for (seed, action) in [("2", "HangingDisk"), ("11", "(Traffic)")] {
        let (code, out) = sim(&["run", "--seed", seed, "--workload", "leaders", "--trace"]);
        assert!(code == Some(0) && out.contains(action) && out.contains("transfer"), "{out}");
    }
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn mistakes_with_demotions_and_handovers_are_found() {
    assert_found(0, &[("m160", 0, "X56"), ("m253", 0, "X54"), ("m254", 0, "X55")]);
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn a_partition_that_believes_the_timestamps_of_its_producers_forgets_them_too_early() {
    let (code, out) = sim(&["swarm", "--seeds", "0..200", "--mutant", "m180"]);
    assert!(code == Some(1) && out.contains("X25"), "{out}");
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn the_same_seed_has_the_same_history() {
    let first = sim(&["run", "--seed", "7"]);
    assert_eq!(first, sim(&["run", "--seed", "7"]));
    let hash = |out: &str| out.lines().last().map(str::to_owned);
    assert!(hash(&first.1).is_some_and(|line| line.starts_with("history ")), "{}", first.1);
    assert_ne!(hash(&first.1), hash(&sim(&["run", "--seed", "8"]).1));
}

#[test]
fn the_option_replaces_the_workload_of_the_seed() {
    let run = |options: &[&str]| {
        let (code, out) = sim(&[&["run", "--seed", "13"], options].concat());
        assert_eq!(code, Some(0), "{out}");
        out
    };

    let by_seed = run(&[]);
    assert_eq!(run(&["--workload", "links"]), by_seed);
    assert_ne!(run(&["--workload", "shares"]), by_seed);
}

#[test]
fn a_swarm_prints_the_command_that_repeats_its_violation() {
    let mutant = "acknowledged-before-the-fsync";
    let (code, out) = sim(&["swarm", "--seeds", "0..25", "--workload", "applications", "--mutant", mutant]);
    assert_eq!(code, Some(1), "{out}");

    let command = out.lines().last().unwrap();
    assert!(command.ends_with("--workload applications --mutant m06 --trace"), "{command}");

    let (code, replay) = sim(&command.split_whitespace().skip(1).collect::<Vec<_>>());
    assert_eq!(code, Some(1), "{replay}");
    assert_eq!(replay.lines().last(), out.lines().find(|line| line.starts_with("history ")));
}

#[test]
fn wrong_words_are_wrong_usage() {
    for (wrong, why) in [
        (&["swarm", "--seeds", "9..3"][..], "use 3..9"),
        (&["swarm", "--seeds", "0..9", "--mutant", "m99"], "unknown mutant m99"),
        (&["swarm", "--seeds", "0..9", "--mutant", "m13"], "use --tier core"),
        (&["swarm", "--tier", "core", "--seeds", "0..9", "--mutant", "m81"], "use --tier full"),
        (&["run", "--seed", "1", "--mutant", "origin-ignored"], "use --tier bucket"),
        (&["run", "--seed", "1", "--workload", "queues"], "possible values: applications"),
        (&["run", "--seed", "1", "--workload", "links", "--tier", "core"], "only the full tier"),
        (&["run", "--seed", "1", "--workload", "buckets", "--tier", "bucket"], "only the full tier"),
        (&["run", "--seed", "1", "--workload", "moves", "--nodes", "2"], "at least 3 hosts"),
        (&["run", "--seed", "1", "--workload", "links", "--mutant", "m150"], "only with --workload shares"),
        (&["swarm", "--seeds", "0..9", "--workload", "links", "--require-marks"], "cannot be used with"),
        (&["swarm", "--seeds", "0..9", "--all"], "add --tier core"),
        (&["run", "--seed", "1", "--trace", "--json"], "cannot be used with"),
        (&["run"], "--seed"),
    ] {
        let run = Command::new(env!("CARGO_BIN_EXE_sim")).args(wrong).output().expect("the binary runs");
        let error = String::from_utf8_lossy(&run.stderr);
        assert_eq!(run.status.code(), Some(2), "{wrong:?}");
        assert!(error.contains(why), "{wrong:?}: {error}");
    }
}

#[test]
fn help_says_what_the_exit_codes_mean() {
    let (code, out) = sim(&["--help"]);
    assert_eq!(code, Some(0));
    assert!(out.contains("Exit codes:") && out.contains("  3  an expected violation did not occur"), "{out}");
}

#[test]
fn a_search_breaks_an_invariant_when_the_core_has_a_bug() {
    for (scope, mutant, invariant) in [
        ("conflict", "m01", "R8 (a leader commits an entry of its own term"),
        ("remnant", "m13", "R5 (all replicas commit and apply the same entries)"),
        ("membership-crash", "m18", "L4 (a replica claims nothing that is not on its disk)"),
    ] {
        let (code, out) = sim(&["check", "--scope", scope, "--mutant", mutant]);
        assert_eq!(code, Some(1), "{out}");
        assert!(out.contains(invariant), "{out}");
    }
}

/// Runs a command whose output has no reader.
fn left_alone(arguments: &[&str]) -> (Option<i32>, String) {
    let (reader, writer) = std::io::pipe().unwrap();
    drop(reader);
    let run = Command::new(env!("CARGO_BIN_EXE_sim")).args(arguments).stdout(writer).output().unwrap();
    (run.status.code(), String::from_utf8_lossy(&run.stderr).into_owned())
}

#[test]
fn a_reader_who_leaves_is_not_an_error_but_gets_no_verdict_either() {
    assert_eq!(left_alone(&["run", "--seed", "1", "--trace"]), (Some(0), String::new()));
    assert_eq!(left_alone(&["swarm", "--seeds", "0..2"]), (Some(4), String::new()));
    assert_eq!(left_alone(&["check", "--scope", "election"]), (Some(4), String::new()));
}

#[test]
#[cfg(target_os = "linux")]
fn output_that_does_not_fit_is_an_error() {
    for words in [&["run", "--seed", "1"][..], &["check", "--scope", "loss"]] {
        let full = std::fs::OpenOptions::new().write(true).open("/dev/full").unwrap();
        let run = Command::new(env!("CARGO_BIN_EXE_sim")).args(words).stdout(full).output().unwrap();
        assert_eq!(run.status.code(), Some(4), "{words:?}");
        assert!(String::from_utf8_lossy(&run.stderr).contains("cannot print"), "{words:?}");
    }
}
