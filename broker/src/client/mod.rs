//! A small blocking Kafka client, for the command line and for tests.
//!
//! [`Client`] is one connection. It does not negotiate versions: the caller chooses one that all our brokers serve. It
//! neither looks for leaders nor retries. The modules on top of it do:
//!
//! - `topic` finds the leaders of a topic and keeps a connection to each.
//! - `producer` sends batches until they are acknowledged, each record once.
//! - `consumer` reads partitions in order.
//! - `security` encrypts and authenticates.
//! - `batch` encodes records, `partitioner` chooses the partition of a key, `retry` ends retries.

pub mod consumer;
pub mod producer;
pub mod retry;
pub mod security;
pub mod topic;

use std::io::{self, Read, Write};
use std::net::{TcpStream, ToSocketAddrs};
use std::sync::Arc;
use std::time::Duration;

use broker_kafka::sasl::client::{Credentials, LoginError, Proof, ScramLogin, new_nonce};
use broker_kafka::wire::client::{decode, encode};
use bytes::{Bytes, BytesMut};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::{
    ApiVersionsRequest, DescribeClusterRequest, SaslAuthenticateRequest, SaslHandshakeRequest,
};
use kafka_protocol::protocol::{Request, StrBytes};
use manager_metadata::access::Mechanism;
use tokio_rustls::rustls::ClientConfig;

use security::{Security, Stream};

pub use broker_core::record::{builder as batch, partitioner};

/// The largest response that the client accepts, in bytes.
const ANSWER_MAX: usize = 128 * 1024 * 1024;

/// Why a request got no response.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ClientError {
    /// No broker answers at this address.
    #[error("cannot reach a broker at {address}: {why}")]
    Unreachable {
        /// The address, as the caller gave it.
        address: String,
        /// The system's reason.
        why: io::Error,
    },
    /// The connection broke. The broker may have carried out the request.
    #[error("the connection to {address} broke before the response arrived: {why}")]
    Broken {
        /// The address, as the caller gave it.
        address: String,
        /// The system's reason.
        why: io::Error,
    },
    /// The response is not valid.
    #[error("{address} does not answer like a Kafka broker: {why}")]
    InvalidResponse {
        /// The address, as the caller gave it.
        address: String,
        /// What is wrong with the response.
        why: String,
    },
    /// The broker serves only clients that have logged in. It has not carried out the request.
    #[error("the broker at {address} asks for a login")]
    LoginRequired {
        /// The address, as the caller gave it.
        address: String,
    },
    /// The client is connected, and could not log in.
    #[error("cannot log in to {address}: {why}")]
    Login {
        /// The address, as the caller gave it.
        address: String,
        /// Why not.
        why: LoginError,
    },
}

impl ClientError {
    /// The message, for an error at an address that the cluster has named and the user has not.
    pub fn at_advertised_address(&self) -> String {
        match self {
            Self::Unreachable { .. } | Self::InvalidResponse { .. } => format!(
                "{self}. The cluster advertises this address: if that broker is running, correct its --advertise or --outside"
            ),
            _ => self.to_string(),
        }
    }

    /// Whether the broker has closed the connection, and is not just silent.
    fn is_closed(&self) -> bool {
        use io::ErrorKind::{ConnectionReset, UnexpectedEof};
        matches!(self, Self::Broken { why, .. } if matches!(why.kind(), ConnectionReset | UnexpectedEof))
    }
}

/// A connection to one broker.
#[derive(Debug)]
pub struct Client {
    stream: Stream,
    address: String,
    correlation: i32,
    timeout: Duration,
    tls: Option<Arc<ClientConfig>>,
}

impl Client {
    /// Connects to a broker that wants neither encryption nor a login. `timeout` limits the attempt, and later each read and
    /// write.
    ///
    /// # Errors
    /// [`ClientError::Unreachable`], also if the name cannot be resolved.
    pub fn connect(address: &str, timeout: Duration) -> Result<Self, ClientError> {
        Self::open(address, timeout, None)
    }

    fn open(address: &str, timeout: Duration, tls: Option<&Arc<ClientConfig>>) -> Result<Self, ClientError> {
        let unreachable = |why| ClientError::Unreachable { address: address.to_owned(), why };
        let mut last = io::Error::new(io::ErrorKind::NotFound, "the host name has no address");
        for candidate in address.to_socket_addrs().map_err(unreachable)? {
            match TcpStream::connect_timeout(&candidate, timeout) {
                Ok(stream) => {
                    stream.set_nodelay(true).map_err(unreachable)?;
                    stream.set_read_timeout(Some(timeout)).map_err(unreachable)?;
                    stream.set_write_timeout(Some(timeout)).map_err(unreachable)?;
                    let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
                    let host = host.trim_start_matches('[').trim_end_matches(']');
                    let stream = Stream::new(stream, host, tls).map_err(unreachable)?;
                    return Ok(Self {
                        stream,
                        address: address.to_owned(),
                        correlation: 0,
                        timeout,
                        tls: tls.cloned(),
                    });
                }
                Err(why) => last = why,
            }
        }
        Err(unreachable(last))
    }

