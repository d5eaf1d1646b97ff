//! Reads whole files as records, for `produce --file`.

use std::fs::File;
use std::io::{self, Read};
use std::path::{Path, PathBuf};

use broker_core::record::MAX_BATCH_BYTES;
use bytes::Bytes;

use super::failure::Failure;
use super::lines::LineError;

fn is_stdin(path: &Path) -> bool {
    path == Path::new("-")
}

/// Finds a mistyped name before any file is sent.
pub(super) fn check(paths: &[PathBuf]) -> Result<(), Failure> {
    if paths.iter().filter(|path| is_stdin(path)).count() > 1 {
        return Err(Failure::new("standard input can be read only once, but `--file -` is repeated"));
    }

    for path in paths.iter().filter(|path| !is_stdin(path)) {
        let unreadable = |why: io::Error| Failure::new(format!("cannot read file {path:?}: {why}"));
        if path.metadata().map_err(unreadable)?.is_dir() {
            return Err(unreadable(io::ErrorKind::IsADirectory.into()));
        }
    }
    Ok(())
}

pub(super) fn read(path: &Path) -> Result<Bytes, LineError> {
    let limit = MAX_BATCH_BYTES as u64 + 1;
    let mut content = Vec::new();
    let read = if is_stdin(path) {
        io::stdin().take(limit).read_to_end(&mut content)
    } else {
        File::open(path).and_then(|file| file.take(limit).read_to_end(&mut content))
    };

    let length = read.map_err(|why| LineError::Invalid(why.to_string()))?;
    if length > MAX_BATCH_BYTES { Err(LineError::TooLong) } else { Ok(content.into()) }
}
