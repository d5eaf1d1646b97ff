//! What brokers ask of each other. A call is a byte for its kind, and then its fields in postcard. So never reorder fields.
//! The kind 120 is taken by [`manager_metadata::clock`].

use broker_core::record::{LeaderEpoch, Offset};
use broker_core::service::ActiveProducer;
use broker_core::service::share::ShareProgress;
use broker_core::service::transaction::{Marker, TransactionError};
use broker_core::share::ShareConfigs;
use bytes::Bytes;
use raft_core::{GroupId, LogIndex, NodeId};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::backup::{BackupProgress, BackupScope, BackupStep, BackupStepError};
use super::cut::CutCall;
use super::progress;
use crate::coordinator::encode;
use crate::share::{UseQuestion, UseReport};
use crate::transaction::{Join, Joined};

const JOIN: u8 = 0;
const MARK: u8 = 1;
const SHARE_PROGRESS: u8 = 2;
const SHARE_CONFIGS: u8 = 3;
const APPEND: u8 = 64;
/// Before another call.
const RELAY: u8 = 65;
const SHARE_USES: u8 = 72;
const CUT: u8 = 76;
const HAND_OVER: u8 = 80;
const LEADERS: u8 = 81;
const PRODUCER_HISTORY: u8 = 82;
const RESUMED_AT: u8 = 83;
const REMOVED_TOPICS: u8 = 84;
const STOPPING: u8 = 90;
const COMPLETE_BACKUP: u8 = 91;

/// A request from one broker to another.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Call {
    /// To the coordinator of a transaction.
    Join(Join),
    /// To the leader of these participants: a transaction has ended.
    Mark(Marker, Vec<GroupId>),
    /// From the coordinator of a share group to a leader.
    ShareProgress(ProgressQuestion),
    /// To a leader: a part of a batch of the caller's own, such as dead letters.
    Append(BatchPart),
    /// From a leader that cannot reach the managers, to any broker: the current configs of the share groups with these numbers.
    ShareConfigs(Vec<u64>),
    /// From the coordinator of share groups to each broker: which of them it has served.
    ShareUses(UseQuestion),
    /// To each broker: a step of a cut. Needs feature level 15.
    Cut(CutCall),
    /// To the leader of these partitions: let their preferred leaders take over.
    HandOver(Vec<GroupId>),
    /// To a replica of these partitions: who leads them.
    Leaders(Vec<GroupId>),
    /// To any broker: what a producer has written to a partition of this name and number, which may be deleted.
    ProducerHistory(String, i32, i64),
    /// From a group coordinator to a replica: where recovered partitions have resumed. Needs feature level 15.
    ResumedAt(Vec<RecoveryQuestion>),
    /// To any broker: the topics that were deleted after this entry of the metadata, and of which the broker has no
    /// replica left. Needs feature level 15.
    RemovedTopics(LogIndex),
    /// To each broker: the caller is about to stop. Needs feature level 15.
    Stopping,
    /// To each broker: a step that completes the backup of these partitions. Needs feature level 15.
    CompleteBackup(BackupScope, BackupStep),
}

/// The response to the [`Call`] of the same name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Response {
    /// The open transaction.
    Join(Result<Joined, TransactionError>),
    /// The participants that have committed the marker.
    Mark(Vec<GroupId>),
    /// In the order of the question: `None` for a partition that the broker does not lead.
    ShareProgress(Vec<Option<ShareProgress>>),
    /// After the last part: whether the batch is committed.
    Append(Result<(), String>),
    /// In the order of the question: `None` if the managers have not answered.
    ShareConfigs(Option<Vec<ShareConfigs>>),
    /// The first groups, by name.
    ShareUses(UseReport),
    /// `None` if the step has failed. The last steps return a page of the broker's readings.
    Cut(Option<Bytes>),
    /// The transfers have begun.
    HandOver,
    /// Only the leaders to which the broker is itself connected.
    Leaders(Vec<(GroupId, KnownLeader)>),
    /// Its last batches.
    ProducerHistory(Vec<ActiveProducer>),
    /// In the order of the questions: `None` if the broker has no replica that has reached the current epoch.
    ResumedAt(Vec<Option<Offset>>),
    /// The incarnations of the topics' groups.
    RemovedTopics(Vec<u32>),
    /// The broker has stored the locks of its running jobs, as far as it could.
    Stopping,
    /// The partitions that the broker leads, after the step.
    CompleteBackup(Result<BackupProgress, BackupStepError>),
}

/// Asks how far a share group has come in some partitions.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProgressQuestion {
    /// The name of the share group.
    pub group: String,
    /// The leader's metadata must be at least this new.
    pub changed_at: LogIndex,
    /// The Raft groups of the partitions.
    pub partitions: Vec<GroupId>,
}

/// Asks for the first offset that a partition has given out after a `log recover`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecoveryQuestion {
    /// The Raft group of the partition.
    pub group: GroupId,
    /// An epoch that the recovery has skipped.
    pub recovery: LeaderEpoch,
    /// The epoch of the partition's leader.
    pub current: LeaderEpoch,
}

