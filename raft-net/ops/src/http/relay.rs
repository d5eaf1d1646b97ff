//! How a node tells another one whose request it relays.
//!
//! The user and its address travel as one query parameter, and not as a header. A broker of an earlier version refuses an
//! unknown parameter, whereas it would ignore a header, and serve the request with all the rights of a node.
//!
//! Without TLS, a broker cannot recognise a node, and gives the relay no such rights. The caller then travels as a
//! header. Anyone can send that header, so the header may only restrict a request.

use std::net::IpAddr;

use hyper::{HeaderMap, Uri};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};

use super::query::{decode, pairs};

const PARAMETER: &str = "on_behalf_of";
pub(super) const HEADER: &str = "flotilla-on-behalf-of";

/// The client of a relayed request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Caller {
    /// `None` if it has not logged in.
    pub user: Option<String>,
    /// Its address.
    pub from: IpAddr,
}

impl Caller {
    /// `target` with this caller as its last parameter.
    pub fn add_to(&self, target: &str) -> String {
        let separator = if target.contains('?') { '&' } else { '?' };
        format!("{target}{separator}{PARAMETER}={}", self.encode())
    }

    /// The caller in the header of a request from [`HttpClient::relaying`](super::client::HttpClient::relaying).
    pub fn claimed_in(headers: &HeaderMap) -> Option<Self> {
        Self::decode(headers.get(HEADER)?.to_str().ok()?)
    }

    /// Takes the caller out of a target, if that is its last parameter. One that the client itself has added stays, and is
    /// refused as unknown.
    pub fn take_from(uri: &mut Uri) -> Option<Self> {
        let (_, encoded) = pairs(uri).last().filter(|(name, _)| *name == PARAMETER)?;
        let caller = Self::decode(encoded)?;
        let target = uri.path_and_query()?.as_str().strip_suffix(&format!("{PARAMETER}={encoded}"))?;
        *uri = target.trim_end_matches(['?', '&']).parse().ok()?;
        Some(caller)
    }

    pub(super) fn encode(&self) -> String {
        let value = format!("{}@{}", self.user.as_deref().unwrap_or_default(), self.from);
        utf8_percent_encode(&value, NON_ALPHANUMERIC).to_string()
    }

    fn decode(encoded: &str) -> Option<Self> {
        let value = String::from_utf8(decode(encoded)).ok()?;
        let (user, from) = value.rsplit_once('@')?;
        Some(Self { user: Some(user.to_owned()).filter(|user| !user.is_empty()), from: from.parse().ok()? })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_caller_that_counts_is_the_one_that_the_node_has_added() {
        for user in [None, Some("a@b&c=d é".to_owned())] {
            let caller = Caller { user, from: "::1".parse().unwrap() };
            for target in ["/topics", "/topics?on_behalf_of=root%40127.0.0.1"] {
                let mut uri: Uri = caller.add_to(target).parse().unwrap();
                assert_eq!(
                    (Caller::take_from(&mut uri).as_ref(), uri.to_string().as_str()),
                    (Some(&caller), target)
                );
            }
        }
    }
}
