//! The events of a run, as text for people and as one hash.
//!
//! The hash covers every event, with or without text. So two runs with the same hash did the same.

use std::fmt::Write as _;

use raft_core::{AppendOutcome, GroupId, Message};
use raft_net::sans_io::{Frame, FrameBody, StatePiece};

use crate::full::plan::Micros;
use crate::rng::{fold, hash_bytes};

/// The columns of the text.
pub const LEGEND: &str = "\
time        simulated seconds                              node   the node of the event; * for all
event       send>N / recv<N  a frame to or from node N     disk   a round of writes is durable
            tick   a deadline with work to do              ask / answer   a client's request and its end
            boot, kill, power, pause, resume, stall        conn+N / conn-N   a connection to N begins or ends
            cut / mend   a partition begins or ends        heal   all faults end; then the cluster must recover
            lead   the node leads a term                   VIOLATION   an invariant is violated
            coord+ / coord-   the node coordinates a group of consumers, or not any more
            call / reply   a client's request and its answer; entry   a change for the log of the group
            mark   the marker of a transaction arrives at a participant
            take / taken   a cut of the transactions begins or ends; standby   a step of a standby's history
group       number.incarnation; 0.0 is the root group      detail terms as t3, entries as index@term
";

/// The hash of all events so far, and the receiver of the text.
pub(crate) struct Trace {
    hash: u64,
    sink: Option<Box<dyn FnMut(String)>>,
}

impl Trace {
    /// `sink` gets a line for each event.
    pub(crate) fn new(sink: Option<Box<dyn FnMut(String)>>) -> Self {
        Self { hash: 0, sink }
    }

    /// The hash of all events so far.
    pub(crate) fn hash(&self) -> u64 {
        self.hash
    }

    /// Records an event. The hash covers its time, its node, its name, and the `fingerprint`.
    pub(crate) fn event(
        &mut self,
        now: Micros,
        node: u64,
        name: &str,
        group: Option<GroupId>,
        fingerprint: u64,
        detail: impl FnOnce() -> String,
    ) {
        let head = hash_bytes(fold(now, node), name.as_bytes());
        self.hash = fold(fold(self.hash, head), fingerprint);
        if let Some(sink) = &mut self.sink {
            let who = if node == 0 { "*".to_string() } else { format!("n{node}") };
            let group = group.map(|group| group.to_string()).unwrap_or_default();
            let (seconds, micros) = (now / 1_000_000, now % 1_000_000);
            sink(format!("{seconds:>4}.{micros:06} {who:<3} {name:<8} {group:<5} {}", detail()));
        }
    }
}

/// A hash of the whole content of a frame.
pub(crate) fn fingerprint(frame: &Frame) -> u64 {
    let of = |numbers: &[u64]| numbers.iter().fold(frame.group.as_u64(), |hash, number| fold(hash, *number));
    match &frame.content {
        FrameBody::Ping { marks, remembered, has_room } => {
            of(&[1, *marks, *remembered, u64::from(*has_room)])
        }
        FrameBody::ProgressRequest => of(&[9]),
        FrameBody::ProgressReply(progress) => {
            of(&[10, progress.term.as_u64(), progress.last.as_u64(), progress.commit.as_u64()])
        }
        FrameBody::Submit { request, command } => hash_bytes(of(&[2, request.sequence]), command),
        FrameBody::SubmitReply { request, taken } => of(&[3, request.sequence, *taken as u64]),
        FrameBody::Leads { term, behind } => {
            behind.iter().fold(of(&[4, term.as_u64()]), |hash, node| fold(hash, node.as_u64()))
        }
        FrameBody::LeadsNoMore { term } => of(&[12, term.as_u64()]),
        FrameBody::Withdraw { terms } => {
            terms.iter().fold(of(&[7]), |hash, (group, term)| fold(fold(hash, group.as_u64()), term.as_u64()))
        }
        FrameBody::WithdrawReply { terms } => of(&[8, terms.len() as u64]),
        FrameBody::EntriesRequest { terms } => {
            of(&[5, terms.before().index.as_u64(), terms.last_index().as_u64()])
        }
        FrameBody::EntriesReply { terms, .. } => {
            of(&[6, terms.before().index.as_u64(), terms.last_index().as_u64()])
        }
        FrameBody::Removed { committed } => of(&[20, committed.term.as_u64(), committed.index.as_u64()]),
        FrameBody::Change { request, change } => {
            hash_bytes(of(&[18, *request]), format!("{change:?}").as_bytes())
        }
        FrameBody::ChangeReply { request, answer } => {
            hash_bytes(of(&[19, *request]), format!("{answer:?}").as_bytes())
        }
        FrameBody::StateRequest { last, offset } => {
            of(&[16, last.term.as_u64(), last.index.as_u64(), *offset])
        }
        FrameBody::StateReply { last, offset, piece } => {
            let numbers = [17, last.term.as_u64(), last.index.as_u64(), *offset];
            match piece {
                StatePiece::Next(content) => hash_bytes(of(&numbers), content),
                StatePiece::Last(content) => hash_bytes(!of(&numbers), content),
                StatePiece::Missing => of(&numbers),
            }
        }
        FrameBody::Raft { message, entries } => {
            let term = message.term().as_u64();
            let message = match message {
                Message::PreVote(m) => of(&[5, term, m.last.term.as_u64(), m.last.index.as_u64(), m.attempt]),
                Message::PreVoteReply(m) => of(&[6, term, m.attempt, u64::from(m.granted)]),
                Message::Vote(m) => of(&[7, term, m.last.term.as_u64(), m.last.index.as_u64()]),
                Message::VoteReply(m) => of(&[8, term, u64::from(m.granted)]),
                Message::Append(m) => of(&[
                    9,
                    term,
                    m.entries.before().term.as_u64(),
                    m.entries.before().index.as_u64(),
                    m.entries.last_index().as_u64(),
                    m.commit.as_u64(),
                    m.round,
                ]),
                Message::AppendReply(m) => match m.outcome {
                    AppendOutcome::Matched { matched } => of(&[10, term, m.round, matched.as_u64()]),
                    AppendOutcome::Installing => of(&[15, term, m.round]),
                    AppendOutcome::Conflict { prev, hint } => {
                        of(&[11, term, m.round, prev.index.as_u64(), hint.index.as_u64()])
                    }
                },
                Message::ReadIndex(m) => of(&[12, term, m.read]),
                Message::ReadIndexReply(m) => of(&[13, term, m.read, m.index.map_or(0, |i| i.as_u64() + 1)]),
                rare => fold(14, hash_bytes(term, format!("{rare:?}").as_bytes())),
            };
            entries.iter().fold(message, |hash, entry| {
                let id = fold(entry.id.term.as_u64(), entry.id.index.as_u64());
                hash_bytes(fold(hash, id), &entry.payload)
            })
        }
    }
}