/// A part of a batch, which may be too large for one call.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BatchPart {
    /// The Raft group of the partition.
    pub group: GroupId,
    /// Where the part begins in the batch.
    pub at: usize,
    /// Whether the batch ends with it.
    pub is_last: bool,
    /// Its content.
    pub bytes: Bytes,
}

/// What a broker knows of the leader of a partition.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KnownLeader {
    /// The broker that leads.
    pub leader: NodeId,
    /// Its epoch.
    pub epoch: LeaderEpoch,
    /// The ISR.
    pub in_sync: Vec<NodeId>,
}

/// What a broker is to a call that it gets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Receiver {
    /// It answers for itself.
    Leader,
    /// It makes the call as its own, to the leaders that it knows. So the caller needs neither their announcements nor current
    /// metadata. Such a call is never relayed again.
    Relay,
}

impl Call {
    /// Encodes the call.
    pub fn to_bytes(&self, receiver: Receiver) -> Bytes {
        let call = match self {
            Self::Join(join) => encode(&(JOIN, join)),
            Self::Mark(marker, participants) => encode(&(MARK, marker, participants)),
            Self::ShareProgress(question) => encode(&(SHARE_PROGRESS, question)),
            Self::Append(part) => encode(&(APPEND, part)),
            Self::ShareConfigs(groups) => encode(&(SHARE_CONFIGS, groups)),
            Self::ShareUses(question) => encode(&(SHARE_USES, question)),
            Self::Cut(call) => encode(&(CUT, call)),
            Self::HandOver(groups) => encode(&(HAND_OVER, groups)),
            Self::Leaders(groups) => encode(&(LEADERS, groups)),
            Self::ProducerHistory(topic, partition, producer) => {
                encode(&(PRODUCER_HISTORY, topic, partition, producer))
            }
            Self::ResumedAt(questions) => encode(&(RESUMED_AT, questions)),
            Self::RemovedTopics(after) => encode(&(REMOVED_TOPICS, after)),
            Self::Stopping => encode(&STOPPING),
            Self::CompleteBackup(scope, step) => encode(&(COMPLETE_BACKUP, scope, step)),
        };
        match receiver {
            Receiver::Leader => call,
            Receiver::Relay => [&[RELAY], &call[..]].concat().into(),
        }
    }

    /// Decodes a call; `None` if this version does not know it.
    pub fn from_bytes(bytes: &[u8]) -> Option<(Self, Receiver)> {
        let (receiver, bytes) =
            bytes.strip_prefix(&[RELAY]).map_or((Receiver::Leader, bytes), |call| (Receiver::Relay, call));
        let (kind, fields) = bytes.split_first()?;
        let call = match *kind {
            JOIN => decode(fields).map(Self::Join),
            MARK => decode(fields).map(|(marker, participants)| Self::Mark(marker, participants)),
            SHARE_PROGRESS => decode(fields).map(Self::ShareProgress),
            APPEND => decode(fields).map(Self::Append),
            SHARE_CONFIGS => decode(fields).map(Self::ShareConfigs),
            SHARE_USES => decode(fields).map(Self::ShareUses),
            CUT => decode(fields).map(Self::Cut),
            HAND_OVER => decode(fields).map(Self::HandOver),
            LEADERS => decode(fields).map(Self::Leaders),
            PRODUCER_HISTORY => {
                decode(fields).map(|(topic, partition, id)| Self::ProducerHistory(topic, partition, id))
            }
            RESUMED_AT => decode(fields).map(Self::ResumedAt),
            REMOVED_TOPICS => decode(fields).map(Self::RemovedTopics),
            STOPPING => Some(Self::Stopping),
            COMPLETE_BACKUP => decode(fields).map(|(scope, step)| Self::CompleteBackup(scope, step)),
            _ => None,
        };
        Some((call?, receiver))
    }

    /// Decodes the response to this call; `None` if it is not one.
    pub fn response(&self, bytes: &[u8]) -> Option<Response> {
        let after = |kind: u8| bytes.strip_prefix(&[kind]);
        match self {
            Self::Join(_) => decode(after(JOIN)?).map(Response::Join),
            Self::Mark(..) => decode(after(MARK)?).map(Response::Mark),
            Self::ShareProgress(_) => progress::decode(after(SHARE_PROGRESS)?).map(Response::ShareProgress),
            Self::ShareConfigs(_) => decode(after(SHARE_CONFIGS)?).map(Response::ShareConfigs),
            Self::Append(_) => decode(bytes).map(Response::Append),
            Self::ShareUses(_) => decode(bytes).map(Response::ShareUses),
            Self::Cut(_) => decode(bytes).map(Response::Cut),
            Self::HandOver(_) => Some(Response::HandOver),
            Self::Leaders(_) => decode(bytes).map(Response::Leaders),
            Self::ProducerHistory(..) => decode(bytes).map(Response::ProducerHistory),
            Self::ResumedAt(_) => decode(bytes).map(Response::ResumedAt),
            Self::RemovedTopics(_) => decode(bytes).map(Response::RemovedTopics),
            Self::Stopping => Some(Response::Stopping),
            Self::CompleteBackup(..) => decode(bytes).map(Response::CompleteBackup),
        }
    }
}

