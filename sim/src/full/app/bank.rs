//! The bank of `atm-cli`, and its customers.
//!
//! A customer repeats an operation with the same id, whether it was answered or not. The money moves once.

use std::collections::BTreeMap;

use atm_cli::account::AccountName;
use atm_cli::amount::Cents;
use atm_cli::bank::{AccountsPage, Applied, Bank, Order};
use atm_cli::operation::{Operation, OperationId};
use bytes::Bytes;
use raft_net::sans_io::Typed;

use super::{Effect, Hosted, Model, Verdict, decode, demand, encode};
use crate::full::mutant::Mutant;
use crate::invariant::Invariant;
use crate::rng::Rng;

/// What precedes each answer of a state machine of version 1. The customers send orders of version 0, which the bank upgrades.
const ANSWER_PREFIX: &[u8] = b"\x80\x80\x80\x80\x80\x80\x80\x80\x80\x80FV\x01\0\0\0";

fn applied(answer: &[u8]) -> Result<Applied, String> {
    decode(answer.strip_prefix(ANSWER_PREFIX).unwrap_or_default())
}

/// How many of the newest operations a customer may repeat.
const REPEATABLE: usize = 30;

/// The real bank. Clients see all balances.
pub(super) fn host() -> Hosted {
    let (machine, local) = Typed::new(Bank::default());
    Hosted::new(machine, move |_| {
        let bank = local.read().expect("the bank does not panic");
        encode(&bank.accounts(usize::MAX))
    })
}

/// What a customer wants, however often it is sent.
#[derive(Debug)]
struct Intent {
    operation: Operation,
    /// The bank's first answer.
    applied: Option<Applied>,
}

#[derive(Debug)]
pub(super) struct Customers {
    intents: Vec<Intent>,
    /// The intent behind each operation in the log.
    attempts: BTreeMap<u64, usize>,
    balances: BTreeMap<AccountName, u64>,
    paid_in: u64,
    paid_out: u64,
    mutant: Option<Mutant>,
}

impl Customers {
    pub(super) fn new(mutant: Option<Mutant>) -> Self {
        let (intents, attempts, balances) = (Vec::new(), BTreeMap::new(), BTreeMap::new());
        Self { intents, attempts, balances, paid_in: 0, paid_out: 0, mutant }
    }

    /// Moves the money of an operation. Returns whether that is possible.
    fn execute(&mut self, operation: &Operation) -> bool {
        let balance = |account: &AccountName| self.balances.get(account).copied();
        match operation {
            Operation::Deposit { account, amount } => {
                let amount = amount.as_u64();
                *self.balances.entry(account.clone()).or_default() += amount;
                self.paid_in += amount;
                true
            }
            Operation::Withdraw { account, amount } => {
                let Some(rest) = balance(account).and_then(|old| old.checked_sub(amount.as_u64())) else {
                    return false;
                };
                self.balances.insert(account.clone(), rest);
                self.paid_out += amount.as_u64();
                true
            }
            Operation::Transfer { from, to, amount } => {
                let rest = balance(from).and_then(|old| old.checked_sub(amount.as_u64()));
                let (Some(rest), Some(given)) = (rest, balance(to).filter(|_| from != to)) else {
                    return false;
                };
                self.balances.insert(from.clone(), rest);
                self.balances.insert(to.clone(), given + amount.as_u64());
                true
            }
        }
    }
}

fn draw(rng: &mut Rng) -> Operation {
    let mut account = || -> AccountName {
        let names = ["alice", "bob", "carol", "dan"];
        rng.pick(&names).and_then(|name| name.parse().ok()).expect("the names are valid")
    };
    let (one, other) = (account(), account());
    let amount = Cents::new(rng.between(1, 10_000));
    match rng.below(4) {
        0 | 1 => Operation::Deposit { account: one, amount },
        2 => Operation::Withdraw { account: one, amount },
        _ => Operation::Transfer { from: one, to: other, amount },
    }
}

impl Model for Customers {
    fn invariant(&self) -> Invariant {
        Invariant::X5
    }

