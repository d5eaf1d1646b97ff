//! The members of all share groups that a broker coordinates, and their limits. No I/O, no clock.

use core::time::Duration;
use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use broker_core::record::LeaderEpoch;
use broker_core::service::group::{GroupError, GroupName};
use broker_core::service::share::{ShareGroupDescription, ShareHeartbeat, ShareMembership};
use manager_metadata::configs::cluster::groups::{GROUP_COORDINATOR_MAX_BYTES, GROUP_SHARE_MAX_SIZE};
use manager_metadata::groups::MAX_GROUP_NAME_BYTES;
use manager_metadata::usage::Usage;
use manager_metadata::{Metadata, TopicId};
use raft_core::Time;

use super::group::Group;
use crate::coordinator::LastRefusal;

/// The longest id of a member, as in Kafka.
pub const MEMBER_ID_CHARS_MAX: usize = 36;

/// How long a member may take to find a new coordinator, once its next heartbeat is due.
const RETURN_TIME: Duration = Duration::from_secs(4);
/// The pause between two searches for expired members in all groups. A request expires those of its own group anyway.
const SWEEP_INTERVAL: Duration = Duration::from_secs(1);

/// The time in which a broker coordinates a group without a break.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Tenure {
    /// The leader epoch of the partition that coordinates the group.
    pub epoch: LeaderEpoch,
    /// How long it has lasted so far.
    pub age: Duration,
}

/// What a request finds.
#[derive(Clone, Copy)]
pub(super) struct Situation<'a> {
    pub(super) now: Time,
    pub(super) tenure: Tenure,
    /// Never older than that of an earlier request.
    pub(super) metadata: &'a Metadata,
}

#[derive(Default)]
pub(super) struct Roster {
    /// Only groups that were in the metadata and in use at the last sweep, or since.
    groups: BTreeMap<GroupName, Entry>,
    /// The sum of [`Group::bytes`] at the last sweep, and all growth since.
    bytes: usize,
    next_sweep: Option<Time>,
    memory_full: LastRefusal,
}

struct Entry {
    /// The members belong to this tenure, and to the group with this number.
    key: (LeaderEpoch, u64),
    /// Whether the group was created in this tenure, so that no other coordinator has known members.
    is_new: bool,
    /// Alive while the offsets are changed or the group is deleted.
    closed: Weak<()>,
    /// Without members, it is forgotten after this time.
    kept_until: Time,
    group: Group,
}

/// Keeps new members out of an empty group until it is dropped.
pub(super) type Closed = Arc<()>;

/// Why a group does not count as empty.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum NotEmpty {
    Members,
    /// Members of the last coordinator may still arrive within this time.
    Unsure(Duration),
}

impl Roster {
    /// Checks whether a heartbeat would be accepted, if its group exists or is created for it. Returns the topics of the member
    /// in which the group has no start yet.
    pub(super) fn admit(
        &mut self,
        at: Situation<'_>,
        request: &ShareHeartbeat,
    ) -> Result<Vec<TopicId>, GroupError> {
        check(request)?;
        self.sweep(at.now, at.metadata);
        let (bytes, name, none) = (self.bytes, request.group.as_str(), Group::default());
        let session_timeout = at.metadata.group_configs(name).share_session_timeout;
        let group = match self.entry(at, &request.group) {
            None if request.epoch == ShareHeartbeat::JOIN => &none,
            None => return Err(GroupError::NotFound),
            Some(entry) if entry.group.has(&request.member) => {
                entry.group.check_epoch(request)?;
                &entry.group
            }
            Some(entry) => {
                let may_return = !entry.is_new && at.tenure.age < session_timeout;
                let is_adopted = may_return && request.epoch > 0 && request.topics.is_some();
                if request.epoch != ShareHeartbeat::JOIN && !is_adopted {
                    return Err(GroupError::UnknownMember);
                }
                let most = at.metadata.cluster_number(&GROUP_SHARE_MAX_SIZE);
                if entry.group.size() as u64 >= most.unsigned_abs() {
                    return Err(GroupError::Limit(format!(
                        "a share group may have at most {most} members: raise group.share.max.size"
                    )));
                }
                if entry.closed.strong_count() > 0 {
                    return Err(GroupError::Unavailable);
                }
                &entry.group
            }
        };
        if request.epoch == ShareHeartbeat::LEAVE {
            return Ok(Vec::new());
        }
        let growth = group.growth(request);
        if growth > 0
            && (bytes + growth) as u64
                > at.metadata.cluster_number(&GROUP_COORDINATOR_MAX_BYTES).unsigned_abs()
        {
            self.memory_full.note(at.now);
            return Err(GroupError::Unavailable);
        }
        let stored = at.metadata.share_group(name);
        let topics = group.topics_after(request).iter().filter_map(|name| at.metadata.topic(name));
        let topics = topics.filter(|topic| !topic.kind.is_internal()).map(|topic| topic.id);
        Ok(topics.filter(|topic| stored.is_none_or(|stored| !stored.reads(*topic))).collect())
    }

