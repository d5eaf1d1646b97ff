//! The command `log migrate` of every program with a data directory.

use std::io::{self, Write};
use std::path::Path;
use std::process::ExitCode;
use std::sync::Arc;

use raft_wal::{
    Convert, Fs, IdentityError, InspectError, JournalError, MigrateError, Migration, Options, RealFs,
};

/// Converts a data directory of an earlier version with [`raft_wal::migrate`], and prints the result.
///
/// Exit codes: 0 converted or already current, 1 damaged, 2 the directory cannot be migrated.
pub fn migrate_log(data_dir: &Path, convert: &dyn Convert, json: bool) -> ExitCode {
    let fs: Arc<dyn Fs> = Arc::new(RealFs::new());
    let migration = match raft_wal::migrate(&fs, data_dir, &Options::default(), convert) {
        Ok(migration) => migration,
        Err(error) => {
            let _ = writeln!(io::stderr(), "Error: {error}");
            return ExitCode::from(if is_damage(&error) { 1 } else { 2 });
        }
    };
    let dir = data_dir.display();
    let message = match migration {
        Migration::Current => format!("{dir} already has the current format: nothing to do"),
        Migration::Converted { groups, entries } => {
            format!("migrated {dir} (logs: {groups}, entries: {entries})")
        }
        _ => format!("migrated {dir}: an interrupted migration is now complete"),
    };
    let migrated = migration != Migration::Current;
    let text = if json {
        serde_json::json!({ "migrated": migrated, "message": message }).to_string()
    } else {
        message
    };
    // The reader of a pipe may have gone. The exit code still says what happened.
    let _ = writeln!(io::stdout(), "{text}");
    ExitCode::SUCCESS
}

fn is_damage(error: &MigrateError) -> bool {
    match error {
        MigrateError::Inspect(InspectError::Identity { reason, .. }) => {
            matches!(reason, IdentityError::Damaged)
        }
        MigrateError::Inspect(InspectError::Journal { reason, .. }) => {
            !matches!(reason, JournalError::Io(_) | JournalError::Version { .. })
        }
        other => matches!(other, MigrateError::Damaged { .. } | MigrateError::Invalid(_)),
    }
}
