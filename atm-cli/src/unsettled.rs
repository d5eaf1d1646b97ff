//! Operations whose outcome is not known, kept for `retry`.
//!
//! `retry` repeats an operation with its first id, so the bank does it at most once. Each operation has a file from
//! before it is sent until its outcome is known. So an ATM that was killed in between still offers the retry: otherwise a
//! person might deposit twice.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

use crate::operation::{Operation, OperationId, Ticket};

/// The most operations that are kept, inclusive. Further ones are refused.
pub const MAX_UNSETTLED: usize = 64;

/// The operations of this ATM whose outcome is not known.
#[derive(Debug)]
pub struct Unsettled {
    dir: PathBuf,
    next: Ticket,
    open: BTreeMap<Ticket, Kept>,
}

/// An operation, as its file has it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Kept {
    /// The id of the operation, the same for all its retries.
    pub id: OperationId,
    /// The operation.
    pub operation: Operation,
    /// Whether this ATM still waits for the bank's answer.
    #[serde(skip)]
    in_flight: bool,
}

/// Why an operation must not be sent.
#[derive(Debug)]
pub struct NotKept {
    /// The reason.
    pub why: io::Error,
    /// Its ticket, if its file is complete but not durable. [Withdraw](Unsettled::withdraw) it.
    pub written: Option<Ticket>,
}

impl From<io::Error> for NotKept {
    fn from(why: io::Error) -> Self {
        Self { why, written: None }
    }
}

impl Unsettled {
    /// Reads what the last run has left in the data directory.
    ///
    /// # Errors
    /// When the directory cannot be made or read.
    pub fn open(data: &Path) -> io::Result<Self> {
        let dir = data.join("unsettled");
        fs::create_dir_all(&dir)?;
        File::open(data)?.sync_all()?;
        let mut open = BTreeMap::new();
        for file in fs::read_dir(&dir)? {
            let file = file?;
            let ticket = file.file_name().to_str().and_then(|name| name.parse::<Ticket>().ok());
            // A file that is half written belongs to an operation that was never sent. But damage looks the same.
            let kept = serde_json::from_slice::<Kept>(&fs::read(file.path())?).ok();
            match ticket.zip(kept) {
                Some((ticket, kept)) => drop(open.insert(ticket, kept)),
                None => {
                    tracing::warn!(
                        file = %file.path().display(),
                        "this operation cannot be read, so it cannot be retried. Check the balance before you repeat it"
                    );
                    fs::remove_file(file.path())?;
                }
            }
        }
        let next = open.last_key_value().map_or(Ticket::new(1), |(last, _)| last.next());
        Ok(Self { dir, next, open })
    }

    /// Writes down an operation that is about to be sent. Durable on return.
    ///
    /// # Errors
    /// When the file cannot be written, or when there are [`MAX_UNSETTLED`] already. Do not send the operation then.
    pub fn keep(&mut self, id: OperationId, operation: &Operation) -> Result<Ticket, NotKept> {
        if self.open.len() >= MAX_UNSETTLED {
            let why = format!("{MAX_UNSETTLED} operations have an unknown outcome; retry them first");
            return Err(io::Error::other(why).into());
        }
        let kept = Kept { id, operation: operation.clone(), in_flight: true };
        let ticket = self.next;
        let mut file = File::create(self.path(ticket))?;
        file.write_all(&serde_json::to_vec(&kept).map_err(io::Error::from)?)?;
        self.next = ticket.next();
        self.open.insert(ticket, kept);
        let durable = file.sync_all().and_then(|()| self.sync_names());
        durable.map(|()| ticket).map_err(|why| NotKept { why, written: Some(ticket) })
    }

    /// The answer has not come.
    pub fn give_up(&mut self, ticket: Ticket) {
        if let Some(kept) = self.open.get_mut(&ticket) {
            kept.in_flight = false;
        }
    }

    /// The operation with this ticket, or the latest one that has no answer.
    pub fn find(&self, ticket: Option<Ticket>) -> Option<(Ticket, Kept)> {
        let mut found = self.open.iter().rev().filter(|(_, kept)| !kept.in_flight);
        let found = found.find(|(known, _)| ticket.is_none_or(|ticket| **known == ticket));
        found.map(|(ticket, kept)| (*ticket, kept.clone()))
    }

    /// Removes an operation that never reached the bank. Durable on return, because a retry would carry it out.
    ///
    /// # Errors
    /// When the disk fails. The operation is then offered like one without an answer.
    pub fn withdraw(&mut self, ticket: Ticket) -> io::Result<()> {
        self.give_up(ticket);
        fs::remove_file(self.path(ticket))?;
        self.sync_names()?;
        self.open.remove(&ticket);
        Ok(())
    }

