//! DescribeConfigs, AlterConfigs and IncrementalAlterConfigs over a TCP connection.

use kafka_protocol::messages::create_topics_request::{
    CreatableTopic, CreatableTopicConfig, CreateTopicsRequest,
};
use kafka_protocol::messages::describe_configs_request::{DescribeConfigsRequest, DescribeConfigsResource};
use kafka_protocol::messages::describe_configs_response::DescribeConfigsResult;
use kafka_protocol::messages::{
    AlterConfigsRequest, IncrementalAlterConfigsRequest, alter_configs_request as full,
    incremental_alter_configs_request as part,
};
use kafka_protocol::protocol::StrBytes;
use manager_metadata::configs::cluster;
use manager_metadata::configs::table;

use super::{Client, Server};
use crate::testing::broker::{Commits, FakeBroker};
use crate::wire::text;

const TOPIC: i8 = 2;
const BROKER: i8 = 4;
const SET: i8 = 0;
const DELETE: i8 = 1;
const APPEND: i8 = 2;
const SUBTRACT: i8 = 3;

fn resource(kind: i8, name: &str) -> DescribeConfigsResource {
    DescribeConfigsResource::default()
        .with_resource_type(kind)
        .with_resource_name(text(name))
        .with_configuration_keys(None)
}

/// Names, values and sources.
fn rows(result: &DescribeConfigsResult) -> Vec<(&str, &str, i8)> {
    let row = result.configs.iter();
    row.map(|c| (c.name.as_str(), c.value.as_deref().unwrap_or("null"), c.config_source)).collect()
}

/// What was chosen for the topic `lines`, as NAME=VALUE.
async fn chosen(client: &mut Client) -> Vec<String> {
    let request = DescribeConfigsRequest::default().with_resources(vec![resource(TOPIC, "lines")]);
    let response = client.call(4, &request).await;
    let rows = rows(&response.results[0]).into_iter().filter(|(_, _, source)| *source == 1);
    rows.map(|(name, value, _)| format!("{name}={value}")).collect()
}

#[tokio::test]
async fn settings_are_described_with_their_source_and_only_once() {
    let server = Server::start(FakeBroker::with_lines(Commits::AtOnce)).await;
    let mut client = server.client().await;
    for version in 1..=4 {
        let lines = resource(TOPIC, "lines");
        let resources = vec![lines.clone(), resource(TOPIC, "absent"), lines, resource(8, "1")];
        let response =
            client.call(version, &DescribeConfigsRequest::default().with_resources(resources)).await;
        let codes: Vec<_> = response.results.iter().map(|result| result.error_code).collect();
        assert_eq!(codes, [0, 3, 42]);
        let found = rows(&response.results[0]);
        assert_eq!(found.len(), 42, "those of Kafka 4.4, the delay, the expiry, and three for deduplication");
        let expected = [
            ("retention.ms", "5000", 1),
            ("retention.bytes", "-1", 5),
            ("min.insync.replicas", "2", 5),
            ("leader.replication.throttled.replicas", "", 5),
        ];
        for row in expected {
            assert!(found.contains(&row), "{row:?}");
        }
        let configs = &response.results[0].configs;
        let has_more = |text: &Option<StrBytes>| text.as_ref().is_some_and(|text| !text.is_empty());
        assert!(!configs.iter().any(|config| !config.synonyms.is_empty() || has_more(&config.documentation)));
        assert!(!configs.iter().any(|config| config.read_only));
    }
    for (keys, count) in [(vec![text("retention.ms")], 1), (vec![text("other")], 0), (vec![], 42)] {
        let some = resource(TOPIC, "lines").with_configuration_keys(Some(keys));
        let response = client.call(4, &DescribeConfigsRequest::default().with_resources(vec![some])).await;
        assert_eq!(response.results[0].configs.len(), count);
    }
}

