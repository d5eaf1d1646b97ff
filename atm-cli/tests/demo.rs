//! The story that `atm demo` tells is true.

use std::process::Command;

use atm_cli::log_sync::SYNCED;

#[test]
fn the_demo_passes_all_its_steps() {
    let demo = Command::new(env!("CARGO_BIN_EXE_atm")).args(["demo", "--auto"]).output().unwrap();
    let told = String::from_utf8(demo.stdout).unwrap();
    println!("{told}\n{}", String::from_utf8_lossy(&demo.stderr));
    assert!(demo.status.success());
    for sentence in ["done: alice has 50.00", "unknown outcome", "alice has 120.00", "That is Raft."] {
        assert!(told.contains(sentence), "{sentence}");
    }

    let steps: Vec<&str> = told.split("\n=== ").collect();
    let sync = |step: usize| steps[step].lines().find(|line| line.contains(SYNCED)).unwrap();
    assert!(sync(3).ends_with(" entries were added."), "{}", sync(3));

    // The demo itself names the lost entry, from the logs.
    let lost = steps[5].split("so entry ").nth(1).unwrap().split(' ').next().unwrap();
    assert!(sync(5).contains(&format!(": entry {lost} was overwritten, and ")), "{}", sync(5));

    let first_row = steps[4].lines().find(|line| line.trim_start().starts_with("1  |")).unwrap();
    assert_eq!(first_row.matches("(a new leader)").count(), 3, "{first_row}");
}
