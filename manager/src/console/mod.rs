//! The console: a page for browsers that shows the cluster and its data, in this folder as HTML, CSS and JavaScript.
//!
//! The program contains the files, and the page loads nothing else: the headers forbid it. It reads `/v1` as every
//! other client does, and inserts what it gets as text, never as HTML.

use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::sync::LazyLock;

use axum::Router;
use axum::extract::{Path, Request};
use axum::http::header::{
    ACCEPT, CACHE_CONTROL, CONTENT_SECURITY_POLICY, CONTENT_TYPE, REFERRER_POLICY, VARY, WWW_AUTHENTICATE,
    X_CONTENT_TYPE_OPTIONS,
};
use axum::http::{HeaderMap, HeaderValue, StatusCode};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use axum::routing::get;

/// What the page may load, and where it may be shown.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; \
                      base-uri 'none'; form-action 'none'; frame-ancestors 'none'";

/// The pages for programs.
const PAGES: &str = "\
A manager of Flotilla.
GET /healthz        whether this manager knows a leader
GET /readyz         whether this manager knows a leader and has caught up
GET /metrics        metrics for Prometheus
GET /cluster        the cluster as JSON
GET /v1/status      whether the cluster is healthy, and what to do
GET /v1/brokers     the brokers and their addresses
GET /v1/clients     the busiest Kafka clients of each broker
GET /v1/topics      the topics: ?prefix=  ?contains=  ?limit=  ?after=
GET /v1/partitions  the partitions: ?prefix=  ?contains=  ?limit=  ?after=
GET /v1/events      recent cluster events. With ?after=TIME_US, waits for newer events
GET /v1/groups      the groups, as reported by a broker
GET /v1/me          the user who has logged in
GET /v1/rebalance   the next moves of replicas and leaders, or why nothing moves
GET /v1/topics/TOPIC/partitions/N  the current state of a partition's replicas
ANY /v1/data/PATH   a broker's /PATH, with the ACLs of the user: /v1/data/topics
GET /openapi.yaml   all endpoints, as an OpenAPI document
";

