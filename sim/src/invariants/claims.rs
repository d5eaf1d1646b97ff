//! No claim without durability: each message is compared with the disk of its sender at the moment it leaves.
//!
//! This is the strongest check of all. It finds claims that a crash would make false, and does not need the crash.

use super::entries::{Entries, EntryNo};
use super::raft_core::{AppendOutcome, DoubtReply, HardState, Message, NodeId, ReplicaId};
use crate::invariant::{Checked, ensure};

/// A replica that is about to send a message, and what its disk holds.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Speaker<'a> {
    pub(crate) me: ReplicaId,
    pub(crate) hard_state: &'a HardState,
    /// The last entry of the log. It stands for all entries before it, also for those that were compacted.
    pub(crate) log: EntryNo,
    /// The last entry of the snapshot; the root without one.
    pub(crate) snapshot: EntryNo,
    /// The last index that the disk has lost and may have held; zero when its log is whole.
    pub(crate) lost: u32,
}

impl Speaker<'_> {
    /// Whether an entry is on the disk, in the log or in the snapshot.
    fn holds(&self, no: EntryNo, entries: &Entries) -> bool {
        entries.holds(self.log, no) || entries.holds(self.snapshot, no)
    }

    /// Whether the disk may hold one of the entries that a nack says were never held. The first of them has a term from that
    /// of the entry before it to that of the last one, and no other can be held without it. The replica cannot know this of
    /// entries that it has lost.
    ///
    /// Compacted entries are compared like all others. It does not matter that the replica can no longer read them: a nack
    /// waits until its term is durable, and the host may compact the log meanwhile. The nack stays true.
    fn may_hold(&self, nack: &DoubtReply, entries: &Entries) -> bool {
        let after = nack.after.index.as_u64() as u32;
        let first = entries.id(entries.ancestor(self.log, after + 1));
        let is_suspect =
            first.index > nack.after.index && nack.after.term <= first.term && first.term <= nack.extent.term;
        after < self.lost || is_suspect
    }
}

/// Checks a message that a replica is about to send to a node (L4, R1). `leader` and its log are those of the message's term.
pub(crate) fn check_claims(
    speaker: &Speaker<'_>,
    to: NodeId,
    message: &Message,
    leader: Option<ReplicaId>,
    leaders_log: EntryNo,
    entries: &Entries,
) -> Checked {
    if let Message::ReadIndex(_) | Message::ReadIndexReply(_) = message {
        // A read changes nothing, so neither its request nor its answer promises anything that a crash could break.
        return Ok(());
    }
    let (node, term, hard_state) = (speaker.me.node.as_u64(), message.term(), speaker.hard_state);
    // A snapshot of a later term says as much as that term itself.
    let has_term = hard_state.term >= term || entries.id(speaker.snapshot).term >= term;
    ensure!(has_term, L4, node, "speaks in term {term}, and its disk holds {hard_state:?}: {message:?}");
    let vote = hard_state.vote.filter(|_| hard_state.term == term);
    match message {
        Message::Vote(_) => ensure!(
            vote == Some(speaker.me),
            L4,
            node,
            "stands for election in term {term}, and its disk holds {hard_state:?}"
        ),
        Message::VoteReply(m) if m.granted => ensure!(
            vote.is_some_and(|vote| vote.node == to),
            L4,
            node,
            "votes for node {to} in term {term}, and its disk holds {hard_state:?}"
        ),
        Message::Append(_) | Message::Snapshot(_) | Message::TimeoutNow(_) | Message::Sleep(_) => ensure!(
            leader == Some(speaker.me),
            R1,
            node,
            "speaks as the leader of term {term}, which is {leader:?}"
        ),
        Message::AppendReply(m) => {
            if let AppendOutcome::Matched { matched } = m.outcome {
                let matched = matched.as_u64() as u32;
                let no = entries.ancestor(leaders_log, matched);
                ensure!(
                    entries.index(no) == matched && speaker.holds(no, entries),
                    L4,
                    node,
                    "acknowledges {matched} entries of the leader of term {term}, whose log ends at {}, and its disk holds {}",
                    entries.id(leaders_log),
                    entries.id(speaker.log)
                );
            }
        }
        Message::SleepReply(m) if m.asleep => {
            let at = entries.ancestor(speaker.log, m.last.index.as_u64() as u32);
            ensure!(
                entries.id(at) == m.last,
                L4,
                node,
                "falls asleep at {}, and its disk holds {}",
                m.last,
                entries.id(speaker.log)
            );
        }
        Message::DoubtReply(m) if !m.holds => {
            ensure!(
                hard_state.term > m.extent.term,
                L4,
                node,
                "will never hold {}, whose leader may still send it: its disk holds {hard_state:?}",
                m.extent
            );
            ensure!(
                !speaker.may_hold(m, entries),
                L4,
                node,
                "never held the entries after {} up to {}, and its disk holds {}",
                m.after,
                m.extent,
                entries.id(speaker.log)
            );
        }
        _ => {}
    }
    Ok(())
}

