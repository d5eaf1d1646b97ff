//! Commands and flags that several programs have.

pub mod data_dir;
pub mod manual;
pub mod recover;
pub mod trust;
