//! The state files that a process with a mutant writes.

use bytes::Bytes;

/// Empties the table of answers in a chunk of a state file, and corrects the CRC. `None` if the chunk has no such table.
pub(super) fn without_answers(chunk: &[Bytes]) -> Option<Vec<Bytes>> {
    let [header, content] = chunk else { return None };
    // The first chunk of content has the table, with its length before it.
    if header.get(4..) != Some(&crc(content)) {
        return None;
    }
    let mut forged = content.to_vec();
    let (len, rest) = forged.split_first_chunk_mut()?;
    rest.get_mut(..u64::from_le_bytes(*len) as usize)?.fill(0);
    let header = [&header[..4], &crc(&forged)].concat();
    Some(vec![header.into(), forged.into()])
}

/// The CRC of the first chunk of content.
fn crc(content: &[u8]) -> [u8; 4] {
    crc32fast::hash(&[&1_u64.to_le_bytes(), content].concat()).to_le_bytes()
}
