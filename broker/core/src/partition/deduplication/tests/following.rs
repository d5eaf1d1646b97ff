//! Ids that follow their jobs: their states, their lives beyond the window, replacements and copies.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use manager_metadata::groups::{ShareStart, StartAt};

use super::*;
use crate::job_state::JobState;
use crate::link::CopyStep;
use crate::partition::{Command, FollowJobs, FollowedQueue, ReplacementPermit};
use crate::record::{LeaderEpoch, Offset, patch};
use crate::share::{
    Cause, Change, Delay, Ending, Outcome, RecordState, Schedule, Settle, Subscription, Transition,
};

const GROUP: u64 = 7;
const FOLLOW: FollowJobs = FollowJobs { queue: FollowedQueue::Group(GROUP), max_unfinished: 1_000_000 };
const LEVEL_14: DeduplicationPolicy = DeduplicationPolicy { window: POLICY, follow: FOLLOW };
const NOW: Schedule = Schedule { delay: Duration::ZERO, wall_ms: 1_000 };
const AFTER_WINDOW_MS: i64 = 100_000;

fn epoch() -> LeaderEpoch {
    LeaderEpoch::from_term(Term::new(1))
}

fn job_at(id: &str, timestamp_ms: i64) -> NewRecord {
    NewRecord { timestamp_ms: Some(timestamp_ms), ..job(id, "job") }
}

fn replacement(job: &NewRecord) -> Bytes {
    named::unwrap(&named::encode_replacement(std::slice::from_ref(job))).expect("the prefix")
}

fn ids_of(batch: &Bytes) -> BatchIds {
    BatchIds::of(batch).expect("valid ids")
}

impl Log {
    /// A queue whose group has begun, with a job for each letter.
    fn queue(policy: DeduplicationPolicy, letters: &str) -> Self {
        Self::queue_after(&policy.command(0), letters)
    }

    fn queue_after(dating: &Command, letters: &str) -> Self {
        let mut log = Self { machine: PartitionMachine::new(1), last: 0 };
        log.execute(dating);
        log.settle(Transition::Begin(Offset::ZERO));
        for letter in letters.chars() {
            assert!(log.commit(batch(&[job_at(&letter.to_string(), 0)])));
        }
        log
    }

    pub(super) fn execute(&mut self, command: &Command) {
        self.machine.apply(self.next_id(), &Body::Command(command.to_bytes())).expect("a known command");
        self.last += 1;
    }

    fn settle(&mut self, transition: Transition) {
        let change = Change { of: Subscription { group: GROUP, reset: 0 }, transition };
        self.execute(&Command::Settle(Settle { epoch: epoch(), changes: vec![change] }));
    }

    fn end(&mut self, offsets: Range<i64>, outcome: Outcome) {
        self.settle(Transition::Records(Offset::new(offsets.start)..Offset::new(offsets.end), outcome));
    }

    fn first(&self, job: NewRecord) -> Option<named::Repeat> {
        self.machine.state().repeats(&ids_of(&batch(&[job])), Some(NOW)).map(|repeats| repeats.0[0])
    }

    fn state(&self, id: &str) -> Option<JobState> {
        self.first(job_at(id, 0))?.state
    }

    /// The letters that are ids which the partition remembers.
    fn known(&self, letters: &str) -> String {
        letters.chars().filter(|letter| self.first(job_at(&letter.to_string(), 0)).is_some()).collect()
    }

    fn usage(&self) -> (u64, u64) {
        self.machine.state().deduplication_usage(0).map_or((0, 0), |usage| (usage.count, usage.unfinished))
    }

    fn permit(&self, replacement: &Bytes) -> Option<Arc<ReplacementPermit>> {
        self.machine
            .state()
            .permit_replacement(&ids_of(replacement), GROUP, epoch())
            .inspect(|permit| permit.open())
    }

    fn record_state(&self, offset: i64) -> RecordState {
        self.machine.state().ledger(|ledger| ledger.group(GROUP).expect("begun").state(Offset::new(offset)))
    }

