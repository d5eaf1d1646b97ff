//! Rules that hold after any sequence of commands, and for any bytes.

use proptest::collection::vec;
use proptest::prelude::*;
use raft_core::GroupId;

use super::*;

fn any_replicas() -> impl Strategy<Value = Replicas> {
    vec(1u64..6, 1..4).prop_filter_map("each broker once", |ids| {
        Replicas::new(ids.into_iter().map(NodeId::new).collect()).ok()
    })
}

fn any_change() -> impl Strategy<Value = SettingChange> {
    let value = prop_oneof![Just("1"), Just("2"), Just("-1"), Just("delete"), Just("CreateTime"), Just("99")];
    (0..SettingKey::ALL.len(), value).prop_map(|(key, value)| {
        let key = SettingKey::ALL[key];
        key.parse(value).map_or(SettingChange::Reset(key), SettingChange::Set)
    })
}

fn any_command() -> impl Strategy<Value = Command> {
    let broker = || (1u64..5).prop_map(NodeId::new);
    let disk = || (0u128..3).prop_map(DiskId::new);
    let name = || prop_oneof![Just("a"), Just("b"), Just("c"), Just(CONSUMER_OFFSETS)].prop_map(super::name);
    let id = || (0u128..12).prop_map(topic_id);
    let registration = (broker(), disk(), 1u16..4).prop_map(|(broker, disk, port)| BrokerRegistration {
        replica: ReplicaId::new(broker, disk),
        kafka: HostPort::new("k", port).unwrap(),
        ..registration(1)
    });
    let kind = prop_oneof![
        9 => Just(TopicKind::Records(TopicSettings::default())),
        1 => Just(TopicKind::ConsumerOffsets),
    ];
    let group = (0u32..20, 0u32..9).prop_map(|(number, incarnation)| GroupId::new(number, incarnation));
    let state = prop_oneof![Just(BrokerState::InService), Just(BrokerState::Draining)];
    let knows = (1u16..4).prop_map(FeatureLevel::new);
    let nodes = prop_oneof![
        6 => registration.prop_map(Command::RegisterBroker),
        1 => (broker(), knows).prop_map(|(manager, knows)| Command::RegisterManager { manager, knows }),
        2 => (broker(), disk(), disk()).prop_map(|(broker, old, new)| Command::ReplaceDisk { broker, old, new }),
        1 => (broker(), state).prop_map(|(broker, state)| Command::SetBrokerState { broker, state }),
        1 => broker().prop_map(|broker| Command::DecommissionBroker { broker }),
        1 => broker().prop_map(|broker| Command::AllocateProducerIds { broker }),
        1 => (0u16..2, vec(broker(), 0..2))
            .prop_map(|(to, managers)| Command::RaiseLevel { to: FeatureLevel::new(to), managers }),
    ];
    let topics = prop_oneof![
        5 => (name(), id(), kind, vec(any_replicas(), 0..4))
            .prop_map(|(name, id, kind, partitions)| Command::CreateTopic { name, id, kind, partitions }),
        1 => name().prop_map(|name| Command::DeleteTopic { topic: TopicRef::Name(name) }),
        1 => id().prop_map(|id| Command::DeleteTopic { topic: TopicRef::Id(id) }),
        4 => (id(), 0u32..5, vec(any_replicas(), 0..3)).prop_map(|(topic, first, partitions)| {
            Command::AddPartitions { topic, first: PartitionId::new(first), partitions }
        }),
        3 => (id(), vec(any_change(), 0..3)).prop_map(|(topic, changes)| Command::AlterSettings { topic, changes }),
        5 => (group, 0u64..3, any_replicas())
            .prop_map(|(group, epoch, replicas)| Command::SetReplicas { group, epoch, replicas }),
    ];
    prop_oneof![nodes, topics]
}

pub(super) fn is_refusal(response: &Response) -> bool {
    match response {
        Response::TooNew { .. } => true,
        Response::ConfirmRecovery | Response::BeginTimeline => false,
        Response::RegisterManager(answer) => answer.is_err(),
        Response::RegisterBroker(answer) => answer.is_err(),
        Response::ReplaceDisk(answer) => answer.is_err(),
        Response::SetBrokerState(answer) | Response::DecommissionBroker(answer) => answer.is_err(),
        Response::AllocateProducerIds(answer) => answer.is_err(),
        Response::CreateTopic(answer) => answer.is_err(),
        Response::DeleteTopic(answer) => answer.is_err(),
        Response::AddPartitions(answer) => answer.is_err(),
        Response::AlterSettings(answer) => answer.is_err(),
        Response::SetReplicas(answer) => answer.is_err(),
        Response::RaiseLevel(answer) => answer.is_err(),
        Response::ChangeAccess(answer) => answer.is_err(),
        Response::ChangeGroup(answer) => answer.is_err(),
    }
}

proptest! {
    #[test]
    fn the_same_commands_give_the_same_valid_state_on_every_replica(commands in vec(any_command(), 0..80)) {
        let (mut one, mut two) = (Metadata::default(), Metadata::default());
        let mut used = std::collections::BTreeSet::new();
        for (index, command) in (1..).map(LogIndex::new).zip(&commands) {
            let before = one.clone();
            // The second replica sees the command as it lies in the log.
            let decoded = Command::decode(&command.encode(), two.level());
            prop_assert_eq!(decoded.as_ref(), Ok(command));
            let response = one.apply(index, command.clone());
            prop_assert_eq!(&two.apply(index, decoded.unwrap()), &response);
            prop_assert_eq!(Response::decode(&response.encode()), Some(response.clone()));
            prop_assert_eq!(one.check_invariants(), Ok(()));
            if is_refusal(&response) {
                prop_assert_eq!(&one, &before);
            }
            let changed = one.encode() != before.encode();
            prop_assert_eq!(one.changed_at(), if changed { index } else { before.changed_at() });
            let partitions = one.topics().flat_map(|topic| &topic.partitions);
            used.extend(partitions.map(|partition| partition.group));
            for &group in &used {
                prop_assert_eq!(one.is_deleted(group), one.partition_of(group).is_none(), "{}", group);
            }
        }
        prop_assert_eq!(one.encode(), two.encode());
        prop_assert_eq!(Metadata::decode(&one.encode()), Ok(one));
    }

    #[test]
    fn arbitrary_bytes_never_cause_a_panic(bytes in vec(any::<u8>(), 0..200)) {
        if let Ok(command) = Command::decode(&bytes, FeatureLevel::FIRST) {
            let mut metadata = apply_all(&[register(1)]);
            metadata.apply(LogIndex::new(2), command);
            prop_assert_eq!(metadata.check_invariants(), Ok(()));
        }
        let _ = Response::decode(&bytes);
        let _ = Metadata::decode(&bytes);
    }

    #[test]
    fn a_damaged_state_decodes_to_a_valid_one_or_not_at_all(
        commands in vec(any_command(), 1..20),
        at: proptest::sample::Index, bit in 0u8..8, cut: proptest::sample::Index,
    ) {
        let mut bytes = apply_all(&commands).encode().to_vec();
        let cut = cut.index(bytes.len());
        prop_assert!(Metadata::decode(&bytes[..cut]).is_err());
        let place = at.index(bytes.len());
        bytes[place] ^= 1 << bit;
        if let Ok(metadata) = Metadata::decode(&bytes) {
            prop_assert_eq!(metadata.check_invariants(), Ok(()));
        }
    }
}
