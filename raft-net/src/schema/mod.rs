//! Keeps a program from misreading what a program with other types has stored.
//!
//! Postcard stores no names, so changed types often decode old bytes to wrong values. Before a typed group opens, the node
//! compares the shapes of its types with those in the group's schema file, and then records them there.
//!
//! | file | what it does |
//! |---|---|
//! | `trace.rs` | finds the shape of a type through its `Deserialize` |
//! | `shape.rs` | decides whether one shape reads another |
//! | `types.rs` | compares the types of two nodes |
//! | `first_state.rs`, `digest.rs` | identify the state that a founder was given |

mod digest;
mod error;
mod first_state;
mod shape;
mod trace;
mod types;

use std::any::type_name;
use std::path::{Path, PathBuf};

use raft_core::{GroupId, LogIndex, TermRuns};
use raft_wal::{EntryKind, Fs, LogReader, StoredState};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

#[cfg(feature = "testing")]
pub(crate) use digest::digest;
pub use error::SchemaError;
pub(crate) use first_state::FirstState;
pub(crate) use types::Relabel;
pub use types::Types;

use crate::node::{Node, read_state};
use crate::request::open_command;
use crate::side_file;
use crate::versions::{Codec, Undecodable};
use shape::{Fit, Shape};

/// The most bytes of one read of the log.
const READ_BYTES: u64 = 1 << 20;

/// The stored types of a state machine.
pub(crate) struct Schema {
    pub(crate) command: Type,
    /// `None` for a machine on disk.
    pub(crate) state: Option<Type>,
}

type Decode = Box<dyn Fn(&[u8]) -> Result<(), Undecodable> + Send>;

pub(crate) struct Type {
    name: &'static str,
    version: u32,
    trace: fn() -> Shape,
    decode: Decode,
}

/// The content of a schema file: the shapes that stored data may have. The last one is that of the last program.
#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
struct Record {
    commands: Vec<Recorded>,
    states: Vec<Recorded>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    first_state: Option<FirstState>,
}

/// The schema file of a group, as it was before the group opens.
pub(crate) struct SchemaFile {
    group: GroupId,
    path: PathBuf,
    record: Option<Record>,
}

impl SchemaFile {
    pub(crate) fn first_state(&self) -> Option<FirstState> {
        self.record.as_ref()?.first_state
    }
}

fn file_error(path: &Path, why: &std::io::Error) -> SchemaError {
    SchemaError::File { path: path.to_owned(), why: why.to_string() }
}

#[derive(Clone, PartialEq, Serialize, Deserialize)]
struct Recorded {
    version: u32,
    shape: Shape,
}

/// What a disk holds of a group that is not open yet.
pub(crate) struct Found {
    log: LogReader,
    runs: TermRuns,
    newest_state: Option<StoredState>,
}

impl Found {
    pub(crate) fn of(node: &mut Node, group: GroupId) -> Option<Self> {
        let runs = node.recovered(group)?.runs.clone();
        let wal = node.wal_mut();
        let newest_state = wal.states(group)?.pop().and_then(|last| wal.state(group, last));
        Some(Self { log: wal.reader(group)?, runs, newest_state })
    }

    pub(crate) fn last_index(&self) -> LogIndex {
        self.runs.last_index()
    }

    pub(crate) fn has_commands(&self) -> bool {
        self.commands().next().is_some()
    }

    /// The commands in the log, up to any damage. That is for the node to repair.
    fn commands(&self) -> impl Iterator<Item = bytes::Bytes> {
        let mut next = self.runs.before().index.next();
        let reads = std::iter::from_fn(move || {
            let last = Some(self.runs.last_index()).filter(|last| next <= *last)?;
            let entries = self.log.read_from(next, last, READ_BYTES).ok()?;
            next = entries.last()?.id.index.next();
            Some(entries)
        });
        let commands = reads.flatten().filter(|entry| entry.kind == EntryKind::Command);
        commands.filter_map(|entry| Some(open_command(&entry.payload)?.1))
    }
}

