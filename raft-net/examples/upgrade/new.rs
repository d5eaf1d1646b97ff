//! Version 1 of the account. A payment may cost a fee, and its answer is a receipt.

use raft_core::LogId;
use raft_net::{ClientRequest, Downgraded, RequestTooOld, SessionId, Sessions, StateMachine, Stored};
use serde::{Deserialize, Serialize};

use crate::old;

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Account {
    pub(crate) sessions: Sessions<Receipt>,
    pub(crate) balance: u64,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Receipt {
    pub(crate) balance: u64,
    pub(crate) fee: u64,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Command {
    Open { random: u64 },
    Pay { request: ClientRequest, cents: u64, fee: u64 },
    SetLimits { sessions: u32, answers: u32 },
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub(crate) enum Answer {
    Opened(SessionId),
    Paid(Result<Receipt, RequestTooOld>),
    Done,
}

impl StateMachine for Account {
    type Command = Command;
    type Answer = Answer;
    const VERSION: u32 = 1;

    fn apply(&mut self, _: LogId, command: Command) -> Answer {
        match command {
            Command::Open { random } => Answer::Opened(self.sessions.open(random)),
            Command::Pay { request, cents, fee } => Answer::Paid(self.sessions.apply(request, || {
                self.balance = self.balance.saturating_add(cents.saturating_sub(fee));
                Receipt { balance: self.balance, fee }
            })),
            Command::SetLimits { sessions, answers } => {
                self.sessions.set_limits(sessions, answers);
                Answer::Done
            }
        }
    }

    fn upgrade_command(stored: Stored<'_>) -> Option<Command> {
        Some(match stored.decode()? {
            old::Command::Open { random } => Command::Open { random },
            old::Command::Pay { request, cents } => Command::Pay { request, cents, fee: 0 },
        })
    }

    fn upgrade_state(stored: Stored<'_>) -> Option<Self> {
        let old::Account { sessions, balance } = stored.decode()?;
        // `apply` stores the same receipt for an old payment, which has no fee.
        let sessions = sessions.map(|balance| Receipt { balance, fee: 0 });
        Some(Self { sessions, balance })
    }

    fn downgrade_command(command: Command) -> Option<Downgraded> {
        let command = match command {
            Command::Open { random } => old::Command::Open { random },
            Command::Pay { request, cents, fee: 0 } => old::Command::Pay { request, cents },
            Command::Pay { .. } | Command::SetLimits { .. } => return None,
        };
        Downgraded::new(0, &command)
    }

    fn downgrade_state(&self) -> Option<Downgraded> {
        Downgraded::new(0, &self.without_fees())
    }
}

impl Account {
    /// Loses nothing while the group accepts only commands of version 0.
    pub(crate) fn without_fees(&self) -> old::Account {
        let sessions = self.sessions.clone().map(|receipt| receipt.balance);
        old::Account { sessions, balance: self.balance }
    }
}
