//! Writes JSON piece by piece. For a job, that takes a fraction of serde's time, which checks each name for escapes.

use std::io::{self, Write};

use serde::Serialize;

/// JSON that is being written. Beyond its limit, it only counts the bytes.
pub(crate) struct JsonText {
    bytes: Vec<u8>,
    length: usize,
    limit: usize,
}

impl JsonText {
    /// Allocates `limit` bytes.
    pub(crate) fn within(limit: usize) -> Self {
        Self { bytes: Vec::with_capacity(limit), length: 0, limit }
    }

    /// The length of all that was written.
    pub(crate) fn length(&self) -> usize {
        self.length
    }

    /// How many bytes the complete text holds.
    pub(crate) fn memory(&self) -> usize {
        self.length.max(self.limit)
    }

    /// `None` if the text has exceeded its limit.
    pub(crate) fn into_bytes(self) -> Option<Vec<u8>> {
        (self.length <= self.limit).then_some(self.bytes)
    }

    /// Appends text that needs no escapes at this place.
    #[inline]
    pub(crate) fn raw(&mut self, text: impl AsRef<[u8]>) -> &mut Self {
        let text = text.as_ref();
        self.length += text.len();
        if self.length <= self.limit {
            self.bytes.extend_from_slice(text);
        }
        self
    }

    pub(crate) fn number(&mut self, number: impl itoa::Integer) -> &mut Self {
        self.raw(itoa::Buffer::new().format(number))
    }

    pub(crate) fn string(&mut self, text: &str) -> &mut Self {
        // Unlike `any`, `fold` checks many bytes with one instruction.
        let is_special = |byte: u8| (byte < b' ') | (byte == b'"') | (byte == b'\\');
        if text.bytes().fold(false, |found, byte| found | is_special(byte)) {
            self.value(&text)
        } else {
            self.raw("\"").raw(text).raw("\"")
        }
    }

    /// Appends a value in which all keys of maps are strings.
    pub(crate) fn value(&mut self, value: &impl Serialize) -> &mut Self {
        serde_json::to_writer(&mut *self, value).expect("all keys are strings, and no write fails");
        self
    }

    /// Appends the items with commas between them.
    pub(crate) fn each<T>(
        &mut self,
        items: impl IntoIterator<Item = T>,
        mut write: impl FnMut(&mut Self, T),
    ) -> &mut Self {
        for (index, item) in items.into_iter().enumerate() {
            if index > 0 {
                self.raw(",");
            }
            write(self, item);
        }
        self
    }
}

impl Write for JsonText {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.raw(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_character_is_written_as_serde_writes_it_and_counted_beyond_the_limit() {
        for character in ('\0'..='\u{100}').chain(['\u{2028}', '\u{1f980}']) {
            let text = format!("{}{character}", "a".repeat(40));
            let expected = serde_json::to_vec(&text).expect("JSON");

            for limit in [expected.len(), expected.len() - 1] {
                let mut json = JsonText::within(limit);
                json.string(&text);
                assert_eq!(json.length(), expected.len());
                assert_eq!(json.into_bytes(), (limit == expected.len()).then(|| expected.clone()));
            }
        }
    }
}
