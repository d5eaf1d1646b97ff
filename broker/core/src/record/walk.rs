//! Reads the records in an uncompressed batch: their offsets, timestamps, keys and values.

use bytes::BufMut;

/// A record's offset and timestamp.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Record {
    /// Its offset, relative to the batch's base offset.
    pub(crate) offset_delta: i32,
    /// Its timestamp, relative to the batch's base timestamp, in milliseconds.
    pub(crate) timestamp_delta: i64,
    /// Kafka uses none of these bits.
    pub(crate) attributes: u8,
}

/// A valid record.
pub(super) struct WholeRecord<'a> {
    pub(super) head: Record,
    pub(super) key: Option<&'a [u8]>,
    pub(super) value: Option<&'a [u8]>,
    /// Still encoded, for [`take_header`].
    pub(super) headers: &'a [u8],
    /// Its key, value and headers, still encoded.
    pub(super) content: &'a [u8],
}

/// Takes the name and the value of a header.
pub(super) fn take_header<'a>(body: &mut &'a [u8]) -> Option<(&'a [u8], Option<&'a [u8]>)> {
    Some((take_bytes(body)??, take_bytes(body)?))
}

fn take_head(body: &mut &[u8]) -> Option<Record> {
    let (&attributes, after) = body.split_first()?;
    *body = after;
    let timestamp_delta = varlong(body)?;
    let offset_delta = varint(body)?;
    Some(Record { offset_delta, timestamp_delta, attributes })
}

/// Takes a key or a value. The outer `None` means that it is invalid, the inner one that the record has none.
fn take_bytes<'a>(body: &mut &'a [u8]) -> Option<Option<&'a [u8]>> {
    let length = match varint(body)? {
        -1 => return Some(None),
        length => usize::try_from(length).ok()?,
    };
    let (found, after) = body.split_at_checked(length)?;
    *body = after;
    Some(Some(found))
}

/// Reads the records after a batch's header, one by one.
pub(crate) struct Records<'a> {
    rest: &'a [u8],
}

impl<'a> Records<'a> {
    /// Starts at the first record.
    pub(crate) fn new(records: &'a [u8]) -> Self {
        Self { rest: records }
    }

    /// The bytes after the last record that was read.
    pub(super) fn rest(&self) -> &'a [u8] {
        self.rest
    }

    /// Takes the next record if all of it is valid: its key, its value and its headers.
    pub(super) fn next_whole(&mut self) -> Option<WholeRecord<'a>> {
        let mut body = self.body()?;
        let head = take_head(&mut body)?;
        let content = body;
        let (key, value) = (take_bytes(&mut body)?, take_bytes(&mut body)?);
        let count = u32::try_from(varint(&mut body)?).ok()?;
        let headers = body;
        for _ in 0..count {
            take_header(&mut body)?;
        }
        body.is_empty().then_some(WholeRecord { head, key, value, headers, content })
    }

    /// Takes the next record, and reads only its beginning.
    pub(super) fn next_head(&mut self) -> Option<Record> {
        take_head(&mut self.body()?)
    }

    /// Takes the next record, without its length.
    fn body(&mut self) -> Option<&'a [u8]> {
        let length = usize::try_from(varint(&mut self.rest)?).ok()?;
        let (body, after) = self.rest.split_at_checked(length)?;
        self.rest = after;
        Some(body)
    }
}

/// Rewrites valid records with the offset deltas 0, 1, 2 and so on.
pub(super) fn renumbered(records: &[u8]) -> Vec<u8> {
    let (mut walk, mut out, mut delta) =
        (Records::new(records), Vec::with_capacity(records.len()), Vec::new());
    for position in 0.. {
        let Some(body) = walk.body() else { break };
        let mut rest = body.get(1..).unwrap_or_default();
        varlong(&mut rest);
        let before = &body[..body.len() - rest.len()];
        varlong(&mut rest);
        delta.clear();
        put_varint(&mut delta, position);
        put_varint(&mut out, (before.len() + delta.len() + rest.len()) as i64);
        [before, &delta, rest].into_iter().for_each(|part| out.extend_from_slice(part));
    }
    out
}

const fn zigzag(number: i64) -> u64 {
    ((number << 1) ^ (number >> 63)) as u64
}

/// How many bytes [`put_varint`] writes.
pub(super) const fn varint_bytes(number: i64) -> usize {
    (64 - (zigzag(number) | 1).leading_zeros() as usize).div_ceil(7)
}

/// Writes a zigzag number.
pub(super) fn put_varint(out: &mut impl BufMut, number: i64) {
    let mut raw = zigzag(number);
    while raw >= 0x80 {
        out.put_u8(raw as u8 | 0x80);
        raw >>= 7;
    }
    out.put_u8(raw as u8);
}

/// Reads a zigzag number of up to five bytes. `None` if there is no valid one.
fn varint(bytes: &mut &[u8]) -> Option<i32> {
    let raw = u32::try_from(unsigned(bytes, 5)?).ok()?;
    Some((raw >> 1) as i32 ^ -((raw & 1) as i32))
}

/// Reads a zigzag number of up to ten bytes. `None` if there is no valid one.
pub(super) fn varlong(bytes: &mut &[u8]) -> Option<i64> {
    let raw = unsigned(bytes, 10)?;
    Some((raw >> 1) as i64 ^ -((raw & 1) as i64))
}

/// Reads an unsigned number of variable length: seven bits in each byte, lowest first.
fn unsigned(bytes: &mut &[u8], longest: u32) -> Option<u64> {
    let mut number = 0u64;
    for position in 0..longest {
        let (&byte, after) = bytes.split_first()?;
        *bytes = after;
        let bits = u64::from(byte & 0x7f);
        if position == 9 && bits > 1 {
            return None;
        }
        number |= bits << (7 * position);
        if byte & 0x80 == 0 {
            return Some(number);
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::record::HEADER_BYTES;
    use crate::testing::sample::{self, Sample};

    #[test]
    fn offsets_and_timestamps_are_read_in_order() {
        let batch = sample::batch(&Sample { timestamps: vec![1000, 900, 70_000], ..Sample::default() });
        let mut walk = Records::new(&batch[HEADER_BYTES..]);
        let records: Vec<_> = std::iter::from_fn(|| Some(walk.next_whole()?.head)).collect();
        let found: Vec<_> = records.iter().map(|r| (r.offset_delta, r.timestamp_delta)).collect();
        assert_eq!(found, [(0, 0), (1, -100), (2, 69_000)]);
    }

    #[test]
    fn the_smallest_and_largest_numbers_are_read() {
        let longest = [0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0x01];
        assert_eq!(varlong(&mut &longest[..]), Some(i64::MIN));
        let too_long = [0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0x02];
        assert_eq!(varlong(&mut &too_long[..]), None);
        assert_eq!(varint(&mut &[0xff, 0xff, 0xff, 0xff, 0x0f][..]), Some(i32::MIN));
        assert_eq!(varint(&mut &[0xff, 0xff, 0xff, 0xff, 0x1f][..]), None);
        assert_eq!(varint(&mut &[0x80][..]), None);
    }

    proptest! {
        #[test]
        fn no_bytes_cause_a_panic(bytes in proptest::collection::vec(any::<u8>(), 0..300)) {
            renumbered(&bytes);
            Records::new(&bytes).next_whole();
        }
    }
}
