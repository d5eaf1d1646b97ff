//! Checks that the source's lists of topics and groups are complete.
//!
//! Kafka omits what the user may not describe, without an error. A request for a certain name does get an error, even if that name
//! does not exist. So the link asks for each name in a pattern, and for an invented name where a pattern has a wildcard.

use std::collections::BTreeSet;

use broker_client::{Client, CoordinatorType, Error};
use broker_core::protocol::acl::Acl;
use broker_core::service::group::GroupType;
use kafka_protocol::ResponseError;
use manager_metadata::CONSUMER_OFFSETS;
use manager_metadata::access::{AclBinding, Effect, Operation, Resource};

use crate::diff::{TopicDiff, topic_errors};
use crate::filter::{Filter, Probe};
use crate::inventory::chosen;
use crate::link::{LOOKUP_RETRY, Link};
use crate::report::{Difference, Kind, Report};

/// Kafka's pattern type of an ACL for all names with a prefix.
const PREFIXED: i8 = 4;

impl TopicDiff {
    /// The names of all chosen topics that the source has listed, and of the copies.
    fn names(&self) -> BTreeSet<&str> {
        let with_copy = self
            .linked
            .keys()
            .chain(self.promoted.keys())
            .chain(self.orphaned.keys())
            .chain(self.denied.keys());
        let others =
            self.absent.keys().chain(self.conflicts.keys()).chain(self.unknown.keys()).chain(&self.deleted);
        with_copy.chain(others).map(String::as_str).collect()
    }
}

impl Link {
    pub(crate) async fn check_listing(&self, diff: &TopicDiff, report: &mut Report) {
        // Without the right to list ACLs, a rule that denies single names cannot be found.
        let acls = self.source.describe_acls(None).await.unwrap_or_default();
        let topic_probes = probes(&self.topics, &acls, |resource| matches!(resource, Resource::Topic(_)));
        let group_probes = probes(&self.groups, &acls, |resource| matches!(resource, Resource::Group(_)));

        let of_topics = async {
            Ok([self.hidden_topics(diff, &topic_probes).await?, self.lagging_brokers(diff).await].concat())
        };
        for (name, found) in
            [("topics", of_topics.await), ("groups", self.hidden_groups(&group_probes).await)]
        {
            report.extend(found.unwrap_or_else(|error: Error| {
                let text = format!("cannot check that the source cluster lists all {name}: {error}");
                vec![Difference::new(Kind::Unlisted, name, text)]
            }));
        }

        for pattern in self.topics.unmatched(&diff.names()) {
            report
                .warnings
                .push(format!("--topics '{pattern}' matches no topic that the source cluster lists"));
        }
        report.warnings.extend(self.unknown_starts(diff));
    }

    /// The topics that `--topics` names and that the link's user may not see.
    pub(crate) async fn hidden_literal_topics(&self, diff: &TopicDiff) -> Vec<Difference> {
        let literal: Vec<_> = self.topics.probes().into_iter().filter(|probe| probe.is_literal).collect();
        self.hidden_topics(diff, &literal).await.unwrap_or_default()
    }

    /// A warning for each value of `--start` that names no partition of the source.
    pub(crate) fn unknown_starts(&self, diff: &TopicDiff) -> impl Iterator<Item = String> {
        let is_unknown = |topic: &String, partition: Option<i32>| {
            let source = diff.absent.get(topic).or_else(|| Some(&diff.linked.get(topic)?.source));
            source.map_or(!diff.names().contains(topic.as_str()), |it| {
                partition.is_some_and(|number| !(0..it.partitions).contains(&number))
            })
        };
        let unknown = self.starts.iter().filter(move |start| is_unknown(&start.topic, start.partition));
        unknown.map(|start| {
            format!(
                "--start has no effect for topic '{}': the link copies no such topic or partition",
                start.topic
            )
        })
    }

    async fn hidden_topics(&self, diff: &TopicDiff, probes: &[Probe]) -> Result<Vec<Difference>, Error> {
        let listed = diff.names();
        let names: Vec<String> = probes.iter().map(Probe::name).collect();
        let unlisted: Vec<&str> =
            names.iter().map(String::as_str).filter(|name| !listed.contains(name)).collect();
        let errors = topic_errors(&self.source, &unlisted).await?;

        let is_denied =
            |probe: &&Probe| errors.get(&probe.name()) == Some(&ResponseError::TopicAuthorizationFailed);
        Ok(probes.iter().filter(is_denied).map(|probe| hidden(probe, "topic", Kind::Missing)).collect())
    }

