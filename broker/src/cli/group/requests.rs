//! Requests about groups, each to the broker that can answer it.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use broker_core::record::Isolation;
use broker_server::group_view::Place;
use broker_server::group_view::lag::Bounds;
use broker_server::shorter_retention;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::list_offsets_response::ListOffsetsPartitionResponse;
use kafka_protocol::messages::{ApiVersionsRequest, BrokerId, FindCoordinatorRequest, ListOffsetsRequest};
use kafka_protocol::protocol::{Request, StrBytes};
use manager_metadata::CONSUMER_OFFSETS;

use super::super::args::Bootstrap;
use super::super::connect::{TIMEOUT, connect, connect_to, reason};
use super::super::failure::{Failure, printable};
use super::super::metadata::{metadata, name_of, topic_name};
use crate::client::retry::RetryPolicy;
use crate::client::{Client, ClientError};

/// Kafka's numbers for the end and the beginning of a partition.
pub(in crate::cli) const LATEST: i64 = -1;
pub(in crate::cli) const EARLIEST: i64 = -2;

/// How long a leader may take to look up offsets.
const OFFSETS_TIMEOUT: Duration = Duration::from_secs(5);

/// A connection to any broker, and the addresses of all.
pub(in crate::cli) struct Cluster {
    at: Bootstrap,
    client: Client,
    /// Why a leader has not answered, with its address.
    failure: Cell<Option<String>>,
    pub(in crate::cli) brokers: BTreeMap<BrokerId, String>,
    /// All partitions of the topics for records, with their leaders.
    pub(super) leaders: BTreeMap<Place, BrokerId>,
    /// The leaders of the partitions that hold the groups. One without a leader has -1.
    pub(super) coordinators: Vec<BrokerId>,
    /// The same for transactions.
    pub(in crate::cli) transaction_coordinators: Vec<BrokerId>,
}

impl Cluster {
    pub(in crate::cli) fn connect(at: &Bootstrap) -> Result<Self, Failure> {
        let mut client = connect(at)?;
        let metadata = metadata(None, &mut client)?;
        let address = |host: &str, port: i32| format!("{host}:{port}");
        let brokers = metadata.brokers.iter().map(|b| (b.node_id, address(&b.host, b.port))).collect();
        let topics = metadata.topics.iter().filter(|topic| !topic.is_internal);
        let leaders = topics.flat_map(|topic| {
            let place = |number| (name_of(topic).to_owned(), number);
            topic.partitions.iter().map(move |p| (place(p.partition_index), p.leader_id))
        });
        let [coordinators, transaction_coordinators] = [true, false].map(|of_groups| {
            let internal = metadata
                .topics
                .iter()
                .filter(|it| it.is_internal && (name_of(it) == CONSUMER_OFFSETS) == of_groups);
            internal.flat_map(|topic| &topic.partitions).map(|p| p.leader_id).collect()
        });
        Ok(Self {
            at: at.clone(),
            client,
            failure: Cell::default(),
            brokers,
            leaders: leaders.collect(),
            coordinators,
            transaction_coordinators,
        })
    }

    /// Whether the cluster knows this request. A broker lists a new one only once all nodes are upgraded.
    pub(super) fn serves<R: Request>(&mut self) -> Result<bool, Failure> {
        Ok(highest_version::<R>(&mut self.client)?.is_some())
    }

    /// Sends a request to the coordinator of a group. Waits while the group has none. `code` finds the error in a
    /// response, or 0.
    pub(super) fn ask<R: Request>(
        &mut self,
        group: &str,
        request: &R,
        version: i16,
        code: impl Fn(&R::Response) -> i16,
    ) -> Result<R::Response, Failure> {
        self.ask_coordinator(0, group, request, version, code)?.map_err(|error| refusal(group, error))
    }

