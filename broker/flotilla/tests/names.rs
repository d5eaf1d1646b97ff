//! The program acts as the one whose name it is called by.

use std::os::unix::process::CommandExt;
use std::process::Command;

#[test]
fn under_the_names_broker_and_manager_it_has_their_commands() {
    for (called, command, usage) in [
        ("flotilla", "cluster", "Usage: flotilla cluster"),
        ("/usr/bin/broker", "serve", "Usage: broker serve"),
        ("manager", "status", "Usage: manager status"),
    ] {
        let output = Command::new(env!("CARGO_BIN_EXE_flotilla"))
            .arg0(called)
            .args([command, "--help"])
            .output()
            .unwrap();
        let help = String::from_utf8(output.stdout).unwrap();
        assert!(output.status.success() && help.contains(usage), "{called} {command}: {help}");
    }
}
