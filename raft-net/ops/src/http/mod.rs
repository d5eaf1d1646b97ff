//! HTTP for the admin API of managers and the gateway of brokers.

pub mod client;
pub mod guard;
mod keep_alive;
mod linger;
pub mod query;
mod server;

pub use keep_alive::allow_slow_transfer;
pub use server::{CONNECTION_TIME, ConnectionLimits, HttpServer, MAX_CONNECTIONS, Peer};
pub mod relay;

/// The response with an OpenAPI document.
pub fn openapi(document: &'static str) -> impl axum::response::IntoResponse {
    ([(axum::http::header::CONTENT_TYPE, "application/yaml")], document)
}
