//! `flotilla user key`: creates, lists and deletes the access keys of SQS clients.

use std::io::{IsTerminal, Write};

use flotilla_ops::confirm::confirmed;
use flotilla_ops::input::time;
use flotilla_ops::note;
use flotilla_ops::table::Table;
use manager_metadata::access::{KeyId, UserName};
use serde_json::json;

use super::accounts;
use super::args::{AccountArgs, KeyCommand};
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

fn create(typed: &UserName, at: &AccountArgs, out: &mut impl Write) -> Result<(), Failure> {
    let accounts = accounts::open(at)?;
    let user = one_user(typed, &*accounts)?;
    let created = accounts.create_key(&user)?;

    if at.broker.json {
        writeln!(out, "{}", json!(created))?;
    } else {
        writeln!(out, "AWS_ACCESS_KEY_ID={}", created.key.access_key_id)?;
        writeln!(out, "AWS_SECRET_ACCESS_KEY={}", created.secret_access_key)?;
        note!("Created an access key for user {user}. Store the secret, because no command shows it again.");
    }
    Ok(())
}

fn list(typed: Option<&UserName>, at: &AccountArgs, out: &mut impl Write) -> Result<(), Failure> {
    let accounts = accounts::open(at)?;
    let user = typed.map(|typed| one_user(typed, &*accounts)).transpose()?;

    let mut keys = accounts.keys()?;
    keys.retain(|key| user.as_ref().is_none_or(|user| user.as_str() == key.user));

    if at.broker.json {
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

fn delete(typed: &str, yes: bool, at: &AccountArgs, out: &mut impl Write) -> Result<(), Failure> {
    // clap would repeat an invalid value, which may be the secret.
    let id = typed.trim().parse::<KeyId>().map_err(|why| Failure::new(why.to_string()))?;
    if !yes && std::io::stdin().is_terminal() && !confirmed(&format!("access key {id}"))? {
        return Err(Failure::new("nothing was deleted"));
    }

    let key = accounts::open(at)?.delete_key(id)?;
    if at.broker.json {
        writeln!(out, "{}", json!({"access_key_id": key.access_key_id, "user": key.user, "deleted": true}))?;
    } else {
        writeln!(out, "deleted access key {id} of user {}", key.user)?;
    }
    Ok(())
}
