//! The flags with which a broker accepts tokens.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use broker_kafka::{TokenRules, Tokens};
use clap::Args;

/// Whose tokens clients may show in place of a password (OAUTHBEARER).
#[derive(Args, Clone, Debug, Default)]
pub struct TokenArgs {
    /// The file with the public keys of an identity provider (a JWK set). Clients can then authenticate with that
    /// provider's OAuth tokens. The broker reloads the file when it changes.
    #[arg(long, value_name = "FILE", requires_all = ["certs", "token_issuer", "token_audience"], conflicts_with = "plain_kafka")]
    pub token_keys: Option<PathBuf>,
    /// The issuer (`iss` claim) that an OAuth token must have.
    #[arg(long, value_name = "NAME", requires = "token_keys")]
    pub token_issuer: Option<String>,
    /// The audience (`aud` claim) that an OAuth token must have.
    #[arg(long, value_name = "NAME", requires = "token_keys")]
    pub token_audience: Option<String>,
    /// The claim of an OAuth token that contains the user name. Default: sub.
    #[arg(long, value_name = "CLAIM", requires = "token_keys")]
    pub token_user: Option<String>,
}

impl TokenArgs {
    /// Reads the keys, if there should be any. Blocks on the disk.
    ///
    /// # Errors
    /// If the file has no usable key.
    pub fn load(&self) -> io::Result<Option<Arc<Tokens>>> {
        let Self { token_keys, token_issuer, token_audience, token_user } = self;
        let (Some(file), Some(issuer), Some(audience)) = (token_keys, token_issuer, token_audience) else {
            return Ok(None);
        };
        let (issuer, audience) = (issuer.clone(), audience.clone());
        let user_claim = token_user.clone().unwrap_or_else(|| "sub".to_owned());
        Tokens::open(file, TokenRules { issuer, audience, user_claim }).map(|tokens| Some(Arc::new(tokens)))
    }
}
