//! The link that ships, between two clusters in this process.

use std::fs;
use std::process::{Child, Stdio};

use broker_core::service::group::GroupType;
use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};

use crate::support::{self, Producer, Shell, copy_folder, until};

/// `link run`, until it is dropped.
struct Link(Child);

impl Link {
    fn run(source: &Shell, destination: &Shell) -> Self {
        Self::with_flags(source, destination, "run")
    }

    fn with_flags(source: &Shell, destination: &Shell, words: &str) -> Self {
        let mut command = destination.command(&link(words, source), b"");
        Self(support::spawn(command.stdout(Stdio::null()).stderr(Stdio::null())))
    }

    fn signal(&self, signal: Signal) {
        kill_process(Pid::from_child(&self.0), signal).unwrap();
    }
}

impl Drop for Link {
    fn drop(&mut self) {
        let _ = self.0.kill().and_then(|()| self.0.wait());
    }
}

/// Runs a link until the destination cluster has exactly these records.
fn copy(source: &Shell, destination: &Shell, records: &str) {
    let _link = Link::run(source, destination);
    until("the records are copied", || {
        (destination.run("consume orders --from-beginning").stdout == records.as_bytes()).then_some(())
    });
}

fn promote(source: &Shell) -> String {
    link("promote", source)
}

fn link(words: &str, source: &Shell) -> String {
    format!("link {words} --from {}", source.0.kafka(1))
}

/// The values of `--accept` for the differences that make a command fail.
fn refusal(destination: &Shell, line: &str) -> Vec<String> {
    let output = destination.run(&format!("{line} --json"));
    assert_eq!(output.status.code(), Some(1), "{output:?}");

    let shown: Value = serde_json::from_slice(&output.stdout).unwrap();
    let open = shown["differences"].as_array().unwrap().iter().filter(|it| it["accepted"] == false);
    open.map(|it| it["accept"].as_str().unwrap().to_owned()).collect()
}

fn commit(cluster: &Shell, group: &str, offset: i64) {
    cluster.ok(&format!("group reset-offsets {group} --topic orders --to {offset}"));
}

/// The position of a group in the first partition of `orders`.
fn position(cluster: &Shell, group: &str) -> Option<i64> {
    let client = broker_client::Client::new([cluster.0.kafka(1)], Default::default());
    let group_type = if group == "workers" { GroupType::Share } else { GroupType::Classic };

    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let offsets = runtime.block_on(client.group_offsets(group, group_type)).ok()?;
    *offsets.positions().get(&("orders".to_owned(), 0))?
}

/// Two clusters. The source has the topic `orders`, with the records a, b and c.
fn clusters() -> [Shell; 2] {
    let clusters = [(); 2].map(|()| Shell::start());
    clusters[0].ok("topic create orders -p 1");
    clusters[0].ok("produce orders a b c");
    clusters
}

#[test]
fn a_promotion_is_refused_until_the_copy_has_every_record() {
    let [source, destination] = [(); 2].map(|()| Shell::start());
    source.ok("topic create orders -p 1");
    source.ok("produce orders a b");
    copy(&source, &destination, "a\nb\n");
    destination.fails("produce orders x", "link");

    source.ok("produce orders c");
    destination.fails(&promote(&source), "the offsets 2 to 2 are not copied yet");

    copy(&source, &destination, "a\nb\nc\n");
    destination.ok(&promote(&source));
    destination.ok("produce orders d");
    assert_eq!(destination.ok("consume orders --from-beginning"), "a\nb\nc\nd\n");
}

