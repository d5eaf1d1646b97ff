//! A queue as a whole.
//!
//! - `create`, `delete`: each step can be repeated, so a second attempt completes an interrupted one.
//! - `alter`: changes the configs of its parts.
//! - `describe`: its settings. `summary` lists queues. `counts`: the numbers of jobs. `attempts`: their limit.
//! - `adopt`: checks a topic that exists before its queue. `repeats` counts the jobs that would run again.
//! - `pause`: stops and resumes deliveries. `retention`: changes how long both topics keep their records.
//! - `limits`: its rate, and its limit on running jobs.
//! - `outlook`: what a sender should know about a queue.
//! - `dead_letters`: checks that a topic can take the dead letters of a group.

mod adopt;
pub(crate) mod alter;
pub(crate) mod attempts;
pub(crate) mod counts;
pub(crate) mod create;
mod dead_letters;
mod delete;
pub(crate) mod describe;
pub(crate) mod limits;
pub(crate) mod outlook;
mod pause;
pub(crate) mod repeats;
pub(crate) mod retention;
pub(crate) mod summary;
