//! Every message decodes to what was encoded, no bytes do harm, and the rules admit the right nodes.

use std::collections::BTreeMap;

use proptest::collection::vec;
use proptest::prelude::*;
use raft_core::{DiskId, MAX_VOTERS};

use super::greeting::{MAGIC, MAX_BYTES, MAX_TEXT_BYTES};
use super::*;

fn replica(node: u64, disk: u128) -> ReplicaId {
    ReplicaId::new(NodeId::new(node), DiskId::new(disk))
}

fn hello() -> impl Strategy<Value = Hello> {
    let genesis = vec((any::<u64>(), any::<u128>()), 0..=MAX_VOTERS).prop_map(|list| {
        let unique: BTreeMap<u64, u128> = list.into_iter().collect();
        let genesis: Vec<_> = unique.into_iter().map(|(node, disk)| replica(node, disk)).collect();
        Some(genesis).filter(|g| !g.is_empty())
    });
    let purpose = prop_oneof![Just(Purpose::Connect), Just(Purpose::Form)];
    let cluster = proptest::option::of(any::<u128>().prop_map(ClusterId::new));
    (any::<u64>(), any::<u128>(), cluster, genesis, any::<u32>(), any::<u64>(), purpose).prop_map(
        |(node, disk, cluster, genesis, founders, marks, purpose)| Hello {
            replica: replica(node, disk),
            cluster,
            genesis,
            founders,
            marks,
            purpose,
        },
    )
}

fn greeting() -> impl Strategy<Value = Greeting> {
    let refusal = (any::<u8>(), any::<u64>(), "[a-zäß ]{0,100}").prop_map(|(code, remembered, text)| {
        Greeting::Refusal(HandshakeRefusal { code: RefusalCode::from_code(code), remembered, text })
    });
    prop_oneof![hello().prop_map(Greeting::Hello), refusal]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(256))]

    #[test]
    fn every_greeting_decodes_to_what_was_encoded(greeting in greeting()) {
        let bytes = greeting.encode();
        prop_assert!(bytes.len() <= MAX_BYTES);
        prop_assert_eq!(Greeting::length(bytes.first_chunk().unwrap()), Ok(bytes.len()));
        prop_assert_eq!(Greeting::decode(&bytes), Ok(greeting));
    }

    #[test]
    fn no_greeting_with_a_flipped_bit_is_accepted(greeting in greeting()) {
        let bytes = greeting.encode();
        for bit in 0..bytes.len() * 8 {
            let mut flipped = bytes.clone();
            flipped[bit / 8] ^= 1 << (bit % 8);
            prop_assert!(Greeting::decode(&flipped).is_err(), "bit {}", bit);
        }
    }

    #[test]
    fn arbitrary_bytes_never_panic(bytes in vec(any::<u8>(), 0..300)) {
        let _ = Greeting::decode(&bytes);
    }

    #[test]
    fn arbitrary_bytes_with_a_right_crc_never_panic(kind in 0..4_u8, body in vec(any::<u8>(), 3..240)) {
        let mut bytes = Vec::from(*MAGIC);
        bytes.extend_from_slice(&VERSION.to_le_bytes());
        bytes.extend_from_slice(&(body.len() as u16 + 13).to_le_bytes());
        bytes.push(kind);
        bytes.extend_from_slice(&body);
        bytes.extend_from_slice(&crc32fast::hash(&bytes).to_le_bytes());
        let refused_by_crc = matches!(Greeting::decode(&bytes), Err(GreetingError::Crc { .. }));
        prop_assert!(!refused_by_crc);
    }
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

#[test]
fn the_example_in_the_format_description_is_what_is_sent() {
    let hello = Hello { cluster: None, genesis: None, purpose: Purpose::Form, ..formed(1) };
    assert_eq!(
        hex(&Greeting::Hello(hello).encode()),
        concat!(
            "464c4f5402004400",
            "01020000878dcb2b",
            "0100000000000000",
            "65000000000000000000000000000000",
            "00000000000000000000000000000000",
            "0700000000000000",
            "66ca290f"
        )
    );
}

#[test]
fn a_hello_with_seven_voters_fits() {
    let genesis = (0..7).map(|n| replica(n, n.into())).collect();
    let hello = Hello { genesis: Some(genesis), ..formed(1) };
    assert_eq!(Greeting::Hello(hello).encode().len(), 236);
}

