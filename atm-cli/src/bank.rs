//! The bank: accounts, and the history of every operation applied to them.
//!
//! The bank is deterministic: it uses no clock, no randomness and no I/O. Replicas that apply the same operations in
//! the same order therefore have the same balances.
//!
//! The bank keeps its whole history in memory, with the id of every operation, so that it recognises a retry even after
//! years. It lives in persistent collections: a clone shares everything with its original, so that a snapshot of a
//! million operations costs as little as one of ten.

use std::collections::BTreeMap;

use raft_core::LogId;
use raft_net::StateMachine;
use rpds::{HashTrieMapSync, VectorSync};
use serde::{Deserialize, Serialize};

use crate::account::AccountName;
use crate::amount::Cents;
use crate::operation::{Operation, OperationId, OperationNumber};

/// All accounts and their history. Cheap to clone.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "Stored", into = "Stored")]
pub struct Bank {
    // The order in a hash map differs between replicas, so what leaves the bank is sorted.
    accounts: HashTrieMapSync<AccountName, Cents>,
    history: VectorSync<Applied>,
    numbers: HashTrieMapSync<OperationId, OperationNumber>,
}

/// What a snapshot holds of a bank.
#[derive(Serialize, Deserialize)]
struct Stored {
    accounts: BTreeMap<AccountName, Cents>,
    history: VectorSync<Applied>,
}

/// A command in the log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Order {
    /// Move money.
    Operate {
        /// The id of the operation, the same for all its retries.
        id: OperationId,
        /// The operation to execute.
        operation: Operation,
    },
}

impl StateMachine for Bank {
    type Command = Order;
    /// The operation and its result. For a retry, this is the result of the first attempt.
    type Answer = Applied;

    /// Version 0 has the same types, but decodes only names in ASCII.
    const VERSION: u32 = 1;

    fn apply(&mut self, _: LogId, order: Order) -> Applied {
        match order {
            Order::Operate { id, operation } => self.operate(id, operation).clone(),
        }
    }

    fn upgrade_command(old: raft_net::Stored<'_>) -> Option<Order> {
        old.decode()
    }

    fn upgrade_state(old: raft_net::Stored<'_>) -> Option<Self> {
        old.decode()
    }

    fn downgrade_command(order: Order) -> Option<raft_net::Downgraded> {
        let Order::Operate { operation, .. } = &order;
        operation.to_string().is_ascii().then(|| raft_net::Downgraded::new(0, &order)).flatten()
    }
}

impl From<Bank> for Stored {
    fn from(Bank { accounts, history, .. }: Bank) -> Self {
        let accounts = accounts.iter().map(|(name, balance)| (name.clone(), *balance)).collect();
        Self { accounts, history }
    }
}

impl From<Stored> for Bank {
    fn from(Stored { accounts, history }: Stored) -> Self {
        let numbers = history.iter().zip(1..).map(|(applied, n)| (applied.id, OperationNumber::new(n)));
        Self { numbers: numbers.collect(), accounts: accounts.into_iter().collect(), history }
    }
}

/// An operation in the history, and its result. Refused operations are in the history, too.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Applied {
    /// Its place in the history.
    pub number: OperationNumber,
    /// The id that the ATM gave it. A retry has the same id.
    pub id: OperationId,
    /// The operation.
    pub operation: Operation,
    /// The new balances, or why the bank refused it.
    pub result: Result<Receipt, Refusal>,
}

/// The result of an operation that was done.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Receipt {
    /// The new balances of the accounts that changed. After a transfer, the account that paid comes first.
    pub balances: Vec<(AccountName, Cents)>,
}