    /// Continues with the state from a snapshot.
    fn reload(&mut self) {
        let snapshot = self.snapshot();
        self.machine = PartitionMachine::new(1);
        self.machine.restore(&mut &snapshot[..]).expect("its own format");
        assert_eq!(self.snapshot(), snapshot);
    }

    fn copy(&mut self, batches: &[Bytes]) {
        let link = self.machine.state().link().unwrap_or_default();
        let place = |(batch, offset): (&Bytes, i64)| patch(batch.clone(), Offset::new(offset), epoch());
        let chunk: Vec<_> = batches.iter().zip(link.end.as_i64()..).filter_map(place).collect();

        let step = CopyStep { to: link.end.plus(chunk.len() as u32), ..CopyStep::idle(&link) };
        assert!(self.commit(step.encode(&chunk)));
    }
}

#[test]
fn a_repeat_says_what_has_become_of_the_first_job() {
    let mut log = Log::queue(LEVEL_14, "abcdefg");
    log.commit(batch(&[job_at("h", 5_000)]));
    log.end(0..1, Outcome::Settled);
    log.end(1..2, Outcome::Cancelled);
    log.end(2..3, Outcome::DeadLettered);
    log.end(3..4, Outcome::Expired);
    log.end(4..5, Outcome::Archiving(Cause::Rejected(1)));
    log.end(5..6, Outcome::Delayed(Delay { failures: 1, due_ms: 9_000 }));
    log.reload();

    use JobState::*;
    let expected = [Finished, Cancelled, Failed, Failed, Failed, Scheduled, Waiting, Scheduled];
    assert_eq!(["a", "b", "c", "d", "e", "f", "g", "h"].map(|id| log.state(id)), expected.map(Some));
    let due_ms = |id| log.first(job_at(id, 0)).and_then(|first| first.due_ms);
    assert_eq!(["f", "g", "h"].map(due_ms), [Some(9_000), None, Some(5_000)]);
}

#[test]
fn another_time_is_noticed_unless_both_times_have_passed() {
    let mut log = Log::queue(LEVEL_14, "a");
    log.commit(batch(&[job_at("b", 5_000)]));

    let repeats = [("a", 900), ("a", 5_000), ("b", 5_000), ("b", 5_001), ("b", 0)];
    let differs = repeats.map(|(id, time_ms)| log.first(job_at(id, time_ms)).expect("known").has_other_time);
    assert_eq!(differs, [false, true, false, true, true]);
}

#[test]
fn an_id_outlives_the_window_and_the_count_until_its_job_ends_or_is_deleted() {
    let policy = DeduplicationPolicy { window: DeduplicationWindow { max_count: 2, ..POLICY }, ..LEVEL_14 };
    let mut log = Log::queue(policy, "abcde");
    log.end(1..2, Outcome::Settled);
    log.end(3..4, Outcome::Settled);
    assert_eq!((log.known("abcde").as_str(), log.usage()), ("acde", (4, 2)));

    log.execute(&policy.command(AFTER_WINDOW_MS));
    log.reload();
    assert_eq!((log.known("abcde").as_str(), log.usage()), ("ace", (3, 3)));
    assert!(!log.commit(batch(&[job_at("a", 0)])));

    log.execute(&Command::StartAt(Offset::new(1)));
    log.end(4..5, Outcome::Cancelled);
    assert_eq!((log.known("abcde").as_str(), log.usage()), ("c", (1, 1)));

    let deleted = FollowJobs { queue: FollowedQueue::None, ..FOLLOW };
    log.execute(&DeduplicationPolicy { follow: deleted, ..policy }.command(AFTER_WINDOW_MS));
    assert_eq!(log.usage(), (0, 0));
}

#[test]
fn a_queue_without_workers_forgets_its_oldest_ids_at_the_limit() {
    let policy = DeduplicationPolicy {
        window: DeduplicationWindow { max_count: 1, ..POLICY },
        follow: FollowJobs { max_unfinished: 2, ..FOLLOW },
    };
    let log = Log::queue(policy, "abcde");

    assert_eq!(log.known("abcde"), "cde");
    assert!(log.machine.state().deduplication_usage(0).is_some_and(|usage| usage.is_at_unfinished_limit));
}

