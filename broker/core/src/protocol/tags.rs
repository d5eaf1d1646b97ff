//! The tagged fields that Flotilla adds to Kafka's messages. Apache Kafka ignores them. A number is unique only within a message.

/// In Metadata. If a request has it, each partition of a compacted topic that the broker leads has it in the response, with a
/// [`CompactionStatus`](crate::service::CompactionStatus) in JSON.
pub const COMPACTION_TAG: i32 = 10_000;

/// In DescribeProducers, with the id of a producer. One broker asks another for the history of that producer. A broker that
/// ignores the tag lists the present producers, which does no harm.
pub const HISTORY_TAG: i32 = 10_000;

/// In DescribeShareGroupOffsets. If a request has it, each partition without an error has it in the response, with a
/// [`ShareProgress`](crate::service::share::ShareProgress) in JSON.
pub const SHARE_PROGRESS_TAG: i32 = 10_001;

/// In a partition of a ShareAcknowledge without a session: the leader epoch in which its records were acquired.
pub const LEASE_EPOCH_TAG: i32 = 10_002;

/// In a partition of ListOffsets, with a number of bytes as an unsigned 64-bit big-endian integer. It asks for
/// [`start_keeping`](crate::service::start_keeping), whatever the timestamp is.
pub const KEEP_BYTES_TAG: i32 = 10_003;

/// Beside [`LEASE_EPOCH_TAG`]: the delay of a release or a postponement, as milliseconds in 4 bytes.
pub const RELEASE_DELAY_TAG: i32 = 10_004;

/// Beside [`LEASE_EPOCH_TAG`]: the reason of a rejection or a release, as text.
pub const REJECT_REASON_TAG: i32 = 10_005;

/// In a partition of ListOffsets: empty in the request, and the [`LinkState`](crate::link::LinkState) as JSON in the response,
/// unless no link has written to the partition. In OffsetFetch: the request asks to see [`LINK_EPOCH`](crate::link::LINK_EPOCH).
pub const LINK_TAG: i32 = 10_006;

/// In DescribeConfigs. If a request has it, the response has it with the broker's version.
pub const VERSION_TAG: i32 = 10_007;

/// In ShareGroupHeartbeat, empty: see [`prefers_earliest`](crate::service::share::ShareHeartbeat::prefers_earliest).
pub const EARLIEST_TAG: i32 = 10_008;

/// In a ShareFetch without a session, empty. The request serves several workers, and its sender has applied the group's
/// `share.fetch.max.records` to each of them.
pub const MERGED_LEASES_TAG: i32 = 10_009;

/// In a ShareFetch of one partition without a session: an offset in 8 big-endian bytes. The response has the
/// [`UnfinishedJobs`](crate::service::share::UnfinishedJobs) from that offset on, in JSON.
pub const JOBS_TAG: i32 = 10_010;

/// Beside [`JOBS_TAG`] in a request: a [`JobQuery`](crate::service::share::JobQuery) in JSON, which narrows the list.
pub const JOB_QUERY_TAG: i32 = 10_035;

/// In a ShareFetch without a session, or in a partition that renews locks without one: how long the locks last, as
/// milliseconds in 4 big-endian bytes.
pub const LOCK_DURATION_TAG: i32 = 10_050;

/// In a partition with acknowledgements and without a session, empty. See
/// [`Remarks::names_record`](crate::service::share::Remarks::names_record).
pub const NAMES_RECORD_TAG: i32 = 10_051;

/// In a partition of a ShareAcknowledge without a session: the owner of its locks, in place of the member id. A request
/// may list a partition once for each owner, and each entry has its own result.
pub const LOCK_OWNER_TAG: i32 = 10_052;

/// In a ShareAcknowledge without a session: a JSON array with the arguments of
/// [`end_locks`](crate::service::share::SharePartition::end_locks) for the request's only partition. The response has
/// the number of records, in 8 big-endian bytes.
pub const END_LOCKS_TAG: i32 = 10_058;

/// In a ShareAcknowledge without a session. It asks to [purge](crate::service::share::SharePartition::purge) the
/// request's only partition, and has the [scope](crate::service::share::Purge::tag). The response has the number of
/// cancelled records, in 8 big-endian bytes.
pub const PURGE_TAG: i32 = 10_011;

