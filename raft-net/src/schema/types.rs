//! Compares the types of two nodes. One with an empty directory has no schema file to compare its own with.

use bytes::Bytes;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::first_state::FirstState;
use super::shape::Shape;
use super::trace::trace;
use crate::versions::Stored;

/// The types of a typed machine, for [`Worker::types`](crate::sans_io::Worker::types).
#[derive(Clone, Copy, Debug)]
pub struct Types {
    version: u32,
    command: fn() -> Shape,
    state: Option<fn() -> Shape>,
    answer: Option<fn() -> Shape>,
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

/// What a leader adds to [`Described`].
#[derive(Default, Serialize, Deserialize)]
struct Additions {
    answer: Option<Shape>,
    first_state: Option<FirstState>,
}

impl Additions {
    fn of(described: &[u8]) -> Self {
        postcard::from_bytes::<(Described, Self)>(described)
            .map(|(_, additions)| additions)
            .unwrap_or_default()
    }
}

/// Lets a caller read the answers of a leader with another version, whose answer type it reads all the same.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Relabel {
    leader: u32,
    caller: u32,
}

impl Relabel {
    pub(crate) fn apply(self, answer: Bytes) -> Bytes {
        let stored = Stored::open(&answer);
        if stored.version() == self.leader { stored.with_version(self.caller) } else { answer }
    }
}

impl Types {
    /// For the command type `C`. `reads` says whether the program can decode a command.
    pub fn new<C: DeserializeOwned>(version: u32, reads: fn(&[u8]) -> bool) -> Self {
        Self { version, command: trace::<C>, state: None, answer: None, reads }
    }

    pub(crate) fn with_state<S: DeserializeOwned>(self) -> Self {
        Self { state: Some(trace::<S>), ..self }
    }

    pub(crate) fn with_answer<A: DeserializeOwned>(self) -> Self {
        Self { answer: Some(trace::<A>), ..self }
    }

    /// What a leader tells a replica that joins it, or a remote caller.
    pub(crate) fn describe_as_leader(&self, first_state: Option<FirstState>) -> Vec<u8> {
        let additions = Additions { answer: self.answer.map(|trace| trace()), first_state };
        // A caller of the previous release sends no query without this flag.
        let answers_queries = true;
        postcard::to_extend(&(additions, answers_queries), self.describe()).expect("these types encode")
    }

    /// The first state of the leader that has described its types.
    pub(crate) fn first_state_of(described: &[u8]) -> Option<FirstState> {
        Additions::of(described).first_state
    }

    /// Makes sure that a leader does not misread the commands of this program, and that this program reads its answers. Commands
    /// of another version are converted or refused when they come.
    ///
    /// A program that calls its own node with the types of another version is no rolling upgrade, so its command is sent even if the
    /// answer will be unreadable.
    pub(crate) fn check_as_caller(
        &self,
        described: &[u8],
        is_own_node: bool,
    ) -> Result<Option<Relabel>, String> {
        // A machine without types describes nothing.
        let Ok(leader) = postcard::from_bytes::<Described>(described) else { return Ok(None) };
        let is_same_version = leader.version == self.version;
        if is_same_version {
            let fit = leader.command.reads(&(self.command)());
            fit.map_err(|how| format!("the leader would misread the command type: {how}"))?;
        }

        let Some((own, theirs)) = self.answer.zip(Additions::of(described).answer) else { return Ok(None) };
        match own().reads(&theirs) {
            Ok(_) => {
                Ok((!is_same_version).then_some(Relabel { leader: leader.version, caller: self.version }))
            }
            Err(_) if is_own_node && !is_same_version => Ok(None),
            Err(how) => Err(format!("this program would misread the answer type: {how}")),
        }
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_description_ends_with_the_flag_for_queries() {
        let described = Types::new::<u64>(0, |_| true).with_answer::<u64>().describe_as_leader(None);
        let (_, additions, flag): (Described, Additions, bool) = postcard::from_bytes(&described).unwrap();

        assert!(flag);
        assert_eq!(additions.answer, Some(trace::<u64>()));
    }
}