    /// Answers the heartbeat of a group that exists.
    pub(super) fn heartbeat(
        &mut self,
        at: Situation<'_>,
        request: ShareHeartbeat,
    ) -> Result<ShareMembership, GroupError> {
        self.admit(at, &request)?;
        // The group was deleted a moment ago. The next attempt creates it again.
        let stored = at.metadata.share_group(request.group.as_str()).ok_or(GroupError::Unavailable)?;
        let configs = at.metadata.group_configs(&stored.name);
        let Entry { group, kept_until, .. } =
            self.entry(at, &request.group).ok_or(GroupError::Unavailable)?;
        *kept_until = at.now.after(configs.share_session_timeout);
        if request.epoch == ShareHeartbeat::LEAVE {
            group.leave(&request.member);
            return Ok(ShareMembership { epoch: request.epoch, interval: Duration::ZERO, assignment: None });
        }
        let growth = group.growth(&request);
        let membership = group.heartbeat(at.now, request, (at.metadata, stored), &configs);
        self.bytes += growth;
        Ok(membership)
    }

    /// `None` if there is no such share group.
    pub(super) fn describe(&mut self, at: Situation<'_>, name: &GroupName) -> Option<ShareGroupDescription> {
        self.sweep(at.now, at.metadata);
        self.entry(at, name).map(|entry| entry.group.describe())
    }

    /// Notes that this coordinator has just created a group.
    pub(super) fn created(&mut self, at: Situation<'_>, name: &GroupName) {
        if let Some(entry) = self.entry(at, name) {
            entry.is_new = true;
            entry.kept_until = at.now.after(at.metadata.group_configs(name.as_str()).share_session_timeout);
        }
    }

    /// Closes a group that has no members.
    pub(super) fn close(&mut self, at: Situation<'_>, name: &GroupName) -> Result<Closed, NotEmpty> {
        let Some(entry) = self.entry(at, name) else { return Ok(Closed::default()) };
        if entry.group.size() > 0 {
            return Err(NotEmpty::Members);
        }
        let configs = at.metadata.group_configs(name.as_str());
        let all_back = (configs.share_heartbeat_interval + RETURN_TIME).min(configs.share_session_timeout);
        if !entry.is_new && at.tenure.age < all_back {
            return Err(NotEmpty::Unsure(all_back - at.tenure.age));
        }
        let closed = entry.closed.upgrade().unwrap_or_default();
        entry.closed = Arc::downgrade(&closed);
        Ok(closed)
    }

    /// The use of the limits on members.
    pub(super) fn usage(&mut self, now: Time, metadata: &Metadata) -> [Usage; 2] {
        self.sweep(now, metadata);
        let members = Usage {
            name: "share_group_members",
            what: "members in one share group",
            remedy: "raise group.share.max.size",
            used: self.groups.values().map(|entry| entry.group.size()).max().unwrap_or(0) as u64,
            max: metadata.cluster_number(&GROUP_SHARE_MAX_SIZE).unsigned_abs(),
        };
        let memory = Usage {
            name: "share_member_bytes",
            what: "bytes for the members of share groups",
            remedy: "raise group.coordinator.max.bytes",
            used: self.bytes as u64,
            max: metadata.cluster_number(&GROUP_COORDINATOR_MAX_BYTES).unsigned_abs(),
        };
        [members, self.memory_full.shown(now, memory)]
    }

    /// The live members of a group. `None` if it is not in the metadata.
    fn entry(&mut self, at: Situation<'_>, name: &GroupName) -> Option<&mut Entry> {
        let key = (at.tenure.epoch, at.metadata.share_group(name.as_str())?.number);
        let new =
            || Entry { key, is_new: false, closed: Weak::new(), kept_until: at.now, group: Group::default() };
        let entry = self.groups.entry(name.clone()).or_insert_with(new);
        if entry.key != key {
            *entry = new();
        }
        entry.group.expire(at.now);
        Some(entry)
    }

    /// Frees the memory of groups that get no requests, also of those that have moved to another broker.
    fn sweep(&mut self, now: Time, metadata: &Metadata) {
        if self.next_sweep > Some(now) {
            return;
        }
        self.next_sweep = Some(now.after(SWEEP_INTERVAL));
        self.groups.retain(|_, entry| {
            entry.group.expire(now);
            let is_in_use =
                entry.group.size() > 0 || now < entry.kept_until || entry.closed.strong_count() > 0;
            is_in_use && metadata.share_group_by_number(entry.key.1).is_some()
        });
        self.bytes = self.groups.values().map(|entry| entry.group.bytes()).sum();
    }
}

/// Checks the rules that do not depend on the group.
fn check(request: &ShareHeartbeat) -> Result<(), GroupError> {
    let topics = request.topics.as_ref().map_or(0, |topics| topics.len());
    let id = request.member.as_str();
    let broken =
        if request.group.as_str().trim().is_empty() || request.group.as_str().len() > MAX_GROUP_NAME_BYTES {
            format!("the group.id of a share group must have 1 to {MAX_GROUP_NAME_BYTES} bytes")
        } else if id.trim().is_empty() || id.chars().count() > MEMBER_ID_CHARS_MAX {
            format!("the member id must have 1 to {MEMBER_ID_CHARS_MAX} characters")
        } else if request.rack.as_ref().is_some_and(|rack| rack.trim().is_empty()) {
            "the rack must not be empty: leave it out instead".to_owned()
        } else if request.epoch < ShareHeartbeat::LEAVE {
            format!("invalid member epoch {}", request.epoch)
        } else if request.epoch == ShareHeartbeat::JOIN && topics == 0 {
            "a member must subscribe to a topic when it joins".to_owned()
        } else {
            return Ok(());
        };
    Err(GroupError::InvalidRequest(broken))
}
