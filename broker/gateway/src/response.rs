//! The response to a read. Its length is measured before it is built, so that its memory can be reserved first.

use std::io::{self, Write};

use axum::body::Bytes;
use axum::http::StatusCode;
use manager_metadata::TopicId;
use serde::Serialize;

use crate::ack;
use crate::error::HttpError;
use crate::json_text::JsonText;
use crate::message::Message;
use crate::permits::Permit;

/// Messages, and the `ack` that confirms them.
#[derive(Serialize)]
pub(crate) struct Page {
    messages: Vec<Message>,
    ack: String,
}

impl Page {
    /// A page with the first messages, and its length in bytes. It is longer than `limit` only if it has a single message.
    pub(crate) fn within(
        mut messages: Vec<Message>,
        topic: TopicId,
        limit: usize,
    ) -> Result<(Self, usize), HttpError> {
        loop {
            let page = Self { ack: ack::after(&messages, topic), messages };
            let length = length(&page)?;
            if length <= limit || page.messages.len() <= 1 {
                return Ok((page, length));
            }
            messages = page.messages;
            messages.truncate(messages.len() / 2);
        }
    }

    pub(crate) fn first(&self) -> Option<&Message> {
        self.messages.first()
    }
}

fn write(page: &impl Serialize, to: &mut impl Write) -> Result<(), HttpError> {
    let written =
        serde_json::to_writer(&mut *to, page).map_err(io::Error::from).and_then(|()| to.write_all(b"\n"));
    written.map_err(|why| HttpError::new(StatusCode::INTERNAL_SERVER_ERROR, why))
}

/// The length of a page's body, in bytes.
fn length(page: &impl Serialize) -> Result<usize, HttpError> {
    let mut counted = JsonText::within(0);
    write(page, &mut counted)?;
    Ok(counted.length())
}

/// Builds the body of a page with this `length`. The permit ends when the client has read it, or is gone.
pub(crate) fn body(page: &impl Serialize, length: usize, permit: Option<Permit>) -> Result<Bytes, HttpError> {
    let mut json = Vec::with_capacity(length);
    write(page, &mut json)?;
    Ok(holding(json, permit))
}

/// A body that keeps its permit until it is dropped.
pub(crate) fn holding(json: Vec<u8>, permit: Option<Permit>) -> Bytes {
    Bytes::from_owner(Unsent { json, _permit: permit })
}

struct Unsent {
    json: Vec<u8>,
    _permit: Option<Permit>,
}

impl AsRef<[u8]> for Unsent {
    fn as_ref(&self) -> &[u8] {
        &self.json
    }
}

#[cfg(test)]
mod tests {
    use broker_core::record::{Content, Offset};

    use super::*;

    #[test]
    fn a_page_is_cut_to_its_limit_and_confirms_only_what_it_has() {
        let message = |offset| {
            let value = Some(vec![0; 1000].into());
            let content = Content {
                offset: Offset::new(offset),
                timestamp_ms: 0,
                key: None,
                value,
                headers: Bytes::new(),
            };
            Message { partition: 0, content }
        };
        for (limit, count) in [(100_000, 8), (30_000, 4), (10, 1)] {
            let (page, length) =
                Page::within((0..8).map(message).collect(), TopicId::random(), limit).unwrap();
            assert!(page.messages.len() == count && page.ack.starts_with(&format!("0:{count}@")), "{limit}");
            assert_eq!(body(&page, length, None).unwrap().len(), length);
        }
    }
}
