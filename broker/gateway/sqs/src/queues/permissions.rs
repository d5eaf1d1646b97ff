//! AddPermission and RemovePermission. They edit the attribute Policy, which only an emulator stores.

use std::collections::BTreeMap;

use manager_metadata::access::{Operation, Resource};
use manager_metadata::configs::sqs;
use serde::Deserialize;
use serde_json::{Map, Value, json};

use super::alter::alter;
use super::attributes::{POLICY, Wanted};
use crate::call::{Call, queue_arn};
use crate::error::{Code, SqsError};

const STATEMENT: &str = "Statement";

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct PermissionRequest {
    queue_url: Option<String>,
    label: Option<String>,
    #[serde(rename = "AWSAccountIds")]
    accounts: Option<Vec<String>>,
    actions: Option<Vec<String>>,
}

pub(crate) async fn add_permission(call: &Call, request: PermissionRequest) -> Result<(), SqsError> {
    edit_policy(call, &request, |queue, label, statements| {
        let accounts =
            one_or_list(&request.accounts, "AWSAccountIds", |id| format!("arn:aws:iam::{id}:root"))?;
        let actions = one_or_list(&request.actions, "Actions", |action| format!("SQS:{action}"))?;
        if statements.iter().any(|statement| statement["Sid"] == label) {
            return Err(invalid_label(label, "Already exists"));
        }

        statements.push(json!({
            "Sid": label,
            "Effect": "Allow",
            "Principal": {"AWS": accounts},
            "Action": actions,
            "Resource": queue_arn(queue),
        }));
        Ok(())
    })
    .await
}

pub(crate) async fn remove_permission(call: &Call, request: PermissionRequest) -> Result<(), SqsError> {
    edit_policy(call, &request, |_, label, statements| {
        let position = statements.iter().position(|statement| statement["Sid"] == label);
        statements.remove(position.ok_or_else(|| invalid_label(label, "The policy has no such label"))?);
        Ok(())
    })
    .await
}

/// `edit` gets the queue's name, the request's label and the policy's statements.
async fn edit_policy(
    call: &Call,
    request: &PermissionRequest,
    edit: impl FnOnce(&str, &str, &mut Vec<Value>) -> Result<(), SqsError>,
) -> Result<(), SqsError> {
    if !call.gateway.is_emulator {
        let why = "queues have no policies: grant and revoke rights with `flotilla acl`";
        return Err(SqsError::new(Code::UnsupportedOperation, why));
    }

    let name = call.queue_name(request.queue_url.as_deref())?;
    call.check(Operation::AlterConfigs, Resource::Topic(name))?;
    let label = request.label.as_deref().ok_or_else(|| SqsError::missing("Label"))?;
    let settings = call.current_queue(name).await?.settings;

    let stored = settings.topic.own(&sqs::POLICY).and_then(|text| serde_json::from_str(text).ok());
    let mut policy: Map<String, Value> = stored.unwrap_or_default();
    let mut statements = match policy.remove(STATEMENT) {
        Some(Value::Array(statements)) => statements,
        single => Vec::from_iter(single),
    };
    edit(name, label, &mut statements)?;
    policy.insert(STATEMENT.to_owned(), statements.into());
    policy.entry("Version").or_insert("2012-10-17".into());

    let attributes = BTreeMap::from([(POLICY.to_owned(), Value::Object(policy).to_string())]);
    alter(call, name, &settings, &Wanted::parse(&attributes, true)?).await
}

/// A policy has a single value in place of a list of one.
fn one_or_list(
    items: &Option<Vec<String>>,
    parameter: &str,
    written: impl Fn(&String) -> String,
) -> Result<Value, SqsError> {
    match items.as_deref().unwrap_or_default() {
        [] => Err(SqsError::missing(parameter)),
        [item] => Ok(written(item).into()),
        items => Ok(items.iter().map(written).collect()),
    }
}

fn invalid_label(label: &str, why: &str) -> SqsError {
    SqsError::invalid(format!("Value {label:.100} for parameter Label is invalid. Reason: {why}."))
}
