//! `flotilla log dump`: prints the Raft log of a partition as text.
//!
//! The data directory of every broker also has the managers' log. This command replays it to find the Raft group of the
//! partition. It only reads, and takes no lock. Replicas with the same entries print the same text: there is no path,
//! file position, term or vote of a single replica in it.

use std::collections::BTreeSet;
use std::io::{self, Write};
use std::path::Path;

use broker_core::link::CopyStep;
use broker_core::partition::{BeginPass, Keep, Step};
use broker_core::record::{Batches, ControlBatch};
use broker_core::service::transaction::Txn;
use bytes::Bytes;
use manager_metadata::{Metadata, PartitionId};
use raft_core::{GroupId, LogId, LogIndex};
use raft_net::sans_io::open_command;
use raft_wal::{CrcState, DumpedEntry, EntryKind, InspectError, RealFs, dump};

use super::failure::Failure;

/// Prints the log of one partition.
pub(super) fn run(data_dir: &Path, topic: &str, partition: u32, out: &mut impl Write) -> Result<(), Failure> {
    let fs = RealFs::new();
    let metadata = replay(&fs, data_dir)?;
    let group = find(&metadata, topic, partition)?;
    let entries = dump(&fs, data_dir, group).map_err(|error| match error {
        InspectError::UnknownGroup { .. } => {
            Failure::new(format!("this broker holds no replica of partition {partition} of topic '{topic}'"))
                .hint(format!("`flotilla topic describe {topic}` shows which brokers have a replica"))
        }
        other => unreadable(other),
    })?;
    let has_records = metadata.topic(topic).is_none_or(|topic| !topic.kind.is_internal());
    let mut out = io::BufWriter::new(out);
    let start = entries.start();
    if start.index > LogIndex::ZERO {
        writeln!(out, "starts after index={} term={}", start.index, start.term)?;
    }
    for entry in entries {
        print(&mut out, &entry.map_err(unreadable)?, has_records)?;
    }
    out.flush()?;
    Ok(())
}

fn unreadable(error: InspectError) -> Failure {
    Failure::new(error.to_string())
}

/// Replays the managers' log in this directory, including entries at its end that may not be committed.
fn replay(fs: &RealFs, data_dir: &Path) -> Result<Metadata, Failure> {
    let hint = "use the directory that was given to `flotilla serve --data`. For `flotilla dev --data DIR`, use a broker's \
        subdirectory, such as DIR/broker-1";
    let entries = dump(fs, data_dir, GroupId::ROOT).map_err(|error| match error {
        InspectError::UnknownGroup { .. } => {
            Failure::new("this broker has never joined a cluster").hint(hint)
        }
        old @ InspectError::NeedsMigration { .. } => unreadable(old),
        other => unreadable(other).hint(hint),
    })?;
    let snapshot = raft_net::read_snapshot(data_dir, GroupId::ROOT, |bytes| Metadata::decode(bytes).ok());
    let (included, mut metadata) =
        snapshot.map_err(|error| Failure::new(error.to_string()))?.unwrap_or_default();
    let mut seen = BTreeSet::new();
    for entry in entries {
        let entry = entry.map_err(unreadable)?;
        let command = match (entry.kind, entry.crc) {
            (EntryKind::Command, CrcState::Ok) => open_command(&entry.payload),
            _ => None,
        };
        // A request that was retried may be in the log twice. Only the first one has an effect.
        if let Some((request, command)) = command
            && seen.insert((request.origin, request.sequence))
            && entry.index > included.index
        {
            metadata.apply_encoded(entry.index, &command).map_err(|why| {
                let what = format!("cannot read entry {} of the managers' log: {why}", entry.index);
                Failure::new(what).hint("use the version of this program that wrote the log")
            })?;
        }
        if entry.index > included.index {
            metadata.end_entry(LogId::new(entry.term, entry.index));
        }
    }
    Ok(metadata)
}

fn find(metadata: &Metadata, topic: &str, partition: u32) -> Result<GroupId, Failure> {
    let Some(found) = metadata.topic(topic) else {
        return Err(Failure::new(format!("topic '{topic}' does not exist, as far as this broker knows"))
            .hint("`flotilla topic list` shows all topics"));
    };
    match found.partition(PartitionId::new(partition)) {
        Some(found) => Ok(found.group),
        None => {
            let last = found.partitions.len().saturating_sub(1);
            Err(Failure::new(format!("topic '{topic}' has no partition {partition}; use 0 to {last}")))
        }
    }
}

/// Prints one entry: index, term, kind, offsets of the first and the last record, size in bytes, CRC, and what it does for the
/// cleaner or a transaction. The batches of an internal topic have no records.
fn print(out: &mut impl Write, entry: &DumpedEntry, has_records: bool) -> io::Result<()> {
    let DumpedEntry { index, term, kind, payload, .. } = entry;
    let (records, effect) = match kind {
        EntryKind::Batch if has_records => match Step::decode(payload) {
            Some((step, chunk)) => (payload.slice_ref(chunk), describe(step)),
            None => {
                let marker = ControlBatch::decode(payload);
                let text = marker.map(|it| {
                    format!(
                        " marker={} producer={} epoch={}",
                        outcome(it.commit),
                        it.producer_id,
                        it.producer_epoch
                    )
                });
                (payload.clone(), text.unwrap_or_default())
            }
        },
        EntryKind::Command if has_records => {
            let pass = open_command(payload).and_then(|(_, command)| BeginPass::from_bytes(&command));
            let text = pass.map(|pass| format!(" begin pass={} limit={}", pass.number, pass.limit));
            (Bytes::new(), text.unwrap_or_default())
        }
        _ => (Bytes::new(), String::new()),
    };
    let batches: Vec<_> = Batches::new(records).collect();
    let offsets = match (batches.first(), batches.last()) {
        (Some(Ok(first)), Some(Ok(last))) => {
            format!("{}..{}", first.base_offset(), last.end_offset().as_i64() - 1)
        }
        _ => "-".to_owned(),
    };
    let is_whole = batches.iter().all(|batch| batch.as_ref().is_ok_and(|batch| batch.check_crc().is_ok()));
    let crc = match entry.crc {
        CrcState::Ok if !is_whole => "BAD-BATCH".to_owned(),
        state => state.to_string(),
    };
    let bytes = payload.len();
    writeln!(out, "index={index} term={term} kind={kind} offsets={offsets} bytes={bytes} crc={crc}{effect}")
}

fn describe(step: Step) -> String {
    let named = |txn: Txn| {
        format!("producer={} epoch={} transaction={}", txn.producer.id, txn.producer.epoch, txn.number)
    };
    match step {
        Step::Keep(Keep { pass, from, to, .. }) => {
            format!(" keep pass={pass} range={from}..{}", to.as_i64() - 1)
        }
        Step::Copy(CopyStep { from, to, start, stop, .. }) => {
            format!(" copy from={from} to={to} start={start}{}", if stop.is_some() { " stopped" } else { "" })
        }
        Step::Begin(begin) => format!(" open {}", named(begin.txn)),
        Step::End { marker, .. } => format!(" close={} {}", outcome(marker.commit), named(marker.txn)),
    }
}

fn outcome(commit: bool) -> &'static str {
    if commit { "commit" } else { "abort" }
}
