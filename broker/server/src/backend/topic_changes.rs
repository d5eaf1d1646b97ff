//! Creates, changes and deletes topics by asking the managers.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use broker_core::service::{CreatedTopic, Intent, NewTopic, TopicError, TopicInfo, parse_assignment};
use manager_metadata::client::RequestError;
use manager_metadata::configs::cluster::limits::MAX_REPLICAS_PER_BROKER;
use manager_metadata::placement::{check_total_room, place, place_beside};
use manager_metadata::{
    DeleteTopicRefused, InternalTopic, MAX_PARTITIONS_PER_TOPIC, ManagerClient, NewGroups, PartitionId,
    TopicKind, TopicName, TopicRef, TopicSettings,
};
use raft_core::{GroupId, NodeId};
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::Instant;

use super::first_use::FirstUse;
use super::topic_defaults::TopicDefaults;
use super::topic_errors::{creation_error, growth_error, placement_error, read_error, request_error};
use super::{assignment, catalog, name_reuse, topic_rules};
use crate::leaders;

/// How many topics this broker creates, changes or deletes at the same time; further requests wait. Without a limit, a
/// burst of requests would fill the node's queue, which then refuses some.
const CHANGES_AT_ONCE: usize = 64;

/// How many of these turns new partitions take. Placement does not see the partitions of other requests in flight, so those
/// together are at most as many as one topic may have.
fn turns_for(partitions: u32) -> u32 {
    let turns = (partitions as usize * CHANGES_AT_ONCE).div_ceil(MAX_PARTITIONS_PER_TOPIC);
    turns.clamp(1, CHANGES_AT_ONCE) as u32
}

/// The turn of a request that places new partitions.
struct PlacingTurn<'a> {
    placing: &'a AtomicU64,
    partitions: u64,
    permit: Option<SemaphorePermit<'a>>,
}

impl Drop for PlacingTurn<'_> {
    fn drop(&mut self) {
        self.placing.fetch_sub(self.partitions, Ordering::SeqCst);
    }
}

/// Logs the creation of a topic, and its warning.
fn logged(name: &str, created: CreatedTopic) -> CreatedTopic {
    tracing::info!(topic = %name, partitions = created.partitions, replicas = created.replicas, "create topic");
    if let Some(warning) = created.warning() {
        tracing::warn!(topic = %name, "create topic: {warning}");
    }
    created
}

/// Creates, changes and deletes topics.
pub(crate) struct TopicChanges {
    client: ManagerClient,
    defaults: TopicDefaults,
    first_use: FirstUse,
    turns: Semaphore,
    /// The new partitions of the requests in flight.
    placing: AtomicU64,
}

impl TopicChanges {
    pub(super) fn new(client: ManagerClient, defaults: TopicDefaults) -> Self {
        let first_use = FirstUse::new(&client, defaults);
        Self {
            client,
            defaults,
            first_use,
            turns: Semaphore::new(CHANGES_AT_ONCE),
            placing: AtomicU64::new(0),
        }
    }

    /// See [`Admin::create_on_first_use`](broker_core::service::Admin::create_on_first_use).
    pub(super) fn create_on_first_use(&self, name: TopicName) -> TopicError {
        let error = TopicError::BeingCreated { name: name.to_string() };
        if !self.defaults.in_force(&self.client).create_on_first_use {
            return TopicError::Absent { name: name.to_string() };
        }
        let internal = InternalTopic::ALL.into_iter().find(|it| it.names()[0] == name.as_str());
        self.first_use.create(name, internal);
        error
    }

    /// Starts to create an internal topic, whether or not this broker creates others on first use.
    pub(crate) fn create_internal(&self, topic: InternalTopic) {
        match self.client.view().current().free_name(topic) {
            Some(name) => self.first_use.create(name, Some(topic)),
            None => self.first_use.report(format!(
                "all possible names of the internal topic are in use: delete the topic {}",
                topic.names().join(" or ")
            )),
        }
    }

