//! Keeps records that anonymous clients cannot read out of a cluster in which they could.

use std::collections::BTreeSet;
use std::time::Duration;

use broker_client::Client;
use tokio::time::Instant;

use crate::diff::TopicDiff;
use crate::link::{Error, Link};

/// How often a running link checks topics that have passed. A cluster may log each check as a failed login.
const RECHECK: Duration = Duration::from_secs(60);

/// The topics that a running link has last found safe to copy.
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
    /// The topics that this link would open to anonymous clients.
    pub(crate) async fn exposed(&self, topics: &[&str]) -> Result<Vec<String>, Error> {
        self.exposed_between((&self.source, Error::Source), (&self.destination, Error::Destination), topics)
            .await
    }

    /// The same for records that return to the source.
    pub(crate) async fn exposed_at_source(&self, topics: &[&str]) -> Result<Vec<String>, Error> {
        self.exposed_between((&self.destination, Error::Destination), (&self.source, Error::Source), topics)
            .await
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
        let exposed = self.exposed(&unchecked).await?;
        checked.topics.extend(unchecked.into_iter().map(str::to_owned));

        for name in &exposed {
            checked.topics.remove(name);
            diff.absent.remove(name);
            diff.linked.remove(name);
            diff.unknown.insert(name.clone(), warning(name));
        }
        Ok(exposed)
    }

    async fn exposed_between(
        &self,
        (from, from_error): Side<'_>,
        (to, to_error): Side<'_>,
        topics: &[&str],
    ) -> Result<Vec<String>, Error> {
        // What the link reads without credentials, anyone can read.
        if self.allows_anonymous || !from.has_credentials() {
            return Ok(Vec::new());
        }

        let open: Vec<&str> = to.open_topics(topics).await.map_err(to_error)?.into_iter().collect();
        let public = from.open_topics(&open).await.map_err(from_error)?;
        Ok(open.into_iter().filter(|name| !public.contains(name)).map(str::to_owned).collect())
    }
}

/// A cluster, and how to report its failures.
type Side<'a> = (&'a Client, fn(broker_client::Error) -> Error);

pub(crate) fn warning(topic: &str) -> String {
    format!(
        "topic '{topic}' is not copied, because anonymous clients cannot read it at the source, and could in the \
         destination cluster: require authentication in the destination cluster, or add --allow-anonymous"
    )
}
