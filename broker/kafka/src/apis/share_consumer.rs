//! What ShareFetch and ShareAcknowledge have in common: who asks, its partitions, and its acknowledgements.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use broker_core::protocol::extensions::LEASE_EPOCH;
use broker_core::record::{LeaderEpoch, Offset};
use broker_core::service::share::{
    AcknowledgeType, Acknowledgements, CANCEL_TYPE, LockOwner, NO_SESSION, Remarks, ShareError,
    SharePartition,
};
use broker_core::service::{BrokerAddress, PartitionError, TopicKey};
use bytes::Bytes;
use kafka_protocol::ResponseError;
use kafka_protocol::protocol::StrBytes;
use manager_metadata::access::Operation;

use super::call::Call;
use super::leader_hint::LeaderHint;
use crate::broker_id::broker_id;
use crate::error_code;
use crate::share_session::{FINAL_EPOCH, INITIAL_EPOCH, PartitionKey, ShareSession};
use crate::wire::{Field, Shape, text};

pub(super) const TOPIC: &[Field] =
    &[Field::new("topic id", Shape::Fixed(16)), Field::new("partitions", Shape::Structs(PARTITION))];

const PARTITION: &[Field] = &[
    Field::new("partition index", Shape::Fixed(4)),
    Field::new("acknowledgement batches", Shape::Structs(BATCH)),
];

const BATCH: &[Field] = &[
    Field::new("first offset", Shape::Fixed(8)),
    Field::new("last offset", Shape::Fixed(8)),
    Field::new("acknowledge types", Shape::Numbers(1)),
];

/// How many partitions of one request wait for a commit at the same time.
pub(super) const AT_ONCE: usize = 256;
/// The longest member id of a session, which is Kafka's limit, and the longest name of a lease.
const MEMBER_ID_MAX: usize = 36;
const LEASE_NAME_MAX: usize = 64;
/// How long a request waits for the newest metadata. Without the managers, this broker serves what it knows.
pub(super) const CATCH_UP: Duration = Duration::from_millis(200);

/// An error in a response.
#[derive(Clone, Debug)]
pub(super) struct Failure {
    pub(super) error: ResponseError,
    message: String,
    /// Kafka has the same error code for this refusal as for a lost lock.
    pub(super) forbids_renewal: bool,
}

impl Failure {
    pub(super) fn invalid(why: &str) -> Self {
        Self { error: ResponseError::InvalidRequest, message: why.to_owned(), forbids_renewal: false }
    }

    /// The error code and the error message of a result.
    pub(super) fn fields(failure: Option<&Self>) -> (i16, Option<StrBytes>) {
        failure.map_or((0, None), |it| (it.error.code(), Some(text(&it.message))))
    }
}

impl From<ResponseError> for Failure {
    fn from(error: ResponseError) -> Self {
        Self { error, message: error.to_string(), forbids_renewal: false }
    }
}

impl From<ShareError> for Failure {
    fn from(error: ShareError) -> Self {
        let message = match error {
            ShareError::Partition(PartitionError::Unknown) => {
                "the acknowledgement may or may not be committed".to_owned()
            }
            _ => error.to_string(),
        };
        Self {
            error: error_code::of_share(&error),
            message,
            forbids_renewal: error == ShareError::RenewDisabled,
        }
    }
}

/// An acknowledgement batch: its first and last offset, and one type for all records or one for each.
pub(super) type AcknowledgementBatch<'a> = (i64, i64, &'a [i8]);

/// The sender of a request.
pub(super) struct ShareConsumer {
    pub(super) group: StrBytes,
    pub(super) owner: LockOwner,
    /// `None` for a lease.
    pub(super) session: Option<Arc<ShareSession>>,
    is_final: bool,
    may_renew: bool,
}