/// The files of the page: path, type and content.
const FILES: &[(&str, &str, &str)] = &[
    ("/login.html", "text/html", LOGIN_PAGE),
    ("/console.css", "text/css", include_str!("console.css")),
    ("/pages.css", "text/css", include_str!("pages.css")),
    ("/console.svg", "image/svg+xml", include_str!("console.svg")),
    ("/acls.js", SCRIPT, include_str!("acls.js")),
    ("/address.js", SCRIPT, include_str!("address.js")),
    ("/ages.js", SCRIPT, include_str!("ages.js")),
    ("/api.js", SCRIPT, include_str!("api.js")),
    ("/board.js", SCRIPT, include_str!("board.js")),
    ("/brokers.js", SCRIPT, include_str!("brokers.js")),
    ("/chart.js", SCRIPT, include_str!("chart.js")),
    ("/clients.js", SCRIPT, include_str!("clients.js")),
    ("/configs.js", SCRIPT, include_str!("configs.js")),
    ("/console.js", SCRIPT, include_str!("console.js")),
    ("/consumers.js", SCRIPT, include_str!("consumers.js")),
    ("/content.js", SCRIPT, include_str!("content.js")),
    ("/dev.js", SCRIPT, include_str!("dev.js")),
    ("/dialog.js", SCRIPT, include_str!("dialog.js")),
    ("/events.js", SCRIPT, include_str!("events.js")),
    ("/failed.js", SCRIPT, include_str!("failed.js")),
    ("/format.js", SCRIPT, include_str!("format.js")),
    ("/freshness.js", SCRIPT, include_str!("freshness.js")),
    ("/gaps.js", SCRIPT, include_str!("gaps.js")),
    ("/group.js", SCRIPT, include_str!("group.js")),
    ("/groups.js", SCRIPT, include_str!("groups.js")),
    ("/held.js", SCRIPT, include_str!("held.js")),
    ("/job.js", SCRIPT, include_str!("job.js")),
    ("/job-actions.js", SCRIPT, include_str!("job-actions.js")),
    ("/job-list.js", SCRIPT, include_str!("job-list.js")),
    ("/job-pages.js", SCRIPT, include_str!("job-pages.js")),
    ("/jobs.js", SCRIPT, include_str!("jobs.js")),
    ("/keys.js", SCRIPT, include_str!("keys.js")),
    ("/link.js", SCRIPT, include_str!("link.js")),
    ("/login.js", SCRIPT, include_str!("login.js")),
    ("/notices.js", SCRIPT, include_str!("notices.js")),
    ("/page.js", SCRIPT, include_str!("page.js")),
    ("/partition.js", SCRIPT, include_str!("partition.js")),
    ("/queue.js", SCRIPT, include_str!("queue.js")),
    ("/queue-actions.js", SCRIPT, include_str!("queue-actions.js")),
    ("/queue-settings.js", SCRIPT, include_str!("queue-settings.js")),
    ("/queues.js", SCRIPT, include_str!("queues.js")),
    ("/rates.js", SCRIPT, include_str!("rates.js")),
    ("/record.js", SCRIPT, include_str!("record.js")),
    ("/records.js", SCRIPT, include_str!("records.js")),
    ("/redrive.js", SCRIPT, include_str!("redrive.js")),
    ("/replicas.js", SCRIPT, include_str!("replicas.js")),
    ("/reset.js", SCRIPT, include_str!("reset.js")),
    ("/router.js", SCRIPT, include_str!("router.js")),
    ("/search.js", SCRIPT, include_str!("search.js")),
    ("/send.js", SCRIPT, include_str!("send.js")),
    ("/series.js", SCRIPT, include_str!("series.js")),
    ("/session.js", SCRIPT, include_str!("session.js")),
    ("/table.js", SCRIPT, include_str!("table.js")),
    ("/tabs.js", SCRIPT, include_str!("tabs.js")),
    ("/throughput.js", SCRIPT, include_str!("throughput.js")),
    ("/topic.js", SCRIPT, include_str!("topic.js")),
    ("/topics.js", SCRIPT, include_str!("topics.js")),
    ("/traffic.js", SCRIPT, include_str!("traffic.js")),
    ("/transactions.js", SCRIPT, include_str!("transactions.js")),
    ("/users.js", SCRIPT, include_str!("users.js")),
    ("/widgets.js", SCRIPT, include_str!("widgets.js")),
];
const SCRIPT: &str = "text/javascript";
const LOGIN_PAGE: &str = include_str!("login.html");

/// Changes with the content of any file.
static VERSION: LazyLock<String> =
    LazyLock::new(|| format!("{:x}", BuildHasherDefault::<DefaultHasher>::new().hash_one(FILES)));
/// The page loads its scripts from the folder of their version, so that a browser can keep them.
static HOME_PAGE: LazyLock<String> = LazyLock::new(|| {
    include_str!("console.html").replace("/console.js", &format!("/files/{}/console.js", *VERSION))
});

pub(crate) fn routes() -> Router {
    let versioned = Router::new().route("/files/{version}/{name}", get(versioned_file));
    FILES.iter().fold(versioned, |routes, (path, kind, content)| {
        routes.route(path, get(async move || file(kind, content)))
    })
}

async fn versioned_file(Path((version, name)): Path<(String, String)>) -> Response {
    let Some((_, kind, content)) = FILES.iter().find(|(path, ..)| path[1..] == name) else {
        return StatusCode::NOT_FOUND.into_response();
    };

    // Behind a load balancer, a manager can be asked for the files of another version. A browser must not keep those.
    let mut response = file(kind, content);
    if version == *VERSION {
        response.headers_mut().insert(CACHE_CONTROL, HeaderValue::from_static("max-age=31536000, immutable"));
    }
    response
}