#[tokio::test]
async fn a_client_gets_synonyms_types_and_documentation_if_it_asks_for_them() {
    let server = Server::start(FakeBroker::with_lines(Commits::AtOnce)).await;
    let request = DescribeConfigsRequest::default()
        .with_resources(vec![resource(TOPIC, "lines")])
        .with_include_synonyms(true)
        .with_include_documentation(true);
    let response = server.client().await.call(4, &request).await;
    let retention = response.results[0]
        .configs
        .iter()
        .find(|config| config.name.as_str() == "retention.ms")
        .expect("described");
    let synonyms = retention.synonyms.iter();
    let synonyms: Vec<_> = synonyms.map(|s| (s.name.as_str(), s.value.as_deref(), s.source)).collect();
    assert_eq!(synonyms, [("retention.ms", Some("5000"), 1), ("log.retention.ms", Some("604800000"), 5)]);
    assert_eq!(retention.config_type, 5, "LONG");
    assert!(response.results[0].configs.iter().all(|config| config.documentation.is_some()));
}

#[tokio::test]
async fn a_broker_describes_itself_and_no_other() {
    let server = Server::start(FakeBroker::with_lines(Commits::AtOnce)).await;
    let resources = ["1", "2", ""].map(|name| resource(BROKER, name)).to_vec();
    let request = DescribeConfigsRequest::default().with_resources(resources);
    let response = server.client().await.call(4, &request).await;
    let codes: Vec<_> = response.results.iter().map(|result| result.error_code).collect();
    assert_eq!(codes, [0, 42, 0]);
    let found = rows(&response.results[0]);
    for row in [
        ("broker.id", "1", 4),
        ("log.dirs", "/data", 4),
        ("log.retention.ms", "604800000", 5),
        ("listeners", "PLAINTEXT://0.0.0.0:9092", 4),
        ("advertised.listeners", "PLAINTEXT://b1:9092", 4),
    ] {
        assert!(found.contains(&row), "{row:?}");
    }
    for config in &response.results[0].configs {
        assert_eq!(config.read_only, cluster::find(&config.name).is_none(), "{:?}", config.name);
    }
    assert!(response.results[2].configs.is_empty(), "nothing is set for all brokers");
}

fn change(name: &str, operation: i8, value: Option<&str>) -> part::AlterableConfig {
    part::AlterableConfig::default()
        .with_name(text(name))
        .with_config_operation(operation)
        .with_value(value.map(text))
}

fn altered(kind: i8, name: &str, configs: Vec<part::AlterableConfig>) -> part::AlterConfigsResource {
    part::AlterConfigsResource::default()
        .with_resource_type(kind)
        .with_resource_name(text(name))
        .with_configs(configs)
}

#[tokio::test]
async fn an_incremental_change_leaves_the_other_settings() {
    let server = Server::start(FakeBroker::with_lines(Commits::AtOnce)).await;
    let mut client = server.client().await;
    let set = change("retention.bytes", SET, Some("100"));
    let request = IncrementalAlterConfigsRequest::default().with_resources(vec![altered(
        TOPIC,
        "lines",
        vec![set, change("compression.type", DELETE, None)],
    )]);
    let validated = client.call(1, &request.clone().with_validate_only(true)).await;
    assert_eq!((validated.responses[0].error_code, chosen(&mut client).await.len()), (0, 1));
    for version in 0..=1 {
        assert_eq!(client.call(version, &request).await.responses[0].error_code, 0);
        assert_eq!(chosen(&mut client).await, ["retention.bytes=100", "retention.ms=5000"]);
    }
    let changes = vec![
        change("retention.ms", DELETE, None),
        change("no.such.config", DELETE, None),
        change("cleanup.policy", APPEND, Some("compact")),
        change("max.message.bytes", SET, Some("10485760")),
    ];
    assert_eq!(alter(&mut client, TOPIC, "lines", changes).await, 0);
    assert_eq!(
        alter(&mut client, TOPIC, "lines", vec![change("cleanup.policy", SUBTRACT, Some("delete"))]).await,
        0
    );
    assert_eq!(
        chosen(&mut client).await,
        ["cleanup.policy=compact", "max.message.bytes=10485760", "retention.bytes=100"]
    );
}

