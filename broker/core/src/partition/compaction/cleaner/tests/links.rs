//! Partitions whose records come from a link.

use super::*;
use crate::link::{CheckedCopy, CopyStep, EpochEnd, Fetched, LinkState, LinkStop};
use crate::partition::{Answer, BatchRefusal, Keep};
use crate::record::{BatchHeader, LeaderEpoch, Visibility};

const FAR: i64 = 5_000_000_000;

impl Replica {
    fn link(&self) -> LinkState {
        self.state.link().unwrap_or_default()
    }

    /// The next step, with batches of producer 7 such as `a=1 b=2` at these offsets.
    fn step(&self, batches: &[(i64, &str)]) -> Bytes {
        let batch = |(base_offset, text): &(i64, &str)| {
            let records: Vec<Keyed> = text.split_whitespace().map(|it| self.record(it)).collect();
            let sample =
                Sample { base_offset: *base_offset, epoch: 50, producer: (7, 0, 0), ..Sample::default() };
            sample::keyed(&sample, &records)
        };
        let chunk: Vec<Bytes> = batches.iter().map(batch).collect();
        let to = Batches::new(chunk.concat().into()).last().unwrap().unwrap().end_offset();
        CopyStep { to, ..self.idle(self.now) }.encode(&chunk)
    }

    fn idle(&self, now: i64) -> CopyStep {
        CopyStep { caught_up_ms: Some(now), stop: None, ..self.link().stopping(LinkStop::Denied) }
    }

    fn copy(&mut self, batches: &[(i64, &str)]) {
        assert!(self.takes(self.step(batches)));
    }

    fn takes(&mut self, step: Bytes) -> bool {
        CheckedCopy::parse(step.clone()).unwrap();
        match Answer::from_bytes(&self.propose(step)).unwrap() {
            Answer::Appended { .. } => true,
            answer => {
                assert_eq!(answer, Answer::Refused(BatchRefusal::StaleCopy));
                false
            }
        }
    }

    fn skip_to(&mut self, start: i64) {
        assert!(self.takes(self.link().out_of_range(Offset::new(start), self.now).encode(&[])));
    }
}

#[test]
fn a_read_of_any_size_from_any_offset_gets_the_next_records_with_our_epoch() {
    let mut replica = Replica::new();
    replica.copy(&[(2, "a=1 b=1"), (7, "c=1")]);
    assert!(replica.takes(replica.idle(5).encode(&[])));
    replica.copy(&[(10, "d=1"), (11, "e=1")]);
    replica.write("f=1");
    replica.fail_over();
    for (from, bytes) in (0..13).flat_map(|from| [1, 150, 1 << 20].map(|bytes| (from, bytes))) {
        let found: Vec<i64> =
            replica.records_from(Offset::new(from), bytes).iter().map(|it| it.offset.as_i64()).collect();
        assert_eq!(found, [2, 3, 7, 10, 11, 12].into_iter().filter(|it| *it >= from).collect::<Vec<_>>());
    }
    let batches = replica.read(Offset::ZERO, 1 << 20).unwrap();
    assert!(batches.iter().all(|batch| BatchHeader::parse(batch).unwrap().leader_epoch == 1));
}

#[test]
fn a_source_may_start_anywhere_and_its_retention_may_overtake_the_link() {
    let mut replica = Replica::new();
    replica.skip_to(FAR);
    replica.copy(&[(FAR, "a=1"), (2 * FAR, "b=1")]);
    assert_eq!((replica.text(), replica.link().missed), (format!("{FAR}:a=1 {}:b=1", 2 * FAR), 0));
    replica.skip_to(2 * FAR + 11);
    replica.fail_over();
    replica.copy(&[(2 * FAR + 11, "c=1 d=1")]);
    assert!(replica.takes(CopyStep { start: Offset::new(2 * FAR + 12), ..replica.idle(5) }.encode(&[])));
    assert_eq!((replica.text(), replica.link().missed), (format!("{}:d=1", 2 * FAR + 12), 10));
    assert_eq!(replica.log.len(), 2);
}

#[test]
fn a_step_that_is_repeated_or_follows_a_producer_or_a_divergence_changes_nothing() {
    let mut replica = Replica::new();
    let first = replica.step(&[(0, "a=1")]);
    assert!(replica.takes(first.clone()) && !replica.takes(first));
    let (late, mut diverged) = (replica.step(&[(1, "b=1")]), Replica::new());
    replica.write("c=1");
    let end = replica.view().high_watermark;
    assert!(
        !replica.takes(late)
            && !replica.takes(CopyStep { from: end, to: end, ..replica.idle(5) }.encode(&[]))
    );
    assert_eq!(replica.text(), "0:a=1 1:c=1");

    assert!(diverged.takes(diverged.link().stopping(LinkStop::Diverged { from: Offset::ZERO }).encode(&[])));
    diverged.fail_over();
    assert!(!diverged.takes(diverged.step(&[(0, "a=1")])));
}

