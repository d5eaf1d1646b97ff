//! The members of all share groups that a broker coordinates, and their limits. No I/O, no clock.

use core::time::Duration;
use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use broker_core::record::LeaderEpoch;
use broker_core::service::group::{GroupError, GroupName};
use broker_core::service::share::{ShareGroupDescription, ShareHeartbeat, ShareMembership};
use manager_metadata::groups::MAX_GROUP_NAME_BYTES;
use manager_metadata::{Metadata, TopicId};
use raft_core::Time;

use super::group::Group;

/// The most members of a share group. Kafka's default.
pub const MEMBERS_MAX: usize = 200;
/// The most topics that a member subscribes to.
pub const TOPICS_MAX: usize = 1_000;
/// The longest id of a member, as in Kafka.
pub const MEMBER_ID_CHARS_MAX: usize = 36;
/// The memory for the members of all share groups of a broker, in bytes.
pub const MEMORY_MAX: usize = 64 << 20;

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
    /// Only groups that were in the metadata at the last sweep, or since.
    groups: BTreeMap<GroupName, Entry>,
    /// The sum of [`Group::bytes`] at the last sweep, and all growth since.
    bytes: usize,
    next_sweep: Option<Time>,
}

struct Entry {
    /// The members belong to this tenure, and to the group with this number.
    key: (LeaderEpoch, u64),
    /// Whether the group was created in this tenure, so that no other coordinator has known members.
    is_new: bool,
    /// Alive while the offsets are changed or the group is deleted.
    closed: Weak<()>,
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
        self.sweep(at);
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
                if entry.group.size() >= MEMBERS_MAX {
                    return Err(GroupError::Limit(format!("a share group may have {MEMBERS_MAX} members")));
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
        if growth > 0 && bytes + growth > MEMORY_MAX {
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
        let group = &mut self.entry(at, &request.group).ok_or(GroupError::Unavailable)?.group;
        if request.epoch == ShareHeartbeat::LEAVE {
            group.leave(&request.member);
            return Ok(ShareMembership { epoch: request.epoch, interval: Duration::ZERO, assignment: None });
        }
        let (growth, configs) = (group.growth(&request), at.metadata.group_configs(&stored.name));
        let membership = group.heartbeat(at.now, request, (at.metadata, stored), &configs);
        self.bytes += growth;
        Ok(membership)
    }

    /// `None` if there is no such share group.
    pub(super) fn describe(&mut self, at: Situation<'_>, name: &GroupName) -> Option<ShareGroupDescription> {
        self.sweep(at);
        self.entry(at, name).map(|entry| entry.group.describe())
    }

    /// Notes that this coordinator has just created a group.
    pub(super) fn created(&mut self, at: Situation<'_>, name: &GroupName) {
        if let Some(entry) = self.entry(at, name) {
            entry.is_new = true;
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

    /// The live members of a group. `None` if it is not in the metadata.
    fn entry(&mut self, at: Situation<'_>, name: &GroupName) -> Option<&mut Entry> {
        let key = (at.tenure.epoch, at.metadata.share_group(name.as_str())?.number);
        let new = || Entry { key, is_new: false, closed: Weak::new(), group: Group::default() };
        let entry = self.groups.entry(name.clone()).or_insert_with(new);
        if entry.key != key {
            *entry = new();
        }
        entry.group.expire(at.now);
        Some(entry)
    }

    /// Frees the memory of groups that get no requests, also of those that have moved to another broker.
    fn sweep(&mut self, at: Situation<'_>) {
        if self.next_sweep > Some(at.now) {
            return;
        }
        self.next_sweep = Some(at.now.after(SWEEP_INTERVAL));
        self.groups.retain(|_, entry| at.metadata.share_group_by_number(entry.key.1).is_some());
        self.groups.values_mut().for_each(|entry| entry.group.expire(at.now));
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
            format!("the id of a member must have 1 to {MEMBER_ID_CHARS_MAX} characters")
        } else if request.rack.as_ref().is_some_and(|rack| rack.trim().is_empty()) {
            "the rack must not be empty: leave it out instead".to_owned()
        } else if request.epoch < ShareHeartbeat::LEAVE {
            format!("invalid member epoch {}", request.epoch)
        } else if request.epoch == ShareHeartbeat::JOIN && topics == 0 {
            "a member must subscribe to a topic when it joins".to_owned()
        } else if topics > TOPICS_MAX {
            format!("a member may subscribe to {TOPICS_MAX} topics, not to {topics}")
        } else {
            return Ok(());
        };
    Err(GroupError::InvalidRequest(broken))
}
