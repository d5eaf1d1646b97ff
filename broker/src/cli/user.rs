//! `flotilla user`: creates, lists and deletes users, through the same requests as any Kafka client.

use std::io::{IsTerminal, Write};

use broker_client::security::Credentials;
use broker_client::{Client, Error};
use flotilla_ops::confirm::confirmed;
use flotilla_ops::note;
use flotilla_ops::password::Password;
use flotilla_ops::table::{Table, count};
use kafka_protocol::messages::alter_user_scram_credentials_request::ScramCredentialDeletion;
use kafka_protocol::messages::describe_user_scram_credentials_request::UserName as WireName;
use kafka_protocol::messages::describe_user_scram_credentials_response::DescribeUserScramCredentialsResult;
use kafka_protocol::messages::{AlterUserScramCredentialsRequest, DescribeUserScramCredentialsRequest};
use kafka_protocol::protocol::StrBytes;
use manager_metadata::access::{EntityName, Mechanism, QuotaEntity, UserName, Who};
use manager_metadata::auth::scram::mechanism_in_kafka;
use serde_json::json;

use super::args::{Bootstrap, UserCommand};
use super::connect::{Wait, check, client};
use super::failure::Failure;
use super::quota::{self, catch_up};
use super::{access_keys, acl, principal};

/// Runs one of the commands of `flotilla user`.
pub(super) fn run(command: UserCommand, out: &mut impl Write) -> Result<(), Failure> {
    match command {
        UserCommand::Create { name, new_password_file, at } => {
            let password = match new_password_file {
                Some(password) => password,
                None => Password::read_new(name.as_str()).map_err(|why| Failure::new(why.to_string()))?,
            };
            create(&name, &password, &at, out)
        }
        UserCommand::List { at } => list(&at, out),
        UserCommand::Delete { name, yes, at } => delete(&name, yes, &at, out),
        UserCommand::Key(command) => access_keys::run(command, out),
    }
}

fn create(
    typed: &UserName,
    password: &Password,
    at: &Bootstrap,
    out: &mut impl Write,
) -> Result<(), Failure> {
    let client = client(at);
    let name = &one_user(typed, &client)?;
    let is_new = mechanisms(name, &client)?.is_empty();
    // With one for each mechanism, the user can log in with any client.
    let credentials = Credentials::new(name.as_str(), password.as_str());
    let upsertions = Mechanism::ALL.into_iter().map(|mechanism| credentials.upsertion(mechanism));
    let upsertions = upsertions.collect::<Result<_, _>>().map_err(|why| Failure::new(why.to_string()))?;
    let request = AlterUserScramCredentialsRequest::default().with_upsertions(upsertions);
    alter(name, &request, &client)?;
    if at.json {
        writeln!(out, "{}", json!({"user": name.as_str(), "created": is_new}))?;
    } else if is_new {
        writeln!(out, "created user {name}")?;
    } else {
        writeln!(out, "user {name} has a new password")?;
    }
    Ok(())
}

fn delete(typed: &UserName, yes: bool, at: &Bootstrap, out: &mut impl Write) -> Result<(), Failure> {
    if !yes && std::io::stdin().is_terminal() && !confirmed(&format!("user {typed}"))? {
        return Err(Failure::new("nothing was deleted"));
    }
    let client = client(at);
    catch_up(&format!("cannot change user '{typed}'"), &client)?;
    let name = &one_user(typed, &client)?;
    let mechanisms = mechanisms(name, &client)?;
    if mechanisms.is_empty() {
        return Err(
            Failure::new(format!("there is no user '{name}'")).hint("`flotilla user list` shows all users")
        );
    }
    // A user that deletes itself may not be able to ask afterwards.
    let left_behind = left_behind(name, &client);
    let deletion =
        |mechanism| ScramCredentialDeletion::default().with_name(wire(name)).with_mechanism(mechanism);
    let request = AlterUserScramCredentialsRequest::default()
        .with_deletions(mechanisms.into_iter().map(deletion).collect());
    alter(name, &request, &client)?;
    for line in left_behind {
        note!("Note: {line}");
    }
    if at.json {
        writeln!(out, "{}", json!({"user": name.as_str(), "deleted": true}))?;
    } else {
        writeln!(out, "deleted user {name}")?;
    }
    Ok(())
}

