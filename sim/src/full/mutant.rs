//! Known bugs of the full tier. The simulator must find them.
//!
//! Most are lies of the simulated host about its disk, some of them in `host/files.rs`. Others are in the applications
//! (`app`). The node and its log are unchanged.

mod catalog;

use std::fmt;
use std::path::Path;
use std::str::FromStr;

use raft_core::{DiskId, GroupId, HardState};
use raft_wal::DiskRequest;
use raft_wal::Lanes;
use raft_wal::frame::{FRAME_HEADER_LEN, FrameHeader, SEGMENT_HEADER_LEN, Seed};

pub(crate) use self::catalog::FULL_TIER_MUTANTS;
use crate::full::journal;

/// A known bug. The numbers are those of `sim/mutants.md`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mutant {
    /// A vote is sent before its fsync: the host reports rounds with a term and a vote as durable at once.
    M03,
    /// Entries are acknowledged before their fsync: the host reports rounds with entries as durable at once.
    M06,
    /// Consumers see the records of a partition before a majority has them.
    M33,
    /// A batch that a producer repeats is answered with another offset.
    M35,
    /// A coordinator of consumers acknowledges changes that are not in the log yet.
    M36,
    /// A coordinator takes commits from members of an old generation.
    M37,
    /// A later commit of an offset can overtake an earlier one.
    M38,
    /// The time of a coordinator's store never goes back.
    M39,
    /// Rows name new segments whose directory was never synced.
    M81,
    /// The data of large writes becomes durable after the rows that count on it.
    M82,
    /// The log of a group is deleted before the group's removal is durable.
    M83,
    /// The second opening after a loss does not know of it.
    M84,
    /// A disk forgets the groups that were removed from it.
    M85,
    /// An opening cuts the log at a damaged segment in its middle.
    M86,
    /// An opening syncs the end of a log, but does not write it again.
    M87,
    /// The boot id of the machine never changes.
    M88,
    /// A copy of the directory looks like the original.
    M89,
    /// The journal's space is used again before the segments are durable.
    M90,
    /// State files are never synced.
    M91,
    /// Snapshots lack the table that keeps a command from being applied twice.
    M92,
    /// A snapshot holds an older state than its last entry says.
    M93,
    /// A customer of the bank repeats an operation under a new id.
    M94,
    /// Snapshots of partitions lack the producers.
    M95,
    /// A broker acts on metadata without asking whether it is current.
    M96,
    /// Snapshots of partitions lack the seals.
    M97,
    /// A broker writes the target of a reassignment as if the managers had moved the partition.
    M98,
    /// The other nodes take the new disk of a node for its old one.
    M101,
    /// Operators take a replica for a voter as soon as it is added, and replace the next disk.
    M102,
    /// A replica that was removed while it was away is not told.
    M103,
    /// A new leading manager takes all brokers that it does not see for lost.
    M104,
    /// A broker that returns with an empty disk counts as one with its copies.
    M105,
    /// A drained broker is decommissioned when the metadata names others for its partitions.
    M106,
    /// The old replica is removed before the new one is added.
    M107,
    /// Managers do not notice that a broker has returned.
    M108,
    /// A machine on disk stores the checkpoint from before each transaction.
    M109,
    /// A machine on disk never syncs.
    M110,
    /// A tombstone goes in the pass that first sees it.
    M111,
    /// A slow pass shortens delete.retention.ms, because its tombstones count from when it began.
    M112,
    /// A late step begins at the right offset, and its pass is not compared.
    M113,
    /// The log is kept from the chunk with the lowest offset.
    M114,
    /// A leader cannot read a batch, and its cleaner goes on with the next one.
    M115,
    /// Only the leader that has begun a pass goes on with it.
    M116,
    /// A step ends in the middle of an old chunk, and a reader returns that chunk's first half again.
    M117,
    /// A partition that starts from a snapshot takes all its records for dirty, and looks for them in entries that are gone.
    M118,
    /// A late batch arrives after the abort marker, and opens a transaction that never ends.
    M119,
    /// A marker overtakes the answer to a Join, and finds nothing to end. Then the transaction begins.
    M120,
    /// A partition counts its markers after the Join. The record of one that has overtaken the answer is evicted by then.
    M121,
    /// An EndTxn of the older protocol waits in the broker while its client retries. It ends the next transaction.
    M122,
    /// A repeated marker ends the next transaction of the same epoch.
    M123,
    /// A batch of the next transaction overtakes the marker of the last one, and shares its fate.
    M124,
    /// A coordinator admits a participant before its log has that. The next coordinator sends it no marker.
    M125,
    /// A replica vouches for a transaction without asking whether it still leads. That transaction ended long ago.
    M126,
    /// A client of KIP-890 aborts while its first Join is under way. That Join opens a transaction for the aborted batch.
    M127,
    /// A marker is confirmed because its first copy is appended. That copy is lost with its leader.
    M128,
    /// A partition has aborted a batch, and acknowledges its sequence in the next transaction without appending it.
    M129,
    /// An EndTxn with an unknown outcome gets INVALID_TXN_STATE, and commits after all.
    M130,
    /// The last stable offset passes a transaction whose marker is appended and not applied.
    M131,
    /// A pass prunes the list between the two, and the consumer shows aborted records.
    M132,
    /// A partition that starts from a snapshot has another last stable offset than the other replicas.
    M133,
    /// A partition that starts from a snapshot shows aborted records.
    M134,
    /// A partition forgets a producer with an open transaction, and appends its repeated batch again.
    M135,
    /// An old instance repeats its EndTxn after the next one has started. Then both write with one epoch.
    M136,
    /// A new instance reads the offsets that its predecessor's commit is about to replace, and does the work again.
    M137,
    /// The group rebalances meanwhile. The new owner sees no pending offsets, and both process the same record.
    M138,
    /// An offset is committed while an older one is pending. The commit marker brings the older one back.
    M139,
    /// An aborted record enters the cleaner's map, and removes the last committed value of its key.
    M140,
    /// A transaction begins below the limit of a pass and is aborted above it. It leaves the aborted list, and its later records show.
    M141,
    /// A cleaner knows only the markers below its limit, and keeps the records of a transaction that is aborted above it.
    M142,
    /// A coordinator tells a member its partitions before the log has them. The next coordinator gives them to another one.
    M143,
    /// A new coordinator does not know that a member still uses them, and hands them out.
    M144,
    /// A partition goes to its next owner as soon as the last one has been told to give it up.
    M145,
    /// A coordinator computes a target only when members change. A topic that is created later gets no reader.
    M146,
    /// A new coordinator knows both the member that has left and the next owner of its partitions.
    M147,
    /// A broker's config file overwrites the cluster configs, whatever the other files say.
    M148,
    /// A leader confirms an accept from memory and dies. The next one delivers the record again.
    M150,
    /// A node forwards the command of a deposed leader, and it changes records behind the back of the new one.
    M151,
    /// A repeated command settles records that its group should read again after a reset.
    M152,
    /// A partition that starts from a snapshot does not know which records are settled.
    M153,
    /// A record is delivered again before its release is committed. After an election, its delivery count goes back.
    M154,
    /// A record is settled while its letter is on the way, and the dead-letter topic refuses that.
    M155,
    /// A worker acknowledges late, and ends the lock that another one has on the record by then.
    M156,
    /// A broker loads a share-partition again in the same term, and forgets its locks.
    M157,
    /// A read fails, and the leader settles its offsets as if compaction had emptied them.
    M158,
    /// A new leader finds records that wait for the dead-letter topic, and does not start to write letters.
    M159,
    /// A coordinator takes the silence of a broker to mean that no client uses a share group there.
    M170,
    /// A coordinator expires a share group whose workers only other brokers see.
    M171,
    /// A coordinator answers its members before the last part of their command is in the log.
    M172,
    /// A broker calls other leaders only over the direct link, which is cut for good.
    M175,
    /// A leader archives records by the group configs of its own broker, which is cut off from the managers.
    M176,
    /// A leader does so only when the managers do not answer.
    M177,
    /// A partition believes the timestamps of a batch, and forgets a producer that has just written old records.
    M180,
    /// The round of the journal does not wait for the lanes of its flush.
    M181,
    /// The delayed state ranks above all others, so a record that was once delayed never settles.
    M182,
    /// A record that is not due is left out of the offer, and the leader settles its offset.
    M183,
    /// A new leader finds a delayed record in none of its maps, and confirms the accept of an old receipt.
    M184,
    /// One range holds any number of delayed records. Each then fails at another time, and the state grows.
    M185,
    /// A group at its bound delivers nothing, so records that are due wait for those of next week.
    M186,
    /// A record is available while its delay is on the way to the log.
    M187,
    /// The first delivery of a scheduled record has the count 2.
    M188,
    /// A link goes on after its source has lost records and has grown again.
    M189,
    /// A new producer with the id of a copied one is acknowledged, and nothing is appended.
    M190,
    /// A step is taken behind the batch of a producer.
    M191,
    /// A repeated step, or that of a second link, is appended behind one that is not committed.
    M192,
    /// A link that was away for longer than delete.retention.ms goes on.
    M193,
    /// A read of a tiered record begins at the first batch that the log has.
    M194,
    /// A read goes on in the next object.
    M195,
    /// The table names an object that the bucket lacks.
    M196,
    /// An object that no row has named for two sweeps is deleted, whatever its id.
    M197,
    /// An object has records of an open transaction.
    M198,
    /// A leader that lacks an entry uploads a hole.
    M199,
    /// An object lacks a tombstone while an older one has the value.
    M200,
    /// A pass removes a value whose successor is not uploaded.
    M201,
    /// A rewritten object lacks a value whose successor is in a later one.
    M202,
    /// A group skips input whose output was not uploaded.
    M203,
    /// A leader that is cut off says that the bucket has everything.
    M204,
    /// A late PUT overwrites the object of the next attempt.
    M205,
    /// Jobs that retention has deleted count as finished.
    M215,
    /// Jobs that compaction has removed count as finished.
    M216,
    /// A cancellation ends with its leader.
    M217,
    /// A postponement uses up a delivery.
    M218,
    /// A fold does not sync the segments that only an earlier spill has written.
    M219,
    /// The one sync for the snapshots of a clean stop does nothing.
    M220,
}

