//! The record of the ACLs that links have copied, which needs feature level 15.

use super::access::{at_level, user};
use super::*;
use crate::state::access::{AccessChange, AclBinding, Effect, Operation, Resource, Who};

fn acl(name: &str) -> AclBinding {
    AclBinding {
        who: Who::User(user(name)),
        resource: Resource::Cluster,
        operation: Operation::Describe,
        from: None,
        effect: Effect::Allow,
    }
}

fn copy(source: &str, names: &[&str]) -> Command {
    let add = names.iter().map(|name| acl(name)).collect();
    Command::ChangeAccess(AccessChange::CopyRules { source: source.to_owned(), add })
}

#[test]
fn an_acl_has_its_sources_until_it_is_removed() {
    let mut metadata = at_level(FeatureLevel::COPIED_ACLS);
    let mut change = |command| {
        assert_eq!(apply(&mut metadata, command), Response::ChangeAccess(Ok(())));
        assert_eq!(Metadata::decode(&metadata.encode()).as_ref(), Ok(&metadata));
        ["east", "west"]
            .map(|source| metadata.access().rules_copied_from(source).cloned().collect::<Vec<_>>())
    };
    let rules = |add, remove| Command::ChangeAccess(AccessChange::Rules { add, remove });

    assert_eq!(change(rules(vec![acl("ann"), acl("own")], vec![])), [vec![], vec![]]);
    assert_eq!(change(copy("east", &["ann", "bob"])), [vec![acl("ann"), acl("bob")], vec![]]);
    assert_eq!(change(copy("west", &["ann"])), [vec![acl("ann"), acl("bob")], vec![acl("ann")]]);
    assert_eq!(change(rules(vec![], vec![acl("ann")])), [vec![acl("bob")], vec![]]);
    assert_eq!(change(rules(vec![acl("ann")], vec![])), [vec![acl("bob")], vec![]]);
    assert_eq!(copy("east", &[]).level(), FeatureLevel::new(15));
}
