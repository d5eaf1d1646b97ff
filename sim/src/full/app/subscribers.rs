//! A group of the consumer protocol as the log of its coordinator has it. Its members are in `cluster/subscribers.rs`.

use std::collections::{BTreeMap, BTreeSet};

use broker_coordinators::coordinator::LogTime;
use broker_coordinators::group::store::{Applied, Command, Entry, Part, StoredConsumer, StoredGeneration};
use broker_coordinators::group::{GroupMachine, GroupStore};
use broker_core::service::group::{Generation, GroupName, MemberId};
use bytes::Bytes;

use super::{Effect, Hosted, Model, Readers, Verdict, decode, demand, encode};
use crate::invariant::Invariant;

/// The real store of a coordinator. Clients see the members, and the uses of share groups.
pub(super) fn host() -> Hosted {
    let (machine, reader) = GroupMachine::new();
    let store = reader.clone();
    let hosted = Hosted::new(machine, move |_| store.read(view));
    Hosted { readers: Readers { groups: Some(reader), ..Readers::default() }, ..hosted }
}

fn view(store: &GroupStore) -> Bytes {
    let consumers: BTreeMap<_, _> = store.consumer_groups().flat_map(|(.., it)| it.iter()).collect();
    encode(&(store.generations().next().map(|(_, generation)| generation), consumers, store.share_uses()))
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
    pub(crate) share_uses: BTreeMap<GroupName, LogTime>,
    /// The parts since the last first one.
    parts: Vec<Part>,
}

impl Roster {
    /// The command that the last parts make up.
    fn joined(&self) -> Result<Command, String> {
        let mut bytes = Vec::new();
        for part in &self.parts {
            let is_next = part.number == self.parts[0].number && part.at == bytes.len() as u64;
            demand!(is_next, "applies a command that lacks a part: {:?}", self.parts);
            bytes.extend_from_slice(&part.bytes);
        }
        decode(&bytes)
    }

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
        let (answer, mut command) = (Applied::from_bytes(&effect.answer), entry.command);
        if let Command::Part(part) = &command
            && answer != Some(Applied::Stale)
        {
            self.parts.retain(|_| part.at > 0);
            self.parts.push(part.clone());
            if answer == Some(Applied::Done) {
                command = self.joined()?;
            }
        }
        match command {
            _ if answer != Some(Applied::Done) => {}
            Command::NoteShareUses(uses) => {
                for (group, used_at) in uses {
                    let last = used_at.map(|at| self.share_uses.get(&group).map_or(at, |last| at.max(*last)));
                    self.share_uses.remove(&group);
                    self.share_uses.extend(last.map(|last| (group, last)));
                }
            }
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
        let expected = encode(&(&self.classic, &self.consumers, &self.share_uses));
        demand!(effect.view == expected, "has other members than the log says: {self:?}");
        Ok(())
    }

    fn roster(&self) -> Option<&Roster> {
        Some(self)
    }
}
