//! Configs and the managers' quorum, as the clients of a whole cluster see them.

use std::time::Duration;

use crate::support::{Cluster, Shell, client, create_assigned, until};
use kafka_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::describe_quorum_request::{PartitionData, TopicData};
use kafka_protocol::messages::describe_quorum_response::ReplicaState;
use kafka_protocol::messages::{
    CreateTopicsRequest, DescribeConfigsRequest, DescribeQuorumRequest, TopicName,
};
use manager::admin::client::Managers;
use serde_json::{Value, json};

/// The value of one config. `None` while the resource is unknown.
fn described(address: &str, kind: i8, name: &'static str, config: &'static str) -> Option<String> {
    let resource = DescribeConfigsResource::default()
        .with_resource_type(kind)
        .with_resource_name(name.into())
        .with_configuration_keys(Some(vec![config.into()]));
    let response =
        client(address).call(&DescribeConfigsRequest::default().with_resources(vec![resource]), 4).ok()?;
    response.results[0].configs.first()?.value.as_deref().map(str::to_owned)
}

#[test]
fn a_new_cluster_takes_any_config_at_once_and_keeps_it_through_a_restart() {
    let mut cluster = Cluster::start();
    let config = CreatableTopicConfig::default()
        .with_name("cleanup.policy".into())
        .with_value(Some("delete,compact".into()));
    let topic = CreatableTopic::default()
        .with_name(TopicName("lines".into()))
        .with_num_partitions(1)
        .with_replication_factor(3)
        .with_configs(vec![config]);
    let request = CreateTopicsRequest::default().with_topics(vec![topic]).with_timeout_ms(30_000);
    assert_eq!(client(&cluster.kafka(1)).call(&request, 5).expect("a response").topics[0].error_code, 0);
    cluster.restart();
    let address = cluster.kafka(2);
    assert_eq!(
        until("the topic is known", || described(&address, 2, "lines", "cleanup.policy")),
        "delete,compact"
    );
    assert_eq!(described(&address, 4, "2", "advertised.listeners"), Some(format!("PLAINTEXT://{address}")));
}

#[test]
fn a_broker_describes_the_managers_as_the_voters_of_the_quorum() {
    let cluster = Cluster::start();
    let topic = TopicData::default().with_topic_name(TopicName("__cluster_metadata".into()));
    let request = DescribeQuorumRequest::default()
        .with_topics(vec![topic.with_partitions(vec![PartitionData::default()])]);
    let responding = |replicas: &[ReplicaState]| -> Vec<i32> {
        replicas
            .iter()
            .filter(|replica| replica.log_end_offset > 0)
            .map(|replica| replica.replica_id.0)
            .collect()
    };
    let quorum = until("all replicas respond", || {
        let quorum = client(&cluster.kafka(1)).call(&request, 2).ok()?.topics.remove(0).partitions.remove(0);
        (responding(&quorum.current_voters).len() + responding(&quorum.observers).len() == 6)
            .then_some(quorum)
    });
    assert_eq!(responding(&quorum.current_voters), [101, 102, 103]);
    assert_eq!(responding(&quorum.observers), [1, 2, 3]);
    assert!((101..=103).contains(&quorum.leader_id.0) && quorum.high_watermark > 0, "{quorum:?}");
}

/// A request to the first manager.
fn ask(cluster: &Cluster, request: &str) -> Result<Value, String> {
    let answer = Managers::from(cluster.manager_http()).ask(request).map_err(|why| why.to_string())?;
    Ok(serde_json::from_str(&answer).expect("JSON"))
}

/// Waits for a text in a page of the first manager.
fn await_text(cluster: &Cluster, page: &str, text: &str) {
    until(text, || ask(cluster, &format!("GET {page}")).ok().filter(|page| page.to_string().contains(text)));
}

fn file(pairs: &[(&str, &str)]) -> manager_metadata::configs::ConfigValues {
    pairs.iter().map(|(name, value)| (name.to_string(), value.to_string())).collect()
}

