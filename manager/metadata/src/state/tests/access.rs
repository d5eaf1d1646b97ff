//! Users and their rights, which need feature level 2.

use proptest::collection::vec;
use proptest::prelude::*;

use super::*;
use crate::state::access::{
    AccessChange, AclBinding, ByteRate, ClientId, Effect, EntityName, MAX_CHANGES, Mechanism, Operation,
    Pattern, QuotaChange, QuotaEntity, QuotaKind, Resource, ScramCredential, UserName, Who,
};

pub(super) fn user(name: &str) -> UserName {
    UserName::new(name).unwrap()
}

pub(super) fn credential(byte: u8) -> ScramCredential {
    ScramCredential::new(Mechanism::ScramSha256, vec![byte; 8], 4096, vec![1; 32], vec![2; 32]).unwrap()
}

pub(super) fn set_credential(name: &str, credential: Option<ScramCredential>) -> Command {
    Command::ChangeAccess(AccessChange::Password {
        user: user(name),
        mechanism: Mechanism::ScramSha256,
        credential,
    })
}

pub(super) fn set_superuser(name: &str, is_superuser: bool) -> Command {
    Command::ChangeAccess(AccessChange::Superuser { user: user(name), is_superuser })
}

fn rule(name: &str) -> AclBinding {
    AclBinding {
        who: Who::User(user(name)),
        resource: Resource::Topic(Pattern::prefix("team-").unwrap()),
        operation: Operation::Write,
        from: Some([10, 0, 0, 7].into()),
        effect: Effect::Allow,
    }
}

fn required(is_on: bool) -> Command {
    Command::ChangeAccess(AccessChange::Required(is_on))
}

fn add(rules: Vec<AclBinding>) -> Command {
    Command::ChangeAccess(AccessChange::Rules { add: rules, remove: Vec::new() })
}

/// A quota of a client for reading.
fn quota(client: &str, bytes: Option<u64>) -> QuotaChange {
    let entity = QuotaEntity::Client(EntityName::Exactly(ClientId::new(client).unwrap()));
    QuotaChange { entity, kind: QuotaKind::Fetch, rate: bytes.and_then(ByteRate::new) }
}

fn quotas(changes: Vec<QuotaChange>) -> Command {
    Command::ChangeAccess(AccessChange::Quotas(changes))
}

/// A cluster whose one manager knows this level.
fn second() -> Metadata {
    at_level(FeatureLevel::ACCESS)
}

pub(super) fn at_level(level: FeatureLevel) -> Metadata {
    let manager = NodeId::new(101);
    apply_all(&[
        Command::RegisterManager { manager, knows: level },
        Command::RaiseLevel { to: level, managers: vec![manager] },
    ])
}

pub(super) fn refusal(metadata: &Metadata, command: Command) -> AccessRefused {
    match refuse(metadata, command) {
        Response::ChangeAccess(Err(refused)) => refused,
        response => panic!("{response:?}"),
    }
}

/// What level 2 adds to the format: a line for each command, and the state after them. Never change this file.
const VERSION_2: &str = include_str!("version-2.txt");

#[test]
fn the_commands_and_the_state_of_level_2_are_read_and_written_alike() {
    let history = [
        set_credential("ann", Some(credential(7))),
        set_superuser("root", true),
        add(vec![
            rule("ann"),
            AclBinding { who: Who::Everyone, resource: Resource::Cluster, from: None, ..rule("ann") },
        ]),
        required(true),
        quotas(vec![
            quota("app", Some(1 << 20)),
            QuotaChange {
                entity: QuotaEntity::UserAndClient(EntityName::Exactly(user("ann")), EntityName::Default),
                kind: QuotaKind::Produce,
                ..quota("app", Some(300))
            },
            QuotaChange { entity: QuotaEntity::User(EntityName::Default), ..quota("app", Some(7)) },
            quota("other", None),
        ]),
    ];
    let (mut metadata, mut written) = (second(), String::new());
    for command in history {
        assert_eq!(apply(&mut metadata, command.clone()), Response::ChangeAccess(Ok(())));
        assert_eq!(Command::decode(&command.encode(), FeatureLevel::ACCESS), Ok(command.clone()));
        assert!(Command::decode(&command.encode(), FeatureLevel::FIRST).is_err());
        written += &format!("{}\n", hex(&command.encode()));
    }
    written += &format!("{}\n", hex(&metadata.encode()));
    assert_eq!(written, VERSION_2);
    assert_eq!(Metadata::decode(&metadata.encode()), Ok(metadata));
}

