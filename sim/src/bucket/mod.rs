//! The bucket tier: the real partition, cleaner, uploader, publisher and restore, on logs without Raft.
//!
//! A cluster here can go back in time or be cloned, which the checkers of Raft would not survive. Time passes in steps of a second.
//!
//! | module | what it does |
//! |---|---|
//! | `plan`, `mutant` | the sizes and the classes of faults of a seed, and the known bugs |
//! | `world`, `clients`, `faults` | the steps of a run, and what clients and operators do in them |
//! | `history`, `partition`, `ledger` | the disks of one cluster, and every record that they have had |
//! | `process`, `host`, `store` | a running broker, and what the real code sees of it and of the bucket |
//! | `files` | checks each PUT, each DELETE and each drop (X30, X32, X33) |
//! | `restores`, `checker` | restore while the run goes on, and compare the result with each history (X31) |
//! | `healing` | ends all faults, and waits for complete backups without deleted records (X31, X33) |
//! | `state` | what all of these share |
//! | [`commands`], `report`, `marks` | the result of a seed, and of many |

mod checker;
mod clients;
pub mod commands;
mod faults;
mod files;
mod healing;
mod history;
mod host;
mod ledger;
mod marks;
mod mutant;
mod partition;
mod plan;
mod process;
mod report;
mod restores;
#[cfg(test)]
mod scenarios;
mod state;
mod store;
mod world;

pub use marks::{Mark, Marks};
pub use mutant::Mutant;
pub use report::Summary;

/// Runs one seed in the bucket tier. `sink` gets a line for each event.
pub fn run(seed: u64, mutant: Option<Mutant>, sink: Option<Box<dyn FnMut(String)>>) -> Summary {
    world::World::new(seed, mutant, sink).run()
}
