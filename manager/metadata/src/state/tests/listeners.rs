//! Named listeners, the configs of access control, and the quotas without effect.

use std::net::Ipv4Addr;

use super::*;
use crate::state::access::{
    AccessChange, AclBinding, Effect, EntityName, Operation, QuotaChange, QuotaEntity, QuotaKind, Resource,
    UserName, Who,
};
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
fn older_nodes_see_no_long_user_name() {
    for (bytes, is_long) in [(255, false), (256, true)] {
        let user = UserName::new(&"a".repeat(bytes)).unwrap();
        let acl = AclBinding {
            who: Who::User(user.clone()),
            from: None,
            effect: Effect::Deny,
            operation: Operation::All,
            resource: Resource::Cluster,
        };
        let entity = QuotaEntity::User(EntityName::Exactly(user.clone()));
        let edit = set("num.partitions", "2").config_edit().unwrap();

        for command in [
            Command::ChangeAccess(AccessChange::Rules { add: vec![acl], remove: Vec::new() }),
            Command::ChangeAccess(AccessChange::Quotas(vec![QuotaChange {
                entity,
                kind: QuotaKind::Fetch,
                rate: None,
            }])),
            Command::ChangeAccess(AccessChange::Superuser { user: user.clone(), is_superuser: true }),
            Command::Authored { author: Author::User(user), edit },
        ] {
            assert_eq!(command.level() > FeatureLevel::LISTENERS, is_long, "{command:?}");

            let metadata = newest_cluster(1, &[command]);
            assert_eq!(Metadata::decode(&metadata.encode()).unwrap(), metadata);
        }
    }
}

#[test]
fn a_rule_that_differs_from_java_keeps_its_meaning_if_stored_and_is_refused_if_new() {
    let command = || set("ssl.principal.mapping.rules", "RULE:(?i)^cn=jörg$/admin/");
    let accepted = Response::AlterSettings(Ok(()));

    let mut old = cluster_at(FeatureLevel::LISTENERS);
    assert_eq!(apply(&mut old, command()), accepted);
    let restored = Metadata::decode(&old.encode()).unwrap();
    assert_eq!(restored.access().principal_rules().user("CN=JÖRG", None).unwrap().as_str(), "admin");

    let mut new = newest_cluster(1, &[]);
    let Response::AlterSettings(Err(refused)) = apply(&mut new, command()) else {
        panic!("the rule is accepted")
    };
    assert!(refused.to_string().contains("Write (?iu)"), "{refused}");

    new.access = restored.access.clone();
    assert_eq!(apply(&mut new, command()), accepted);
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
        ("allow.everyone.if.no.acl.found", "false", [true, false, false]),
        ("connections.max.reauth.ms", "1000", [true, false, false]),
        ("sasl.plain.without.tls.enable", "true", [true, false, false]),
        ("log.level", "debug", [true; 3]),
    ] {
        let wanted = metadata.cluster_configs().altered(None, &[ConfigChange::set(name, value)]).unwrap();
        assert_eq!(
            authors.each_ref().map(|author| metadata.access().may_configure(
                author,
                metadata.cluster_configs(),
                &wanted
            )),
            expected
        );
    }
}