/// What level 4 adds to the format: a command that is accepted and one that is refused, each with its response. Never change
/// this file.
const VERSION_4: &str = include_str!("version-4.txt");

/// A broker checked, the user became a superuser, and then the broker's change gave him the password of an administrator.
#[test]
fn an_ordinary_password_is_refused_for_a_superuser() {
    let (mut metadata, mut written) = (at_level(FeatureLevel::ORDINARY_PASSWORD), String::new());
    apply(&mut metadata, set_superuser("root", true));
    for (name, answer) in [("ann", Ok(())), ("root", Err(AccessRefused::Superuser))] {
        let (mechanism, credential) = (Mechanism::ScramSha256, Some(credential(7)));
        let command =
            Command::ChangeAccess(AccessChange::OrdinaryPassword { user: user(name), mechanism, credential });
        let response = apply(&mut metadata, command.clone());
        assert_eq!(metadata.access().credential(&user(name), mechanism).is_some(), answer.is_ok());
        assert_eq!(response, Response::ChangeAccess(answer));
        assert!(Command::decode(&command.encode(), FeatureLevel::RECOVERY).is_err());
        written += &format!("{} {}\n", hex(&command.encode()), hex(&response.encode()));
    }
    assert_eq!(written, VERSION_4);
}

#[test]
fn only_a_cluster_that_has_never_had_a_broker_starts_closed() {
    let close = || Command::ChangeAccess(AccessChange::CloseNewCluster);
    let after = |brokers, commands: &[Command]| {
        let metadata = crate::testing::newest_cluster(brokers, commands);
        assert_eq!(Metadata::decode(&metadata.encode()).as_ref(), Ok(&metadata));
        (metadata.access().is_on(), metadata.access().is_chosen())
    };

    assert_eq!(after(0, &[close(), register(1), set_credential("ann", Some(credential(1)))]), (true, true));
    assert_eq!(after(1, &[close()]), (false, false));
    assert_eq!(after(0, &[close(), required(false), close()]), (false, true));
    assert_eq!(after(0, &[close(), required(false), required(true)]), (true, true));
}

#[test]
fn a_superuser_is_left_to_let_the_others_in() {
    let mut metadata = second();
    let on = required(true);
    assert_eq!(refusal(&metadata, on.clone()), AccessRefused::NoSuperuser);
    apply(&mut metadata, set_superuser("root", true));
    assert_eq!(apply(&mut metadata, on), Response::ChangeAccess(Ok(())));
    assert_eq!(refusal(&metadata, set_superuser("root", false)), AccessRefused::NoSuperuser);
    assert_eq!(apply(&mut metadata, required(false)), Response::ChangeAccess(Ok(())));
    assert_eq!(apply(&mut metadata, set_superuser("root", false)), Response::ChangeAccess(Ok(())));
}

#[test]
fn a_password_can_be_taken_away_once() {
    let mut metadata = second();
    apply(&mut metadata, set_credential("ann", Some(credential(1))));
    assert_eq!(apply(&mut metadata, set_credential("ann", None)), Response::ChangeAccess(Ok(())));
    assert!(matches!(refusal(&metadata, set_credential("ann", None)), AccessRefused::NoCredential { .. }));
    assert_eq!(metadata.access().credentials().count(), 0);
}

#[test]
fn below_level_10_rules_have_a_bound_and_repeated_ones_count_once() {
    let mut metadata = second();
    let rules = |count| (0..count).map(|number| rule(&format!("user-{number}"))).collect::<Vec<_>>();
    apply(&mut metadata, add(rules(10_000)));
    let changed_at = metadata.changed_at();
    assert_eq!(apply(&mut metadata, add(rules(3))), Response::ChangeAccess(Ok(())));
    assert_eq!(metadata.changed_at(), changed_at, "nothing has changed");
    assert_eq!(refusal(&metadata, add(vec![rule("one-more")])), AccessRefused::TooManyRules);
    let swap = Command::ChangeAccess(AccessChange::Rules { add: vec![rule("one-more")], remove: rules(1) });
    assert_eq!(apply(&mut metadata, swap), Response::ChangeAccess(Ok(())));
}

