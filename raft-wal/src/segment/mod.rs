//! The segment files that hold the entries of a group: their frames, and how they are written, indexed and read.
//! `docs/internals/formats/segment.md` describes the bytes.

pub(crate) mod buffers;
mod collected;
pub mod frame;
pub(crate) mod index;
pub(crate) mod locate;
pub(crate) mod membership;
pub(crate) mod packed;
pub(crate) mod part;
pub(crate) mod places;
pub(crate) mod reader;
pub(crate) mod salvage;
pub(crate) mod scan;
mod small_frames;
pub(crate) mod span;
pub(crate) mod tail;
pub(crate) mod window;
pub(crate) mod writer;
