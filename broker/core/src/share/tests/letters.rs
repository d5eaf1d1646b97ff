//! Records on their way to a dead-letter topic.

use std::collections::BTreeMap;

use manager_metadata::TopicId;
use uuid::Uuid;

use super::*;
use crate::record::builder::{self, NewRecord, Sequence};
use crate::record::{Batches, CheckedBatch, Content, contents};

const WITH_LETTERS: SharePolicy = SharePolicy { has_dead_letters: true, delivery_count_limit: 2, ..POLICY };

fn waiting(bench: &Bench) -> Vec<(i64, Cause)> {
    let all = bench.leader.archiving(100).into_iter().flat_map(|archiving| archiving.records);
    all.map(|(offset, cause)| (offset.as_i64(), cause)).collect()
}

#[test]
fn a_record_waits_for_its_letter_across_leaders_and_retention_while_others_go_on() {
    let mut bench = Bench::new(&[4], WITH_LETTERS);
    bench.acquire(ANN, 2);
    bench.acknowledge_all(ANN, &[(0..1, Reject), (1..2, Release)]).expect("locked");
    assert_eq!(waiting(&bench), [], "a letter is written only once the rejection is committed");
    bench.commit();
    assert_eq!(bench.acquire(ANN, 3), [(1, 1, 2), (2, 3, 1)]);
    bench.settle(ANN, 2..4, Accept);
    bench.pass(LOCK);
    bench.commit();
    let expected = [(0, Cause::Rejected(1)), (1, Cause::Exhausted(2))];
    assert_eq!(waiting(&bench), expected);

    // The leader writes the letters, and dies before its second commit.
    bench.leader.archived(&bench.leader.archiving(100)[0], true);
    bench.view.log_start = Offset::new(4);
    bench.elect();
    assert_eq!(bench.acquire(ANN, 4), []);
    bench.commit();
    assert_eq!(
        (waiting(&bench), bench.progress().lag, bench.progress().archiving),
        (expected.to_vec(), 2, 2)
    );
    bench.leader.archived(&bench.leader.archiving(100)[0], true);
    let late = Acknowledgements {
        owner: ANN,
        leased_in: Some(epoch(1)),
        ranges: vec![(offsets(1..2), Accept)],
        remarks: Remarks::default(),
    };
    assert_eq!(bench.leader.acknowledge(bench.moment(), bench.of, &late), lost(1));
    let settle = bench.leader.next_settle().expect("a command");
    bench.apply(&settle);
    bench.commit();
    assert_eq!((bench.start(), bench.progress().dead_lettered, waiting(&bench)), (4, 2, vec![]));
}

#[test]
fn too_many_ranges_without_letters_stop_the_deliveries() {
    let end = 2 * ARCHIVING_RANGES_MAX as i64;
    let mut bench = Bench::new(&[end + 1], SharePolicy { max_record_locks: 10_000, ..WITH_LETTERS });
    bench.acquire(ANN, end as u64);
    let alternating: Vec<_> =
        (0..end).map(|at| (at..at + 1, if at % 2 == 0 { Reject } else { Accept })).collect();
    bench.acknowledge_all(ANN, &alternating).expect("locked");
    bench.commit();
    assert_eq!(bench.acquire(ANN, 1), []);
    bench.leader.archived(&bench.leader.archiving(1)[0], true);
    assert_eq!(bench.acquire(ANN, 1), [(end, end, 1)]);
}

