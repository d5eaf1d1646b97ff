//! A cluster that is open although it has certificates, and the ACLs and quotas that do not do what they seem to.

use std::collections::BTreeMap;

use manager_metadata::access::{Access, Effect, EntityName, Mismatch, QuotaEntity, Resource, UserName};
use manager_metadata::alerts::Alerts;
use manager_metadata::finding::{Reader, Subject};
use manager_metadata::{FeatureLevel, Metadata};
use raft_core::NodeId;

use super::problem::{Problem, ProblemKind};

/// How many open topics or groups a notice names.
const MAX_NAMED: usize = 20;

/// A deny that matches no client admits the client that it should keep out.
pub(super) fn problem(access: &Access) -> Option<Problem> {
    let text = unmatched(access, access.subjects_with(Effect::Deny))?;
    Some(ProblemKind::IneffectiveAcl.of_cluster(format!("a deny ACL keeps out no client, because {text}")))
}

/// Whether anyone on a network may use a cluster with certificates, although no operator has asked for that.
pub(super) fn is_open_by_default(metadata: &Metadata, alerts: &BTreeMap<NodeId, Alerts>) -> bool {
    let access = metadata.access();
    !access.is_on() && !access.is_chosen() && alerts.values().any(|alerts| alerts.relies_on_access_control)
}

pub(super) fn open_notice(metadata: &Metadata, alerts: &BTreeMap<NodeId, Alerts>) -> Option<String> {
    let when =
        if metadata.level() < FeatureLevel::CLOSED_START { " after the upgrade is finalised" } else { "" };

    is_open_by_default(metadata, alerts).then(|| {
        format!(
            "the cluster is open: anyone on the network can read, write and delete topics without a login. To close \
             the cluster, give the clients users and ACLs, and run: flotilla cluster access on. To keep the \
             cluster open, run{when}: flotilla cluster access off"
        )
    })
}