/// Why the bank refused an operation. Nothing changed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[non_exhaustive]
pub enum Refusal {
    /// The balance is too low.
    #[error("{account} has {balance}, less than {amount}")]
    TooLittle {
        /// The account.
        account: AccountName,
        /// Its balance.
        balance: Cents,
        /// The amount to take out.
        amount: Cents,
    },
    /// The account does not exist: no deposit has opened it.
    #[error("there is no account {account}; a first deposit opens it")]
    NoAccount {
        /// The account.
        account: AccountName,
    },
    /// The new balance would be larger than [`Cents::MAX`].
    #[error("{account} has {balance}; with {amount} more it would exceed {max}", max = Cents::MAX)]
    TooMuch {
        /// The account.
        account: AccountName,
        /// Its balance.
        balance: Cents,
        /// The amount to add.
        amount: Cents,
    },
    /// A transfer from an account to itself.
    #[error("cannot transfer from {account} to itself")]
    SameAccount {
        /// The account.
        account: AccountName,
    },
    /// The amount is zero.
    #[error("the amount is 0.00; the smallest is 0.01")]
    Nothing,
}

/// A part of the history.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HistoryPage {
    /// The latest operations, oldest first.
    pub operations: Vec<Applied>,
    /// How many operations the whole history has, of the account if one was given.
    pub total: u64,
}

/// A part of the accounts.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AccountsPage {
    /// The first accounts by name, with their balances.
    pub accounts: Vec<(AccountName, Cents)>,
    /// How many accounts the bank has.
    pub total: u64,
}

impl Bank {
    /// Executes or refuses an operation, and adds it to the history. If the history has an operation with this id
    /// already, nothing changes and the first result is returned, even if `operation` differs.
    pub fn operate(&mut self, id: OperationId, operation: Operation) -> &Applied {
        let number = match self.numbers.get(&id) {
            Some(first) => *first,
            None => {
                let result = self.execute(&operation);
                let number = OperationNumber::new(self.history.len() as u64 + 1);
                self.history.push_back_mut(Applied { number, id, operation, result });
                self.numbers.insert_mut(id, number);
                number
            }
        };
        // In range: `numbers` refers to entries of the history, which never shrinks.
        &self.history[number.as_u64() as usize - 1]
    }

    /// The balance of an account.
    ///
    /// # Errors
    /// [`Refusal::NoAccount`] if no deposit has opened it.
    pub fn balance(&self, account: &AccountName) -> Result<Cents, Refusal> {
        let balance = self.accounts.get(account).copied();
        balance.ok_or_else(|| Refusal::NoAccount { account: account.clone() })
    }

    /// Another account that a person may have meant who typed `name`.
    pub fn like(&self, name: &AccountName) -> Option<&AccountName> {
        self.accounts.keys().filter(|account| *account != name && account.is_like(name)).min()
    }

    /// The account that a first deposit to `name` was probably meant for: one whose name differs only in letter case.
    pub fn twin(&self, name: &AccountName) -> Option<&AccountName> {
        if self.accounts.contains_key(name) {
            return None;
        }
        let folded = name.folded();
        self.accounts.keys().filter(|account| account.folded() == folded).min()
    }

    /// The latest `last` operations, of one account or of all.
    pub fn history(&self, account: Option<&AccountName>, last: usize) -> HistoryPage {
        let asked = |applied: &&Applied| account.is_none_or(|name| applied.operation.names(name));
        let total = self.history.iter().filter(asked).count();
        let mut operations: Vec<Applied> =
            self.history.iter().rev().filter(asked).take(last).cloned().collect();
        operations.reverse();
        HistoryPage { operations, total: total as u64 }
    }

    /// The first `first` accounts by name.
    pub fn accounts(&self, first: usize) -> AccountsPage {
        let mut accounts: Vec<_> = self.accounts.iter().map(|(name, cents)| (name.clone(), *cents)).collect();
        accounts.sort_unstable();
        accounts.truncate(first);
        AccountsPage { accounts, total: self.accounts.size() as u64 }
    }

