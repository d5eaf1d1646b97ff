//! One topic: its partitions and configs, and changes to them.

use axum::Extension;
use axum::extract::{Path, Request, State};
use axum::http::{StatusCode, Uri};
use axum::response::Response;
use broker_client::offsets::partitions;
use broker_core::link::LinkTotals;
use broker_core::record::{Isolation, now_ms};
use broker_core::service::{ConfigTarget, Intent, TopicConfigs, TopicInfo};
use broker_gateway::auth::Principal;
use broker_gateway::error::{HttpError, json};
use broker_gateway::query::Query;
use broker_queues::retention::{Deletion, Limits};
use manager_metadata::TopicName;
use manager_metadata::access::{Operation, Resource};
use manager_metadata::configs::ConfigChange;
use manager_metadata::configs::ConfigDef;
use manager_metadata::configs::sqs::is_of_sqs;
use manager_metadata::configs::table::{PROVENANCE, TOPIC_CONFIGS};
use serde::Deserialize;
use serde_json::{Value, json};

use crate::admin::Admin;
use crate::topics::{CHANGE_WITHIN, Configs, understood};

pub(crate) async fn describe(
    State(gateway): State<Admin>,
    Extension(principal): Extension<Principal>,
    Path(name): Path<String>,
    uri: Uri,
) -> Result<Response, HttpError> {
    Query::parse(&uri, &[])?;
    gateway.check(&principal, Operation::Describe, Resource::Topic(&name))?;
    let topic = gateway.topic(&name).await?;
    let _turn = gateway.reading.acquire(&principal.client(), 1).await;
    let numbers: Vec<i32> = (0..topic.partitions.len() as i32).collect();
    let (bounds, dirs) = tokio::join!(
        gateway.known_bounds(&topic.name, &numbers, Isolation::ReadUncommitted),
        gateway.log_dirs(&principal, Some(&topic))
    );
    let stable = gateway.last_stable(&topic, &bounds).await;
    let partitions = numbers.iter().zip(&topic.partitions).map(|(number, partition)| {
        let (leader, bounds) = (partition.leader.map(|(leader, _)| leader), bounds.get(number));
        json!({
            "partition": number, "leader": leader, "replicas": partition.replicas, "in_sync": partition.in_sync,
            "start": bounds.map(|bounds| bounds.start), "end": bounds.map(|bounds| bounds.end),
            "last_stable": stable.get(number),
            "bytes": leader.and_then(|leader| dirs.get(&leader)?.bytes.get(&name)?.get(number)),
        })
    });
    let may_see_configs = gateway.may(&principal, Operation::DescribeConfigs, &Resource::Topic(&name));
    let configs =
        gateway.backend.topic_configs(&name).filter(|_| may_see_configs).map(|configs| described(&configs));
    let mut shown = json!({"name": name, "partitions": partitions.collect::<Value>(), "configs": configs});
    shown["is_queue"] = gateway.is_queue(&principal, &name).into();
    shown["dead_letter_sources"] = json!(gateway.dead_letter_sources(&principal, &name));
    if let Some(link) = gateway.link(&topic.name, &numbers).await {
        shown["link"] = link;
    }
    Ok(json(StatusCode::OK, &shown))
}

impl Admin {
    /// How far a linked topic has come, by the partitions whose leaders answer.
    async fn link(&self, topic: &str, numbers: &[i32]) -> Option<Value> {
        let configs = self.backend.topic_configs(topic)?;
        let source = configs.set.link_source()?.split(',').next();
        let states = self.display.link_states(&partitions(topic, numbers.iter().copied())).await.known;
        let LinkTotals { records, lag_records, lag_ms, missed_records, .. } =
            LinkTotals::of(states.values().flatten(), now_ms());
        let stopped = states.iter().filter_map(|((_, number), state)| {
            Some(json!({"partition": number, "cause": (*state)?.stop?.to_string()}))
        });
        Some(json!({
            "source": source, "records": records, "lag": lag_records, "lag_ms": lag_ms, "missed": missed_records,
            "stopped": stopped.collect::<Value>(),
        }))
    }

