//! How far the other members of a group are. Each tells that of itself when it is asked.

use std::collections::BTreeMap;

use raft_core::{GroupId, Liveness, NodeId, ReplicaId, Time};
use raft_wal::DiskRoom;

use crate::frame::FrameBody;
use crate::node::Node;
use crate::node::group::Group;
use crate::node::host::Host;
use crate::progress::Progress;

impl Node {
    /// Asks the other members of a group how far they are. [`Node::progress`] returns what they say.
    pub(crate) fn ask_progress(&mut self, id: GroupId) {
        let Some(group) = self.groups.get_mut(&id) else { return };
        let members: Vec<NodeId> = group.others().collect();
        group.progress.retain(|member, _| members.contains(member));

        for member in members {
            self.host.send(id, member, FrameBody::ProgressRequest);
        }
    }

    /// What each other member of a group has said last, sorted, with the time at which this node heard it. Members that
    /// have never answered are not listed.
    pub fn progress(&self, group: GroupId) -> impl Iterator<Item = (NodeId, Time, Progress)> {
        let progress = self.groups.get(&group).into_iter().flat_map(|group| &group.progress);
        progress.map(|(member, (heard, progress))| (*member, *heard, progress.clone()))
    }

    /// Whether a member that lives has said nothing since `asked`.
    pub(crate) fn awaits_progress(&self, group: GroupId, asked: Time) -> bool {
        let Some(group) = self.groups.get(&group) else { return false };
        group.others().any(|member| {
            let has_answered = group.progress.get(&member).is_some_and(|(heard, _)| *heard >= asked);
            matches!(self.host.liveness(member), Liveness::Live(_)) && !has_answered
        })
    }
}

/// The most questions that a node keeps. A further one ends the oldest.
const MAX_QUESTIONS: usize = 64;

/// A call of [`Node::ask_replicas`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Question(u64);

/// The answer of each replica. `None` if there is none yet.
type Answers = BTreeMap<(GroupId, NodeId), Option<Progress>>;

/// The replicas that this node has asked although it may not hold their groups.
#[derive(Default)]
pub(in crate::node) struct Questions {
    last: u64,
    open: BTreeMap<Question, Answers>,
}

impl Node {
    /// Asks replicas of any groups how far they are. [`Node::take_answers`] returns what they say, and ends the question.
    /// Of more than 64 questions, the oldest ends without answers. The replicas may be many: the node asks them as soon as
    /// there is room in the queues to their nodes.
    pub fn ask_replicas(&mut self, replicas: &[(GroupId, NodeId)]) -> Question {
        let me = self.me.node;
        let own = |group, node| if node == me { self.own_progress(group) } else { None };
        let answers = replicas.iter().map(|(group, node)| ((*group, *node), own(*group, *node))).collect();

        self.questions.last += 1;
        let question = Question(self.questions.last);
        self.questions.open.insert(question, answers);
        if self.questions.open.len() > MAX_QUESTIONS {
            self.questions.open.pop_first();
        }

        for (group, node) in replicas {
            if let Some(peer) = self.host.peers.get_mut(node) {
                peer.questions.insert(*group);
            }
        }

        question
    }

    /// The progress of the replica on this node. `None` if the group is not open.
    pub(in crate::node) fn own_progress(&self, group: GroupId) -> Option<Progress> {
        let has_room = self.disk_room() == DiskRoom::Enough;
        let group = self.groups.get(&group)?;
        let mut progress = group.own_progress(self.me, has_room);

        if group.may_have_gap() {
            progress.members.clear();
        }
        Some(progress)
    }

    /// Reports each replica that is unfit to lead, by sending a progress reply in which `votes` is false.
    pub(in crate::node) fn report_unfit(&mut self) {
        let has_room = self.disk_room() == DiskRoom::Enough;
        for group in self.groups.values() {
            // A replica with a gap still votes. It reports only to its leader, because the other members may be
            // counting on its vote.
            let members: Vec<NodeId> = match group.core.fault() {
                // A node that only follows the root group may know no members.
                Some(_) if group.others().next().is_none() && group.id == GroupId::ROOT => self
                    .host
                    .leaders
                    .get(&group.id)
                    .map(|(_, leader)| *leader)
                    .filter(|it| *it != self.me.node)
                    .into_iter()
                    .collect(),
                Some(_) => group.others().collect(),
                None => group.core.soft_state().leader.filter(|_| group.has_gap()).into_iter().collect(),
            };

            for member in members {
                group.say_unfit(&mut self.host, member, has_room);
            }
        }
    }

