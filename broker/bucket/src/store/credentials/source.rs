//! The settings from which credentials are obtained.

use std::path::{Path, PathBuf};

use flotilla_ops::input::{read_text, trim};
use hyper::Uri;
use url::Url;

use crate::store::address::Bucket;
use crate::store::http::Http;
use crate::store::variables::Environment;

const FILE_BYTES_MAX: u64 = 1 << 20;
/// A token can become a part of a URL, and `object_store` panics if a URL exceeds 64 KiB.
pub(super) const TOKEN_BYTES_MAX: usize = 12 << 10;
const VARIABLE_BYTES_MAX: usize = 2 << 10;

#[derive(Debug)]
pub(in crate::store) struct Source {
    pub(in crate::store) bucket: Bucket,
    /// The setting `bucket-keys`.
    pub(in crate::store) file: Option<PathBuf>,
    pub(in crate::store) environment: Environment,
    /// For public endpoints, which may need a proxy.
    pub(in crate::store) http: Http,
    /// For metadata services. It uses no proxy, because the service would answer for the proxy's machine.
    pub(in crate::store) metadata_http: Http,
}

impl Source {
    /// A variable that becomes a part of a request for credentials.
    pub(super) fn optional(&self, name: &str) -> Result<Option<String>, String> {
        match self.environment.get(name) {
            Some(value) if value.len() > VARIABLE_BYTES_MAX => {
                Err(format!("{name} is longer than {VARIABLE_BYTES_MAX} bytes"))
            }
            value => Ok(value),
        }
    }

    pub(super) fn required(&self, name: &str) -> Result<String, String> {
        self.optional(name)?.ok_or_else(|| format!("the credentials of the bucket need the variable {name}"))
    }

    /// The URL in a variable, or else `default`. It has no slash at its end.
    pub(super) fn endpoint(&self, name: &str, default: &str) -> Result<String, String> {
        let text = self.optional(name)?.unwrap_or_else(|| default.to_owned());
        Ok(checked_url(&text, name)?.to_string().trim_end_matches('/').to_owned())
    }
}

/// Parses a URL that was made from the variable `name`.
pub(super) fn checked_url(text: &str, name: &str) -> Result<Uri, String> {
    let url = Url::parse(text).ok().filter(|url| matches!(url.scheme(), "http" | "https"));
    let uri = url.and_then(|url| url.as_str().parse().ok());
    uri.ok_or_else(|| format!("{name} does not give a valid URL of the form http://HOST or https://HOST"))
}

pub(super) fn read_keys(file: &Path) -> Result<String, String> {
    read_text(file, FILE_BYTES_MAX)
        .map_err(|why| format!("cannot read the keys in {}: {why}", file.display()))
}

pub(super) fn read_token(file: &Path) -> Result<String, String> {
    let token = read_text(file, TOKEN_BYTES_MAX as u64);
    let token = token.map_err(|why| format!("cannot read the token in {}: {why}", file.display()))?;
    Ok(trim(&token).to_owned())
}
