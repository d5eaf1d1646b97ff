//! The state machine: the table, behind the sessions of its clients.

use raft_core::LogId;
use raft_net::{ClientRequest, RequestTooOld, SessionId, Sessions, StateMachine};
use serde::{Deserialize, Serialize};

use crate::table::{Operation, Reply, Table};

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Locks {
    pub(crate) table: Table,
    pub(crate) sessions: Sessions<Reply>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) enum Command {
    Open {
        random: u64,
    },
    Request(ClientRequest, Operation),
    /// The leader's timer has not seen these leases renewed in time. Each comes with its last renewal.
    Expire(Vec<(String, u64)>),
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) enum Answer {
    Opened(SessionId),
    Reply(Reply),
    TooOld(RequestTooOld),
}

impl StateMachine for Locks {
    type Command = Command;
    type Answer = Answer;

    fn apply(&mut self, _: LogId, command: Command) -> Answer {
        match command {
            Command::Open { random } => Answer::Opened(self.sessions.open(random)),
            Command::Request(request, operation) => {
                let reply = self.sessions.apply(request, || self.table.operate(operation));
                reply.map_or_else(Answer::TooOld, Answer::Reply)
            }
            Command::Expire(leases) => {
                leases.iter().for_each(|(lease, renewal)| self.table.expire(lease, *renewal));
                Answer::Reply(Reply::Done)
            }
        }
    }
}
