//! The offsets that transactions commit (X14).
//!
//! Of the offsets for a partition that count, the last one in the log wins. A transaction processes one record of its
//! input. So in a partition with one owner, each commit adds exactly 1.

use std::collections::BTreeMap;

use broker_coordinators::group::store::{Applied, Command, Entry};
use broker_coordinators::group::{GroupMachine, GroupStore};
use broker_core::record::Offset;
use broker_core::service::group::{CommittedOffset, GroupName, TopicOffsets};
use broker_core::service::transaction::{Marker, Txn};
use manager_metadata::PartitionId;

use super::faulty::transactions::KeepsPending;
use super::transactions::{SharedRegister, Stored};
use super::{Effect, Hosted, Model, Readers, Verdict, demand, encode, groups};
use crate::full::mutant::Mutant;
use crate::invariant::Invariant;

/// A partition that producers read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Input {
    /// It belongs to one member in each generation of its group (KIP-447).
    Assigned,
    /// It belongs to one transactional id, in a group without members.
    Owned,
    /// Anyone commits any offset for it, in that same group, with a transaction or without.
    Free,
}

impl Input {
    const ALL: [Self; 3] = [Self::Assigned, Self::Owned, Self::Free];

    pub(crate) fn group(self) -> GroupName {
        GroupName::new(if self == Self::Assigned { "members" } else { "owners" })
    }

    fn partition(self) -> PartitionId {
        PartitionId::new(self as u32)
    }

    /// The part of a request that commits this offset. Its metadata is the number of its write, if it has one.
    pub(crate) fn commit(self, offset: i64, write: Option<usize>) -> TopicOffsets {
        let metadata = write.map(|write| write.to_string()).unwrap_or_default();
        let offset = CommittedOffset { offset: Offset::new(offset), leader_epoch: None, metadata };
        TopicOffsets { topic: groups::topic(), partitions: vec![(self.partition(), offset)] }
    }

    /// Its committed offset, and whether a transaction may still replace that.
    pub(crate) fn fetch(self, store: &GroupStore) -> (i64, bool) {
        let (group, topic, partition) = (self.group(), groups::topic().id, self.partition());
        let committed = store.offset(&group, topic, partition).map_or(0, |it| it.offset.as_i64());
        (committed, store.unstable(&group).contains(&(topic, partition)))
    }
}

/// The real store of a group coordinator. Clients see what they can fetch.
pub(super) fn host(mutant: Option<Mutant>) -> Hosted {
    let (real, reader) = GroupMachine::new();
    let store = reader.clone();
    let view = move || store.read(|store| encode(&Input::ALL.map(|input| input.fetch(store))));
    let hosted = match mutant {
        Some(Mutant::PendingOffsetOutlivesNewerOne) => {
            Hosted::new(KeepsPending { real, last: None }, move |_| view())
        }
        _ => Hosted::new(real, move |_| view()),
    };
    Hosted { readers: Readers { groups: Some(reader), ..Readers::default() }, ..hosted }
}

/// An offset in the log.
#[derive(Clone, Copy, Debug, Default)]
struct Logged {
    /// Later ones have greater numbers.
    place: u64,
    offset: i64,
    write: Option<usize>,
}

#[derive(Debug)]
pub(super) struct Offsets {
    register: SharedRegister,
    /// By the number of the partition.
    committed: [Logged; Input::ALL.len()],
    pending: BTreeMap<(Txn, usize), Logged>,
    logged: u64,
    /// The invariant that the last entry was held against.
    invariant: Invariant,
}

impl Offsets {
    pub(super) fn new(register: SharedRegister) -> Self {
        let (committed, pending, logged) = Default::default();
        Self { register, committed, pending, logged, invariant: Invariant::X14 }
    }

    fn log(&mut self, txn: Option<Txn>, topics: Vec<TopicOffsets>) {
        self.logged += 1;
        for (partition, it) in topics.into_iter().flat_map(|topic| topic.partitions) {
            let (input, write) = (partition.as_u32() as usize, it.metadata.parse().ok());
            let logged = Logged { place: self.logged, offset: it.offset.as_i64(), write };
            match txn {
                Some(txn) => self.pending.extend([((txn, input), logged)]),
                None => self.committed[input] = logged,
            }
        }
    }

    fn end(&mut self, Marker { txn, commit, .. }: Marker) -> Verdict {
        for (input, committed) in Input::ALL.into_iter().zip(&mut self.committed) {
            let Some(logged) = self.pending.remove(&(txn, input as usize)) else { continue };
            let write = logged.write.ok_or("commits what no producer has sent")?;
            if let Err(violation) = self.register.borrow_mut().ended(write, commit) {
                self.invariant = violation.invariant;
                return Err(violation.seen);
            }
            demand!(
                !commit || input == Input::Free || logged.offset == committed.offset + 1,
                "commits {logged:?} after {committed:?}, so a record of {input:?} is not processed once"
            );
            if commit && input != Input::Free {
                self.register.borrow_mut().stored(write, Stored::Position(input.partition(), logged.offset));
            }
            if commit && logged.place > committed.place {
                *committed = logged;
            }
        }
        Ok(())
    }
}

impl Model for Offsets {
    fn invariant(&self) -> Invariant {
        self.invariant
    }

    fn applied(&mut self, effect: &Effect) -> Verdict {
        let entry = Entry::from_bytes(&effect.change).ok_or("applies what no coordinator has sent")?;
        match entry.command {
            _ if Applied::from_bytes(&effect.answer) != Some(Applied::Done) => {}
            Command::CommitOffsets { topics, .. } => self.log(None, topics),
            Command::CommitTxnOffsets { begin, topics, .. } => self.log(Some(begin.txn), topics),
            Command::EndTxn(marker) => self.end(marker)?,
            _ => {}
        }
        let expected = Input::ALL.map(|input| {
            let committed = self.committed[input as usize];
            let mut pending = self.pending.iter().filter(|((_, of), _)| *of == input as usize);
            (committed.offset, pending.any(|(_, logged)| logged.place > committed.place))
        });

        demand!(
            effect.view == encode(&expected),
            "has other offsets, or other unstable ones, than {expected:?}"
        );
        Ok(())
    }
}
