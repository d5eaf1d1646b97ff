//! When a pass is due, and when it is skipped.

use manager_metadata::TopicSettings;

use super::*;
use crate::partition::Seal;

/// Batches of one record with about 1,000 bytes.
fn write_keys(replica: &mut Replica, keys: std::ops::Range<usize>) {
    keys.for_each(|key| replica.write(&format!("{key:04}={}", "x".repeat(1_000))));
}

#[test]
fn by_default_a_pass_waits_for_the_dirty_ratio_and_for_a_size_or_an_age() {
    let mut replica = Replica::new();
    (replica.policy, replica.tuning.dirty_bytes) = (Policy::of(&TopicSettings::default()), 10_000);
    write_keys(&mut replica, 0..9);
    assert!(replica.due().is_none());
    replica.now += 7 * DAY_MS;
    replica.clean();
    write_keys(&mut replica, 0..20);
    replica.clean();
    write_keys(&mut replica, 0..20);
    assert!(replica.due().is_none());
    write_keys(&mut replica, 0..1);
    replica.clean();
}

#[test]
fn a_consumer_that_keeps_up_sees_every_record_however_old_its_timestamp() {
    let mut replica = Replica::new();
    replica.tuning.settle_ms = 5_000;
    replica.write("a=1, a=2");
    assert!(replica.due().is_none());
    replica.now += 5_000;
    replica.write("a=3, a=4");
    replica.clean();
    assert_eq!(replica.text(), "1:a=2 2:a=3 3:a=4");
}

#[test]
fn the_minimum_lag_protects_young_records_and_pins_at_most_one_old_copy() {
    let mut replica = Replica::new();
    replica.policy.min_lag_ms = 10_000;
    let mut passes = Vec::new();
    for second in 0..40 {
        replica.write(&format!("a={second}"));
        replica.commit(Body::Command(Seal { time_ms: replica.now }.to_bytes()));
        passes.extend(replica.try_clean().map(|_| second));
        assert!(replica.records_from(Offset::ZERO, 1 << 20).len() >= (second + 1).min(11));
        replica.now += 1_000;
    }
    assert_eq!(passes, [11, 22, 33]);
}

#[test]
fn the_maximum_lag_overrides_the_ratio_also_after_a_restart_and_for_tombstones() {
    let mut replica = Replica::new();
    write_keys(&mut replica, 0..20);
    replica.clean();
    replica.policy = Policy { max_lag_ms: 60_000, min_dirty_ratio: 0.9, ..EAGER };
    replica.tuning.cheap_bytes = 0;
    replica.write("0000, last=1");
    replica.now += 60_000;
    replica.fail_over();
    assert!(replica.due().is_none());
    replica.now += 1;
    replica.clean();
    replica.now += DAY_MS + 60_000;
    assert!(replica.due().is_none());
    replica.now += 1;
    replica.clean();
    assert!(replica.text().starts_with("1:0001=") && replica.text().ends_with("x 21:last=1"));
}

#[test]
fn a_table_that_only_grows_is_not_copied_and_is_read_again_once_it_has_doubled() {
    let mut replica = Replica::new();
    (replica.tuning.cheap_bytes, replica.policy.max_lag_ms) = (5_000, DAY_MS as u64);
    write_keys(&mut replica, 0..20);
    assert_eq!(replica.try_clean(), Some(Ok(Ending::Skipped { could_remove: false })));
    replica.now += 2 * DAY_MS;
    assert!(replica.due().is_none(), "the maximum lag cannot find more in the same records");
    replica.policy = EAGER;
    write_keys(&mut replica, 19..38);
    assert!(replica.due().is_none());
    write_keys(&mut replica, 38..39);
    assert_eq!(replica.try_clean(), Some(Ok(Ending::Skipped { could_remove: true })));
    replica.policy.max_lag_ms = DAY_MS as u64;
    replica.clean();
    assert_eq!(replica.records_from(Offset::ZERO, 1 << 20).len(), 39);
}

#[test]
fn tombstones_of_keys_that_never_existed_expire() {
    let mut replica = Replica::new();
    replica.tuning.cheap_bytes = 0;
    replica.write("a b c d e f, last=1");
    replica.clean();
    replica.now += 2 * DAY_MS;
    replica.clean();
    assert_eq!(replica.text(), "6:last=1");
}

#[test]
fn with_compact_and_delete_old_keys_expire_from_a_chunk_that_always_has_a_young_one() {
    let mut replica = Replica::new();
    replica.tuning = Tuning { chunk_bytes: 1 << 20, merge_bytes: 1 << 20, ..replica.tuning };
    replica.policy.retention_ms = Some(DAY_MS as u64 * 2);
    replica.write("old=1");
    for (day, left) in [(1, "0:old=1 1:hot=1"), (2, "0:old=1 2:hot=2"), (3, "3:hot=3")] {
        replica.now += DAY_MS;
        replica.write(&format!("hot={day}"));
        replica.clean();
        assert_eq!(replica.text(), left);
    }
    assert_eq!(replica.view().log_start, Offset::new(1));
}
