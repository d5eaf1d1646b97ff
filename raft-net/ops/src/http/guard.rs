//! Refuses requests that a foreign web page sends through the browser of someone who can reach this node.
//!
//! Such a page can send simple requests to any address, and names it in `Origin` or `Sec-Fetch-Site`. Or it lets its own
//! host name point to this broker (DNS rebinding). Then `Host` has that name, which contains a dot. So a name with a dot is
//! accepted only if the node's certificate has it, the operator allows it, or its domain is private.

use std::net::IpAddr;
use std::str::FromStr;
use std::sync::Arc;

use axum::extract::Request;
use axum::http::header::{HOST, ORIGIN};
use axum::http::{HeaderMap, StatusCode};
use axum::middleware::{Next, from_fn};
use axum::response::{IntoResponse, Response};
use axum::{Extension, Router};
use raft_net::Certificates;

use crate::input;

/// No name in these domains can be registered, so no foreign page has such a name. Docker uses `host.docker.internal`.
const PRIVATE_DOMAINS: [&str; 2] = [".internal", ".localhost"];

/// A value of `--allow-host`: a host name, or `*.DOMAIN` for all names in that domain, at any depth.
///
/// Letter case, a port and a final dot are ignored.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AllowedHost(String);

/// The text is not an [`AllowedHost`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("use a host name such as broker-1.example.com, or a domain such as *.example.com")]
pub struct AllowedHostError;

impl AllowedHost {
    /// The name or the pattern, in lower case.
    pub fn as_str(&self) -> &str {
        &self.0
    }

    fn matches(&self, name: &str) -> bool {
        self.0.strip_prefix('*').map_or(self.0 == name, |domain| name.ends_with(domain))
    }
}

impl FromStr for AllowedHost {
    type Err = AllowedHostError;

    fn from_str(text: &str) -> Result<Self, AllowedHostError> {
        let text = input::trim(text);
        let name = dns_name(text);
        let is_label = |label: &str| {
            !label.is_empty()
                && label.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte))
        };
        if name.strip_prefix("*.").unwrap_or(&name).split('.').all(is_label) {
            Ok(Self(name))
        } else if text.parse::<IpAddr>().is_ok() || is_ip_address(without_port(text)) {
            Ok(Self(text.to_ascii_lowercase()))
        } else {
            Err(AllowedHostError)
        }
    }
}

/// The names with a dot under which a server may be reached.
#[derive(Default)]
struct Hosts {
    allowed: Vec<AllowedHost>,
    certificates: Option<Arc<Certificates>>,
}

impl Hosts {
    fn check(&self, headers: &HeaderMap) -> Result<(), String> {
        let host = headers.get(HOST).and_then(|host| host.to_str().ok()).unwrap_or_default();
        if !is_own(host) && !self.contains(&dns_name(host)) {
            return Err(format!(
                "host '{host}' is refused: start the node with --allow-host for this name, or use its IP address, a name \
                 in its certificate, or a name without a dot"
            ));
        }
        check_site(headers)
    }

    fn contains(&self, name: &str) -> bool {
        self.allowed.iter().any(|allowed| allowed.matches(name))
            || self.certificates.as_ref().is_some_and(|certificates| certificates.is_valid_for(name))
    }
}

/// Makes [`check_request`] accept the `allowed` hosts on these routes, and the names that the certificate has at the time of
/// each request.
pub fn with_hosts(
    routes: Router,
    allowed: Vec<AllowedHost>,
    certificates: Option<Arc<Certificates>>,
) -> Router {
    routes.layer(Extension(Arc::new(Hosts { allowed, certificates })))
}

/// As [`check`], but also accepts the names that were passed to [`with_hosts`].
///
/// # Errors
/// What the user should do instead.
pub fn check_request(request: &Request) -> Result<(), String> {
    match request.extensions().get::<Arc<Hosts>>() {
        Some(hosts) => hosts.check(request.headers()),
        None => check(request.headers()),
    }
}

/// Checks that no foreign web page has sent a request with these headers.
///
/// # Errors
/// What the user should do instead.
pub fn check(headers: &HeaderMap) -> Result<(), String> {
    Hosts::default().check(headers)
}

/// As [`check`], but accepts any host. For pages that are harmless to read.
///
/// # Errors
/// What the user should do instead.
pub fn check_site(headers: &HeaderMap) -> Result<(), String> {
    let text = |name| headers.get(name).map(|value| value.to_str().unwrap_or("?"));
    let host = text(HOST.as_str()).unwrap_or_default();
    let is_same = |origin: &str| {
        ["http", "https"].iter().any(|scheme| origin.eq_ignore_ascii_case(&format!("{scheme}://{host}")))
    };
    if text(ORIGIN.as_str()).is_some_and(|origin| !is_same(origin))
        || text("sec-fetch-site").is_some_and(|site| !matches!(site, "same-origin" | "none"))
    {
        return Err("requests from other web sites are refused: use curl or a program".to_owned());
    }
    Ok(())
}

/// Whether a host, with or without a port, can only be meant for a machine of the user's own network.
fn is_own(host: &str) -> bool {
    let name = without_port(host);
    let is_private = || PRIVATE_DOMAINS.iter().any(|domain| dns_name(host).ends_with(domain));
    is_ip_address(name) || (!name.is_empty() && !name.contains(['.', ':', '[', '?'])) || is_private()
}

fn is_ip_address(name: &str) -> bool {
    name.strip_prefix('[').and_then(|name| name.strip_suffix(']')).unwrap_or(name).parse::<IpAddr>().is_ok()
}