/// The error code of one IncrementalAlterConfigs.
async fn alter(client: &mut Client, kind: i8, name: &str, configs: Vec<part::AlterableConfig>) -> i16 {
    let request =
        IncrementalAlterConfigsRequest::default().with_resources(vec![altered(kind, name, configs)]);
    client.call(1, &request).await.responses[0].error_code
}

#[tokio::test]
async fn a_throttle_of_a_broker_overrides_the_default_of_all_until_it_is_deleted() {
    const RATE: &str = "leader.replication.throttled.rate";
    let server = Server::start(FakeBroker::with_lines(Commits::AtOnce)).await;
    let mut client = server.client().await;
    let rate = resource(BROKER, "1").with_configuration_keys(Some(vec![text(RATE)]));
    let describe = DescribeConfigsRequest::default().with_resources(vec![rate]);
    let steps = [
        ("", change(RATE, SET, Some("7")), vec![(RATE, "7", 3)]),
        ("1", change(RATE, SET, Some("9")), vec![(RATE, "9", 2)]),
        ("1", change(RATE, DELETE, None), vec![(RATE, "7", 3)]),
        ("", change(RATE, DELETE, None), vec![]),
    ];
    for (broker, change, expected) in steps {
        assert_eq!(alter(&mut client, BROKER, broker, vec![change]).await, 0);
        assert_eq!(rows(&client.call(4, &describe).await.results[0]), expected);
    }
}

#[tokio::test]
async fn a_topic_describes_the_default_that_it_inherits_from_the_cluster() {
    let server = Server::start(FakeBroker::with_lines(Commits::AtOnce)).await;
    let mut client = server.client().await;
    let retention = resource(TOPIC, "lines").with_configuration_keys(Some(vec![text("retention.ms")]));
    let describe = DescribeConfigsRequest::default().with_resources(vec![retention]);
    let steps = [
        (TOPIC, "lines", change("retention.ms", DELETE, None), ("604800000", 5)),
        (BROKER, "", change("log.retention.hours", SET, Some("1")), ("3600000", 3)),
        (BROKER, "1", change("log.retention.ms", SET, Some("9")), ("9", 2)),
        (TOPIC, "lines", change("retention.ms", SET, Some("5")), ("5", 1)),
        (TOPIC, "lines", change("retention.ms", DELETE, None), ("9", 2)),
        (BROKER, "1", change("log.retention.ms", DELETE, None), ("3600000", 3)),
    ];
    for (kind, name, change, (value, source)) in steps {
        assert_eq!(alter(&mut client, kind, name, vec![change]).await, 0);
        assert_eq!(rows(&client.call(4, &describe).await.results[0]), [("retention.ms", value, source)]);
    }
}

#[tokio::test]
async fn a_new_topic_comes_back_with_all_its_configs() {
    let server = Server::start(FakeBroker::with_lines(Commits::AtOnce)).await;
    let config =
        CreatableTopicConfig::default().with_name(text("segment.ms")).with_value(Some(text("60000")));
    let topic = CreatableTopic::default()
        .with_name(text("new").into())
        .with_num_partitions(-1)
        .with_replication_factor(-1)
        .with_configs(vec![config]);
    let response =
        server.client().await.call(7, &CreateTopicsRequest::default().with_topics(vec![topic])).await;
    let configs = response.topics[0].configs.as_deref().unwrap_or_default();
    let set = configs.iter().filter(|config| config.config_source == 1);
    let set: Vec<_> = set.map(|config| (config.name.as_str(), config.value.as_deref())).collect();
    assert_eq!((configs.len(), set), (42, vec![("segment.ms", Some("60000"))]));
}