    fn execute(&mut self, operation: &Operation) -> Result<Receipt, Refusal> {
        let balances = match operation {
            Operation::Deposit { account, amount } => {
                let balance = self.accounts.get(account).copied().unwrap_or_default();
                vec![(account.clone(), more(account, balance, *amount)?)]
            }
            Operation::Withdraw { account, amount } => {
                vec![(account.clone(), less(account, self.balance(account)?, *amount)?)]
            }
            Operation::Transfer { from, to, .. } if from == to => {
                return Err(Refusal::SameAccount { account: from.clone() });
            }
            Operation::Transfer { from, to, amount } => {
                let (left, given) = (self.balance(from)?, self.balance(to)?);
                vec![(from.clone(), less(from, left, *amount)?), (to.clone(), more(to, given, *amount)?)]
            }
        };
        // All checks have passed. A refused operation returns before this line, so it changes nothing.
        for (account, balance) in &balances {
            match self.accounts.get_mut(account) {
                Some(known) => *known = *balance,
                None => self.accounts.insert_mut(account.clone(), *balance),
            }
        }
        Ok(Receipt { balances })
    }
}

fn more(account: &AccountName, balance: Cents, amount: Cents) -> Result<Cents, Refusal> {
    if amount == Cents::ZERO {
        return Err(Refusal::Nothing);
    }
    let sum = balance.checked_add(amount);
    sum.ok_or_else(|| Refusal::TooMuch { account: account.clone(), balance, amount })
}

