//! Tests the Kafka port over TCP, with an independent codec and a broker in memory.

mod acls;
mod addresses;
mod amplifying;
mod authentication;
mod authorization;
mod connections;
mod decoding;
mod describing;
mod encrypted;
mod fetch_sessions;
mod fetching;
mod followers;
mod groups;
mod late;
mod listener_renewals;
mod listeners;
mod oversized;
mod own_client;
mod producing;
mod quorum;
mod quotas;
mod request_metrics;
mod settings;
mod share_fetching;
mod share_groups;
mod shares;
mod topics;
mod users;
mod waiting;

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Buf, Bytes, BytesMut};
use kafka_protocol::messages::RequestHeader;
use kafka_protocol::protocol::{Decodable, Encodable, HeaderVersion, Request, StrBytes};
use raft_net::Certificates;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinHandle;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use crate::listener::Listener;
use crate::testing::broker::FakeBroker;
use crate::{Limits, Port};

/// The longest time that a test waits for a response.
const DEADLINE: Duration = Duration::from_secs(20);

/// A Kafka port with a broker in memory behind it.
struct Server {
    address: SocketAddr,
    broker: Arc<FakeBroker>,
    port: Port,
    stop: CancellationToken,
    task: JoinHandle<()>,
}

impl Server {
    async fn start(broker: Arc<FakeBroker>) -> Self {
        Self::start_within(Limits::default(), broker).await
    }

    async fn start_within(limits: Limits, broker: Arc<FakeBroker>) -> Self {
        Self::start_with(limits, broker, None).await
    }

    async fn start_with(
        limits: Limits,
        broker: Arc<FakeBroker>,
        certificates: Option<Arc<Certificates>>,
    ) -> Self {
        let socket = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        Self::start_on(Listener::new(socket, certificates), limits, broker)
    }

    fn start_on(listener: Listener, limits: Limits, broker: Arc<FakeBroker>) -> Self {
        let address = listener.socket.local_addr().expect("bound");
        let stop = CancellationToken::new();
        let port = Port::new(limits, broker.clone(), None);
        let task = tokio::spawn(port.clone().serve(vec![listener], stop.clone()));
        Self { address, broker, port, stop, task }
    }

    async fn client(&self) -> Client {
        Client { stream: TcpStream::connect(self.address).await.expect("connects"), next_id: 1 }
    }
}

/// A client that can also send invalid requests.
struct Client<S = TcpStream> {
    stream: S,
    next_id: i32,
}

impl<S: AsyncRead + AsyncWrite + Unpin> Client<S> {
    /// Sends a request without waiting for the response. Returns its correlation id.
    async fn send<R: Request>(&mut self, version: i16, request: &R) -> i32 {
        let id = self.next_id;
        self.next_id += 1;
        let header = RequestHeader::default()
            .with_request_api_key(R::KEY)
            .with_request_api_version(version)
            .with_correlation_id(id)
            .with_client_id(Some(StrBytes::from_static_str("test")));
        let mut frame = BytesMut::new();
        header.encode(&mut frame, R::header_version(version)).expect("encodes");
        request.encode(&mut frame, version).expect("encodes");
        self.send_frame(&frame).await;
        id
    }

    async fn send_frame(&mut self, frame: &[u8]) {
        self.send_bytes(&(frame.len() as i32).to_be_bytes()).await;
        self.send_bytes(frame).await;
    }

    async fn send_bytes(&mut self, bytes: &[u8]) {
        self.stream.write_all(bytes).await.expect("sent");
    }

    /// Reads a response: its correlation id, and the rest.
    async fn receive_frame(&mut self) -> (i32, Bytes) {
        let read = async {
            let length = self.stream.read_i32().await.expect("an answer");
            let mut frame = vec![0; usize::try_from(length).expect("a length")];
            self.stream.read_exact(&mut frame).await.expect("a whole answer");
            let mut frame = Bytes::from(frame);
            (frame.get_i32(), frame)
        };
        timeout(DEADLINE, read).await.expect("an answer in time")
    }

    async fn receive<R: Request>(&mut self, version: i16) -> (i32, R::Response) {
        let (id, mut body) = self.receive_frame().await;
        if R::Response::header_version(version) == 1 {
            assert_eq!(body.get_u8(), 0, "no tagged fields");
        }
        let response = R::Response::decode(&mut body, version).expect("decodes");
        assert!(body.is_empty(), "no bytes follow the response");
        (id, response)
    }

    async fn call<R: Request>(&mut self, version: i16, request: &R) -> R::Response {
        let sent = self.send(version, request).await;
        let (id, response) = self.receive::<R>(version).await;
        assert_eq!(id, sent);
        response
    }

    /// Waits until the server closes the connection. It must not send anything before.
    async fn is_closed(&mut self) {
        let mut rest = Vec::new();
        let end = timeout(DEADLINE, self.stream.read_to_end(&mut rest)).await.expect("closed in time");
        // If the server closes the connection before it has read all bytes, the client gets a reset. With TLS, it misses the
        // last message.
        if let Err(error) = end {
            use std::io::ErrorKind::{ConnectionReset, UnexpectedEof};
            assert!(matches!(error.kind(), ConnectionReset | UnexpectedEof), "{error}");
        }
        assert_eq!(rest, b"", "there is no response");
    }
}

impl Client {
    /// Whether the server answers a request, and does not close the connection instead.
    async fn is_served(&mut self) -> bool {
        let api_versions = b"\x00\x00\x00\x0a\x00\x12\x00\x00\x00\x00\x00\x01\xff\xff";
        // If the connection is closed, either step may fail.
        self.stream.write_all(api_versions).await.is_ok()
            && self.stream.peek(&mut [0]).await.is_ok_and(|read| read == 1)
    }
}
