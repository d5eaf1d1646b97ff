//! The standard input of a command. It is complete before the command starts, so a dying worker cannot truncate it.

use std::fs::File;
use std::io::{self, Seek, Write};
use std::process::Stdio;

/// A filled pipe, or a file without a name if the job does not fit into a pipe.
pub(super) fn containing(job: &[u8]) -> io::Result<Stdio> {
    let (reader, mut writer) = io::pipe()?;
    rustix::io::ioctl_fionbio(&writer, true)?;
    if writer.write_all(job).is_ok() {
        return Ok(reader.into());
    }

    let mut file = unnamed_file()?;
    file.write_all(job)?;
    file.rewind()?;
    Ok(file.into())
}

fn unnamed_file() -> io::Result<File> {
    // A container may have no writable directory.
    #[cfg(target_os = "linux")]
    if let Ok(memory) = rustix::fs::memfd_create("job", rustix::fs::MemfdFlags::CLOEXEC) {
        return Ok(memory.into());
    }
    tempfile::tempfile()
}
