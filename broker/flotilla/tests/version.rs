//! `--version` prints the commit. `.ci/package version` tests how the build script finds the commit.

use std::process::Command;

#[test]
fn the_version_is_followed_by_the_commit() {
    let output = Command::new(env!("CARGO_BIN_EXE_flotilla")).arg("--version").output().unwrap();
    let printed = String::from_utf8(output.stdout).unwrap();

    let prefix = concat!("flotilla ", env!("CARGO_PKG_VERSION"), " (");
    let commit = printed.strip_prefix(prefix).and_then(|rest| rest.strip_suffix(")\n")).expect(&printed);

    let is_hash = commit.bytes().take_while(u8::is_ascii_hexdigit).count() >= 8;
    assert!(is_hash || commit == "unknown commit", "{printed}");
}
