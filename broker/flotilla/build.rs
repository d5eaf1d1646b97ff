//! Finds the commit that `flotilla --version` prints.
//!
//! Only this crate has such a script, so that a new commit recompiles no other crate.

use std::env;
use std::path::{Path, PathBuf};
use std::process::Command;

/// Sets the commit where git cannot find it, for example in the build of an image.
const VARIABLE: &str = "FLOTILLA_COMMIT";
/// `git archive` writes the commit into this file: see `.gitattributes`.
const ARCHIVED: &str = "archived-commit";
/// Git's own abbreviation grows with the clone, so two builds of one commit could print different versions.
const DIGITS: usize = 8;

fn main() {
    let commit = from_variable().or_else(from_archive).or_else(from_git);
    let commit = commit.as_deref().map_or("unknown commit", abbreviate);

    // `cargo run` passes this variable to the program, which would take a name with FLOTILLA_ for a setting.
    println!("cargo::rustc-env=VERSION_WITH_COMMIT={} ({commit})", env!("CARGO_PKG_VERSION"));
}

fn from_variable() -> Option<String> {
    println!("cargo::rerun-if-env-changed={VARIABLE}");
    let commit = env::var(VARIABLE).ok().filter(|commit| !commit.is_empty())?;

    assert!(
        is_hash(commit.strip_suffix("-dirty").unwrap_or(&commit)),
        "{VARIABLE} is {commit:?}, but must be at least {DIGITS} hexadecimal digits: use `git rev-parse HEAD`"
    );
    Some(commit)
}

fn from_archive() -> Option<String> {
    let text = std::fs::read_to_string(ARCHIVED).ok()?;
    watch(Path::new(ARCHIVED));

    Some(text.trim().to_owned()).filter(|commit| is_hash(commit))
}

fn from_git() -> Option<String> {
    let commit = git(&["rev-parse", "--verify", "HEAD"])?;
    watch(&git_path("HEAD")?);

    if let Some(branch) = git(&["symbolic-ref", "--quiet", "HEAD"]) {
        // A packed branch has no file. The next commit creates the file, and so changes a folder above it.
        let file = git_path(&branch)?;
        watch(file.ancestors().find(|path| path.exists())?);
    }

    // With `--ref-format=reftable`, the files above never change.
    watch(&git_path("reftable")?);
    watch(&Path::new(&git(&["rev-parse", "--git-common-dir"])?).join("reftable"));

    Some(commit)
}

/// Runs git on the workspace's own `.git`. Git's usual search could find an unrelated repository above the workspace.
fn git(arguments: &[&str]) -> Option<String> {
    let output = Command::new("git").arg("--git-dir=../../.git").args(arguments).output().ok()?;
    let text = String::from_utf8(output.stdout).ok()?;

    output.status.success().then(|| text.trim().to_owned())
}

/// Locates a file of git. A worktree shares some of these files with the main checkout.
fn git_path(name: &str) -> Option<PathBuf> {
    git(&["rev-parse", "--git-path", name]).map(PathBuf::from)
}

/// Skips a missing path, for which Cargo would run this script and compile the program in every build.
fn watch(path: &Path) {
    if path.exists() {
        println!("cargo::rerun-if-changed={}", path.display());
    }
}

fn is_hash(text: &str) -> bool {
    text.len() >= DIGITS && text.bytes().all(|byte| byte.is_ascii_hexdigit())
}

/// Leaves a commit with the mark `-dirty` as it is.
fn abbreviate(commit: &str) -> &str {
    if is_hash(commit) { &commit[..DIGITS] } else { commit }
}