    /// See [`Admin::create_topic`](broker_core::service::Admin::create_topic).
    pub(super) async fn create(
        &self,
        topic: NewTopic,
        assignment: Option<Vec<Vec<NodeId>>>,
        intent: Intent,
        timeout: Duration,
    ) -> Result<CreatedTopic, TopicError> {
        let deadline = Instant::now() + timeout;
        let name = topic.name.to_string();
        if self.client.view().current().topic(&name).is_some() {
            return Err(TopicError::Exists { name });
        }
        self.client.view().current().check_bucket(&topic.settings)?;
        for (name, value) in topic.settings.values() {
            self.client.view().current().check_config_level(name, value)?;
        }
        topic_rules::check_not_a_clone(&self.client.view().current(), &topic.settings)?;
        if let Some(assignment) = assignment {
            return self.create_assigned(topic, assignment, intent, timeout).await;
        }
        let (partitions, replicas) = self.defaults.in_force(&self.client).counts(&topic)?;
        topic_rules::check_factor(&self.client.view().current(), replicas.into(), None)?;
        let replicas = self.defaults.granted(&self.client, replicas);
        if intent == Intent::Validate {
            self.check_brokers(partitions, replicas, &topic.settings)?;
            return Ok(CreatedTopic { id: None, partitions, replicas });
        }
        let turn = self.turn_to_place(partitions).await;
        let client = self.client.with_timeout(deadline.saturating_duration_since(Instant::now()));
        let deadline = deadline + name_reuse::await_name(&client, &topic.name).await?;
        let live = leaders::live(client.handle());
        let kind = TopicKind::Records(topic.settings);
        let created = client
            .create_topic(topic.name, kind, partitions as usize, usize::from(replicas), &live)
            .await
            .map_err(|error| creation_error(&name, timeout, error))?;
        drop(turn);
        let result = logged(&name, CreatedTopic { id: Some(created.id), partitions, replicas });
        self.wait_for_leaders(created.groups, deadline, timeout).await.map(|()| result)
    }

    async fn create_assigned(
        &self,
        topic: NewTopic,
        assignment: Vec<Vec<NodeId>>,
        intent: Intent,
        timeout: Duration,
    ) -> Result<CreatedTopic, TopicError> {
        let deadline = Instant::now() + timeout;
        let name = topic.name.to_string();
        let (count, factor) = (assignment.len(), assignment.first().map_or(0, Vec::len));
        if !(1..=MAX_PARTITIONS_PER_TOPIC).contains(&count) {
            let limit = MAX_PARTITIONS_PER_TOPIC as u32;
            return Err(TopicError::InvalidPartitions { requested: count as i64, limit });
        }
        let placed = parse_assignment(assignment, count, factor)?;
        topic_rules::check_factor(&self.client.view().current(), factor, None)?;
        let (partitions, replicas) = (count as u32, factor as u16);
        let turn = self.turn_to_place(partitions).await;
        let client = self.client.with_timeout(deadline.saturating_duration_since(Instant::now()));
        let metadata = client.read_current().await.map_err(|error| read_error(&error))?;
        client.check_followers(&metadata).map_err(placement_error)?;
        assignment::check(&metadata, &leaders::live(client.handle()), &placed)?;
        topic.settings.check_majority(&placed[0])?;
        if intent == Intent::Validate {
            return Ok(CreatedTopic { id: None, partitions, replicas });
        }
        let deadline = deadline + name_reuse::await_name(&client, &topic.name).await?;
        let created =
            client.create_assigned_topic(topic.name, TopicKind::Records(topic.settings), placed).await;
        let created = created.map_err(|error| creation_error(&name, timeout, error.into()))?;
        drop(turn);
        let result = logged(&name, CreatedTopic { id: Some(created.id), partitions, replicas });
        self.wait_for_leaders(created.groups, deadline, timeout).await.map(|()| result)
    }

    /// Waits until new partitions have leaders. `deadline` is the end of the request's `timeout`.
    async fn wait_for_leaders(
        &self,
        groups: NewGroups,
        deadline: Instant,
        timeout: Duration,
    ) -> Result<(), TopicError> {
        let groups: Vec<GroupId> = groups.iter().collect();
        let are_led = leaders::wait_for_leaders(&self.client, &groups, deadline).await;
        if are_led { Ok(()) } else { Err(TopicError::Unknown { waited: timeout }) }
    }

    /// Checks whether the brokers have room for a topic, and whether its replicas suffice for the settings, as far as this
    /// node knows. It places only one partition, because a request can name thousands of large topics.
    fn check_brokers(
        &self,
        partitions: u32,
        replicas: u16,
        settings: &TopicSettings,
    ) -> Result<(), TopicError> {
        let live = leaders::live(self.client.handle());
        let candidates = self.client.view().current().candidates(&live);
        let placed = place(1, replicas.into(), &candidates, 0).map_err(placement_error)?;
        check_total_room(partitions as usize, replicas.into(), &candidates).map_err(placement_error)?;
        Ok(placed.iter().try_for_each(|replicas| settings.check_majority(replicas))?)
    }

