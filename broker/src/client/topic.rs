//! Finds the leaders of a topic's partitions, and keeps a connection to each.

use std::collections::BTreeMap;
use std::time::Duration;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::{BrokerId, ListOffsetsRequest, MetadataRequest, TopicName};
use kafka_protocol::protocol::{Request, StrBytes};

use super::retry::RetryPolicy;
use super::security::Security;
use super::{Client, ClientError};

/// How long a broker may take for a request, in milliseconds. It is short, because a repeated request does no harm.
pub(super) const REQUEST_MS: i32 = 4_000;
/// How long the client waits for the response.
const TIMEOUT: Duration = Duration::from_secs(5);
/// How often to ask for a topic that the brokers do not know: it may be new.
const ASKED_FOR_ABSENT: u32 = 6;

/// Why a topic cannot be used.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum TopicError {
    /// No broker answers.
    #[error(transparent)]
    Client(#[from] ClientError),
    /// There is no topic with this name.
    #[error("topic '{topic}' does not exist")]
    Absent {
        /// Its name.
        topic: String,
    },
    /// The brokers refuse the request.
    #[error("topic '{topic}': {why}")]
    Refused {
        /// Its name.
        topic: String,
        /// Kafka's error.
        why: ResponseError,
    },
    /// A partition had no leader that answers until it was time to give up.
    #[error("partition {partition} of topic '{topic}' has no leader")]
    Leaderless {
        /// The topic.
        topic: String,
        /// The partition.
        partition: i32,
    },
    /// The leader of a partition did not answer until it was time to give up.
    #[error("partition {partition} of topic '{topic}': {why}")]
    LeaderUnreachable {
        /// The topic.
        topic: String,
        /// The partition.
        partition: i32,
        /// The leader's address, and the error.
        why: String,
    },
}

/// What to do with a topic that does not exist.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum IfAbsent {
    /// Let the brokers create it, if they do that.
    Create,
    /// Fail.
    Fail,
}

/// A place in a partition to look up.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OffsetSpec {
    /// Its first record.
    Start,
    /// After its last record.
    End,
    /// The first record of its oldest open transaction, or else its end.
    LastStable,
    /// Its first record with this timestamp or a later one. The offset is -1 if there is none.
    Time(i64),
}

/// The partitions of one topic and their leaders.
#[derive(Debug)]
pub struct Topic {
    name: String,
    bootstrap: Vec<String>,
    security: Security,
    brokers: BTreeMap<BrokerId, String>,
    /// The leader of each partition, as far as it is known.
    leaders: BTreeMap<i32, Option<BrokerId>>,
    /// The partitions that count. Empty for all.
    selected: Vec<i32>,
    connections: BTreeMap<BrokerId, Client>,
    /// How often a broker was asked for the leaders. Each time it is another one, since one may be cut off.
    asked: usize,
    /// The same for the requests that any broker can answer.
    turn: usize,
    /// Why the last request to each broker has had no response.
    failures: BTreeMap<BrokerId, String>,
}

impl Topic {
    /// Finds a topic through the first of these brokers that answers. Connects everywhere as `security` says.
    ///
    /// # Errors
    /// See [`TopicError`]. If no broker can be reached, it fails at once.
    pub fn find(
        bootstrap: &[String],
        security: Security,
        name: &str,
        if_absent: IfAbsent,
        retry: &RetryPolicy,
    ) -> Result<Self, TopicError> {
        let mut topic = Self {
            name: name.to_owned(),
            bootstrap: bootstrap.to_vec(),
            security,
            brokers: BTreeMap::new(),
            leaders: BTreeMap::new(),
            selected: Vec::new(),
            connections: BTreeMap::new(),
            asked: 0,
            turn: 0,
            failures: BTreeMap::new(),
        };
        let mut attempts = retry.begin();
        let mut absent = 0;
        loop {
            let error = match topic.refresh(if_absent) {
                Ok(()) => return Ok(topic),
                Err(error) => error,
            };
            absent += u32::from(matches!(error, TopicError::Absent { .. }));
            let may_pass = match &error {
                TopicError::Absent { .. } => absent < ASKED_FOR_ABSENT,
                TopicError::Refused { why, .. } => why.is_retriable(),
                _ => false,
            };
            if !may_pass || !attempts.again() {
                return Err(error);
            }
        }
    }

