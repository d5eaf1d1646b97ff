//! Takes a backup of a group, restores the backup, and recovers from a lost majority.
//!
//! `cargo run -p raft-core --example backup_and_restore`

mod nodes;

use nodes::Nodes;
use raft_core::conformance::History;
use raft_core::durable::{RestoreError, StateMachine, salvage};

fn main() -> Result<(), RestoreError> {
    let mut nodes = found_with(History::default());
    nodes.append(1, 10);
    nodes.append(1, 20);

    let backup: Vec<u8> = nodes.read(2).ok_or("the read was refused")?.snapshot();

    let mut state = History::default();
    state.restore(&backup)?;
    let mut nodes = found_with(state);

    nodes.append(1, 30);
    assert_eq!(nodes.read(3).ok_or("the read was refused")?.commands(), [10, 20, 30]);
    println!("the restored group has the commands of the backup");

    // Nodes 1 and 2 lose their disks.
    let records = nodes.disks[&3].clone();
    let survivor = salvage(records, History::default())?;
    let mut nodes = found_with(survivor.state);

    assert_eq!(nodes.read(2).ok_or("the read was refused")?.commands(), [10, 20, 30]);
    assert_eq!(nodes.foreign, [].into());
    println!("the recovered group has all commands of node 3, up to entry {}", survivor.last);
    Ok(())
}

/// Founds a new group of three, on empty storages.
fn found_with(state: History) -> Nodes {
    let mut nodes = Nodes::default();

    nodes.format(1);
    nodes.open(1, state, &[1]);
    for node in [2, 3] {
        nodes.format(node);
        nodes.open(node, History::default(), &[]);
        nodes.add_member(1, node);
    }
    nodes
}

#[test]
fn runs() -> Result<(), RestoreError> {
    main()
}