/// Whether a script of the console has sent a request. See `session.js`.
pub(crate) fn is_script(headers: &HeaderMap) -> bool {
    headers.get("x-requested-with").is_some_and(|sender| sender == "console")
}

fn is_browser(headers: &HeaderMap) -> bool {
    let accept = headers.get(ACCEPT).and_then(|accept| accept.to_str().ok()).unwrap_or_default();
    accept.split(',').any(|kind| kind.trim().starts_with("text/html"))
}

/// Gives a browser that is refused a page on which it can log in again. The status and the challenges are kept.
pub(crate) async fn offer_login(request: Request, next: Next) -> Response {
    let is_browser = is_browser(request.headers());
    let response = next.run(request).await;
    if !is_browser || !matches!(response.status(), StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN) {
        return response;
    }

    let mut page = file("text/html", LOGIN_PAGE);
    *page.status_mut() = response.status();
    for challenge in response.headers().get_all(WWW_AUTHENTICATE) {
        page.headers_mut().append(WWW_AUTHENTICATE, challenge.clone());
    }
    page
}

/// `GET /`: the console for browsers, and a list of pages for all others.
pub(crate) async fn home(headers: HeaderMap) -> Response {
    let mut response = match is_browser(&headers) {
        true => file("text/html", &HOME_PAGE),
        false => PAGES.into_response(),
    };
    response.headers_mut().insert(VARY, ACCEPT.as_str().parse().expect("a header name is a value"));
    response
}

fn file(kind: &str, content: &'static str) -> Response {
    let headers = [
        (CONTENT_TYPE, format!("{kind}; charset=utf-8")),
        (CONTENT_SECURITY_POLICY, POLICY.to_owned()),
        (X_CONTENT_TYPE_OPTIONS, "nosniff".to_owned()),
        (REFERRER_POLICY, "no-referrer".to_owned()),
        // Another version of the program may run here next.
        (CACHE_CONTROL, "no-cache".to_owned()),
    ];
    (headers, content).into_response()
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn home_for(accept: &'static str) -> (HeaderMap, String) {
        let headers = HeaderMap::from_iter([(ACCEPT, accept.parse().unwrap())]);
        let (parts, body) = home(headers).await.into_parts();
        let body = axum::body::to_bytes(body, usize::MAX).await.unwrap();
        (parts.headers, String::from_utf8(body.into()).unwrap())
    }

    #[tokio::test]
    async fn browsers_get_the_console_and_programs_get_text() {
        let (headers, page) = home_for("text/html,application/xhtml+xml,*/*;q=0.8").await;
        assert!(page.starts_with("<!doctype html>"));
        assert_eq!(headers[CONTENT_SECURITY_POLICY], POLICY);
        let (_, text) = home_for("*/*").await;
        assert!(text.starts_with("A manager of Flotilla.\nGET /healthz "), "{text}");
    }

    /// The policy allows no script and no style in the page itself, and the page needs nothing from elsewhere.
    #[test]
    fn the_page_consists_of_its_own_files() {
        let page = include_str!("console.html");
        for forbidden in ["<style", "style=", "onclick", "://", "<script>"] {
            assert!(!page.contains(forbidden), "{forbidden}");
        }
        for (path, _, content) in FILES {
            for forbidden in
                ["innerHTML", "outerHTML", "insertAdjacentHTML", "document.write", "eval(", "https:"]
            {
                assert!(!content.contains(forbidden), "{path}: {forbidden}");
            }
        }
    }

    /// One module that is missing keeps the whole page from starting.
    #[test]
    fn every_imported_module_is_served() {
        for (path, _, content) in FILES {
            for rest in content.split(" from \".").skip(1) {
                let module = rest.split('"').next().unwrap();
                assert!(FILES.iter().any(|(served, ..)| *served == module), "{path} imports {module}");
            }
        }
    }
}
