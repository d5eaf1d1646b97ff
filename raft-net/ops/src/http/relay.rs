//! How a node tells another one whose request it relays.
//!
//! The user and its address travel as one query parameter, and not as a header. A broker of an earlier version refuses an
//! unknown parameter, whereas it would ignore a header, and serve the request with all the rights of a node.

use std::net::IpAddr;

use hyper::Uri;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};

use super::query::{decode, pairs};

const PARAMETER: &str = "on_behalf_of";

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
        let value = format!("{}@{}", self.user.as_deref().unwrap_or_default(), self.from);
        let separator = if target.contains('?') { '&' } else { '?' };
        format!("{target}{separator}{PARAMETER}={}", utf8_percent_encode(&value, NON_ALPHANUMERIC))
    }

    /// Takes the caller out of a target, if that is its last parameter. One that the client itself has added stays, and is
    /// refused as unknown.
    pub fn take_from(uri: &mut Uri) -> Option<Self> {
        let (_, encoded) = pairs(uri).last().filter(|(name, _)| *name == PARAMETER)?;
        let value = String::from_utf8(decode(encoded)).ok()?;
        let (user, from) = value.rsplit_once('@')?;
        let caller =
            Self { user: Some(user.to_owned()).filter(|user| !user.is_empty()), from: from.parse().ok()? };
        let target = uri.path_and_query()?.as_str().strip_suffix(&format!("{PARAMETER}={encoded}"))?;
        *uri = target.trim_end_matches(['?', '&']).parse().ok()?;
        Some(caller)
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