    /// Removes an operation that the bank has answered. If the power fails, it may come back; a retry gets the same answer.
    pub fn settle(&mut self, ticket: Ticket) {
        self.open.remove(&ticket);
        if let Err(error) = fs::remove_file(self.path(ticket)) {
            tracing::warn!(%error, "cannot remove the file of a settled operation");
        }
    }

    /// All operations that have no answer, oldest first.
    pub fn iter(&self) -> impl Iterator<Item = (Ticket, &Operation)> {
        self.open.iter().filter(|(_, kept)| !kept.in_flight).map(|(ticket, kept)| (*ticket, &kept.operation))
    }

    fn sync_names(&self) -> io::Result<()> {
        File::open(&self.dir)?.sync_all()
    }

    fn path(&self, ticket: Ticket) -> PathBuf {
        self.dir.join(ticket.to_string())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::amount::Cents;

    fn operation(cents: u64) -> Operation {
        Operation::Deposit { account: "alice".parse().unwrap(), amount: Cents::new(cents) }
    }

    fn tickets(unsettled: &Unsettled) -> Vec<Ticket> {
        unsettled.iter().map(|(ticket, _)| ticket).collect()
    }

    #[test]
    fn an_operation_is_offered_from_its_missing_answer_until_it_is_settled() {
        let data = tempfile::tempdir().unwrap();
        let mut unsettled = Unsettled::open(data.path()).unwrap();
        let one = unsettled.keep(OperationId::new(11), &operation(1)).unwrap();
        let two = unsettled.keep(OperationId::new(22), &operation(2)).unwrap();
        assert_eq!((one, two), (Ticket::new(1), Ticket::new(2)));
        assert_eq!(unsettled.find(None), None, "both are in flight");
        unsettled.give_up(one);
        unsettled.give_up(two);
        assert_eq!(unsettled.find(None).unwrap().1.id, OperationId::new(22));
        assert_eq!(unsettled.find(Some(one)).unwrap().1.operation, operation(1));
        unsettled.settle(two);
        assert_eq!(unsettled.find(Some(two)), None);
        assert_eq!(unsettled.find(None).unwrap().0, one);
    }

    #[test]
    fn an_operation_in_flight_is_offered_again_after_a_restart() {
        let data = tempfile::tempdir().unwrap();
        let mut unsettled = Unsettled::open(data.path()).unwrap();
        let settled = unsettled.keep(OperationId::new(11), &operation(1)).unwrap();
        let in_flight = unsettled.keep(OperationId::new(22), &operation(2)).unwrap();
        unsettled.settle(settled);
        fs::write(data.path().join("unsettled/3"), "{\"id\"").unwrap();

        let mut unsettled = Unsettled::open(data.path()).unwrap();
        assert_eq!(tickets(&unsettled), [in_flight]);
        assert_eq!(unsettled.find(None).unwrap().1.id, OperationId::new(22));
        assert_eq!(unsettled.keep(OperationId::new(33), &operation(3)).unwrap(), in_flight.next());
    }

    #[test]
    fn no_operation_is_forgotten_for_a_new_one() {
        let data = tempfile::tempdir().unwrap();
        let mut unsettled = Unsettled::open(data.path()).unwrap();
        for id in 0..MAX_UNSETTLED as u128 {
            unsettled.keep(OperationId::new(id), &operation(1)).unwrap();
        }
        assert!(unsettled.keep(OperationId::new(99), &operation(1)).is_err());
    }

    /// The ATM said "refused", and offered the operation after its restart. A person had repeated it meanwhile.
    #[cfg(target_os = "linux")]
    #[test]
    fn an_operation_that_is_not_durable_is_withdrawn_or_stays_open() {
        let data = tempfile::tempdir().unwrap();
        let mut unsettled = Unsettled::open(data.path()).unwrap();
        // This file takes any bytes, and refuses a sync.
        std::os::unix::fs::symlink("/dev/null", data.path().join("unsettled/1")).unwrap();
        let failed = unsettled.keep(OperationId::new(11), &operation(1)).unwrap_err();
        unsettled.withdraw(failed.written.unwrap()).unwrap();
        assert_eq!(fs::read_dir(&unsettled.dir).unwrap().count(), 0);

        let ticket = unsettled.keep(OperationId::new(22), &operation(2)).unwrap();
        fs::rename(&unsettled.dir, data.path().join("out of reach")).unwrap();
        assert!(unsettled.withdraw(ticket).is_err());
        assert_eq!(tickets(&unsettled), [ticket]);
    }
}
