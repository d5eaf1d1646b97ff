//! The HTTP endpoints that no record passes, which operators and the console use. [`broker_gateway`] serves them with its
//! own.
//!
//! - `topics`, `topic`, `groups`, `group`, `group_configs`, `cluster`, `transactions`, `access`: list, describe and change.
//! - `access_keys`: creates, lists and deletes the keys of SQS clients.
//! - `consumers`, `shared`: register a consumer. `dead_letters`: counts, lists and discards its failed jobs.
//!   `redrive`: sends them again.
//! - `queues`: creates, lists, pauses and deletes queues. `jobs`: shows and changes their jobs.
//!   `generation`: refuses a change to a job of a deleted topic.
//! - `monitor`, `metrics`, `uncommitted`: the series and the notice that name a topic or a group.
#![forbid(unsafe_code)]

mod access;
mod access_keys;
mod admin;
mod cluster;
mod consumers;
mod dead_letters;
mod generation;
mod group;
mod group_configs;
mod groups;
mod jobs;
mod metrics;
mod monitor;
mod queues;
mod redrive;
mod shared;
mod topic;
mod topics;
mod transactions;
mod uncommitted;

use std::sync::Arc;

use axum::Router;
use axum::routing::{delete, get, post, put};
use broker_gateway::Gateway;

pub use self::admin::Admin;
pub use self::monitor::GroupMonitor;
pub use self::queues::refusal as queue_refusal;
pub use self::topics::CHANGE_WITHIN;

/// The endpoints, for [`broker_gateway::serve`], which authenticates their requests.
pub fn routes(gateway: Arc<Gateway>) -> Router {
    Router::new()
        .route("/topics", get(topics::list).post(topics::create))
        .route("/topics/{topic}", get(topic::describe).patch(topic::alter).delete(topics::delete))
        .route("/topics/{topic}/dead-letters", get(dead_letters::list))
        .route("/topics/{topic}/discard", post(dead_letters::discard))
        .route("/topics/{topic}/redrive", post(redrive::redrive))
        .route("/topics/{topic}/jobs", get(jobs::list))
        .route("/topics/{topic}/cancel", post(jobs::cancel))
        .route("/queues", get(queues::list).post(queues::create))
        .route("/queues/{queue}", get(queues::describe).delete(queues::delete))
        .route("/queues/{queue}/jobs", get(jobs::show_identified))
        .route("/queues/{queue}/jobs/{job}", get(jobs::show))
        .route("/queues/{queue}/retry", post(jobs::retry))
        .route("/queues/{queue}/purge", post(jobs::purge))
        .route("/queues/{queue}/pause", post(queues::pause))
        .route("/queues/{queue}/resume", post(queues::resume))
        .route("/consumers", post(consumers::register))
        .route("/groups", get(groups::list))
        .route("/groups/{group}", get(group::describe).patch(group_configs::alter).delete(group::delete))
        .route("/groups/{group}/offsets", post(group::reset))
        .route("/brokers", get(cluster::brokers))
        .route("/brokers/{id}", get(cluster::broker))
        .route("/transactions", get(transactions::list))
        .route("/transactions/{id}", delete(transactions::abort))
        .route("/users", get(access::users))
        .route("/users/{name}", put(access::put_user).delete(access::delete_user))
        .route("/access-keys", get(access_keys::list).post(access_keys::create))
        .route("/access-keys/{key}", delete(access_keys::delete))
        .route("/acls", get(access::acls).patch(access::alter_acls))
        .with_state(Admin(gateway))
}
