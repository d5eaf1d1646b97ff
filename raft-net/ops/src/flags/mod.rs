//! Commands and flags that several programs have.

pub mod data_dir;
#[cfg(feature = "tls")]
pub mod login;
pub mod manual;
pub mod recover;
pub mod trust;
