//! Reads the ids of a named batch. Snapshots contain the hashes, so never change their functions.

use std::collections::HashSet;
use std::hash::Hasher;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use siphasher::sip::SipHasher13;
use siphasher::sip128::SipHasher24;

use super::{NAMED_RECORDS_MAX, id_of, is_named};
use crate::record::{Batches, Compression, Content, Offset, contents};

/// Stands for an id. A collision would lose a job, so it has 128 bits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(crate) struct IdHash([u8; 16]);

/// The id of one record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Claim {
    pub(crate) id: IdHash,
    /// A hash of the key and the value.
    pub(crate) content: [u8; 8],
    pub(crate) offset: Offset,
}

/// The ids of a named batch, in the order of its records.
#[derive(Clone, Debug)]
pub struct Claims(pub(crate) Vec<Claim>);

impl Claims {
    /// `None` unless the bytes are a named batch whose records have valid and different ids.
    pub fn of(bytes: &Bytes) -> Option<Self> {
        if !is_named(bytes) {
            return None;
        }
        let batch = Batches::new(bytes.clone()).next()?.ok()?;
        let header = batch.header();
        if header.compression() != Ok(Compression::None) || header.record_count > NAMED_RECORDS_MAX as i32 {
            return None;
        }

        let records = contents(&batch, 0).ok()?;
        let claims = records.map(|record| Claim::of(&record.ok()?)).collect::<Option<Vec<_>>>()?;
        let ids: HashSet<_> = claims.iter().map(|claim| claim.id).collect();
        (ids.len() == claims.len()).then_some(Self(claims))
    }
}

impl Claim {
    fn of(record: &Content) -> Option<Self> {
        let id = IdHash(SipHasher24::new().hash(id_of(record)?.as_bytes()).as_bytes());

        let mut content = SipHasher13::new();
        for field in [&record.key, &record.value] {
            content.write(&field.as_ref().map_or(u64::MAX, |bytes| bytes.len() as u64).to_be_bytes());
            content.write(field.as_deref().unwrap_or_default());
        }
        Some(Self { id, content: content.finish().to_be_bytes(), offset: record.offset })
    }
}
