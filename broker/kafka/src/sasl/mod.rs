//! The server's side of a login (SASL), without I/O: it turns messages of a client into messages for it.
//!
//! - `scram`: the client proves that it knows the password, and does not send it. Takes two messages.
//! - [`PlainLogin`]: the client sends the password. Needs TLS or `sasl.plain.without.tls.enable`.
//! - `token`: the client sends a token of an identity provider. Needs TLS, and the provider's keys.
//!
//! The requests SaslHandshake and SaslAuthenticate carry these messages. `SaslState` is what a connection remembers
//! between them.

#[cfg(any(test, feature = "testing"))]
pub(crate) mod fuzz;
mod scram;
#[cfg(test)]
mod tests;
pub(crate) mod token;

use std::sync::Arc;

use manager_metadata::access::Mechanism;
use manager_metadata::configs::ClusterConfigs;

use crate::listener::Login;
use token::Tokens;

pub(crate) use manager_metadata::auth::{Decoys, LoginError, Passwords, PlainLogin, text};
pub(crate) use scram::{ClientFirst, Exchange, ServerNonce};

/// Checks who a client is, by its password or its token.
#[derive(Clone, Debug, Default)]
pub struct Authenticator {
    /// Checks passwords against the credentials in the metadata.
    pub passwords: Passwords,
    /// `None` if no token is accepted.
    pub tokens: Option<Arc<Tokens>>,
    /// Whether HTTP and SQS clients must log in even while access control is off. Each Kafka listener has its own rule.
    pub requires_http_login: bool,
    /// Whether a client on another machine must log in to change users, access keys or ACLs, even while access control
    /// is off. A stranger could otherwise create the login that a listener requires, or remove a deny ACL.
    pub guards_accounts: bool,
    /// The rule of the broker's most permissive port, including HTTP.
    pub laxest_login: Login,
}

/// How far a client has come with its login. Each message takes it and puts back the next one, so that no message counts
/// twice, and a failure leaves nothing behind.
#[derive(Debug, Default)]
pub(crate) enum SaslState {
    /// It has not chosen a method yet.
    #[default]
    NotBegun,
    /// It has chosen one, and sent no message.
    Chosen(Method),
    /// It has the server's first message of SCRAM.
    Challenged(Mechanism, Exchange),
}

/// How a client can log in.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Method {
    /// With a proof.
    Scram(Mechanism),
    /// With the password itself (RFC 4616).
    Plain,
    /// With a token of an identity provider (RFC 7628).
    Token,
}

impl Method {
    /// The methods for a connection, the best one first.
    pub(crate) fn offered(
        is_encrypted: bool,
        authenticator: &Authenticator,
        configs: &ClusterConfigs,
    ) -> impl Iterator<Item = Self> {
        let scram = Mechanism::ALL.into_iter().rev().map(Self::Scram);
        let has_tokens = is_encrypted && authenticator.tokens.is_some();
        let has_plain = is_encrypted || configs.allows_plain_without_tls();
        scram.chain(has_plain.then_some(Self::Plain)).chain(has_tokens.then_some(Self::Token))
    }

    /// Its registered name.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Scram(mechanism) => mechanism.name(),
            Self::Plain => "PLAIN",
            Self::Token => "OAUTHBEARER",
        }
    }
}
