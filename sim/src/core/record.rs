//! The events of a run for people: as lines of text, and as data for a diagram. By default nothing is recorded.

use std::fmt;

use super::action::What;
use super::knobs::Micros;

/// An event.
#[derive(Clone, Debug)]
pub enum Record {
    /// A node sent a packet.
    Sent {
        /// The number of the packet.
        number: u32,
        /// The receiver, from 0.
        to: usize,
        /// The term of the message; 0 without one.
        term: u64,
        /// The content in a few words.
        text: String,
    },
    /// A node received a packet.
    Received {
        /// The number of the packet.
        number: u32,
        /// The sender, from 0.
        from: usize,
    },
    /// A packet was lost.
    Lost {
        /// The number of the packet.
        number: u32,
        /// The receiver, from 0.
        to: usize,
    },
    /// The core asked for a write.
    Asked(String),
    /// An fsync has returned.
    Durable {
        /// The index of the last entry on the disk.
        last: u32,
    },
    /// The role, the term or the leader of a node changed.
    Role {
        /// The new role.
        role: &'static str,
        /// The new term.
        term: u64,
        /// The leader, from 1, if the node knows it.
        leader: Option<u64>,
    },
    /// A node learned that entries are committed.
    Committed {
        /// The last committed index.
        index: u32,
    },
    /// A process started.
    Boot {
        /// How many processes the node has had.
        boot: u32,
    },
    /// A process died.
    Died,
    /// A process was paused.
    Paused,
    /// A process continued.
    Resumed,
    /// A node fell asleep or woke.
    Sleep {
        /// Whether it is asleep now.
        is_asleep: bool,
    },
    /// The network drops all messages on these links: a bit for each pair of sender and receiver.
    Cut {
        /// The links.
        links: u64,
    },
    /// The network stops dropping messages on these links.
    Mend {
        /// The links.
        links: u64,
    },
    /// An action was carried out.
    Action(What),
    /// Another event, in words.
    Note(String),
    /// All faults ended.
    Healed,
    /// An invariant is broken.
    Violation(String),
}

impl fmt::Display for Record {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Sent { number, to, text, .. } => write!(f, "send>{} #{number} {text}", to + 1),
            Self::Received { number, from } => write!(f, "recv<{} #{number}", from + 1),
            Self::Lost { number, to } => write!(f, "lost>{} #{number}", to + 1),
            Self::Asked(text) => write!(f, "write  {text}"),
            Self::Durable { last } => write!(f, "fsync  log to {last}"),
            Self::Role { role, term, leader } => {
                write!(
                    f,
                    "role   {role} t{term} leader {}",
                    leader.map_or("?".into(), |node| node.to_string())
                )
            }
            Self::Committed { index } => write!(f, "commit {index}"),
            Self::Boot { boot } => write!(f, "boot   life {boot}"),
            Self::Died => f.write_str("died"),
            Self::Paused => f.write_str("pause"),
            Self::Resumed => f.write_str("resume"),
            Self::Sleep { is_asleep } => f.write_str(if *is_asleep { "sleeps" } else { "wakes" }),
            Self::Cut { links } => write!(f, "cut    {}", Links(*links)),
            Self::Mend { links } => write!(f, "mend   {}", Links(*links)),
            Self::Action(what) => write!(f, "ACTION {what}"),
            Self::Note(text) => write!(f, "note   {text}"),
            Self::Healed => f.write_str("HEALED"),
            Self::Violation(text) => write!(f, "VIOLATION {text}"),
        }
    }
}

/// Formats links as pairs of nodes, from 1.
pub(crate) struct Links(pub(crate) u64);

impl fmt::Display for Links {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for bit in (0..64).filter(|bit| self.0 >> bit & 1 == 1) {
            write!(f, "{}>{} ", bit / 8 + 1, bit % 8 + 1)?;
        }
        Ok(())
    }
}

/// An event with its time and its node. A number that is not a node means the whole group.
#[derive(Clone, Debug)]
pub struct Noted {
    /// Simulated microseconds since the start.
    pub at: Micros,
    /// The node, from 0.
    pub node: usize,
    /// The event.
    pub record: Record,
}

impl fmt::Display for Noted {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let who = if self.node < 8 { format!("n{}", self.node + 1) } else { "*".into() };
        write!(f, "{:>4}.{:06} {who:<3} {}", self.at / 1_000_000, self.at % 1_000_000, self.record)
    }
}

/// Collects the events of a run, or drops them.
#[derive(Clone, Debug, Default)]
pub struct Recorder(Option<Vec<Noted>>);

impl Recorder {
    /// Drops all events.
    pub fn off() -> Self {
        Self(None)
    }

    /// Keeps all events.
    pub fn on() -> Self {
        Self(Some(Vec::new()))
    }

    pub(crate) fn note(&mut self, at: Micros, node: usize, record: impl FnOnce() -> Record) {
        if let Some(kept) = &mut self.0 {
            kept.push(Noted { at, node, record: record() });
        }
    }

    pub(crate) fn take(self) -> Vec<Noted> {
        self.0.unwrap_or_default()
    }
}