impl Mutant {
    /// All bugs.
    pub const ALL: [Mutant; 122] = [
        Self::M03,
        Self::M06,
        Self::M33,
        Self::M35,
        Self::M36,
        Self::M37,
        Self::M38,
        Self::M39,
        Self::M81,
        Self::M82,
        Self::M83,
        Self::M84,
        Self::M85,
        Self::M86,
        Self::M87,
        Self::M88,
        Self::M89,
        Self::M90,
        Self::M91,
        Self::M92,
        Self::M93,
        Self::M94,
        Self::M95,
        Self::M96,
        Self::M97,
        Self::M98,
        Self::M101,
        Self::M102,
        Self::M103,
        Self::M104,
        Self::M105,
        Self::M106,
        Self::M107,
        Self::M108,
        Self::M109,
        Self::M110,
        Self::M111,
        Self::M112,
        Self::M113,
        Self::M114,
        Self::M115,
        Self::M116,
        Self::M117,
        Self::M118,
        Self::M119,
        Self::M120,
        Self::M121,
        Self::M122,
        Self::M123,
        Self::M124,
        Self::M125,
        Self::M126,
        Self::M127,
        Self::M128,
        Self::M129,
        Self::M130,
        Self::M131,
        Self::M132,
        Self::M133,
        Self::M134,
        Self::M135,
        Self::M136,
        Self::M137,
        Self::M138,
        Self::M139,
        Self::M140,
        Self::M141,
        Self::M142,
        Self::M143,
        Self::M144,
        Self::M145,
        Self::M146,
        Self::M147,
        Self::M148,
        Self::M150,
        Self::M151,
        Self::M152,
        Self::M153,
        Self::M154,
        Self::M155,
        Self::M156,
        Self::M157,
        Self::M158,
        Self::M159,
        Self::M170,
        Self::M171,
        Self::M172,
        Self::M175,
        Self::M176,
        Self::M177,
        Self::M180,
        Self::M181,
        Self::M182,
        Self::M183,
        Self::M184,
        Self::M185,
        Self::M186,
        Self::M187,
        Self::M188,
        Self::M189,
        Self::M190,
        Self::M191,
        Self::M192,
        Self::M193,
        Self::M194,
        Self::M195,
        Self::M196,
        Self::M197,
        Self::M198,
        Self::M199,
        Self::M200,
        Self::M201,
        Self::M202,
        Self::M203,
        Self::M204,
        Self::M205,
        Self::M215,
        Self::M216,
        Self::M217,
        Self::M218,
        Self::M219,
        Self::M220,
    ];