    /// What these changes of its configs would delete from a topic. `None` if the topic keeps at least as much as before.
    async fn deletion(&self, topic: &TopicInfo, changes: &[(&str, Option<String>)]) -> Option<Deletion> {
        let configs = self.backend.topic_configs(&topic.name)?;
        let cluster = self.backend.cluster_configs();
        let limits = |changes: &[(&str, Option<String>)]| {
            Limits::of(|name| {
                let config = TOPIC_CONFIGS.iter().find(|config| config.name == name)?;
                let changed =
                    changes.iter().find(|(changed, _)| *changed == name).map(|(_, value)| value.clone());
                let set = changed.unwrap_or_else(|| configs.set.own(config).map(str::to_owned));
                Some(
                    set.or_else(|| cluster.default_of(config))
                        .unwrap_or_else(|| configs.default_value(config)),
                )
            })
        };
        self.displayed().deletion(&topic.name, limits(&[]), limits(changes)).await
    }
}

/// Without the configs of the provenance, which an editor of configs should not offer to reset, and without the
/// configs of SQS that are not set.
fn described(configs: &TopicConfigs) -> Value {
    let is_listed = |config: &&ConfigDef| {
        !PROVENANCE.contains(config) && (!is_of_sqs(config.name) || configs.set.own(config).is_some())
    };
    let all = TOPIC_CONFIGS.iter().filter(is_listed).map(|config| {
        let set = configs.set.own(config);
        let value = configs.set.get(config).map_or_else(|| configs.default_value(config), str::to_owned);
        json!({"name": config.name, "value": value, "is_default": set.is_none(), "documentation": config.documentation})
    });
    all.collect()
}

pub(crate) async fn alter(
    State(gateway): State<Admin>,
    Extension(principal): Extension<Principal>,
    Path(name): Path<String>,
    uri: Uri,
    request: Request,
) -> Result<Response, HttpError> {
    #[derive(Deserialize)]
    #[serde(deny_unknown_fields)]
    struct AlterTopicBody {
        partitions: Option<u32>,
        configs: Option<Configs>,
        #[serde(default)]
        dry_run: bool,
    }
    Query::parse(&uri, &[])?;
    let wanted: AlterTopicBody =
        gateway.receive_json(&principal, request, r#"{"configs": {"retention.ms": "7d"}}"#).await?;
    let operation = if wanted.partitions.is_some() { Operation::Alter } else { Operation::AlterConfigs };
    gateway.check(&principal, operation, Resource::Topic(&name))?;
    let info = gateway.topic(&name).await?;
    let topic = TopicName::new(name.as_str()).map_err(HttpError::invalid)?;
    let intent = if wanted.dry_run { Intent::Validate } else { Intent::Do };
    match (wanted.partitions, wanted.configs) {
        (Some(partitions), None) => {
            gateway.backend.grow_topic(topic, partitions, intent, CHANGE_WITHIN).await?;
            Ok(json(StatusCode::OK, &json!({"name": name})))
        }
        (None, Some(configs)) => {
            let values = configs.values()?;
            let changes: Vec<_> = values.iter().map(ConfigChange::from).collect();
            let deletes = match gateway.may(&principal, Operation::Describe, &Resource::Topic(&name)) {
                true => {
                    let _turn = gateway.reading.acquire(&principal.client(), 1).await;
                    gateway.deletion(&info, &values).await
                }
                false => None,
            };
            let target = ConfigTarget::Topic(topic);
            gateway.backend.alter_configs(target, changes, principal.author(), intent, CHANGE_WITHIN).await?;
            Ok(json(
                StatusCode::OK,
                &json!({"name": name, "understood": understood(&values), "deletes": deletes}),
            ))
        }
        // They are two changes, and one could fail after the other is made.
        _ => Err(HttpError::invalid("specify either partitions or configs")),
    }
}
