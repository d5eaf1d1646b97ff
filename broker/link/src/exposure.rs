//! Keeps records that anonymous clients cannot read out of a cluster in which they could.

use std::collections::BTreeSet;
use std::time::Duration;

use broker_client::Client;
use broker_core::protocol::acl::Acl;
use manager_metadata::access::{AclBinding, Effect, Operation, Pattern, Resource, UserName, Who};
use tokio::time::Instant;

use crate::diff::TopicDiff;
use crate::link::{Error, Link};

/// How often a link checks that a topic is still open at the source, which may log each check as a failed login.
const RECHECK: Duration = Duration::from_secs(60);

/// The topics that a running link has last found open at the source.
pub(crate) struct Checked {
    topics: BTreeSet<String>,
    at: Instant,
}

impl Checked {
    pub(crate) fn nothing() -> Self {
        Self { topics: BTreeSet::new(), at: Instant::now() }
    }
}

impl Link {
    /// Fails if a link that starts now would refuse, after it has copied the ACLs. Changes nothing.
    pub(crate) async fn rehearse_exposure(&self, diff: &TopicDiff) -> Result<(), Error> {
        let mut exposed = self.exposed(&diff.copied_topics(), &mut BTreeSet::new()).await?;
        if self.copies_acls && !exposed.is_empty() {
            let acls = self.source.describe_acls(None).await.map_err(Error::Source)?;
            let denied = denied_to_anonymous(&acls);
            exposed.retain(|name| !denied.iter().any(|pattern| matches(pattern, name)));
        }

        if exposed.is_empty() { Ok(()) } else { Err(Error::Exposed(exposed)) }
    }

    /// The topics that this link would open to anonymous clients. `public` collects those that are open at the source.
    async fn exposed(&self, topics: &[&str], public: &mut BTreeSet<String>) -> Result<Vec<String>, Error> {
        let destination: Side<'_> = (&self.destination, Error::Destination);
        self.exposed_between((&self.source, Error::Source), destination, topics, public).await
    }

    /// The same for records that return to the source.
    pub(crate) async fn exposed_at_source(&self, topics: &[&str]) -> Result<Vec<String>, Error> {
        let destination: Side<'_> = (&self.destination, Error::Destination);
        self.exposed_between(destination, (&self.source, Error::Source), topics, &mut BTreeSet::new()).await
    }

    /// Takes the exposed topics out of a diff, so that no loop copies them, and returns their names.
    pub(crate) async fn withhold_exposed(
        &self,
        diff: &mut TopicDiff,
        checked: &mut Checked,
    ) -> Result<Vec<String>, Error> {
        if checked.at.elapsed() >= RECHECK {
            *checked = Checked::nothing();
        }
        let mut unchecked = diff.copied_topics();
        unchecked.retain(|name| !checked.topics.contains(*name));
        let exposed = self.exposed(&unchecked, &mut checked.topics).await?;

        for name in &exposed {
            diff.absent.remove(name);
            if let Some(pair) = diff.linked.remove(name) {
                diff.withheld.insert(name.clone(), pair.copy);
            }
            diff.unknown.insert(name.clone(), warning(name));
        }
        Ok(exposed)
    }

    async fn exposed_between(
        &self,
        (from, from_error): Side<'_>,
        (to, to_error): Side<'_>,
        topics: &[&str],
        public: &mut BTreeSet<String>,
    ) -> Result<Vec<String>, Error> {
        // What the link reads without credentials, anyone can read.
        if self.allows_anonymous || !from.has_credentials() {
            return Ok(Vec::new());
        }

        let open = to.unprotected_topics(topics).await.map_err(to_error)?;
        public.extend(from.open_topics(&open).await.map_err(from_error)?.into_iter().map(str::to_owned));
        Ok(open.into_iter().filter(|name| !public.contains(*name)).map(str::to_owned).collect())
    }
}

/// A cluster, and how to report its failures.
type Side<'a> = (&'a Client, fn(broker_client::Error) -> Error);

fn warning(topic: &str) -> String {
    format!(
        "topic '{topic}' is not copied, because anonymous clients cannot read it at the source, and could in the \
         destination cluster: require authentication in the destination cluster, or add --allow-anonymous"
    )
}

/// The topics that an ACL keeps anonymous clients from reading, from any address.
pub(crate) fn denied_to_anonymous(acls: &[Acl]) -> Vec<Pattern> {
    let acls = acls.iter().filter_map(|acl| AclBinding::try_from(acl).ok());
    let denials = acls.filter(|acl| {
        acl.effect == Effect::Deny
            && matches!(acl.operation, Operation::All | Operation::Read)
            && (acl.who == Who::Everyone || acl.who == Who::User(UserName::anonymous().clone()))
    });

    denials
        .filter_map(|acl| match acl.resource {
            Resource::Topic(pattern) if acl.from.is_none() => Some(pattern),
            _ => None,
        })
        .collect()
}

pub(crate) fn matches(pattern: &Pattern, topic: &str) -> bool {
    match pattern {
        Pattern::Any => true,
        Pattern::Exactly(name) => topic == name.as_str(),
        Pattern::Prefix(start) => topic.starts_with(start.as_str()),
    }
}
