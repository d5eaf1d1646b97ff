//! The operations that Flotilla adds to Kafka's protocol, each with the types of its request and its response.
//! docs/internals/formats/leases.md describes their effects.
//!
//! Each travels in a tagged field, which Apache Kafka and older brokers ignore. A tag is unique only within a message.
//! Peers of other releases use the same tags, so never change a tag or an encoding.

mod codec;
#[cfg(test)]
mod tests;

use std::ops::Range;

use bytes::Bytes;
use raft_core::NodeId;

pub use self::codec::{Codec, Extension, InvalidValue, Json, Millis, SortedJson, Tags};
use super::access_keys::{CreatedKey, ListedKey};
use crate::link::{CutStatus, LinkState, SourceCut};
use crate::record::Offset;
use crate::record::named::{FoundJob, IdHash, Repeats};
use crate::service::CompactionStatus;
use crate::service::share::{
    JobChange, JobQuery, LONGEST_LOCK, LockEnd, Purge, REASON_BYTES_MAX, Remarks, ShareProgress, Unchanged,
    UnfinishedJobs,
};
use crate::share::{DelayedJobs, FoundLetters, LetterQuery, QueueState};

const LOCK_MS_MAX: u64 = LONGEST_LOCK.as_secs() * 1_000;
const DELAY_MS_MAX: u64 = manager_metadata::configs::table::MAX_DELAY_MS as u64;
/// Enough for 100,000 offsets.
const SELECTION_BYTES_MAX: usize = 2 << 20;
/// Clients send a state in parts that are much smaller.
const STATE_BYTES_MAX: usize = 12 << 20;

/// Ranges of offsets, each with a time in milliseconds.
type TimedRanges = Vec<(Range<Offset>, i64)>;

/// ShareFetch: the request serves several workers, and its sender has applied `share.fetch.max.records` to each.
pub const MERGED_LEASES: Extension<()> = Extension::new(10_009);
/// ShareFetch: see [`with_followers`](crate::service::share::AcquireLimit::with_followers).
pub const FOLLOWERS: Extension<()> = Extension::new(10_120);
/// ShareFetch, or a partition with renewals: how long the locks last.
pub const LOCK_DURATION: Extension<Millis<LOCK_MS_MAX>> = Extension::new(10_050);
/// A partition of the response to such a ShareFetch: when the records were first delivered.
pub const FIRST_DELIVERIES: Extension<(), Json<TimedRanges>> = Extension::new(10_130);
/// A partition with acknowledgements: the leader epoch in which the records were acquired.
pub const LEASE_EPOCH: Extension<i32> = Extension::new(10_002);
/// A partition with acknowledgements: the owner of the locks, in place of the member id.
pub const LOCK_OWNER: Extension<Bytes> = Extension::new(10_052);
const RELEASE_DELAY: Extension<Millis<DELAY_MS_MAX>> = Extension::new(10_004);
const REASON: Extension<String> = Extension::new(10_005);
const NAMES_RECORD: Extension<()> = Extension::new(10_051);
/// A partition of a ShareAcknowledge response: the lock is not lost, but the group forbids renewals.
pub const RENEWAL_FORBIDDEN: Extension<()> = Extension::new(10_053);
/// ShareGroupHeartbeat: see [`prefers_earliest`](crate::service::share::ShareHeartbeat::prefers_earliest).
pub const PREFER_EARLIEST: Extension<()> = Extension::new(10_008);

/// Produce: refuse a batch with a job that could not run on time, with the code [`LATE_JOB`](super::LATE_JOB).
pub const ON_TIME: Extension<()> = Extension::new(10_030);
/// A partition of a Produce response: the jobs for which a named batch was refused, or the jobs that it has replaced.
pub const REPEATS: Extension<(), Json<Repeats>> = Extension::new(10_040);
/// A partition of ListOffsets: the job that has a deduplication id.
pub const FIND_ID: Extension<IdHash, Json<Option<FoundJob>>> = Extension::new(10_041);

/// DescribeShareGroupOffsets: the counts of each partition.
pub const SHARE_PROGRESS: Extension<(), Json<ShareProgress>> = Extension::new(10_001);
/// ShareFetch: the unfinished records from an offset on.
pub const LIST_JOBS: Extension<i64, Json<UnfinishedJobs>> = Extension::new(10_010);
/// Narrows [`LIST_JOBS`].
pub const JOB_QUERY: Extension<Json<JobQuery>> = Extension::new(10_035);
/// ShareAcknowledge: cancels records, and counts them.
pub const PURGE: Extension<Purge, u64> = Extension::new(10_011);
/// ShareAcknowledge: cancels or retries some records, and lists those that it has left.
pub const CHANGE_JOBS: Extension<Json<JobChange, SELECTION_BYTES_MAX>, Json<Unchanged>> =
    Extension::new(10_100);
