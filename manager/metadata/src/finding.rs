//! The texts of the status and of events, with what they reveal, and who may read them.
//!
//! No conversion turns a plain text into a [`Finding`], so each new notice has to declare its subjects.

use std::fmt;
use std::net::IpAddr;
use std::ops::Deref;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::state::access::{Access, Effect, MAX_RESOURCE_BYTES, Operation, Resource, UserName, Who};

/// A text for operators. A [`Reader`] gets it only with the right to see each of its subjects.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finding {
    /// The text.
    pub text: String,
    /// What the text reveals, besides nodes and counts.
    pub subjects: Vec<Subject>,
}

/// Something that ACLs can hide. Brokers report these to managers, so a new variant needs a feature level.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Subject {
    /// The name or the state of a topic.
    Topic(String),
    /// The name or the state of a group.
    Group(String),
    /// The configs of a topic.
    TopicConfigs(String),
    /// The configs of a group.
    GroupConfigs(String),
    /// The cluster configs.
    ClusterConfigs,
    /// The name or the state of any topic or group.
    Any,
}

/// Who asks for the status or for events. The reader may describe the cluster.
#[derive(Clone, Debug, Default)]
pub enum Reader {
    /// A node, or a client with the admin token.
    #[default]
    Admin,
    /// A client, to whom the ACLs apply.
    Client {
        /// The user, or `ANONYMOUS`.
        user: UserName,
        /// The address of the client.
        from: IpAddr,
        /// The ACLs at the time of the request.
        access: Arc<Access>,
    },
}

impl Finding {
    /// A text that names no topic and no group, and shows no config.
    pub fn general(text: String) -> Self {
        Self { text, subjects: Vec::new() }
    }

    /// A text about one subject.
    pub fn of(subject: Subject, text: String) -> Self {
        Self { text, subjects: vec![subject] }
    }

    /// A text about a topic.
    pub fn of_topic(topic: &str, text: String) -> Self {
        Self::general(text).and_topic(topic)
    }

    /// A text about a group.
    pub fn of_group(group: &str, text: String) -> Self {
        // No ACL can tell apart names that differ only after this length.
        Self::of(Subject::Group(group.chars().take(MAX_RESOURCE_BYTES + 1).collect()), text)
    }

    /// The same text, which also names this topic.
    #[must_use]
    pub fn and_topic(mut self, topic: &str) -> Self {
        self.subjects.push(Subject::Topic(topic.to_owned()));
        self
    }
}

impl Deref for Finding {
    type Target = str;

    fn deref(&self) -> &str {
        &self.text
    }
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

impl Reader {
    /// Whether the reader may see all subjects of a finding.
    pub fn may_read(&self, finding: &Finding) -> bool {
        finding.subjects.iter().all(|subject| self.sees(subject))
    }

    /// Whether the reader may describe a topic.
    pub fn sees_topic(&self, topic: &str) -> bool {
        self.may(Operation::Describe, &Resource::Topic(topic))
    }

    /// The name of a topic, or a placeholder. For a text that the reader needs in any case.
    pub fn topic_name<'a>(&self, topic: &'a str) -> &'a str {
        if self.sees_topic(topic) { topic } else { "(hidden topic)" }
    }

    /// Whether the reader may see a subject.
    pub fn sees(&self, subject: &Subject) -> bool {
        let Self::Client { user, from, access } = self else { return true };

        match subject {
            Subject::Topic(name) => self.sees_topic(name),
            Subject::Group(name) => self.may(Operation::Describe, &Resource::Group(name)),
            Subject::TopicConfigs(name) => self.may(Operation::DescribeConfigs, &Resource::Topic(name)),
            Subject::GroupConfigs(name) => self.may(Operation::DescribeConfigs, &Resource::Group(name)),
            Subject::ClusterConfigs => {
                !access.denies(user, *from, Operation::DescribeConfigs, &Resource::Cluster)
            }
            Subject::Any => access.is_superuser(user.as_str()) || describes_all(access, user, *from),
        }
    }

    fn may(&self, operation: Operation, resource: &Resource<&str>) -> bool {
        match self {
            Self::Admin => true,
            Self::Client { user, from, access } => access.permits(Some(user), *from, operation, resource),
        }
    }
}

