//! The client of the admin API, for the command line.

use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpStream, ToSocketAddrs};
use std::path::Path;
use std::sync::Arc;

use flotilla_ops::http::CONNECTION_TIME;
use raft_net::{CertificateError, HostPort, client_config};
use tokio_rustls::rustls::pki_types::ServerName;
use tokio_rustls::rustls::{ClientConfig, ClientConnection, StreamOwned};

use super::token::{self, NAMES_FILE, TOKEN_FILE};

/// The most bytes of an answer that a command reads.
const MAX_ANSWER_BYTES: u64 = 64 << 20;

/// Why a command failed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum AskError {
    /// The manager says why it did nothing, or why it does not know the outcome.
    #[error("{0}")]
    Refused(String),
    /// There is no answer. If the manager got the request, it may have done it.
    #[error(
        "no answer from the manager at {manager}: {why}. Check that it runs, and that --http has its HTTP port. It is \
         safe to try again"
    )]
    NoAnswer {
        /// The HTTP address of the manager.
        manager: HostPort,
        /// The system's reason.
        why: io::Error,
    },
    /// A broker listens there.
    #[error("{0} is the HTTP address of a broker: use that of a manager")]
    Broker(HostPort),
    /// Another program listens there.
    #[error("{0} is not the HTTP address of a manager, or the manager has a certificate: then use --certs")]
    Stranger(HostPort),
}

/// The managers to ask.
#[derive(Clone, Debug)]
pub struct Managers {
    addresses: Vec<HostPort>,
    /// How to encrypt, if the managers have certificates.
    tls: Option<Arc<ClientConfig>>,
    /// Their token, if it is known.
    token: Option<Arc<str>>,
}

impl Managers {
    /// The managers with these HTTP addresses. `certs` is the folder with the certificate of their authority, if they have one.
    /// Blocks on the disk.
    ///
    /// # Errors
    /// See [`CertificateError`].
    pub fn new(addresses: Vec<HostPort>, certs: Option<&Path>) -> Result<Self, CertificateError> {
        Ok(Self { addresses, tls: certs.map(client_config).transpose()?, token: None })
    }

    /// The same managers, and their token.
    #[must_use]
    pub fn with_token(self, token: &str) -> Self {
        Self { token: Some(token.into()), ..self }
    }

    /// Each of them alone.
    pub fn each(&self) -> impl Iterator<Item = Self> {
        self.addresses.iter().map(|one| Self { addresses: vec![one.clone()], ..self.clone() })
    }

