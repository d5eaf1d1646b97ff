//! Keys, headers, encodings, and the offsets that Kafka clients commit.

use broker_core::record::partitioner::partition_of;
use kafka_protocol::messages::OffsetCommitRequest;
use kafka_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use kafka_protocol::protocol::StrBytes;
use kafka_protocol::records::RecordBatchDecoder;
use manager_metadata::{CleanupPolicy, Setting};

use super::*;

#[tokio::test]
async fn keys_and_headers_of_any_bytes_are_written_and_read() {
    let server = Server::with_lines().await;
    server.register("reader").await;
    let headers = "header=a=1=2&header_base64=b=+/8=&header=a=%FF&header=empty=&header=null";
    let (status, written) = server.post(&format!("/topics/lines/messages?key=%00%FF&{headers}"), "v").await;
    let partition = partition_of(b"\0\xff", 2);
    assert_eq!((status, &written["partition"]), (201, &json!(partition)));
    let (_, read) = server.get("/topics/lines/messages?consumer=reader").await;
    assert_eq!(read["messages"][0]["key_base64"], "AP8=");
    let expected = json!([{"key": "a", "value": "1=2"}, {"key": "b", "value_base64": "+/8="},
                          {"key": "a", "value_base64": "/w=="}, {"key": "empty", "value": ""},
                          {"key": "null", "value": null}]);
    assert_eq!(read["messages"][0]["headers"], expected);

    assert_eq!(server.post("/topics/lines/messages?key_base64=AP8&header=h=x", "v").await.0, 201);
    let mut batch = server.broker.lines(partition).batches().remove(1);
    let record =
        RecordBatchDecoder::decode(&mut batch).expect("an independent decoder reads it").records.remove(0);
    assert_eq!(record.key.as_deref(), Some(&b"\0\xff"[..]));
    let headers: Vec<_> =
        record.headers.iter().map(|(key, value)| (key.as_str(), value.as_deref())).collect();
    assert_eq!(headers, [("h", Some(&b"x"[..]))]);
}

#[tokio::test]
async fn an_ambiguous_key_or_header_is_refused() {
    let server = Server::with_lines().await;
    for query in
        ["key=a&key=b", "key=a&key_base64=YQ", "key_base64=!", "header=", "header=a:b", "header=%FF=a"]
    {
        assert_eq!(server.post(&format!("/topics/lines/messages?{query}"), "v").await.0, 400, "{query}");
    }
}

#[tokio::test]
async fn a_json_body_may_start_with_a_bom() {
    let server = Server::with_lines().await;
    assert_eq!(server.post("/topics", "\u{feff}{\"name\": \"orders\"}\r\n").await.0, 201);
    assert_eq!(server.post("/consumers", "\u{feff}{\"topic\": \"orders\"}").await.0, 201);
}

#[tokio::test]
async fn a_consumer_with_a_negative_offset_reads_from_the_first_message() {
    let server = Server::with_lines().await;
    server.broker.add_topic(manager_metadata::CONSUMER_OFFSETS, 1);
    server.post("/topics/lines/messages?partition=0", "a").await;
    for offset in [-1, -2, i64::MIN] {
        let partition = OffsetCommitRequestPartition::default().with_committed_offset(offset);
        let topic = OffsetCommitRequestTopic::default()
            .with_name(StrBytes::from_static_str("lines").into())
            .with_partitions(vec![partition]);
        let request = OffsetCommitRequest::default()
            .with_group_id(StrBytes::from_static_str("reader").into())
            .with_topics(vec![topic]);
        let client = broker_client::Client::new([server.kafka.to_string()], Default::default());
        client.call_any(&request).await.expect("a response");
        assert_eq!(server.get("/groups").await.1["groups"][0]["lag"], 1);
        assert_eq!(server.get("/topics/lines/size?consumer=reader").await, (200, json!({ "size": 1 })));
        assert_eq!(server.read("consumer=reader").await.0, ["a"]);
        assert_eq!(server.read("consumer=reader&ack=0:1").await.0, [""; 0]);
        server.register("reader").await;
        assert_eq!(
            server.read("consumer=reader").await.0,
            [""; 0],
            "registering again does not move it back"
        );
    }
}

/// Sends messages of 1,000 bytes all at once. Returns each response with its value.
async fn post_together(server: &Server, query: impl Fn(usize) -> String) -> Vec<(String, (u16, Value))> {
    let post = async |nth| {
        let value = format!("{nth:1000}");
        let response =
            server.post(&format!("/topics/lines/messages?partition=0&{}", query(nth)), &value).await;
        (value, response)
    };
    futures_util::future::join_all((0..40).map(post)).await
}

#[tokio::test]
async fn messages_that_arrive_together_share_batches_within_the_limit_and_each_gets_its_own_offset() {
    let server = Server::with_lines().await;
    server.broker.choose(Setting::MaxMessageBytes(5_000)).await;
    server.register("reader").await;
    let posted = post_together(&server, |_| String::new()).await;
    let (stored, _) = server.read("consumer=reader&max=100").await;
    assert_eq!(stored.len(), posted.len());
    for (value, (status, response)) in posted {
        assert_eq!(status, 201, "{response}");
        assert_eq!(stored[response["offset"].as_u64().unwrap() as usize], value);
    }
    let batches = server.broker.lines(0).batches();
    assert!(batches.len() < stored.len() && batches.iter().all(|batch| batch.len() <= 5_000));
}

#[tokio::test]
async fn a_message_that_is_refused_takes_no_other_one_of_its_batch_with_it() {
    let server = Server::with_lines().await;
    server.broker.choose(Setting::CleanupPolicy(CleanupPolicy::Compact)).await;
    let has_key = |nth: usize| !nth.is_multiple_of(7);
    let posted =
        post_together(&server, |nth| if has_key(nth) { "key=k".to_owned() } else { String::new() }).await;
    for (nth, (_, (status, response))) in posted.into_iter().enumerate() {
        assert_eq!(status, if has_key(nth) { 201 } else { 400 }, "{response}");
    }
}