    /// The replicas that have answered a question.
    pub fn take_answers(&mut self, question: Question) -> BTreeMap<(GroupId, NodeId), Progress> {
        let answers = self.questions.open.remove(&question).unwrap_or_default();
        answers.into_iter().filter_map(|(replica, answer)| Some((replica, answer?))).collect()
    }

    /// Whether a connected node has not answered a question yet.
    pub(crate) fn awaits_answers(&self, question: Question) -> bool {
        let waits = |((_, node), answer): (&(GroupId, NodeId), &Option<Progress>)| {
            answer.is_none() && self.host.peers.contains_key(node)
        };
        self.questions.open.get(&question).is_some_and(|answers| answers.iter().any(waits))
    }

    pub(in crate::node) fn take_progress(
        &mut self,
        now: Time,
        from: NodeId,
        id: GroupId,
        progress: Progress,
    ) {
        for answers in self.questions.open.values_mut() {
            if let Some(answer) = answers.get_mut(&(id, from)) {
                *answer = Some(progress.clone());
                self.host.has_news = true;
            }
        }

        if let Some(group) = self.groups.get_mut(&id) {
            group.take_progress(&mut self.host, now, from, progress);
        }
    }
}

impl Group {
    /// Whether the log starts after entries that readers need. A machine that has not caught up may still name entries that
    /// are no longer needed.
    pub(in crate::node) fn has_gap(&self) -> bool {
        let has_caught_up = self.applier.is_ready() && self.applier.applied() >= self.core.commit();
        has_caught_up && self.may_have_gap()
    }

    fn may_have_gap(&self) -> bool {
        self.core.log().before().index > self.applier.unneeded()
    }

    /// Tells a member that this replica could not lead.
    pub(in crate::node) fn say_unfit(&self, host: &mut Host, to: NodeId, has_room: bool) {
        let me = self.core.me();
        let mut progress = Progress { votes: false, ..self.own_progress(me, has_room) };
        if self.id == GroupId::ROOT && !progress.members.contains(&me.node) {
            // A healthy node that only follows has no vote either. An unfit node differs by listing itself.
            progress.members = vec![me.node];
        }

        host.send(self.id, to, FrameBody::ProgressReply(progress));
    }

    /// How far this replica is. `has_room` is whether the node's disk has room for records.
    fn own_progress(&self, me: ReplicaId, has_room: bool) -> Progress {
        let status = self.status();
        let membership = self.core.membership();
        let is_settled = !membership.is_joint() && self.core.membership_index() <= status.commit;
        let members = membership.replicas().filter(|_| is_settled).map(|member| member.node).collect();
        let is_sound =
            !status.in_doubt && self.hole_repair.is_none() && status.fenced.is_none() && !status.removed;

        Progress {
            role: status.role,
            term: status.term,
            last: status.last,
            commit: status.commit,
            votes: is_sound && !membership.is_joint() && membership.is_voter(me),
            has_room,
            members,
        }
    }

    /// Stores the progress that a member reports. For a non-member, records only that its copy of the root group is
    /// fenced.
    fn take_progress(&mut self, host: &mut Host, now: Time, from: NodeId, progress: Progress) {
        let is_member = self.others().any(|member| member == from);
        // An empty member list means that the membership is changing, so a missing vote does not show that the member
        // is unfit.
        let is_about_itself = if is_member {
            !progress.members.is_empty()
        } else {
            self.id == GroupId::ROOT && progress.members == [from]
        };

        if !progress.votes && is_about_itself {
            self.unfit.insert(from, now);
        }
        if is_member {
            self.progress.insert(from, (now, progress));
            host.has_news = true;
        }
    }
}
