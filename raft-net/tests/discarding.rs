//! An application lets a group drop its whole log.

use std::time::Duration;

use crate::by_hand::{GROUP, Net};

fn is_in_segments(net: &Net, node: u64, text: &str) -> bool {
    let list = |dir| std::fs::read_dir(dir).unwrap().map(|file| file.unwrap().path());
    let files = list(net.dir.path().join(format!("{node}/groups"))).flat_map(list);
    let mut segments = files.filter(|file| file.extension().is_some_and(|kind| kind == "seg"));
    segments.any(|file| String::from_utf8_lossy(&std::fs::read(file).unwrap()).contains(text))
}

fn discard(net: &mut Net) {
    for _ in 0..2 {
        (1..=3).for_each(|node| net.node(node).discard_log(GROUP));
        net.run(Duration::from_secs(1));
    }
}

#[test]
fn a_log_is_discarded_on_request_once_no_reader_needs_it() {
    let mut net = Net::new();
    // Too large for the journal, and too small for a full disk to drop it.
    let records = "secret".repeat(7_000).leak();
    let leader = net.leader();
    for command in ["[needs 1]", records] {
        net.submit(leader, command);
        net.run(Duration::from_millis(300));
    }
    discard(&mut net);
    assert!((1..=3).all(|node| is_in_segments(&net, node, "secret")), "readers need it");

    let deletion = format!("[needs {}]", net.applied(leader) + 2).leak();
    net.submit(leader, deletion);
    net.run(Duration::from_secs(2));
    assert!((1..=3).all(|node| is_in_segments(&net, node, "secret")), "no one has asked");
    discard(&mut net);
    for node in 1..=3 {
        assert!(!is_in_segments(&net, node, "secret"), "node {node}");
        net.kill(node);
        net.boot(node);
        net.open(node);
        net.connect_all();
        net.run(Duration::from_secs(1));
        assert!(net.read(node) == format!("[needs 1]{records}{deletion}"), "node {node}");
    }
}
