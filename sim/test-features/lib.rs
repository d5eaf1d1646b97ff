//! This crate has no code. Cargo gives a dependency the features that any selected member of the workspace asks for, so
//! with this member, `cargo run` and `cargo test --workspace` compile each crate with the same features.
//!
//! Packages and benchmarks must not contain these features. Build them with `-p` or `--exclude test-features`.