/// Checks a new term and vote against those that a replica had before (R6, R7).
pub(crate) fn check_hard_state(who: ReplicaId, before: &HardState, next: &HardState) -> Checked {
    let node = who.node.as_u64();
    ensure!(next.term >= before.term, R7, node, "goes from term {} to {}", before.term, next.term);
    ensure!(
        next.term > before.term || before.vote.is_none() || before.vote == next.vote,
        R6,
        node,
        "changes its vote in term {} from {:?} to {:?}",
        next.term,
        before.vote,
        next.vote
    );
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::super::entries::ROOT;
    use super::super::raft_core::{
        AppendReply, DiskId, LogId, LogIndex, Membership, PreVote, ReadIndexRequest, SleepReply, Term,
        TimeoutNow, Vote, VoteReply,
    };
    use super::*;
    use crate::invariant::Invariant;

    fn replica(number: u64) -> ReplicaId {
        ReplicaId::new(NodeId::new(number), DiskId::new(number.into()))
    }

    /// Replica 1 leads term 2 with three entries. Replica 2 speaks to it, and its disk is empty.
    struct Scene {
        entries: Entries,
        leaders_log: EntryNo,
        hard_state: HardState,
        log: EntryNo,
        lost: u32,
    }

    fn scene() -> Scene {
        let mut entries = Entries::new(Membership::none());
        let leaders_log = (0..3).fold(ROOT, |no, _| entries.add(no, 2, None));
        Scene { entries, leaders_log, hard_state: HardState::default(), log: ROOT, lost: 0 }
    }

    impl Scene {
        fn says(&self, message: Message) -> Option<Invariant> {
            let Scene { hard_state, log, lost, .. } = self;
            let speaker = Speaker { me: replica(2), hard_state, log: *log, snapshot: ROOT, lost: *lost };
            let said = check_claims(
                &speaker,
                NodeId::new(1),
                &message,
                Some(replica(1)),
                self.leaders_log,
                &self.entries,
            );
            said.err().map(|violation| violation.invariant)
        }

        fn writes(&mut self, term: u64, vote: Option<u64>) {
            self.hard_state = HardState { term: Term::new(term), vote: vote.map(replica) };
        }

        /// The leader's log up to an index.
        fn part(&self, index: u32) -> EntryNo {
            self.entries.ancestor(self.leaders_log, index)
        }
    }

    fn matched(index: u64) -> Message {
        let outcome = AppendOutcome::Matched { matched: LogIndex::new(index) };
        Message::AppendReply(AppendReply { term: Term::new(2), round: 1, outcome })
    }

    #[test]
    fn an_acknowledgement_needs_the_term_and_the_leaders_entries_on_the_disk() {
        let mut scene = scene();
        scene.log = scene.leaders_log;
        assert_eq!(scene.says(matched(3)), Some(Invariant::L4), "the term is not on the disk");
        scene.writes(2, None);
        assert_eq!(scene.says(matched(3)), None);
        assert_eq!(scene.says(matched(4)), Some(Invariant::L4), "the leader has made three");
        scene.log = scene.part(1);
        assert_eq!(scene.says(matched(2)), Some(Invariant::L4));
        scene.log = scene.entries.add(scene.part(1), 1, None);
        assert_eq!(scene.says(matched(2)), Some(Invariant::L4), "another entry is not the leader's");
        assert_eq!(scene.says(matched(1)), None);
    }

    #[test]
    fn a_vote_needs_to_be_on_the_disk_and_so_does_that_of_a_candidate_for_itself() {
        let mut scene = scene();
        let vote = || Message::VoteReply(VoteReply { term: Term::new(3), granted: true });
        let stands = || Message::Vote(Vote { term: Term::new(3), last: LogId::ZERO });
        for (term, voted, may_vote, may_stand) in [
            (3, None, false, false),
            (3, Some(3), false, false),
            (3, Some(1), true, false),
            (3, Some(2), false, true),
            (2, Some(1), false, false),
        ] {
            scene.writes(term, voted);
            assert_eq!(scene.says(vote()).is_none(), may_vote, "{:?}", scene.hard_state);
            assert_eq!(scene.says(stands()).is_none(), may_stand, "{:?}", scene.hard_state);
        }
    }

    #[test]
    fn a_replica_that_does_not_lead_does_not_speak_as_leader_and_a_sleeper_holds_everything() {
        let mut scene = scene();
        scene.writes(2, None);
        let last = scene.entries.id(scene.leaders_log);
        assert_eq!(
            scene.says(Message::TimeoutNow(TimeoutNow { term: Term::new(2), last })),
            Some(Invariant::R1)
        );
        let sleeps = || Message::SleepReply(SleepReply { term: Term::new(2), last, round: 1, asleep: true });
        assert_eq!(scene.says(sleeps()), Some(Invariant::L4));
        scene.log = scene.leaders_log;
        assert_eq!(scene.says(sleeps()), None);
    }

    #[test]
    fn every_message_needs_its_term_on_the_disk_but_for_reads() {
        let mut scene = scene();
        let (term, last) = (Term::new(2), LogId::ZERO);
        let outcome = AppendOutcome::Conflict { prev: LogId::new(term, LogIndex::new(2)), hint: LogId::ZERO };
        let all = [
            Message::AppendReply(AppendReply { term, round: 1, outcome }),
            Message::PreVote(PreVote { term, last, attempt: 1 }),
            Message::VoteReply(VoteReply { term, granted: false }),
        ];
        for message in &all {
            assert_eq!(scene.says(message.clone()), Some(Invariant::L4));
        }
        assert_eq!(scene.says(Message::ReadIndex(ReadIndexRequest { term, read: 1 })), None);
        scene.writes(2, None);
        for message in all {
            assert_eq!(scene.says(message), None);
        }
    }

    #[test]
    fn a_nack_is_true_of_all_entries_between_its_ends_and_stays_true() {
        let mut scene = scene();
        scene.writes(3, None);
        let nack = |after: u64| {
            let id = |index| LogId::new(Term::new(if index == 0 { 0 } else { 2 }), LogIndex::new(index));
            let (after, extent) = (id(after), id(3));
            Message::DoubtReply(DoubtReply { term: Term::new(3), after, extent, holds: false })
        };
        assert_eq!(scene.says(nack(1)), None);
        scene.log = scene.part(2);
        assert_eq!(scene.says(nack(1)), Some(Invariant::L4), "it holds the first of the lost entries");
        assert_eq!(scene.says(nack(2)), None);
        scene.log = scene.entries.add(scene.part(1), 3, None);
        assert_eq!(scene.says(nack(1)), None, "an entry of a later term is another one");
        (scene.log, scene.lost) = (ROOT, 3);
        assert_eq!(scene.says(nack(2)), Some(Invariant::L4), "it cannot read the end of its own log");
        scene.lost = 2;
        assert_eq!(scene.says(nack(2)), None, "what it lost ends before");
        scene.writes(2, None);
        assert_eq!(scene.says(nack(2)), Some(Invariant::L4), "the leader of the extent may still send it");
    }

    #[test]
    fn a_lower_term_breaks_r7_and_another_vote_in_the_same_term_breaks_r6() {
        let state = |term, vote: Option<u64>| HardState { term: Term::new(term), vote: vote.map(replica) };
        let check = |before, next| {
            check_hard_state(replica(1), &before, &next).map_err(|violation| violation.invariant)
        };
        assert_eq!(check(state(1, None), state(1, Some(1))), Ok(()));
        assert_eq!(check(state(1, Some(1)), state(2, Some(3))), Ok(()));
        assert_eq!(check(state(2, None), state(1, None)), Err(Invariant::R7));
        assert_eq!(check(state(1, Some(1)), state(1, Some(2))), Err(Invariant::R6));
        assert_eq!(check(state(1, Some(1)), state(1, None)), Err(Invariant::R6), "a vote is not forgotten");
    }
}
