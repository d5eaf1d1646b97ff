//! Version 0 of an account. The answer to a payment is the new balance.

use raft_core::LogId;
use raft_net::{ClientRequest, RequestTooOld, SessionId, Sessions, StateMachine};
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Account {
    pub(crate) sessions: Sessions<u64>,
    pub(crate) balance: u64,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Command {
    Open { random: u64 },
    Pay { request: ClientRequest, cents: u64 },
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub(crate) enum Answer {
    Opened(SessionId),
    Paid(Result<u64, RequestTooOld>),
}

impl StateMachine for Account {
    type Command = Command;
    type Answer = Answer;

    fn apply(&mut self, _: LogId, command: Command) -> Answer {
        match command {
            Command::Open { random } => Answer::Opened(self.sessions.open(random)),
            Command::Pay { request, cents } => Answer::Paid(self.sessions.apply(request, || {
                self.balance = self.balance.saturating_add(cents);
                self.balance
            })),
        }
    }
}
