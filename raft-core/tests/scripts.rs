//! Runs the scripts in `tests/scripts`. Each line is a command, and the indented lines below it are the effects that
//! must follow.
//!
//! ```text
//! # Raft §5.2: a vote is on disk before it is given.
//! nodes 3
//! slow 2                  # writes of 2 wait for the command `write`
//! timeout 1
//!     1 role pre-candidate t0
//!     1 send 2 pre-vote t0 last 0@0
//!     1 send 3 pre-vote t0 last 0@0
//! ```
//!
//! `tests/scripts/README.md` lists the commands and the effects. `UPDATE=1` writes the actual effects into the scripts:
//! read the difference before you keep it. `SCRIPT=name` runs one script.

use std::path::{Path, PathBuf};

use crate::script;

fn scripts() -> Vec<PathBuf> {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/scripts");
    let files = std::fs::read_dir(folder).expect("the folder of the scripts");
    let mut paths: Vec<PathBuf> = files.map(|file| file.expect("an entry of it").path()).collect();
    paths.retain(|path| path.extension().is_some_and(|ending| ending == "script"));
    paths.sort();
    paths
}

#[test]
fn every_script_has_the_effects_that_it_lists() {
    let only = std::env::var("SCRIPT").ok();
    let is_asked = |path: &PathBuf| {
        let name = path.file_stem().unwrap_or_default().to_string_lossy();
        only.as_ref().is_none_or(|only| *only == name)
    };
    let outcomes: Vec<Result<(), String>> =
        scripts().iter().filter(|path| is_asked(path)).map(|path| script::run(path)).collect();
    assert!(!outcomes.is_empty(), "no such script");
    let failed: Vec<String> = outcomes.into_iter().filter_map(Result::err).collect();
    assert!(failed.is_empty(), "\n{}", failed.join("\n"));
}

#[test]
fn every_script_begins_with_a_comment() {
    for path in scripts() {
        let text = std::fs::read_to_string(&path).expect("a script");
        assert!(text.starts_with("# "), "{} does not begin with a comment", path.display());
    }
}
