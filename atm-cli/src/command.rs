//! The commands that a person types at an ATM, and how they are parsed.
//!
//! Parsing needs no other ATM. The bank may still refuse a command that parses, for example a withdrawal above the
//! balance.

use std::fmt;
use std::str::FromStr;

use flotilla_ops::input;

use crate::account::{AccountName, AccountNameError};
use crate::amount::{AmountError, Cents};
use crate::operation::{Operation, Ticket};
use crate::timeout::{InvalidTimeout, Timeout};

/// The longest command line, inclusive, in bytes.
pub const MAX_LINE_BYTES: usize = 1024;

/// How many operations `history` shows when no number is given.
pub const DEFAULT_HISTORY: u32 = 20;

/// How many entries `log` shows when no number is given.
pub const DEFAULT_LOG: u32 = 10;

/// The reply to `help`.
pub const HELP: &str = "Commands:
  deposit ACCOUNT AMOUNT       put money in; the first deposit opens the account. If alice exists, Alice needs --new
  withdraw ACCOUNT AMOUNT      take money out
  transfer FROM TO AMOUNT      move money between two open accounts
  balance ACCOUNT [--local]    show the balance of an account; --local: from this ATM's replica, which may be stale
  history [ACCOUNT] [N]        show the last N operations (default 20), of one account or of all; or: --last N
  accounts                     show all accounts and their balances
  retry [N]                    repeat an operation whose outcome is unknown; it takes effect at most once
  status                       show which ATMs this one sees, which ATM leads, and where each log ends
  log [N]                      show the last N entries of this ATM's log (default 10), committed or not
  replace N                    let ATM N rejoin the bank after it has lost all its data

To see what the others do when this ATM fails:
  cut [N] [one-way]            drop all messages between this ATM and ATM N, or all ATMs; one-way: only outgoing
  heal [N]                     undo a cut
  pause TIME                   do nothing for a while, such as 5s
  crash                        exit immediately, as if the power failed
  step-down                    hand leadership to another ATM
  snapshot                     replace the beginning of the log with a snapshot

  help                         show this text
  quit                         stop this ATM
Write an amount as 50.00, $50, 0.05 or 1,250.75. A single number after history is an account name if that account exists,
otherwise a count.
; separates commands, and # begins a comment: cut; deposit alice 5 # no majority";

/// One typed command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Command {
    /// Deposit, withdraw or transfer money.
    Operate(Operation),
    /// A deposit that may open an account whose name differs from another one only in letter case.
    Open(AccountName, Cents),
    /// Repeat an operation whose outcome is unknown: the one with this ticket, or the latest.
    Retry(Option<Ticket>),
    /// Show the balance of an account.
    Balance(AccountName),
    /// Show the balance of an account as this ATM knows it, without asking the others.
    LocalBalance(AccountName),
    /// Show the latest operations.
    History {
        /// Only those of this account; `None` shows all.
        account: Option<AccountName>,
        /// The most operations to show, at least 1.
        last: u32,
    },
    /// `history` with a single number: show the latest operations of the account with this name if it exists, and otherwise
    /// this many operations of all accounts.
    HistoryOfNumber(AccountName),
    /// Show all accounts.
    Accounts,
    /// Show what this ATM knows of the others.
    Status,
    /// Show the last entries of this ATM's log, at least 1.
    Log(u32),
    /// Let another ATM, which has lost its data, take part again.
    Replace(u64),
    /// Let this ATM fail in one way, or end that.
    Fail(Failure),
    /// Replace the beginning of the log by a snapshot.
    Snapshot,
    /// Show the commands.
    Help,
    /// Stop this ATM.
    Quit,
}

/// A failure on purpose.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Failure {
    /// Lose messages between this ATM and another one. `None` stands for all others.
    Cut(Option<u64>, Direction),
    /// End the cuts between this ATM and another one, or all others.
    Heal(Option<u64>),
    /// Do nothing for a while.
    Pause(Timeout),
    /// End at once.
    Crash,
    /// Hand leadership to another ATM.
    StepDown,
}