    /// Whether the bug is one of moving partitions.
    pub(crate) fn needs_managers(self) -> bool {
        matches!(self, Self::M104 | Self::M105 | Self::M106 | Self::M107 | Self::M108)
    }

    /// Whether the bug is one of compaction. Without its producers, a compacted partition cannot recognise a retry at all.
    pub(crate) fn needs_cleaners(self) -> bool {
        use Mutant::{M95, M111, M112, M113, M114, M115, M116, M117, M118, M216};
        matches!(self, M95 | M111 | M112 | M113 | M114 | M115 | M116 | M117 | M118 | M216)
    }

    /// Whether the bug shows when a log is dropped as early as its readers allow.
    pub(crate) fn needs_trimming(self) -> bool {
        self == Self::M114
    }

    /// Whether the bug is one of transactions.
    pub(crate) fn needs_transactions(self) -> bool {
        (Self::M119 as u8..=Self::M142 as u8).contains(&(self as u8)) || self == Self::M175
    }

    /// Whether the bug is one of the consumer protocol, or needs its coordinator.
    pub(crate) fn needs_subscribers(self) -> bool {
        (Self::M143 as u8..=Self::M147 as u8).contains(&(self as u8))
            || matches!(self, Self::M170 | Self::M171 | Self::M172)
    }

