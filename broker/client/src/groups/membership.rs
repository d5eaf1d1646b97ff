//! Membership in a consumer group of the classic protocol.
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
use kafka_protocol::messages::sync_group_request::SyncGroupRequestAssignment;
use kafka_protocol::messages::{
    ConsumerProtocolAssignment, ConsumerProtocolSubscription, HeartbeatRequest, JoinGroupRequest,
    LeaveGroupRequest, SyncGroupRequest,
};
use kafka_protocol::protocol::{Encodable, StrBytes};

use super::committed::{commit_error, commit_request};
use crate::api::{Api, text};
use crate::client::{Client, is_moving};
use crate::cluster::CoordinatorType;
use crate::error::{Error, ErrorKind};
use crate::retry::RetryPolicy;

/// The only strategy that this member knows.
const RANGE: &str = "range";
/// After this time without a heartbeat, the group gives the member's partitions to others.
const SESSION_MS: i32 = 15_000;
/// How long the group waits for its members when it shares out the partitions again.
const REBALANCE_MS: i32 = 20_000;
const HEARTBEAT_EVERY: Duration = Duration::from_secs(2);

/// Whether the member still has its partitions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Standing {
    /// It has.
    Member,
    /// The group shares them out again: join it again.
    Rejoin,
}

/// A member that reads one topic.
pub struct Membership {
    group: String,
    topic: String,
    client: Client,
    id: StrBytes,
    generation: i32,
    /// When the coordinator last heard from this member.
    heard: Instant,
}

impl Membership {
    /// One that has not joined yet. The client's timeout must be longer than a rebalance, which takes up to 20 seconds.
    pub fn new(client: Client, group: &str, topic: &str) -> Self {
        Self {
            group: group.to_owned(),
            topic: topic.to_owned(),
            client,
            id: StrBytes::default(),
            generation: -1,
            heard: Instant::now(),
        }
    }

    /// Joins the group, and waits until the partitions are shared out. Returns the partitions of this member.
    ///
    /// # Errors
    /// If the coordinator refuses, or has not answered when it is time to give up.
    pub async fn join(&mut self) -> Result<BTreeSet<i32>, Error> {
        let mut attempts = self.client.retry.begin();
        loop {
            let error = match self.try_join().await? {
                Ok(partitions) => return Ok(partitions),
                Err(error) => error,
            };
            match error {
                ResponseError::MemberIdRequired => continue,
                ResponseError::UnknownMemberId => self.id = StrBytes::default(),
                ResponseError::RebalanceInProgress | ResponseError::IllegalGeneration => {}
                _ => return Err(error.into()),
            }
            if !attempts.again_after(None).await {
                return Err(error.into());
            }
        }
    }

    async fn try_join(&mut self) -> Result<Result<BTreeSet<i32>, ResponseError>, Error> {
        let subscription = ConsumerProtocolSubscription::default()
            .with_topics(vec![StrBytes::from_string(self.topic.clone())])
            .with_user_data(None);
        let range = JoinGroupRequestProtocol::default()
            .with_name(StrBytes::from_static_str(RANGE))
            .with_metadata(versioned(&subscription)?);
        let join = JoinGroupRequest::default()
            .with_group_id(text(&self.group).into())
            .with_session_timeout_ms(SESSION_MS)
            .with_rebalance_timeout_ms(REBALANCE_MS)
            .with_member_id(self.id.clone())
            .with_protocol_type(StrBytes::from_static_str("consumer"))
            .with_protocols(vec![range]);
        let (joined, error) = self.ask(&join, |response| response.error_code).await?;
        if !joined.member_id.is_empty() {
            self.id = joined.member_id.clone();
        }
        if let Some(error) = error {
            return Ok(Err(error));
        }
        self.generation = joined.generation_id;
        let assignments =
            if joined.leader == joined.member_id { self.share_out(&joined.members).await? } else { vec![] };
        let sync = SyncGroupRequest::default()
            .with_group_id(text(&self.group).into())
            .with_generation_id(self.generation)
            .with_member_id(self.id.clone())
            .with_assignments(assignments);
        let (synced, error) = self.ask(&sync, |response| response.error_code).await?;
        let assigned = subscription::assigned(&synced.assignment).unwrap_or_default();
        let mine = assigned.into_iter().filter(|(topic, _)| *topic == self.topic);
        Ok(error.map_or_else(|| Ok(mine.flat_map(|(_, partitions)| partitions).collect()), Err))
    }

