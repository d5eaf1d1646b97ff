//! Membership in a consumer group, for `flotilla consume --group`.
//!
//! The members share the partitions of their topics with Kafka's strategy "range", which all clients know. One member,
//! the group's leader, computes the shares.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use broker_coordinators::group::subscription;
use bytes::{BufMut, Bytes, BytesMut};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::consumer_protocol_assignment::TopicPartition;
use kafka_protocol::messages::join_group_request::JoinGroupRequestProtocol;
use kafka_protocol::messages::join_group_response::JoinGroupResponseMember;
use kafka_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use kafka_protocol::messages::sync_group_request::SyncGroupRequestAssignment;
use kafka_protocol::messages::{
    ConsumerProtocolAssignment, ConsumerProtocolSubscription, HeartbeatRequest, JoinGroupRequest,
    LeaveGroupRequest, OffsetCommitRequest, SyncGroupRequest,
};
use kafka_protocol::protocol::{Encodable, Request, StrBytes};

use super::super::args::Bootstrap;
use super::super::connect::PATIENCE;
use super::super::failure::Failure;
use super::super::metadata::topic_name;
use super::requests::{Cluster, is_moving};
use super::{committed, group_id};

/// The only strategy that this member knows.
const RANGE: &str = "range";
/// After this time without a heartbeat, the group gives the member's partitions to others.
const SESSION_MS: i32 = 15_000;
/// How long the group waits for its members when it shares out the partitions again.
const REBALANCE_MS: i32 = 20_000;
const HEARTBEAT_EVERY: Duration = Duration::from_secs(2);

/// Whether the member still has its partitions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::cli) enum Standing {
    /// It has.
    Member,
    /// The group shares them out again: join it again.
    Rejoin,
}

/// A member that reads one topic.
pub(in crate::cli) struct Member {
    group: String,
    topic: String,
    at: Bootstrap,
    cluster: Option<Cluster>,
    id: StrBytes,
    generation: i32,
    /// When the coordinator last heard from this member.
    heard: Instant,
}

impl Member {
    pub(in crate::cli) fn new(group: &str, topic: &str, at: &Bootstrap) -> Self {
        Self {
            group: group.to_owned(),
            topic: topic.to_owned(),
            at: at.clone(),
            cluster: None,
            id: StrBytes::default(),
            generation: -1,
            heard: Instant::now(),
        }
    }

    /// Joins the group, and waits until the partitions are shared out. Returns the partitions of this member.
    pub(in crate::cli) fn join(&mut self) -> Result<BTreeSet<i32>, Failure> {
        let mut attempts = PATIENCE.begin();
        loop {
            let error = match self.try_join()? {
                Ok(partitions) => return Ok(partitions),
                Err(error) => error,
            };
            match error {
                ResponseError::MemberIdRequired => continue,
                ResponseError::UnknownMemberId => self.id = StrBytes::default(),
                ResponseError::RebalanceInProgress | ResponseError::IllegalGeneration => {}
                ResponseError::InconsistentGroupProtocol => {
                    return Err(Failure::new(format!(
                        "the members of group '{}' share partitions in another way",
                        self.group
                    ))
                    .hint("set partition.assignment.strategy=range for its other consumers. If it is a share group, choose another one"));
                }
                _ => return Err(Failure::new(format!("cannot join group '{}': {error}", self.group))),
            }
            if !attempts.again() {
                return Err(Failure::new(format!("cannot join group '{}': {error}", self.group)));
            }
        }
    }

    fn try_join(&mut self) -> Result<Result<BTreeSet<i32>, ResponseError>, Failure> {
        let subscription = ConsumerProtocolSubscription::default()
            .with_topics(vec![StrBytes::from_string(self.topic.clone())])
            .with_user_data(None);
        let range = JoinGroupRequestProtocol::default()
            .with_name(StrBytes::from_static_str(RANGE))
            .with_metadata(versioned(&subscription)?);
        let join = JoinGroupRequest::default()
            .with_group_id(group_id(&self.group))
            .with_session_timeout_ms(SESSION_MS)
            .with_rebalance_timeout_ms(REBALANCE_MS)
            .with_member_id(self.id.clone())
            .with_protocol_type(StrBytes::from_static_str("consumer"))
            .with_protocols(vec![range]);
        let (joined, error) = self.ask(&join, 5, |response| response.error_code)?;
        if !joined.member_id.is_empty() {
            self.id = joined.member_id.clone();
        }
        if let Some(error) = error {
            return Ok(Err(error));
        }
        self.generation = joined.generation_id;
        let assignments =
            if joined.leader == joined.member_id { self.share_out(&joined.members)? } else { vec![] };
        let sync = SyncGroupRequest::default()
            .with_group_id(group_id(&self.group))
            .with_generation_id(self.generation)
            .with_member_id(self.id.clone())
            .with_assignments(assignments);
        let (synced, error) = self.ask(&sync, 3, |response| response.error_code)?;
        let assigned = subscription::assigned(&synced.assignment).unwrap_or_default();
        let mine = assigned.into_iter().filter(|(topic, _)| *topic == self.topic);
        Ok(error.map_or_else(|| Ok(mine.flat_map(|(_, partitions)| partitions).collect()), Err))
    }