#[test]
fn the_cluster_may_allow_every_batch_that_the_log_takes() {
    assert_eq!(cluster::defaults::MAX_BATCH_BYTES as usize, broker_core::record::MAX_BATCH_BYTES);
}

#[test]
fn the_described_defaults_are_those_in_force() {
    assert_eq!(table::SEGMENT_BYTES.default_value(), raft_wal::Options::default().segment_bytes.to_string());
    assert_eq!(
        table::MAX_MESSAGE_BYTES.default_value(),
        broker_core::record::DEFAULT_MAX_BATCH_BYTES.to_string()
    );
}

#[tokio::test]
async fn a_change_that_is_refused_says_what_is_allowed() {
    let server = Server::start(FakeBroker::with_lines(Commits::AtOnce)).await;
    server.broker.add_topic("twice", 1);
    let mut client = server.client().await;
    let set = |name, value| vec![change(name, SET, Some(value))];
    let cases = [
        (TOPIC, "absent", vec![], 3, "topic 'absent' does not exist"),
        (TOPIC, "twice", vec![], 42, "the same resource twice in one request is not supported"),
        (TOPIC, "twice", vec![], 42, "the same resource twice in one request is not supported"),
        (
            BROKER,
            "1",
            set("retention.ms", "1"),
            42,
            "'retention.ms' is neither a cluster config nor a throttle",
        ),
    ];
    let resources = cases.iter().map(|(kind, name, configs, ..)| altered(*kind, name, configs.clone()));
    let request = IncrementalAlterConfigsRequest::default().with_resources(resources.collect());
    let response = client.call(1, &request).await;
    for (found, (.., code, message)) in response.responses.iter().zip(&cases) {
        assert_eq!((found.error_code, found.error_message.as_deref()), (*code, Some(*message)));
    }
    let cases = [
        (set("retention.s", "1"), 40, "unknown config 'retention.s'"),
        (set("retention.ms", "soon"), 40, "invalid value 'soon' for retention.ms: use a number from -1 up"),
        (
            set("max.message.bytes", "2147483648"),
            40,
            "invalid value '2147483648' for max.message.bytes: use 0 to 2147483647",
        ),
        (
            [set("remote.storage.enable", "True"), set("cleanup.policy", "compact")].concat(),
            40,
            "invalid value 'true' for remote.storage.enable: use false",
        ),
        (vec![change("retention.ms", APPEND, Some("1"))], 40, "cannot append to retention.ms"),
        (vec![change("retention.ms", SET, None)], 42, "a null config value"),
        (vec![change("retention.ms", DELETE, None); 2], 42, "the same config twice"),
    ];
    for (configs, code, message) in cases {
        let request =
            IncrementalAlterConfigsRequest::default().with_resources(vec![altered(TOPIC, "lines", configs)]);
        let response = client.call(1, &request).await;
        let found = &response.responses[0];
        let text = found.error_message.as_deref().unwrap_or_default();
        assert!(found.error_code == code && text.starts_with(message), "{} {text}", found.error_code);
    }
    assert_eq!(chosen(&mut client).await, ["retention.ms=5000"], "nothing has changed");
}

#[tokio::test]
async fn the_older_request_replaces_all_settings() {
    let server = Server::start(FakeBroker::with_lines(Commits::AtOnce)).await;
    let mut client = server.client().await;
    for version in 0..=2 {
        let config = |name, value| {
            full::AlterableConfig::default().with_name(text(name)).with_value(Some(text(value)))
        };
        let configs = vec![config("retention.bytes", "7"), config("compression.type", "producer")];
        let topic = full::AlterConfigsResource::default()
            .with_resource_type(TOPIC)
            .with_resource_name(text("lines"))
            .with_configs(configs);
        let request = AlterConfigsRequest::default().with_resources(vec![topic]);
        assert_eq!(client.call(version, &request).await.responses[0].error_code, 0);
        assert_eq!(chosen(&mut client).await, ["compression.type=producer", "retention.bytes=7"]);
    }
}
