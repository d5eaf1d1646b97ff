//! Why the types of a program do not fit its data directory.

use std::path::PathBuf;

use raft_core::GroupId;

/// The types of a state machine cannot read what a group has stored. Nothing on disk was changed. See
/// [versions](crate::StateMachine#versions).
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum SchemaError {
    /// A type has changed, and its version has not.
    #[error(
        "the type `{name}` has changed since group {group} stored it, and would be misread: {difference}. Undo the change, \
         or raise VERSION and convert the old type in an upgrade function"
    )]
    Changed {
        /// The group.
        group: GroupId,
        /// The name of the command or state type.
        name: &'static str,
        /// Where the type differs, and how.
        difference: String,
    },
    /// A stored command or snapshot has a version or a variant that this program does not read.
    #[error("group {group} has stored a {kind} that this program cannot read: {why}")]
    Unreadable {
        /// The group.
        group: GroupId,
        /// "command" or "snapshot".
        kind: &'static str,
        /// The cause, with the name of the type.
        why: String,
    },
    /// The file with the recorded types cannot be read or written.
    #[error("cannot use {}: {why}. If the file is damaged, remove it: the node records its types again", .path.display())]
    File {
        /// The file.
        path: PathBuf,
        /// The cause.
        why: String,
    },
}
