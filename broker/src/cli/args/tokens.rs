//! The flags with which a broker accepts tokens.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use broker_client::security::Tls;
use broker_kafka::{FetchKeys, TokenRules, Tokens};
use clap::Args;
use flotilla_ops::external::{Downloader, Proxies, Url};
use flotilla_ops::input::trim;

/// The file in the data directory with the last keys from a URL.
const CACHE_FILE: &str = "token-keys";
/// Providers publish a few kilobytes. The cache holds 1 MiB with the URL.
const MAX_RESPONSE_BYTES: usize = 512 << 10;

/// Whose tokens clients may show in place of a password (OAUTHBEARER).
#[derive(Args, Clone, Debug, Default)]
pub struct TokenArgs {
    /// The file or the HTTPS URL with the public keys of an identity provider (a JWK set). Clients can then
    /// authenticate with that provider's OAuth tokens. The broker reloads the keys when they change. All ports then
    /// require a login, unless you set the login of the listener kafka to cluster.
    #[arg(long, value_name = "FILE", requires_all = ["certs", "token_issuer", "token_audience"], conflicts_with = "plain_kafka")]
    pub token_keys: Option<PathBuf>,
    /// The issuer (`iss` claim) that an OAuth token must have.
    #[arg(long, value_name = "NAME", requires = "token_keys")]
    pub token_issuer: Option<String>,
    /// The audience (`aud` claim) that an OAuth token must have.
    #[arg(long, value_name = "NAME", requires = "token_keys")]
    pub token_audience: Option<String>,
    /// The claim of an OAuth token that must contain the audience, such as `client_id` or `scope` for Amazon Cognito,
    /// whose access tokens have no `aud`. Default: aud.
    #[arg(long, value_name = "CLAIM", requires = "token_keys")]
    pub token_audience_claim: Option<String>,
    /// The claim of an OAuth token that contains the user name. Default: sub.
    #[arg(long, value_name = "CLAIM", requires = "token_keys")]
    pub token_user: Option<String>,
}

impl TokenArgs {
    /// Reads the keys, if there should be any. `data` is the broker's directory. Blocks on the disk, and sends nothing.
    ///
    /// # Errors
    /// If the file has no usable key, the URL is invalid, or a setting is empty.
    pub fn load(&self, data: &Path) -> Result<Option<Arc<Tokens>>, String> {
        let Some(keys) = &self.token_keys else { return Ok(None) };
        let rules = self.rules()?;

        let tokens = match keys.to_str().filter(|text| text.contains("://")) {
            Some(url) => {
                let fetch = fetcher(url).map_err(|why| format!("cannot use token-keys: {why}"))?;
                Tokens::of_url(url, fetch, data.join(CACHE_FILE), rules)
            }
            None => Tokens::open(keys, rules).map_err(|why| why.to_string())?,
        };
        Ok(Some(Arc::new(tokens)))
    }

    fn rules(&self) -> Result<TokenRules, String> {
        let filled = |value: Option<&str>, name: &str, remedy: &str| {
            let value = value.filter(|value| !trim(value).is_empty());
            value.map(str::to_owned).ok_or_else(|| format!("{name} is empty: {remedy}"))
        };
        let audience_claim = self.token_audience_claim.as_deref().or(Some("aud"));
        let user_claim = self.token_user.as_deref().or(Some("sub"));
        let audience_remedy = "set it to the audience of this cluster's tokens. If the tokens have no `aud` claim, \
                               also set token-audience-claim to the claim to check instead, such as client_id";

        Ok(TokenRules {
            issuer: filled(
                self.token_issuer.as_deref(),
                "token-issuer",
                "set it to the `iss` claim of the tokens",
            )?,
            audience: filled(self.token_audience.as_deref(), "token-audience", audience_remedy)?,
            audience_claim: filled(
                audience_claim,
                "token-audience-claim",
                "name a claim, such as client_id",
            )?,
            user_claim: filled(user_claim, "token-user", "name a claim, such as sub")?,
        })
    }
}

fn fetcher(url: &str) -> Result<FetchKeys, String> {
    let url = Url::parse(url).map_err(|why| format!("the URL is invalid: {why}"))?;
    if url.scheme() != "https" {
        return Err(
            "the URL must begin with https, because anyone who can change the keys can log in as any user"
                .to_owned(),
        );
    }
    if !url.username().is_empty() || url.password().is_some() {
        return Err("the URL must contain no login".to_owned());
    }

    let tls = Tls::default().load().map_err(|why| why.to_string())?;
    let client = Downloader::new(Ok(tls), Proxies::from_env(), MAX_RESPONSE_BYTES + 1);

    Ok(Box::new(move |within| Box::pin(fetch(client.clone(), url.clone(), within))))
}

async fn fetch(client: Downloader, url: Url, within: Duration) -> Result<Vec<u8>, String> {
    let requested = url.authority();
    let response = client.get(&url, within).await.map_err(|why| format!("{requested}: {why}"))?;
    let server = response.detour.as_deref().unwrap_or(requested);

    if !response.status.is_success() {
        return Err(format!("{server} returned {}", response.status));
    }
    if response.body.len() > MAX_RESPONSE_BYTES {
        return Err(format!("{server} returned more than {} KiB", MAX_RESPONSE_BYTES >> 10));
    }
    Ok(response.body)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn complete() -> TokenArgs {
        TokenArgs {
            token_issuer: Some("https://login.example".to_owned()),
            token_audience: Some("flotilla".to_owned()),
            ..TokenArgs::default()
        }
    }

    #[test]
    fn an_empty_setting_is_refused() {
        assert_eq!(complete().rules().unwrap().audience_claim, "aud");

        for empty in ["", " "].map(|text| Some(text.to_owned())) {
            for (name, args) in [
                ("token-issuer", TokenArgs { token_issuer: empty.clone(), ..complete() }),
                ("token-audience", TokenArgs { token_audience: empty.clone(), ..complete() }),
                ("token-audience-claim", TokenArgs { token_audience_claim: empty.clone(), ..complete() }),
                ("token-user", TokenArgs { token_user: empty.clone(), ..complete() }),
            ] {
                let why = args.rules().unwrap_err();
                assert!(why.starts_with(&format!("{name} is empty: ")), "{why}");
            }
        }
    }
}