#[test]
fn a_refusal_is_cut_between_two_characters() {
    let refusal = HandshakeRefusal { code: RefusalCode::Busy, remembered: 0, text: "ä".repeat(200) };
    let Ok(Greeting::Refusal(cut)) = Greeting::decode(&Greeting::Refusal(refusal).encode()) else {
        panic!("a refusal");
    };
    assert_eq!(cut.text, "ä".repeat(MAX_TEXT_BYTES / 2));
}

#[test]
fn every_reason_fits_into_a_refusal() {
    let (node, big) = (NodeId::new(u64::MAX), u128::MAX);
    let (mine, theirs) = (ClusterId::new(big), ClusterId::new(big - 1));
    for reason in [
        RefusalReason::OtherVersion { theirs: u16::MAX },
        RefusalReason::WrongCluster { node, mine, theirs },
        RefusalReason::OtherDisk { node, connected: DiskId::new(big), theirs: DiskId::new(big) },
        RefusalReason::UnknownNode { node },
        RefusalReason::OwnId { node },
        RefusalReason::NotFormed { node },
        RefusalReason::OtherFounders { node },
        RefusalReason::OlderCopy { node, marks: u64::MAX - 1, remembered: u64::MAX },
        RefusalReason::Busy { limit: usize::MAX },
        RefusalReason::OtherIdentity { node, authenticated: node },
    ] {
        let refusal = HandshakeRefusal::new(&reason);
        assert!(refusal.text.len() <= MAX_TEXT_BYTES, "{}", refusal.text);
        assert_eq!(RefusalCode::from_code(reason.code().code()), reason.code());
    }
}

#[test]
fn a_peer_of_another_version_is_recognised_by_the_first_eight_bytes() {
    let mut bytes = Greeting::Hello(formed(1)).encode();
    bytes[4] = 9;
    assert_eq!(Greeting::length(bytes.first_chunk().unwrap()), Err(GreetingError::Version { found: 9 }));
}

#[test]
fn a_length_beyond_the_bound_is_refused_by_the_first_eight_bytes() {
    let mut bytes = Greeting::Hello(formed(1)).encode();
    bytes[6..8].copy_from_slice(&257_u16.to_le_bytes());
    assert_eq!(Greeting::length(bytes.first_chunk().unwrap()), Err(GreetingError::Length { declared: 257 }));
}

const CLUSTER: ClusterId = ClusterId::new(42);

fn genesis() -> Vec<ReplicaId> {
    (1..=3).map(|node| replica(node, 100 + u128::from(node))).collect()
}

fn policy() -> Policy {
    Policy {
        founders: (1..=3).map(NodeId::new).collect(),
        admit_learners: false,
        connected: BTreeMap::new(),
        voters: BTreeMap::new(),
        preferred: BTreeMap::new(),
        remembered: BTreeMap::new(),
    }
}

/// A founder of the formed cluster.
fn formed(node: u64) -> Hello {
    Hello {
        replica: replica(node, 100 + u128::from(node)),
        cluster: Some(CLUSTER),
        genesis: Some(genesis()),
        founders: founders_digest(&policy().founders),
        marks: 7,
        purpose: Purpose::Connect,
    }
}

fn empty(node: u64, purpose: Purpose) -> Hello {
    Hello { cluster: None, genesis: None, purpose, ..formed(node) }
}

fn learner(node: u64) -> Hello {
    Hello { genesis: None, ..formed(node) }
}

#[test]
fn founders_of_one_cluster_connect() {
    let admitted = Admitted { peer: replica(2, 102), purpose: Purpose::Connect };
    assert_eq!(admit(&formed(1), &formed(2), &policy()), Ok(admitted));
}

#[test]
fn another_cluster_is_refused_for_every_purpose() {
    let theirs = ClusterId::new(7);
    for purpose in [Purpose::Connect, Purpose::Form] {
        let other = Hello { cluster: Some(theirs), purpose, ..formed(2) };
        let reason = RefusalReason::WrongCluster { node: NodeId::new(2), mine: CLUSTER, theirs };
        assert_eq!(admit(&formed(1), &other, &policy()), Err(reason));
    }
}

