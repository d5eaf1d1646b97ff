//! Small JSON files that a node keeps in its data directory, beside the log. All of it blocks on the disk.

use std::io;
use std::path::Path;
use std::sync::Arc;

use raft_wal::{DiskRequest, Fs};
use serde::Serialize;
use serde::de::DeserializeOwned;

/// The longest file that is read.
const MAX_BYTES: u64 = 16 << 20;
const BOM: &[u8] = b"\xef\xbb\xbf";

/// The content of a file. `None` if there is no such file.
pub(crate) fn read<T: DeserializeOwned>(fs: &dyn Fs, path: &Path) -> io::Result<Option<T>> {
    let len = match fs.len(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        len => len?.min(MAX_BYTES),
    };
    let bytes = fs.read_at(path, 0, len as usize)?;
    Ok(Some(serde_json::from_slice(bytes.strip_prefix(BOM).unwrap_or(&bytes))?))
}

/// Replaces a file, atomically and durably.
pub(crate) fn replace(fs: &dyn Fs, path: &Path, content: &impl Serialize) -> io::Result<()> {
    let (new, data): (Arc<Path>, _) = (path.with_extension("new").into(), serde_json::to_vec(content)?);
    let requests = [
        DiskRequest::RemoveFile { path: new.clone() },
        DiskRequest::Create { path: new.clone() },
        DiskRequest::Write { path: new.clone(), offset: 0, data: vec![data.into()] },
        DiskRequest::SyncData { path: new.clone() },
        DiskRequest::Rename { from: new, to: path.into() },
        DiskRequest::SyncDir { path: path.parent().unwrap_or(path).into() },
    ];
    requests.iter().try_for_each(|request| fs.execute(request))
}
