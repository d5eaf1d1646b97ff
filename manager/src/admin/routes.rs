//! All endpoints of a manager's HTTP port, and the three that show what this manager knows without asking another node:
//! `GET /healthz`, `/readyz` and `/cluster`.

use axum::Router;
use axum::extract::{DefaultBodyLimit, State};
use axum::http::StatusCode;
use axum::http::header::CONTENT_TYPE;
use axum::middleware::{from_fn, from_fn_with_state};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use flotilla_ops::http::guard;

use super::auth::{self, AdminAuth};
use super::refuse_foreign;
use crate::console;
use crate::status::view::ViewSource;

/// The largest request body.
const MAX_BODY_BYTES: usize = 64 * 1024;

/// Everything that the server answers.
pub(crate) fn all(view: ViewSource, admin: Router, auth: Option<AdminAuth>) -> Router {
    let mut shown =
        Router::new().route("/cluster", get(cluster)).with_state(view.clone()).layer(from_fn(refuse_foreign));
    let mut home = Router::new().route("/", get(console::home));
    if let Some(auth) = auth {
        home = home.layer(from_fn_with_state(auth.for_users(), auth::check));
        shown = shown.layer(from_fn_with_state(auth, auth::check));
    }
    let health = Router::new().route("/healthz", get(healthz)).route("/readyz", get(readyz)).with_state(view);
    Router::new()
        .merge(shown)
        .merge(home.route_layer(from_fn(console::offer_login)))
        .merge(guard::readable(health))
        .merge(admin)
        .merge(console::routes())
        .route("/v1/logout", get(auth::log_out))
        .route("/openapi.yaml", get(async || flotilla_ops::http::openapi(include_str!("openapi.yaml"))))
        .method_not_allowed_fallback(method_not_allowed)
        .fallback(not_found)
        .layer(DefaultBodyLimit::max(MAX_BODY_BYTES))
}

async fn healthz(State(view): State<ViewSource>) -> Response {
    let view = view();
    match view.health() {
        Ok(()) => {
            let advice = view.reassignment.unwrap_or_default().advice;
            advice.iter().fold("ok\n".to_owned(), |text, line| format!("{text}{line}\n")).into_response()
        }
        Err(why) => (StatusCode::SERVICE_UNAVAILABLE, format!("{why}\n")).into_response(),
    }
}

async fn readyz(State(view): State<ViewSource>) -> Response {
    let (view, root) = (view(), &raft_core::GroupId::ROOT);
    let (announced, behind) = (view.leaders.get(root), view.behind.get(root));
    let has_caught_up =
        flotilla_ops::ready::has_caught_up(view.manager, view.root.as_ref(), announced, behind);
    let why = match view.health() {
        Ok(()) if has_caught_up => return "ok\n".into_response(),
        Ok(()) => "this manager has not caught up: wait before you stop another manager\n".to_owned(),
        Err(why) => format!("{why}\n"),
    };
    (StatusCode::SERVICE_UNAVAILABLE, why).into_response()
}

async fn cluster(State(view): State<ViewSource>) -> Response {
    match serde_json::to_vec(&view().cluster()) {
        Ok(body) => ([(CONTENT_TYPE, "application/json")], body).into_response(),
        Err(why) => (StatusCode::INTERNAL_SERVER_ERROR, format!("{why}\n")).into_response(),
    }
}

async fn not_found() -> Response {
    (StatusCode::NOT_FOUND, "no such endpoint: use /healthz or /cluster\n").into_response()
}

async fn method_not_allowed() -> Response {
    (StatusCode::METHOD_NOT_ALLOWED, "method not allowed for this endpoint: GET / lists the endpoints\n")
        .into_response()
}

#[cfg(test)]
mod tests {
    use std::net::SocketAddr;
    use std::sync::Arc;

    use flotilla_ops::http::{ConnectionLimits, HttpServer};
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpStream;

    use super::*;
    use crate::status::view::ClusterView;
    use crate::status::view::tests::cluster_view;

    async fn server(view: ViewSource) -> HttpServer {
        let routes = guard::with_hosts(all(view, Router::new(), None), Vec::new(), None);
        HttpServer::serve(([127, 0, 0, 1], 0).into(), routes, ConnectionLimits::default(), None)
            .await
            .unwrap()
    }

    /// Sends bytes on a connection of their own and returns everything that comes back.
    async fn exchange(address: SocketAddr, request: &[u8]) -> String {
        let mut stream = TcpStream::connect(address).await.unwrap();
        // The server may answer and close before it has read everything.
        let _ = stream.write_all(request).await;
        let mut answer = Vec::new();
        let _ = stream.read_to_end(&mut answer).await;
        String::from_utf8_lossy(&answer).into_owned()
    }

    async fn get(address: SocketAddr, path: &str) -> String {
        exchange(address, format!("GET {path} HTTP/1.1\r\nHost: h\r\n\r\n").as_bytes()).await
    }

    #[tokio::test]
    async fn health_is_200_with_a_leader_and_503_with_the_reason_without() {
        let healthy = server(Arc::new(cluster_view)).await;
        let answer = get(healthy.address(), "/healthz").await;
        assert!(answer.starts_with("HTTP/1.1 200 ") && answer.ends_with("\r\n\r\nok\n"), "{answer}");
        let leaderless = server(Arc::new(|| ClusterView { root: None, ..cluster_view() })).await;
        let answer = get(leaderless.address(), "/healthz").await;
        assert!(answer.starts_with("HTTP/1.1 503 "), "{answer}");
        assert!(answer.contains("no leader is known: 1 of 2 other managers are connected"), "{answer}");
    }

    #[tokio::test]
    async fn the_cluster_is_one_json_object() {
        let server = server(Arc::new(cluster_view)).await;
        let answer = get(server.address(), "/cluster").await;
        let (head, body) = answer.split_once("\r\n\r\n").unwrap();
        assert!(head.starts_with("HTTP/1.1 200 ") && head.contains("application/json"), "{head}");
        let json: serde_json::Value = serde_json::from_str(body).unwrap();
        assert_eq!(json, serde_json::to_value(cluster_view().cluster()).unwrap());
    }

    /// The page has the names and addresses of everything.
    #[tokio::test]
    async fn the_cluster_is_not_shown_to_a_web_page_that_lets_its_name_point_here() {
        let server = server(Arc::new(cluster_view)).await;
        for (path, status) in [("/cluster", "403"), ("/healthz", "200")] {
            let request = format!("GET {path} HTTP/1.1\r\nHost: evil.example\r\n\r\n");
            let answer = exchange(server.address(), request.as_bytes()).await;
            assert!(answer.starts_with(&format!("HTTP/1.1 {status} ")), "{path}: {answer}");
        }
    }

    #[tokio::test]
    async fn other_paths_and_methods_are_refused_with_a_hint() {
        let server = server(Arc::new(cluster_view)).await;
        let answer = get(server.address(), "/nothing").await;
        assert!(answer.starts_with("HTTP/1.1 404 ") && answer.contains("/cluster"), "{answer}");
        let post = b"POST /cluster HTTP/1.1\r\nHost: h\r\nContent-Length: 3\r\n\r\nabc";
        let answer = exchange(server.address(), post).await;
        assert!(answer.starts_with("HTTP/1.1 405 ") && answer.contains("allow: GET,HEAD"), "{answer}");
    }
}
