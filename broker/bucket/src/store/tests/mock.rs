//! An HTTP server that records its requests and answers them with a function, and the environment of one test.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::convert::Infallible;
use std::path::Path;
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Request, Response};
use hyper_util::rt::TokioIo;
use tokio::net::TcpListener;
use url::form_urlencoded;

use crate::store::{BucketUrl, Store, StoreError};

pub(super) const AWS_KEYS: [(&str, &str); 2] =
    [("AWS_ACCESS_KEY_ID", "id"), ("AWS_SECRET_ACCESS_KEY", "hidden")];

thread_local! {
    static VARIABLES: RefCell<BTreeMap<String, String>> = RefCell::default();
}

pub(super) type Reply = Response<Full<Bytes>>;

#[derive(Clone, Debug)]
pub(super) struct Seen(pub(super) Request<Bytes>);

impl Seen {
    /// The method and the target, as in the request line.
    pub(super) fn line(&self) -> String {
        format!("{} {}", self.0.method(), self.0.uri())
    }

    /// Empty if the header is missing.
    pub(super) fn header(&self, name: &str) -> &str {
        self.0.headers().get(name).map_or("", |value| value.to_str().unwrap())
    }

    /// A parameter of the query or of the form in the body. Empty if it is missing.
    pub(super) fn parameter(&self, name: &str) -> String {
        let query = form_urlencoded::parse(self.0.uri().query().unwrap_or_default().as_bytes());
        let mut pairs = query.chain(form_urlencoded::parse(self.0.body()));
        pairs.find(|(key, _)| key == name).map(|(_, value)| value.into_owned()).unwrap_or_default()
    }
}

pub(super) struct Mock {
    pub(super) port: u16,
    pub(super) url: String,
    seen: Arc<Mutex<Vec<Seen>>>,
}

impl Mock {
    /// The server stops with the runtime of the test.
    pub(super) async fn start(answer: impl Fn(&Seen) -> Reply + Send + Sync + 'static) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = listener.local_addr().unwrap().port();
        let seen = Arc::new(Mutex::new(Vec::new()));

        let answer = Arc::new(answer);
        let log = seen.clone();
        let service = service_fn(move |request: Request<Incoming>| {
            let answer = answer.clone();
            let log = log.clone();
            async move {
                let (head, body) = request.into_parts();
                let request = Seen(Request::from_parts(head, body.collect().await.unwrap().to_bytes()));
                log.lock().unwrap().push(request.clone());
                Ok::<_, Infallible>(answer(&request))
            }
        });

        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                tokio::spawn(http1::Builder::new().serve_connection(TokioIo::new(stream), service.clone()));
            }
        });

        Self { port, url: format!("http://127.0.0.1:{port}"), seen }
    }

    /// A server that gives the same answer to each request.
    pub(super) async fn always(status: u16, body: impl Into<String>) -> Self {
        let body = body.into();
        Self::start(move |_| reply(status, body.clone())).await
    }

    pub(super) fn seen(&self) -> Vec<Seen> {
        self.seen.lock().unwrap().clone()
    }

    pub(super) fn lines(&self) -> Vec<String> {
        self.seen().iter().map(Seen::line).collect()
    }

    /// The S3 bucket `b` on this server. `rest` follows its name in the URL.
    pub(super) fn s3(&self, rest: &str) -> Arc<dyn Store> {
        open(&format!("{}/b{rest}", self.url), None, &AWS_KEYS).unwrap()
    }

    /// The URL of the container `c` on this server.
    pub(super) fn azure_url(&self, options: &str) -> String {
        format!("az://c/p?account=acme&endpoint={}/acme{options}", self.url)
    }
}

/// A response without any optional header.
pub(super) fn reply(status: u16, body: impl Into<Bytes>) -> Reply {
    Response::builder().status(status).body(Full::new(body.into())).unwrap()
}

pub(super) fn with_header(mut reply: Reply, name: &'static str, value: &str) -> Reply {
    reply.headers_mut().insert(name, value.parse().unwrap());
    reply
}

pub(super) fn error(code: &str) -> String {
    format!("<Error><Code>{code}</Code><Message>No.</Message></Error>")
}

/// Opens a bucket that sees only these variables, so the environment of the test's process has no effect.
pub(super) fn open(
    url: &str,
    keys: Option<&Path>,
    variables: &[(&str, &str)],
) -> Result<Arc<dyn Store>, String> {
    VARIABLES.set(variables.iter().map(|&(name, value)| (name.to_owned(), value.to_owned())).collect());

    let variables = |name: &str| VARIABLES.with_borrow(|variables| variables.get(name).cloned());
    url.parse::<BucketUrl>()?.open(keys, variables, |_| Ok(trusting_nothing()))
}

#[allow(deprecated, reason = "the program uses ring too")]
fn trusting_nothing() -> Arc<tokio_rustls::rustls::ClientConfig> {
    use tokio_rustls::rustls::{ClientConfig, RootCertStore, crypto};

    let builder = ClientConfig::builder_with_provider(crypto::ring::default_provider().into());
    let builder = builder.with_safe_default_protocol_versions().unwrap();
    Arc::new(builder.with_root_certificates(RootCertStore::empty()).with_no_client_auth())
}

#[track_caller]
pub(super) fn refused<T: std::fmt::Debug>(result: Result<T, StoreError>) -> String {
    match result {
        Err(StoreError::Refused(why)) => why,
        other => panic!("expected a refusal, but got {other:?}"),
    }
}

#[track_caller]
pub(super) fn unavailable<T: std::fmt::Debug>(result: Result<T, StoreError>) -> String {
    match result {
        Err(StoreError::Unavailable(why)) => why,
        other => panic!("expected an outage, but got {other:?}"),
    }
}

#[track_caller]
pub(super) fn assert_contains(text: &str, part: &str) {
    assert!(text.contains(part), "'{part}' is not in: {text}");
}
