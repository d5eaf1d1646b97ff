//! Adds the ACLs of the source. It removes none, because it cannot tell them from those that were made in the destination.

use std::collections::BTreeSet;

use broker_client::{Client, Error};
use broker_core::protocol::acl::Acl;
use manager_metadata::access::AclBinding;

use crate::link::Link;
use crate::report::{Difference, Kind};

/// Kafka's resource types from topics to transactional ids. Flotilla has none for delegation tokens and users.
const RESOURCE_TYPES: std::ops::RangeInclusive<i8> = 2..=5;
/// How many ACLs one request adds.
const ACLS_AT_ONCE: usize = 1_000;
/// The name of a difference that concerns all ACLs.
const ALL: &str = "*";

/// Whether the ACL is for a type of resource that Flotilla has. The others protect nothing in the destination.
pub(crate) fn is_relevant(acl: &Acl) -> bool {
    RESOURCE_TYPES.contains(&acl.resource_type)
}

/// Why Flotilla cannot store an ACL, such as one for a group of users or for a host name.
pub(crate) fn refusal(acl: &Acl) -> Option<Difference> {
    Some(failure(acl, &AclBinding::try_from(acl).err()?))
}

fn failure(acl: &Acl, why: &dyn std::fmt::Display) -> Difference {
    let text = format!("the ACL of {} for '{}' is not copied: {why}", acl.principal, acl.resource_name);
    Difference::new(Kind::Acl, &acl.principal, text)
}

impl Link {
    /// Returns what has failed. It does nothing unless the link copies ACLs.
    pub(crate) async fn copy_acls(&self) -> Vec<Difference> {
        let copy = async |wanted| add(&self.destination, &wanted).await;
        self.with_source_acls(copy).await
    }

    /// The ACLs that the destination lacks, if the link copies ACLs.
    pub(crate) async fn compare_acls(&self) -> Vec<Difference> {
        let compare = async |wanted| {
            let absent =
                |acl: &Acl| refusal(acl).unwrap_or_else(|| failure(acl, &"start `flotilla link run --acls`"));
            Ok(missing(&self.destination, &wanted).await?.iter().map(absent).collect())
        };
        self.with_source_acls(compare).await
    }

    /// The principals of these ACLs that no client of the destination cluster can have.
    pub(crate) async fn unmatched_principals(&self, acls: &[Acl]) -> Vec<Difference> {
        let users =
            acls.iter().filter(|acl| is_relevant(acl)).filter_map(|acl| acl.principal.strip_prefix("User:"));
        let difference = |(user, why)| {
            let text =
                format!("the ACLs of User:{user} match no client in the destination cluster, because {why}");
            Difference::new(Kind::Acl, &format!("User:{user}"), text)
        };

        match self.destination.unmatched_subjects(users).await {
            Ok(unmatched) => unmatched.into_iter().map(difference).collect(),
            Err(error) => {
                let text = format!(
                    "cannot check the ACLs for certificate subjects against the destination cluster's \
                     ssl.principal.mapping.rules: {error}"
                );
                vec![Difference::new(Kind::Acl, ALL, text)]
            }
        }
    }

    async fn with_source_acls(
        &self,
        work: impl AsyncFnOnce(BTreeSet<Acl>) -> Result<Vec<Difference>, Error>,
    ) -> Vec<Difference> {
        if !self.copies_acls {
            return Vec::new();
        }
        let unknown = |cluster: &str, error: Error| {
            vec![Difference::new(
                Kind::Acl,
                ALL,
                format!("cannot copy the ACLs, because a request to the {cluster} cluster failed: {error}"),
            )]
        };

        match self.source.describe_acls(None).await {
            Ok(acls) => {
                let unmatched = self.unmatched_principals(&acls).await;
                let failures = work(acls.into_iter().collect()).await;
                [failures.unwrap_or_else(|error| unknown("destination", error)), unmatched].concat()
            }
            Err(error) => unknown("source", error),
        }
    }
}

/// Adds the ACLs that a cluster lacks. Returns what has failed.
pub(crate) async fn add(client: &Client, wanted: &BTreeSet<Acl>) -> Result<Vec<Difference>, Error> {
    let mut failures = Vec::new();
    for part in missing(client, wanted).await?.chunks(ACLS_AT_ONCE) {
        for (acl, outcome) in part.iter().zip(client.create_acls(part).await?) {
            failures.extend(outcome.err().map(|error| failure(acl, &error)));
        }
    }
    Ok(failures)
}

async fn missing(client: &Client, wanted: &BTreeSet<Acl>) -> Result<Vec<Acl>, Error> {
    let present: BTreeSet<Acl> = client.describe_acls(None).await?.into_iter().collect();

    // The cluster may spell an ACL differently, for example its IPv6 address.
    let stored =
        |acl: &Acl| AclBinding::try_from(acl).map_or_else(|_| acl.clone(), |binding| Acl::from(&binding));
    Ok(wanted.iter().filter(|acl| is_relevant(acl) && !present.contains(&stored(acl))).cloned().collect())
}
