//! Sends one Kafka request to one broker, on a connection of its own.

mod addresses;

use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use broker_core::service::Backend;
use bytes::Bytes;
use kafka_protocol::protocol::Request;
use raft_core::NodeId;
use raft_net::{Certificates, HostPort};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;

use self::addresses::Addresses;
use crate::server::Port;
use crate::wire::client::{decode, encode};

/// How long a broker may take to accept a connection, at each of its addresses.
const CONNECT_WITHIN: Duration = Duration::from_secs(1);
/// The largest response that is accepted, in bytes. A Fetch asks for much less, but gets at least one batch.
const ANSWER_MAX: usize = 64 << 20;

/// Why a request has no response, each with a sentence for people.
#[derive(Debug)]
pub enum PeerError {
    /// The request cannot be encoded.
    Invalid(String),
    /// The broker cannot be reached.
    NotSent(String),
    /// The broker may have got the request.
    Unanswered(String),
}

/// The Kafka ports of all brokers.
pub struct Peers {
    me: NodeId,
    own: SocketAddr,
    addresses: Addresses,
    /// If the Kafka ports are encrypted.
    certificates: Option<Arc<Certificates>>,
    /// This broker's own port, if it is reached without a socket.
    local: Option<Port>,
}

trait Stream: AsyncRead + AsyncWrite + Unpin + Send {}
impl<S: AsyncRead + AsyncWrite + Unpin + Send> Stream for S {}

impl Peers {
    /// `own` is where the broker `me` listens for Kafka clients. Its advertised address may lead nowhere from here.
    pub fn new(me: NodeId, own: SocketAddr, certificates: Option<Arc<Certificates>>) -> Self {
        let ip = if own.ip().is_unspecified() { Ipv4Addr::LOCALHOST.into() } else { own.ip() };
        Self {
            me,
            own: SocketAddr::new(ip, own.port()),
            addresses: Addresses::default(),
            certificates,
            local: None,
        }
    }

    /// The same, but requests for this broker go to its `port` without a socket.
    #[must_use]
    pub fn with_local(self, port: Port) -> Self {
        Self { local: Some(port), ..self }
    }

    /// Whether a request for this broker takes a socket.
    pub fn is_remote(&self, broker: NodeId) -> bool {
        broker != self.me || self.local.is_none()
    }

    /// Whether the Kafka ports are encrypted. Then this broker can show who it is.
    pub fn are_encrypted(&self) -> bool {
        self.certificates.is_some()
    }

    /// Sends a request and waits for the response, for at most `within`.
    ///
    /// # Errors
    /// See [`PeerError`].
    pub async fn call<R: Request>(
        &self,
        catalog: &dyn Backend,
        broker: NodeId,
        request: &R,
        version: i16,
        within: Duration,
    ) -> Result<R::Response, PeerError> {
        let response = self.call_up_to(catalog, broker, request, version, within, ANSWER_MAX).await?;
        response
            .ok_or_else(|| PeerError::Unanswered(format!("broker {broker} announces too large a response")))
    }

    /// Like [`Peers::call`]. `None` if the response has more than `most` bytes, which are not read.
    ///
    /// # Errors
    /// See [`PeerError`].
    pub async fn call_up_to<R: Request>(
        &self,
        catalog: &dyn Backend,
        broker: NodeId,
        request: &R,
        version: i16,
        within: Duration,
        most: usize,
    ) -> Result<Option<R::Response>, PeerError> {
        let frame =
            encode(request, version, 0, "broker").map_err(|why| PeerError::Invalid(why.to_string()))?;
        let mut stream = self
            .connect(catalog, broker)
            .await
            .map_err(|why| PeerError::NotSent(format!("broker {broker} cannot be reached: {why}")))?;
        let lost = |why: String| PeerError::Unanswered(format!("broker {broker} did not answer: {why}"));
        let exchange = async {
            stream.write_all(&frame).await?;
            stream.flush().await?;
            let length = stream.read_u32().await? as usize;
            if length > most {
                return Ok(None);
            }
            let mut answer = vec![0; length];
            stream.read_exact(&mut answer).await?;
            io::Result::Ok(Some(answer))
        };
        match timeout(within, exchange).await {
            Ok(Ok(answer)) => {
                answer.map(|it| decode::<R>(Bytes::from(it), version, 0).map_err(lost)).transpose()
            }
            Ok(Err(why)) => Err(lost(why.to_string())),
            Err(_) => Err(lost(format!("no response within {within:?}"))),
        }
    }

    async fn connect(&self, catalog: &dyn Backend, broker: NodeId) -> io::Result<Box<dyn Stream>> {
        if let Some(port) = self.local.as_ref().filter(|_| broker == self.me) {
            return Ok(Box::new(port.connect_locally(self.own, self.are_encrypted())));
        }
        let addresses = if broker == self.me {
            vec![self.own]
        } else {
            let known = catalog.cluster().brokers.into_iter().find(|known| known.id == broker);
            let address = known.ok_or_else(|| io::Error::other("it is not registered"))?;
            let name = HostPort::new(address.host, address.port).map_err(io::Error::other)?;
            self.addresses.of(broker, name).await.map_err(io::Error::other)?
        };
        let mut failure = io::Error::other("it does not answer");
        for address in addresses {
            match timeout(CONNECT_WITHIN, self.connect_at(address, broker)).await {
                Ok(Ok(stream)) => return Ok(stream),
                Ok(Err(why)) => failure = why,
                Err(_) => {}
            }
        }
        Err(failure)
    }

    async fn connect_at(&self, address: SocketAddr, broker: NodeId) -> io::Result<Box<dyn Stream>> {
        let stream = TcpStream::connect(address).await?;
        stream.set_nodelay(true)?;
        Ok(match &self.certificates {
            None => Box::new(stream),
            Some(certificates) => Box::new(certificates.call_node(broker, stream).await?),
        })
    }
}