#[test]
fn with_a_limit_of_zero_the_id_of_an_unfinished_job_ends_with_its_window() {
    let policy = DeduplicationPolicy { follow: FollowJobs { max_unfinished: 0, ..FOLLOW }, ..LEVEL_14 };
    let mut log = Log::queue(policy, "ab");
    assert!(!log.commit(batch(&[job_at("a", 0)])));
    assert!(log.machine.state().deduplication_usage(0).is_some_and(|usage| !usage.is_at_unfinished_limit));

    log.execute(&policy.command(AFTER_WINDOW_MS));
    assert_eq!((log.known("ab").as_str(), log.usage()), ("", (0, 0)));
    assert!(log.commit(batch(&[job_at("a", 0)])));
}

#[test]
fn a_purge_takes_effect_at_once_and_frees_the_memory_in_steps() {
    let policy = DeduplicationPolicy { window: DeduplicationWindow { max_count: 500, ..POLICY }, ..LEVEL_14 };
    let mut log = Log::queue(policy, "");
    for first in (0..20_000).step_by(500) {
        let jobs: Vec<_> = (first..first + 500).map(|number| job_at(&number.to_string(), 0)).collect();
        log.commit(batch(&jobs));
    }

    log.end(19_998..19_999, Outcome::Settled);
    log.end(1..20_000, Outcome::Cancelled);
    log.reload();
    assert!(log.usage().0 > 10_000);
    let states = ["0", "19000", "19998", "19999"].map(|id| log.state(id));
    assert_eq!(states, [Some(JobState::Waiting), None, Some(JobState::Finished), Some(JobState::Cancelled)]);

    while let Some(command) = log.machine.state().deduplication_expiry(policy, 0) {
        log.execute(&command);
    }
    assert_eq!((log.usage(), log.state("19999")), ((501, 1), Some(JobState::Cancelled)));
}

#[test]
fn a_replacement_cancels_the_earlier_job_and_takes_its_id_in_one_entry() {
    let mut log = Log::queue(LEVEL_14, "ab");
    let new = replacement(&job_at("b", 5_000));
    let permit = log.permit(&new).expect("the only permit");
    assert!(log.permit(&new).is_none());

    let (id, body) = log.append(new.clone()).expect("permitted");
    assert!(permit.is_used());
    assert_eq!(log.record_state(1), RecordState::Available(0));
    log.machine.apply(id, &body).expect("a batch");
    assert!(!log.commit(new.clone()));

    log.reload();
    assert_eq!(log.record_state(1), RecordState::Cancelled);
    assert_eq!(log.first(job_at("b", 5_000)).map(|first| first.offset), Some(2));
}

#[test]
fn one_entry_replaces_several_jobs_and_its_permit_covers_no_part_of_them() {
    let mut log = Log::queue(LEVEL_14, "abc");
    let jobs = ["c", "new", "a"].map(|id| job_at(id, 5_000));
    let new = named::unwrap(&named::encode_replacement(&jobs)).expect("the prefix");
    let permit = log.permit(&new).expect("the only permit");
    assert_eq!(permit.earlier().map(Offset::as_i64).collect::<Vec<_>>(), [2, 0]);
    assert!(log.permit(&replacement(&jobs[2])).is_none());
    assert!(!log.commit(replacement(&jobs[0])));

    assert!(log.commit(new.clone()));
    log.reload();
    let states = [0, 1, 2].map(|offset| log.record_state(offset));
    // The group's start offset has passed the first job.
    assert_eq!(states, [RecordState::Settled, RecordState::Available(0), RecordState::Cancelled]);
    assert_eq!(jobs.map(|job| log.first(job).map(|first| first.offset)), [3, 4, 5].map(Some));
    assert_eq!(log.machine.state().stored_replacements(&ids_of(&new), Some(NOW)), [0, 1, 2]);
}