    /// Connects to a broker, with encryption and a login if `security` says so.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub fn connect_as(address: &str, timeout: Duration, security: &Security) -> Result<Self, ClientError> {
        let tls = security.tls.as_ref();
        let mut client = Self::open(address, timeout, tls)?;
        let Some(credentials) = &security.login else { return Ok(client) };
        match client.log_in(credentials, Mechanism::ScramSha512) {
            Ok(()) => return Ok(client),
            // The user may have a password for the other mechanism only. A broker doesn't tell.
            Err(ClientError::Login { why: LoginError::Refused(_), .. }) => {}
            Err(error) => return Err(error),
        }
        client = Self::open(address, timeout, tls)?;
        match (client.log_in(credentials, Mechanism::ScramSha256), credentials.normalized()) {
            // `flotilla user create` drops `User:` and spaces, so the same typed name must work here.
            (Err(ClientError::Login { why: LoginError::Refused(_), .. }), login @ Some(_)) => {
                Self::connect_as(address, timeout, &Security { tls: security.tls.clone(), login })
            }
            (result, _) => result.map(|()| client),
        }
    }

    /// Whether a broker answers at this address within `timeout`. One that hangs still accepts connections.
    pub(crate) fn answers(address: &str, timeout: Duration, security: &Security) -> bool {
        Self::open(address, timeout, security.tls.as_ref())
            .is_ok_and(|mut probe| probe.exchange(&ApiVersionsRequest::default(), 0).is_ok())
    }

    fn log_in(&mut self, credentials: &Credentials, mechanism: Mechanism) -> Result<(), ClientError> {
        let name = StrBytes::from_static_str(mechanism.name());
        let chosen = self.exchange(&SaslHandshakeRequest::default().with_mechanism(name), 1)?;
        if let Some(why) = ResponseError::try_from_code(chosen.error_code) {
            return Err(self.refused(LoginError::Refused(why.to_string())));
        }
        let nonce = new_nonce().map_err(|why| self.refused(why))?;
        let (login, first) = ScramLogin::begin(mechanism, credentials, nonce);
        let challenge = self.say(first)?;
        let Proof { message, expected } = login.answer(&challenge).map_err(|why| self.refused(why))?;
        if self.say(message)? == expected { Ok(()) } else { Err(self.refused(LoginError::FalseBroker)) }
    }

    /// Sends a message of a login, and returns the broker's.
    fn say(&mut self, message: String) -> Result<String, ClientError> {
        let request = SaslAuthenticateRequest::default().with_auth_bytes(message.into());
        let response = self.call(&request, 2)?;
        match ResponseError::try_from_code(response.error_code) {
            None => String::from_utf8(response.auth_bytes.to_vec()).map_err(|why| self.invalid(why)),
            Some(error) => {
                let why = response.error_message.map_or_else(|| error.to_string(), |why| why.to_string());
                Err(self.refused(LoginError::Refused(why)))
            }
        }
    }

    /// Sends a request in the given version and waits for the response.
    ///
    /// # Errors
    /// See [`ClientError`]. The connection cannot be used afterwards.
    pub fn call<R: Request>(&mut self, request: &R, version: i16) -> Result<R::Response, ClientError> {
        let is_first = self.correlation == 0;
        match self.exchange(request, version) {
            Err(error) if is_first && error.is_closed() && self.needs_login() => {
                Err(ClientError::LoginRequired { address: self.address.clone() })
            }
            answer => answer,
        }
    }

    /// Kafka's protocol has no error for a missing login. But only a broker that wants one answers ApiVersions, and closes the
    /// connection at a request that needs no rights.
    fn needs_login(&self) -> bool {
        Self::open(&self.address, self.timeout, self.tls.as_ref()).is_ok_and(|mut probe| {
            probe.exchange(&ApiVersionsRequest::default(), 0).is_ok()
                && probe.exchange(&DescribeClusterRequest::default(), 0).is_err_and(|error| error.is_closed())
        })
    }

    fn exchange<R: Request>(&mut self, request: &R, version: i16) -> Result<R::Response, ClientError> {
        self.send(request, version)?;
        self.receive::<R>(version)
    }

    /// Sends a request. [`Client::receive`] then waits for its response, so that a caller can send requests to several
    /// brokers first.
    pub(crate) fn send<R: Request>(&mut self, request: &R, version: i16) -> Result<(), ClientError> {
        let frame = self.encode(request, version)?;
        self.stream.write_all(&frame).and_then(|()| self.stream.flush()).map_err(|why| self.broken(why))
    }

    /// Waits for the response to the request that was sent last.
    pub(crate) fn receive<R: Request>(&mut self, version: i16) -> Result<R::Response, ClientError> {
        let answer = self.read_frame()?;
        decode::<R>(answer, version, self.correlation).map_err(|why| self.invalid(why))
    }

    fn encode<R: Request>(&mut self, request: &R, version: i16) -> Result<BytesMut, ClientError> {
        self.correlation = self.correlation.wrapping_add(1);
        encode(request, version, self.correlation, "broker-cli").map_err(|why| self.invalid(why))
    }

    fn read_frame(&mut self) -> Result<Bytes, ClientError> {
        let mut length = [0; 4];
        self.stream.read_exact(&mut length).map_err(|why| self.broken(why))?;
        if let [20..=23, 3, ..] = length {
            return Err(self.invalid("it wants encryption: use --certs"));
        }
        let length = u32::from_be_bytes(length) as usize;
        if length > ANSWER_MAX {
            return Err(self.invalid(format!("it announces a response of {length} bytes")));
        }
        let mut answer = vec![0; length];
        self.stream.read_exact(&mut answer).map_err(|why| self.broken(why))?;
        Ok(Bytes::from(answer))
    }

    fn broken(&self, why: io::Error) -> ClientError {
        let why = match why.kind() {
            io::ErrorKind::WouldBlock => io::Error::new(
                io::ErrorKind::TimedOut,
                format!("the broker was silent for {:?}", self.timeout),
            ),
            _ => why,
        };
        ClientError::Broken { address: self.address.clone(), why }
    }

    fn refused(&self, why: LoginError) -> ClientError {
        ClientError::Login { address: self.address.clone(), why }
    }

    fn invalid(&self, why: impl ToString) -> ClientError {
        ClientError::InvalidResponse { address: self.address.clone(), why: why.to_string() }
    }
}
