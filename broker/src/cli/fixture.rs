//! What `serve --ephemeral` and `dev --ephemeral` share: free ports, a temporary directory, and the end with the test.

use std::fs::{self, File, Permissions};
use std::io;
use std::net::{IpAddr, TcpListener, TcpStream};
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::Path;

use flotilla_ops::{note, output};
use tempfile::TempDir;

use super::Failure;

const DIRECTORY_PREFIX: &str = "flotilla-ephemeral-";

/// The process locks this file in its directory. An unlocked file shows that the process was killed.
const OWNER_FILE: &str = "owner";

/// Keeps a new node's files below 40 MiB, because the temporary directory may be in memory.
pub const JOURNAL_BYTES: u64 = 2 << 20;

/// Waits until the test that started this process has ended. However a process ends, the system closes its pipes.
pub async fn test_ended() {
    output::closed().await;
    note!(
        "Stopping, because standard output was closed. To outlive its reader, redirect the output to a file."
    );
}

/// A port that the kernel assigns to no other process, but on which this process can listen.
///
/// A node must know its ports before it starts. If a listener found a port and was then closed, a second node could
/// get the same port. An open connection keeps the port in use, and `SO_REUSEADDR` still allows a new listener.
#[derive(Debug)]
pub struct ReservedPort {
    /// The port.
    pub number: u16,
    _connection: [TcpStream; 2],
}

impl ReservedPort {
    /// Reserves a free port of this address.
    ///
    /// # Errors
    /// If no port is free, or the address is not one of this machine.
    pub fn new(ip: IpAddr) -> Result<Self, Failure> {
        Self::connect(ip).map_err(|why| Failure::new(format!("cannot find a free port on {ip}: {why}")))
    }

    fn connect(ip: IpAddr) -> io::Result<Self> {
        let listener = TcpListener::bind((ip, 0))?;
        let address = listener.local_addr()?;

        let client = TcpStream::connect(address)?;
        let (server, _) = listener.accept()?;

        Ok(Self { number: address.port(), _connection: [client, server] })
    }
}

/// A temporary directory, which other processes leave alone while this value exists.
#[derive(Debug)]
pub struct Directory {
    temporary: TempDir,
    _lock: File,
}

impl Directory {
    /// Also removes the directories that killed processes of the same user have left behind.
    ///
    /// # Errors
    /// If the system's temporary directory is not writable.
    pub fn create() -> Result<Self, Failure> {
        Self::create_in(&std::env::temp_dir()).map_err(|why| {
            Failure::new(format!("cannot create a temporary directory: {why}"))
                .hint("set TMPDIR to a writable directory")
        })
    }

    /// Where the directory is.
    pub fn path(&self) -> &Path {
        self.temporary.path()
    }

    /// Removes the directory, or prints a warning.
    pub fn remove(self) {
        if let Err(why) = self.temporary.close() {
            note!("Warning: cannot remove the temporary directory: {why}");
        }
    }

    fn create_in(parent: &Path) -> io::Result<Self> {
        let private = Permissions::from_mode(0o700);
        let temporary =
            tempfile::Builder::new().prefix(DIRECTORY_PREFIX).permissions(private).tempdir_in(parent)?;

        // The file gets its name only once it is locked, so that a starting node never looks like a killed node.
        let owner = tempfile::NamedTempFile::new_in(&temporary)?;
        owner.as_file().lock()?;
        let lock = owner.persist(temporary.path().join(OWNER_FILE))?;

        let user = lock.metadata()?.uid();
        for entry in fs::read_dir(parent).into_iter().flatten().flatten() {
            // Errors are expected: the directory's node may be running, or another node may remove the directory first.
            let _ = remove_if_abandoned(&entry, user);
        }

        Ok(Self { temporary, _lock: lock })
    }
}

fn remove_if_abandoned(entry: &fs::DirEntry, user: u32) -> io::Result<()> {
    if !entry.file_name().to_string_lossy().starts_with(DIRECTORY_PREFIX) || entry.metadata()?.uid() != user {
        return Ok(());
    }

    let owner = File::open(entry.path().join(OWNER_FILE))?;
    owner.try_lock()?;
    fs::remove_dir_all(entry.path())
}