pub(super) fn notices(metadata: &Metadata, reader: &Reader) -> impl Iterator<Item = String> {
    let access = metadata.access();
    let limited = access.quotas().filter_map(|(entity, ..)| match entity {
        QuotaEntity::User(EntityName::Exactly(user))
        | QuotaEntity::UserAndClient(EntityName::Exactly(user), _) => Some(user),
        _ => None,
    });
    let found = [
        ("an allow ACL", unmatched(access, access.subjects_with(Effect::Allow))),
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
    notices
        .chain(inexact_rule.filter(|_| reader.sees(&Subject::ClusterConfigs)))
        .chain(open_cluster)
        .chain(open_dead_letters(metadata, reader))
        .chain(open_groups(metadata, reader))
}

/// The brokers copy failed jobs into a dead-letter topic, which the ACLs on the jobs' own topic do not cover.
fn open_dead_letters(metadata: &Metadata, reader: &Reader) -> Option<String> {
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
    let named = listed(
        exposed
            .iter()
            .map(|(letters, jobs)| format!("{letters} (of {})", reader.topic_name(jobs.name.as_str()))),
    )?;

    Some(format!(
        "allow.everyone.if.no.acl.found is set, so every client may read the failed jobs of a protected topic in these \
         dead-letter topics, which have no ACL: {named}. To protect a dead-letter topic, add an ACL: \
         flotilla acl allow USER read --topic NAME"
    ))
}

/// The ACLs on a queue's topic do not cover its group, whose configs decide when a job has failed and where it is sent.
fn open_groups(metadata: &Metadata, reader: &Reader) -> Option<String> {
    let access = metadata.access();
    if !access.is_on() || !access.allows_without_acl() {
        return None;
    }

    let open = metadata.share_groups().filter(|group| access.is_open(&Resource::Group(&group.name)));
    let named = listed(open.filter_map(|group| {
        let mut topics = group.topics().filter_map(|id| metadata.topic_by_id(id));
        let protected = topics.find(|topic| !access.is_open(&Resource::Topic(topic.name.as_str())))?;
        Some(format!("{:?} (of {})", group.name, reader.topic_name(protected.name.as_str())))
    }))?;

    Some(format!(
        "allow.everyone.if.no.acl.found is set, so every client may reconfigure or delete these share groups of a \
         protected topic, which have no ACL: {named}. To protect a group, add an ACL for its workers: \
         flotilla acl allow USER read --group NAME"
    ))
}

/// The first names, and the number of the others. `None` if there is no name.
fn listed(mut names: impl Iterator<Item = String>) -> Option<String> {
    let first: Vec<_> = names.by_ref().take(MAX_NAMED).collect();
    if first.is_empty() {
        return None;
    }

    Some(match names.count() {
        0 => first.join(", "),
        others => format!("{} and {others} more", first.join(", ")),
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
    use manager_metadata::access::{AccessChange, AclBinding, Operation, Pattern, Who};
    use manager_metadata::configs::{ConfigChange, ConfigResource};
    use manager_metadata::groups::GroupChange;
    use manager_metadata::testing::{apply_all, create, newest_cluster, topic_id};

    use super::*;

    /// The notice `about` the queue `payroll` with the group `workers`, if only these resources have an ACL.
    fn notice(about: &str, allows_everyone: &str, protected: &[Resource<Pattern>]) -> Option<String> {
        let change_group = |change| Command::ChangeGroup { name: "workers".to_owned(), change };
        let acl = |resource: &Resource<Pattern>| AclBinding {
            who: Who::User(UserName::new("worker").unwrap()),
            resource: resource.clone(),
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
        notices(&newest_cluster(1, &commands), &Reader::Admin).find(|notice| notice.contains(about))
    }

    #[test]
    fn an_open_cluster_on_a_network_is_a_notice_until_the_operator_decides() {
        let notice = |relies_on_access_control, changes: &[AccessChange]| {
            let commands: Vec<_> = changes.iter().cloned().map(Command::ChangeAccess).collect();
            let alerts = [(NodeId::new(1), Alerts { relies_on_access_control, ..Alerts::default() })];
            open_notice(&newest_cluster(1, &commands), &alerts.into())
        };
        let root = AccessChange::Superuser { user: UserName::new("root").unwrap(), is_superuser: true };

        assert!(notice(true, &[]).unwrap().starts_with("the cluster is open"));
        assert_eq!(notice(false, &[]), None);
        assert_eq!(notice(true, &[AccessChange::Required(false)]), None);
        assert_eq!(notice(true, &[root, AccessChange::Required(true)]), None);
    }

    #[test]
    fn an_open_dead_letter_topic_is_a_notice_only_if_the_topic_of_its_jobs_is_protected() {
        let notice = |allows_everyone, protected: &[_]| notice("dead-letter", allows_everyone, protected);
        let only_jobs = [Resource::Topic(Pattern::exactly("payroll").unwrap())];
        let text = notice("true", &only_jobs).unwrap();
        assert!(text.contains(": payroll.dead (of payroll). "), "{text}");

        assert_eq!(notice("false", &only_jobs), None);
        assert_eq!(notice("true", &[]), None);
        assert_eq!(notice("true", &[Resource::Topic(Pattern::prefix("payroll").unwrap())]), None);
    }

    #[test]
    fn an_open_share_group_is_a_notice_only_if_its_topic_is_protected() {
        let notice = |allows_everyone, protected: &[_]| notice("share groups", allows_everyone, protected);
        let both = [
            Resource::Topic(Pattern::prefix("payroll").unwrap()),
            Resource::Group(Pattern::exactly("workers").unwrap()),
        ];
        let text = notice("true", &both[..1]).unwrap();
        assert!(text.contains(": \"workers\" (of payroll). "), "{text}");

        assert_eq!(notice("false", &both[..1]), None);
        assert_eq!(notice("true", &[]), None);
        assert_eq!(notice("true", &both), None);
    }

    #[test]
    fn a_stored_rule_that_java_reads_differently_is_a_notice() {
        let notices_for = |rules| {
            let manager = NodeId::new(101);
            let knows = FeatureLevel::LISTENERS;
            let metadata = apply_all(&[
                Command::RegisterManager { manager, knows },
                Command::RaiseLevel { to: knows, managers: vec![manager] },
                Command::AlterConfigs {
                    resource: ConfigResource::Broker(None),
                    changes: vec![ConfigChange::set("ssl.principal.mapping.rules", rules)],
                },
            ]);
            notices(&metadata, &Reader::Admin).collect::<Vec<_>>()
        };

        let found = notices_for("RULE:(?i)^cn=jörg$/admin/");
        assert_eq!(found.len(), 1, "{found:?}");
        assert!(
            found[0].starts_with("in ssl.principal.mapping.rules, ") && found[0].contains("(?iu)"),
            "{found:?}"
        );
        assert!(notices_for("RULE:(?iu)^cn=jörg$/admin/").is_empty());
    }
}