    /// Whether the bug is one of share groups.
    pub(crate) fn needs_shares(self) -> bool {
        (Self::M150 as u8..=Self::M159 as u8).contains(&(self as u8))
            || matches!(self, Self::M176 | Self::M177 | Self::M215 | Self::M216)
            || self.needs_delays()
    }

    /// Whether the bug is one of delayed records.
    pub(crate) fn needs_delays(self) -> bool {
        (Self::M182 as u8..=Self::M188 as u8).contains(&(self as u8))
            || matches!(self, Self::M217 | Self::M218)
    }

    /// Whether the bug is one of links.
    pub(crate) fn needs_links(self) -> bool {
        (Self::M189 as u8..=Self::M193 as u8).contains(&(self as u8))
    }

    /// Whether the bug is one of the bucket.
    pub(crate) fn needs_bucket(self) -> bool {
        (Self::M194 as u8..=Self::M205 as u8).contains(&(self as u8))
    }

    /// Whether the bug is one of a machine on disk.
    pub(crate) fn needs_database(self) -> bool {
        matches!(self, Self::M109 | Self::M110)
    }

    /// The bug with this number, if only this tier has it.
    pub(crate) fn of_full_tier(number: u8) -> Option<Self> {
        FULL_TIER_MUTANTS.iter().find(|info| info.number == number)?;
        format!("m{number:02}").parse().ok()
    }

