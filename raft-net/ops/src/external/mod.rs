//! HTTP to servers outside the cluster: buckets, schema registries and identity providers.
//!
//! These requests obey the proxy variables and have a `User-Agent`. Requests between Flotilla's own programs use
//! `http::client` instead, which never uses a proxy.
//!
//! | module | job |
//! |---|---|
//! | `download` | gets a small document, and follows redirects |
//! | `transport` | sends one request, and explains a failure |
//! | `connector` | opens a connection, directly or through a proxy |
//! | `proxy` | decides which servers are reached through a proxy |

mod connector;
mod download;
mod proxy;
#[cfg(test)]
mod tests;
mod transport;

use hyper::Uri;
use hyper::header::HeaderValue;

pub use connector::Tls;
pub use download::{Document, Downloader};
pub use proxy::Proxies;
pub use transport::{SendError, Transport, one_line};
pub use url::Url;

/// Some firewalls refuse a request without this header.
const AGENT: HeaderValue = HeaderValue::from_static(concat!("flotilla/", env!("CARGO_PKG_VERSION")));

/// The host, without the brackets of an IPv6 address.
fn host_of(uri: &Uri) -> &str {
    uri.host().unwrap_or_default().trim_matches(['[', ']'])
}

fn is_https(uri: &Uri) -> bool {
    uri.scheme_str() == Some("https")
}

/// Whether RFC 6761 reserves the name for loopback. Not every resolver follows that.
fn is_localhost(host: &str) -> bool {
    host == "localhost" || host.ends_with(".localhost")
}
