//! Named listeners, the configs of access control, and the quotas without effect.

use std::net::Ipv4Addr;

use super::*;
use crate::state::access::{AccessChange, EntityName, QuotaChange, QuotaEntity, QuotaKind, UserName};
use crate::state::configs::{Author, ConfigChange, ConfigResource};

const TWO: BrokerId = NodeId::new(2);

fn advertise() -> Command {
    let listeners = [("public".to_owned(), "b.example:9094".parse().unwrap())].into();
    Command::AdvertiseListeners { broker: TWO, listeners }
}

fn set(name: &str, value: &str) -> Command {
    Command::AlterConfigs {
        resource: ConfigResource::Broker(None),
        changes: vec![ConfigChange::set(name, value)],
    }
}

fn additions() -> [Command; 6] {
    let kind = QuotaKind::RequestPercentage;
    let quota = QuotaChange { entity: QuotaEntity::User(EntityName::Default), kind, rate: kind.stored(12.5) };

    [
        advertise(),
        set("ssl.principal.mapping.rules", "RULE:CN=(.*)/$1/U"),
        set("allow.everyone.if.no.acl.found", "true"),
        set("connections.max.reauth.ms", "1000"),
        set("min.replication.factor", "3"),
        Command::ChangeAccess(AccessChange::Quotas(vec![quota])),
    ]
}

#[test]
fn older_nodes_see_none_of_it() {
    for command in additions() {
        assert_eq!(command.level(), FeatureLevel::new(13), "{command:?}");
    }
}

#[test]
fn all_of_it_survives_a_snapshot() {
    let metadata = newest_cluster(2, &additions());
    let restored = Metadata::decode(&metadata.encode()).unwrap();
    assert_eq!(restored, metadata);

    let access = restored.access();
    assert_eq!(restored.listeners(TWO)["public"].port(), 9094);
    assert_eq!(access.principal_rules().user("CN=ann", None).unwrap().as_str(), "ANN");
    assert!(access.allows_without_acl());
    assert_eq!(Vec::from_iter(access.quotas().map(|(_, kind, rate)| kind.number(rate))), [12.5]);
}

#[test]
fn a_decommissioned_broker_leaves_no_listeners() {
    let drain = Command::SetBrokerState { broker: TWO, state: BrokerState::Draining };
    let metadata = newest_cluster(2, &[advertise(), drain, Command::DecommissionBroker { broker: TWO }]);

    assert!(metadata.broker(TWO).is_none() && metadata.listeners(TWO).is_empty());
}

#[test]
fn only_a_superuser_changes_who_has_access() {
    let user = |name| UserName::new(name).unwrap();
    let changes =
        [AccessChange::Superuser { user: user("root"), is_superuser: true }, AccessChange::Required(true)];
    let metadata = newest_cluster(1, &changes.map(Command::ChangeAccess));
    let authors = [
        Author::User(user("root")),
        Author::User(user("ann")),
        Author::Anonymous(Ipv4Addr::LOCALHOST.into()),
    ];

    for (name, value, expected) in [
        ("ssl.principal.mapping.rules", "RULE:^.*$/admin/", [true, false, false]),
        ("allow.everyone.if.no.acl.found", "true", [true, false, false]),
        ("connections.max.reauth.ms", "1000", [true; 3]),
    ] {
        let wanted = metadata.cluster_configs().altered(None, &[ConfigChange::set(name, value)]).unwrap();
        assert_eq!(
            authors.each_ref().map(|author| metadata.access().may_configure(author, &wanted)),
            expected
        );
    }
}