    /// The same topic with connections of its own, for another thread.
    pub fn another(&self) -> Self {
        Self {
            name: self.name.clone(),
            bootstrap: self.bootstrap.clone(),
            security: self.security.clone(),
            brokers: self.brokers.clone(),
            leaders: self.leaders.clone(),
            selected: self.selected.clone(),
            connections: BTreeMap::new(),
            asked: 0,
            turn: 0,
            failures: BTreeMap::new(),
        }
    }

    /// Its name.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// The numbers of its partitions.
    pub fn partitions(&self) -> impl Iterator<Item = i32> {
        self.leaders
            .keys()
            .copied()
            .filter(|number| self.selected.is_empty() || self.selected.contains(number))
    }

    /// Leaves out all other partitions from now on, so that one without a leader does not matter.
    pub fn select(&mut self, partitions: &[i32]) {
        self.selected = partitions.to_vec();
    }

    pub(super) fn wire_name(&self) -> TopicName {
        TopicName(StrBytes::from_string(self.name.clone()))
    }

    /// Asks another broker than last time for the leaders.
    ///
    /// # Errors
    /// See [`TopicError`]. The leaders stay as they were.
    pub(super) fn refresh(&mut self, if_absent: IfAbsent) -> Result<(), TopicError> {
        let mut addresses: Vec<String> = self.bootstrap.clone();
        addresses.extend(self.brokers.values().filter(|known| !self.bootstrap.contains(known)).cloned());
        let count = addresses.len();
        addresses.rotate_left(self.asked % count.max(1));
        self.asked += 1;
        let mut last = None;
        for address in addresses {
            match self.ask(&address, if_absent) {
                Err(TopicError::Client(error)) => last = Some(error),
                answered => return answered,
            }
        }
        let none =
            || ClientError::Unreachable { address: String::new(), why: std::io::ErrorKind::NotFound.into() };
        Err(last.unwrap_or_else(none).into())
    }

    fn ask(&mut self, address: &str, if_absent: IfAbsent) -> Result<(), TopicError> {
        let wanted = MetadataRequestTopic::default().with_name(Some(self.wire_name()));
        let request = MetadataRequest::default()
            .with_topics(Some(vec![wanted]))
            .with_allow_auto_topic_creation(if_absent == IfAbsent::Create);
        let mut client = Client::connect_as(address, TIMEOUT, &self.security)?;
        let response = client.call(&request, 9)?;
        let topic = self.name.clone();
        let Some(found) = response.topics.first() else { return Err(TopicError::Absent { topic }) };
        match ResponseError::try_from_code(found.error_code) {
            None => {}
            Some(ResponseError::UnknownTopicOrPartition) => return Err(TopicError::Absent { topic }),
            Some(why) => return Err(TopicError::Refused { topic, why }),
        }
        let address = |host: &str, port| {
            if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
        };
        // A broker that is cut off lists only itself, and the others are the way out.
        self.brokers.extend(response.brokers.iter().map(|b| (b.node_id, address(&b.host, b.port))));
        let leader = |id: BrokerId| (id.0 >= 0).then_some(id);
        self.leaders = found.partitions.iter().map(|p| (p.partition_index, leader(p.leader_id))).collect();
        Ok(())
    }

    /// Groups partitions by their leaders. Leaves out those without one.
    pub(super) fn by_leader<T>(
        &self,
        partitions: impl IntoIterator<Item = (i32, T)>,
    ) -> BTreeMap<BrokerId, Vec<T>> {
        let mut groups: BTreeMap<BrokerId, Vec<T>> = BTreeMap::new();
        for (partition, wanted) in partitions {
            if let Some(Some(leader)) = self.leaders.get(&partition) {
                groups.entry(*leader).or_default().push(wanted);
            }
        }
        groups
    }

    /// Sends each broker a request, and then waits for all responses. Leaves out the brokers that do not answer.
    pub(super) fn exchange<R: Request>(
        &mut self,
        requests: impl IntoIterator<Item = (BrokerId, R)>,
        version: i16,
    ) -> Vec<R::Response> {
        let send =
            |(broker, request)| self.with(broker, |client| client.send(&request, version)).map(|()| broker);
        let asked: Vec<BrokerId> = requests.into_iter().filter_map(send).collect();
        asked
            .into_iter()
            .filter_map(|broker| self.with(broker, |client| client.receive::<R>(version)))
            .collect()
    }

