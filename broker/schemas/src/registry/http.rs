//! The addresses of a registry, and the requests to them.

use std::fmt;
use std::str::FromStr;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use flotilla_ops::http::client::{HttpClient, Response, Tls, block_on};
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
    address: HostPort,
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
        let address = HostPort::new(host, url.port_or_known_default().unwrap_or_default());
        Ok(Self { address: address.map_err(|why| why.to_string())?, url })
    }

    fn get(&self, client: &HttpClient, path: &str, within: Duration) -> Result<Response, String> {
        let target = format!("{}{path}", self.url.path().trim_end_matches('/'));
        let sending = client.send(&self.address, "GET", &target, None);
        let sent =
            block_on(async { tokio::time::timeout(within, sending).await }).map_err(|why| why.to_string())?;

        let response = sent.map_err(|_| "no response in time")?.map_err(|why| why.to_string())?;
        match response.status.as_u16() {
            200 => Ok(response),
            // A registry without GUIDs lacks the whole route, and still serves the other schemas.
            404 if is_absent(&response.body) || path.starts_with(super::GUID_PATH) => Ok(response),
            401 | 403 => Err(format!("{}: check schema-registry-login-file", response.status)),
            _ => Err(format!("the server returned {}", response.status)),
        }
    }
}

/// Tells a missing subject, version or schema, whose codes are 40401 to 40403, from a wrong path.
fn is_absent(body: &str) -> bool {
    let body: serde_json::Value = serde_json::from_str(body).unwrap_or_default();
    body["error_code"].as_u64().is_some_and(|code| code / 100 == 404)
}

impl RegistryUrls {
    /// A client that has not sent anything yet. `login` is `USER:PASSWORD`, and `timeout` is for a schema with all its
    /// references.
    ///
    /// # Errors
    /// If the login would not be encrypted, or that of `load_tls`.
    pub fn open(
        &self,
        login: Option<&str>,
        load_tls: impl Fn() -> Result<Arc<ClientConfig>, String>,
        timeout: Duration,
    ) -> Result<Registry, String> {
        let with_client = |instance: &Instance| {
            let tls = match (instance.url.scheme(), login) {
                ("https", _) => Tls::Client(load_tls()?),
                (_, None) => Tls::Off,
                (_, Some(_)) => return Err("a login to the schema registry needs an https URL".to_owned()),
            };
            let client = HttpClient::new(tls, MAX_RESPONSE_BYTES).with_host_header(instance.url.authority());
            let client =
                login.iter().fold(client, |client, login| client.with_basic(&STANDARD.encode(login)));
            Ok((instance.clone(), client))
        };
        let clients = self.0.iter().map(with_client).collect::<Result<_, String>>()?;
        let instances = Instances { clients, first: AtomicUsize::new(0) };
        Ok(Registry::new(Box::new(move |path, deadline| instances.get(path, deadline)), timeout))
    }
}

struct Instances {
    clients: Vec<(Instance, HttpClient)>,
    /// The one that has answered last.
    first: AtomicUsize,
}

impl Instances {
    /// Tries each instance, with an equal share of the time that is left.
    fn get(&self, path: &str, deadline: Instant) -> Result<Option<String>, Error> {
        let (count, first, mut failures) = (self.clients.len(), self.first.load(Relaxed), Vec::new());
        for tried in 0..count {
            let place = (first + tried) % count;
            let (instance, client) = &self.clients[place];
            let share = deadline.saturating_duration_since(Instant::now()) / (count - tried) as u32;
            match instance.get(client, path, share) {
                Ok(response) if response.body.len() >= MAX_RESPONSE_BYTES => return Err(too_large()),
                Ok(response) => {
                    self.first.store(place, Relaxed);
                    return Ok(response.status.is_success().then_some(response.body));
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
        assert_eq!(urls.0[1].address.to_string(), "[::1]:443");
        for (text, why) in [("", "write a URL"), ("file:///a", "write a URL"), ("https://a:b@c", "no login")]
        {
            assert!(text.parse::<RegistryUrls>().unwrap_err().contains(why), "{text}");
        }
    }

    #[test]
    fn a_wrong_path_is_no_missing_schema() {
        let bodies = [r#"{"error_code": 40403}"#, r#"{"error_code": 404}"#, "[]", "<html>"];
        assert_eq!(bodies.map(is_absent), [true, false, false, false]);
    }

    #[test]
    fn a_password_is_not_sent_in_the_clear() {
        let urls: RegistryUrls = "http://127.0.0.1:8081".parse().unwrap();
        let opened = urls.open(Some("ann:secret"), || Err("unused".to_owned()), Duration::ZERO);
        assert_eq!(opened.unwrap_err(), "a login to the schema registry needs an https URL");
    }
}