fn without_port(host: &str) -> &str {
    let is_port = |port: &str| port.bytes().all(|digit| digit.is_ascii_digit());
    host.rsplit_once(':').filter(|(_, port)| is_port(port)).map_or(host, |(name, _)| name)
}

/// The name in lower case, without a port and a final dot.
fn dns_name(host: &str) -> String {
    let name = without_port(host);
    name.strip_suffix('.').unwrap_or(name).to_ascii_lowercase()
}

/// Lets everyone but foreign web pages read these endpoints.
pub fn readable(routes: Router) -> Router {
    routes.layer(from_fn(refuse_other_sites))
}

async fn refuse_other_sites(request: Request, next: Next) -> Response {
    match check_site(request.headers()) {
        Ok(()) => next.run(request).await,
        Err(why) => (StatusCode::FORBIDDEN, why + "\n").into_response(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn is_refused(headers: &[(&'static str, &'static str)]) -> bool {
        let headers = headers.iter().map(|(name, value)| {
            (name.parse().expect("a header name"), value.parse().expect("a header value"))
        });
        check(&headers.collect()).is_err()
    }

    #[test]
    fn hosts_that_only_the_own_network_knows_are_accepted() {
        for host in ["127.0.0.1:8001", "10.0.0.7", "[::1]:8001", "[::1]", "localhost:8001", "broker-1"] {
            assert!(!is_refused(&[("host", host)]), "{host}");
        }
        for host in
            ["evil.example:8001", "evil.example", "127.0.0.1.evil.example", "", "a.b:c", "[evil.example]"]
        {
            assert!(is_refused(&[("host", host)]), "{host}");
        }
        assert!(is_refused(&[]));
    }

    #[test]
    fn a_private_domain_must_end_the_name() {
        for host in ["host.docker.internal:8001", "Sqs.Localhost."] {
            assert!(!is_refused(&[("host", host)]), "{host}");
        }
        for host in ["a.internal.example", "a.xinternal", "localhost.example"] {
            assert!(is_refused(&[("host", host)]), "{host}");
        }
    }

    #[test]
    fn requests_of_other_web_sites_are_refused() {
        let host = ("host", "127.0.0.1:8001");
        assert!(!is_refused(&[host, ("origin", "http://127.0.0.1:8001"), ("sec-fetch-site", "same-origin")]));
        assert!(!is_refused(&[host, ("sec-fetch-site", "none")]));
        assert!(is_refused(&[host, ("origin", "http://evil.example")]));
        assert!(is_refused(&[host, ("origin", "null")]));
        assert!(is_refused(&[host, ("sec-fetch-site", "cross-site")]), "an image has no origin");
    }

    #[test]
    fn harmless_pages_have_any_host_but_no_other_web_site() {
        let headers = |site: Option<&str>| {
            let site = site.map(|site| (ORIGIN, site.parse().expect("a header value")));
            let host = (HOST, "broker-1.example:8001".parse().expect("a header value"));
            site.into_iter().chain([host]).collect::<HeaderMap>()
        };
        assert!(check(&headers(None)).is_err());
        assert_eq!(check_site(&headers(None)), Ok(()));
        assert!(check_site(&headers(Some("http://evil.example"))).is_err());
    }

    fn accepts(hosts: &Hosts, host: &str) -> bool {
        hosts.check(&HeaderMap::from_iter([(HOST, host.parse().expect("a header value"))])).is_ok()
    }

    #[test]
    fn allowed_hosts_are_accepted_in_any_spelling() {
        let allowed = [" Queue.Example.com:443", "*.svc.cluster.local.", "::1"];
        let hosts = Hosts { allowed: allowed.map(|host| host.parse().unwrap()).to_vec(), certificates: None };
        for host in ["queue.example.com", "QUEUE.example.com.:8001", "broker-1.shop.svc.cluster.local:8001"] {
            assert!(accepts(&hosts, host), "{host}");
        }
        for host in
            ["a.queue.example.com", "svc.cluster.local", "xsvc.cluster.local", "queue.example.com.evil"]
        {
            assert!(!accepts(&hosts, host), "{host}");
        }
        for invalid in ["", "*", "*.", "a.*.com", "*a.com", "https://a.com", "a b.com"] {
            assert_eq!(invalid.parse::<AllowedHost>(), Err(AllowedHostError), "{invalid}");
        }
    }

    #[test]
    fn the_names_of_the_current_certificate_are_accepted() {
        let (dir, node) = (tempfile::tempdir().unwrap(), raft_core::NodeId::new(1));
        let authority = raft_net::security::Authority::create(dir.path()).unwrap();
        let issue =
            |host: &str| authority.node(node, &[host.to_owned()], std::time::Duration::from_secs(3600));
        issue("broker-1.example").unwrap();
        let certificates = Arc::new(Certificates::load(dir.path(), node).unwrap());
        let hosts = Hosts { allowed: Vec::new(), certificates: Some(certificates.clone()) };
        let accepted = || {
            ["Broker-1.example:8001", "a.queue.example", "a.b.queue.example"]
                .map(|host| accepts(&hosts, host))
        };
        assert_eq!(accepted(), [true, false, false]);
        for file in raft_net::security::node_files(node) {
            std::fs::remove_file(dir.path().join(file)).unwrap();
        }
        issue("*.queue.example").unwrap();
        assert!(certificates.reload().unwrap());
        assert_eq!(accepted(), [false, true, false]);
    }
}
