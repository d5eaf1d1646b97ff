//! The full tier: the real core, log, node and state machines over a simulated disk, network and clock.
//!
//! | module | what it does |
//! |---|---|
//! | `options`, `workload` | choose what the cluster of a seed runs |
//! | `plan` | draws the groups, faults and membership changes of a seed |
//! | `cluster` | runs the plan, one event at a time |
//! | `host`, `disk` | what a node runs on; the network is shared with the test kit of `raft-net` |
//! | `app`, `machine`, `worker` | the real state machines, and a model of each |
//! | `oracle` | checks what the nodes send, store and apply; `journal` and `content` decode it |
//! | `twins`, `leaders` | check that automatic changes of leaders leave no client worse off |
//! | `standby` | checks the cuts of linked partitions, and their forced promotion |
//! | `mutant` | known bugs that the oracle must find |
//! | `report`, `trace`, `marks` | the result of a seed |

mod app;
mod cluster;
mod content;
mod disk;
mod host;
mod journal;
mod leaders;
mod machine;
mod marks;
mod mutant;
mod options;
mod oracle;
mod plan;
mod report;
mod standby;
mod trace;
mod twins;
mod worker;
mod workload;

pub(crate) use app::{Verdict, demand};
pub use cluster::MIN_STEPS;
pub use marks::{FullMarks, Mark as FullMark};
pub use mutant::Mutant;
pub use options::RunOptions;
pub use report::Summary;
pub use trace::LEGEND;
pub use workload::Workload;

/// Runs one seed in the full tier. `sink` gets a line for each event.
pub fn run(options: &RunOptions, sink: Option<Box<dyn FnMut(String)>>) -> Summary {
    match options.chosen_workload() {
        Workload::Leaders => twins::run(options, sink),
        _ => cluster::Cluster::new(options, sink).run(),
    }
}
