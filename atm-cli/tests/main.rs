//! The integration tests, as one program. A file in this folder runs only if it is listed here.

mod support;

mod demo;
mod explanations;
mod input;
mod linearizable;
mod three_atms;
