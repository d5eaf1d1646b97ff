//! Feature levels: a newer command waits until all nodes know it.

use super::*;

const SECOND: FeatureLevel = FeatureLevel::new(2);

fn manager(id: u64, knows: FeatureLevel) -> Command {
    Command::RegisterManager { manager: NodeId::new(id), knows }
}

fn newer(id: u64) -> Command {
    Command::RegisterBroker(BrokerRegistration { knows: SECOND, ..registration(id) })
}

fn raise(to: FeatureLevel, managers: &[u64]) -> Command {
    Command::RaiseLevel { to, managers: managers.iter().copied().map(NodeId::new).collect() }
}

#[test]
fn the_level_is_raised_when_every_manager_and_broker_knows_it() {
    let first = FeatureLevel::FIRST;
    let mut metadata = apply_all(&[manager(101, SECOND), manager(102, first), register(1), newer(2)]);
    let refused = |metadata: &Metadata, managers: &[u64]| match refuse(metadata, raise(SECOND, managers)) {
        Response::RaiseLevel(Err(refused)) => refused,
        response => panic!("{response:?}"),
    };
    let behind = |id| RaiseLevelRefused::Behind { node: NodeId::new(id), knows: first };
    let unknown = RaiseLevelRefused::UnknownManager { manager: NodeId::new(103) };
    assert_eq!(refused(&metadata, &[]), RaiseLevelRefused::NoManagers);
    assert_eq!(refused(&metadata, &[101, 102]), behind(102));
    assert_eq!(refused(&metadata, &[101, 103]), unknown);
    assert_eq!(refused(&metadata, &[101]), behind(1), "manager 102 was replaced, but broker 1 is old");

    apply(&mut metadata, newer(1));
    assert_eq!(apply(&mut metadata, raise(SECOND, &[101])), Response::RaiseLevel(Ok(())));
    assert_eq!((metadata.level(), metadata.manager_knows(NodeId::new(102))), (SECOND, None));
    assert_eq!(refuse(&metadata, raise(SECOND, &[101])), Response::RaiseLevel(Ok(())), "repeated");
    let lower = RaiseLevelRefused::Lower { level: SECOND };
    assert_eq!(refuse(&metadata, raise(first, &[101])), Response::RaiseLevel(Err(lower)));

    let too_old = |id| TooOld { node: NodeId::new(id), knows: first, level: SECOND };
    let response = refuse(&metadata, register(1));
    assert_eq!(response, Response::RegisterBroker(Err(RegisterBrokerRefused::TooOld(too_old(1)))));
    assert_eq!(refuse(&metadata, manager(102, first)), Response::RegisterManager(Err(too_old(102))));
}

#[test]
fn a_command_of_a_higher_level_is_told_from_one_that_is_unreadable() {
    let first = FeatureLevel::FIRST;
    let bytes = register(1).encode();
    assert_eq!(Command::decode(&bytes, first), Ok(register(1)));
    let mut newer = bytes.to_vec();
    newer[0] = 2;
    assert_eq!(Command::decode(&newer, first), Err(CommandError::TooNew { needs: SECOND }));
    assert_eq!(Command::decode(&[2, 0xff, 0xff], first), Err(CommandError::TooNew { needs: SECOND }));
    assert_eq!(Command::decode(&[1, 0xff, 0xff], first), Err(CommandError::Unknown));
    let longer = [&bytes[..], &[0]].concat();
    assert_eq!(Command::decode(&longer, first), Err(CommandError::Unknown), "a field is not dropped");
    assert_eq!(Command::decode(&[], first), Err(CommandError::Unknown));
}

#[test]
fn a_config_that_delays_records_needs_level_10_and_its_deletion_does_not() {
    use crate::state::configs::{ConfigChange, ConfigResource};
    use crate::state::groups::GroupChange;

    let of_topic = |change| Command::AlterConfigs {
        resource: ConfigResource::Topic(TopicId::random()),
        changes: vec![change],
    };
    let of_group =
        |change| Command::ChangeGroup { name: "g".to_owned(), change: GroupChange::Configs(vec![change]) };
    let (delay, backoff) = ("share.delivery.delay.ms", "share.retry.backoff.ms");
    let commands = [
        of_topic(ConfigChange::set(delay, "0")),
        of_group(ConfigChange::set(backoff, "1")),
        of_topic(ConfigChange::delete(delay)),
        of_group(ConfigChange::delete(backoff)),
        of_group(ConfigChange::set("share.fetch.max.records", "1")),
        of_group(ConfigChange::set("share.retry.backoff.jitter.percent", "1")),
    ];
    assert_eq!(commands.map(|command| command.level().as_u16()), [10, 10, 5, 9, 11, 11]);
    let created = TopicSettings::default().altered(&[ConfigChange::set(delay, "0")]).unwrap();
    assert_eq!(created.level(), FeatureLevel::DELAYS);
}