/// What still applies to a deleted user's name, and to a later user with it. Leaves out what this client may not see.
fn left_behind(name: &UserName, client: &Client) -> Vec<String> {
    let acls = acl::describe(Some(&Who::User(name.clone())), client).map_or(0, |acls| acls.len());
    let has_quota =
        quota::exists(&QuotaEntity::User(EntityName::Exactly(name.clone())), client).unwrap_or(false);
    let acls = (acls > 0).then(|| {
        format!(
            "{name} still has {}, which would apply to a new user, certificate or token with this name: see \
             `flotilla acl list` and `flotilla acl remove`",
            count(acls, "ACL")
        )
    });
    acls.into_iter()
        .chain(has_quota.then(|| format!("{name} still has a quota: see `flotilla quota remove`")))
        .collect()
}

pub(super) fn one_user(typed: &UserName, client: &Client) -> Result<UserName, Failure> {
    match principal::resolve(typed, client)? {
        Who::User(name) => Ok(name),
        Who::Everyone => Err(Failure::new("'*' stands for everyone: specify a single user")),
    }
}

/// Whether a user with exactly this name has a password. `false` also if this client may not know.
pub(super) fn exists(name: &UserName, client: &Client) -> Result<bool, Error> {
    let response = client.call_any(&describing(Some(name))).wait()?;
    Ok(response.results.iter().any(|user| !user.credential_infos.is_empty()))
}

fn describing(name: Option<&UserName>) -> DescribeUserScramCredentialsRequest {
    let users = name.map(|name| vec![WireName::default().with_name(wire(name))]);
    DescribeUserScramCredentialsRequest::default().with_users(users)
}

fn list(at: &Bootstrap, out: &mut impl Write) -> Result<(), Failure> {
    let users = describe(None, &client(at))?;
    let mechanisms = |user: &DescribeUserScramCredentialsResult| {
        let numbers = user.credential_infos.iter().map(|info| info.mechanism);
        numbers.filter_map(mechanism_in_kafka).map(Mechanism::name).collect::<Vec<_>>()
    };
    if at.json {
        let users = users.iter().map(|user| json!({"user": &*user.user, "mechanisms": mechanisms(user)}));
        writeln!(out, "{}", json!(users.collect::<Vec<_>>()))?;
        return Ok(());
    }
    if users.is_empty() {
        note!("There are no users yet.");
        return Ok(());
    }
    let mut table = Table::new(["USER", "MECHANISMS"]);
    for user in &users {
        table.row([user.user.to_string(), mechanisms(user).join(",")]);
    }
    write!(out, "{table}")?;
    Ok(())
}

fn wire(name: &UserName) -> StrBytes {
    StrBytes::from_string(name.as_str().to_owned())
}

/// Kafka's numbers of the mechanisms for which a user has a password. None if there is no such user.
fn mechanisms(name: &UserName, client: &Client) -> Result<Vec<i8>, Failure> {
    let users = describe(Some(name), client)?;
    Ok(users.iter().flat_map(|user| &user.credential_infos).map(|info| info.mechanism).collect())
}

/// One user, or all.
fn describe(
    name: Option<&UserName>,
    client: &Client,
) -> Result<Vec<DescribeUserScramCredentialsResult>, Failure> {
    let response = client.call_any(&describing(name)).wait()?;
    check("cannot list users", response.error_code, response.error_message.as_deref())?;
    Ok(response.results)
}

fn alter(
    name: &UserName,
    request: &AlterUserScramCredentialsRequest,
    client: &Client,
) -> Result<(), Failure> {
    let response = client.call_any(request).wait()?;
    let Some(result) = response.results.first() else {
        return Err(Failure::new("the broker's response does not mention the user"));
    };
    check(&format!("cannot change user '{name}'"), result.error_code, result.error_message.as_deref())
}