    /// Sends a request, such as `GET /v1/status`, to the first of the managers that answers. If one says that another
    /// manager must do it, or that it cannot tell now, asks the next. Blocks, for some seconds for each of them at most.
    /// Returns the body of the answer.
    ///
    /// If a manager on this machine wants its [`token`], and this process may read its file, sends the request again with
    /// it.
    ///
    /// # Errors
    /// See [`AskError`]. If all managers fail, the error is that of the last one.
    pub fn ask(&self, request: &str) -> Result<String, AskError> {
        let mut last = AskError::Refused("name a manager: --http HOST:PORT".to_owned());
        for manager in &self.addresses {
            // The token travels only to a manager that asks for it. One that wants encryption would not understand this request.
            let mut answered = self.exchange(manager, None, request);
            if let Ok((from, answer)) = &answered
                && is_refused(answer)
                && let Some(token) =
                    self.token.as_deref().map(str::to_owned).or_else(|| token_near(*from, answer))
            {
                answered = self.exchange(manager, Some(&token), request);
            }
            let answer = match answered {
                Ok((_, answer)) => answer,
                Err(why) => {
                    last = AskError::NoAnswer { manager: manager.clone(), why };
                    continue;
                }
            };
            let (head, body) = answer.split_once("\r\n\r\n").unwrap_or((&answer, ""));
            let body = body.trim_end().to_owned();
            last = match head.split(' ').nth(1) {
                Some("200") => return Ok(body),
                // Managers refuse in plain text.
                Some(_) if body.starts_with(r#"{"error":"#) => AskError::Broker(manager.clone()),
                Some("421" | "503") if !body.is_empty() => AskError::Refused(body),
                Some(_) if !body.is_empty() => return Err(AskError::Refused(body)),
                _ => AskError::Stranger(manager.clone()),
            };
        }
        Err(last)
    }

    /// Sends a request to one manager. Returns the answer, and where it came from.
    fn exchange(
        &self,
        manager: &HostPort,
        token: Option<&str>,
        request: &str,
    ) -> io::Result<(SocketAddr, String)> {
        let mut error = io::Error::from(io::ErrorKind::NotFound);
        for address in manager.to_string().to_socket_addrs()? {
            match TcpStream::connect_timeout(&address, CONNECTION_TIME) {
                Ok(stream) => {
                    stream.set_read_timeout(Some(CONNECTION_TIME))?;
                    let token =
                        token.map_or(String::new(), |token| format!("Authorization: Bearer {token}\r\n"));
                    let head =
                        format!("{request} HTTP/1.1\r\nHost: {address}\r\n{token}Content-Length: 0\r\n\r\n");
                    let answer = match &self.tls {
                        None => converse(stream, &head)?,
                        Some(tls) => {
                            let name =
                                ServerName::try_from(manager.host().to_owned()).map_err(io::Error::other)?;
                            let tls = ClientConnection::new(tls.clone(), name).map_err(io::Error::other)?;
                            converse(StreamOwned::new(tls, stream), &head)?
                        }
                    };
                    return Ok((address, answer));
                }
                Err(why) => error = why,
            }
        }
        Err(error)
    }
}

impl From<HostPort> for Managers {
    /// A manager without certificates.
    fn from(address: HostPort) -> Self {
        Self { addresses: vec![address], tls: None, token: None }
    }
}

fn converse(mut stream: impl Read + Write, request: &str) -> io::Result<String> {
    stream.write_all(request.as_bytes())?;
    let mut answer = Vec::new();
    stream.take(MAX_ANSWER_BYTES).read_to_end(&mut answer)?;
    Ok(String::from_utf8_lossy(&answer).into_owned())
}

/// Whether the manager asks for its token.
fn is_refused(answer: &str) -> bool {
    answer.split(' ').nth(1) == Some("401")
}

/// The token of a manager on this machine that asks for it. Another program could listen there, and name any file of the
/// user's. So only a file with the right name counts.
fn token_near(from: SocketAddr, answer: &str) -> Option<String> {
    let (head, _) = answer.split_once("\r\n\r\n")?;
    let header = head.lines().filter_map(|line| line.split_once(": "));
    let (_, file) =
        header.filter(|_| from.ip().is_loopback()).find(|(name, _)| name.eq_ignore_ascii_case(NAMES_FILE))?;
    let file =
        Some(Path::new(file)).filter(|file| file.file_name().is_some_and(|name| name == TOKEN_FILE))?;
    token::read(file).ok()
}

#[cfg(test)]
mod tests {
    use axum::Router;
    use axum::http::StatusCode;
    use axum::routing::get;
    use flotilla_ops::http::{ConnectionLimits, HttpServer};

    use super::*;

    /// A manager that is cut off cannot decide. The command ended there, although the others could.
    #[tokio::test]
    async fn another_manager_is_asked_if_one_cannot_decide() {
        let start = async |answer: (StatusCode, &'static str)| {
            let routes = Router::new().route("/", get(async move || answer));
            let limits = ConnectionLimits::default();
            HttpServer::serve(([127, 0, 0, 1], 0).into(), routes, limits, None).await.unwrap()
        };
        let cut_off = start((StatusCode::SERVICE_UNAVAILABLE, "no leader")).await;
        let leading = start((StatusCode::OK, "done")).await;
        let [cut_off, leading] = [&cut_off, &leading].map(|at| HostPort::try_from(at.address()).unwrap());
        let both = Managers::new(vec![cut_off.clone(), leading], None).unwrap();
        let asked =
            tokio::task::spawn_blocking(move || (both.ask("GET /"), Managers::from(cut_off).ask("GET /")));
        let (answer, refused) = asked.await.unwrap();
        assert_eq!(answer.unwrap(), "done");
        assert_eq!(refused.unwrap_err().to_string(), "no leader");
    }

    /// The command printed the broker's JSON, which said "no such page".
    #[tokio::test]
    async fn the_port_of_a_broker_is_named_as_such() {
        let routes = Router::new().fallback(async || (StatusCode::NOT_FOUND, r#"{"error":"no such page"}"#));
        let broker = HttpServer::serve(([127, 0, 0, 1], 0).into(), routes, ConnectionLimits::default(), None)
            .await
            .unwrap();
        let asked = Managers::from(HostPort::try_from(broker.address()).unwrap());
        let answer = tokio::task::spawn_blocking(move || asked.ask("GET /v1/status")).await.unwrap();
        assert!(matches!(answer, Err(AskError::Broker(_))), "{answer:?}");
    }
}
