//! The flags with which a broker accepts tokens.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use axum::http::Uri;
use broker_client::security::Tls;
use broker_kafka::{FetchKeys, TokenRules, Tokens};
use clap::Args;
use flotilla_ops::http::client::{self, HttpClient};
use raft_net::HostPort;

/// The file in the data directory with the last keys from a URL.
const CACHE_FILE: &str = "token-keys";
/// Providers publish a few kilobytes. The cache holds 1 MiB with the URL.
const MAX_RESPONSE_BYTES: usize = 512 << 10;

/// Whose tokens clients may show in place of a password (OAUTHBEARER).
#[derive(Args, Clone, Debug, Default)]
pub struct TokenArgs {
    /// The file or the HTTPS URL with the public keys of an identity provider (a JWK set). Clients can then
    /// authenticate with that provider's OAuth tokens. The broker reloads the keys when they change.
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
    /// Reads the keys, if there should be any. `data` is the broker's directory. Blocks on the disk, and sends nothing.
    ///
    /// # Errors
    /// If the file has no usable key, or the URL is invalid.
    pub fn load(&self, data: &Path) -> Result<Option<Arc<Tokens>>, String> {
        let Self { token_keys, token_issuer, token_audience, token_user } = self;
        let (Some(keys), Some(issuer), Some(audience)) = (token_keys, token_issuer, token_audience) else {
            return Ok(None);
        };
        let user_claim = token_user.clone().unwrap_or_else(|| "sub".to_owned());
        let rules = TokenRules { issuer: issuer.clone(), audience: audience.clone(), user_claim };

        let tokens = match keys.to_str().filter(|text| text.contains("://")) {
            Some(url) => {
                let fetch = fetcher(url).map_err(|why| format!("cannot use token-keys: {why}"))?;
                Tokens::of_url(url, fetch, data.join(CACHE_FILE), rules)
            }
            None => Tokens::open(keys, rules).map_err(|why| why.to_string())?,
        };
        Ok(Some(Arc::new(tokens)))
    }
}

fn fetcher(url: &str) -> Result<FetchKeys, String> {
    let url: Uri = url.parse().map_err(|why| format!("the URL is invalid: {why}"))?;
    let Some(authority) = url.authority().filter(|_| url.scheme_str() == Some("https")) else {
        return Err(
            "the URL must begin with https, because anyone who can change the keys can log in as any user"
                .to_owned(),
        );
    };
    if authority.as_str().contains('@') {
        return Err("the URL must contain no login".to_owned());
    }

    let address =
        HostPort::new(authority.host().trim_matches(['[', ']']), authority.port_u16().unwrap_or(443));
    let address = address.map_err(|why| why.to_string())?;
    let target = url.path_and_query().map_or("/", |target| target.as_str()).to_owned();

    let tls = Tls::default().load().map_err(|why| why.to_string())?;
    let client =
        HttpClient::new(client::Tls::Client(tls), MAX_RESPONSE_BYTES).with_host_header(authority.as_str());
    let request = Arc::new((client, address, target));

    Ok(Box::new(move || {
        let request = request.clone();
        Box::pin(async move {
            let (client, address, target) = &*request;
            let response =
                client.send(address, "GET", target, None).await.map_err(|why| format!("{address}: {why}"))?;
            match response.status.is_success() {
                true => Ok(response.body.into_bytes()),
                false => Err(format!("{address} returned {}", response.status)),
            }
        })
    }))
}
