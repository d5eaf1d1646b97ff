//! How a replica starts from its records, and how a founder stores its first state.

use alloc::collections::VecDeque;
use alloc::vec::Vec;
use core::iter::once;

use super::compaction::Pause;
use super::on_disk::Disk;
use super::{Backing, DurableReplica, has_voters};
use crate::durable::disk::DiskMachine;
use crate::durable::identity::{Fingerprint, GroupIdentity};
use crate::durable::machine::{Kind, Machine, RestoreError, StateMachine, entry_bytes};
use crate::durable::record::{Record, Version};
use crate::durable::recovery::{OpenError, Recovered, recover};
use crate::durable::requests::{Proposals, Reads};
use crate::durable::settings::Settings;
use crate::durable::snapshots::Snapshots;
use crate::durable::transfers::Transfers;
use crate::durable::writer::Writer;
use crate::entry::Entries;
use crate::id::{LogIndex, Time};
use crate::membership::Configuration;
use crate::raft::Raft;
use crate::rng::Rng;

/// The same on all founders, because the bytes of an export may depend on the size of its chunks.
const FIRST_STATE_CHUNK_BYTES: usize = 1 << 20;

impl<M: StateMachine, R> DurableReplica<M, R> {
    /// Opens a replica from all records in its storage, oldest first. A new storage contains only [`Record::format`].
    ///
    /// - `machine` is the state before the first command, and its snapshot must have the same bytes on all founders. A
    ///   founder stores that state at its first start, and every later member receives the state from its leader. So a
    ///   group can begin with existing data.
    /// - `founders` are the first voters of the group, and must be equal on all founders. A founder stores the list at
    ///   its first start. A replica that is not in the list waits until a leader adds it, so you can pass the same list
    ///   on every node and at every start. A storage that already belongs to a [group](Self::group) ignores the list.
    ///   So does a replica without entries as soon as a leader adds it, so a new member may also get the list of the
    ///   present members.
    /// - `seed` varies the election timeouts. Use a random number.
    ///
    /// The first output is a write. The replica ignores packets and timeouts until that write is stored.
    ///
    /// # Errors
    /// See [`OpenError`].
    pub fn open(
        records: impl IntoIterator<Item = Record<M::Command>>,
        mut machine: M,
        founders: &Configuration,
        settings: Settings,
        seed: u64,
        now: Time,
    ) -> Result<Self, OpenError> {
        settings.validate().map_err(OpenError::Settings)?;
        let mut recovered = recover(records, Kind::in_memory::<M>())?;
        recovered.restore(&mut machine)?;

        let is_founding = found(&mut recovered, founders, || Ok(machine.snapshot()))?;
        let backing = Backing::Memory { snapshot: M::snapshot, restore: M::restore };
        Ok(Self::start(recovered, is_founding, machine, backing, settings, seed, now))
    }
}

impl<M: DiskMachine, R> DurableReplica<M, R> {
    /// Like [`DurableReplica::open`], for a state in the host's own database. The replica applies only the commands
    /// after [`DiskMachine::applied`]. The host must run each [`Output::Task`](crate::durable::Output::Task).
    ///
    /// A founder's first state is whatever its database contains at the first start. If the group has several founders,
    /// each reads its whole first state once, and their exports must have the same bytes.
    ///
    /// # Errors
    /// See [`OpenError`].
    pub fn open_on_disk(
        records: impl IntoIterator<Item = Record<M::Command>>,
        mut machine: M,
        founders: &Configuration,
        settings: Settings,
        seed: u64,
        now: Time,
    ) -> Result<Self, OpenError> {
        settings.validate().map_err(OpenError::Settings)?;
        let mut recovered = recover(records, Kind::on_disk::<M>())?;
        if recovered.is_new() {
            machine.claim(recovered.replica).map_err(OpenError::Database)?;
        }
        let applied = recovered.check_database(&machine)?.index;

        let is_founding = found(&mut recovered, founders, || {
            let mut fingerprint = Fingerprint::default();
            if founders.voters().len() > 1 {
                for chunk in machine.export(FIRST_STATE_CHUNK_BYTES) {
                    fingerprint.add(&chunk?);
                }
            }
            Ok(fingerprint.0.to_le_bytes().into())
        })?;

        let backing = Backing::Disk(Disk::new(applied));
        Ok(Self::start(recovered, is_founding, machine, backing, settings, seed, now))
    }
}