impl ShareConsumer {
    /// Checks the fields that both requests begin with, and finds or opens the session.
    pub(super) fn of(
        call: &Call<'_>,
        (group, member): (Option<&StrBytes>, Option<&StrBytes>),
        epoch: i32,
        may_open: bool,
        is_renew_ack: bool,
    ) -> Result<Self, Failure> {
        let group = group.ok_or_else(|| Failure::invalid("the request has no group id"))?;
        call.authorizer().group(Operation::Read, group).map_err(error_code::of_denied)?;
        let longest = if epoch == NO_SESSION { LEASE_NAME_MAX } else { MEMBER_ID_MAX };
        let member = member.filter(|id| (1..=longest).contains(&id.chars().count()));
        let member = member.ok_or_else(|| Failure::invalid("a member id must have 1 to 36 characters"))?;
        let (context, names) = (call.context, (group.as_str(), member.as_str()));
        let session = match epoch {
            NO_SESSION => None,
            INITIAL_EPOCH if may_open => {
                Some(context.share_sessions.open(names, &call.session.share_sessions, &context.backend)?)
            }
            _ => Some(context.share_sessions.resume(names, epoch)?),
        };
        Ok(Self {
            group: group.clone(),
            owner: session.as_ref().map_or_else(|| LockOwner::named(member), |session| session.owner),
            may_renew: is_renew_ack || session.is_none(),
            is_final: epoch == FINAL_EPOCH,
            session,
        })
    }

    /// Whether the request closes its session.
    pub(super) fn is_final(&self) -> bool {
        self.is_final
    }

    /// Closes the session if the request says so. Call it after the acknowledgements.
    pub(super) fn finish(&self) {
        self.session.iter().filter(|_| self.is_final).for_each(|session| session.leave());
    }

    /// Opens a partition, if the client may read it.
    pub(super) fn open(
        &self,
        call: &Call<'_>,
        (topic, index): PartitionKey,
    ) -> Result<Box<dyn SharePartition>, ShareError> {
        if !call.authorizer().are_unlimited() {
            let name = call.backend().topic_name(topic).ok_or(PartitionError::AbsentId)?;
            call.authorizer().topic(Operation::Read, &name).map_err(PartitionError::from)?;
        }
        call.backend().share_partition(&self.group, topic, index)
    }

    /// Opens the only partition of a request that purges jobs, makes them due or installs their state.
    pub(super) fn open_only(
        &self,
        call: &Call<'_>,
        named: &[Named<'_>],
    ) -> Result<Box<dyn SharePartition>, Failure> {
        match named {
            [only] if self.session.is_none() && only.batches.is_empty() => Ok(self.open(call, only.key)?),
            _ => Err(Failure::invalid(
                "this request must have one partition, no session and no acknowledgements",
            )),
        }
    }

    /// Applies the acknowledgements for one partition, and waits for their commit.
    pub(super) async fn acknowledge(&self, call: &Call<'_>, named: &Named<'_>) -> Result<(), Failure> {
        if let [(first, last, &[CANCEL_TYPE])] = named.batches[..]
            && first == last
            && self.session.is_none()
        {
            return Ok(self.open(call, named.key)?.cancel(Offset::new(first)).await?);
        }

        let ranges = ranges(&named.batches)?;
        let has = |wanted| ranges.iter().any(|(_, kind)| *kind == wanted);
        if !self.may_renew && has(AcknowledgeType::Renew) {
            return Err(Failure::invalid("a renewal needs version 2 and IsRenewAck"));
        }
        if self.session.is_some() && (has(AcknowledgeType::Return) || has(AcknowledgeType::Postpone)) {
            return Err(Failure::invalid("unknown acknowledge type"));
        }
        let remarks = if self.session.is_none() { named.remarks.clone() } else { Some(Remarks::default()) };
        let remarks = remarks.ok_or_else(|| Failure::invalid("invalid delay, reason or lock duration"))?;
        let partition = match self.open(call, named.key) {
            Err(ShareError::NotSubscribed) => Err(ShareError::LockLost(ranges[0].0.start)),
            opened => opened,
        }?;
        let leased_in = named.leased_in.filter(|_| self.session.is_none());
        let owner =
            named.owner.as_ref().map_or(self.owner, |name| LockOwner::named(&String::from_utf8_lossy(name)));
        Ok(partition.acknowledge(&Acknowledgements { owner, leased_in, ranges, remarks }).await?)
    }
}

/// A partition that a request names.
pub(super) struct Named<'a> {
    pub(super) key: PartitionKey,
    pub(super) batches: Vec<AcknowledgementBatch<'a>>,
    /// The name of the lease that holds the locks, unless the sender holds them.
    owner: Option<Bytes>,
    leased_in: Option<LeaderEpoch>,
    /// `None` if they are invalid.
    remarks: Option<Remarks>,
}