#[test]
fn a_replacement_is_a_repeat_only_with_the_same_headers_and_while_its_job_keeps_its_time() {
    let to = |address: &str, timestamp_ms| {
        let mut job = job_at("a", timestamp_ms);
        job.headers.push(("to".to_owned(), Some(address.into())));
        replacement(&job)
    };
    let is_repeat =
        |log: &Log, batch| log.machine.state().stored_replacements(&ids_of(&batch), Some(NOW)) == [0];

    let mut log = Log::queue(LEVEL_14, "a");
    let _permit = log.permit(&to("old", 5_000));
    assert!(log.commit(to("old", 5_000)));
    log.reload();

    let batches = [to("old", 5_000), to("new", 5_000), to("old", 6_000)];
    assert_eq!(batches.map(|batch| is_repeat(&log, batch)), [true, false, false]);

    log.end(1..2, Outcome::Delayed(Delay { failures: 0, due_ms: 0 }));
    assert!(!is_repeat(&log, to("old", 5_000)));
}

#[test]
fn a_replacement_needs_an_open_permit_for_the_same_two_jobs() {
    let mut log = Log::queue(LEVEL_14, "a");
    let new = replacement(&job_at("a", 5_000));
    assert!(!log.commit(new.clone()));

    let permit = log.permit(&new).expect("the only permit");
    assert!(!log.commit(replacement(&job_at("a", 6_000))));
    permit.revoke();
    assert!(!log.commit(new) && !permit.is_used());

    let late = replacement(&job_at("b", 5_000));
    let _permit = log.permit(&late).expect("the only permit");
    assert!(log.commit(batch(&[job_at("b", 0)])));
    assert!(!log.commit(late));
}

#[test]
fn a_replacement_leaves_the_dead_letter_of_a_failed_job() {
    let mut log = Log::queue(LEVEL_14, "a");
    log.end(0..1, Outcome::Archiving(Cause::Rejected(1)));
    let new = replacement(&job_at("a", 0));
    let _permit = log.permit(&new);

    assert!(log.commit(new));
    assert_eq!(log.record_state(0), RecordState::Archiving(Cause::Rejected(1)));
    assert_eq!(log.state("a"), Some(JobState::Waiting));
}

/// What a redrive sends for the failed job at an offset.
fn copy_of(id: &str, offset: i64) -> Bytes {
    let mut copy = job_at(id, 0);
    copy.headers.push((named::ORIGINAL_HEADER.to_owned(), Some(offset.to_string().into_bytes())));
    batch(&[copy])
}

#[test]
fn a_redriven_copy_takes_the_id_once_and_is_replaced_like_any_job() {
    for failure in [Outcome::Archiving(Cause::Rejected(1)), Outcome::DeadLettered] {
        let mut log = Log::queue(LEVEL_14, "a");
        assert!(!log.commit(copy_of("a", 0)), "the job may still run");

        log.end(0..1, failure);
        assert!(log.commit(copy_of("a", 0)) && !log.commit(copy_of("a", 0)));
        assert_eq!(log.state("a"), Some(JobState::Waiting));

        let new = replacement(&job_at("a", 5_000));
        let _permit = log.permit(&new);
        assert!(log.commit(new));
        // The ledger forgets a cancellation once its start has passed the job.
        assert!(matches!(log.record_state(1), RecordState::Cancelled | RecordState::Settled));
    }
}

#[test]
fn a_replaced_job_is_not_redriven_even_after_its_replacement_has_ended() {
    let mut log = Log::queue(LEVEL_14, "a");
    log.end(0..1, Outcome::DeadLettered);
    let new = replacement(&job_at("a", 0));
    let _permit = log.permit(&new);

    let (id, body) = log.append(new).expect("permitted");
    assert!(!log.commit(copy_of("a", 0)));
    log.machine.apply(id, &body).expect("a batch");
    assert!(!log.commit(copy_of("a", 0)));

    log.end(1..2, Outcome::DeadLettered);
    assert!(!log.commit(copy_of("a", 0)) && log.commit(copy_of("a", 1)));
}

#[test]
fn a_redrive_that_overtakes_a_replacement_voids_its_permit() {
    let mut log = Log::queue(LEVEL_14, "a");
    log.end(0..1, Outcome::DeadLettered);
    let new = replacement(&job_at("a", 0));
    let _permit = log.permit(&new);

    assert!(log.commit(copy_of("a", 0)) && !log.commit(new));
}

