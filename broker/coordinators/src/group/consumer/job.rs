//! Computes the target of a group from a copy of its members, so that it needs no lock.

use std::collections::{BTreeMap, BTreeSet};

use broker_core::service::group::{Assignor, GroupName, MemberId, PartitionSet};
use manager_metadata::{PartitionId, TopicId};

use super::assignor::{self, Subscriber, Topics};
use super::members::Member;
use crate::group::store::MemberSubscription;
use crate::group::view::{ClusterView, KnownTopic};
use broker_core::protocol::pattern::Pattern;

/// The members of a group that needs a new target.
#[derive(Debug)]
pub struct AssignmentJob {
    pub(super) group: GroupName,
    pub(super) number: u64,
    pub(super) assignor: Assignor,
    pub(super) members: BTreeMap<MemberId, Member>,
}

/// The partitions that each member should have.
#[derive(Debug)]
pub struct Target {
    pub(super) members: BTreeMap<MemberId, PartitionSet>,
    /// The topics that members subscribe to.
    pub(super) topics: BTreeSet<TopicId>,
    /// The version of the metadata; `None` if it may be too old.
    pub(super) version: Option<u64>,
}

impl Target {
    /// Whether members have partitions that the metadata lacks. They keep them until a job runs with current metadata.
    pub fn is_in_doubt(&self) -> bool {
        self.version.is_none()
    }
}

impl AssignmentJob {
    /// Runs the assignor. `is_current` says that `view` comes from a linearizable read that began after the job.
    pub fn run(&self, view: &dyn ClusterView, is_current: bool) -> Target {
        let mut resolver = Resolver { view, public: None, matches: BTreeMap::new(), topics: Topics::new() };
        let mut subscribed: BTreeMap<&MemberSubscription, BTreeSet<TopicId>> = BTreeMap::new();
        for Member { stored, .. } in self.members.values() {
            subscribed
                .entry(&stored.subscription)
                .or_insert_with(|| resolver.topics_of(&stored.subscription));
        }

        // Sort by instance id, so that static members keep their ranges when they restart with new member ids.
        let mut members: Vec<_> = self.members.iter().collect();
        members.sort_by_key(|(_, member)| (member.stored.instance.is_none(), &member.stored.instance));
        let subscribers = members.iter().map(|(_, Member { stored, target, .. })| Subscriber {
            topics: &subscribed[&stored.subscription],
            partitions: target
                .as_deref()
                .cloned()
                .unwrap_or_else(|| stored.assigned.keys().copied().collect()),
        });
        let subscribers: Vec<_> = subscribers.collect();
        let mut assigned = assignor::assign(self.assignor, &resolver.topics, &subscribers);

        let mut version = Some(view.version());
        let exists = |(topic, partition): &(TopicId, PartitionId)| {
            let known = || view.topic_with_id(*topic).map(|known| known.partitions);
            resolver.topics.get(topic).copied().or_else(known).is_some_and(|count| partition.as_u32() < count)
        };
        // Members keep unknown partitions, because the previous coordinator may have seen newer metadata.
        for ((_, member), target) in members.iter().zip(&mut assigned).filter(|_| !is_current) {
            for unknown in member.stored.assigned.keys().filter(|partition| !exists(partition)) {
                target.insert(*unknown);
                version = None;
            }
        }

        let members = members.into_iter().map(|(id, _)| id.clone()).zip(assigned).collect();
        Target { members, topics: resolver.topics.into_keys().collect(), version }
    }
}

/// Finds the topics of subscriptions.
struct Resolver<'a> {
    view: &'a dyn ClusterView,
    public: Option<Vec<KnownTopic>>,
    /// For each pattern, the indexes in `public` of the matching topics.
    matches: BTreeMap<&'a str, Vec<usize>>,
    /// All topics that were found.
    topics: Topics,
}

impl<'a> Resolver<'a> {
    fn topics_of(
        &mut self,
        MemberSubscription { topics, pattern, viewer, .. }: &'a MemberSubscription,
    ) -> BTreeSet<TopicId> {
        let view = self.view;
        let mut found: Vec<_> = topics.iter().filter_map(|name| view.topic_named(name)).collect();

        if let Some(pattern) = pattern {
            let public = self.public.get_or_insert_with(|| view.public_topics());
            let matches = self.matches.entry(pattern).or_insert_with(|| {
                let Ok(pattern) = Pattern::new(pattern) else { return Vec::new() };
                (0..public.len()).filter(|at| pattern.matches(public[*at].topic.name.as_str())).collect()
            });

            let may_see = |known: &&KnownTopic| {
                viewer.as_ref().is_none_or(|viewer| view.may_describe(viewer, known.topic.name.as_str()))
            };
            found.extend(matches.iter().map(|at| &public[*at]).filter(may_see).cloned());
        }

        self.topics.extend(found.iter().map(|known| (known.topic.id, known.partitions)));
        found.into_iter().map(|known| known.topic.id).collect()
    }
}
