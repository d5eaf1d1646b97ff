//! The ACLs and quotas that do not do what they seem to.

use manager_metadata::access::{Access, Effect, EntityName, Mismatch, QuotaEntity, Resource, UserName, Who};

use super::problem::{Problem, ProblemKind};

/// A deny that matches no client admits the client that it should keep out.
pub(super) fn problem(access: &Access) -> Option<Problem> {
    let text = unmatched(access, users_with(access, Effect::Deny))?;
    Some(ProblemKind::IneffectiveAcl.of_cluster(format!("a deny ACL keeps out no client, because {text}")))
}

pub(super) fn notices(access: &Access) -> impl Iterator<Item = String> {
    let limited = access.quotas().filter_map(|(entity, ..)| match entity {
        QuotaEntity::User(EntityName::Exactly(user))
        | QuotaEntity::UserAndClient(EntityName::Exactly(user), _) => Some(user),
        _ => None,
    });
    let found = [
        ("an allow ACL", unmatched(access, users_with(access, Effect::Allow))),
        ("a quota", unmatched(access, limited)),
        ("a superuser's name", unmatched(access, access.superusers())),
    ];
    let notices =
        found.into_iter().filter_map(|(what, text)| Some(format!("{what} has no effect, because {}", text?)));

    let open_cluster = (access.is_on() && access.is_open(&Resource::Cluster)).then(|| {
        "allow.everyone.if.no.acl.found is set and the cluster has no ACL, so every client may change ACLs and \
         passwords. To end that, add an ACL as a superuser: flotilla acl allow USER all --cluster"
            .to_owned()
    });
    notices.chain(open_cluster)
}

fn users_with(access: &Access, effect: Effect) -> impl Iterator<Item = &UserName> {
    access.rules().filter_map(move |rule| match &rule.who {
        Who::User(user) if rule.effect == effect => Some(user),
        _ => None,
    })
}

/// Explains the first of these users that no client can be, and counts the others. Equal users must be neighbours.
fn unmatched<'a>(access: &Access, users: impl Iterator<Item = &'a UserName>) -> Option<String> {
    let mut previous = None;
    let distinct = users.filter(|user| previous.replace(*user) != Some(*user));
    let mut found = distinct.filter_map(|user| Some((user, access.mismatch(user)?)));

    let (first, why): (_, Mismatch) = found.next()?;
    let others = match found.count() {
        0 => String::new(),
        count => format!(" or {count} more such users"),
    };
    Some(format!("no certificate has the user {first:?}{others}: {why}"))
}
