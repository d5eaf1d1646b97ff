//! Checks that the product does not contain the bugs.

use std::fs;
use std::path::{Path, PathBuf};

use raft_core_mutated::mutant;

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..")
}

#[test]
fn no_package_but_the_simulator_depends_on_the_copy() {
    let mut seen = 0;
    for entry in fs::read_dir(root()).unwrap() {
        let path = entry.unwrap().path();
        if let Ok(manifest) = fs::read_to_string(path.join("Cargo.toml")) {
            let is_simulator = path.file_name().is_some_and(|name| name == "sim");
            let names_it = manifest.contains("raft-core-mutated") || manifest.contains("raft_core_mutated");
            assert!(is_simulator || !names_it, "{} depends on the bugs", path.display());
            seen += 1;
        }
    }
    assert!(seen > 5, "only {seen} packages were found");
}

#[test]
fn the_source_of_the_product_does_not_mention_mutants() {
    for folder in ["raft-core/src", "raft-core/src/raft"] {
        for entry in fs::read_dir(root().join(folder)).unwrap() {
            let path = entry.unwrap().path();
            if path.is_file() {
                let text = fs::read_to_string(&path).unwrap();
                assert!(!text.contains("mutant"), "{} mentions mutants", path.display());
            }
        }
    }
}

#[test]
fn one_bug_is_on_at_a_time_and_in_one_thread_only() {
    assert!(!mutant::is(13));
    mutant::set(Some(13));
    assert!(mutant::is(13) && !mutant::is(1));
    std::thread::spawn(|| assert!(!mutant::is(13))).join().unwrap();
    mutant::set(Some(1));
    assert!(mutant::is(1) && !mutant::is(13));
    mutant::set(None);
    assert!(!mutant::is(1));
}
