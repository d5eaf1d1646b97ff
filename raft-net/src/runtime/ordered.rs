//! A list of typed commands on its way to the node, which [keeps their order](crate::node::Node::submit_in_order).
//!
//! The node gets the list in parts, and the next part only when the previous one is done. So a list of any length fits
//! the node's queues, and the replicas remember the answers to only one part.

use std::collections::VecDeque;

use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::sync::oneshot;

use crate::outcome::{Outcome, Refusal, RequestError, UnknownReason};
use crate::runtime::inbox::{Request, Write};
use crate::runtime::remote::Remote;
use crate::versions::{Downgraded, decode_answer};

/// The most commands in a part. Each takes a place in the queue of frames to the leader.
const PART_COMMANDS: usize = 256;
/// The most bytes in a part, unless it has only one command.
const PART_BYTES: usize = 1 << 20;

/// The outcome of each command of a list.
pub(super) type Outcomes<A> = Vec<Result<A, RequestError>>;

/// The commands that have no outcome yet.
struct List {
    commands: VecDeque<Bytes>,
    /// Why the command behind `commands` cannot be submitted.
    not_encodable: Option<String>,
    /// The length of the caller's list.
    total: usize,
}

impl<C: Serialize + DeserializeOwned, A: DeserializeOwned> Remote<C, A> {
    /// Like [`Group::submit_in_order`](crate::Group::submit_in_order), with the checks and the limit of
    /// [`submit`](Self::submit).
    pub fn submit_in_order<I: IntoIterator<Item = C>>(
        &self,
        commands: I,
    ) -> impl Future<Output = Vec<Result<A, RequestError>>> + Send + use<C, A, I> {
        self.clone().submit_list(commands, || Ok(()))
    }

    /// Submits commands in order. `check` may refuse each part before it is sent.
    pub(super) fn submit_list<I: IntoIterator<Item = C>, F: Fn() -> Result<(), Refusal> + Send>(
        self,
        commands: I,
        check: F,
    ) -> impl Future<Output = Outcomes<A>> + Send + use<C, A, I, F> {
        let mut list = List { commands: VecDeque::new(), not_encodable: None, total: 0 };
        for command in commands {
            list.total += 1;
            if list.not_encodable.is_none() {
                match self.commands.encode_checked(&command) {
                    Ok(encoded) => list.commands.push_back(encoded),
                    Err(why) => list.not_encodable = Some(why),
                }
            }
        }

        async move {
            let total = list.total;
            let mut outcomes = self.submit_parts(list, check).await;
            outcomes.resize(total, Outcome::Refused(Refusal::EarlierCommandFailed));

            let decode =
                |outcome: Outcome| Ok(decode_answer(self.commands.version, &outcome.into_result()?)?);
            outcomes.into_iter().map(decode).collect()
        }
    }

    /// Returns the outcomes up to the end of the first part that has failed, or up to the first refusal.
    async fn submit_parts(&self, mut list: List, check: impl Fn() -> Result<(), Refusal>) -> Vec<Outcome> {
        let mut outcomes = Vec::with_capacity(list.total);
        let mut may_downgrade = self.commands.version > 0;

        while !list.commands.is_empty() {
            let mut part = match check() {
                Ok(()) => self.submit_part(list.next_part()).await,
                Err(refusal) => vec![Outcome::Refused(refusal)],
            };

            let done = part.iter().take_while(|outcome| was_applied(outcome)).count();
            outcomes.extend(part.drain(..done));
            list.commands.drain(..done);

            // No command behind a refused one is applied, so the rest of the list can be submitted again.
            match part.first() {
                None => {}
                // The part itself may have filled the node's queue.
                Some(Outcome::Refused(Refusal::Overloaded { .. })) if done > 0 => {}
                Some(Outcome::Refused(Refusal::UnknownCommand)) if may_downgrade => {
                    may_downgrade = false;
                    list.commands.iter_mut().for_each(|command| self.downgrade_in_place(command));
                }
                Some(_) => {
                    outcomes.append(&mut part);
                    return outcomes;
                }
            }
        }

        outcomes.extend(list.not_encodable.map(|why| Outcome::Refused(Refusal::NotEncodable(why))));
        outcomes
    }

    /// Converts a command to the previous version, if that has such a command.
    fn downgrade_in_place(&self, command: &mut Bytes) {
        if let Some(Downgraded(older)) = self.commands.decode(command).ok().and_then(self.downgrade) {
            *command = older;
        }
    }

    /// Returns the outcomes up to the first refusal.
    async fn submit_part(&self, commands: Vec<Bytes>) -> Vec<Outcome> {
        let receivers = match self.send_part(commands).await {
            Ok(receivers) => receivers,
            Err(outcomes) => return outcomes,
        };

        let mut outcomes = Vec::with_capacity(receivers.len());
        for receiver in receivers {
            outcomes.push(receiver.await.unwrap_or(Outcome::Unknown(UnknownReason::Stopped)));
            if matches!(outcomes.last(), Some(Outcome::Refused(_))) {
                break;
            }
        }
        outcomes
    }

    /// Puts a part into the node's queue. If that fails, returns the outcomes up to the first refusal.
    async fn send_part(&self, commands: Vec<Bytes>) -> Result<Vec<oneshot::Receiver<Outcome>>, Vec<Outcome>> {
        let refused = |refusal| vec![Outcome::Refused(refusal)];
        let timeout = self.node.wait_until_formed(self.id, self.timeout).await.map_err(refused)?;

        let count = commands.len();
        let inbox = self.node.inbox.clone();
        let group = self.id;
        let route = self.route;

        let sending = async move {
            let (shares, timeout) = inbox.reserve(commands.iter().map(Bytes::len).sum(), timeout).await?;

            let (answers, receivers): (Vec<_>, Vec<_>) = commands.iter().map(|_| oneshot::channel()).unzip();
            let mut commands = commands.into_iter().zip(answers);
            let (payload, answer) = commands.next().expect("a part has a command");
            let first = Write { group, payload, timeout, answer, guard: None, route, _shares: shares };

            let request = Request::SubmitInOrder(first, commands.collect());
            inbox.send(request).await.map_err(|_| Refusal::Stopping)?;
            Ok(receivers)
        };

        // On the node's thread, because the caller may keep its future without polling it.
        match self.node.inbox.wait(sending).await {
            Ok(sent) => sent.map_err(refused),
            Err(_) => Err(vec![Outcome::Unknown(UnknownReason::Stopped); count]),
        }
    }
}

impl List {
    fn next_part(&self) -> Vec<Bytes> {
        let mut part = Vec::new();
        let mut bytes = 0;
        for command in self.commands.iter().take(PART_COMMANDS) {
            bytes += command.len();
            if bytes > PART_BYTES && !part.is_empty() {
                break;
            }
            part.push(command.clone());
        }
        part
    }
}

fn was_applied(outcome: &Outcome) -> bool {
    matches!(outcome, Outcome::Done(_) | Outcome::Unknown(UnknownReason::AnswerTooLarge { .. }))
}
