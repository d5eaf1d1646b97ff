//! Large requests to a broker behind a pipe, on the paused clock.

use std::time::Duration;

use async_trait::async_trait;
use kafka_protocol::messages::api_versions_response::ApiVersion;
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::{ApiKey, ApiVersionsResponse, BrokerId, ProduceRequest};
use kafka_protocol::protocol::Encodable;
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream, duplex};
use tokio::time::{Instant, sleep};

use crate::large_requests::extra_time;
use crate::pool::{Call, Connector, Pool};
use crate::retry::{Retriable, Retry};
use crate::{Connection, Endpoint, Error, with_replication_time};

/// Needs 100 seconds for a Produce request.
#[derive(Clone, Copy)]
struct SlowBroker {
    freezes_at: Instant,
}

impl SlowBroker {
    async fn serve(self, mut stream: DuplexStream) -> std::io::Result<()> {
        let produce = ApiVersion::default().with_api_key(ApiKey::Produce as i16).with_max_version(9);
        let versions = ApiVersionsResponse::default().with_api_keys(vec![produce]);

        loop {
            let mut request = vec![0; stream.read_u32().await? as usize];
            stream.read_exact(&mut request).await?;

            // A response begins with the correlation id of its request.
            let mut response = request[4..8].to_vec();
            if request[1] == ApiKey::Produce as u8 {
                sleep(Duration::from_secs(100)).await;
            } else {
                versions.encode(&mut response, 0).unwrap();
            }

            if Instant::now() < self.freezes_at {
                stream.write_u32(response.len() as u32).await?;
                stream.write_all(&response).await?;
            }
        }
    }
}

#[async_trait]
impl Connector for SlowBroker {
    fn endpoint(&self) -> Endpoint {
        Endpoint::Broker(BrokerId(1))
    }

    async fn connect(&self, within: Duration) -> Result<Connection, Error> {
        let (near, far) = duplex(4 << 20);
        tokio::spawn(self.serve(far));
        Connection::negotiate(Box::new(near), self.endpoint(), "test", within).await
    }
}

fn produce(bytes: usize) -> ProduceRequest {
    let partition = PartitionProduceData::default().with_records(Some(vec![0; bytes].into()));
    let topic = TopicProduceData::default().with_partition_data(vec![partition]);
    ProduceRequest::default().with_timeout_ms(4_000).with_topic_data(vec![topic])
}

#[tokio::test(start_paused = true)]
async fn a_large_request_waits_for_a_slow_broker_but_not_for_a_frozen_broker() {
    let unknown = Some(Retry::OutcomeUnknown);

    for (bytes, freezes_after, expected) in
        [(1 << 20, 999, (None, 100)), (1 << 20, 20, (unknown, 25)), (100, 999, (unknown, 5))]
    {
        let begun = Instant::now();
        let pool = Pool::new(SlowBroker { freezes_at: begun + Duration::from_secs(freezes_after) }, 1);
        let request = produce(bytes);
        let call = Call {
            request: &request,
            versions: 9..=9,
            is_read: false,
            timeout: Duration::from_secs(5),
            extra_time: extra_time(&request),
            skip_above: None,
        };

        let failure = pool.send(&call).await.err().map(|error| error.retry());
        assert_eq!((failure, begun.elapsed().as_secs()), expected);
    }
}

#[test]
fn the_leader_gets_more_time_for_more_records() {
    let timeouts = [100, 96 << 10, 8 << 20].map(|bytes| with_replication_time(produce(bytes)).timeout_ms);
    assert_eq!(timeouts, [4_000, 14_000, 124_000]);
}
