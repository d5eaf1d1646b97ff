//! Compares the types of two nodes. One with an empty directory has no schema file to compare its own with.

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::shape::Shape;
use super::trace::trace;

/// The types of a typed machine, for [`Worker::types`](crate::sans_io::Worker::types).
#[derive(Clone, Copy, Debug)]
pub struct Types {
    version: u32,
    command: fn() -> Shape,
    state: Option<fn() -> Shape>,
    /// Whether the program reads a command. For one of an older version, that runs its upgrade function.
    pub(crate) reads: fn(&[u8]) -> bool,
}

/// What a leader tells a replica that joins it, in postcard.
#[derive(Serialize, Deserialize)]
struct Described {
    version: u32,
    command: Shape,
    state: Option<Shape>,
}

impl Types {
    /// For the command type `C`. `reads` says whether the program can decode a command.
    pub fn new<C: DeserializeOwned>(version: u32, reads: fn(&[u8]) -> bool) -> Self {
        Self { version, command: trace::<C>, state: None, reads }
    }

    pub(crate) fn with_state<S: DeserializeOwned>(self) -> Self {
        Self { state: Some(trace::<S>), ..self }
    }

    pub(crate) fn describe(&self) -> Vec<u8> {
        let state = self.state.map(|trace| trace());
        let described = Described { version: self.version, command: (self.command)(), state };
        postcard::to_allocvec(&described).expect("these types encode")
    }

    /// Whether the command type is an enum, so that the first byte of a command tells its kind.
    #[cfg(feature = "testing")]
    pub(crate) fn has_variants(&self) -> bool {
        let shape = (self.command)();
        matches!(shape.types.get(shape.root), Some(super::shape::Kind::Enum(_)))
    }

    /// Makes sure that this program does not misread the commands and states of the one that has [described](Self::describe)
    /// its types. Values of another version are converted or refused when they come.
    pub(crate) fn check(&self, described: &[u8]) -> Result<(), String> {
        self.check_state(described)?;
        let Some(theirs) = self.of_this_version(described) else { return Ok(()) };
        (self.command)().reads(&theirs.command).map(drop).map_err(|how| format!("in the command type, {how}"))
    }

    /// The same for states alone.
    pub(crate) fn check_state(&self, described: &[u8]) -> Result<(), String> {
        let theirs = self.of_this_version(described).and_then(|theirs| theirs.state);
        let Some((own, theirs)) = self.state.zip(theirs) else { return Ok(()) };
        own().reads(&theirs).map(drop).map_err(|how| format!("in the state type, {how}"))
    }

    fn of_this_version(&self, described: &[u8]) -> Option<Described> {
        postcard::from_bytes(described).ok().filter(|theirs: &Described| theirs.version == self.version)
    }
}
