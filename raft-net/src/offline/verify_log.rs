//! The command `log verify` of every program with a data directory.

use std::io::{self, IsTerminal, Write};
use std::path::Path;
use std::process::ExitCode;
use std::sync::Arc;

use raft_wal::{Fs, RealFs};

/// Checks all files in a data directory, and prints what it finds. It changes nothing, so the owner may be running. On a
/// terminal, it shows its progress.
///
/// Exit codes: 0 sound, 1 damaged, 2 the directory cannot be checked.
pub fn verify_log(data_dir: &Path, json: bool) -> ExitCode {
    let fs: Arc<dyn Fs> = Arc::new(RealFs::new());
    let is_terminal = io::stderr().is_terminal();
    let verified = raft_wal::verify(&fs, data_dir, |progress| {
        if is_terminal {
            eprint!("\r{progress}");
        }
    });
    if is_terminal {
        eprint!("\r\x1b[K");
    }
    let found = match verified {
        Ok(found) => found,
        Err(error) => {
            let _ = writeln!(io::stderr(), "Error: {error}");
            if !matches!(error, raft_wal::InspectError::NeedsMigration { .. }) {
                let hint = "use the directory that the program was started with";
                let _ = writeln!(io::stderr(), "Hint: {hint}");
            }
            return ExitCode::from(2);
        }
    };
    let text = if json { serde_json::json!(found).to_string() } else { found.to_string() };
    // The reader of a pipe may have gone. The exit code still says what was found.
    let _ = writeln!(io::stdout(), "{text}");
    ExitCode::from(u8::from(!found.is_sound()))
}