    /// Like [`ask`](Self::ask), for any key type of FindCoordinator. The inner error is Kafka's code.
    pub(in crate::cli) fn ask_coordinator<R: Request>(
        &mut self,
        key_type: i8,
        key: &str,
        request: &R,
        version: i16,
        code: impl Fn(&R::Response) -> i16,
    ) -> Result<Result<R::Response, i16>, Failure> {
        let find = FindCoordinatorRequest::default()
            .with_key_type(key_type)
            .with_key(StrBytes::from_string(key.to_owned()));
        let mut attempts = RetryPolicy::For(TIMEOUT).begin();
        loop {
            let found = self.client.call(&find, 3)?;
            let (mut error, mut cause) = (found.error_code, None);
            if error == 0 {
                match connect_to(&format!("{}:{}", found.host, found.port), &self.at) {
                    Ok(mut coordinator) => {
                        let response = coordinator.call(request, version)?;
                        error = code(&response);
                        if error == 0 {
                            return Ok(Ok(response));
                        }
                    }
                    // It may just have died, and another broker will take over.
                    Err(why @ ClientError::Unreachable { .. }) => {
                        cause = Some(why.at_advertised_address());
                        error = ResponseError::CoordinatorNotAvailable.code();
                    }
                    Err(other) => return Err(other.into()),
                }
            }
            if !is_moving(error) || !attempts.again_after(cause.as_deref()) {
                return cause.map_or(Ok(Err(error)), |cause| Err(Failure::new(cause)));
            }
        }
    }

    /// Finds an offset of each partition: -1 stands for the end, -2 for the first record, and any other number is a timestamp. Follows leaders that change.
    /// The result lacks the partitions that do not exist or are refused, and those without a leader when it is time to give up.
    pub(super) fn offsets(
        &mut self,
        places: &BTreeSet<Place>,
        which: i64,
        retry: &RetryPolicy,
    ) -> Result<BTreeMap<Place, i64>, Failure> {
        let (mut offsets, mut attempts) = (BTreeMap::new(), retry.begin());
        let mut missing = places.clone();
        loop {
            for (place, answer) in self.ask_leaders(&missing, which)? {
                let error = ResponseError::try_from_code(answer.error_code);
                if !error.is_some_and(|error| error.is_retriable()) {
                    missing.remove(&place);
                }
                if error.is_none() {
                    offsets.insert(place, answer.offset);
                }
            }
            missing.retain(|place| self.leaders.contains_key(place));
            let cause = self.failure.take().filter(|_| !missing.is_empty());
            if missing.is_empty() || !attempts.again_after(cause.as_deref()) {
                if let Some(cause) = cause {
                    flotilla_ops::note!("Hint: {}", printable(&cause));
                }
                return Ok(offsets);
            }
            // The broker that names the leaders may be the one that restarts.
            if let Ok(newer) = Self::connect(&self.at) {
                *self = newer;
            }
        }
    }

    /// The log starts and the ends of these partitions, as [`offsets`](Self::offsets) finds them.
    pub(super) fn bounds(
        &mut self,
        places: &BTreeSet<Place>,
        retry: &RetryPolicy,
    ) -> Result<BTreeMap<Place, Bounds>, Failure> {
        let ends = self.offsets(places, LATEST, retry)?;
        let starts = self.offsets(&ends.keys().cloned().collect(), EARLIEST, retry)?;
        Ok(starts
            .into_iter()
            .filter_map(|(place, start)| Some((place.clone(), Bounds { start, end: *ends.get(&place)? })))
            .collect())
    }