/// ShareAcknowledge: makes records due, and counts them.
pub const MAKE_DUE: Extension<Json<DelayedJobs, SELECTION_BYTES_MAX>, u64> = Extension::new(10_013);
/// ShareAcknowledge: takes records from their workers, and counts them.
pub const END_LOCKS: Extension<Json<(Range<Offset>, LockEnd)>, u64> = Extension::new(10_058);
/// The only partition of ListOffsets: counts or locates dead letters.
pub const FIND_LETTERS: Extension<Json<LetterQuery, SELECTION_BYTES_MAX>, Json<FoundLetters>> =
    Extension::new(10_101);
/// DescribeShareGroupOffsets, sent to a leader: an error code, and the group's state in the partition.
pub const READ_STATE: Extension<(), Json<(i16, Option<QueueState>)>> = Extension::new(10_012);
/// Beside [`READ_STATE`]: the request of a [`QueueDownload`](crate::share::QueueDownload), and the missing pages.
pub const STATE_PAGES: Extension<Bytes, Bytes> = Extension::new(10_045);
/// ShareAcknowledge: moves the group forward to a state.
pub const INSTALL_STATE: Extension<Json<QueueState, STATE_BYTES_MAX>> = Extension::new(10_012);

/// ListGroups: omits each share group that does not use one of these topics.
pub const USERS_OF: Extension<Json<Vec<String>, 1024>> = Extension::new(10_090);
/// Metadata: the compaction of each partition that the broker leads.
pub const COMPACTION: Extension<(), Json<CompactionStatus>> = Extension::new(10_000);
/// Metadata of all topics: only the internal ones.
pub const INTERNAL_TOPICS: Extension<()> = Extension::new(10_110);
/// Metadata: marks each pinned partition.
pub const PINNED: Extension<()> = Extension::new(10_015);
/// A topic of AlterPartitionReassignments: unpins its partitions, and counts them.
pub const UNPIN: Extension<(), Json<usize>> = Extension::new(10_015);
/// A topic of AlterPartitionReassignments: sets the replication factor, and returns the replicas of each partition.
pub const SET_REPLICAS: Extension<u8, Json<Vec<Vec<NodeId>>>> = Extension::new(10_014);
/// A partition of ListOffsets: finds [where this many bytes begin](crate::service::start_keeping).
pub const KEEP_BYTES: Extension<u64> = Extension::new(10_003);
/// DeleteTopics: uploads the last records of a topic that a later request will delete.
pub const BACK_UP: Extension<String> = Extension::new(10_065);
/// DescribeConfigs: the broker's version.
pub const VERSION: Extension<(), String> = Extension::new(10_007);

/// A partition of ListOffsets: how far its link has come.
pub const LINK_STATE: Extension<(), Json<LinkState>> = Extension::new(10_006);
/// OffsetFetch: shows [`LINK_EPOCH`](crate::link::LINK_EPOCH).
pub const LINK_EPOCHS: Extension<()> = Extension::new(10_006);
/// ListTransactions, with any topic that the client may read: takes a cut.
pub const TAKE_CUT: Extension<String, Json<Result<SourceCut, String>>> = Extension::new(10_080);
/// A partition of ListOffsets: its cuts.
pub const CUT_STATUS: Extension<(), Json<CutStatus>> = Extension::new(10_080);

/// AlterUserScramCredentials: creates an access key for a user.
pub const CREATE_KEY: Extension<String, SortedJson<CreatedKey>> = Extension::new(10_060);
/// AlterUserScramCredentials: deletes the access key with an id.
pub const DELETE_KEY: Extension<String, SortedJson<ListedKey>> = Extension::new(10_061);
/// DescribeUserScramCredentials: lists the access keys.
pub const LIST_KEYS: Extension<(), SortedJson<Vec<ListedKey>>> = Extension::new(10_062);
/// CreateAcls and DescribeAcls: the id of the cluster from which a link has copied the ACLs.
pub const ACL_SOURCE: Extension<String> = Extension::new(10_070);
/// Metadata: whether the broker admits a client without a login, and whether such a client may read each topic.
pub const ANONYMOUS: Extension<(), bool> = Extension::new(10_071);

impl Remarks {
    /// Reads the tagged fields of a partition. `None` if one is invalid.
    pub fn from_tags(tags: &Tags) -> Option<Self> {
        let remarks = Self {
            delay: RELEASE_DELAY.checked_request_in(tags).ok()?,
            reason: REASON.checked_request_in(tags).ok()?,
            lock: LOCK_DURATION.checked_request_in(tags).ok()?,
            names_record: NAMES_RECORD.is_in(tags),
        };
        Some(remarks).filter(|it| it.reason.as_ref().is_none_or(|reason| reason.len() <= REASON_BYTES_MAX))
    }

    /// Its tagged fields.
    pub fn tags(&self) -> impl Iterator<Item = (i32, Bytes)> {
        let delay = self.delay.map(|delay| RELEASE_DELAY.request(&delay));
        let reason = self.reason.as_ref().map(|reason| REASON.request(reason));
        let lock = self.lock.map(|lock| LOCK_DURATION.request(&lock));

        [delay, reason, lock, self.names_record.then(|| NAMES_RECORD.flag())].into_iter().flatten()
    }
}
