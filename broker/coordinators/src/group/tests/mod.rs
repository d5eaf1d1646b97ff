//! Groups on the coordinator runtime. The protocol and the store have their own tests.

mod machine;
mod runtime;
