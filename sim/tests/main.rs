//! The integration tests, as one program. A file in this folder runs only if it is listed here.

mod bucket;
mod command;
mod core;