#[tokio::test]
async fn a_captured_state_says_how_the_jobs_with_ids_have_ended() {
    let mut log = Log::queue(LEVEL_14, "abcde");
    log.end(0..2, Outcome::Settled);
    log.end(2..3, Outcome::DeadLettered);
    log.end(4..5, Outcome::Cancelled);

    let chosen = ShareStart { reset: 0, at: StartAt::Earliest };
    let state =
        log.machine.state().capture_queue(GROUP, chosen).expect("begun").encode().await.expect("encoded");
    let expected = serde_json::json!([[0, 2, "finished"], [2, 3, "failed"], [4, 5, "cancelled"]]);
    assert_eq!(serde_json::json!(state)["endings"], expected);
}

#[test]
fn a_job_that_has_ended_in_another_cluster_has_no_state_until_its_ending_arrives() {
    let mut log = Log::queue(LEVEL_14, "abc");
    let ended = |offsets: Range<i64>, ending| {
        Transition::Ended(Offset::new(offsets.start)..Offset::new(offsets.end), ending)
    };
    log.end(0..3, Outcome::Settled);
    log.settle(ended(0..3, Ending::Unknown));
    log.settle(ended(0..1, Ending::Failed));
    log.settle(ended(1..2, Ending::Cancelled));
    log.reload();

    assert_eq!(
        ["a", "b", "c"].map(|id| log.state(id)),
        [Some(JobState::Failed), Some(JobState::Cancelled), None]
    );
}

#[test]
fn a_copy_remembers_ids_only_behind_the_entry_of_level_14() {
    let mut log = Log::new(POLICY);
    log.copy(&[batch(&[job_at("a", 0)])]);

    let awaited = FollowJobs { queue: FollowedQueue::Awaited, ..FOLLOW };
    log.execute(&DeduplicationPolicy { follow: awaited, ..LEVEL_14 }.command(AFTER_WINDOW_MS));
    let [recent, old, unfinished] =
        [("b", AFTER_WINDOW_MS), ("c", 0), ("d", 0)].map(|(id, ms)| job_at(id, ms));
    log.copy(&[
        batch(&[recent]),
        batch(&[old]),
        batch(std::slice::from_ref(&unfinished)),
        replacement(&unfinished),
    ]);
    assert_eq!(log.known("abcd"), "bcd");

    log.execute(&LEVEL_14.command(AFTER_WINDOW_MS));
    log.settle(Transition::Begin(Offset::new(4)));
    assert_eq!(log.known("abcd"), "bd");
    assert_eq!(log.first(unfinished).map(|first| first.offset), Some(4));
}

#[test]
fn an_id_of_level_13_follows_its_job_after_the_upgrade() {
    let of_level_13 = |time_ms| Command::DateIds(DateIds { time_ms, window: POLICY });
    let mut log = Log::queue_after(&of_level_13(0), "ab");
    log.end(0..1, Outcome::Cancelled);
    log.execute(&LEVEL_14.command(0));
    assert_eq!((log.known("ab").as_str(), log.state("a")), ("ab", None));

    log.execute(&of_level_13(AFTER_WINDOW_MS));
    assert_eq!((log.known("ab").as_str(), log.state("b")), ("b", Some(JobState::Waiting)));
}

/// Every later version must read these bytes.
#[test]
fn the_command_and_the_section_of_level_14_keep_their_bytes() {
    let mut log = Log::queue(LEVEL_14, "a");
    log.end(0..1, Outcome::Cancelled);
    let snapshot = log.snapshot();

    let hex = |bytes: &[u8]| bytes.iter().map(|byte| format!("{byte:02x}")).collect::<String>();
    assert_eq!(hex(&LEVEL_14.command(1).to_bytes()), "0b02c0a907a08d060207c0843d");
    assert_eq!(
        hex(&snapshot[snapshot.len() - 48..]),
        "0c2e00c0a907a08d06000207c0843d000001ffcc4e749c37a0bee6c404890ecd7325490122910fd453da000000000102"
    );
}
