//! A store in memory, and the entry point of the fuzz target.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

use async_trait::async_trait;
use broker_core::link::{CheckedCopy, LinkState};
use broker_core::partition::{ObjectId, ObjectName, RemoteRead, TimelineId};
use broker_core::record::{LeaderEpoch, Offset};
use broker_core::service::ReadLimit;
use bytes::Bytes;
use futures_util::FutureExt;
use parking_lot::{Mutex, MutexGuard};
use raft_core::GroupId;

use crate::folder::ClusterFolder;
use crate::restore::{Extent, Replay};
use crate::store::{Listed, Store, StoreError};

/// Never waits, and never fails.
#[derive(Debug, Default)]
pub struct MemoryStore(Mutex<BTreeMap<String, Bytes>>);

impl MemoryStore {
    /// Its objects by key.
    pub fn objects(&self) -> MutexGuard<'_, BTreeMap<String, Bytes>> {
        self.0.lock()
    }

    /// The folder of a cluster in it.
    pub fn folder(self: &Arc<Self>) -> ClusterFolder {
        ClusterFolder::new(self.clone(), "0".repeat(32))
    }
}

#[async_trait]
impl Store for MemoryStore {
    async fn put(&self, key: &str, parts: Vec<Bytes>) -> Result<(), StoreError> {
        self.objects().insert(key.to_owned(), parts.concat().into());
        Ok(())
    }

    async fn get(&self, key: &str, range: Range<u64>) -> Result<Bytes, StoreError> {
        let object = self.objects().get(key).cloned().ok_or(StoreError::Absent)?;
        let [from, to] = [range.start, range.end].map(|at| object.len().min(at as usize));
        Ok(object.slice(from..to))
    }

    async fn list(&self, folder: &str) -> Result<Vec<Listed>, StoreError> {
        let (objects, mut seen) = (self.objects(), BTreeSet::new());
        let within = objects
            .range(folder.to_owned()..)
            .map_while(|(key, it)| Some((key.strip_prefix(folder)?, it.len())));
        let named = within.filter_map(|(key, bytes)| Some((key.split_inclusive('/').next()?, bytes as u64)));
        Ok(named
            .filter(|(name, _)| seen.insert(*name))
            .map(|(name, bytes)| Listed { name: name.to_owned(), bytes, is_archived: false })
            .collect())
    }

    async fn delete(&self, key: &str) -> Result<(), StoreError> {
        self.objects().remove(key);
        Ok(())
    }
}

/// The result of work on a [`MemoryStore`].
///
/// # Panics
/// If it waits for anything else.
pub fn at_once<T>(work: impl Future<Output = T>) -> T {
    work.now_or_never().expect("a store in memory never waits")
}

/// The object of format 1 that all later versions must read, and its group and name.
pub fn fixture() -> (Vec<u8>, GroupId, ObjectName) {
    let hex: Vec<u8> = include_str!("tests/object-1.hex").bytes().filter(u8::is_ascii_hexdigit).collect();
    let byte = |pair: &[u8]| u8::from_str_radix(std::str::from_utf8(pair).ok()?, 16).ok();
    let id = ObjectId { epoch: LeaderEpoch::from_wire(1).unwrap_or_default(), counter: 1 };
    (
        hex.chunks(2).filter_map(byte).collect(),
        GroupId::new(7, 1),
        ObjectName { id, from: Offset::ZERO, to: Offset::new(4), timeline: TimelineId::FIRST },
    )
}

/// Reads bytes in the place of the [`fixture`], as a consumer and as a restore. It first repairs the CRC of the index, and those of
/// the chunks, so that the fuzzer gets past them.
///
/// # Panics
/// If the restore makes a step that does not continue the copy.
pub fn fuzz_object(mut bytes: Vec<u8>) {
    let ((_, group, name), store) = (fixture(), Arc::new(MemoryStore::default()));
    let length = bytes.get(5..9).and_then(|it| Some(u32::from_be_bytes(it.try_into().ok()?) as usize));
    if let Some(crc) = length.and_then(|length| bytes.get(13..13 + length)).map(crc32c::crc32c) {
        bytes[9..13].copy_from_slice(&crc.to_be_bytes());
    }
    if let Ok(mut index) = crate::object::Index::decode(&bytes, "") {
        let chunks = bytes.split_off(index.head_bytes as usize);
        let mut rest = &chunks[..];
        for entry in &mut index.chunks {
            entry.crc =
                crc32c::crc32c(rest.split_off(..rest.len().min(entry.bytes as usize)).unwrap_or_default());
        }
        bytes = [&index.encode()[..], &chunks].concat();
    }
    let folder = store.folder();
    store.objects().insert(folder.object(group, name), bytes.into());
    for from in (0..4).map(Offset::new) {
        let read = RemoteRead { from, object: name, next: None };
        let _ = at_once(folder.chunk(group, read)).map(|chunk| read.take(chunk, ReadLimit::AtMost(100)));
    }
    let (mut replay, mut end) =
        (Replay::new(folder, group, Extent::default(), LinkState::default()), Offset::ZERO);
    while let Ok(Some((step, bytes))) = at_once(replay.next()) {
        assert_eq!(std::mem::replace(&mut end, step.to), step.from);
        let _ = CheckedCopy::parse(bytes);
    }
}
