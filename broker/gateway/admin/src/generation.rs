//! Keeps a change away from a job other than the listed one. A topic that is created again reuses the ids of the jobs,
//! and the offsets of the dead letters. So each list names those topics' *generation*, and a change can require it.

use axum::http::StatusCode;
use broker_gateway::error::HttpError;
use broker_gateway::query::Query;
use serde::Serialize;

use crate::admin::Admin;

/// A response with the generation of its jobs.
#[derive(Serialize)]
pub(crate) struct WithGeneration<T> {
    #[serde(flatten)]
    pub(crate) jobs: T,
    pub(crate) generation: String,
}

impl Admin {
    /// Call this before reading the jobs, so that a deletion meanwhile leads to a refusal.
    pub(crate) fn generation(&self, group: &str, topic: &str) -> String {
        let names = [Some(topic.to_owned()), self.dead_letter_topic(group)];
        let ids = names.iter().flatten().filter_map(|name| self.backend.topic_id(name));
        ids.map(|(id, _)| id.to_string()).collect::<Vec<_>>().join(".")
    }

    /// Refuses a request whose parameter `generation` is out of date.
    pub(crate) fn check_generation(&self, query: &Query, group: &str, topic: &str) -> Result<(), HttpError> {
        if query.text("generation").is_none_or(|listed| listed == self.generation(group, topic)) {
            return Ok(());
        }

        let why = format!(
            "topic '{topic}' or its dead-letter topic was replaced after the job was listed, so nothing was changed"
        );
        Err(HttpError::new(StatusCode::CONFLICT, why))
    }
}