    /// Uses the connection to a broker. After an error, it closes the connection and remembers why.
    fn with<T>(
        &mut self,
        broker: BrokerId,
        work: impl FnOnce(&mut Client) -> Result<T, ClientError>,
    ) -> Option<T> {
        let connected = match self.connections.remove(&broker) {
            Some(client) => Ok(client),
            None => Client::connect_as(self.brokers.get(&broker)?, TIMEOUT, &self.security),
        };
        match connected.and_then(|mut client| Ok((work(&mut client)?, client))) {
            Ok((done, client)) => {
                self.connections.insert(broker, client);
                self.failures.remove(&broker);
                Some(done)
            }
            Err(error) => {
                self.failures.insert(broker, error.at_advertised_address());
                None
            }
        }
    }

    /// Finds the first or the next offset of each partition.
    ///
    /// # Errors
    /// [`TopicError::Leaderless`] or [`TopicError::LeaderUnreachable`] if it is time to give up.
    pub fn offsets(
        &mut self,
        spec: OffsetSpec,
        retry: &RetryPolicy,
    ) -> Result<BTreeMap<i32, i64>, TopicError> {
        let timestamp = match spec {
            OffsetSpec::Start => -2,
            OffsetSpec::End | OffsetSpec::LastStable => -1,
            OffsetSpec::Time(time) => time,
        };
        let mut attempts = retry.begin();
        let mut offsets = BTreeMap::new();
        loop {
            let missing = self.partitions().filter(|partition| !offsets.contains_key(partition));
            let wanted = missing.map(|partition| {
                let wanted = ListOffsetsPartition::default().with_partition_index(partition);
                (partition, wanted.with_current_leader_epoch(-1).with_timestamp(timestamp))
            });
            let requests: Vec<_> = self
                .by_leader(wanted)
                .into_iter()
                .map(|(leader, partitions)| {
                    let topic =
                        ListOffsetsTopic::default().with_name(self.wire_name()).with_partitions(partitions);
                    let request = ListOffsetsRequest::default()
                        .with_isolation_level((spec == OffsetSpec::LastStable).into());
                    (leader, request.with_replica_id(BrokerId(-1)).with_topics(vec![topic]))
                })
                .collect();
            let responses = self.exchange(requests, 5);
            let answered =
                responses.iter().flat_map(|response| &response.topics).flat_map(|topic| &topic.partitions);
            for partition in answered {
                match ResponseError::try_from_code(partition.error_code) {
                    None => drop(offsets.insert(partition.partition_index, partition.offset)),
                    Some(why @ ResponseError::TopicAuthorizationFailed) => return Err(self.refused(why)),
                    Some(_) => {}
                }
            }
            let Some(partition) = self.partitions().find(|partition| !offsets.contains_key(partition)) else {
                return Ok(offsets);
            };
            if !attempts.again_after(self.leader_failure(partition)) {
                return Err(self.leaderless(partition));
            }
            let _ = self.refresh(IfAbsent::Fail); // The next attempt asks another broker.
        }
    }

    pub(super) fn leaderless(&self, partition: i32) -> TopicError {
        let topic = self.name.clone();
        match self.leader_failure(partition) {
            Some(why) => TopicError::LeaderUnreachable { topic, partition, why: why.to_owned() },
            None => TopicError::Leaderless { topic, partition },
        }
    }

    /// Why the leader of a partition has not answered the last request, with its address. `None` if it has, or there is none.
    pub fn leader_failure(&self, partition: i32) -> Option<&str> {
        self.failures.get(self.leaders.get(&partition)?.as_ref()?).map(String::as_str)
    }

    /// The same for any broker, if none has answered.
    pub fn total_failure(&self) -> Option<&str> {
        let has_all_failed = self.brokers.keys().all(|broker| self.failures.contains_key(broker));
        self.failures.values().next().filter(|_| has_all_failed).map(String::as_str)
    }

    pub(super) fn refused(&self, why: ResponseError) -> TopicError {
        TopicError::Refused { topic: self.name.clone(), why }
    }

    /// Sends a request that any broker can answer, to one after another until one answers. The next call begins with the
    /// broker after that one, whose answer may have been an error that only it has.
    pub(super) fn any<R: Request>(&mut self, request: &R, version: i16) -> Option<R::Response> {
        let brokers: Vec<BrokerId> = self.brokers.keys().copied().collect();
        (0..brokers.len()).find_map(|_| {
            let broker = brokers[self.turn % brokers.len()];
            self.turn += 1;
            self.with(broker, |client| client.call(request, version))
        })
    }
}
