//! The callers that wait for an answer of the node, by ticket.

use std::collections::BTreeMap;

use tokio::sync::oneshot;

use crate::node::Ticket;
use crate::outcome::Outcome;
use crate::runtime::inbox::{Answer, Guard};

#[derive(Default)]
pub(crate) struct Callers {
    waiting: BTreeMap<Ticket, Caller>,
    last_ticket: u64,
}

enum Caller {
    Request(Answer, Option<Guard>),
    /// Waits for the removal of a group, which cannot fail.
    Removal(oneshot::Sender<()>),
}

impl Callers {
    pub(crate) fn request(&mut self, answer: Answer, guard: Option<Guard>) -> Ticket {
        self.add(Caller::Request(answer, guard))
    }

    pub(crate) fn removal(&mut self, answer: oneshot::Sender<()>) -> Ticket {
        self.add(Caller::Removal(answer))
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }

    fn add(&mut self, caller: Caller) -> Ticket {
        self.last_ticket += 1;
        let ticket = Ticket(self.last_ticket);
        self.waiting.insert(ticket, caller);
        ticket
    }

    /// Passes an answer of the node to its caller, who may have gone.
    pub(crate) fn answer(&mut self, ticket: Ticket, outcome: Outcome) {
        match self.waiting.remove(&ticket).expect("the node answers each ticket once") {
            Caller::Request(answer, guard) => {
                drop(guard);
                let _ = answer.send(outcome);
            }
            Caller::Removal(answer) => drop(answer.send(())),
        }
    }
}
