//! The ACLs and quotas that do not do what they seem to.

use std::collections::BTreeMap;

use manager_metadata::Metadata;
use manager_metadata::access::{Access, Effect, EntityName, Mismatch, QuotaEntity, Resource, UserName, Who};

use super::problem::{Problem, ProblemKind};

/// How many open dead-letter topics a notice names.
const MAX_OPEN_TOPICS: usize = 20;

/// A deny that matches no client admits the client that it should keep out.
pub(super) fn problem(access: &Access) -> Option<Problem> {
    let text = unmatched(access, users_with(access, Effect::Deny))?;
    Some(ProblemKind::IneffectiveAcl.of_cluster(format!("a deny ACL keeps out no client, because {text}")))
}

pub(super) fn notices(metadata: &Metadata) -> impl Iterator<Item = String> {
    let access = metadata.access();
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
    let inexact_rule =
        access.principal_rules().difference().map(|why| format!("in ssl.principal.mapping.rules, {why}"));
    notices.chain(inexact_rule).chain(open_cluster).chain(open_dead_letters(metadata))
}

/// The brokers copy failed jobs into a dead-letter topic, which the ACLs on the jobs' own topic do not cover.
fn open_dead_letters(metadata: &Metadata) -> Option<String> {
    let access = metadata.access();
    if !access.is_on() || !access.allows_without_acl() {
        return None;
    }

    let is_open = |topic: &str| access.is_open(&Resource::Topic(topic));
    let exposed = metadata.share_groups().filter_map(|group| {
        let letters =
            metadata.group_configs(&group.name).dead_letter_topic.filter(|it| is_open(it.as_str()))?;
        let mut topics = group.topics().filter_map(|id| metadata.topic_by_id(id));
        Some((letters, topics.find(|topic| !is_open(topic.name.as_str()))?))
    });
    let exposed: BTreeMap<_, _> = exposed.collect();
    if exposed.is_empty() {
        return None;
    }

    let named =
        exposed.iter().take(MAX_OPEN_TOPICS).map(|(letters, jobs)| format!("{letters} (of {})", jobs.name));
    let others = match exposed.len().saturating_sub(MAX_OPEN_TOPICS) {
        0 => String::new(),
        count => format!(" and {count} more"),
    };
    Some(format!(
        "allow.everyone.if.no.acl.found is set, so every client may read the failed jobs of a protected topic in these \
         dead-letter topics, which have no ACL: {}{others}. To protect a dead-letter topic, add an ACL: \
         flotilla acl allow USER read --topic NAME",
        named.collect::<Vec<_>>().join(", ")
    ))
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

#[cfg(test)]
mod tests {
    use manager_metadata::Command;
    use manager_metadata::access::{AccessChange, AclBinding, Operation, Pattern};
    use manager_metadata::configs::{ConfigChange, ConfigResource};
    use manager_metadata::groups::GroupChange;
    use manager_metadata::testing::{create, newest_cluster, topic_id};

    use super::*;

    /// The notice for the queue `payroll`, if only these topics have an ACL.
    fn notice(allows_everyone: &str, protected: &[Pattern]) -> Option<String> {
        let change_group = |change| Command::ChangeGroup { name: "workers".to_owned(), change };
        let acl = |pattern: &Pattern| AclBinding {
            who: Who::User(UserName::new("worker").unwrap()),
            resource: Resource::Topic(pattern.clone()),
            operation: Operation::Read,
            from: None,
            effect: Effect::Allow,
        };
        let root = UserName::new("root").unwrap();

        let commands = [
            create("payroll", 7, &[&[1]]),
            change_group(GroupChange::Subscribe(vec![topic_id(7)])),
            change_group(GroupChange::Configs(vec![ConfigChange::set(
                "errors.deadletterqueue.topic.name",
                "payroll.dead",
            )])),
            Command::AlterConfigs {
                resource: ConfigResource::Broker(None),
                changes: vec![ConfigChange::set("allow.everyone.if.no.acl.found", allows_everyone)],
            },
            Command::ChangeAccess(AccessChange::Rules {
                add: protected.iter().map(acl).collect(),
                remove: Vec::new(),
            }),
            Command::ChangeAccess(AccessChange::Superuser { user: root, is_superuser: true }),
            Command::ChangeAccess(AccessChange::Required(true)),
        ];
        notices(&newest_cluster(1, &commands)).find(|notice| notice.contains("dead-letter"))
    }

    #[test]
    fn an_open_dead_letter_topic_is_a_notice_only_if_the_topic_of_its_jobs_is_protected() {
        let only_jobs = [Pattern::exactly("payroll").unwrap()];
        let text = notice("true", &only_jobs).unwrap();
        assert!(text.contains(": payroll.dead (of payroll). "), "{text}");

        assert_eq!(notice("false", &only_jobs), None);
        assert_eq!(notice("true", &[]), None);
        assert_eq!(notice("true", &[Pattern::prefix("payroll").unwrap()]), None);
    }
}
