//! Giving a state machine its state: from a state file, or from its own disk. All of it blocks.

use std::io::{self, Read};

use raft_core::LogId;
use raft_wal::{StateError, StateReader, StoredState};

use crate::machine::dedup::Dedup;
use crate::machine::worker::Runner;
use crate::machine::{CannotApply, LogMachine, catch_panic};
use crate::versions::{HEADER_BYTES, Stored};

const REJOIN: &str =
    "let the node rejoin with an empty data directory if other replicas exist, or else restore a backup";

/// A state machine that needs a state.
pub(crate) struct Loadable {
    pub(crate) machine: Box<dyn LogMachine>,
    pub(crate) runner: Option<Box<Runner>>,
    /// The answers in the loaded state. A runner keeps its own.
    pub(crate) dedup: Dedup,
}

/// A state machine, and the state that it has now.
pub(crate) struct Loaded {
    pub(crate) machine: Loadable,
    /// The last entry that the state includes, or why there is none.
    pub(crate) last: Result<LogId, String>,
    /// The length of that state's content in bytes.
    pub(crate) bytes: u64,
    /// The [version](crate::StateMachine::VERSION) that is in use, as far as the state of a typed machine shows it.
    pub(crate) version: u32,
    /// The newer states, which are damaged.
    pub(crate) damaged: Vec<LogId>,
}

/// Loads the newest intact snapshot into the machine. No snapshot is needed if the machine has the group's first state
/// and the log still has all entries.
pub(super) fn load(
    mut machine: Loadable,
    states: &[StoredState],
    log_start: LogId,
    may_replay: bool,
    mut has_first_state: bool,
) -> Loaded {
    let mut why = format!("there is no state: {REJOIN}");
    let mut damaged = Vec::new();

    if let Some(runner) = machine.runner.as_mut().filter(|runner| runner.is_on_disk()) {
        let unusable = |why| format!("cannot use the state on disk: {why}. Remove it, and {REJOIN}");
        match runner.resume(states.is_empty()) {
            // The machine stored a checkpoint before each snapshot, so its data must be lost. An empty machine may
            // differ from the state that the group began with.
            Ok(LogId::ZERO) if !states.is_empty() && !may_replay => {
                why = unusable("it is lost, or has no checkpoint".to_owned());
                has_first_state = false;
            }
            Ok(last) if last.index < log_start.index => {
                let last = last.index;
                let start = log_start.index;
                why = unusable(format!("it ends with entry {last}, and the log starts after entry {start}"));
            }
            last => {
                let version = runner.dedup().version;
                return Loaded {
                    machine,
                    last: last.map_err(|why| unusable(why.0)),
                    bytes: 0,
                    version,
                    damaged,
                };
            }
        }
    }

    for state in states.iter().rev() {
        // The machine may keep what it has read so far, so it must not see a damaged state.
        match check(state) {
            Ok(0) => {} // A marker.
            Ok(bytes) => {
                let restored = restore(&mut machine, state);
                let version = restored.as_ref().map_or(0, |version| *version);
                let last = restored.map(|_| state.last()).map_err(|why| why.0);
                return Loaded { machine, last, bytes, version, damaged };
            }
            Err(error) => {
                tracing::error!(%error, "a snapshot is damaged; trying an older one");
                why = format!("{error}: {REJOIN}");
                damaged.push(state.last());
            }
        }
    }

    let last = if log_start == LogId::ZERO && has_first_state { Ok(log_start) } else { Err(why) };
    Loaded { machine, last, bytes: 0, version: 0, damaged }
}

/// Checks the CRCs of a state. Returns the length of its content in bytes.
fn check(state: &StoredState) -> Result<u64, StateError> {
    let mut reader = state.open()?;
    let mut bytes = 0;
    while let Some(chunk) = reader.next_chunk()? {
        bytes += chunk.len() as u64;
    }
    Ok(bytes)
}

/// Returns [`Loaded::version`].
fn restore(into: &mut Loadable, state: &StoredState) -> Result<u32, CannotApply> {
    let unreadable = |error: io::Error| CannotApply(error.to_string());
    let (dedup, mut reader) = open(state).map_err(unreadable)?;

    if let Some(runner) = &mut into.runner {
        let mut header = Vec::new();
        reader.by_ref().take(HEADER_BYTES as u64).read_to_end(&mut header).map_err(unreadable)?;
        runner.restore(state.last(), dedup, &mut header.as_slice().chain(reader))?;
        return Ok(if runner.is_on_disk() {
            runner.dedup().version
        } else {
            Stored::open(&header).version()
        });
    }

    into.dedup = dedup;
    catch_panic(|| into.machine.restore(&mut reader)).map(|()| 0)
}

/// What a state machine has written into a state.
pub(crate) fn read_state(state: &StoredState) -> io::Result<Vec<u8>> {
    let (_, mut reader) = open(state)?;
    let mut bytes = Vec::new();
    reader.read_to_end(&mut bytes)?;
    Ok(bytes)
}

/// Opens a state file. Returns the stored responses, and a reader for the machine's own data.
fn open(state: &StoredState) -> io::Result<(Dedup, StateReader)> {
    let mut reader = state.open().map_err(io::Error::other)?;

    let mut len = [0; 8];
    reader.read_exact(&mut len)?;

    let mut bytes = Vec::new();
    reader.by_ref().take(u64::from_le_bytes(len)).read_to_end(&mut bytes)?;
    Ok((Dedup::decode(&bytes).map_err(io::Error::other)?, reader))
}
