//! Share groups (KIP-932): the members of a group share each partition, and acknowledge its records one by one.

mod delivery;
mod groups;
mod jobs;
mod owner;
mod progress;
mod reason;

pub use crate::job_state::JobState;
pub use delivery::{
    AcknowledgeType, Acknowledgements, AcquireLimit, Acquired, AcquiredRecords, CANCEL_TYPE, JOB_IS_RUNNING,
    LONGEST_LOCK, LockEnd, NO_SESSION, POSTPONE_TYPE, Purge, RETURN_TYPE, Remarks, ShareError,
    SharePartition, SharePartitions,
};
pub use groups::{
    REDRIVE_INFIX, ShareAssignment, ShareGroupDescription, ShareGroups, ShareHeartbeat,
    ShareMemberDescription, ShareMembership,
};
pub use jobs::{
    CHANGED_JOBS_MAX, Earliest, JobChange, JobQuery, JobRange, KeyBacklog, LISTED_KEYS, Unchanged,
    UnfinishedJobs,
};
pub use owner::{LockOwner, SessionEnd};
pub use progress::{BLOCKED_LIMIT_REMEDY, DELAY_LIMIT_REMEDY, PROMOTION_REMEDY, ReadingLimit, ShareProgress};
pub use reason::{REASON_BYTES_MAX, without_colours, without_middle};