    /// Computes the partitions of every member.
    fn share_out(
        &mut self,
        members: &[JoinGroupResponseMember],
    ) -> Result<Vec<SyncGroupRequestAssignment>, Failure> {
        self.cluster = None; // The new one knows all partitions that there are now.
        let cluster = self.cluster()?;
        let mut partitions: BTreeMap<&str, Vec<i32>> = BTreeMap::new();
        for (topic, partition) in cluster.leaders.keys() {
            partitions.entry(topic).or_default().push(*partition);
        }
        let subscriptions = members
            .iter()
            .map(|member| (member.member_id.to_string(), subscribed(&member.metadata)))
            .collect();
        let assignment = |(member, topics): (String, BTreeMap<String, Vec<i32>>)| {
            let topics = topics.into_iter().map(|(topic, partitions)| {
                TopicPartition::default().with_topic(topic_name(&topic)).with_partitions(partitions)
            });
            let assignment = ConsumerProtocolAssignment::default()
                .with_assigned_partitions(topics.collect())
                .with_user_data(None);
            Ok(SyncGroupRequestAssignment::default()
                .with_member_id(StrBytes::from_string(member))
                .with_assignment(versioned(&assignment)?))
        };
        range(&subscriptions, &partitions).into_iter().map(assignment).collect()
    }

    /// The offsets that the group has committed for this topic.
    pub(in crate::cli) fn committed(&mut self) -> Result<BTreeMap<i32, i64>, Failure> {
        let group = self.group.clone();
        let all = self.with_cluster(|cluster| committed(&group, cluster))?;
        let mine = all.into_iter().filter(|((topic, _), _)| *topic == self.topic);
        Ok(mine.filter_map(|((_, partition), offset)| Some((partition, offset?))).collect())
    }

    /// Tells the coordinator every two seconds that this member is alive.
    pub(in crate::cli) fn beat(&mut self) -> Result<Standing, Failure> {
        if self.heard.elapsed() < HEARTBEAT_EVERY {
            return Ok(Standing::Member);
        }
        let beat = HeartbeatRequest::default()
            .with_group_id(group_id(&self.group))
            .with_generation_id(self.generation)
            .with_member_id(self.id.clone());
        let (_, error) = self.ask(&beat, 3, |response| response.error_code)?;
        self.standing(error)
    }

    /// Commits the next offsets to read. After [`Standing::Rejoin`] they may not be committed.
    pub(in crate::cli) fn commit(&mut self, offsets: &BTreeMap<i32, i64>) -> Result<Standing, Failure> {
        let partition = |(partition, offset): (&i32, &i64)| {
            OffsetCommitRequestPartition::default()
                .with_partition_index(*partition)
                .with_committed_offset(*offset)
                .with_committed_metadata(Some(StrBytes::default()))
        };
        let topic = OffsetCommitRequestTopic::default()
            .with_name(topic_name(&self.topic))
            .with_partitions(offsets.iter().map(partition).collect());
        let commit = OffsetCommitRequest::default()
            .with_group_id(group_id(&self.group))
            .with_generation_id_or_member_epoch(self.generation)
            .with_member_id(self.id.clone())
            .with_topics(vec![topic]);
        let (_, error) = self.ask(&commit, 7, |response| {
            let partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
            partitions.map(|partition| partition.error_code).find(|code| *code != 0).unwrap_or(0)
        })?;
        self.standing(error)
    }

    /// Leaves the group, so that others get the partitions at once.
    pub(in crate::cli) fn leave(mut self) -> Result<(), Failure> {
        let leave =
            LeaveGroupRequest::default().with_group_id(group_id(&self.group)).with_member_id(self.id.clone());
        self.ask(&leave, 2, |response| response.error_code).map(drop)
    }

    fn standing(&self, error: Option<ResponseError>) -> Result<Standing, Failure> {
        match error {
            None => Ok(Standing::Member),
            Some(
                ResponseError::RebalanceInProgress
                | ResponseError::IllegalGeneration
                | ResponseError::UnknownMemberId,
            ) => Ok(Standing::Rejoin),
            Some(error) => Err(Failure::new(format!("group '{}': {error}", self.group))),
        }
    }

    /// Sends a request to the coordinator, also if it moves meanwhile. Returns the response and its error.
    fn ask<R: Request>(
        &mut self,
        request: &R,
        version: i16,
        code: impl Fn(&R::Response) -> i16,
    ) -> Result<(R::Response, Option<ResponseError>), Failure> {
        let group = self.group.clone();
        // `Cluster::ask` tries again while the coordinator moves. This member handles all other errors.
        let moving =
            |response: &R::Response| Some(code(response)).filter(|code| is_moving(*code)).unwrap_or(0);
        let response = self.with_cluster(|cluster| cluster.ask(&group, request, version, moving))?;
        self.heard = Instant::now();
        let error = ResponseError::try_from_code(code(&response));
        Ok((response, error))
    }

