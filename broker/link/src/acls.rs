//! Follows the ACLs of the source.
//!
//! The destination records which of its ACLs the source has had. The link removes such a copy once the source has
//! revoked the original, even if no link was running at that time. The other ACLs of the destination stay.

use std::collections::BTreeSet;

use broker_client::{Client, Error};
use broker_core::protocol::acl::{Acl, operation_name};
use manager_metadata::access::{AclBinding, Effect};

use crate::diff::TopicDiff;
use crate::link::Link;
use crate::report::{Difference, Kind, Report, named};

/// Kafka's resource types from topics to transactional ids. Flotilla has none for delegation tokens and users.
const RESOURCE_TYPES: std::ops::RangeInclusive<i8> = 2..=5;
/// How many ACLs one request adds or removes.
const ACLS_AT_ONCE: usize = 1_000;
/// The name of a difference that concerns all ACLs.
const ALL: &str = "*";
const START: &str = "start `flotilla link run --acls`";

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

fn unrevoked(acl: &Acl, why: &dyn std::fmt::Display) -> Difference {
    let rule = AclBinding::try_from(acl).map_or_else(
        |_| "applies to".to_owned(),
        |it| {
            let verb = if it.effect == Effect::Allow { "allows" } else { "denies" };
            format!("{verb} {} on", operation_name(it.operation))
        },
    );
    let text = format!(
        "the ACL of {} that {rule} '{}' exists in the destination cluster, but not at the source: {why}",
        acl.principal, acl.resource_name
    );
    Difference::new(Kind::Acl, &acl.principal, text)
}

/// Whether the clients have moved to the destination. They must keep their permissions while the source is dismantled.
fn has_moved(diff: &TopicDiff) -> bool {
    diff.has_promoted && diff.linked.is_empty() && diff.withheld.is_empty()
}

impl Link {
    /// Adds and removes ACLs, and returns what has failed. It does nothing unless the link copies ACLs.
    pub(crate) async fn copy_acls(&self, diff: &TopicDiff) -> Vec<Difference> {
        let copy = async |wanted: BTreeSet<Acl>| {
            let Some(copied) = self.destination.copied_acls(&diff.cluster).await? else {
                return add(&self.destination, &wanted).await;
            };
            let copied: BTreeSet<Acl> = copied.into_iter().collect();
            let mut failures =
                create(&self.destination, &lacking(&wanted, &copied), Some(&diff.cluster)).await?;

            let revoked = if has_moved(diff) { Vec::new() } else { surplus(copied, &wanted) };
            for part in revoked.chunks(ACLS_AT_ONCE) {
                for (acl, outcome) in part.iter().zip(self.destination.delete_acls(part).await?) {
                    failures.extend(outcome.err().map(|error| unrevoked(acl, &error)));
                }
            }
            Ok(failures)
        };
        self.with_source_acls(copy).await
    }

    /// The ACLs that the destination lacks, if the link copies ACLs.
    pub(crate) async fn missing_acls(&self) -> Vec<Difference> {
        let compare = async |wanted| {
            let absent = |acl: &Acl| refusal(acl).unwrap_or_else(|| failure(acl, &START));
            Ok(missing(&self.destination, &wanted).await?.iter().map(absent).collect())
        };
        self.with_source_acls(compare).await
    }

    /// Reports the ACLs that only the destination has, if the link copies ACLs. Its own ACLs are only a warning.
    pub(crate) async fn check_surplus_acls(&self, diff: &TopicDiff, report: &mut Report) {
        if !self.copies_acls || has_moved(diff) {
            return;
        }
        let lists = async {
            let original: BTreeSet<Acl> = self.source.describe_acls(None).await?.into_iter().collect();
            let present = self.destination.describe_acls(None).await?;
            let copied = self.destination.copied_acls(&diff.cluster).await?;
            Ok::<_, Error>((surplus(present, &original), copied.map(BTreeSet::from_iter)))
        };
        let (surplus, copied) = match lists.await {
            Ok(lists) => lists,
            Err(error) => return report.add(Kind::Acl, ALL, format!("cannot compare the ACLs: {error}")),
        };

        let mut own = BTreeSet::new();
        for acl in surplus {
            match &copied {
                Some(copied) if copied.contains(&acl) => report.extend([unrevoked(&acl, &START)]),
                Some(_) => drop(own.insert(acl.principal)),
                None => {
                    let remedy = "below feature level 15, a link removes no ACL. Use `flotilla acl remove`";
                    report.extend([unrevoked(&acl, &remedy)]);
                }
            }
        }
        if !own.is_empty() {
            report.warnings.push(format!(
                "the destination cluster has ACLs for {} that the source lacks, and that this link has not copied: \
                 check them with `flotilla acl list`",
                named(&Vec::from_iter(own), "principal")
            ));
        }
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
    create(client, &missing(client, wanted).await?, None).await
}

async fn create(client: &Client, acls: &[Acl], source: Option<&str>) -> Result<Vec<Difference>, Error> {
    let mut failures = Vec::new();
    for part in acls.chunks(ACLS_AT_ONCE) {
        for (acl, outcome) in part.iter().zip(client.create_acls(part, source).await?) {
            failures.extend(outcome.err().map(|error| failure(acl, &error)));
        }
    }
    Ok(failures)
}

async fn missing(client: &Client, wanted: &BTreeSet<Acl>) -> Result<Vec<Acl>, Error> {
    Ok(lacking(wanted, &client.describe_acls(None).await?.into_iter().collect()))
}

/// The ACLs that are wanted, and not present.
fn lacking(wanted: &BTreeSet<Acl>, present: &BTreeSet<Acl>) -> Vec<Acl> {
    wanted.iter().filter(|acl| is_relevant(acl) && !present.contains(&stored(acl))).cloned().collect()
}

/// The ACLs that are present, and not wanted.
fn surplus(present: impl IntoIterator<Item = Acl>, wanted: &BTreeSet<Acl>) -> Vec<Acl> {
    let wanted: BTreeSet<Acl> = wanted.iter().map(stored).collect();
    present.into_iter().filter(|acl| !wanted.contains(acl)).collect()
}

/// Flotilla may spell an ACL differently than the source, for example its IPv6 address.
fn stored(acl: &Acl) -> Acl {
    AclBinding::try_from(acl).map_or_else(|_| acl.clone(), |binding| Acl::from(&binding))
}