#[test]
fn letters_have_kafkas_headers_and_a_copy_if_that_fits() {
    let original = |offset, bytes| {
        let (offset, value) = (Offset::new(offset), Some(vec![7; bytes].into()));
        (offset, Content { offset, timestamp_ms: 0, key: Some("key".into()), value, headers: Bytes::new() })
    };
    let originals = BTreeMap::from([original(5, 10), original(6, 5_000), original(8, 1_900)]);
    let records = [5, 6, 7, 8].map(|at| (Offset::new(at), Cause::Exhausted(3))).to_vec();
    let mut archiving =
        Archiving { of: Subscription { group: 7, reset: 1 }, records, first_deliveries: [].into() };
    let letters = DeadLetters {
        group: "workers",
        topic: "jobs",
        topic_id: TopicId::new(Uuid::max()),
        partition: 2,
        max_bytes: 2_500,
        max_single_bytes: 2_500,
    };
    let bytes = letters.encode(&mut archiving, Some(originals));
    CheckedBatch::parse(bytes.clone(), 2_500).expect("the topic takes it");
    let job = builder::encode(Sequence { producer: -1, epoch: -1, first: -1 }, &[NewRecord::of("job")]);
    let may_use_reserve = [&bytes[..], &job, &bytes[..70], b""].map(crate::share::has_dead_letters);
    assert_eq!(may_use_reserve, [true, false, false, false]);
    let batch = Batches::new(bytes).next().expect("one").expect("whole");
    let read: Vec<_> = contents(&batch, 0).expect("plain").map(|record| record.expect("a record")).collect();
    let sizes: Vec<_> = read.iter().map(|record| record.value.as_ref().map(Bytes::len)).collect();
    assert_eq!((sizes, archiving.records.len()), (vec![Some(10), None, None], 3));
    let text = |bytes| String::from_utf8_lossy(bytes);
    let omitted =
        read.iter().map(|record| record.headers().find(|(name, _)| *name == b"__dlq.errors.copy.omitted"));
    assert_eq!(
        omitted.map(|header| header.and_then(|(_, why)| why).map(text)).collect::<Vec<_>>(),
        [
            None,
            Some("Key and value have 5003 bytes, too many for max.message.bytes of this topic.".into()),
            Some("The record is deleted, or its batch is too large to decompress.".into()),
        ]
    );
    let headers =
        read[0].headers().map(|(name, value)| format!("{}={}", text(name), text(value.unwrap_or_default())));
    assert_eq!(
        headers.collect::<Vec<_>>(),
        [
            "__dlq.errors.topic=jobs",
            "__dlq.errors.partition=2",
            "__dlq.errors.offset=5",
            "__dlq.errors.group=workers",
            "__dlq.errors.delivery.count=3",
            "__dlq.errors.message=Offset delivery count exceeded the threshold.",
            "__dlq.errors.topic.id=ffffffff-ffff-ffff-ffff-ffffffffffff",
            "__dlq.errors.identity=jobs:2:5:0:7c97d4c6",
        ]
    );
}

#[test]
fn a_letter_keeps_the_headers_of_its_job_if_they_fit_and_carries_the_reason() {
    let read =
        |bytes| contents(&Batches::new(bytes).next().unwrap().unwrap(), 0).unwrap().next().unwrap().unwrap();
    let letter = |trace_bytes: usize| {
        let headers = [("trace", vec![b'x'; trace_bytes]), ("__dlq.errors.topic", b"earlier".to_vec())];
        let job = NewRecord {
            headers: headers.map(|(name, value)| (name.to_owned(), Some(value))).into(),
            timestamp_ms: Some(0),
            ..NewRecord::of("job")
        };
        let job = read(builder::encode(Sequence { producer: -1, epoch: -1, first: -1 }, &[job]));
        let records = vec![(Offset::ZERO, Cause::Explained(1, "no such file".to_owned()))];
        let mut archiving =
            Archiving { of: Subscription { group: 7, reset: 1 }, records, first_deliveries: [].into() };
        let letters = DeadLetters {
            group: "workers",
            topic: "jobs",
            topic_id: TopicId::new(Uuid::max()),
            partition: 2,
            max_bytes: 1_000,
            max_single_bytes: 1_000,
        };
        let letter = read(letters.encode(&mut archiving, Some([(Offset::ZERO, job)].into())));
        assert_eq!(letter.value, Some("job".into()));
        let text = String::from_utf8_lossy;
        letter
            .headers()
            .map(|(name, value)| format!("{}={}", text(name), text(value.unwrap())))
            .collect::<Vec<_>>()
    };
    let (small, large) = (letter(1), letter(900));
    assert_eq!(
        [&small[0], &small[1], &small[8]],
        ["trace=x", "__dlq.errors.topic=jobs", "__dlq.errors.reason=no such file"]
    );
    assert_eq!(large[..10], small[1..]);
    assert!(large[10].starts_with("__dlq.errors.copy.omitted=The headers have"), "{large:?}");
}