/// Which messages a cut loses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Direction {
    /// All.
    Both,
    /// Those from this ATM.
    Outgoing,
}

/// Why a line is not a valid command.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum CommandError {
    /// The line is empty.
    #[error("no command given: try help")]
    Empty,
    /// The line is longer than [`MAX_LINE_BYTES`].
    #[error("the command is too long: use at most {MAX_LINE_BYTES} bytes")]
    TooLong,
    /// The first word is not a command.
    #[error("unknown command '{word}': {}", advice(.word))]
    UnknownWord {
        /// The word, escaped so that it is safe to print.
        word: String,
    },
    /// The command has too few or too many arguments.
    #[error("usage: {usage}")]
    Form {
        /// The command with its arguments.
        usage: &'static str,
    },
    /// The command has more words than its accounts and its amount need.
    #[error(
        "a name or an amount cannot contain spaces, because spaces separate the words of a command: write Mary_Ann \
         or 1,000. Usage: {usage}"
    )]
    Spaces {
        /// The command with its arguments.
        usage: &'static str,
    },
    /// An account name is invalid.
    #[error(transparent)]
    Account(#[from] AccountNameError),
    /// The amount is invalid.
    #[error(transparent)]
    Amount(#[from] AmountError),
    /// The time is invalid.
    #[error(transparent)]
    Time(#[from] InvalidTimeout),
    /// The number of operations, of a ticket, or of an ATM is invalid.
    #[error("invalid number '{word}': use 1 to {}", u32::MAX)]
    Number {
        /// The word, escaped so that it is safe to print.
        word: String,
    },
}

impl Command {
    /// Whether the command can change balances, so that an unknown outcome matters.
    pub fn moves_money(&self) -> bool {
        matches!(self, Command::Operate(_) | Command::Open(..) | Command::Retry(_))
    }

    /// Whether the ATM must be a member of the bank to execute it.
    pub fn needs_the_bank(&self) -> bool {
        let reads = matches!(
            self,
            Command::Balance(_) | Command::History { .. } | Command::HistoryOfNumber(_) | Command::Accounts
        );
        self.moves_money() || reads
    }
}

impl FromStr for Command {
    type Err = CommandError;

    fn from_str(line: &str) -> Result<Self, CommandError> {
        if line.len() > MAX_LINE_BYTES {
            return Err(CommandError::TooLong);
        }
        let words = without_fillers(content(line).split_whitespace().collect());
        let Some((&first, rest)) = words.split_first() else {
            return Err(CommandError::Empty);
        };
        let form = |usage| Err(CommandError::Form { usage });
        let form_with_names = |usage, expected: usize| {
            let values = rest.iter().filter(|word| !word.starts_with("--"));
            if values.count() > expected { Err(CommandError::Spaces { usage }) } else { form(usage) }
        };
        // Only account names are case-sensitive.
        let is = |word: &str, keyword| word.eq_ignore_ascii_case(keyword);
        Ok(match (first.to_ascii_lowercase().as_str(), rest) {
            ("deposit", [account, amount]) => {
                Command::Operate(Operation::Deposit { account: account.parse()?, amount: amount.parse()? })
            }
            ("deposit", [account, amount, flag] | [flag, account, amount]) if is(flag, "--new") => {
                Command::Open(account.parse()?, amount.parse()?)
            }
            ("deposit", _) => return form_with_names("deposit ACCOUNT AMOUNT", 2),
            ("withdraw" | "withdrawal", [account, amount]) => {
                Command::Operate(Operation::Withdraw { account: account.parse()?, amount: amount.parse()? })
            }
            ("withdraw" | "withdrawal", _) => return form_with_names("withdraw ACCOUNT AMOUNT", 2),
            ("transfer", [from, to, amount]) => {
                let (from, to, amount) = (from.parse()?, to.parse()?, amount.parse::<Cents>()?);
                Command::Operate(Operation::Transfer { from, to, amount })
            }
            ("transfer", _) => return form_with_names("transfer FROM TO AMOUNT", 3),
            ("balance", [account]) => Command::Balance(account.parse()?),
            ("balance", [account, flag] | [flag, account]) if is(flag, "--local") => {
                Command::LocalBalance(account.parse()?)
            }
            ("balance", _) => return form_with_names("balance ACCOUNT [--local]", 1),
            ("history", []) => Command::History { account: None, last: DEFAULT_HISTORY },
            ("history", [word]) if is_number(word) => Command::HistoryOfNumber(word.parse()?),
            ("history", [account]) => {
                Command::History { account: Some(account.parse()?), last: DEFAULT_HISTORY }
            }
            ("history", [flag, last]) if is(flag, "--last") => {
                Command::History { account: None, last: number(last)? }
            }
            ("history", [account, flag, last] | [flag, last, account]) if is(flag, "--last") => {
                Command::History { account: Some(account.parse()?), last: number(last)? }
            }
            ("history", [account, last]) => {
                Command::History { account: Some(account.parse()?), last: number(last)? }
            }
            ("history", _) => {
                return form_with_names("history [ACCOUNT] [N], or history [ACCOUNT] --last N", 2);
            }
            ("retry", []) => Command::Retry(None),
            ("retry", [ticket]) => Command::Retry(Some(Ticket::new(number(ticket)?.into()))),
            ("retry", _) => return form("retry [N]"),
            ("accounts", []) => Command::Accounts,
            ("accounts", _) => return form("accounts"),
            ("status", []) => Command::Status,
            ("status", _) => return form("status"),
            ("log", []) => Command::Log(DEFAULT_LOG),
            ("log", [last]) => Command::Log(number(last)?),
            ("log", _) => return form("log [N]"),
            ("replace", [atm]) => Command::Replace(number(atm)?.into()),
            ("replace", _) => return form("replace N"),
            ("cut", []) => Command::Fail(Failure::Cut(None, Direction::Both)),
            ("cut", [way]) if is(way, "one-way") => Command::Fail(Failure::Cut(None, Direction::Outgoing)),
            ("cut", [atm]) => Command::Fail(Failure::Cut(Some(number(atm)?.into()), Direction::Both)),
            ("cut", [atm, way]) if is(way, "one-way") => {
                Command::Fail(Failure::Cut(Some(number(atm)?.into()), Direction::Outgoing))
            }
            ("cut", _) => return form("cut [N] [one-way]"),
            ("heal", []) => Command::Fail(Failure::Heal(None)),
            ("heal", [atm]) => Command::Fail(Failure::Heal(Some(number(atm)?.into()))),
            ("heal", _) => return form("heal [N]"),
            ("pause", [time]) => Command::Fail(Failure::Pause(time.parse()?)),
            ("pause", _) => return form("pause TIME"),
            ("crash", []) => Command::Fail(Failure::Crash),
            ("crash", _) => return form("crash"),
            ("step-down", []) => Command::Fail(Failure::StepDown),
            ("step-down", _) => return form("step-down"),
            ("snapshot", []) => Command::Snapshot,
            ("snapshot", _) => return form("snapshot"),
            ("help", _) => Command::Help,
            ("quit" | "exit", []) => Command::Quit,
            ("quit" | "exit", _) => return form("quit"),
            _ => return Err(CommandError::UnknownWord { word: first.escape_debug().to_string() }),
        })
    }
}

/// Prints a line that parses to the same command.
impl fmt::Display for Command {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Command::Operate(operation) => write!(f, "{operation}"),
            Command::Open(account, amount) => write!(f, "deposit {account} {amount} --new"),
            Command::Retry(None) => f.write_str("retry"),
            Command::Retry(Some(ticket)) => write!(f, "retry {ticket}"),
            Command::Balance(account) => write!(f, "balance {account}"),
            Command::LocalBalance(account) => write!(f, "balance {account} --local"),
            Command::History { account: None, last: DEFAULT_HISTORY } => f.write_str("history"),
            Command::History { account: None, last } => write!(f, "history --last {last}"),
            Command::HistoryOfNumber(number) => write!(f, "history {number}"),
            Command::History { account: Some(account), last } => write!(f, "history {account} --last {last}"),
            Command::Accounts => f.write_str("accounts"),
            Command::Status => f.write_str("status"),
            Command::Log(last) => write!(f, "log {last}"),
            Command::Replace(atm) => write!(f, "replace {atm}"),
            Command::Fail(failure) => write!(f, "{failure}"),
            Command::Snapshot => f.write_str("snapshot"),
            Command::Help => f.write_str("help"),
            Command::Quit => f.write_str("quit"),
        }
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (word, atm) = match self {
            Failure::Cut(atm, _) => ("cut", *atm),
            Failure::Heal(atm) => ("heal", *atm),
            Failure::Pause(time) => return write!(f, "pause {time}"),
            Failure::Crash => ("crash", None),
            Failure::StepDown => ("step-down", None),
        };
        f.write_str(word)?;
        atm.map_or(Ok(()), |atm| write!(f, " {atm}"))?;
        if let Failure::Cut(_, Direction::Outgoing) = self { f.write_str(" one-way") } else { Ok(()) }
    }
}