    fn command(&mut self, number: u64, rng: &mut Rng) -> Bytes {
        let is_repeated = !self.intents.is_empty() && rng.chance(250);
        let at = if is_repeated {
            self.intents.len() - 1 - rng.below(self.intents.len().min(REPEATABLE) as u64) as usize
        } else {
            self.intents.push(Intent { operation: draw(rng), applied: None });
            self.intents.len() - 1
        };
        self.attempts.insert(number, at);
        let id =
            if self.mutant == Some(Mutant::RetryUnderNewId) { u128::from(number) << 64 } else { at as u128 };
        encode(&Order::Operate { id: OperationId::new(id), operation: self.intents[at].operation.clone() })
    }

    fn applied(&mut self, effect: &Effect) -> Verdict {
        let at = *self.attempts.get(&effect.number).ok_or("applies what no customer has sent")?;
        let applied = applied(&effect.answer)?;
        let operation = self.intents[at].operation.clone();
        match &self.intents[at].applied {
            Some(first) => demand!(*first == applied, "repeats {first:?}, as {applied:?}"),
            None => {
                let is_possible = self.execute(&operation);
                demand!(
                    applied.operation == operation && applied.result.is_ok() == is_possible,
                    "comes to {applied:?}; '{operation}' is possible: {is_possible}"
                );
                self.intents[at].applied = Some(applied);
            }
        }
        let page: AccountsPage = decode(&effect.view)?;
        let held: u64 = page.accounts.iter().map(|(_, balance)| balance.as_u64()).sum();
        let (paid_in, paid_out) = (self.paid_in, self.paid_out);
        demand!(
            held + paid_out == paid_in,
            "has {held} cents after '{operation}'; customers paid in {paid_in}, and took out {paid_out}"
        );
        let balances = page.accounts.iter().map(|(account, balance)| (account, balance.as_u64()));
        let expected = self.balances.iter().map(|(account, balance)| (account, *balance));
        demand!(balances.eq(expected), "has {page:?} after '{operation}', not {:?}", self.balances);
        Ok(())
    }

    fn answered(&mut self, number: u64, answer: &[u8]) -> Verdict {
        let applied = applied(answer)?;
        let intent = self.attempts.get(&number).map(|at| &self.intents[*at]);
        let known = intent.and_then(|intent| intent.applied.as_ref());
        demand!(known == Some(&applied), "answers with {applied:?}; the log has {known:?}");
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use atm_cli::bank::Receipt;
    use atm_cli::operation::OperationNumber;

    use super::*;
    use crate::rng::Stream;

    /// The first deposit of a customer, in a bank that then has `kept` cents more than it got.
    fn deposit(kept: i64) -> Verdict {
        let (mut customers, rng) = (Customers::new(None), &mut Rng::new(1, Stream::Workload));
        let (number, change) = (1..)
            .map(|number| (number, customers.command(number, rng)))
            .find(|(_, change)| {
                let Ok(Order::Operate { operation, .. }) = decode(change) else { return false };
                matches!(operation, Operation::Deposit { .. })
            })
            .unwrap();
        let Ok(Order::Operate { id, operation }) = decode(&change) else { panic!("it was an order") };
        let Operation::Deposit { account, amount } = operation.clone() else { panic!("it was a deposit") };
        let balances = vec![(account, Cents::new(amount.as_u64().saturating_add_signed(kept)))];
        let result = Ok(Receipt { balances: balances.clone() });
        let applied = Applied { number: OperationNumber::new(1), id, operation, result };
        let answer = [ANSWER_PREFIX, &encode(&applied)].concat().into();
        let view = encode(&AccountsPage { accounts: balances, total: 1 });
        customers.applied(&Effect { number, term: raft_core::Term::new(1), change, answer, view })
    }

    #[test]
    fn a_cent_too_many_or_too_few_is_noticed() {
        assert_eq!(deposit(0), Ok(()));
        assert!(deposit(1).is_err() && deposit(-1).is_err());
    }
}
