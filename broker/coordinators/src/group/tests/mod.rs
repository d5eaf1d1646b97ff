//! Groups on the coordinator runtime. The protocol and the store have their own tests.

pub(super) mod broker;
mod machine;
mod parts;
mod runtime;
mod settings;