impl<'a> Named<'a> {
    pub(super) fn new(
        key: PartitionKey,
        batches: Vec<AcknowledgementBatch<'a>>,
        tags: &BTreeMap<i32, Bytes>,
    ) -> Self {
        let leased_in = LEASE_EPOCH.request_in(tags).and_then(LeaderEpoch::from_wire);
        Self { key, batches, owner: None, leased_in, remarks: Remarks::from_tags(tags) }
    }

    /// The same for the locks of another lease.
    pub(super) fn with_owner(self, owner: Option<Bytes>) -> Self {
        Self { owner, ..self }
    }

    /// Whether it names a lease that holds the locks.
    pub(super) fn has_owner(&self) -> bool {
        self.owner.is_some()
    }

    /// Each partition once for each owner, in the order of the request.
    pub(super) fn merged(all: impl Iterator<Item = Self>) -> Vec<Self> {
        let (mut merged, mut positions) = (Vec::<Self>::new(), BTreeMap::new());
        for named in all {
            let position = *positions.entry((named.key, named.owner.clone())).or_insert(merged.len());
            match merged.get_mut(position) {
                Some(first) => first.batches.extend(named.batches),
                None => merged.push(named),
            }
        }
        merged
    }
}

/// The ranges of offsets with the same type. `batches` is not empty, and then neither is the result.
fn ranges(batches: &[AcknowledgementBatch<'_>]) -> Result<Vec<(Range<Offset>, AcknowledgeType)>, Failure> {
    let (mut ranges, mut next) = (Vec::new(), 0);
    for &(first, last, types) in batches {
        if first < next || last < first || last == i64::MAX {
            return Err(Failure::invalid(
                "acknowledgement batches must have ascending offsets, and must not overlap",
            ));
        }
        next = last + 1;
        if types.len() != 1 && types.len() as i64 != next - first {
            return Err(Failure::invalid(
                "an acknowledgement batch must have either one type, or one type per offset",
            ));
        }
        let mut start = first;
        for same in types.chunk_by(|one, other| one == other) {
            let kind = AcknowledgeType::from_wire(same[0])
                .ok_or_else(|| Failure::invalid("unknown acknowledge type"))?;
            let end = if types.len() == 1 { next } else { start + same.len() as i64 };
            ranges.push((Offset::new(start)..Offset::new(end), kind));
            start = end;
        }
    }
    Ok(ranges)
}

/// Names the leaders of partitions to a client that has asked another broker.
#[derive(Default)]
pub(super) struct Hints(BTreeSet<raft_core::NodeId>);

impl Hints {
    /// The id and the epoch of a partition's leader if that explains the failure, and otherwise -1 for both.
    pub(super) fn leader(
        &mut self,
        call: &Call<'_>,
        (topic, index): PartitionKey,
        failure: Option<&Failure>,
    ) -> (i32, i32) {
        let hint =
            failure.and_then(|it| LeaderHint::find(call.backend(), TopicKey::Id(topic), index, it.error));
        self.0.extend(hint.map(|hint| hint.leader));
        hint.map_or((-1, -1), |hint| (broker_id(hint.leader).0, hint.epoch.as_i32()))
    }

    /// The brokers that it has named.
    pub(super) fn brokers(self, call: &Call<'_>) -> Vec<BrokerAddress> {
        if self.0.is_empty() {
            return Vec::new();
        }
        let all = call.backend().cluster().brokers.into_iter();
        call.session.reachable(all.filter(|broker| self.0.contains(&broker.id)).collect())
    }
}

/// Groups the partitions of a response by topic.
pub(super) fn by_topic<P>(
    partitions: impl Iterator<Item = (PartitionKey, P)>,
) -> impl Iterator<Item = (uuid::Uuid, Vec<P>)> {
    let mut topics = BTreeMap::<_, Vec<P>>::new();
    partitions.for_each(|((topic, _), partition)| topics.entry(topic.as_uuid()).or_default().push(partition));
    topics.into_iter()
}

/// The lock duration of a group, as responses have it.
pub(super) fn lock_timeout_ms(call: &Call<'_>, consumer: &ShareConsumer) -> i32 {
    call.backend().lock_duration(&consumer.group).as_millis().try_into().unwrap_or(i32::MAX)
}