    /// See [`Admin::grow_topic`](broker_core::service::Admin::grow_topic).
    pub(super) async fn grow(
        &self,
        name: TopicName,
        partitions: u32,
        assignment: Option<Vec<Vec<NodeId>>>,
        intent: Intent,
        timeout: Duration,
    ) -> Result<(), TopicError> {
        let deadline = Instant::now() + timeout;
        let limit = MAX_PARTITIONS_PER_TOPIC as u32;
        if partitions > limit {
            return Err(TopicError::InvalidPartitions { requested: partitions.into(), limit });
        }
        let turn = self.turn_to_place(partitions).await;
        let client = self.client.with_timeout(deadline.saturating_duration_since(Instant::now()));
        let metadata = client.read_current().await.map_err(|error| read_error(&error))?;
        let absent = || TopicError::Absent { name: name.to_string() };
        let topic = metadata.topic(name.as_str()).ok_or_else(absent)?;
        let has = topic.partitions.len();
        let added = (partitions as usize).checked_sub(has).filter(|added| *added > 0);
        let added = added.ok_or(TopicError::NotMore { partitions: has })?;
        client.check_followers(&metadata).map_err(placement_error)?;
        let (live, is_assigned) = (leaders::live(client.handle()), assignment.is_some());
        let mut factors = topic.partitions.iter().map(|partition| partition.replicas.as_slice().len());
        let placed = if let Some(assignment) = assignment {
            let placed = parse_assignment(assignment, added, factors.next().unwrap_or(1))?;
            assignment::check(&metadata, &live, &placed)?;
            placed
        } else {
            let (seed, _) = topic.id.as_uuid().as_u64_pair();
            place_beside(
                &topic.partitions,
                added,
                factors.max().unwrap_or(1),
                &client.candidates(&metadata, &live),
                seed.wrapping_add(has as u64),
            )
            .map_err(placement_error)?
        };
        if intent == Intent::Validate {
            return Ok(());
        }
        let first = PartitionId::new(has as u32);
        let groups = if is_assigned {
            client.add_assigned_partitions(topic.id, first, placed).await
        } else {
            client.add_partitions(topic.id, first, placed).await
        };
        let groups = groups.map_err(|error| growth_error(name.as_str(), timeout, error))?;
        drop(turn);
        self.wait_for_leaders(groups, deadline, timeout).await?;
        tracing::info!(topic = %name, partitions, added, "add partitions");
        Ok(())
    }

    /// Waits until new partitions may be placed. Placement does not see the other requests in flight, so a request runs
    /// alone if all of them together could exceed `max.replicas.per.broker`.
    async fn turn_to_place(&self, partitions: u32) -> PlacingTurn<'_> {
        let permit = self.turns.acquire_many(turns_for(partitions)).await.ok();
        let partitions = u64::from(partitions);
        let in_flight = self.placing.fetch_add(partitions, Ordering::SeqCst);
        let mut turn = PlacingTurn { placing: &self.placing, partitions, permit };

        let metadata = self.client.view().current();
        let limit = metadata.cluster_number(&MAX_REPLICAS_PER_BROKER).unsigned_abs();
        let fits = |replicas: u64| replicas + in_flight + partitions <= limit;

        if !fits(metadata.partition_count())
            && !metadata.candidates(&[]).iter().all(|broker| fits(broker.load.replicas))
        {
            turn.permit = None;
            turn.permit = self.turns.acquire_many(CHANGES_AT_ONCE as u32).await.ok();
        }
        turn
    }

    /// Waits until another change may begin, which counts as in flight until the result is dropped.
    pub(super) async fn turn(&self) -> impl Sized {
        self.turns.acquire().await
    }

    /// See [`Admin::delete_topic`](broker_core::service::Admin::delete_topic).
    pub(super) async fn delete(
        &self,
        topic: TopicRef,
        timeout: Duration,
    ) -> Result<Arc<TopicInfo>, TopicError> {
        let metadata = self.client.view().current();
        let known = match &topic {
            TopicRef::Name(name) => metadata.topic(name.as_str()),
            TopicRef::Id(id) => metadata.topic_by_id(*id),
        };
        let known = known.map(|topic| {
            Arc::new(catalog::topic(
                &metadata,
                self.client.handle(),
                topic,
                &leaders::live(self.client.handle()),
            ))
        });
        let absent = match &topic {
            TopicRef::Name(name) => TopicError::Absent { name: name.to_string() },
            TopicRef::Id(id) => TopicError::AbsentId { id: *id },
        };
        // The managers decide, because they may know a topic that this node has not heard of. If this node knows the
        // topic, it names the id, so that a new topic of the same name is not deleted in its place.
        let topic = known.as_ref().map_or(topic, |known| TopicRef::Id(known.id));
        let _turn = self.turns.acquire().await;
        let deleted = match self.client.with_timeout(timeout).delete_topic(topic).await {
            Ok(deleted) => deleted,
            Err(RequestError::Refused(DeleteTopicRefused::Unknown { .. })) => return Err(absent),
            Err(RequestError::Refused(DeleteTopicRefused::Disabled)) => {
                return Err(TopicError::DeletionDisabled);
            }
            Err(error) => return Err(request_error(error, timeout)),
        };
        tracing::info!(topic = %deleted.name, partitions = deleted.partitions, "delete topic");
        let name = Arc::from(deleted.name.as_str());
        Ok(known.unwrap_or_else(|| {
            Arc::new(TopicInfo { name, id: deleted.id, partitions: Vec::new(), is_internal: false })
        }))
    }
}