/// Whether a user may describe every topic and every group, without any exception.
fn describes_all(access: &Access, user: &UserName, from: IpAddr) -> bool {
    // Only an ACL for all names matches the empty name.
    let is_allowed = [Resource::Topic(""), Resource::Group("")]
        .iter()
        .all(|all| !access.is_on() || access.allows_explicitly(user, from, Operation::Describe, all));
    let has_exception = || {
        access.rules().any(|acl| {
            acl.effect == Effect::Deny
                && matches!(acl.operation, Operation::All | Operation::Describe)
                && (acl.who == Who::Everyone || matches!(&acl.who, Who::User(denied) if denied == user))
        })
    };

    is_allowed && !has_exception()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Command;
    use crate::state::access::{AccessChange, AclBinding, Pattern};
    use crate::testing::newest_cluster;

    fn reader(name: &str) -> Reader {
        let user = |name| UserName::new(name).unwrap();
        let acl = |name, effect, operation, resource| AclBinding {
            who: Who::User(user(name)),
            resource,
            operation,
            from: None,
            effect,
        };
        let shop = Pattern::prefix("shop-").unwrap();

        let mut add = vec![
            acl("ann", Effect::Allow, Operation::Read, Resource::Topic(shop.clone())),
            acl("ann", Effect::Allow, Operation::All, Resource::Group(shop.clone())),
            acl("ann", Effect::Deny, Operation::DescribeConfigs, Resource::Cluster),
            acl("bob", Effect::Deny, Operation::All, Resource::Group(shop)),
        ];
        for name in ["bob", "monitor"] {
            add.push(acl(name, Effect::Allow, Operation::Describe, Resource::Topic(Pattern::Any)));
            add.push(acl(name, Effect::Allow, Operation::Describe, Resource::Group(Pattern::Any)));
        }
        let changes = [
            AccessChange::Rules { add, remove: Vec::new() },
            AccessChange::Superuser { user: user("root"), is_superuser: true },
            AccessChange::Required(true),
        ];

        let access = newest_cluster(1, &changes.map(Command::ChangeAccess)).access().clone();
        Reader::Client { user: user(name), from: [127, 0, 0, 1].into(), access }
    }

    #[test]
    fn each_subject_needs_the_right_that_its_own_requests_need() {
        for (subject, expected) in [
            (Subject::Topic("shop-a".to_owned()), ["ann", "bob", "monitor", "root"].as_slice()),
            (Subject::Topic("hr".to_owned()), &["bob", "monitor", "root"]),
            (Subject::Group("shop-a".to_owned()), &["ann", "monitor", "root"]),
            (Subject::TopicConfigs("shop-a".to_owned()), &["root"]),
            (Subject::GroupConfigs("shop-a".to_owned()), &["ann", "root"]),
            (Subject::ClusterConfigs, &["bob", "monitor", "root"]),
            (Subject::Any, &["monitor", "root"]),
        ] {
            let users = ["ann", "bob", "monitor", "root"].into_iter();
            let seeing: Vec<_> = users.filter(|name| reader(name).sees(&subject)).collect();
            assert_eq!(seeing, expected, "{subject:?}");
        }
    }

    #[test]
    fn a_finding_needs_all_its_subjects() {
        let long = format!("shop-{}", "é".repeat(1000));
        let finding = Finding::of_group(&long, "text".to_owned());

        assert!(reader("ann").may_read(&finding) && !reader("bob").may_read(&finding));
        assert!(!reader("ann").may_read(&finding.and_topic("hr")));
    }
}
