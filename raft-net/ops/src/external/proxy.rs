//! Decides which requests use a proxy, from `HTTP_PROXY`, `HTTPS_PROXY`, `ALL_PROXY` and `NO_PROXY`.

use std::net::IpAddr;

use hyper::Uri;
use hyper_util::client::proxy::matcher::{Intercept, Matcher};

use super::{host_of, is_https, is_localhost};
use crate::input::trim;

/// The proxies of the environment, and the hosts that are reached without them.
#[derive(Debug)]
pub struct Proxies {
    matcher: Matcher,
    need_tls: bool,
    /// The names of the variables that contain the proxies, for messages.
    http_variable: &'static str,
    https_variable: &'static str,
}

/// A variable that is set.
#[derive(Default)]
struct Variable {
    name: &'static str,
    value: String,
}

impl Proxies {
    /// Reaches every server directly.
    pub fn none() -> Self {
        Self { matcher: Matcher::builder().build(), need_tls: false, http_variable: "", https_variable: "" }
    }

    /// Reads the variables of this process.
    pub fn from_env() -> Self {
        Self::read(|name| std::env::var(name).ok())
    }

    /// Reads the variables with this function. An empty variable counts as unset.
    pub fn read(variables: impl Fn(&str) -> Option<String>) -> Self {
        let first = |names: &[&'static str]| {
            let read = |name| Some(Variable { name, value: trim(&variables(name)?).to_owned() });
            names.iter().copied().filter_map(read).find(|set| !set.value.is_empty()).unwrap_or_default()
        };

        // The matcher would apply `*` only to names, and not to addresses.
        let exceptions = first(&["NO_PROXY", "no_proxy"]).value;
        let exceptions: Vec<&str> = exceptions.split([',', ' ']).map(plain_exception).collect();
        if exceptions.contains(&"*") {
            return Self::none();
        }

        let http = first(&["HTTP_PROXY", "http_proxy", "ALL_PROXY", "all_proxy"]);
        let https = first(&["HTTPS_PROXY", "https_proxy", "ALL_PROXY", "all_proxy"]);
        let http_url = http.proxy_url();
        let https_url = if https.name == http.name { http_url.clone() } else { https.proxy_url() };

        Self {
            need_tls: http_url.to_ascii_lowercase().starts_with("https:"),
            matcher: Matcher::builder().http(http_url).https(https_url).no(exceptions.join(",")).build(),
            http_variable: http.name,
            https_variable: https.name,
        }
    }

    /// Whether even a request to an `http` URL can need TLS, because its proxy does.
    pub fn need_tls(&self) -> bool {
        self.need_tls
    }

    /// The proxy for a server. A server on this machine has none, because a proxy would connect to its own machine.
    pub(super) fn of(&self, server: &Uri) -> Option<Intercept> {
        let host = host_of(server);
        let address = host.parse::<IpAddr>().map(|address| address.to_canonical());
        let is_local = is_localhost(host) || address.is_ok_and(|ip| ip.is_loopback() || ip.is_unspecified());

        self.matcher.intercept(server).filter(|_| !is_local)
    }

    /// The name of the variable that contains the proxy for a server.
    pub(super) fn variable_of(&self, server: &Uri) -> &'static str {
        if is_https(server) { self.https_variable } else { self.http_variable }
    }
}

impl Variable {
    /// The URL of a proxy, or an empty string. Other programs share these variables, so an unsupported value is not
    /// fatal.
    fn proxy_url(&self) -> String {
        let Self { name, value } = self;
        if value.is_empty() {
            return String::new();
        }

        let uri = value.parse::<Uri>().ok().filter(|uri| !host_of(uri).is_empty());
        if uri.is_some_and(|uri| matches!(uri.scheme_str(), None | Some("http" | "https"))) {
            // The matcher ends the password at the first `@`, which would make the rest of it a part of the host.
            let extra = value.matches('@').count().saturating_sub(1);
            return value.replacen('@', "%40", extra);
        }

        // The value can contain a password.
        tracing::warn!("outgoing requests ignore {name}, because it is not a URL such as http://HOST:PORT");
        String::new()
    }
}

/// Reduces `*.example.com` and `example.com:9000` in `NO_PROXY` to the form that the matcher understands.
fn plain_exception(exception: &str) -> &str {
    let exception = exception.trim_start_matches("*.");
    match exception.split_once(':') {
        Some((host, port)) if port.parse::<u16>().is_ok() => host,
        _ => exception,
    }
}