    /// Computes the partitions of every member.
    async fn share_out(
        &mut self,
        members: &[JoinGroupResponseMember],
    ) -> Result<Vec<SyncGroupRequestAssignment>, Error> {
        // The topics may have got more partitions.
        self.client.retry.run(|| self.client.update(None)).await?;
        let subscriptions: BTreeMap<_, _> = members
            .iter()
            .map(|member| (member.member_id.to_string(), subscribed(&member.metadata)))
            .collect();
        let numbers =
            |topic| self.client.partitions_of(topic).into_iter().map(|(_, number)| number).collect();
        let partitions =
            subscriptions.values().flatten().map(|topic| (topic.as_str(), numbers(topic))).collect();
        let assignment = |(member, topics): (String, BTreeMap<String, Vec<i32>>)| {
            let topics = topics.into_iter().map(|(topic, partitions)| {
                TopicPartition::default().with_topic(text(&topic).into()).with_partitions(partitions)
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
    ///
    /// # Errors
    /// If the coordinator refuses, or has not answered when it is time to give up.
    pub async fn committed(&mut self) -> Result<BTreeMap<i32, i64>, Error> {
        let mut offsets = self.client.committed(&self.group).await?.remove(&self.topic).unwrap_or_default();
        offsets.retain(|_, offset| *offset >= 0);
        Ok(offsets)
    }

    /// Tells the coordinator every two seconds that this member is alive.
    ///
    /// # Errors
    /// If the coordinator refuses, or has not answered when it is time to give up.
    pub async fn beat(&mut self) -> Result<Standing, Error> {
        if self.heard.elapsed() < HEARTBEAT_EVERY {
            return Ok(Standing::Member);
        }
        let beat = HeartbeatRequest::default()
            .with_group_id(text(&self.group).into())
            .with_generation_id(self.generation)
            .with_member_id(self.id.clone());
        let (_, error) = self.ask(&beat, |response| response.error_code).await?;
        self.standing(error)
    }

    /// Commits the next offsets to read. After [`Standing::Rejoin`] they may not be committed.
    ///
    /// # Errors
    /// If the coordinator refuses, or has not answered when it is time to give up.
    pub async fn commit(&mut self, offsets: &BTreeMap<i32, i64>) -> Result<Standing, Error> {
        let offsets = offsets.iter().map(|(partition, offset)| ((self.topic.clone(), *partition), *offset));
        let commit = commit_request(&self.group, &offsets.collect())
            .with_generation_id_or_member_epoch(self.generation)
            .with_member_id(self.id.clone());
        let (_, error) = self.ask(&commit, commit_error).await?;
        self.standing(error)
    }

    /// Leaves the group, so that others get the partitions at once.
    ///
    /// # Errors
    /// If the coordinator refuses, or has not answered when it is time to give up.
    pub async fn leave(mut self) -> Result<(), Error> {
        let leave = LeaveGroupRequest::default()
            .with_group_id(text(&self.group).into())
            .with_member_id(self.id.clone());
        self.ask(&leave, |response| response.error_code).await.map(drop)
    }

    fn standing(&self, error: Option<ResponseError>) -> Result<Standing, Error> {
        match error {
            None => Ok(Standing::Member),
            Some(
                ResponseError::RebalanceInProgress
                | ResponseError::IllegalGeneration
                | ResponseError::UnknownMemberId,
            ) => Ok(Standing::Rejoin),
            Some(error) => Err(error.into()),
        }
    }

    /// Sends a request to the coordinator, also if it moves meanwhile. Returns the response and its error.
    async fn ask<R: Api>(
        &mut self,
        request: &R,
        code: impl Fn(&R::Response) -> i16,
    ) -> Result<(R::Response, Option<ResponseError>), Error> {
        let error = |response: &R::Response| ResponseError::try_from_code(code(response));
        // The member itself handles all other errors.
        let moving =
            |response: &R::Response| error(response).filter(|it| is_moving(*it)).map_or(0, |it| it.code());
        let once = self.client.with_retry(RetryPolicy::ONCE);
        let attempt = || once.call_coordinator(CoordinatorType::Group, &self.group, request, moving);
        let response = self.client.retry.run_idempotent(attempt).await?;
        self.heard = Instant::now();
        let error = error(&response);
        Ok((response, error))
    }
}

/// Encodes what members tell each other: version 0, and then the message.
fn versioned(message: &impl Encodable) -> Result<Bytes, Error> {
    let mut bytes = BytesMut::new();
    bytes.put_i16(0);
    message.encode(&mut bytes, 0).map_err(|why| ErrorKind::InvalidRequest(why.to_string()))?;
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
        let share = TopicPartition::default().with_topic(text("x").into()).with_partitions(vec![2, 3]);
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
