//! What a host has promised about its disk, and whether the host still knows that after a restart.

use core::fmt;

use super::failure::{Rule, Violation};
use crate::effect::HardState;
use crate::id::{LogId, NodeId, Term};
use crate::message::{Message, VoteReply};
use crate::raft::Raft;
use crate::runs::TermRuns;

/// The promises of one run of one host.
#[derive(Debug)]
pub(super) struct Promises {
    /// The term and the vote at the last moment when no write was in progress.
    synced_vote: Ballot,
    /// The log at that moment.
    synced_log: TermRuns,
    /// The latest term and vote that the host's messages have revealed.
    sent_vote: Ballot,
}

/// A term, and the node that got the vote. A later ballot of one replica compares as greater.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Ballot {
    term: Term,
    vote: Option<NodeId>,
}

impl From<HardState> for Ballot {
    fn from(hard_state: HardState) -> Self {
        Self { term: hard_state.term, vote: hard_state.vote.map(|replica| replica.node) }
    }
}

impl fmt::Display for Ballot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.vote {
            Some(node) => write!(f, "term {} and a vote for node {node}", self.term),
            None => write!(f, "term {} and no vote", self.term),
        }
    }
}

impl Ballot {
    fn honours(self, earlier: Ballot) -> bool {
        self.term > earlier.term || self == earlier || self.term == earlier.term && earlier.vote.is_none()
    }
}

impl Promises {
    /// For a replica that has no write in progress.
    pub(super) fn new(raft: &Raft) -> Self {
        let synced_vote = raft.hard_state().into();
        Self { synced_vote, synced_log: raft.log().clone(), sent_vote: Ballot::default() }
    }

    pub(super) fn sent(&mut self, from: NodeId, to: NodeId, message: &Message) {
        let vote = match message {
            // The core sends these messages without waiting for its disk.
            Message::ReadIndex(_) | Message::ReadIndexReply(_) => return,
            Message::Vote(_) => Some(from),
            Message::VoteReply(VoteReply { granted: true, .. }) => Some(to),
            _ => None,
        };
        self.sent_vote = self.sent_vote.max(Ballot { term: message.term(), vote });
    }

    /// Compares the core after a restart with the core at the moment of the crash.
    pub(super) fn check(&self, crashed: &Raft, restarted: &Raft) -> Result<(), Violation> {
        let node = crashed.me().node;
        let restored = Ballot::from(restarted.hard_state());
        let Self { synced_vote, sent_vote, .. } = *self;
        Rule::RestoreVote.require(
            restored.honours(synced_vote),
            format_args!("node {node} had synced {synced_vote}, and restarted with {restored}"),
        )?;
        Rule::SyncBeforeReport.require(
            restored.honours(sent_vote),
            format_args!(
                "node {node} sent a message that relies on {sent_vote}, and restarted with {restored}"
            ),
        )?;

        self.check_log(crashed, restarted.log())
    }

    fn check_log(&self, crashed: &Raft, new: &TermRuns) -> Result<(), Violation> {
        let node = crashed.me().node;
        let old = crashed.log();
        if new.before().index > old.before().index && !old.contains(new.before()) {
            return Ok(()); // The leader's snapshot has made the whole log obsolete.
        }
        Rule::RestoreLog.require(
            *old != self.synced_log || new.last_id() == old.last_id(),
            format_args!("node {node} had synced the log {old:?}, and restarted with the log {new:?}"),
        )?;

        let Some(term) = old.term_at(crashed.durable()) else { return Ok(()) };
        let reported = LogId::new(term, crashed.durable());
        let rule = if self.synced_log.contains(reported) { Rule::RestoreLog } else { Rule::SyncBeforeReport };
        rule.require(
            new.contains(reported) || new.before().index > reported.index,
            format_args!(
                "node {node} reported entry {reported} as durable, and restarted with the log {new:?}"
            ),
        )
    }
}
