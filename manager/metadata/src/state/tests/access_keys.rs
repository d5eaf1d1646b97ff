//! Access keys, which need feature level 14.

use super::access::{at_level, credential, refusal, set_credential, set_superuser, user};
use super::*;
use crate::state::access::{AccessChange, AccessKey, MAX_KEYS_PER_USER, Mechanism, ScramCredential};

const DONE: Response = Response::ChangeAccess(Ok(()));

fn key(name: &str, byte: u8) -> AccessKey {
    AccessKey::fixed(user(name), byte)
}

fn add(key: AccessKey, is_by_superuser: bool) -> Command {
    Command::ChangeAccess(AccessChange::AddKey { key, is_by_superuser })
}

fn remove(key: &AccessKey, is_by_superuser: bool) -> Command {
    Command::ChangeAccess(AccessChange::RemoveKey { id: key.id, is_by_superuser })
}

fn with_users(names: &[&str]) -> Metadata {
    let mut metadata = at_level(FeatureLevel::ACCESS_KEYS);
    for name in names {
        assert_eq!(apply(&mut metadata, set_credential(name, Some(credential(7)))), DONE);
    }
    metadata
}

#[test]
fn keys_need_level_14_and_only_append_to_the_state() {
    let mut metadata = with_users(&["ann"]);
    let without_keys = metadata.encode();
    let ann = key("ann", 0xab);
    for command in [add(ann.clone(), false), remove(&ann, false)] {
        assert_eq!(command.level(), FeatureLevel::new(14));
    }
    let stored_key = format!("{}03616e6e{}00", "ab".repeat(8), "ab".repeat(20));
    assert_eq!(hex(&add(ann.clone(), false).encode()), format!("0e0c06{stored_key}00"));

    assert_eq!(apply(&mut metadata, add(ann.clone(), false)), DONE);
    // Empty moves, demotions and listeners precede the keys.
    assert!(hex(&metadata.encode()).ends_with(&format!("00000001{stored_key}")));
    assert_eq!(Metadata::decode(&metadata.encode()), Ok(metadata.clone()));

    assert_eq!(apply(&mut metadata, remove(&ann, false)), DONE);
    assert_eq!(metadata.encode().len(), without_keys.len());
    assert_eq!(refusal(&metadata, remove(&ann, false)), AccessRefused::NoKey { id: ann.id });
}

#[test]
fn a_key_needs_a_user_and_is_deleted_with_the_last_password() {
    let mut metadata = with_users(&["ann", "bob"]);
    assert_eq!(refusal(&metadata, add(key("eve", 1), true)), AccessRefused::NoUser { user: user("eve") });

    let mechanism = Mechanism::ScramSha512;
    let second = |credential| {
        Command::ChangeAccess(AccessChange::OrdinaryPassword { user: user("ann"), mechanism, credential })
    };
    let commands = [
        add(key("ann", 0), false),
        add(key("ann", u8::MAX), false),
        add(key("bob", 2), false),
        second(ScramCredential::new(mechanism, vec![1; 8], 4096, vec![1; 64], vec![2; 64]).ok()),
        set_credential("ann", None),
    ];
    for command in commands {
        assert_eq!(apply(&mut metadata, command), DONE);
    }
    assert_eq!(metadata.access().keys().ids_of(&user("ann")).len(), 2);

    assert_eq!(apply(&mut metadata, second(None)), DONE);
    assert_eq!(Vec::from_iter(metadata.access().keys().iter()), [&key("bob", 2)]);
}

#[test]
fn only_a_superuser_changes_the_keys_of_a_superuser() {
    let mut metadata = with_users(&["root"]);
    apply(&mut metadata, set_superuser("root", true));
    let root = key("root", 1);

    assert_eq!(refusal(&metadata, add(root.clone(), false)), AccessRefused::SuperuserKey);
    assert_eq!(apply(&mut metadata, add(root.clone(), true)), DONE);
    assert_eq!(refusal(&metadata, remove(&root, false)), AccessRefused::SuperuserKey);
    assert_eq!(apply(&mut metadata, remove(&root, true)), DONE);
}

#[test]
fn the_keys_of_a_user_are_limited_and_never_replaced() {
    let mut metadata = with_users(&["ann", "bob"]);
    for byte in 0..MAX_KEYS_PER_USER as u8 {
        assert_eq!(apply(&mut metadata, add(key("ann", byte), false)), DONE);
    }

    assert_eq!(
        refusal(&metadata, add(key("ann", 99), false)),
        AccessRefused::TooManyKeys { user: user("ann") }
    );
    assert_eq!(refusal(&metadata, add(key("bob", 0), false)), AccessRefused::KeyExists);
    assert_eq!(refuse(&metadata, add(key("ann", 0), false)), DONE, "a repeated command changes nothing");
    assert_eq!(apply(&mut metadata, add(key("bob", 99), false)), DONE);
}

#[test]
fn no_debug_output_contains_a_secret() {
    let mut metadata = with_users(&["ann"]);
    let ann = AccessKey { secret: key("ann", 0xcd).secret, ..key("ann", 1) };
    let command = add(ann.clone(), false);
    apply(&mut metadata, command.clone());

    for printed in [format!("{command:?}"), format!("{metadata:?}"), format!("{metadata:#x?}")] {
        assert!(printed.contains(&ann.id.to_string()));
        assert!(!["cdcd", "0xcd", "205"].iter().any(|form| printed.contains(form)), "{printed}");
    }
}
