//! Says in words what a command has changed about users, ACLs and access keys. No text contains a secret.

use crate::finding::Finding;
use crate::state::access::{
    Access, AccessChange, AclBinding, Effect, Mechanism, Pattern, Resource, UserName,
};

/// How many ACLs of one command are described. More are counted.
const MAX_DESCRIBED: usize = 32;

/// One sentence for each effect of a change that has led from `before` to `after`.
pub(crate) fn describe(change: &AccessChange, before: &Access, after: &Access) -> Vec<Finding> {
    let texts = match change {
        AccessChange::Rules { add, remove } => {
            return [acls(remove, after, before, "removed"), acls(add, before, after, "added")].concat();
        }
        AccessChange::CopyRules { add, .. } => return acls(add, before, after, "copied by a link"),
        AccessChange::Password { user, mechanism, .. }
        | AccessChange::OrdinaryPassword { user, mechanism, .. } => {
            let keys = before.keys().ids_of(user).into_iter().filter(|id| after.keys().get(*id).is_none());
            let keys = keys.map(|id| format!("access key {id} of user {user} was deleted"));
            keys.chain([password(user, *mechanism, before, after)]).collect()
        }
        AccessChange::AddKey { key, .. } => {
            vec![format!("access key {} of user {} was created", key.id, key.user)]
        }
        AccessChange::RemoveKey { id, .. } => Vec::from_iter(
            before.keys().get(*id).map(|key| format!("access key {id} of user {} was deleted", key.user)),
        ),
        AccessChange::Superuser { user, is_superuser: true } => {
            vec![format!("user {user} is now a superuser")]
        }
        AccessChange::Superuser { user, is_superuser: false } => {
            vec![format!("user {user} is no longer a superuser")]
        }
        _ => Vec::new(),
    };
    texts.into_iter().map(Finding::general).collect()
}

fn password(user: &UserName, mechanism: Mechanism, before: &Access, after: &Access) -> String {
    let name = mechanism.name();

    match (before.has_password(user), after.has_password(user)) {
        (false, _) => format!("user {user} was created, with a {name} password"),
        (_, false) => format!("user {user} was deleted"),
        _ if after.credential(user, mechanism).is_some() => {
            format!("the {name} password of user {user} was set")
        }
        _ => format!("the {name} password of user {user} was removed"),
    }
}

/// Those of the ACLs that `without` lacks and `with` has.
fn acls(named: &[AclBinding], without: &Access, with: &Access, verb: &str) -> Vec<Finding> {
    let changed: Vec<_> = named.iter().filter(|acl| !without.has_rule(acl) && with.has_rule(acl)).collect();
    if changed.len() > MAX_DESCRIBED {
        return vec![Finding::general(format!("{} ACLs were {verb}", changed.len()))];
    }

    changed.into_iter().map(|it| acl(it, verb)).collect()
}

fn acl(AclBinding { who, resource, operation, from, effect }: &AclBinding, verb: &str) -> Finding {
    let effect = if *effect == Effect::Allow { "allows" } else { "denies" };
    let from = from.map(|address| format!(" from {address}")).unwrap_or_default();
    let text = format!("an ACL that {effect} {who} {operation:?} on {}{from} was {verb}", named(resource));

    match resource {
        Resource::Topic(Pattern::Exactly(name) | Pattern::Prefix(name)) => {
            Finding::of_topic(name.as_str(), text)
        }
        Resource::Group(Pattern::Exactly(name) | Pattern::Prefix(name)) => {
            Finding::of_group(name.as_str(), text)
        }
        _ => Finding::general(text),
    }
}

/// For example `topic 'orders'`, or `every group that begins with 'shop-'`.
fn named(resource: &Resource<Pattern>) -> String {
    let (noun, pattern) = match resource {
        Resource::Cluster => return "the cluster".to_owned(),
        Resource::Topic(pattern) => ("topic", pattern),
        Resource::Group(pattern) => ("group", pattern),
        Resource::TransactionalId(pattern) => ("transactional id", pattern),
    };

    match pattern {
        Pattern::Any => format!("every {noun}"),
        Pattern::Exactly(name) => format!("{noun} '{}'", name.as_str().escape_debug()),
        Pattern::Prefix(start) => {
            format!("every {noun} that begins with '{}'", start.as_str().escape_debug())
        }
    }
}
