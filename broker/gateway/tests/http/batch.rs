//! Many messages in one request.

use broker_core::record::partitioner::partition_of;
use manager_metadata::{CleanupPolicy, Setting};

use super::*;

async fn post_batch(server: &Server, messages: Value) -> (u16, Value) {
    server.post("/topics/lines/batch", &json!({ "messages": messages }).to_string()).await
}

fn is_empty(server: &Server) -> bool {
    (0..2).all(|partition| server.broker.lines(partition).batches().is_empty())
}

#[tokio::test]
async fn each_message_keeps_its_fields_and_gets_its_own_result() {
    let server = Server::with_lines().await;
    server.register("reader").await;
    let keyed = partition_of(b"\0\xff", 2);
    let other = 1 - keyed;
    let headers = json!([{"key": "a", "value": "1"}, {"key": "a", "value_base64": "/w=="}, {"key": "b", "value": null}]);
    let messages = json!([
        {"key_base64": "AP8=", "value_base64": "aP9p", "headers": headers, "timestamp_ms": 1_700_000_000},
        {"partition": other, "value": {"id": 9_007_199_254_740_993_u64}},
        {"partition": keyed, "key": "gone", "value": null},
        {"partition": other, "value": "größe\n"},
    ]);

    let done = |partition, offset| json!({"result": "done", "partition": partition, "offset": offset});
    let results = [done(keyed, 0), done(other, 0), done(keyed, 1), done(other, 1)];
    assert_eq!(post_batch(&server, messages).await, (201, json!({ "results": results })));

    let (_, read) = server.get(&format!("/topics/lines/messages?consumer=reader&partition={keyed}")).await;
    let first = json!({"partition": keyed, "offset": 0, "timestamp_ms": 1_700_000_000, "key_base64": "AP8=",
                       "value_base64": "aP9p", "headers": headers});
    assert_eq!(read["messages"][0], first);
    assert_eq!([&read["messages"][1]["key"], &read["messages"][1]["value"]], [&json!("gone"), &Value::Null]);

    let (values, _) = server.read(&format!("consumer=reader&partition={other}")).await;
    assert_eq!(values, [r#"{"id":9007199254740993}"#, "größe\n"]);
    assert_eq!(post_batch(&server, json!([])).await, (201, json!({ "results": [] })));
}

#[tokio::test]
async fn messages_without_a_key_keep_their_order_in_batches_within_the_limit() {
    let server = Server::with_lines().await;
    server.broker.choose(Setting::MaxMessageBytes(5_000)).await;
    server.register("reader").await;
    let values: Vec<_> = (0..1000).map(|nth| format!("{nth:100}")).collect();

    let (status, answer) =
        post_batch(&server, values.iter().map(|value| json!({ "value": value })).collect()).await;
    assert_eq!((status, &answer["results"][999]["offset"]), (201, &json!(999)));
    assert_eq!(server.read("consumer=reader&max=1000").await.0, values);

    let batches = server.broker.lines(answer["results"][0]["partition"].as_i64().unwrap() as i32).batches();
    assert!(batches.len() < 40 && batches.iter().all(|batch| batch.len() <= 5_000), "{}", batches.len());
}

#[tokio::test]
async fn one_invalid_message_is_named_and_nothing_is_written() {
    let server = Server::with_lines().await;
    server.broker.choose(Setting::MaxMessageBytes(5_000)).await;
    let cases = [
        (json!({"key": "k"}), 400, "`value` is missing"),
        (json!("text"), 400, "expected an object with a value"),
        (json!({"value": "v", "delay": 5}), 400, "unknown field `delay`"),
        (json!({"value": "v", "x".repeat(5000): 5}), 400, "unknown field"),
        (json!({"value": "v", "value_base64": "dg=="}), 400, "not both"),
        (json!({"value_base64": "!".repeat(5000)}), 400, "is not base64"),
        (json!({"value": "v", "headers": {"a": "b"}}), 400, "expected a sequence"),
        (json!({"value": "v", "partition": 2}), 400, "use 0 to 1"),
        (json!({"value": "v", "timestamp_ms": -1}), 400, "must not be negative"),
        (json!({"value": "v", "delay_ms": 1, "timestamp_ms": 1}), 400, "not both"),
        (json!({"value": "v", "delay_ms": 1}), 400, "share.delivery.delay.ms"),
        (json!({"value": "v".repeat(5000)}), 413, "max.message.bytes=5000"),
    ];

    for (message, expected, cause) in cases {
        let (status, answer) = post_batch(&server, json!([{"value": "good"}, message])).await;
        let error = answer["error"].as_str().unwrap_or_default();
        assert!(error.starts_with("messages[1]: ") && error.contains(cause), "{cause}: {answer}");
        assert!(status == expected && error.len() < 500, "{cause}: {status} {answer}");
    }

    server.broker.choose(Setting::CleanupPolicy(CleanupPolicy::Compact)).await;
    assert_eq!(post_batch(&server, json!([{"key": "k", "value": "v"}, {"value": "v"}])).await.0, 400);
    assert!(is_empty(&server));
}

#[tokio::test]
async fn a_request_has_limits() {
    let server = Server::with_lines().await;

    let (status, answer) = post_batch(&server, json!(vec![json!({"value": "v"}); 1001])).await;
    assert!(status == 400 && answer.to_string().contains("the limit is 1000"), "{answer}");
    assert_eq!(server.post("/topics/lines/batch", &" ".repeat((4 << 20) + 1)).await.0, 413);
    assert_eq!(server.post("/topics/lines/batch", &"[".repeat(100_000)).await.0, 400);
    assert!(is_empty(&server));
}

#[tokio::test]
async fn a_partition_that_refuses_its_messages_does_not_affect_the_others() {
    let server = Server::with_lines().await;
    server.broker.choose(Setting::MaxMessageBytes(1_000)).await;
    let tomorrow = broker_core::record::now_ms() + 86_400_000;
    let large = "v".repeat(600);
    let messages = json!([
        {"partition": 0, "value": large, "timestamp_ms": tomorrow},
        {"partition": 1, "value": "v"},
        {"partition": 0, "value": large},
    ]);

    let (status, answer) = post_batch(&server, messages).await;
    let results: Vec<_> = (0..3).map(|index| &answer["results"][index]["result"]).collect();
    assert_eq!(status, 504, "{answer}");
    assert_eq!(results, ["refused", "done", "refused"]);

    let error = answer["results"][0]["error"].as_str().unwrap();
    assert!(error.starts_with("a message for this partition is invalid"), "{error}");
    assert!(
        error.contains("at most 1 hour ahead") && error.contains("flotilla topic alter lines "),
        "{error}"
    );
    assert!(
        server.broker.lines(0).batches().is_empty(),
        "the later message must not overtake the refused one"
    );
}