/// The schema file of a group.
pub(crate) fn path(dir: &Path, group: GroupId) -> PathBuf {
    dir.join(format!("schema-{:016x}.json", group.as_u64()))
}

impl Schema {
    /// Reads the schema file of a group. Blocks on the disk.
    pub(crate) fn read(
        fs: &dyn Fs,
        dir: &Path,
        group: GroupId,
        found: Option<&Found>,
    ) -> Result<SchemaFile, SchemaError> {
        let path = path(dir, group);
        // The file of a group that was removed does not count.
        let record =
            found.map_or(Ok(None), |_| side_file::read(fs, &path)).map_err(|why| file_error(&path, &why))?;

        Ok(SchemaFile { group, path, record })
    }

    /// Makes sure that the types read what the group has stored, and records them with the first state. Blocks on the disk.
    pub(crate) fn check(
        &self,
        fs: &dyn Fs,
        SchemaFile { group, path, record: before }: SchemaFile,
        first_state: Option<FirstState>,
        found: Option<&Found>,
    ) -> Result<(), SchemaError> {
        let mut record = Record { first_state, ..before.clone().unwrap_or_default() };

        match self.update(&mut record, group, found) {
            // The directory is from before schema files. The replica is fenced when it meets the data, and the record is left
            // to a program that reads it.
            Err(SchemaError::Unreadable { .. }) if before.is_none() => Ok(()),
            Err(error) => Err(error),
            Ok(()) if before.as_ref() == Some(&record) => Ok(()),
            Ok(()) => side_file::replace(fs, &path, &record).map_err(|why| file_error(&path, &why)),
        }
    }

    fn update(&self, record: &mut Record, group: GroupId, found: Option<&Found>) -> Result<(), SchemaError> {
        let unreadable =
            |kind, why: Undecodable| SchemaError::Unreadable { group, kind, why: why.to_string() };
        let newest_state = found.and_then(|found| found.newest_state.as_ref());
        let has_commands = || newest_state.is_some() || found.is_some_and(Found::has_commands);
        if self.command.record(&mut record.commands, group, has_commands)? == Fit::Some {
            let mut commands = found.into_iter().flat_map(Found::commands);
            commands
                .try_for_each(|it| (self.command.decode)(&it))
                .map_err(|why| unreadable("command", why))?;
        }
        if let Some(state) = &self.state
            && state.record(&mut record.states, group, || newest_state.is_some())? == Fit::Some
            && let Some(Ok(bytes)) = newest_state.map(read_state)
        {
            (state.decode)(&bytes).map_err(|why| unreadable("snapshot", why))?;
        }
        Ok(())
    }
}

impl Type {
    pub(crate) fn of<T: Serialize + DeserializeOwned + 'static>(codec: Codec<T>) -> Self {
        let decode = Box::new(move |bytes: &[u8]| codec.decode(bytes).map(drop));
        Self { name: type_name::<T>(), version: codec.version, trace: trace::trace::<T>, decode }
    }

    /// Adds this type to the recorded ones, and drops those whose values it all reads. With [`Fit::Some`], only decoding the
    /// stored data tells whether it reads that.
    fn record(
        &self,
        recorded: &mut Vec<Recorded>,
        group: GroupId,
        has_data: impl FnOnce() -> bool,
    ) -> Result<Fit, SchemaError> {
        let own = Recorded { version: self.version, shape: (self.trace)() };
        if recorded.last() == Some(&own) {
            return Ok(Fit::All);
        }
        let mut fit = if recorded.is_empty() { Fit::Some } else { Fit::All };
        let earlier = std::mem::take(recorded);
        for old in if has_data() { earlier } else { Vec::new() } {
            let changed = |difference| SchemaError::Changed { group, name: self.name, difference };
            if old.version != own.version || own.shape.reads(&old.shape).map_err(changed)? == Fit::Some {
                fit = Fit::Some;
                recorded.push(old);
            }
        }
        recorded.push(own);
        Ok(fit)
    }
}