#[test]
fn a_config_file_that_deletes_records_waits_for_a_confirmation() {
    let shell = Shell::start();
    let cluster = &shell.0;
    shell.ok("topic create audit -p 1");
    shell.ok("produce audit a b c");
    let reload = |pairs| cluster.on_broker(1, async |broker| broker.set_config_file(file(pairs)));
    let config = |name| described(&cluster.kafka(1), 2, "audit", name).expect("a value");

    reload(&[("log.cleanup.policy", "compact")]);
    await_text(
        cluster,
        "/v1/status",
        "(log.cleanup.policy=compact), which deletes up to 3 records in 1 topic.",
    );
    reload(&[("log.retention.ms", "30"), ("message.max.bytes", "5000")]);
    await_text(cluster, "/v1/status", "30 milliseconds), which deletes up to 3 records in 1 topic.");
    assert_eq!(
        ["retention.ms", "cleanup.policy", "max.message.bytes"].map(config),
        ["604800000", "delete", "5000"]
    );

    let waiting = ask(cluster, "POST /v1/configs/confirm?dry_run").expect("a dry run");
    assert_eq!(waiting["files"], json!({"1": {"log.retention.ms": "30"}}));
    assert_eq!(waiting["affected"]["retention.ms"]["topics"], json!(["audit"]));
    assert!(
        ask(cluster, "POST /v1/configs/confirm?expect=%7B%7D").unwrap_err().contains("nothing was confirmed")
    );
    assert_eq!(config("retention.ms"), "604800000");

    ask(cluster, "POST /v1/configs/confirm").expect("a confirmation");
    until("the retention applies", || (config("retention.ms") == "30").then_some(()));
    await_text(cluster, "/v1/events", "confirmed the config file of broker 1: log.retention.ms=30");
    until("the notice ends", || ask(cluster, "GET /v1/status").ok().filter(|it| it["notices"] == json!([])));
}

#[test]
fn a_restart_does_not_apply_a_config_file_that_deletes_records() {
    let mut shell = Shell::start();
    shell.ok("topic create audit -p 1");
    shell.ok("produce audit a b c");
    shell.own().stop_broker(1);

    let cluster_configs = file(&[("log.retention.ms", "30")]);
    let config = broker_server::BrokerConfig { cluster_configs, ..shell.0.broker_config(1) };
    let _broker = shell.0.start_with_config(config);
    await_text(&shell.0, "/v1/status", "which deletes up to 3 records in 1 topic.");
    assert_eq!(shell.ok("consume audit --from-beginning"), "a\nb\nc\n");
}

#[test]
fn a_config_file_that_deletes_records_applies_when_its_delay_ends() {
    let mut shell = Shell::start();
    shell.ok("topic create audit -p 1");
    shell.ok("produce audit a b c");
    shell.own().stop_broker(1);

    let cluster_configs = file(&[("log.retention.ms", "30")]);
    let config_file_delay = Duration::from_secs(2);
    let config =
        broker_server::BrokerConfig { cluster_configs, config_file_delay, ..shell.0.broker_config(1) };
    let _broker = shell.0.start_with_config(config);

    let retention = || described(&shell.0.kafka(1), 2, "audit", "retention.ms");
    until("the retention applies", || retention().filter(|value| value == "30"));
    until("the records are deleted", || shell.ok("consume audit --from-beginning").is_empty().then_some(()));
    until("the notice ends", || ask(&shell.0, "GET /v1/status").ok().filter(|it| it["notices"] == json!([])));
}

#[test]
fn a_broker_is_not_decommissioned_while_only_its_config_file_keeps_records() {
    let shell = Shell::ready(Cluster::start());
    let cluster = &shell.0;
    assert_eq!(create_assigned(&cluster.kafka(1), &[&[1]]), 0);
    cluster.on_broker(3, async |broker| broker.set_config_file(file(&[("log.retention.ms", "-1")])));
    let retention = || described(&cluster.kafka(1), 4, "1", "log.retention.ms");
    until("the file applies", || retention().filter(|value| value == "-1"));

    let decommission = || Managers::from(cluster.manager_http()).ask("DELETE /v1/brokers/3");
    let refusal = decommission().expect_err("the topic would keep a week of records").to_string();
    assert!(refusal.contains("1 topic would keep fewer records"), "{refusal}");
    assert!(refusal.contains("flotilla cluster config set log.retention.ms=-1"), "{refusal}");

    cluster.on_broker(1, async |broker| broker.set_config_file(file(&[("log.retention.ms", "-1")])));
    until("the broker is decommissioned", || decommission().ok());
    assert_eq!(retention().as_deref(), Some("-1"));
}