impl<M: Machine, R> DurableReplica<M, R> {
    fn start(
        recovered: Recovered<M::Command>,
        is_founding: bool,
        machine: M,
        backing: Backing<M>,
        settings: Settings,
        seed: u64,
        now: Time,
    ) -> Self {
        let Recovered { replica, version, sequence, image, entries, restored } = recovered;
        let kind = backing.kind();

        // Each run stores a record before it sends a packet, so two runs differ even if the host repeats its seed.
        let seed = seed ^ Rng::new(sequence ^ replica.disk.as_u128() as u64).next();
        let mut writer = Writer::new(version, kind, seed, sequence, restored.log.last_index());
        if is_founding {
            writer.request_checkpoint();
        }

        let last = image.snapshot.last.index;
        let applied = backing.disk().map_or(last, |disk| disk.stored.max(last));
        let skipped = entries.iter().take_while(|entry| entry.id.index <= applied);
        let applied_bytes =
            skipped.map(|entry| entry_bytes::<M>(&entry.payload)).fold(0, u64::saturating_add);

        let membership = image.snapshot.membership.clone();
        let has_first_state = last == LogIndex::ZERO && version.has_first_state();
        let is_compared = has_first_state && membership.voters().voters().len() > 1;
        let mut memberships = once(&membership).chain(restored.memberships.iter().map(|(_, it)| it));
        let was_member = memberships.any(|it| it.is_member(replica));

        let mut opened = Self {
            was_member,
            raft: Raft::new(replica, membership, settings.options.clone(), restored, seed, now),
            settings,
            now,
            entries: Entries::new(entries),
            machine,
            backing,
            first_state: is_compared.then(|| Fingerprint::of_first_state(kind, &image.state)),
            applied,
            applied_bytes,
            pending_bytes: 0,
            leader: None,
            writer,
            snapshots: Snapshots::new(image),
            pause: Pause::None,
            last_pause: None,
            download: None,
            transfers: Transfers::default(),
            congestion: None,
            cause: None,
            proposals: Proposals::new(),
            reads: Reads::new(),
            outputs: VecDeque::new(),
        };
        opened.check_membership();
        opened
    }
}

/// Gives a founder without entries the identity of its group and its first state. Returns whether that state is not
/// stored yet.
fn found<C>(
    recovered: &mut Recovered<C>,
    founders: &Configuration,
    first_state: impl FnOnce() -> Result<Vec<u8>, RestoreError>,
) -> Result<bool, OpenError> {
    let Recovered { replica, version, image, entries, restored, .. } = recovered;

    let is_new = if has_voters(&image.snapshot) {
        // The records name the group only from its first entry on.
        if restored.log.last_index() > LogIndex::ZERO {
            return Ok(false);
        }
        // A founder of an earlier version has stored no state.
        image.state.is_empty()
    } else {
        // A replica that has followed a leader stays in the group of that leader.
        let is_free =
            version.group().map_or(entries.is_empty(), |joined| joined == GroupIdentity::of(founders));
        if image.snapshot.last.index > LogIndex::ZERO || !founders.is_voter(*replica) || !is_free {
            return Ok(false);
        }
        image.snapshot.membership = founders.clone().into();
        true
    };

    *version =
        Version::V2 { group: GroupIdentity::of(image.snapshot.membership.voters()), has_first_state: true };
    if is_new {
        image.state = first_state().map_err(OpenError::Database)?;
    }
    Ok(is_new)
}
