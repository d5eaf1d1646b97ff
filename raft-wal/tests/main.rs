//! The integration tests, as one program. A file in this folder runs only if it is listed here.

mod support;

mod crash_points;
mod damage;
mod folds;
mod formats;
mod full_disk;
mod fuzz;
mod growth;
mod journal;
mod log;
mod memory;
mod memory_disk;
mod migrate;
mod model;
mod opening;
mod readers;
mod removals;
mod scrub;
mod states;
mod verify;
