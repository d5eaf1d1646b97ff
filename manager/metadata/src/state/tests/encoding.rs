//! The format of commands and of the whole state.

use super::*;

#[test]
fn a_state_that_no_commands_lead_to_does_not_decode() {
    let mut metadata = apply_all(&[register(1), create("a", 1, &[&[1]])]);
    metadata.next_group = 1;
    assert!(matches!(Metadata::decode(&metadata.encode()), Err(DecodeError::Invalid { .. })));
    let level = FeatureLevel::new(99);
    assert_eq!(Metadata::decode(&[99]), Err(DecodeError::TooNew { level }));
    assert_eq!(Metadata::decode(&[]), Err(DecodeError::Malformed { bytes: 0 }));
}

/// One command of each kind. All of them are accepted.
fn history() -> Vec<Command> {
    let setting = |key: SettingKey, value| key.parse(value).unwrap();
    let chosen = [setting(SettingKey::RetentionMs, "3600000"), setting(SettingKey::CleanupPolicy, "compact")];
    let kind = TopicKind::Records(TopicSettings::new(chosen).unwrap());
    let rack = Some("eu-1a".parse().unwrap());
    vec![
        Command::RegisterManager { manager: NodeId::new(101), knows: FeatureLevel::FIRST },
        register(1),
        register(2),
        Command::RegisterBroker(BrokerRegistration { rack, ..registration(3) }),
        create_with("lines", 7, kind, &[&[2, 1], &[1, 2]]),
        create_with(CONSUMER_OFFSETS, 8, TopicKind::ConsumerOffsets, &[&[1]]),
        create("gone", 9, &[&[3]]),
        delete("gone"),
        Command::AddPartitions {
            topic: topic_id(7),
            first: PartitionId::new(2),
            partitions: vec![replicas(&[1, 2])],
        },
        Command::AlterSettings {
            topic: topic_id(7),
            changes: vec![
                SettingChange::Set(setting(SettingKey::SegmentBytes, "1048576")),
                SettingChange::Reset(SettingKey::CleanupPolicy),
            ],
        },
        Command::ReplaceDisk { broker: NodeId::new(2), old: disk(2), new: DiskId::new(5) },
        Command::DecommissionBroker { broker: NodeId::new(3) },
        Command::SetBrokerState { broker: NodeId::new(1), state: BrokerState::Draining },
        Command::SetReplicas { group: raft_core::GroupId::new(2, 1), epoch: 0, replicas: replicas(&[2]) },
        Command::AllocateProducerIds { broker: NodeId::new(1) },
        Command::RaiseLevel { to: FeatureLevel::FIRST, managers: vec![NodeId::new(101)] },
    ]
}

/// What version 1 wrote: a line for each command of [`history`], and the state after them. Never change this file: logs
/// and state files of that version must stay readable.
const VERSION_1: &str = include_str!("version-1.txt");

#[test]
fn the_log_and_the_state_of_version_1_are_read_and_written_alike() {
    let mut metadata = Metadata::default();
    let mut written = String::new();
    for (index, command) in (1..).map(LogIndex::new).zip(history()) {
        let response = metadata.apply(index, command.clone());
        assert!(!properties::is_refusal(&response), "{command:?}: {response:?}");
        written += &format!("{} {}\n", hex(&command.encode()), hex(&response.encode()));
    }
    written += &format!("{}\n", hex(&metadata.encode()));
    assert_eq!(written, VERSION_1);
    assert_eq!(Metadata::decode(&metadata.encode()), Ok(metadata));
}
