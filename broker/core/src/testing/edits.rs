//! Edits of valid bytes. Fuzz targets begin with those, because random bytes alone are refused early.

use proptest::collection::vec;
use proptest::prelude::*;

/// Applies edits, and returns the input after them. An edit is two bytes for the place, one for the number of bytes to
/// replace, one for the number of new bytes, and these. The input ends after the first edit that replaces 255 bytes.
pub fn edited<'a>(bytes: &mut Vec<u8>, mut edits: &'a [u8]) -> &'a [u8] {
    while let Some(([high, low, old, new], rest)) = edits.split_first_chunk() {
        if *old == 255 {
            return rest;
        }
        let at = usize::from(u16::from_be_bytes([*high, *low])) % (bytes.len() + 1);
        let (new, rest) = rest.split_at(rest.len().min(usize::from(*new)));
        let end = bytes.len().min(at + usize::from(*old));
        bytes.splice(at..end, new.iter().copied());
        edits = rest;
    }
    &[]
}

/// Up to three small edits.
pub fn edits() -> impl Strategy<Value = Vec<u8>> {
    let edit = (any::<u16>(), 0..6_u8, vec(any::<u8>(), 0..6))
        .prop_map(|(at, old, new)| [&at.to_be_bytes()[..], &[old, new.len() as u8], &new].concat());
    vec(edit, 0..4).prop_map(|edits| edits.concat())
}

/// Up to five steps, each a selector byte and its edits.
pub fn steps() -> impl Strategy<Value = Vec<u8>> {
    let step =
        (any::<u8>(), edits()).prop_map(|(which, edits)| [&[which], &edits[..], &[0, 0, 255, 0]].concat());
    vec(step, 0..6).prop_map(|steps| steps.concat())
}