/// Shortens a phrase such as `transfer alice to bob 20`. An account may be named `to` or `inquiry`, so a word is a
/// filler only where the command has no place for another name.
fn without_fillers(words: Vec<&str>) -> Vec<&str> {
    let folded: Vec<String> = words.iter().map(|word| word.to_ascii_lowercase()).collect();
    let folded: Vec<&str> = folded.iter().map(String::as_str).collect();

    let kept: &[usize] = match folded[..] {
        ["transfer", _, "to", _, _] => &[0, 1, 3, 4],
        ["transfer", "from", _, "to", _, _] => &[0, 2, 4, 5],
        ["transfer", _, "from", _, "to", _] => &[0, 3, 5, 1],
        ["balance", "inquiry" | "enquiry", account] if account != "--local" => &[0, 2],
        ["balance", "inquiry" | "enquiry", _, _] => &[0, 2, 3],
        _ => return words,
    };
    kept.iter().map(|&position| words[position]).collect()
}

/// The commands in a line of input, which `;` separates. A blank line or a comment has none.
pub(crate) fn commands_in(line: &str) -> impl Iterator<Item = &str> {
    content(line).split(';').filter(|command| !command.trim().is_empty())
}

/// A line without its byte order mark and its comment.
///
/// A comment begins with a `#` at the start of a word. After a command, no digit may follow it: a user who types `retry #3` must
/// get an error, and not a retry of the latest operation.
fn content(line: &str) -> &str {
    let line = line.trim_start_matches('\u{feff}').trim_start();
    let begins_comment = |at: &usize| {
        let begins_word = line[..*at].ends_with(|c: char| c.is_whitespace() || c == ';');
        *at == 0 || (begins_word && !line[at + 1..].starts_with(|c: char| c.is_ascii_digit()))
    };
    line.match_indices('#').map(|(at, _)| at).find(begins_comment).map_or(line, |at| &line[..at])
}