#[test]
fn the_largest_message_keeps_its_parts_and_its_deliveries_along_a_chain_of_queues() {
    let stored = |batch: Bytes| {
        let batch = Batches::new(batch).next().expect("one").expect("whole");
        contents(&batch, 0).expect("plain").next().expect("one").expect("a record")
    };
    let fail_in = |topic, job: Content, deliveries| {
        let records = vec![(job.offset, Cause::Exhausted(deliveries))];
        let mut archiving =
            Archiving { of: Subscription { group: 7, reset: 1 }, records, first_deliveries: [].into() };
        let topic_id = TopicId::new(Uuid::max());
        let letters = DeadLetters {
            group: topic,
            topic,
            topic_id,
            partition: 0,
            max_bytes: 1 << 20,
            max_single_bytes: (1 << 20) + 4_096,
        };
        stored(letters.encode(&mut archiving, Some([(job.offset, job)].into())))
    };

    let headers = ["__sqs.id", "colour"].map(|name| (name.to_owned(), Some(b"value".to_vec()))).to_vec();
    let message = NewRecord { key: Some("group".into()), headers, ..NewRecord::of(vec![7; 1 << 20]) };
    let message = stored(builder::encode(Sequence { producer: -1, epoch: -1, first: -1 }, &[message]));
    assert_eq!(LetterOrigin::of(message.headers()), None);

    let mut job = message.clone();
    for (topic, attempts, deliveries) in [("first", 3, 3), ("second", 2, 5), ("third", 1, 6)] {
        job = fail_in(topic, job, attempts);

        assert_eq!(
            LetterOrigin::of(job.headers()),
            Some(LetterOrigin { topic, deliveries, first_delivery_ms: None })
        );
        assert!(job.key == message.key && job.value == message.value);
        assert!(job.headers().take(2).eq(message.headers()));
    }
}

#[test]
fn a_reset_waits_for_the_letter_of_a_rejection_and_refuses_later_rejections() {
    let mut bench = Bench::new(&[2], WITH_LETTERS);
    let Subscription { group, reset } = bench.of;
    bench.acquire(ANN, 2);
    assert!(bench.leader.retire(group, ..reset), "the current state is not affected");
    bench.acknowledge(ANN, 0..1, Reject).expect("locked");

    assert!(!bench.leader.retire(group, ..=reset), "the rejection is not committed yet");
    assert_eq!(bench.acknowledge(ANN, 1..2, Reject), lost(1));
    bench.commit();
    assert!(!bench.leader.retire(group, ..=reset), "the letter is not written yet");

    bench.leader.archived(&bench.leader.archiving(100)[0], true);
    assert!(bench.leader.retire(group, ..=reset));

    bench.of.reset += 1;
    bench.leader.begin(bench.of, Offset::ZERO, WITH_LETTERS);
    bench.commit();
    assert_eq!(bench.acquire(BOB, 2), [(0, 1, 1)]);
    bench.settle(BOB, 0..2, Accept);
}

/// Repeats an acceptance with a receipt from the first leader.
fn accept_late(bench: &mut Bench, offset: i64) -> Result<(), ShareError> {
    let ranges = vec![(offsets(offset..offset + 1), Accept)];
    let late =
        Acknowledgements { owner: ANN, leased_in: Some(epoch(1)), ranges, remarks: Remarks::default() };
    bench.leader.acknowledge(bench.moment(), bench.of, &late).map(drop)
}

#[test]
fn a_new_leader_confirms_a_late_acceptance_only_of_an_accepted_record() {
    let mut bench = Bench::new(&[4], WITH_LETTERS);
    bench.acquire(ANN, 4);
    bench.acknowledge_all(ANN, &[(0..1, Accept), (1..2, Reject), (2..4, Release)]).expect("locked");
    bench.commit();
    bench.leader.archived(&bench.leader.archiving(100)[0], true);
    bench.leader.cancel(bench.of, Offset::new(2)).expect("waiting");
    bench.commit();

    bench.fail_over();
    bench.acquire(BOB, 1);
    bench.settle(BOB, 3..4, Reject);
    bench.leader.archived(&bench.leader.archiving(100)[0], true);
    bench.commit();
    bench.leader.rest();
    bench.leader.rest();

    assert_eq!(accept_late(&mut bench, 0), Ok(()));
    for offset in 1..4 {
        assert_eq!(accept_late(&mut bench, offset), lost(offset).map(drop));
    }

    bench.elect();
    for offset in 0..4 {
        assert_eq!(accept_late(&mut bench, offset), lost(offset).map(drop), "a snapshot has no endings");
    }
}

#[test]
fn no_number_of_dead_letters_makes_an_old_one_pass_for_accepted() {
    let end = 6 * crate::share::recently_accepted::RANGES_MAX as i64;
    let mut bench = Bench::new(&[end], SharePolicy { max_record_locks: 10_000, ..WITH_LETTERS });
    bench.acquire(ANN, end as u64);
    let alternating: Vec<_> =
        (0..end).map(|at| (at..at + 1, if at % 2 == 0 { Reject } else { Accept })).collect();
    bench.acknowledge_all(ANN, &alternating).expect("locked");
    bench.commit();
    bench.leader.archived(&bench.leader.archiving(10_000)[0], true);
    bench.commit();

    bench.fail_over();
    let confirmed: Vec<_> = (0..end).filter(|offset| accept_late(&mut bench, *offset).is_ok()).collect();
    assert_eq!(confirmed, Vec::from_iter((end / 3 + 1..end).step_by(2)), "the last two generations");
}