    /// Whether the host reports a round with these requests before it is done.
    pub(crate) fn lies_about(self, disk: DiskId, requests: &[DiskRequest]) -> bool {
        if self != Self::M03 && self != Self::M06 {
            return false;
        }
        requests.iter().any(|request| match request {
            DiskRequest::Write { path, offset, data } => {
                let bytes = data.concat();
                if is_journal(path) {
                    return is_lied_about(self, &bytes);
                }
                let seed = seed_of(disk, path).filter(|_| self == Self::M06);
                seed.is_some_and(|seed| has_entry(seed, *offset as usize, &bytes))
            }
            _ => false,
        })
    }

    /// Leaves out or postpones syncs of a flush that must come before its journal.
    pub(crate) fn arrange(self, requests: &mut Vec<DiskRequest>) {
        match self {
            Self::M81 => requests.retain(|request| !matches!(request, DiskRequest::SyncDir { .. })),
            Self::M82 => requests.sort_by_key(
                |request| matches!(request, DiskRequest::SyncData { path } if !is_journal(path)),
            ),
            Self::M181 => {
                let mut flush = Lanes::of(std::mem::take(requests));
                flush.after.extend(flush.lanes.drain(..).flatten());
                *requests = flush.interleave(|_| 0);
            }
            _ => {}
        }
    }
}

fn is_journal(path: &Path) -> bool {
    path.parent().is_some_and(|dir| dir.ends_with("journal"))
}

/// Whether a round of the journal has a vote or an entry.
fn is_lied_about(mutant: Mutant, round: &[u8]) -> bool {
    let mut is_found = false;
    journal::round(round, |change| {
        is_found |= match mutant {
            Mutant::M03 => matches!(change, journal::Change::HardState(_, HardState { vote: Some(_), .. })),
            _ => change.has_entries(),
        };
    });
    is_found
}

fn has_entry(seed: Seed, start: usize, bytes: &[u8]) -> bool {
    let mut at = if start == 0 { SEGMENT_HEADER_LEN } else { 0 };
    let mut is_found = false;
    while let Some(Ok(header)) = bytes.get(at..).map(|b| FrameHeader::decode(b, seed, (start + at) as u64)) {
        at += FRAME_HEADER_LEN + header.payload_len as usize;
        is_found = true;
    }
    is_found
}

/// The seed of the checksums in the segment `.../groups/<group>.<life>/<number>.seg`; `None` for other files.
fn seed_of(disk: DiskId, path: &Path) -> Option<Seed> {
    let number = path.file_name()?.to_str()?.strip_suffix(".seg")?.parse().ok()?;
    let (group, life) = path.parent()?.file_name()?.to_str()?.split_once('.')?;
    let group = GroupId::from_u64(u64::from_str_radix(group, 16).ok()?);
    Some(Seed::new(disk, group, life.parse().ok()?, number))
}

/// The name of a bug that does not exist.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UnknownMutant(pub String);

impl fmt::Display for UnknownMutant {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the full tier has no mutant {}: `sim mutants --list` names them", self.0)
    }
}

impl std::error::Error for UnknownMutant {}

impl FromStr for Mutant {
    type Err = UnknownMutant;

    fn from_str(name: &str) -> Result<Self, Self::Err> {
        Self::ALL.into_iter().find(|m| m.to_string() == name).ok_or_else(|| UnknownMutant(name.to_string()))
    }
}

impl fmt::Display for Mutant {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // The name of the variant, as in `m06`.
        f.write_str(&format!("{self:?}").to_lowercase())
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use bytes::Bytes;
    use raft_core::{Configuration, LogId, LogIndex, NodeId, ReplicaId, Term};
    use raft_wal::{Entry, EntryKind, Fs, Options, Payload, Wal};

