//! Registering a consumer, plain or shared.

use axum::Extension;
use axum::extract::{Request, State};
use axum::http::{StatusCode, Uri};
use axum::response::Response;
use broker_gateway::auth::Principal;
use broker_gateway::error::{HttpError, json};
use broker_gateway::offsets::consumer;
use broker_gateway::query::Query;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::admin::Admin;
use crate::shared::{Settings, Start};

pub(crate) async fn register(
    State(gateway): State<Admin>,
    Extension(principal): Extension<Principal>,
    uri: Uri,
    request: Request,
) -> Result<Response, HttpError> {
    #[derive(Deserialize)]
    #[serde(deny_unknown_fields)]
    struct RegisterConsumerBody {
        topic: String,
        consumer: Option<String>,
        #[serde(default)]
        shared: bool,
        start: Option<Start>,
        lock_ms: Option<u32>,
        max_deliveries: Option<u32>,
        backoff_ms: Option<u32>,
        max_backoff_ms: Option<u32>,
        dead_letter_topic: Option<String>,
    }
    #[derive(Serialize)]
    struct Registered<'a> {
        consumer: &'a str,
        topic: &'a str,
    }
    Query::parse(&uri, &[])?;
    let RegisterConsumerBody {
        topic,
        consumer: name,
        shared,
        start,
        lock_ms,
        max_deliveries,
        backoff_ms,
        max_backoff_ms,
        dead_letter_topic,
    } = gateway.receive_json(&principal, request, r#"{"topic": "lines", "consumer": "reader"}"#).await?;
    let settings = Settings { start, lock_ms, max_deliveries, backoff_ms, max_backoff_ms, dead_letter_topic };
    if !shared && settings != Settings::default() {
        return Err(HttpError::invalid(
            r#"start, lock_ms, max_deliveries, backoff_ms, max_backoff_ms and dead_letter_topic need "shared": true"#,
        ));
    }
    let name = name.unwrap_or_else(|| Uuid::new_v4().to_string());
    let name = consumer(Some(&name))?;
    gateway.check_reader(&principal, &topic, name)?;
    let topic = gateway.topic(&topic).await?;
    if shared {
        gateway.register_shared(&principal, &topic, name, &settings).await?;
    } else if gateway.committed(&topic.name, name).await?.is_empty() {
        let positions = (0..topic.partitions.len() as i32).map(|partition| (partition, 0)).collect();
        gateway.commit(&topic, name, &positions).await?;
    }
    Ok(json(StatusCode::CREATED, &Registered { consumer: name, topic: &topic.name }))
}