#[test]
fn below_level_10_quotas_have_a_bound_and_the_last_change_of_one_counts() {
    let mut metadata = second();
    let many = (0..10_000).map(|number| quota(&format!("client-{number}"), Some(1)));
    apply(&mut metadata, quotas(many.collect()));
    assert_eq!(refusal(&metadata, quotas(vec![quota("one-more", Some(1))])), AccessRefused::TooManyQuotas);
    let swap = vec![quota("client-0", None), quota("one-more", Some(1)), quota("one-more", Some(2))];
    assert_eq!(apply(&mut metadata, quotas(swap)), Response::ChangeAccess(Ok(())));
    let access = metadata.access();
    let last = access.quotas().last().map(|(_, kind, rate)| (kind, rate.as_u64()));
    assert_eq!((access.quotas().len(), last), (10_000, Some((QuotaKind::Fetch, 2))));
}

#[test]
fn a_setting_bounds_the_acls_and_refuses_only_growth() {
    let mut metadata = cluster_at(FeatureLevel::CLUSTER_CONFIGS);
    let rules = |count| (0..count).map(|number| rule(&format!("user-{number}"))).collect::<Vec<_>>();
    assert_eq!(apply(&mut metadata, add(rules(MAX_CHANGES + 1))), Response::ChangeAccess(Ok(())));
    let changes = vec![crate::state::configs::ConfigChange::set("max.metadata.entries", "5")];
    let resource = crate::state::configs::ConfigResource::Broker(None);
    apply(&mut metadata, Command::AlterConfigs { resource, changes });
    let acls = metadata.usage().into_iter().find(|usage| usage.name == "acls").unwrap();
    assert_eq!((acls.used, acls.max), (10_001, 5));
    assert_eq!(refusal(&metadata, add(vec![rule("one-more")])), AccessRefused::TooManyRules);
    let remove = Command::ChangeAccess(AccessChange::Rules { add: Vec::new(), remove: rules(1) });
    assert_eq!(apply(&mut metadata, remove), Response::ChangeAccess(Ok(())));
}

#[test]
fn a_short_or_long_salt_needs_level_10() {
    for bytes in [4, 100] {
        let salted =
            ScramCredential::new(Mechanism::ScramSha256, vec![1; bytes], 4096, vec![1; 32], vec![2; 32]);
        let command = set_credential("ann", salted.ok());
        assert_eq!(command.level(), FeatureLevel::CLUSTER_CONFIGS);
        assert_eq!(refusal(&second(), command.clone()), AccessRefused::BadCredential);
        let mut metadata = cluster_at(FeatureLevel::CLUSTER_CONFIGS);
        assert_eq!(apply(&mut metadata, command), Response::ChangeAccess(Ok(())));
        assert_eq!(Metadata::decode(&metadata.encode()), Ok(metadata));
    }
}

fn any_command() -> impl Strategy<Value = Command> {
    let name = || prop_oneof![Just("ann"), Just("bob")];
    prop_oneof![
        (name(), proptest::option::of(any::<u8>()))
            .prop_map(|(name, byte)| set_credential(name, byte.map(credential))),
        (name(), any::<bool>()).prop_map(|(name, is_superuser)| set_superuser(name, is_superuser)),
        (vec(name(), 0..3), vec(name(), 0..3)).prop_map(|(add, remove)| {
            let rules = |names: Vec<&str>| names.into_iter().map(rule).collect();
            Command::ChangeAccess(AccessChange::Rules { add: rules(add), remove: rules(remove) })
        }),
        any::<bool>().prop_map(required),
        vec((name(), proptest::option::of(1..3u64)), 0..3).prop_map(|changes| {
            quotas(changes.into_iter().map(|(name, bytes)| quota(name, bytes)).collect())
        }),
    ]
}

proptest! {
    #[test]
    fn any_changes_of_users_lead_to_a_valid_state_with_one_encoding(commands in vec(any_command(), 0..40)) {
        let mut metadata = second();
        for command in commands {
            let before = metadata.clone();
            let response = apply(&mut metadata, command);
            prop_assert_eq!(metadata.check_invariants(), Ok(()));
            prop_assert_eq!(metadata.changed_at() == before.changed_at(), metadata.access() == before.access());
            if properties::is_refusal(&response) {
                prop_assert_eq!(&metadata, &before);
            }
            prop_assert_eq!(Metadata::decode(&metadata.encode()), Ok(metadata.clone()));
        }
    }
}