    /// A broker that lags behind its controller does not list a new topic.
    async fn lagging_brokers(&self, diff: &TopicDiff) -> Vec<Difference> {
        let listed = diff.names();
        let mut others = BTreeSet::new();
        for broker in self.source.brokers() {
            // The other checks name a broker that is down, if it leads anything.
            if let Ok(metadata) = self.source.call(broker, &Client::metadata_request(None)).await {
                let names = chosen(&metadata, &self.topics).map(|(name, _)| name);
                others.extend(names.filter(|name| !listed.contains(name)).map(str::to_owned));
            }
        }

        let text = |name| {
            format!(
                "topic '{name}' has no copy in the destination cluster: the topic is new, or only some brokers of the \
                 source cluster list it"
            )
        };
        others.iter().map(|name| Difference::new(Kind::Missing, name, text(name))).collect()
    }

    async fn hidden_groups(&self, probes: &[Probe]) -> Result<Vec<Difference>, Error> {
        // A broker checks the right before it checks whether it is the coordinator.
        let broker = self.source.brokers().first().copied().ok_or(ResponseError::BrokerNotAvailable)?;
        let mut found = Vec::new();

        // A literal name is read like any listed group, which shows every error.
        for probe in probes.iter().filter(|probe| {
            !probe.is_literal
                || !self.groups.literal_groups().any(|it| it == (&probe.prefix, GroupType::Classic))
        }) {
            let outcomes = self.source.list_consumer_group_offsets(broker, &[&probe.name()], false).await?;
            if outcomes.iter().any(|it| {
                it.as_ref().is_err_and(|it| it.code() == Some(ResponseError::GroupAuthorizationFailed))
            }) {
                found.push(hidden(probe, "group", Kind::Group));
            } else if !probe.is_literal && self.source.leaders(CONSUMER_OFFSETS).is_none() {
                self.check_coordinators(probe).await?;
            }
        }
        Ok(found)
    }

    /// A user who may not describe `__consumer_offsets` cannot see that one of its partitions has no leader. Names with consecutive
    /// hash codes reach every partition, unless there are more than 124.
    async fn check_coordinators(&self, probe: &Probe) -> Result<(), Error> {
        let errors = topic_errors(&self.source, &[CONSUMER_OFFSETS]).await?;
        if errors.get(CONSUMER_OFFSETS) != Some(&ResponseError::TopicAuthorizationFailed) {
            return Ok(());
        }

        let brokers = self.source.brokers();
        for suffix in ('a'..='d').flat_map(|first| ('A'..='_').map(move |second| format!("{first}{second}")))
        {
            let name = probe.name() + &suffix;
            let find = || self.source.find_coordinator(CoordinatorType::Group, &name);
            if !brokers.contains(&LOOKUP_RETRY.run_idempotent(find).await?) {
                return Err(ResponseError::CoordinatorNotAvailable.into());
            }
        }
        Ok(())
    }
}

/// The names to ask for: those of the filter, and those that an ACL hides from someone.
fn probes<P>(filter: &Filter, acls: &[Acl], is_of_type: P) -> Vec<Probe>
where
    P: Fn(&Resource<manager_metadata::access::Pattern>) -> bool,
{
    let hides = |acl: &&Acl| {
        // Only the resource and the operation matter, and Flotilla may not understand the principal or the host.
        let acl = Acl { principal: "User:*".to_owned(), host: "*".to_owned(), ..(*acl).clone() };
        AclBinding::try_from(&acl).is_ok_and(|it| {
            it.effect == Effect::Deny
                && matches!(it.operation, Operation::Describe | Operation::All)
                && is_of_type(&it.resource)
        })
    };
    let denied = acls.iter().filter(hides).filter(|acl| acl.resource_name != "*");
    let denied = denied
        .map(|acl| Probe { prefix: acl.resource_name.clone(), is_literal: acl.pattern_type != PREFIXED });

    let mut probes: BTreeSet<Probe> = filter.probes().into_iter().collect();
    probes.extend(denied.filter(|probe| filter.takes(&probe.name())));
    probes.into_iter().collect()
}

/// `noun` is `topic` or `group`.
fn hidden(probe: &Probe, noun: &str, kind: Kind) -> Difference {
    let prefix = &probe.prefix;
    if probe.is_literal {
        let text = format!(
            "the link's user is not authorized to describe {noun} '{prefix}' at the source: grant Describe"
        );
        return Difference::new(kind, prefix, text);
    }

    let which = if prefix.is_empty() { String::new() } else { format!(" whose names begin with '{prefix}'") };
    let text = format!(
        "the link's user is not authorized to describe all {noun}s{which}, so the source cluster may hide some. Grant \
         Describe on them, or specify each {noun} with --{noun}s"
    );
    Difference::new(Kind::Unlisted, &format!("{noun}s"), text)
}