impl Response {
    /// Encodes the response. Those to the kinds below 64 repeat the kind.
    pub fn to_bytes(&self) -> Bytes {
        match self {
            Self::Join(joined) => encode(&(JOIN, joined)),
            Self::Mark(confirmed) => encode(&(MARK, confirmed)),
            Self::ShareProgress(all) => encode(&(SHARE_PROGRESS, progress::encoded(all))),
            Self::ShareConfigs(configs) => encode(&(SHARE_CONFIGS, configs)),
            Self::Append(appended) => encode(appended),
            Self::Cut(page) => encode(page),
            Self::ShareUses(report) => encode(report),
            Self::HandOver | Self::Stopping => Bytes::new(),
            Self::CompleteBackup(progress) => encode(progress),
            Self::Leaders(leaders) => encode(leaders),
            Self::ProducerHistory(history) => encode(history),
            Self::ResumedAt(ends) => encode(ends),
            Self::RemovedTopics(incarnations) => encode(incarnations),
        }
    }
}

fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Option<T> {
    postcard::from_bytes(bytes).ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::coordinator::LogTime;

    /// Brokers of other versions read these bytes. `transaction/tests/formats.rs` has those of transactions.
    #[test]
    fn each_call_and_its_response_keep_their_bytes() {
        let (group, node) = (GroupId::new(0, 5), NodeId::new(2));
        let part = BatchPart { group, at: 3, is_last: true, bytes: Bytes::from_static(b"x") };
        let question =
            ProgressQuestion { group: "g".to_owned(), changed_at: LogIndex::new(9), partitions: vec![group] };
        let uses = UseQuestion { coordinator: group, since: LogTime::from_millis(7), after: String::new() };
        let leader =
            KnownLeader { leader: node, epoch: LeaderEpoch::from_wire(4).unwrap(), in_sync: vec![node] };
        let stop =
            BackupScope::Stop { live: [node].into(), staying: [].into(), changed_at: LogIndex::new(9) };
        let backed_up =
            BackupProgress { partitions: 3, positions: 4, has_catalog: true, ..Default::default() };
        let recovered = RecoveryQuestion { group, recovery: LeaderEpoch::default(), current: leader.epoch };
        let cases: [(Call, &[u8], Response, &[u8]); 11] = [
            (
                Call::ResumedAt(vec![recovered]),
                &[83, 1, 5, 0, 8],
                Response::ResumedAt(vec![Some(Offset::new(3))]),
                &[1, 1, 6],
            ),
            (Call::RemovedTopics(LogIndex::new(9)), &[84, 9], Response::RemovedTopics(vec![7]), &[1, 7]),
            (
                Call::ShareProgress(question),
                &[2, 1, b'g', 9, 1, 5],
                Response::ShareProgress(vec![None]),
                &[2, 1, 0, 0, 0, 0, 0, 0],
            ),
            (Call::ShareConfigs(vec![8]), &[3, 1, 8], Response::ShareConfigs(None), &[3, 0]),
            (Call::Append(part), &[64, 5, 3, 1, 1, b'x'], Response::Append(Ok(())), &[0]),
            (Call::ShareUses(uses), &[72, 5, 7, 0], Response::ShareUses(UseReport::default()), &[0, 0]),
            (Call::HandOver(vec![group]), &[80, 1, 5], Response::HandOver, &[]),
            (Call::Stopping, &[90], Response::Stopping, &[]),
            (
                Call::CompleteBackup(stop, BackupStep::Vouch),
                &[91, 0, 1, 2, 0, 9, 2],
                Response::CompleteBackup(Ok(backed_up)),
                &[0, 3, 4, 0, 0, 0, 1, 0, 0],
            ),
            (
                Call::Leaders(vec![group]),
                &[81, 1, 5],
                Response::Leaders(vec![(group, leader)]),
                &[1, 5, 2, 8, 1, 2],
            ),
            (
                Call::ProducerHistory("t".to_owned(), 1, 3),
                &[82, 1, b't', 2, 6],
                Response::ProducerHistory(vec![]),
                &[0],
            ),
        ];
        for (call, sent, response, answered) in cases {
            assert_eq!((&call.to_bytes(Receiver::Leader)[..], &response.to_bytes()[..]), (sent, answered));
            assert_eq!(call.to_bytes(Receiver::Relay), [&[65], sent].concat());
            assert_eq!(call.response(answered), Some(response));
            assert_eq!(
                Call::from_bytes(&call.to_bytes(Receiver::Relay)),
                Some((call.clone(), Receiver::Relay))
            );
            assert_eq!(Call::from_bytes(sent), Some((call, Receiver::Leader)));
        }
        assert_eq!(Call::from_bytes(&[99]), None);
        assert_eq!(Call::from_bytes(&[65, 65, 3, 0]), None, "a call is relayed once");
    }
}