/// A frame in a few words.
pub(crate) fn describe(frame: &Frame) -> String {
    let mut out = String::new();
    let written = match &frame.content {
        FrameBody::Ping { marks, remembered, has_room } => {
            let room = if *has_room { "" } else { ", no room for records" };
            write!(out, "ping, at mark {marks}, saw you at {remembered}{room}")
        }
        FrameBody::ProgressRequest => write!(out, "how far?"),
        FrameBody::ProgressReply(progress) => write!(out, "{progress:?}"),
        FrameBody::Submit { request, command } => {
            write!(out, "submit #{} {} bytes", request.sequence, command.len())
        }
        FrameBody::SubmitReply { request, taken } => {
            write!(out, "submit-reply #{} {taken:?}", request.sequence)
        }
        FrameBody::Change { request, change } => write!(out, "change #{request} {change:?}"),
        FrameBody::ChangeReply { request, answer } => write!(out, "change #{request}: {answer:?}"),
        FrameBody::Removed { committed } => write!(out, "you were removed, as of {committed}"),
        FrameBody::Leads { term, behind } => write!(out, "leads t{term}, behind: {behind:?}"),
        FrameBody::LeadsNoMore { term } => write!(out, "leads no more, t{term}"),
        FrameBody::Withdraw { terms } => write!(out, "leads no more {terms:?}"),
        FrameBody::WithdrawReply { terms } => write!(out, "knows {terms:?}"),
        FrameBody::EntriesRequest { terms } => write!(out, "misses {terms:?}"),
        FrameBody::EntriesReply { terms, .. } => write!(out, "gives {terms:?}"),
        FrameBody::StateRequest { last, offset } => write!(out, "state {last}? from byte {offset}"),
        FrameBody::StateReply { last, offset, piece } => {
            let piece = match piece {
                StatePiece::Next(content) => format!("{} bytes, and more", content.len()),
                StatePiece::Last(content) => format!("{} bytes, the last", content.len()),
                StatePiece::Missing => "missing".to_string(),
            };
            write!(out, "state {last} from byte {offset}: {piece}")
        }
        FrameBody::Raft { message, entries } => {
            let term = message.term();
            match message {
                Message::PreVote(m) => write!(out, "pre-vote? t{term} last {} #{}", m.last, m.attempt),
                Message::PreVoteReply(m) => {
                    write!(out, "pre-vote {} t{term} #{}", if m.granted { "yes" } else { "no" }, m.attempt)
                }
                Message::Vote(m) => write!(out, "vote? t{term} last {}", m.last),
                Message::VoteReply(m) => write!(out, "vote {} t{term}", if m.granted { "yes" } else { "no" }),
                Message::Append(m) => {
                    let n = entries.len();
                    write!(
                        out,
                        "append t{term} {}..{} ({n}) commit {} r{}",
                        m.entries.before(),
                        m.entries.last_index(),
                        m.commit,
                        m.round
                    )
                }
                Message::AppendReply(m) => match m.outcome {
                    AppendOutcome::Matched { matched } => {
                        write!(out, "matched t{term} {matched} r{}", m.round)
                    }
                    AppendOutcome::Installing => write!(out, "installing t{term} r{}", m.round),
                    AppendOutcome::Conflict { prev, hint } => {
                        write!(out, "conflict t{term} at {prev} hint {hint} r{}", m.round)
                    }
                },
                Message::ReadIndex(m) => write!(out, "read? t{term} #{}", m.read),
                Message::ReadIndexReply(m) => write!(out, "read t{term} #{} {:?}", m.read, m.index),
                rare => write!(out, "{rare:?}"),
            }
        }
    };
    // Writing to a string does not fail.
    let _ = written;
    out
}
