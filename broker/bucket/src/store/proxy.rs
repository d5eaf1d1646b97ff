//! Decides which requests use a proxy, from `HTTP_PROXY`, `HTTPS_PROXY` and `NO_PROXY`.

use std::net::IpAddr;

use hyper::Uri;
use hyper_util::client::proxy::matcher::{Intercept, Matcher};

use super::variables::Environment;

#[derive(Debug)]
pub(super) struct Proxies {
    matcher: Matcher,
    need_tls: bool,
}

impl Proxies {
    pub(super) fn none() -> Self {
        Self { matcher: Matcher::builder().build(), need_tls: false }
    }

    pub(super) fn read(environment: Environment) -> Self {
        let http = proxy_in(environment, ["HTTP_PROXY", "http_proxy"]);
        let https = proxy_in(environment, ["HTTPS_PROXY", "https_proxy"]);
        let exceptions = environment.first(&["NO_PROXY", "no_proxy"]).unwrap_or_default();

        // The matcher would apply `*` only to names, and not to addresses.
        let exceptions: Vec<&str> = exceptions.split([',', ' ']).map(plain_exception).collect();
        if exceptions.contains(&"*") {
            return Self::none();
        }
        let exceptions = exceptions.join(",");

        let need_tls = http.to_ascii_lowercase().starts_with("https:");
        Self { matcher: Matcher::builder().http(http).https(https).no(exceptions).build(), need_tls }
    }

    /// Whether even a request to an `http` URL can need TLS, because its proxy does.
    pub(super) fn need_tls(&self) -> bool {
        self.need_tls
    }

    /// The proxy for a server. Loopback addresses have none, because a proxy would connect to its own machine.
    pub(super) fn of(&self, server: &Uri) -> Option<Intercept> {
        let host = host_of(server);
        let is_loopback = is_localhost(host) || host.parse::<IpAddr>().is_ok_and(|ip| ip.is_loopback());
        self.matcher.intercept(server).filter(|_| !is_loopback)
    }
}

/// The URL of a proxy, or an empty string. Other programs share these variables, so an unsupported value is not fatal.
fn proxy_in(environment: Environment, names: [&str; 2]) -> String {
    let Some(value) = environment.first(&names) else { return String::new() };

    let uri = value.parse::<Uri>().ok().filter(|uri| !host_of(uri).is_empty());
    if uri.is_some_and(|uri| matches!(uri.scheme_str(), None | Some("http" | "https"))) {
        // The matcher ends the password at the first `@`, which would make the rest of it a part of the host.
        let extra = value.matches('@').count().saturating_sub(1);
        return value.replacen('@', "%40", extra);
    }

    // The value can contain a password.
    tracing::warn!(
        "requests to the bucket ignore {}, because it is not a URL such as http://HOST:PORT",
        names[0]
    );
    String::new()
}

/// Reduces `*.example.com` and `example.com:9000` in `NO_PROXY` to the form that the matcher understands.
fn plain_exception(exception: &str) -> &str {
    let exception = exception.trim_start_matches("*.");
    match exception.split_once(':') {
        Some((host, port)) if port.parse::<u16>().is_ok() => host,
        _ => exception,
    }
}

/// The host, without the brackets of an IPv6 address.
pub(super) fn host_of(uri: &Uri) -> &str {
    uri.host().unwrap_or_default().trim_matches(['[', ']'])
}

/// Whether RFC 6761 reserves the name for loopback. Not every resolver follows that.
pub(super) fn is_localhost(host: &str) -> bool {
    host == "localhost" || host.ends_with(".localhost")
}
