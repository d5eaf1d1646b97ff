//! Plans reassignments when a broker is lost, draining, nearly full or new. No I/O and no clock.
//!
//! The leading manager's controller runs [`tracker`] and [`plan`] once a second, and so does the simulator.

pub mod advice;
pub mod balance;
pub mod demotions;
pub mod disk_health;
pub mod factor;
pub mod leadership;
pub mod offsets;
pub mod plan;
pub mod progress;
mod relief;
mod space;
mod targets;
pub mod tracker;
pub mod traffic;