    /// The partitions of a topic for records.
    pub(in crate::cli) fn partitions_of(&self, topic: &str) -> impl Iterator<Item = &Place> + use<'_> {
        self.leaders.range((topic.to_owned(), 0)..=(topic.to_owned(), i32::MAX)).map(|(place, _)| place)
    }

    /// Like [`look_up`](Self::look_up), for the offset that [`offsets`](Self::offsets) calls `which`.
    pub(in crate::cli) fn ask_leaders(
        &self,
        places: &BTreeSet<Place>,
        which: i64,
    ) -> Result<Vec<(Place, ListOffsetsPartitionResponse)>, Failure> {
        self.look_up(
            places,
            &ListOffsetsPartition::default().with_timestamp(which),
            Isolation::ReadUncommitted,
        )
    }

    /// The offsets that the leaders of a topic find for `wanted`, by partition. It is for display, so it does not fail.
    pub(in crate::cli) fn known_offsets(
        &self,
        topic: &str,
        wanted: &ListOffsetsPartition,
        isolation: Isolation,
    ) -> BTreeMap<i32, i64> {
        let answers = self.look_up(&self.partitions_of(topic).cloned().collect(), wanted, isolation);
        let answers = answers.into_iter().flatten().filter(|(_, it)| it.error_code == 0);
        answers.map(|((_, number), it)| (number, it.offset)).collect()
    }

    /// Asks each leader once. Leaves out the partitions of a broker that does not answer.
    fn look_up(
        &self,
        places: &BTreeSet<Place>,
        wanted: &ListOffsetsPartition,
        isolation: Isolation,
    ) -> Result<Vec<(Place, ListOffsetsPartitionResponse)>, Failure> {
        let mut by_leader: BTreeMap<BrokerId, BTreeMap<&str, Vec<ListOffsetsPartition>>> = BTreeMap::new();
        for place in places {
            let Some(leader) = self.leaders.get(place) else { continue };
            let partition = wanted.clone().with_partition_index(place.1).with_current_leader_epoch(-1);
            by_leader.entry(*leader).or_default().entry(place.0.as_str()).or_default().push(partition);
        }
        let mut answers = Vec::new();
        for (leader, topics) in by_leader {
            let Some(address) = self.brokers.get(&leader) else { continue };
            let topics = topics.into_iter().map(|(name, partitions)| {
                ListOffsetsTopic::default().with_name(topic_name(name)).with_partitions(partitions)
            });
            let request = ListOffsetsRequest::default()
                .with_replica_id(BrokerId(-1))
                .with_isolation_level(isolation as i8)
                .with_topics(topics.collect());
            let response = match Client::connect_as(address, OFFSETS_TIMEOUT, &self.at.security())
                .and_then(|mut leader| leader.call(&request, shorter_retention::VERSION))
            {
                Err(why @ (ClientError::Unreachable { .. } | ClientError::Broken { .. })) => {
                    self.failure.set(Some(why.at_advertised_address()));
                    continue;
                }
                answered => answered?,
            };
            for topic in response.topics {
                let place = |number| (topic.name.to_string(), number);
                answers.extend(topic.partitions.into_iter().map(|p| (place(p.partition_index), p)));
            }
        }
        Ok(answers)
    }
}

/// The highest version in which a broker serves this request.
pub(super) fn highest_version<R: Request>(broker: &mut Client) -> Result<Option<i16>, ClientError> {
    let served = broker.call(&ApiVersionsRequest::default(), 0)?.api_keys;
    Ok(served.iter().find(|api| api.api_key == R::KEY).map(|api| api.max_version))
}

pub(super) fn absent(group: &str) -> Failure {
    Failure::new(format!("group '{group}' does not exist")).hint("`flotilla group list` shows all groups")
}

/// Whether another attempt may find the coordinator.
pub(super) fn is_moving(code: i16) -> bool {
    matches!(
        ResponseError::try_from_code(code),
        Some(
            ResponseError::CoordinatorNotAvailable
                | ResponseError::NotCoordinator
                | ResponseError::CoordinatorLoadInProgress
        )
    )
}

/// The error of a response about a group.
fn refusal(group: &str, code: i16) -> Failure {
    let error = ResponseError::try_from_code(code).unwrap_or(ResponseError::UnknownServerError);
    match error {
        ResponseError::GroupIdNotFound => absent(group),
        ResponseError::InvalidRequest => Failure::new(format!("group '{group}': the coordinator refuses the request"))
            .hint("a share group cannot be reset or deleted while records wait for its dead-letter topic: see `flotilla group describe NAME`"),
        ResponseError::GroupSubscribedToTopic => {
            Failure::new(format!("members of group '{group}' read this topic")).hint("stop them first")
        }
        ResponseError::RequestTimedOut => Failure::new(format!("group '{group}': the request has timed out"))
            .hint("if this was a change, it may have been made: check with `flotilla group describe NAME`"),
        ResponseError::NonEmptyGroup | ResponseError::UnknownMemberId => {
            Failure::new(format!("group '{group}' has members")).hint("stop its consumers first")
        }
        ResponseError::CoordinatorNotAvailable => Failure::new(format!("group '{group}' has no coordinator"))
            .hint("its partition of __consumer_offsets needs a majority of its brokers, and the first group needs the managers: see `flotilla cluster status`"),
        ResponseError::GroupAuthorizationFailed => {
            Failure::new(format!("this user has no right to group '{group}'"))
                .hint(format!("an admin can give it: flotilla acl allow USER read --group '{group}'"))
                .lasting()
        }
        _ => Failure::new(format!("group '{group}': {}", reason(error, None))),
    }
}