/// In a DescribeShareGroupOffsets of one partition, sent to its leader: empty. The response has no groups, but a JSON
/// array of an error code and the [`QueueState`](crate::share::QueueState), or null. In a ShareAcknowledge without a
/// session: the state to [install](crate::service::share::SharePartition::install) in the request's only partition.
pub const QUEUE_STATE_TAG: i32 = 10_012;

/// In a ShareAcknowledge without a session: the [`DelayedJobs`](crate::share::DelayedJobs) of the request's only
/// partition, in JSON. The response has the number of records that have become due, in 8 big-endian bytes.
pub const DUE_TAG: i32 = 10_013;

/// In a topic of AlterPartitionReassignments: a replication factor in one byte. The response's topic has the replicas
/// of all partitions in JSON, or one partition with the error.
pub const REPLICATION_FACTOR_TAG: i32 = 10_014;

/// In a topic of AlterPartitionReassignments, empty: unpins the topic. The response's topic has the number of
/// partitions that were pinned in JSON, or one partition with the error. In Metadata, empty: each pinned partition of
/// the first topic has it in the response.
pub const PIN_TAG: i32 = 10_015;

/// In Produce, empty: the leader [refuses](crate::service::share::SharePartitions::admit_jobs) a batch with a job that
/// could not run on time. The error code is then [`LATE_JOB`](super::LATE_JOB).
pub const ON_TIME_TAG: i32 = 10_030;

/// Beside [`QUEUE_STATE_TAG`] in a DescribeShareGroupOffsets: the request of a
/// [`QueueDownload`](crate::share::QueueDownload). From feature level 14 on, a response with a state has this tag
/// instead of the other one, with the answer.
pub const QUEUE_PAGES_TAG: i32 = 10_045;

/// In a partition of a Produce response: the [`Repeats`](crate::record::named::Repeats) in JSON, if a named batch was
/// refused for them, or if a replacement has replaced a job.
pub const REPEATS_TAG: i32 = 10_040;

/// In a partition of ListOffsets: the [hash](crate::record::named::IdHash) of a deduplication id. The response has the
/// [`FoundJob`](crate::record::named::FoundJob) in JSON, or null.
pub const FIND_ID_TAG: i32 = 10_041;

/// In AlterUserScramCredentials, in place of other changes: the name of a user who gets a new access key. The response
/// has the key with its secret in JSON, or one result with the error.
pub const CREATE_KEY_TAG: i32 = 10_060;

/// In AlterUserScramCredentials, in place of other changes: the id of an access key to delete. The response has the
/// deleted key in JSON, or one result with the error.
pub const DELETE_KEY_TAG: i32 = 10_061;

/// In DeleteTopics: the name of a topic that the client will delete in a later request. The broker uploads the topic's
/// last records. If that fails, every topic of the request gets POLICY_VIOLATION.
pub const BACK_UP_TAG: i32 = 10_065;

/// In DescribeUserScramCredentials, empty. The response has no users, but all access keys in JSON, without secrets.
pub const LIST_KEYS_TAG: i32 = 10_062;

/// In CreateAcls: the id of the cluster from which a link copies these ACLs. In DescribeAcls: such an id, to list only
/// the copies from that cluster. The response has an empty tag if the broker has done so, which needs feature level 15.
pub const ACL_SOURCE_TAG: i32 = 10_070;

/// In Metadata, empty: asks what a client without a login may read. The response has one byte, which is 1 if any port
/// of this broker admits such a client. Each topic has one byte, which is 1 if the ACLs let such a client read the
/// topic from any address. The topic need not exist.
pub const ANONYMOUS_TAG: i32 = 10_071;

/// In ListTransactions: the name of a topic that the client may read. The response lists no transactions, but has a new
/// [`SourceCut`](crate::link::SourceCut) or the reason of a failure, in JSON. In a partition of ListOffsets: empty in
/// the request, and the [`CutStatus`](crate::link::CutStatus) as JSON in the response.
pub const CUT_TAG: i32 = 10_080;