    use super::*;
    use crate::full::disk::SimDisk;

    #[test]
    fn the_host_lies_about_a_round_by_its_content() {
        let (disk, id, group) = (SimDisk::new(), DiskId::new(4), GroupId::new(1, 1));
        let options = Options { format_as: Some(id), ..Options::default() };
        let (mut wal, _) = Wal::open(Arc::new(disk.clone()), Path::new("/wal"), options).unwrap();
        let mut lies = |fill: &mut dyn FnMut(&mut raft_wal::Batch)| {
            let mut batch = wal.batch();
            fill(&mut batch);
            wal.submit(batch).unwrap();
            let flush = wal.flush().unwrap();
            flush.requests.iter().for_each(|request| disk.execute(request).unwrap());
            wal.completed(flush.round);
            [Mutant::M03, Mutant::M06].map(|mutant| mutant.lies_about(id, &flush.requests))
        };
        let vote = Some(ReplicaId::new(NodeId::new(1), id));
        let entry_id = LogId::new(Term::new(1), LogIndex::new(1));
        let entry = Entry { id: entry_id, kind: EntryKind::Noop, payload: Payload::default() };
        assert_eq!(lies(&mut |b| b.create(group, &Configuration::none(), Bytes::new())), [false, false]);
        assert_eq!(
            lies(&mut |b| b.hard_state(group, HardState { term: Term::new(1), vote: None })),
            [false, false]
        );
        assert_eq!(lies(&mut |b| b.hard_state(group, HardState { term: Term::new(1), vote })), [true, false]);
        assert_eq!(lies(&mut |b| b.append(group, entry.clone())), [false, true]);
    }

    #[test]
    fn the_docs_list_all_bugs_of_this_tier() {
        let docs = include_str!("../../mutants.md");
        for m in FULL_TIER_MUTANTS {
            assert!(Mutant::of_full_tier(m.number).is_some());
            let row =
                format!("| m{} | {} | {} | {} | {} |", m.number, m.name, m.story, m.origin, m.invariant);
            assert!(docs.lines().any(|line| line == row), "sim/mutants.md lacks the row\n{row}");
        }
        assert_eq!(FULL_TIER_MUTANTS.len() + 2, Mutant::ALL.len());
    }

    #[test]
    fn a_disk_that_forgets_removed_groups_writes_a_checkpoint_that_opens() {
        let (disk, group) = (SimDisk::new(), GroupId::new(1, 1));
        let open =
            |options: Options| Wal::open(Arc::new(disk.clone()), Path::new("/wal"), options).unwrap().0;
        let mut wal = open(Options { format_as: Some(DiskId::new(4)), ..Options::default() });
        let mut batch = wal.batch();
        for number in 1..=200 {
            batch.create(GroupId::new(number, 1), &Configuration::none(), Bytes::new());
        }
        batch.hard_state(group, HardState { term: Term::new(5), vote: None });
        batch.remove(group);
        wal.submit(batch).unwrap();
        wal.flush().unwrap().requests.iter().for_each(|request| disk.execute(request).unwrap());
        drop(wal);
        drop(open(Options::default()));
        disk.tamper(Path::new("/wal/checkpoint"), |file| {
            *file = journal::forget_removed(file).expect("a whole checkpoint");
        });
        let mut wal = open(Options::default());
        assert_eq!(wal.groups().count(), 199);
        let mut batch = wal.batch();
        batch.create(group, &Configuration::none(), Bytes::new());
        wal.submit(batch).unwrap();
        assert_eq!(wal.hard_state(group), Some(HardState::default()), "it knew term 5");
    }

    #[test]
    fn names_are_read_back() {
        for mutant in Mutant::ALL {
            assert_eq!(mutant.to_string().parse(), Ok(mutant));
        }
        assert!("m99".parse::<Mutant>().is_err());
    }
}
