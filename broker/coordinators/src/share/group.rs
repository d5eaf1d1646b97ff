//! The members of one share group, and their epochs.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use broker_core::service::group::{ClientInfo, GroupError, MemberId};
use broker_core::service::share::{
    ShareAssignment, ShareGroupDescription, ShareHeartbeat, ShareMemberDescription, ShareMembership,
};
use manager_metadata::groups::{GroupConfigs, ShareGroup};
use manager_metadata::{Metadata, TopicId};
use raft_core::{LogIndex, Time};

use super::assignor::{SharedTopic, assign};

/// What a member takes, and each of its topics, apart from their texts. Roughly.
const MEMBER_BYTES: usize = 1024;
const TOPIC_BYTES: usize = 256;

#[derive(Default)]
pub(super) struct Group {
    /// Rises with each assignment.
    epoch: i32,
    members: BTreeMap<MemberId, Member>,
    /// The number of partitions of each topic in the last assignment.
    partitions: BTreeMap<TopicId, usize>,
    /// The version of the metadata that the assignment fits. `None` if the members or their topics have changed since.
    assigned_at: Option<LogIndex>,
    /// No session ends earlier.
    next_expiry: Time,
}

#[derive(Default)]
struct Member {
    /// The epoch in the last answer, and the one in the heartbeat before it, in case that answer was lost.
    epoch: i32,
    previous_epoch: i32,
    rack: Option<String>,
    client: ClientInfo,
    topics: Arc<BTreeSet<String>>,
    /// The partitions that it was told last, and those that it should have.
    assignment: Arc<ShareAssignment>,
    target: Arc<ShareAssignment>,
    expires: Time,
    bytes: usize,
}

impl Group {
    pub(super) fn size(&self) -> usize {
        self.members.len()
    }

    pub(super) fn has(&self, member: &MemberId) -> bool {
        self.members.contains_key(member)
    }

    /// The memory of all members.
    pub(super) fn bytes(&self) -> usize {
        self.members.values().map(|member| member.bytes).sum()
    }

    /// How much more memory the group takes after this heartbeat.
    pub(super) fn growth(&self, request: &ShareHeartbeat) -> usize {
        let member = self.members.get(&request.member);
        let topics = self.topics_after(request);
        let rack = request.rack.as_ref().or(member.and_then(|member| member.rack.as_ref()));
        member_bytes(topics, rack, &request.client).saturating_sub(member.map_or(0, |member| member.bytes))
    }

    /// The topics that the sender of a heartbeat wants to read.
    pub(super) fn topics_after<'a>(&'a self, request: &'a ShareHeartbeat) -> &'a BTreeSet<String> {
        static NONE: BTreeSet<String> = BTreeSet::new();
        let known = || self.members.get(&request.member).map(|member| &*member.topics);
        request.topics.as_ref().or_else(known).unwrap_or(&NONE)
    }

    /// Checks the epoch in the heartbeat of a member. As in Kafka, a fenced one stays, and joins again.
    pub(super) fn check_epoch(&self, request: &ShareHeartbeat) -> Result<(), GroupError> {
        let member = self.members.get(&request.member).ok_or(GroupError::UnknownMember)?;
        let valid = [ShareHeartbeat::JOIN, ShareHeartbeat::LEAVE, member.epoch, member.previous_epoch];
        if valid.contains(&request.epoch) { Ok(()) } else { Err(GroupError::FencedMemberEpoch) }
    }