fn less(account: &AccountName, balance: Cents, amount: Cents) -> Result<Cents, Refusal> {
    if amount == Cents::ZERO {
        return Err(Refusal::Nothing);
    }
    let rest = balance.checked_sub(amount);
    rest.ok_or_else(|| Refusal::TooLittle { account: account.clone(), balance, amount })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn name(text: &str) -> AccountName {
        text.parse().unwrap()
    }

    fn deposit(account: &str, cents: u64) -> Operation {
        Operation::Deposit { account: name(account), amount: Cents::new(cents) }
    }

    fn withdraw(account: &str, cents: u64) -> Operation {
        Operation::Withdraw { account: name(account), amount: Cents::new(cents) }
    }

    fn transfer(from: &str, to: &str, cents: u64) -> Operation {
        Operation::Transfer { from: name(from), to: name(to), amount: Cents::new(cents) }
    }

    /// A bank to which these were applied under the ids 0, 1, 2 and so on.
    fn bank(operations: &[Operation]) -> Bank {
        let mut bank = Bank::default();
        for (id, operation) in operations.iter().enumerate() {
            bank.operate(OperationId::new(id as u128), operation.clone());
        }
        bank
    }

    /// The result of the last operation.
    fn last(operations: &[Operation]) -> Result<Receipt, Refusal> {
        bank(operations).history.last().unwrap().result.clone()
    }

    #[test]
    fn a_first_deposit_opens_the_account_and_a_second_adds_to_it() {
        let bank = bank(&[deposit("alice", 5000), deposit("alice", 1)]);
        assert_eq!(bank.balance(&name("alice")), Ok(Cents::new(5001)));
    }

    #[test]
    fn a_withdrawal_above_the_balance_is_refused_with_both_amounts() {
        let refusal = last(&[deposit("alice", 5000), withdraw("alice", 8000)]).unwrap_err();
        assert_eq!(refusal.to_string(), "alice has 50.00, less than 80.00");
    }

    #[test]
    fn an_account_can_be_emptied_and_stays_open() {
        let bank = bank(&[deposit("alice", 5000), withdraw("alice", 5000)]);
        assert_eq!(bank.balance(&name("alice")), Ok(Cents::ZERO));
    }

    #[test]
    fn a_transfer_moves_the_amount_and_reports_both_balances() {
        let receipt =
            last(&[deposit("alice", 5000), deposit("bob", 1), transfer("alice", "bob", 2000)]).unwrap();
        assert_eq!(receipt.balances, [(name("alice"), Cents::new(3000)), (name("bob"), Cents::new(2001))]);
    }

    #[test]
    fn only_a_deposit_opens_an_account() {
        let opened = [deposit("alice", 5000)];
        let bank = bank(&opened);
        let absent = Refusal::NoAccount { account: name("bob") };
        assert_eq!(bank.balance(&name("bob")), Err(absent.clone()));
        for operation in [withdraw("bob", 1), transfer("alice", "bob", 1), transfer("bob", "alice", 1)] {
            assert_eq!(last(&[opened[0].clone(), operation]), Err(absent.clone()));
        }
    }

    #[test]
    fn a_transfer_to_the_same_account_and_an_amount_of_zero_are_refused() {
        let opened = deposit("alice", 5000);
        let twice = last(&[opened.clone(), transfer("alice", "alice", 1)]);
        assert_eq!(twice, Err(Refusal::SameAccount { account: name("alice") }));
        for operation in [deposit("alice", 0), deposit("new", 0), withdraw("alice", 0)] {
            assert_eq!(last(&[opened.clone(), operation]), Err(Refusal::Nothing));
        }
    }

    #[test]
    fn a_transfer_that_would_overflow_is_refused_and_moves_nothing() {
        let full = [deposit("alice", u64::MAX), deposit("bob", 7), transfer("bob", "alice", 7)];
        let bank = bank(&full);
        assert!(matches!(bank.history[2].result, Err(Refusal::TooMuch { .. })));
        assert_eq!(bank.balance(&name("bob")), Ok(Cents::new(7)));
    }

    #[test]
    fn a_retry_with_the_same_id_changes_nothing_and_gets_the_first_result() {
        let mut bank = Bank::default();
        let id = OperationId::new(9);
        let first = bank.operate(id, deposit("alice", 5000)).clone();
        bank.operate(OperationId::new(10), withdraw("alice", 5000));
        let before = bank.clone();
        assert_eq!(*bank.operate(id, deposit("alice", 5000)), first);
        assert_eq!(bank, before);
    }

    /// A deposit can open the account between the refusal and this question.
    #[test]
    fn an_account_is_not_like_itself() {
        let bank = bank(&[deposit("alice", 1), deposit("bob", 1)]);
        assert_eq!(bank.like(&name("alcie")), Some(&name("alice")));
        assert_eq!(bank.like(&name("alice")), None);
    }

    #[test]
    fn the_history_shows_the_latest_operations_oldest_first() {
        let bank =
            bank(&[deposit("alice", 5), deposit("bob", 5), transfer("bob", "alice", 1), withdraw("bob", 99)]);
        let numbers =
            |page: HistoryPage| page.operations.iter().map(|a| a.number.as_u64()).collect::<Vec<_>>();
        assert_eq!(numbers(bank.history(None, 2)), [3, 4]);
        assert_eq!(numbers(bank.history(Some(&name("alice")), 10)), [1, 3]);
        assert_eq!(bank.history(Some(&name("bob")), 1).total, 3);
        assert_eq!(numbers(bank.history(None, 0)), [0; 0]);
    }

    #[test]
    fn the_encoding_on_disk_does_not_change() {
        let (id, operation) = (OperationId::new(1), transfer("a", "b", 300));
        let order = postcard::to_allocvec(&Order::Operate { id, operation }).unwrap();
        assert_eq!(order, [0, 0, 1, 2, 1, b'a', 1, b'b', 0xac, 0x02]);
        let state = postcard::to_allocvec(&bank(&[deposit("a", 300)])).unwrap();
        assert_eq!(state, [1, 1, b'a', 0xac, 2, 1, 1, 0, 0, 0, 1, b'a', 0xac, 2, 0, 1, 1, b'a', 0xac, 2]);
    }

    #[test]
    fn a_bank_from_a_snapshot_still_recognises_a_retry() {
        let mut bank = bank(&[deposit("alice", 5000), withdraw("alice", 9000), withdraw("alice", 20)]);
        let stored = postcard::to_allocvec(&bank).unwrap();
        let mut restored: Bank = postcard::from_bytes(&stored).unwrap();
        assert_eq!(restored, bank);
        let (id, again) = (OperationId::new(2), withdraw("alice", 20));
        assert_eq!(restored.operate(id, again.clone()), bank.operate(id, again));
        assert_eq!(restored, bank);
    }

    /// The node clones the bank for each snapshot, and applies nothing meanwhile.
    #[test]
    fn a_clone_shares_its_parts_with_the_original() {
        let mut bank = bank(&(0..1_000).map(|_| deposit("alice", 1)).collect::<Vec<_>>());
        let clone = bank.clone();
        bank.operate(OperationId::new(1_000), deposit("bob", 1));
        assert!(std::ptr::eq(&clone.history[0], &bank.history[0]));
        assert_eq!((clone.history.len(), bank.history.len()), (1_000, 1_001));
    }

    /// A slow and obvious bank to compare with: a list of signed balances.
    #[derive(Default)]
    struct Twin {
        balances: Vec<(AccountName, i128)>,
    }

    impl Twin {
        fn find(&mut self, account: &AccountName) -> Option<&mut i128> {
            self.balances.iter_mut().find(|(name, _)| name == account).map(|(_, balance)| balance)
        }

        fn add(&mut self, account: &AccountName, amount: i128) -> bool {
            let fits = |sum: i128| (0..=i128::from(u64::MAX)).contains(&sum);
            match self.find(account) {
                Some(balance) if fits(*balance + amount) => *balance += amount,
                _ => return false,
            }
            true
        }

        fn apply(&mut self, operation: &Operation) -> bool {
            match operation {
                Operation::Deposit { amount, .. }
                | Operation::Withdraw { amount, .. }
                | Operation::Transfer { amount, .. }
                    if *amount == Cents::ZERO =>
                {
                    false
                }
                Operation::Deposit { account, amount } => {
                    if self.find(account).is_none() {
                        self.balances.push((account.clone(), 0));
                    }
                    self.add(account, i128::from(amount.as_u64()))
                }
                Operation::Withdraw { account, amount } => self.add(account, -i128::from(amount.as_u64())),
                Operation::Transfer { from, to, amount } => {
                    let amount = i128::from(amount.as_u64());
                    if from == to || !self.add(from, -amount) {
                        return false;
                    }
                    let given = self.add(to, amount);
                    if !given {
                        assert!(self.add(from, amount), "the account had this amount a moment ago");
                    }
                    given
                }
            }
        }
    }

    fn operations() -> impl Strategy<Value = Vec<(u8, Operation)>> {
        let account = || prop::sample::select(vec!["a", "b", "c", "d"]);
        let amount = || prop_oneof![8 => 0..500u64, 1 => (u64::MAX - 500)..=u64::MAX];
        let operation = prop_oneof![
            (account(), amount()).prop_map(|(a, n)| deposit(a, n)),
            (account(), amount()).prop_map(|(a, n)| withdraw(a, n)),
            (account(), account(), amount()).prop_map(|(a, b, n)| transfer(a, b, n)),
        ];
        prop::collection::vec((any::<u8>(), operation), 0..200)
    }

    proptest! {
        #[test]
        fn no_money_appears_or_vanishes_and_the_obvious_bank_agrees(operations in operations()) {
            let (mut bank, mut twin) = (Bank::default(), Twin::default());
            let mut seen = std::collections::BTreeMap::new();
            let mut expected_sum: i128 = 0;
            for (id, operation) in operations {
                let applied = bank.operate(OperationId::new(id.into()), operation.clone()).clone();
                if let Some(first) = seen.get(&id) {
                    prop_assert_eq!(&applied, first);
                    continue;
                }
                seen.insert(id, applied.clone());
                prop_assert_eq!(applied.number.as_u64(), seen.len() as u64);
                prop_assert_eq!(applied.result.is_ok(), twin.apply(&operation), "{}", operation);
                expected_sum += match (&applied.result, &operation) {
                    (Ok(_), Operation::Deposit { amount, .. }) => i128::from(amount.as_u64()),
                    (Ok(_), Operation::Withdraw { amount, .. }) => -i128::from(amount.as_u64()),
                    _ => 0,
                };
                let sum: i128 = bank.accounts.values().map(|cents| i128::from(cents.as_u64())).sum();
                prop_assert_eq!(sum, expected_sum);
                for (account, balance) in &twin.balances {
                    prop_assert!(*balance >= 0);
                    let held = bank.accounts.get(account).map_or(0, |cents| i128::from(cents.as_u64()));
                    prop_assert_eq!(held, *balance);
                }
            }
            prop_assert_eq!(bank.history(None, usize::MAX).total, seen.len() as u64);
        }
    }
}
