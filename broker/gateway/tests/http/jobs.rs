//! What the gateway itself decides about leases. `.ci/e2e job-queue-http` tests the queue with real partitions.

use broker_core::service::share::Remarks;
use broker_gateway::auth::Principal;
use broker_gateway::leases::{AcknowledgeType, LeaseRequest, Outcome, Receipt};
use flotilla_ops::metrics::MetricsText;
use futures_util::FutureExt;
use futures_util::future::join_all;

use super::*;

const RECEIPT: &str = "1f0c77ab.0.41.7.9b1e0c5d7a3f4e21b6c8d0f2a4e6c8d0";

#[tokio::test]
async fn a_bad_request_of_a_worker_is_refused_with_its_cause() {
    let server = Server::with_lines().await;
    let acks = "/topics/lines/acks?consumer=workers";
    let long = "é".repeat(5000);
    let cases = [
        ("/topics/lines/leases", json!({}), "add ?consumer=NAME"),
        ("/topics/lines/leases?consumer=workers&max=1001", json!({}), "use 1 to 1000"),
        ("/topics/lines/leases?consumer=workers&wait_ms=30001", json!({}), "use 0 to 30000"),
        (acks, json!({"ack": [RECEIPT]}), "unknown field `ack`"),
        (acks, json!({"accept": RECEIPT}), "expected a sequence"),
        (acks, json!({"accept": [RECEIPT, long]}), "invalid receipt"),
        (acks, json!({"accept": [RECEIPT], "reject": [RECEIPT]}), "appears twice"),
        (acks, json!({"accept": vec![RECEIPT; 501], "renew": vec![RECEIPT; 500]}), "at most 1000 receipts"),
        (acks, json!({"release": [RECEIPT], "delay_ms": 604_800_001}), "use 0 to 604800000"),
        (acks, json!({"renew": [RECEIPT], "delay_ms": 1}), "delay_ms is for release"),
        ("/topics/lines/messages?delay_ms=1", json!({}), "share.delivery.delay.ms"),
        ("/topics/lines/messages?delay_ms=1&timestamp_ms=1", json!({}), "not both"),
        (acks, json!({"postpone": [RECEIPT]}), "postpone needs delay_ms"),
        ("/topics/lines/acks?consumer=workers&wait_ms=1", json!({}), "wait_ms needs lease"),
        ("/topics/lines/cancel?consumer=workers&offset=1", json!({}), "partition and offset"),
        ("/queues", json!({"name": "jobs", "retries": 3}), "unknown field `retries`"),
        ("/topics/lines/discard?consumer=workers", json!({}), "partition and offset"),
        ("/topics/lines/redrive?consumer=workers&max=1001", json!({}), "use 1 to 1000"),
        ("/topics/lines/redrive?consumer=workers&offset=7", json!({}), "both partition and offset"),
        ("/consumers", json!({"topic": "lines", "lock_ms": 5000}), r#"need "shared": true"#),
        ("/consumers", json!({"topic": "lines", "shared": true, "start": "now"}), "`earliest` or `latest`"),
    ];
    for (path, body, cause) in cases {
        let (status, answer) = server.post(path, &body.to_string()).await;
        let error = answer["error"].as_str().unwrap_or_default();
        assert!(status == 400 && error.contains(cause) && error.len() < 500, "{cause}: {status} {answer}");
    }
}

#[tokio::test]
async fn a_message_that_is_locked_for_a_worker_who_has_left_goes_back_without_a_delivery() {
    let server = Server::with_lines().await;
    let registration = json!({"topic": "lines", "consumer": "workers", "shared": true});
    assert_eq!(server.post("/consumers", &registration.to_string()).await.0, 201);
    assert_eq!(server.post("/topics/lines/messages", "job").await.0, 201);
    let leases = Leases::new(server.gateway.clone());
    let lock = Some(Duration::from_secs(3600));
    let wanted = LeaseRequest {
        topic: "lines",
        consumer: "workers",
        most: 1,
        wait: DEADLINE,
        lock,
        with_followers: false,
    };

    // The worker leaves after its round has begun, and before the round can ask a leader.
    let turns = server.gateway.reading.acquire(&Principal::Node.client(), LIMITS.readers).await;
    let mut leaving = Box::pin(leases.take(&Principal::Node, wanted));
    assert!(leaving.as_mut().now_or_never().is_none());
    for _ in 0..3 {
        tokio::task::yield_now().await;
    }
    drop((leaving, turns));

    let taken = leases.take(&Principal::Node, wanted).await.expect("a response").expect("the message");
    assert_eq!(taken.jobs[0].deliveries, 1);
}

/// Leases four jobs in three rounds, and returns their receipts. The last two have the same owner.
async fn four_receipts(server: &Server, leases: &Leases) -> Vec<Receipt> {
    let registration = json!({"topic": "lines", "consumer": "workers", "shared": true});
    assert_eq!(server.post("/consumers", &registration.to_string()).await.0, 201);
    for _ in 0..4 {
        assert_eq!(server.post("/topics/lines/messages?partition=0", "job").await.0, 201);
    }

    let mut receipts = Vec::new();
    for most in [1, 1, 2] {
        let wanted = LeaseRequest {
            topic: "lines",
            consumer: "workers",
            most,
            wait: DEADLINE,
            lock: None,
            with_followers: false,
        };
        let taken = leases.take(&Principal::Node, wanted).await.expect("a response").expect("messages");
        receipts.extend(taken.jobs.iter().map(|job| job.receipt));
    }
    receipts
}

/// Lets a worker for each receipt acknowledge at the same time.
async fn acknowledge_together(
    leases: &Leases,
    receipts: &[Receipt],
    ack_type: AcknowledgeType,
) -> Vec<Outcome> {
    let topic = leases.topic("lines").await.expect("the topic");
    let acknowledge = async |receipt: &Receipt| {
        let acks = [(*receipt, ack_type)].into();
        let results =
            leases.acknowledge(&Principal::Node, (&topic, "workers"), acks, &Remarks::default()).await;
        results.expect("a response").0[receipt]
    };
    join_all(receipts.iter().map(acknowledge)).await
}

#[tokio::test]
async fn workers_with_different_leases_share_a_request() {
    let server = Server::with_lines().await;
    let leases = Leases::new(server.gateway.clone());
    let receipts = four_receipts(&server, &leases).await;

    assert_eq!(acknowledge_together(&leases, &receipts, AcknowledgeType::Accept).await, [Outcome::Done; 4]);

    let mut page = MetricsText::default();
    server.gateway.port.add_metrics(&mut page);
    let line = "flotilla_kafka_requests_total{api=\"ShareAcknowledge\"} 1";
    assert!(page.as_str().lines().any(|it| it == line), "{line}: {}", page.as_str());
}

#[tokio::test]
async fn a_lost_lock_fails_no_other_worker_in_the_same_request() {
    for lost in 0..4 {
        let server = Server::with_lines().await;
        let leases = Leases::new(server.gateway.clone());
        let receipts = four_receipts(&server, &leases).await;
        let released = acknowledge_together(&leases, &receipts[lost..=lost], AcknowledgeType::Release).await;
        assert_eq!(released, [Outcome::Done]);

        let mut expected = [Outcome::Done; 4];
        expected[lost] = Outcome::Lost;
        assert_eq!(acknowledge_together(&leases, &receipts, AcknowledgeType::Accept).await, expected);
    }
}