    /// Answers a heartbeat that is admitted, and adds its sender unless that is a member.
    pub(super) fn heartbeat(
        &mut self,
        now: Time,
        request: ShareHeartbeat,
        (metadata, stored): (&Metadata, &ShareGroup),
        configs: &GroupConfigs,
    ) -> ShareMembership {
        let ShareHeartbeat { member: id, epoch, rack, topics, client, .. } = request;
        let mut member = self.members.remove(&id).unwrap_or_else(|| {
            // A member of an earlier coordinator does not see its epoch fall.
            (self.epoch, self.assigned_at) = (self.epoch.max(epoch), None);
            Member::default()
        });
        let knows_assignment = topics.is_none() && epoch == member.epoch;
        if let Some(topics) = topics.filter(|topics| *topics != *member.topics) {
            (member.topics, self.assigned_at) = (Arc::new(topics), None);
        }
        (member.rack, member.client) = (rack.or(member.rack), client);
        member.bytes = member_bytes(&member.topics, member.rack.as_ref(), &member.client);
        member.expires = now.after(configs.share_session_timeout);
        self.next_expiry = self.next_expiry.min(member.expires);
        self.members.insert(id.clone(), member);
        self.reassign(metadata, stored);

        let member = self.members.get_mut(&id).expect("it was just inserted");
        let is_news = !knows_assignment || !Arc::ptr_eq(&member.assignment, &member.target);
        member.assignment = member.target.clone();
        if member.epoch != self.epoch {
            (member.epoch, member.previous_epoch) = (self.epoch, epoch);
        }
        ShareMembership {
            epoch: self.epoch,
            interval: configs.share_heartbeat_interval,
            assignment: is_news.then(|| member.assignment.clone()),
        }
    }

    pub(super) fn leave(&mut self, member: &MemberId) {
        self.retain(|id, _| id != member);
    }

    /// Removes the members whose sessions have ended.
    pub(super) fn expire(&mut self, now: Time) {
        if self.next_expiry <= now {
            self.retain(|_, member| member.expires > now);
            self.next_expiry = self.members.values().map(|member| member.expires).min().unwrap_or(now);
        }
    }

    pub(super) fn describe(&self) -> ShareGroupDescription {
        let members = self.members.iter().map(|(id, member)| ShareMemberDescription {
            member: id.clone(),
            epoch: member.epoch,
            rack: member.rack.clone(),
            client: member.client.clone(),
            topics: member.topics.clone(),
            assignment: member.assignment.clone(),
        });
        ShareGroupDescription { epoch: self.epoch, members: members.collect() }
    }

    fn retain(&mut self, keep: impl FnMut(&MemberId, &mut Member) -> bool) {
        let before = self.members.len();
        self.members.retain(keep);
        if self.members.len() < before {
            (self.assigned_at, self.partitions) = (None, BTreeMap::new());
        }
    }

    /// Assigns the partitions anew if the members or their topics have changed. A topic counts only once the group has a start in
    /// it, because its leaders would refuse the members before that.
    fn reassign(&mut self, metadata: &Metadata, stored: &ShareGroup) {
        let before = self.assigned_at.replace(metadata.changed_at());
        if before == self.assigned_at {
            return;
        }
        let mut topics = BTreeMap::new();
        for (position, member) in self.members.values().enumerate() {
            let existing = member.topics.iter().filter_map(|name| metadata.topic(name));
            for topic in existing.filter(|topic| stored.reads(topic.id)) {
                let new = || SharedTopic { partitions: topic.partitions.len(), members: Vec::new() };
                topics.entry(topic.id).or_insert_with(new).members.push(position);
            }
        }
        let partitions = topics.iter().map(|(id, topic)| (*id, topic.partitions)).collect();
        if before.is_some() && partitions == self.partitions {
            return;
        }
        let previous: Vec<_> = self.members.values().map(|member| &*member.target).collect();
        let targets = assign(&topics, &previous);
        for (member, target) in self.members.values_mut().zip(targets) {
            member.target =
                if target == *member.assignment { member.assignment.clone() } else { Arc::new(target) };
        }
        (self.epoch, self.partitions) = (self.epoch.checked_add(1).unwrap_or(1), partitions);
    }
}

fn member_bytes(topics: &BTreeSet<String>, rack: Option<&String>, client: &ClientInfo) -> usize {
    let topics: usize = topics.iter().map(|name| TOPIC_BYTES + name.len()).sum();
    MEMBER_BYTES + topics + rack.map_or(0, String::len) + client.id.len()
}
