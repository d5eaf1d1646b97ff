//! Kafka's wire format: a client's bytes become requests, and responses become bytes.
//!
//! A request meets these modules in this order:
//!
//! - `frame` cuts the client's bytes into requests.
//! - `header` reads which `Api` a request is for, and in which version.
//! - `guard` walks over the body and checks its counts; `shape` describes the body to it.
//! - `codec` decodes the body, and later encodes the response. `errors` tells whether that reports an error.
//! - `extended` and `topic_ids` add the versions that the generated codecs lack.
//! - `reply` holds the encoded response until it is sent.
//!
//! `cursor` reads single numbers and strings for all of them.

mod api;
mod codec;
mod cursor;
mod errors;
mod extended;
mod frame;
mod guard;
mod header;
mod reply;
mod shape;
mod topic_ids;

pub(crate) use api::Api;
pub(crate) use codec::{CheckedBody, EncodeError, encode, encode_as, text};
pub(crate) use cursor::{Cursor, Layout, Malformed};
pub(crate) use errors::ResponseBody;
pub(crate) use extended::Extended;
pub(crate) use frame::{FrameError, FrameMemory, FrameReader, Skipped};
pub(crate) use guard::ELEMENTS_MAX;
pub(crate) use header::{HeaderError, Request, RequestMemory};
pub(crate) use reply::{ClosedAfter, Reply, ReplyWriter};
pub(crate) use shape::{Field, Shape};
pub(crate) use topic_ids::{TopicIds, TopicIdsRequest, WithTopicIds};
