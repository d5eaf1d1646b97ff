//! The integration tests, as one program. A file in this folder runs only if it is listed here.

mod by_hand;
mod common;
mod disk;

mod abuse;
mod behind;
mod certificates;
mod chaos;
mod cluster;
mod counts;
mod discarding;
mod full_disk;
mod fuzz;
mod hole_repair;
mod lost_logs;
mod membership;
mod node;
mod older_copy;
mod overload;
mod reads;
mod recover;
mod recover_offline;
mod regressions;
mod removed;
mod replace;
mod reports;
mod scarce_cpu;
mod sleep;
mod snapshots;
mod throttle;
mod typed;