#[test]
fn a_founder_with_a_new_disk_is_admitted_while_its_old_one_is_away() {
    let wiped = Hello { replica: replica(2, 999), ..formed(2) };
    assert!(admit(&formed(1), &wiped, &policy()).is_ok());
    let asking = Hello { replica: replica(2, 999), ..empty(2, Purpose::Form) };
    assert!(admit(&formed(1), &asking, &policy()).is_ok());
}

#[test]
fn other_nodes_than_founders_connect_only_where_learners_are_admitted() {
    let unknown = RefusalReason::UnknownNode { node: NodeId::new(9) };
    assert_eq!(admit(&formed(1), &learner(9), &policy()), Err(unknown.clone()));
    let asking = empty(9, Purpose::Form);
    assert_eq!(admit(&formed(1), &asking, &policy()), Err(unknown));
    let open = Policy { admit_learners: true, ..policy() };
    assert!(admit(&formed(1), &learner(9), &open).is_ok());
    assert!(admit(&formed(1), &asking, &open).is_ok());
    assert!(admit(&learner(8), &learner(9), &open).is_ok());
}

#[test]
fn an_older_copy_of_a_disk_is_refused_for_every_purpose() {
    let remembering = |marks| Policy { remembered: [(DiskId::new(102), marks)].into(), ..policy() };
    let reason = RefusalReason::OlderCopy { node: NodeId::new(2), marks: 7, remembered: 8 };
    for hello in [formed(2), empty(2, Purpose::Form)] {
        assert!(admit(&formed(1), &hello, &remembering(7)).is_ok(), "it has all its marks");
        assert_eq!(admit(&formed(1), &hello, &remembering(8)), Err(reason.clone()));
    }
    assert_eq!(HandshakeRefusal::new(&reason).remembered, 8, "so that the refused node can check it");
}

#[test]
fn a_node_that_is_connected_with_another_disk_is_refused() {
    let mut open = Policy { admit_learners: true, ..policy() };
    for hello in [formed(2), learner(9)] {
        open.connected.insert(hello.replica.node, DiskId::new(1));
        let refused = admit(&formed(1), &hello, &open);
        assert!(matches!(refused, Err(RefusalReason::OtherDisk { .. })));
    }
    // A stray process with an empty directory once locked out the real founder.
    open.voters = genesis().into_iter().map(|voter| (voter.node, voter.disk)).collect();
    assert!(admit(&formed(1), &formed(2), &open).is_ok());
}

#[test]
fn a_node_does_not_talk_to_its_own_id() {
    let own = RefusalReason::OwnId { node: NodeId::new(1) };
    assert_eq!(admit(&formed(1), &formed(1), &policy()), Err(own));
}

#[test]
fn only_members_of_the_cluster_exchange_frames() {
    let not_formed = |node| Err(RefusalReason::NotFormed { node: NodeId::new(node) });
    assert_eq!(admit(&formed(1), &empty(2, Purpose::Connect), &policy()), not_formed(2));
    assert_eq!(admit(&empty(1, Purpose::Connect), &formed(2), &policy()), not_formed(1));
    // This founder has written the cluster's id, and crashed before it wrote the first configuration.
    let without_genesis = Hello { genesis: None, ..formed(2) };
    assert_eq!(admit(&without_genesis, &formed(1), &policy()), not_formed(2));
    // The replacement of a founder that runs as a learner says the same.
    assert!(admit(&formed(1), &without_genesis, &policy()).is_ok());
    let open = Policy { admit_learners: true, ..policy() };
    assert_eq!(admit(&formed(1), &empty(9, Purpose::Connect), &open), not_formed(9));
}

#[test]
fn founders_with_different_lists_do_not_form_a_cluster() {
    let mine = empty(1, Purpose::Form);
    let theirs = Hello { founders: mine.founders ^ 1, ..empty(2, Purpose::Form) };
    let reason = RefusalReason::OtherFounders { node: NodeId::new(2) };
    assert_eq!(admit(&mine, &theirs, &policy()), Err(reason));
    // Once the cluster is formed, its first configuration counts, and the lists do not.
    assert!(admit(&formed(1), &theirs, &policy()).is_ok());
}
