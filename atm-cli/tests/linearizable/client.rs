//! Clients that use the ATMs at the same time and note every answer.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use atm_cli::command::Command;
use atm_cli::control::{Identity, hand_over};
use atm_cli::reply::{RefusedBy, Reply};
use atm_cli::timeout::Timeout;
use tokio::sync::watch;
use tokio::time::timeout;

use super::history::{Answer, Request};
use crate::support::LONG;

const ACCOUNTS: [&str; 3] = ["alice", "bob", "carol"];

/// A clock that all clients share. It ticks when a client sends a command and when it gets the answer.
#[derive(Clone, Default)]
pub(crate) struct Clock(Arc<watch::Sender<u64>>);

impl Clock {
    fn tick(&self) -> u64 {
        let mut now = 0;
        self.0.send_modify(|time| {
            *time += 1;
            now = *time;
        });
        now
    }

    /// Waits for this many ticks.
    pub(crate) async fn wait(&self, ticks: u64) {
        let mut time = self.0.subscribe();
        let until = *time.borrow() + ticks;
        let reached = timeout(LONG, time.wait_for(|now| *now >= until)).await;
        assert!(reached.is_ok(), "the clients get no answers");
    }
}

/// How to reach a running ATM.
#[derive(Clone, Debug)]
pub(crate) struct Atm {
    pub(crate) identity: Identity,
    pub(crate) data: PathBuf,
}

impl Atm {
    async fn execute(&self, command: &Command) -> Reply {
        hand_over(self.identity, &self.data, command, Timeout::nearest(LONG)).await
    }
}

/// How a command ended, as far as a client can find out.
enum Outcome {
    Answered(String),
    NotDone,
    Unknown,
}

/// Sends one random command after the other.
pub(crate) struct Client {
    /// The ATM that it uses, and the one that it uses while the first is dead.
    pub(crate) atms: [Atm; 2],
    pub(crate) clock: Clock,
    /// The state of splitmix64, a generator of random numbers.
    pub(crate) random: u64,
}

impl Client {
    /// Sends commands until `stop` is set, and returns what was asked and answered.
    pub(crate) async fn run(mut self, stop: Arc<AtomicBool>) -> Vec<Request> {
        let mut history = Vec::new();
        while !stop.load(Ordering::Relaxed) {
            let command = self.next_command();
            let sent_at = self.clock.tick();
            let outcome = self.settle(&command).await;
            let at = self.clock.tick();
            let answer = match outcome {
                Outcome::Answered(text) => Some(Answer { at, text }),
                Outcome::Unknown if command.moves_money() => None,
                Outcome::Unknown | Outcome::NotDone => continue,
            };
            history.push(Request { command, sent_at, answer });
        }
        history
    }

    /// Executes a command. While its outcome is unknown, asks for the same operation again, as a person would.
    async fn settle(&self, command: &Command) -> Outcome {
        let [home, other] = &self.atms;
        let (mut atm, mut reply) = (home, home.execute(command).await);
        if let Reply::Refused { by: RefusedBy::Atm, .. } = reply {
            (atm, reply) = (other, other.execute(command).await);
        }
        if let Reply::Refused { by: RefusedBy::Atm | RefusedBy::Group, .. } = reply {
            return Outcome::NotDone;
        }
        while let Reply::Unknown { ticket: Some(ticket), .. } = reply {
            reply = atm.execute(&Command::Retry(Some(ticket))).await;
        }
        match reply {
            Reply::Done(_) | Reply::Refused { by: RefusedBy::Bank, .. } => {
                Outcome::Answered(reply.to_string())
            }
            // The ATM died. A refused retry says nothing about the first attempt.
            Reply::Unknown { .. } | Reply::Refused { .. } => Outcome::Unknown,
            Reply::Usage { sentence } => panic!("{command}: {sentence}"),
        }
    }

    fn next_command(&mut self) -> Command {
        let account = self.below(3);
        let (from, to) = (ACCOUNTS[account], ACCOUNTS[(account + 1 + self.below(2)) % 3]);
        let amount = format!("{}.{:02}", self.below(50), 1 + self.below(99));
        let line = match self.below(10) {
            0..4 => format!("balance {from}"),
            4..6 => format!("deposit {from} {amount}"),
            6..8 => format!("withdraw {from} {amount}"),
            _ => format!("transfer {from} {to} {amount}"),
        };
        line.parse().expect("a valid command")
    }

    fn below(&mut self, bound: u64) -> usize {
        self.random = self.random.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut z = self.random;
        z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        ((z ^ (z >> 31)) % bound) as usize
    }
}
