//! `flotilla user key`: creates, lists and deletes the access keys of SQS clients.

use std::io::{IsTerminal, Write};

use broker_client::Client;
use broker_core::protocol::tags::{CREATE_KEY_TAG, DELETE_KEY_TAG, LIST_KEYS_TAG};
use broker_kafka::access_keys::{CreatedKey, ListedKey};
use bytes::Bytes;
use flotilla_ops::confirm::confirmed;
use flotilla_ops::input::time;
use flotilla_ops::note;
use flotilla_ops::table::Table;
use kafka_protocol::messages::{AlterUserScramCredentialsRequest, DescribeUserScramCredentialsRequest};
use manager_metadata::access::{KeyId, UserName};
use serde::de::DeserializeOwned;
use serde_json::json;

use super::args::{Bootstrap, KeyCommand};
use super::connect::{Wait, check, client};
use super::failure::Failure;
use super::user::one_user;

/// Runs one of the commands of `flotilla user key`.
pub(super) fn run(command: KeyCommand, out: &mut impl Write) -> Result<(), Failure> {
    match command {
        KeyCommand::Create { name, at } => create(&name, &at, out),
        KeyCommand::List { name, at } => list(name.as_ref(), &at, out),
        KeyCommand::Delete { id, yes, at } => delete(&id, yes, &at, out),
    }
}

fn create(typed: &UserName, at: &Bootstrap, out: &mut impl Write) -> Result<(), Failure> {
    let client = client(at);
    let user = one_user(typed, &client)?;
    let created: CreatedKey =
        alter("cannot create an access key", CREATE_KEY_TAG, user.to_string(), &client)?;

    if at.json {
        writeln!(out, "{}", json!(created))?;
    } else {
        writeln!(out, "AWS_ACCESS_KEY_ID={}", created.key.access_key_id)?;
        writeln!(out, "AWS_SECRET_ACCESS_KEY={}", created.secret_access_key)?;
        note!("Created an access key for user {user}. Store the secret, because no command shows it again.");
    }
    Ok(())
}

fn list(typed: Option<&UserName>, at: &Bootstrap, out: &mut impl Write) -> Result<(), Failure> {
    let client = client(at);
    let user = typed.map(|typed| one_user(typed, &client)).transpose()?;

    let request =
        DescribeUserScramCredentialsRequest::default().with_unknown_tagged_field(LIST_KEYS_TAG, Bytes::new());
    let response = client.call_any(&request).wait()?;
    check("cannot list access keys", response.error_code, response.error_message.as_deref())?;

    let mut keys: Vec<ListedKey> = decode(response.unknown_tagged_fields.get(&LIST_KEYS_TAG))?;
    keys.retain(|key| user.as_ref().is_none_or(|user| user.as_str() == key.user));

    if at.json {
        writeln!(out, "{}", json!(keys))?;
    } else if keys.is_empty() {
        note!("There are no access keys{}.", user.map(|user| format!(" of user {user}")).unwrap_or_default());
    } else {
        let mut table = Table::new(["USER", "ACCESS KEY", "CREATED"]);
        for key in keys {
            table.row([key.user, key.access_key_id, time::show(key.created_ms / 1000 * 1000)]);
        }
        write!(out, "{table}")?;
    }
    Ok(())
}

fn delete(typed: &str, yes: bool, at: &Bootstrap, out: &mut impl Write) -> Result<(), Failure> {
    // clap would repeat an invalid value, which may be the secret.
    let id = typed.trim().parse::<KeyId>().map_err(|why| Failure::new(why.to_string()))?;
    if !yes && std::io::stdin().is_terminal() && !confirmed(&format!("access key {id}"))? {
        return Err(Failure::new("nothing was deleted"));
    }

    let key: ListedKey = alter("cannot delete the access key", DELETE_KEY_TAG, id.to_string(), &client(at))?;
    if at.json {
        writeln!(out, "{}", json!({"access_key_id": key.access_key_id, "user": key.user, "deleted": true}))?;
    } else {
        writeln!(out, "deleted access key {id} of user {}", key.user)?;
    }
    Ok(())
}

/// Requests the change that `tag` stands for, and returns the key in the response.
fn alter<T: DeserializeOwned>(what: &str, tag: i32, value: String, client: &Client) -> Result<T, Failure> {
    let request = AlterUserScramCredentialsRequest::default().with_unknown_tagged_field(tag, value.into());
    let response = client.call_any(&request).wait()?;

    if let Some(result) = response.results.first() {
        check(what, result.error_code, result.error_message.as_deref())?;
    }
    decode(response.unknown_tagged_fields.get(&tag))
}

/// Apache Kafka and older brokers ignore the request's tag, so their response lacks it.
fn decode<T: DeserializeOwned>(tagged: Option<&Bytes>) -> Result<T, Failure> {
    tagged.and_then(|json| serde_json::from_slice(json).ok()).ok_or_else(|| {
        Failure::new("this broker does not support access keys").hint("upgrade all managers and brokers")
    })
}
