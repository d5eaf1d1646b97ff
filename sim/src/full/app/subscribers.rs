//! A group of the consumer protocol as the log of its coordinator has it. Its members are in `cluster/subscribers.rs`.

use std::collections::{BTreeMap, BTreeSet};

use broker_coordinators::group::store::{Applied, Command, Entry, StoredConsumer, StoredGeneration};
use broker_coordinators::group::{GroupMachine, GroupStore};
use broker_core::service::group::{Generation, MemberId};
use bytes::Bytes;

use super::{Effect, Hosted, Model, Readers, Verdict, demand, encode};
use crate::invariant::Invariant;

/// The real store of a coordinator. Clients see the members.
pub(super) fn host() -> Hosted {
    let (machine, reader) = GroupMachine::new();
    let store = reader.clone();
    let hosted = Hosted::new(machine, move |_| store.read(view));
    Hosted { readers: Readers { groups: Some(reader), ..Readers::default() }, ..hosted }
}

fn view(store: &GroupStore) -> Bytes {
    let consumers: BTreeMap<_, _> = store.consumer_groups().flat_map(|(.., it)| it.iter()).collect();
    encode(&(store.generations().next().map(|(_, generation)| generation), consumers))
}

/// The members that the log has.
#[derive(Debug, Default)]
pub(crate) struct Roster {
    classic: Option<StoredGeneration>,
    consumers: BTreeMap<MemberId, StoredConsumer>,
    /// The members whose last entry is their removal.
    removed: BTreeSet<MemberId>,
    /// Whether a classic group with members was converted.
    pub(crate) has_converted: bool,
}

impl Roster {
    pub(crate) fn has_removed(&self, member: &MemberId) -> bool {
        self.removed.contains(member)
    }

    /// Whether the log has this member in this generation.
    pub(crate) fn has(&self, member: &MemberId, generation: Generation) -> bool {
        let classic = self.classic.iter().filter(|stored| stored.generation == generation);
        let mut classic = classic.flat_map(|stored| &stored.membership).flat_map(|it| &it.members);
        classic.any(|stored| stored.id == *member)
            || self.consumers.get(member).is_some_and(|stored| stored.epoch == generation)
    }
}

impl Model for Roster {
    fn invariant(&self) -> Invariant {
        Invariant::X16
    }

    fn applied(&mut self, effect: &Effect) -> Verdict {
        let entry = Entry::from_bytes(&effect.change).ok_or("applies what no coordinator has sent")?;
        match entry.command {
            _ if Applied::from_bytes(&effect.answer) != Some(Applied::Done) => {}
            Command::StoreGeneration { generation, .. } => {
                demand!(self.consumers.is_empty(), "has {generation:?} after {:?}", self.consumers);
                self.classic = Some(generation);
            }
            Command::ChangeMembers { members, .. } => {
                self.classic = None;
                for (id, member) in members {
                    if let Some(member) = member {
                        self.has_converted |= member.classic.is_some() && self.consumers.is_empty();
                        self.removed.remove(&id);
                        self.consumers.insert(id, member);
                    } else {
                        self.consumers.remove(&id);
                        self.removed.insert(id);
                    }
                }
            }
            other => return Err(format!("applies {other:?}, which no member has caused")),
        }
        let expected = encode(&(&self.classic, &self.consumers));
        demand!(effect.view == expected, "has other members than the log says: {self:?}");
        Ok(())
    }

    fn roster(&self) -> Option<&Roster> {
        Some(self)
    }
}