#[test]
fn a_new_producer_may_have_the_id_of_a_copied_one() {
    let mut replica = Replica::new();
    replica.copy(&[(0, "a=1")]);
    replica.propose(sample::keyed(
        &Sample { producer: (7, 0, 0), ..Sample::default() },
        &[replica.record("b=1")],
    ));
    assert_eq!(replica.text(), "0:a=1 1:b=1");
}

#[test]
fn the_cleaner_passes_over_the_gaps_of_steps() {
    let mut replica = Replica::new();
    replica.copy(&[(2, "a=1 b=1"), (7, "a=2"), (9, "c=1")]);
    let pass = replica.begin().unwrap();
    assert_eq!(replica.finish(pass), Ok(Ending::Finished));
    replica.copy(&[(20, "b=2")]);
    replica.write("c=2");
    let pass = replica.begin().unwrap();
    assert_eq!(
        (replica.finish(pass), replica.text()),
        (Ok(Ending::Finished), "7:a=2 20:b=2 21:c=2".to_owned())
    );
}

#[test]
fn the_largest_timestamp_names_its_batch_within_a_step() {
    let mut replica = Replica::new();
    let batch = |base_offset, time| {
        sample::batch(&Sample { base_offset, timestamps: vec![time], ..Sample::default() })
    };
    let step = CopyStep { to: Offset::new(9), ..replica.idle(5) };
    assert!(replica.takes(step.encode(&[batch(1, 10), batch(4, 30), batch(8, 20)])));
    assert_eq!(replica.state.latest(), Some(Offset::new(4)));
}

#[test]
fn an_idle_link_needs_an_entry_only_once_an_hour() {
    let mut replica = Replica::new();
    let now = replica.now;
    assert!(!replica.state.hear(&replica.idle(now)));
    replica.copy(&[(0, "a=1")]);
    assert!(replica.state.hear(&replica.idle(now + 3_599_999)));
    assert_eq!(replica.link().caught_up_ms, Some(now + 3_599_999));
    assert!(!replica.state.hear(&replica.idle(now + 3_600_000)));
    assert!(!replica.state.hear(&replica.link().stopping(LinkStop::Denied)));
}

#[test]
fn a_client_can_send_no_other_step_and_no_chunk_that_contradicts_its_offsets() {
    let (replica, to) = (Replica::new(), Offset::new(3));
    let keep = Keep { pass: 1, from: to, to, time_ms: 0, source_bytes: 0, tombstone_bytes: 0 };
    assert!(!CheckedCopy::is_step(&keep.encode(&[])));
    let (step, batch) = (CopyStep { to, ..replica.idle(5) }, sample::batch(&Sample::default()));
    let mut damaged = batch.to_vec();
    *damaged.last_mut().unwrap() ^= 1;
    let invalid = [
        step.encode(&[]),
        step.encode(&[damaged.into()]),
        step.encode(&[batch.clone(), batch.clone()]),
        CopyStep { to: to.plus(1), ..step }.encode(std::slice::from_ref(&batch)),
        CopyStep { from: Offset::new(1), ..step }.encode(&[batch]),
    ];
    assert!(invalid.into_iter().all(|step| CheckedCopy::parse(step).is_err()));
}

#[test]
fn a_source_that_has_other_records_at_the_same_offsets_stops_the_link() {
    let (batch, end) = (sample::batch(&Sample::default()), Offset::new(3));
    let state =
        LinkState { end, source_crc: Some(BatchHeader::parse(&batch).unwrap().crc), ..LinkState::default() };
    let other = sample::batch(&Sample { value: b"other".to_vec(), ..Sample::default() });
    assert_eq!(state.has_last_batch(batch.clone()), Some(true));
    assert_eq!(state.has_last_batch(batch.slice(..70)), None);
    assert_eq!(state.has_last_batch(other), Some(false));

    let state = LinkState { source_epoch: LeaderEpoch::from_wire(5), ..state };
    let check = |epoch, end| {
        let epoch = LeaderEpoch::from_wire(epoch).unwrap();
        state.check_epoch(Some(EpochEnd { epoch, end: Offset::new(end) }))
    };
    assert_eq!(check(5, 3), Ok(()));
    assert_eq!(check(5, 2), Err(LinkStop::Diverged { from: Offset::new(2) }));
    assert_eq!(check(4, 9), Err(LinkStop::Diverged { from: Offset::new(2) }));
    assert_eq!(state.check_epoch(None), Err(LinkStop::SourceBehind));
}

#[test]
fn a_batch_that_a_cleaner_may_have_rewritten_is_not_compared() {
    let fetched = |batches: Bytes| Fetched {
        batches,
        visibility: Visibility::new([]),
        log_start: Offset::ZERO,
        last_stable: Offset::new(3),
        high_watermark: Offset::new(3),
        asked_ms: 0,
    };
    let after = |state: LinkState, batches, retention| {
        state.after(&state.copying(fetched(batches), retention, &mut Default::default()).0)
    };
    let plain = after(LinkState::default(), sample::batch(&Sample::default()), None);
    assert!(plain.can_check_last_batch(None) && !plain.can_check_last_batch(Some(1)));
    let once_compacted = after(after(plain, Bytes::new(), Some(1)), Bytes::new(), None);
    assert!(!once_compacted.can_check_last_batch(None));
}