/// What to try instead of an unknown command.
fn advice(word: &str) -> String {
    let word = word.to_lowercase();
    let known = || HELP.lines().filter_map(|line| line.strip_prefix("  ")?.split(' ').next());
    let is_part = |known: &&str| word.starts_with(known) || word.len() >= 3 && known.starts_with(&word);
    let near = input::nearest(&word, known())
        .filter(|(known, edits)| *edits <= known.len().min(word.len()).div_ceil(3));
    let meant = known().find(is_part).or(near.map(|(known, _)| known));
    meant.map_or("try help".to_owned(), |meant| format!("did you mean {meant}? Otherwise try help"))
}

/// The command that shows the history of an account, even if it does not exist and its name is a number.
pub(crate) fn history_of(account: &AccountName) -> String {
    let count = if is_number(account.as_str()) { format!(" {DEFAULT_HISTORY}") } else { String::new() };
    format!("history {account}{count}")
}

fn is_number(word: &str) -> bool {
    word.bytes().all(|b| b.is_ascii_digit())
}

pub(crate) fn number(word: &str) -> Result<u32, CommandError> {
    let read = word.parse().ok().filter(|&number| number > 0 && is_number(word));
    read.ok_or_else(|| CommandError::Number { word: word.escape_debug().to_string() })
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use proptest::prelude::*;

    use super::*;

    fn read(line: &str) -> Result<Command, CommandError> {
        line.parse()
    }

    fn name(text: &str) -> AccountName {
        text.parse().unwrap()
    }

    #[test]
    fn every_command_is_parsed() {
        let amount = Cents::new(5000);
        let operate = |operation| Ok(Command::Operate(operation));
        assert_eq!(
            read("deposit alice 50.00"),
            operate(Operation::Deposit { account: name("alice"), amount })
        );
        assert_eq!(
            read(" withdraw\talice  50 "),
            operate(Operation::Withdraw { account: name("alice"), amount })
        );
        let transfer = Operation::Transfer { from: name("alice"), to: name("bob"), amount };
        assert_eq!(read("transfer alice bob 50.0"), operate(transfer));
        assert_eq!(read("balance alice"), Ok(Command::Balance(name("alice"))));
        assert_eq!(read("accounts"), Ok(Command::Accounts));
        assert_eq!(read("status"), Ok(Command::Status));
        assert_eq!(read("retry"), Ok(Command::Retry(None)));
        assert_eq!(read("retry 7"), Ok(Command::Retry(Some(Ticket::new(7)))));
        assert_eq!(read("snapshot"), Ok(Command::Snapshot));
        assert_eq!(read("replace 3"), Ok(Command::Replace(3)));
        assert_eq!(read("help"), Ok(Command::Help));
        assert_eq!(read("quit"), Ok(Command::Quit));
    }

    #[test]
    fn a_phrase_means_the_same_as_the_short_command() {
        for (phrase, short) in [
            ("transfer alice to Bob 20", "transfer alice Bob 20"),
            ("Transfer FROM alice TO bob 20", "transfer alice bob 20"),
            ("transfer 20 from 7 to 8", "transfer 7 8 20"),
            ("transfer to to from 20", "transfer to from 20"),
            ("Balance Inquiry Alice", "balance Alice"),
            ("balance inquiry alice --local", "balance alice --local"),
        ] {
            assert_eq!(read(phrase), Ok(read(short).unwrap()), "{phrase}");
        }
        assert_eq!(read("balance inquiry"), Ok(Command::Balance(name("inquiry"))));
        assert_eq!(read("balance inquiry --local"), Ok(Command::LocalBalance(name("inquiry"))));
    }

    #[test]
    fn a_name_with_spaces_is_refused_with_the_reason() {
        for line in [
            "deposit \"Mary Ann\" 30",
            "withdraw Mary Ann 30",
            "transfer Mary Ann to bob 1",
            "balance Mary Ann",
        ] {
            assert!(matches!(read(line), Err(CommandError::Spaces { .. })), "{line}");
        }
    }

    #[test]
    fn history_takes_an_account_and_a_count() {
        let history = |account: Option<&str>, last| Ok(Command::History { account: account.map(name), last });
        assert_eq!(read("history"), history(None, DEFAULT_HISTORY));
        assert_eq!(read("history 007"), Ok(Command::HistoryOfNumber(name("007"))));
        assert_eq!(read("history 99999999999"), Ok(Command::HistoryOfNumber(name("99999999999"))));
        assert_eq!(read("history --last 5"), history(None, 5));
        assert_eq!(read("history 7 --last 5"), history(Some("7"), 5));
        assert_eq!(read("history --last 5 7"), history(Some("7"), 5));
        assert_eq!(read("history alice"), history(Some("alice"), DEFAULT_HISTORY));
        assert_eq!(read("history 7 5"), history(Some("7"), 5));
    }

    #[test]
    fn an_invalid_command_is_refused_with_the_reason() {
        assert_eq!(read("  "), Err(CommandError::Empty));
        assert_eq!(read("deposit alice"), Err(CommandError::Form { usage: "deposit ACCOUNT AMOUNT" }));
        assert!(matches!(read("deposit alice -5"), Err(CommandError::Amount(_))));
        assert!(matches!(read("deposit al/ice 5"), Err(CommandError::Account(_))));
        assert!(matches!(read("history alice 0"), Err(CommandError::Number { .. })));
        assert!(matches!(read("history --last 99999999999"), Err(CommandError::Number { .. })));
        assert!(matches!(read("retry +1"), Err(CommandError::Number { .. })));
        assert_eq!(read(&"x".repeat(MAX_LINE_BYTES + 1)), Err(CommandError::TooLong));
    }

    #[test]
    fn only_account_names_are_case_sensitive() {
        for line in
            ["DEPOSIT 7 5", "Balance 7 --LOCAL", "History --Last 3", "Cut 2 One-Way", "PAUSE 5S", "Quit"]
        {
            assert_eq!(read(line), Ok(read(&line.to_lowercase()).unwrap()), "{line}");
        }
        assert_eq!(read("BALANCE Alice"), Ok(Command::Balance(name("Alice"))));
    }

    #[test]
    fn a_byte_order_mark_and_comments_are_skipped() {
        let commands = |line| commands_in(line).map(str::trim).collect::<Vec<_>>();
        assert_eq!(commands("\u{feff}status\r"), ["status"]);
        assert_eq!(commands("\u{feff} #1; crash"), [""; 0]);
        assert_eq!(commands("cut; status; # then; heal"), ["cut", "status"]);
        assert_eq!(read("\u{feff}status # now"), Ok(Command::Status));
        assert!(matches!(read("deposit alice 5#0"), Err(CommandError::Amount(_))));
        assert!(matches!(read("retry #3"), Err(CommandError::Number { .. })));
    }

    #[test]
    fn a_mistyped_command_gets_a_suggestion() {
        let error = |line| read(line).unwrap_err().to_string();
        assert!(error("withdrawl alice 1").contains("did you mean withdraw?"));
        assert!(error("Depsoit alice 1").contains("did you mean deposit?"));
        assert_eq!(error("dance"), "unknown command 'dance': try help");
    }

    proptest! {
        #[test]
        fn no_line_panics(line: String) {
            let _ = read(&line);
        }

        #[test]
        fn a_printed_command_parses_to_the_same_command(
            a in "[A-Za-z0-9._-]{1,64}", b in "[A-Za-z0-9._-]{1,64}", cents: u64, last in 1..=u32::MAX
        ) {
            let amount = Cents::new(cents);
            let commands = [
                Command::Operate(Operation::Deposit { account: name(&a), amount }),
                Command::Operate(Operation::Withdraw { account: name(&a), amount }),
                Command::Operate(Operation::Transfer { from: name(&a), to: name(&b), amount }),
                Command::Balance(name(&a)),
                Command::LocalBalance(name(&a)),
                Command::Log(last),
                Command::History { account: Some(name(&a)), last },
                Command::History { account: None, last },
                Command::HistoryOfNumber(name(&cents.to_string())),
                Command::Retry(Some(Ticket::new(last.into()))),
                Command::Fail(Failure::Cut(None, Direction::Outgoing)),
                Command::Fail(Failure::Cut(Some(last.into()), Direction::Both)),
                Command::Fail(Failure::Heal(Some(last.into()))),
                Command::Fail(Failure::Pause(Timeout::nearest(Duration::from_millis(last.into())))),
                Command::Fail(Failure::StepDown),
            ];
            for command in commands {
                prop_assert_eq!(read(&command.to_string()), Ok(command));
            }
        }
    }
}
