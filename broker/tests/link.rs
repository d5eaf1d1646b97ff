//! The link that ships, between two clusters in this process.

use std::fs;
use std::process::{Child, Stdio};

use crate::support::{self, Shell, copy_folder, until};

/// `link run`, until it is dropped.
struct Link(Child);

impl Link {
    fn run(source: &Shell, destination: &Shell) -> Self {
        let mut command = destination.command(&format!("link run --from {}", source.0.kafka(1)), b"");
        Self(support::spawn(command.stdout(Stdio::null()).stderr(Stdio::null())))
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
    format!("link promote --from {}", source.0.kafka(1))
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
    source.0.restart_after(|data| copy_folder(data, saved.path()));
    source.ok("produce orders lost");
    copy(&source, &destination, "kept\nlost\n");

    source.0.restart_after(|data| {
        fs::remove_dir_all(data).unwrap();
        copy_folder(saved.path(), data);
    });
    source.ok("produce orders other");
    source.ok("produce orders later");

    let _link = Link::run(&source, &destination);
    let status =
        until("the link stops", || Some(destination.run("link status")).filter(|it| !it.status.success()));
    let said = [status.stdout, status.stderr].concat();
    assert!(String::from_utf8_lossy(&said).contains("the source has lost or replaced records"), "{said:?}");
    destination.fails(&promote(&source), "the source has lost or replaced records");
    assert_eq!(destination.ok("consume orders --from-beginning"), "kept\nlost\n");
}
