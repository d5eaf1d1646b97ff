//! The records and packets of released commits, in postcard and in JSON. Never write the fixtures again.
//!
//! The fixtures of `1ec1b76b` contain the storages of two groups, and a packet of each kind. Nodes 1 to 3 have the
//! commands 1 to 3, and node 4 is a group of its own with the commands 91 and 92.

use std::collections::BTreeMap;
use std::fmt::Debug;

use raft_core::conformance::History;
use raft_core::durable::{Packet, Record};
use raft_core::{DiskId, Entry, LogId, MembershipChange, Message, NodeId, ReplicaId, Term};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::nodes::Nodes;

type Fixture = (BTreeMap<u64, Vec<Record<u64>>>, Vec<Packet<u64>>);

const POSTCARD: &[u8] = include_bytes!("fixtures/1ec1b76b.postcard");
const JSON: &str = include_str!("fixtures/1ec1b76b.json");

/// A packet as `1ec1b76b` declares it.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct OldPacket {
    from: OldReplica,
    to: NodeId,
    body: OldBody,
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct OldReplica {
    node: u64,
    disk: u128,
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
enum OldBody {
    Raft { message: Message, entries: Vec<Entry<u64>> },
    Fetch(OldPosition),
    Chunk { position: OldPosition, bytes: Vec<u8>, is_last: bool },
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct OldPosition {
    term: Term,
    last: LogId,
    offset: u64,
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "type")]
enum Envelope {
    Peer { packet: Packet<u64> },
}

/// Checks that a packet survives each format, and that the earlier version decodes all of its bytes.
fn through_all_formats(packet: Packet<u64>) -> Option<Packet<u64>> {
    let bytes = postcard::to_stdvec(&packet).unwrap();
    let (old, []) = postcard::take_from_bytes::<OldPacket>(&bytes).unwrap() else { panic!("unread bytes") };
    assert_eq!(old, serde_json::from_str(&serde_json::to_string(&packet).unwrap()).unwrap());

    let envelope = Envelope::Peer { packet: postcard::from_bytes(&bytes).unwrap() };
    let Envelope::Peer { packet: decoded } =
        serde_json::from_str(&serde_json::to_string(&envelope).unwrap()).unwrap();
    assert_eq!(decoded, packet);
    Some(decoded)
}

fn upgraded() -> Nodes {
    let mut nodes = Nodes::default();
    nodes.disks = postcard::from_bytes::<Fixture>(POSTCARD).unwrap().0;
    nodes.network = Some(through_all_formats);
    (1..=4).for_each(|node| nodes.restart(node));
    nodes
}

#[test]
fn both_formats_decode_to_the_same_values_and_postcard_keeps_its_bytes() {
    let fixture: Fixture = serde_json::from_str(JSON).unwrap();
    assert_eq!(fixture, postcard::from_bytes(POSTCARD).unwrap());
    assert_eq!(postcard::to_stdvec(&fixture).unwrap(), POSTCARD);
}

#[test]
fn an_upgraded_group_continues_and_grows_with_records_that_the_earlier_version_reads() {
    let mut nodes = upgraded();
    let leader = nodes.leader(&[1, 2, 3]);
    nodes.format(5);
    nodes.restart(5);
    nodes.add_member(leader, 5);
    nodes.append(leader, 4);

    assert!([1, 2, 3, 5].iter().all(|node| nodes.commands(*node) == [1, 2, 3, 4]));
    assert!(nodes.foreign.is_empty());
    assert!(!serde_json::to_string(&nodes.disks).unwrap().contains("V2"));
}

#[test]
fn an_upgraded_group_keeps_its_format_when_new_disks_get_the_present_members_as_their_founders() {
    let mut nodes = upgraded();
    let leader = nodes.leader(&[1, 2, 3]);
    for node in (1..=3).filter(|node| *node != leader) {
        nodes.replace_among(node, &[1, 2, 3], leader);
        nodes.open(node, History::default(), &[1, 2, 3]);
    }
    nodes.append(leader, 4);

    assert!((1..=3).all(|node| nodes.read(node).unwrap().commands() == [1, 2, 3, 4]));
    assert!(!serde_json::to_string(&nodes.disks).unwrap().contains("V2"));
}

#[test]
fn records_and_packets_survive_a_json_value_whose_keys_are_sorted() {
    fn check<T: Serialize + DeserializeOwned + PartialEq + Debug>(original: &T) {
        let parsed: Value = serde_json::from_str(&serde_json::to_string(original).unwrap()).unwrap();

        for value in [parsed, serde_json::to_value(original).unwrap()] {
            assert_eq!(&serde_json::from_str::<T>(&value.to_string()).unwrap(), original);
            assert_eq!(&serde_json::from_value::<T>(value).unwrap(), original);
        }
    }

    let (disks, packets): Fixture = postcard::from_bytes(POSTCARD).unwrap();
    check(&disks);
    packets.into_iter().for_each(|packet| check(&Envelope::Peer { packet }));

    let mut nodes = Nodes::default();
    nodes.found(&[1, 2, 3], &[1, 2, 3], &[7]);
    check(&nodes.disks);
    check(nodes.running[&1].raft().membership());
    check(&nodes.running[&1].raft().hard_state());
    check(&MembershipChange::RemoveVoter(nodes.disks[&1][0].replica()));
}

#[test]
fn the_replica_ids_of_earlier_versions_are_read_in_any_order_of_their_keys_and_never_rounded() {
    let replica = ReplicaId::new(NodeId::new(1), DiskId::new(u128::MAX - 1));
    let number = replica.disk.as_u128();

    let sorted = format!(r#"{{"disk":{number},"node":1}}"#);
    assert_eq!(serde_json::from_str::<ReplicaId>(&sorted).unwrap(), replica);

    let rounded: Value = serde_json::from_str(&sorted).unwrap();
    let error = serde_json::from_value::<ReplicaId>(rounded).unwrap_err();
    assert!(error.to_string().contains("was rounded"), "{error}");

    let with_text = format!(r#"{{"node":1,"disk_hex":"{number:x}","disk":{number}}}"#);
    let rounded: Value = serde_json::from_str(&with_text).unwrap();
    assert_eq!(serde_json::from_value::<ReplicaId>(rounded).unwrap(), replica);
}

#[test]
fn an_upgraded_replica_refuses_another_upgraded_group() {
    let mut nodes = upgraded();
    let leader = nodes.leader(&[1, 2, 3]);
    nodes.add_member(leader, 4);

    assert_eq!(nodes.read(4).unwrap().commands(), [91, 92]);
    assert_eq!(nodes.foreign, [4].into());
}

#[test]
fn an_upgraded_replica_refuses_a_group_that_was_founded_around_it() {
    let mut nodes = upgraded();
    nodes.found(&[1, 2], &[1, 2, 3], &[]);
    nodes.run(3_000);

    assert_eq!(nodes.read(3), None);
    assert!(nodes.foreign.contains(&3));
    assert_eq!(nodes.running[&3].group(), None);
}

#[test]
fn a_new_group_keeps_its_identity_and_sends_packets_that_the_earlier_version_reads() {
    let mut nodes = Nodes::default();
    nodes.network = Some(through_all_formats);
    nodes.found(&[1, 2, 3], &[1, 2], &[7]);
    nodes.restart(3);
    nodes.add_member(1, 3);

    assert_eq!(nodes.read(3).unwrap().commands(), [7]);
    assert_eq!(nodes.running[&3].group().unwrap().to_string(), "04a324c2f48d584e");
}

/// Nodes 1 to 3 were founded with the commands 1 and 2, and have appended 3. Then node 4 has joined, and all have
/// appended 4.
#[test]
fn the_storages_of_95f263d1_open() {
    type Disks = BTreeMap<u64, Vec<Record<u64>>>;
    let disks: Disks = postcard::from_bytes(include_bytes!("fixtures/95f263d1.postcard")).unwrap();
    assert_eq!(disks, serde_json::from_str::<Disks>(include_str!("fixtures/95f263d1.json")).unwrap());

    let mut nodes = Nodes::default();
    nodes.disks = disks;
    (1..=4).for_each(|node| nodes.restart(node));
    let leader = nodes.leader(&[1, 2, 3, 4]);
    nodes.append(leader, 5);

    assert!((1..=4).all(|node| nodes.read(node).unwrap().commands() == [1, 2, 3, 4, 5]));
    assert!(nodes.foreign.is_empty());
}