    /// Repeats `work` with a new connection while it fails.
    fn with_cluster<T>(
        &mut self,
        mut work: impl FnMut(&mut Cluster) -> Result<T, Failure>,
    ) -> Result<T, Failure> {
        let mut attempts = PATIENCE.begin();
        loop {
            let failure = match self.cluster().and_then(&mut work) {
                Ok(done) => return Ok(done),
                Err(failure) => failure,
            };
            self.cluster = None;
            if failure.is_lasting || !attempts.again_after(Some(&failure.to_string())) {
                return Err(failure);
            }
        }
    }

    fn cluster(&mut self) -> Result<&mut Cluster, Failure> {
        let cluster = match self.cluster.take() {
            Some(cluster) => cluster,
            None => Cluster::connect(&self.at)?,
        };
        Ok(self.cluster.insert(cluster))
    }
}

/// Encodes what members tell each other: version 0, and then the message.
fn versioned(message: &impl Encodable) -> Result<Bytes, Failure> {
    let mut bytes = BytesMut::new();
    bytes.put_i16(0);
    message.encode(&mut bytes, 0).map_err(|why| Failure::new(format!("cannot join the group: {why}")))?;
    Ok(bytes.freeze())
}

/// The topics that a member reads. None if its subscription cannot be read.
fn subscribed(metadata: &Bytes) -> Vec<String> {
    subscription::names(metadata).into_iter().flatten().map(str::to_owned).collect()
}

/// Shares out each topic among the members that read it: consecutive partitions for each, and one more for the first
/// ones if the number of partitions is no multiple.
fn range(
    subscriptions: &BTreeMap<String, Vec<String>>,
    partitions: &BTreeMap<&str, Vec<i32>>,
) -> BTreeMap<String, BTreeMap<String, Vec<i32>>> {
    let mut shares: BTreeMap<String, BTreeMap<String, Vec<i32>>> =
        subscriptions.keys().map(|member| (member.clone(), BTreeMap::new())).collect();
    for (topic, partitions) in partitions {
        let readers = subscriptions.iter().filter(|(_, topics)| topics.iter().any(|name| name == topic));
        let readers: Vec<&String> = readers.map(|(member, _)| member).collect();
        let mut rest = &partitions[..];
        for (position, member) in readers.iter().enumerate() {
            let (share, after) = rest.split_at(rest.len().div_ceil(readers.len() - position));
            rest = after;
            if let Some(shares) = shares.get_mut(*member).filter(|_| !share.is_empty()) {
                shares.insert((*topic).to_owned(), share.to_vec());
            }
        }
    }
    shares
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_partition_goes_to_one_of_the_members_that_read_its_topic() {
        let reads = |member: &str, topics: &[&str]| {
            (member.to_owned(), topics.iter().map(|t| (*t).to_owned()).collect())
        };
        let subscriptions =
            [reads("a", &["x"]), reads("b", &["x", "y"]), reads("c", &["x", "absent"])].into();
        let partitions = [("x", (0..7).collect()), ("y", vec![0, 1]), ("z", vec![0])].into();
        let shares = range(&subscriptions, &partitions);
        let share = |member: &str, topic: &str| shares[member].get(topic).cloned().unwrap_or_default();
        assert_eq!(
            [share("a", "x"), share("b", "x"), share("c", "x")],
            [vec![0, 1, 2], vec![3, 4], vec![5, 6]]
        );
        assert_eq!(share("b", "y"), [0, 1]);
        assert_eq!(shares.values().map(BTreeMap::len).sum::<usize>(), 4);
    }

    #[test]
    fn members_read_each_others_subscriptions_and_shares() {
        let subscription = ConsumerProtocolSubscription::default()
            .with_topics(vec![StrBytes::from_static_str("x")])
            .with_user_data(None);
        assert_eq!(subscribed(&versioned(&subscription).expect("it is encoded")), ["x"]);
        assert_eq!(subscribed(&Bytes::from_static(b"?")), [""; 0]);
        let share = TopicPartition::default().with_topic(topic_name("x")).with_partitions(vec![2, 3]);
        let assignment =
            ConsumerProtocolAssignment::default().with_assigned_partitions(vec![share]).with_user_data(None);
        let encoded = versioned(&assignment).expect("it is encoded");
        assert_eq!(subscription::assigned(&encoded), Some(vec![("x", vec![2, 3])]));
    }

    /// Six bytes of one member ended `flotilla group describe` with a failed allocation.
    #[test]
    fn a_count_that_another_member_chose_allocates_nothing() {
        let huge = Bytes::from_static(b"\0\0\x7f\xff\xff\xff");
        assert_eq!((subscribed(&huge), subscription::assigned(&huge)), (vec![], None));
    }
}
