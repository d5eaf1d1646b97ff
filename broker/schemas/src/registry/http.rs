//! The addresses of a registry, and the requests to them.

use std::fmt;
use std::str::FromStr;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use flotilla_ops::external::{Document, Downloader, Proxies};
use flotilla_ops::http::client::block_on;
use flotilla_ops::input::trim;
use raft_net::HostPort;
use tokio_rustls::rustls::ClientConfig;
use url::Url;

use super::Registry;
use crate::error::{Error, brief};
use crate::limits::MAX_SCHEMA_BYTES;

/// A schema is escaped within its response.
const MAX_RESPONSE_BYTES: usize = 4 * MAX_SCHEMA_BYTES;

pub(super) fn too_large() -> Error {
    Error::schema(format!("with its references, it has more than {MAX_SCHEMA_BYTES} bytes"))
}

/// The instances of one registry, as in `http://a:8081,http://b:8081`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RegistryUrls(Vec<Instance>);

#[derive(Clone, Debug, PartialEq, Eq)]
struct Instance {
    url: Url,
}

impl FromStr for RegistryUrls {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        text.split(',').map(|url| Instance::parse(trim(url))).collect::<Result<_, _>>().map(Self)
    }
}

impl fmt::Display for RegistryUrls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0.iter().map(|instance| instance.url.as_str()).collect::<Vec<_>>().join(","))
    }
}

impl Instance {
    fn parse(text: &str) -> Result<Self, String> {
        let text = if text.contains("://") { text.to_owned() } else { format!("http://{text}") };
        let url =
            Url::parse(&text).map_err(|why| format!("{why}: write a URL such as http://registry:8081"))?;
        if !["http", "https"].contains(&url.scheme()) || url.query().is_some() || url.fragment().is_some() {
            return Err("write a URL such as http://registry:8081 or https://HOST/PATH".to_owned());
        }
        if !url.username().is_empty() || url.password().is_some() {
            return Err(
                "the URL must contain no login: put the login into the file of schema-registry-login-file"
                    .to_owned(),
            );
        }
        let host = url.host_str().unwrap_or_default().trim_matches(['[', ']']);
        HostPort::new(host, url.port_or_known_default().unwrap_or_default())
            .map_err(|why| why.to_string())?;
        Ok(Self { url })
    }

    fn is_encrypted(&self) -> bool {
        self.url.scheme() == "https"
    }

    fn get(&self, client: &Downloader, path: &str, within: Duration) -> Result<Document, String> {
        let url = format!("{}{path}", self.url.as_str().trim_end_matches('/'));
        let url = Url::parse(&url).map_err(|why| why.to_string())?;
        let response = block_on(client.get(&url, within)).map_err(|why| why.to_string())??;

        let status = response.status;
        let server = response.detour.as_deref().unwrap_or("the server");
        match status.as_u16() {
            200 => Ok(response),
            // A registry without GUIDs lacks the whole route, and still serves the other schemas.
            404 if is_absent(&response.body) || path.starts_with(super::GUID_PATH) => Ok(response),
            401 | 403 if response.lost_login => Err(format!(
                "{server} returned {status}, because a login does not follow a redirect: set schema-registry to \
                 that server"
            )),
            401 | 403 if response.detour.is_some() => {
                Err(format!("{server} returned {status}: check schema-registry-login-file and NO_PROXY"))
            }
            401 | 403 => Err(format!("{status}: check schema-registry-login-file")),
            _ => Err(format!("{server} returned {status}")),
        }
    }
}

/// Tells a missing subject, version or schema, whose codes are 40401 to 40403, from a wrong path.
fn is_absent(body: &[u8]) -> bool {
    let body: serde_json::Value = serde_json::from_slice(body).unwrap_or_default();
    body["error_code"].as_u64().is_some_and(|code| code / 100 == 404)
}

impl RegistryUrls {
    /// A client that has not sent anything yet. `login` is `USER:PASSWORD`, and `timeout` is for a schema with all its
    /// references.
    ///
    /// # Errors
    /// If the login would not be encrypted, or if `load_tls` fails and a URL begins with `https`.
    pub fn open(
        &self,
        login: Option<&str>,
        load_tls: impl FnOnce() -> Result<Arc<ClientConfig>, String>,
        timeout: Duration,
    ) -> Result<Registry, String> {
        if login.is_some() && !self.0.iter().all(Instance::is_encrypted) {
            return Err("a login to the schema registry needs an https URL".to_owned());
        }

        // Even with an `http` URL, a proxy or a redirect can need TLS.
        let tls = if self.0.iter().any(Instance::is_encrypted) { Ok(load_tls()?) } else { load_tls() };
        let mut client = Downloader::new(tls, Proxies::from_env(), MAX_RESPONSE_BYTES);
        if let Some(login) = login {
            client = client.with_basic(&STANDARD.encode(login));
        }

        let instances = Instances { all: self.0.clone(), client, first: AtomicUsize::new(0) };
        Ok(Registry::new(Box::new(move |path, deadline| instances.get(path, deadline)), timeout))
    }
}

struct Instances {
    all: Vec<Instance>,
    client: Downloader,
    /// The one that has answered last.
    first: AtomicUsize,
}

impl Instances {
    /// Tries each instance, with an equal share of the time that is left.
    fn get(&self, path: &str, deadline: Instant) -> Result<Option<String>, Error> {
        let (count, first, mut failures) = (self.all.len(), self.first.load(Relaxed), Vec::new());
        for tried in 0..count {
            let place = (first + tried) % count;
            let instance = &self.all[place];
            let share = deadline.saturating_duration_since(Instant::now()) / (count - tried) as u32;
            match instance.get(&self.client, path, share) {
                Ok(response) if response.body.len() >= MAX_RESPONSE_BYTES => return Err(too_large()),
                Ok(response) => {
                    self.first.store(place, Relaxed);
                    let body = String::from_utf8_lossy(&response.body).into_owned();
                    return Ok(response.status.is_success().then_some(body));
                }
                Err(why) => failures.push(format!("{}: {why}", instance.url.as_str().trim_end_matches('/'))),
            }
        }
        Err(Error::Unavailable(brief(failures.join("; "))))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn urls_are_read_as_people_write_them() {
        let urls: RegistryUrls = " Registry:8081, HTTPS://[::1]/apis/ccompat/v7/ ".parse().unwrap();
        assert_eq!(urls.to_string(), "http://registry:8081/,https://[::1]/apis/ccompat/v7/");
        for (text, why) in [("", "write a URL"), ("file:///a", "write a URL"), ("https://a:b@c", "no login")]
        {
            assert!(text.parse::<RegistryUrls>().unwrap_err().contains(why), "{text}");
        }
    }

    #[test]
    fn a_wrong_path_is_no_missing_schema() {
        let bodies = [r#"{"error_code": 40403}"#, r#"{"error_code": 404}"#, "[]", "<html>"];
        assert_eq!(bodies.map(str::as_bytes).map(is_absent), [true, false, false, false]);
    }

    #[test]
    fn a_password_is_not_sent_in_the_clear() {
        let urls: RegistryUrls = "http://127.0.0.1:8081".parse().unwrap();
        let opened = urls.open(Some("ann:secret"), || Err("unused".to_owned()), Duration::ZERO);
        assert_eq!(opened.unwrap_err(), "a login to the schema registry needs an https URL");
    }
}