#[test]
fn a_link_stops_when_its_source_has_replaced_copied_records() {
    let [mut source, destination] = [(); 2].map(|()| Shell::start());
    let saved = tempfile::tempdir().unwrap();
    source.ok("topic create orders -p 1");
    source.ok("produce orders kept");
    source.own().restart_after(|data| copy_folder(data, saved.path()));
    source.ok("produce orders lost");
    copy(&source, &destination, "kept\nlost\n");

    source.own().restart_after(|data| {
        fs::remove_dir_all(data).unwrap();
        copy_folder(saved.path(), data);
    });
    source.ok("produce orders other");
    source.ok("produce orders later");

    let _link = Link::run(&source, &destination);
    let status =
        until("the link stops", || Some(destination.run("link status")).filter(|it| !it.status.success()));
    let said = [status.stdout, status.stderr].concat();
    assert!(
        String::from_utf8_lossy(&said).contains("the source cluster lost or replaced records"),
        "{said:?}"
    );
    destination.fails(&promote(&source), "the source cluster lost or replaced records");
    assert_eq!(destination.ok("consume orders --from-beginning"), "kept\nlost\n");
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn a_topic_from_a_rehearsal_is_skipped_only_while_its_source_has_nothing_new() {
    let [source, destination] = clusters();
    copy(&source, &destination, "a\nb\nc\n");
    assert_eq!(destination.json(&promote(&source))["promoted"], json!(["orders"]));
    assert_eq!(destination.json(&link("verify", &source))["records"], 3);

    source.ok("produce orders d");
    destination
        .warns(&link("run --dry-run", &source), "has records that were never copied, starting at offset 3");
    assert_eq!(refusal(&destination, &promote(&source)), ["missing:orders"]);

    let _link = Link::run(&source, &destination);
    until("the status shows the topic", || (!destination.run("link status").status.success()).then_some(()));
    assert!(
        support::text(&destination.run("link status").stdout)
            .contains("topic 'orders' was promoted or restored earlier")
    );

    destination.ok("topic delete orders --yes");
    until("the topic is copied anew", || destination.run(&promote(&source)).status.success().then_some(()));
    assert_eq!(destination.ok("consume orders --from-beginning"), "a\nb\nc\nd\n");
    destination.ok("link status");
}

#[test]
fn groups_follow_resets_at_the_source_until_they_have_moved() {
    let [source, destination] = clusters();
    commit(&source, "billing", 3);
    commit(&source, "early", 1);
    source.ok("group reset-offsets workers --share --topic orders --to 2");

    let running = Link::run(&source, &destination);
    let positions = || ["billing", "early", "workers"].map(|group| position(&destination, group));
    until("the positions are copied", || (positions() == [Some(3), Some(1), Some(2)]).then_some(()));
    drop(running);

    commit(&source, "billing", 1);
    commit(&destination, "early", 2);
    destination.warns(&promote(&source), "group 'early' has already moved");
    assert_eq!(positions(), [Some(1), Some(2), Some(2)]);

    commit(&source, "billing", 2);
    let _link = Link::run(&source, &destination);
    until("a group moves after the promotion", || (positions() == [Some(2); 3]).then_some(()));
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn a_delayed_link_does_not_set_back_a_position_that_another_link_has_copied() {
    let [source, destination] = clusters();
    let follow = |offset| {
        commit(&source, "billing", offset);
        let _link = Link::run(&source, &destination);
        until("the position is copied", || (position(&destination, "billing") == Some(offset)).then_some(()));
    };
    follow(1);

    // The slow link reads the position, and is stopped while it waits for the records.
    source.ok_with("produce orders", format!("{}\n", "x".repeat(100_000)).repeat(40).as_bytes());
    let slow = Link::with_flags(&source, &destination, "run --rate 10K");
    let has_begun = || !destination.run("consume orders --offset 3").stdout.is_empty();
    until("the slow link copies records", || has_begun().then_some(()));
    slow.signal(Signal::STOP);

    follow(3);
    drop(source);
    slow.signal(Signal::CONT);

    let has_reported = || support::text(&destination.run("link status").stdout).contains("has reported");
    until("the slow link has ended its round", || has_reported().then_some(()));
    assert_eq!(position(&destination, "billing"), Some(3));
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn records_that_the_source_has_deleted_first_must_be_accepted() {
    let [source, destination] = clusters();
    copy(&source, &destination, "a\nb\nc\n");
    source.ok("topic trim orders --to 1 --yes");
    assert_eq!(refusal(&destination, &link("verify", &source)), ["start:orders"]);

    source.ok("produce orders d e");
    source.ok("topic trim orders --to 4 --yes");
    copy(&source, &destination, "e\n");
    assert_eq!(refusal(&destination, &link("promote --accept missed:other", &source)), ["missed:orders"]);
    destination
        .warns(&link("promote --accept missed:orders", &source), "never received 1 offset before offset 4");
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn a_comparison_names_the_record_that_neither_epochs_nor_the_last_batch_reveal() {
    let [mut source, destination] = [(); 2].map(|()| Shell::start());
    source.ok("topic create orders -p 1 --config cleanup.policy=compact");
    source.ok("produce orders -K : ann:1 bob:1");
    let saved = tempfile::tempdir().unwrap();
    source.own().restart_after(|data| copy_folder(data, saved.path()));
    source.ok("produce orders -K : ann:2");
    copy(&source, &destination, "1\n1\n2\n");

    source.own().restart_after(|data| {
        fs::remove_dir_all(data).unwrap();
        copy_folder(saved.path(), data);
    });
    source.ok("produce orders -K : ann:3");

    destination.fails(&link("verify", &source), "offset 2 with different contents");
    assert!(refusal(&destination, &promote(&source)).iter().all(|it| it == "contents:orders"));
    destination.fails("produce orders -K : x:y", "link");
}

#[test]
fn a_copy_can_begin_at_an_offset_and_a_forced_promotion_spares_other_sources() {
    let [source, destination] = clusters();
    let other = Shell::start();
    other.ok("topic create clicks -p 1");
    let _links =
        [Link::with_flags(&source, &destination, "run --start orders=2"), Link::run(&other, &destination)];
    until("both are linked", || {
        let is_copied = destination.run("consume orders --from-beginning").stdout == b"c\n";
        (is_copied && destination.run("topic describe clicks").status.success()).then_some(())
    });

    assert_eq!(refusal(&destination, &link("verify", &source)), ["start:orders"]);
    destination.ok(&link("verify --start orders=2", &source));

    let force = link("promote --force", &source);
    drop(source);
    assert_eq!(destination.json(&force)["promoted"], json!(["orders"]));
    assert_eq!(destination.json(&force)["promoted"], json!([]));
    destination.fails("link promote --force --from-cluster unknown", "no linked topic is known to come from");
    destination.fails("produce clicks x", "link");
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn a_link_without_its_source_stores_no_problem_on_a_promoted_topic() {
    let [source, destination] = clusters();
    source.ok("topic create clicks -p 1");
    source.ok("produce clicks x");
    let running = Link::run(&source, &destination);
    for topic in ["clicks", "orders"] {
        let read = format!("consume {topic} --from-beginning");
        until("the records are copied", || (!destination.run(&read).stdout.is_empty()).then_some(()));
    }

    // The link cannot list the topics after this, so it never learns of the promotion. It prefers the first name.
    let force = link("promote --force", &source);
    running.signal(Signal::STOP);
    drop(source);
    destination.ok(&format!("{force} --topics clicks"));
    running.signal(Signal::CONT);

    let is_reporting = |topic| !destination.run(&format!("link status --topics {topic}")).status.success();
    until("the link reports its source", || (!destination.run("link status").status.success()).then_some(()));
    assert_eq!(["clicks", "orders"].map(is_reporting), [false, true]);

    destination.ok(&force);
    drop(running);
    until("no problem is left", || destination.run("link status").status.success().then_some(()));
}

#[test]
fn the_way_back_keeps_each_record_once_and_moves_the_groups() {
    let [source, destination] = clusters();
    copy(&source, &destination, "a\nb\nc\n");
    destination.ok(&promote(&source));
    destination.ok("produce orders -K : key:d key:e");
    destination.ok("topic create later -p 2");
    destination.ok("produce later f");
    commit(&destination, "billing", 4);

    let back = link("copy-back", &source);
    let counts = |records: [u8; 2]| json!([{"topic": "later", "records": records[0]}, {"topic": "orders", "records": records[1]}]);
    assert_eq!(destination.json(&format!("{back} --dry-run"))["topics"], counts([1, 2]));
    assert_eq!(destination.json(&back)["topics"], counts([1, 2]));
    assert_eq!(destination.json(&back)["topics"], counts([0, 0]));
    for topic in ["orders", "later"] {
        let read = format!("consume {topic} --from-beginning --json");
        assert_eq!(source.ok(&read), destination.ok(&read));
    }
    assert_eq!(position(&source, "billing"), Some(4));

    source.ok("produce orders forgotten");
    destination.ok("produce orders g");
    commit(&destination, "billing", 6);
    assert_eq!(refusal(&destination, &back), ["foreign:orders"]);
    destination.ok(&format!("{back} --accept foreign:orders"));
    assert_eq!(source.ok("consume orders --offset 4"), "e\nforgotten\ng\n");
    assert_eq!(position(&source, "billing"), Some(5));
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn a_record_that_was_compacted_after_it_went_back_is_not_foreign() {
    let [source, destination] = [(); 2].map(|()| Shell::start());
    source.ok("topic create orders -p 1 -c cleanup.policy=compact");
    source.ok("produce orders -K : ann:1");
    copy(&source, &destination, "1\n");
    destination.ok(&promote(&source));
    destination.ok("produce orders -K : bob:2 bob:3");
    let back = link("copy-back", &source);
    destination.ok(&back);

    destination.ok("topic alter orders -c segment.ms=1 -c min.cleanable.dirty.ratio=0 --yes");
    until("the destination cluster compacts the topic", || {
        (destination.ok("consume orders --from-beginning") == "1\n3\n").then_some(())
    });
    assert_eq!(destination.json(&back)["topics"], json!([{"topic": "orders", "records": 0}]));
    assert_eq!(source.ok("consume orders --from-beginning"), "1\n2\n3\n");

    source.ok("produce orders -K : bob:4");
    assert_eq!(refusal(&destination, &back), ["foreign:orders"]);
}

#[test]
fn producer_ids_are_far_from_those_of_kafka_and_of_other_clusters() {
    let clusters = clusters();
    let [old, new] = clusters.each_ref().map(|cluster| Producer::new(&cluster.0.kafka(1)));

    assert!(old.id.abs_diff(new.id) > 1_000_000, "{old:?} and {new:?}");
    assert!([old.id, new.id].iter().all(|id| (1 << 40..1 << 53).contains(id)));
}
