//! The configs of a group. This broker's own Kafka port checks and changes them.

use axum::Extension;
use axum::extract::{Path, Request, State};
use axum::http::{StatusCode, Uri};
use axum::response::Response;
use broker_client::groups::{GroupView, configs};
use broker_core::protocol::ConfigResource;
use broker_core::service::group::GroupType;
use broker_core::service::{ConfigTarget, Intent};
use broker_gateway::auth::Principal;
use broker_gateway::error::{HttpError, json};
use broker_gateway::failed::{retry, retry_idempotent};
use broker_gateway::offsets::consumer;
use broker_gateway::query::Query;
use broker_queues::QueueError;
use kafka_protocol::messages::describe_configs_response::DescribeConfigsResourceResult;
use manager_metadata::TopicName;
use manager_metadata::access::{Operation, Resource};
use manager_metadata::configs::ConfigChange;
use manager_metadata::configs::group_table::{DEAD_LETTER_TOPIC, dead_letter_topic};
use serde::Deserialize;
use serde_json::{Value, json};

use crate::admin::Admin;
use crate::queues::refusal;
use crate::topics::{CHANGE_WITHIN, Configs, understood};

impl Admin {
    /// All configs of a group, which need not exist.
    pub(crate) async fn group_configs(
        &self,
        name: &str,
    ) -> Result<Vec<DescribeConfigsResourceResult>, HttpError> {
        retry(|| async { Ok(self.once.group_configs(name).await?) }).await
    }

    /// The configs that count for a group of its type, as JSON. Null if the user may not see them.
    pub(crate) async fn shown_configs(
        &self,
        principal: &Principal,
        group: &GroupView,
    ) -> Result<Value, HttpError> {
        if !self.may(principal, Operation::DescribeConfigs, &Resource::Group(&group.name)) {
            return Ok(Value::Null);
        }
        if group.group_type == GroupType::Classic {
            return Ok(json!([]));
        }
        let all = self.group_configs(&group.name).await?;
        let shown = all.iter().filter(|config| configs::applies(config, group.group_type)).map(|config| {
            json!({
                "name": config.name.as_str(), "value": config.value.as_deref().unwrap_or_default(),
                "is_default": configs::is_default(config), "documentation": config.documentation.as_deref().unwrap_or_default(),
            })
        });
        Ok(shown.collect())
    }

    /// Makes all changes or none. The caller checks AlterConfigs on the group.
    pub(crate) async fn alter_group_configs(
        &self,
        principal: &Principal,
        name: &str,
        changes: &[(&str, Option<String>)],
    ) -> Result<(), HttpError> {
        let targets =
            changes.iter().filter_map(|(config, value)| dead_letter_topic(config, value.as_deref()?));
        // Workers repeat their registration at each start, which grants nothing.
        let known = self.backend.group_settings(name);
        for topic in targets.filter(|topic| known.get(&DEAD_LETTER_TOPIC) != Some(topic)) {
            self.check(principal, Operation::Write, Resource::Topic(topic))?;
        }
        let values = changes.iter().filter_map(|(config, value)| Some((*config, value.as_deref()?)));
        self.check_dead_letter_configs(principal, name, values)?;

        let client = self.once.with_timeout(CHANGE_WITHIN);
        let borrowed: Vec<_> = changes.iter().map(|(config, value)| (*config, value.as_deref())).collect();
        retry_idempotent(|| async {
            Ok(client.validate_configs(ConfigResource::Group, name, &borrowed).await?)
        })
        .await?;

        // The client acts as this node, so only the backend can record the real author.
        let target = ConfigTarget::Group(name.to_owned());
        let changes = changes.iter().map(ConfigChange::from).collect();
        Ok(self.backend.alter_configs(target, changes, principal.author(), Intent::Do, CHANGE_WITHIN).await?)
    }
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
    struct AlterGroupConfigsBody {
        configs: Configs,
    }
    const EXAMPLE: &str = r#"{"configs": {"share.record.lock.duration.ms": "45s"}}"#;
    Query::parse(&uri, &[])?;
    let wanted: AlterGroupConfigsBody = gateway.receive_json(&principal, request, EXAMPLE).await?;
    gateway.check(&principal, Operation::AlterConfigs, Resource::Group(&name))?;
    let changes = wanted.configs.values()?;
    let name = consumer(Some(&name))?;

    let mut warning = None;
    for topic in changes.iter().filter_map(|(config, value)| dead_letter_topic(config, value.as_deref()?)) {
        // The refusal describes the topic, so only its writers may get one.
        if gateway.may(&principal, Operation::Write, &Resource::Topic(topic)) && TopicName::new(topic).is_ok()
        {
            match gateway.queues.check_dead_letter_topic(name, topic).await {
                Err(error @ QueueError::Invalid(_)) => return Err(refusal(error)),
                // Programs may configure the group before its topic. Dead letters wait until then.
                Err(QueueError::Conflict(why)) => warning = Some(why),
                _ => {}
            }
        }
    }

    gateway.alter_group_configs(&principal, name, &changes).await?;
    let mut body = json!({"group": name, "understood": understood(&changes)});
    if let Some(warning) = warning {
        body["warning"] = warning.into();
    }
    Ok(json(StatusCode::OK, &body))
}
