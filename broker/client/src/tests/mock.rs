//! A broker on loopback that answers as a test says.

use std::ops::RangeInclusive;
use std::sync::{Arc, Mutex};

use bytes::{Buf, Bytes, BytesMut};
use kafka_protocol::messages::api_versions_response::ApiVersion;
use kafka_protocol::messages::metadata_response::{
    MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic,
};
use kafka_protocol::messages::{ApiKey, ApiVersionsResponse, BrokerId, MetadataResponse, ResponseHeader};
use kafka_protocol::protocol::Encodable;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

use crate::api::text;
use crate::security::Security;
use crate::{Client, IfAbsent, topic::Topic};

/// A request that arrived, apart from ApiVersions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Seen {
    /// Counted from 0.
    pub(super) connection: usize,
    pub(super) api: ApiKey,
    pub(super) version: i16,
}

impl Seen {
    pub(super) fn respond(self, response: &impl Encodable) -> Option<Bytes> {
        let mut body = BytesMut::new();
        response.encode(&mut body, self.version).unwrap();
        Some(body.freeze())
    }
}

/// The body of a response. `None` closes the connection.
type Answer = dyn Fn(Seen) -> Option<Bytes> + Send + Sync;

pub(super) struct Mock {
    listener: Option<TcpListener>,
    pub(super) port: u16,
    /// The versions of Metadata that it serves. It serves all versions of the other APIs.
    pub(super) metadata_versions: RangeInclusive<i16>,
    seen: Arc<Mutex<Vec<Seen>>>,
}

impl Mock {
    pub(super) async fn bind() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = listener.local_addr().unwrap().port();
        Self { listener: Some(listener), port, metadata_versions: 0..=99, seen: Arc::default() }
    }

    pub(super) fn serve(&mut self, answer: impl Fn(Seen) -> Option<Bytes> + Send + Sync + 'static) {
        let (listener, seen, versions) = (self.listener.take().unwrap(), self.seen.clone(), self.versions());
        let answer: Arc<Answer> = Arc::new(move |request: Seen| {
            if request.api == ApiKey::ApiVersions {
                return request.respond(&versions);
            }
            seen.lock().unwrap().push(request);
            answer(request)
        });
        tokio::spawn(async move {
            for connection in 0.. {
                let (mut stream, answer) = (listener.accept().await.unwrap().0, answer.clone());
                tokio::spawn(
                    async move { while exchange(&mut stream, connection, &*answer).await.is_some() {} },
                );
            }
        });
    }

    pub(super) fn seen(&self) -> Vec<Seen> {
        self.seen.lock().unwrap().clone()
    }

    pub(super) fn client(&self) -> Client {
        Client::new([format!("127.0.0.1:{}", self.port)], Security::default())
    }

    pub(super) async fn topic(&self) -> Topic {
        self.client().topic("lines", IfAbsent::Fail).await.unwrap()
    }

    fn versions(&self) -> ApiVersionsResponse {
        let apis = ApiKey::iter().map(|api| {
            let served = if api == ApiKey::Metadata { self.metadata_versions.clone() } else { 0..=99 };
            ApiVersion::default()
                .with_api_key(api as i16)
                .with_min_version(*served.start())
                .with_max_version(*served.end())
        });
        ApiVersionsResponse::default().with_api_keys(apis.collect())
    }
}

async fn exchange(stream: &mut TcpStream, connection: usize, answer: &Answer) -> Option<()> {
    let mut request = vec![0; stream.read_u32().await.ok()? as usize];
    stream.read_exact(&mut request).await.ok()?;
    let mut request = &request[..];
    let (api, version) = (ApiKey::try_from(request.get_i16()).unwrap(), request.get_i16());
    let mut frame = BytesMut::new();
    let header = ResponseHeader::default().with_correlation_id(request.get_i32());
    header.encode(&mut frame, api.response_header_version(version)).unwrap();
    frame.extend(answer(Seen { connection, api, version })?);
    stream.write_all(&[&(frame.len() as u32).to_be_bytes(), &frame[..]].concat()).await.ok()
}

/// A cluster with brokers 1, 2 and so on at these ports. The last one leads the only partition of `lines`.
pub(super) fn cluster(ports: &[u16]) -> MetadataResponse {
    let brokers = (1..).zip(ports).map(|(id, port)| {
        MetadataResponseBroker::default()
            .with_node_id(BrokerId(id))
            .with_host(text("127.0.0.1"))
            .with_port((*port).into())
    });
    let partition = MetadataResponsePartition::default().with_leader_id(BrokerId(ports.len() as i32));
    let topic = MetadataResponseTopic::default()
        .with_name(Some(text("lines").into()))
        .with_partitions(vec![partition]);
    MetadataResponse::default().with_brokers(brokers.collect()).with_topics(vec![topic])
}
