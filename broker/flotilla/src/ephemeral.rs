//! `serve --ephemeral`: a single node for one test, on free ports and in a temporary directory.

use std::fs::{self, File, Permissions};
use std::io;
use std::net::{IpAddr, TcpListener, TcpStream};
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::Path;
use std::process::ExitCode;

use broker::cli::Failure;
use flotilla_ops::note;
use serde_json::json;
use tempfile::TempDir;

use crate::plan::{Machine, Plan};
use crate::reload::Reloader;
use crate::serve;
use crate::settings::{Listen, Role, Settings};

const DIRECTORY_PREFIX: &str = "flotilla-ephemeral-";

/// The process locks this file in its directory. An unlocked file shows that the process was killed.
const OWNER_FILE: &str = "owner";

/// Keeps a new node's files below 40 MiB, because the temporary directory may be in memory.
const JOURNAL_BYTES: u64 = 2 << 20;

/// Runs the node until a signal stops it, and then removes its directory.
///
/// # Errors
/// If the settings are invalid, or describe anything but a single node.
pub(crate) fn run(mut settings: Settings, reloader: &Reloader<'_>) -> Result<ExitCode, String> {
    // A cluster would count on the replicas that the node deletes when it stops.
    if settings.managers.is_some() || settings.role.is_some_and(|role| role != Role::Both) {
        return Err(
            "--ephemeral runs a cluster of one node: remove the settings managers and role".to_owned()
        );
    }

    let bind = Machine::new(&settings)?.bind;
    let (directory, _ports) = match acquire(&mut settings, bind) {
        Ok(acquired) => acquired,
        Err(failure) => return Ok(failure.report()),
    };

    let mut plan = Plan::new(settings)?;
    if let Some((_, wal)) = &mut plan.broker {
        wal.journal_bytes = JOURNAL_BYTES;
    }

    let addresses = addresses(&plan, directory.temporary.path());
    let code = serve::run(plan, reloader, addresses);

    if let Err(why) = directory.temporary.close() {
        note!("Warning: cannot remove the temporary directory: {why}");
    }
    Ok(code)
}

/// Points the settings to a new directory, and to free ports where the user has chosen none.
fn acquire(settings: &mut Settings, bind: IpAddr) -> Result<(Directory, Vec<ReservedPort>), Failure> {
    let directory = Directory::create(&std::env::temp_dir()).map_err(|why| {
        Failure::new(format!("cannot create a temporary directory: {why}"))
            .hint("set TMPDIR to a writable directory")
    })?;
    settings.data = directory.temporary.path().to_owned();

    let Settings { kafka, listen, http, manager_listen, manager_http, .. } = settings;
    let mut ports = Vec::new();
    for listener in [kafka, listen, http, manager_listen, manager_http] {
        if listener.is_none() {
            let port = ReservedPort::new(bind)
                .map_err(|why| Failure::new(format!("cannot find a free port on {bind}: {why}")))?;
            *listener = Some(Listen::Port(port.number));
            ports.push(port);
        }
    }

    Ok((directory, ports))
}

/// The line of JSON that a test reads.
fn addresses(plan: &Plan, data: &Path) -> Option<String> {
    let (broker, _) = plan.broker.as_ref()?;
    let manager = plan.manager.as_ref()?;
    let scheme = serve::scheme(manager);

    let addresses = json!({
        "kafka": broker.advertise.as_ref()?.to_string(),
        "gateway": format!("{scheme}://{}", plan.machine.reach(broker.http?)),
        "admin": format!("{scheme}://{}", plan.machine.reach(manager.http)),
        "data": data.to_string_lossy(),
    });
    Some(format!("{addresses}\n"))
}

/// A port that the kernel assigns to no other process, but on which this process can listen.
///
/// A node must know its ports before it starts. If a listener found a port and was then closed, a second node could
/// get the same port. An open connection keeps the port in use, and `SO_REUSEADDR` still allows a new listener.
struct ReservedPort {
    number: u16,
    _connection: [TcpStream; 2],
}

impl ReservedPort {
    fn new(ip: IpAddr) -> io::Result<Self> {
        let listener = TcpListener::bind((ip, 0))?;
        let address = listener.local_addr()?;

        let client = TcpStream::connect(address)?;
        let (server, _) = listener.accept()?;

        Ok(Self { number: address.port(), _connection: [client, server] })
    }
}

/// A node's temporary directory, which other nodes leave alone while this value exists.
struct Directory {
    temporary: TempDir,
    _lock: File,
}

impl Directory {
    /// Also removes the directories that killed nodes of the same user have left in `parent`.
    fn create(parent: &Path) -> io::Result<Self> {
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
