//! `flotilla user`: creates, lists and deletes users.

use std::io::{IsTerminal, Write};

use flotilla_ops::confirm::confirmed;
use flotilla_ops::note;
use flotilla_ops::password::Password;
use flotilla_ops::table::{Table, count};
use manager_metadata::access::{Mechanism, UserName, Who};
use serde_json::json;

use super::accounts::{self, Accounts};
use super::args::{AccountArgs, UserCommand};
use super::failure::Failure;
use super::{access_keys, principal};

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
    at: &AccountArgs,
    out: &mut impl Write,
) -> Result<(), Failure> {
    let accounts = accounts::open(at)?;
    let name = &one_user(typed, &*accounts)?;
    let is_new = accounts.users(Some(name))?.is_empty();
    accounts.set_password(name, password)?;

    if at.broker.json {
        writeln!(out, "{}", json!({"user": name.as_str(), "created": is_new}))?;
    } else if is_new {
        writeln!(out, "created user {name}")?;
    } else {
        writeln!(out, "user {name} has a new password")?;
    }
    Ok(())
}

fn delete(typed: &UserName, yes: bool, at: &AccountArgs, out: &mut impl Write) -> Result<(), Failure> {
    if !yes && std::io::stdin().is_terminal() && !confirmed(&format!("user {typed}"))? {
        return Err(Failure::new("nothing was deleted"));
    }
    let accounts = accounts::open(at)?;
    accounts.catch_up(&format!("cannot change user '{typed}'"))?;
    let name = &one_user(typed, &*accounts)?;
    let Some((_, mechanisms)) = accounts.users(Some(name))?.pop() else {
        return Err(
            Failure::new(format!("there is no user '{name}'")).hint("`flotilla user list` shows all users")
        );
    };
    // A user that deletes itself may not be able to ask afterwards.
    let left_behind = left_behind(name, &*accounts);
    accounts.delete_password(name, &mechanisms)?;
    for line in left_behind {
        note!("Note: {line}");
    }
    if at.broker.json {
        writeln!(out, "{}", json!({"user": name.as_str(), "deleted": true}))?;
    } else {
        writeln!(out, "deleted user {name}")?;
    }
    Ok(())
}

/// What still applies to a deleted user's name, and to a later user with it. Leaves out what this client may not see.
fn left_behind(name: &UserName, accounts: &dyn Accounts) -> Vec<String> {
    let acls = accounts.acls(Some(&Who::User(name.clone()))).map_or(0, |acls| acls.len());
    let has_quota = accounts.has_quota(name).unwrap_or(false);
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

pub(super) fn one_user(typed: &UserName, accounts: &dyn Accounts) -> Result<UserName, Failure> {
    match principal::resolve(typed, accounts)? {
        Who::User(name) => Ok(name),
        Who::Everyone => Err(Failure::new("'*' stands for everyone: specify a single user")),
    }
}

fn list(at: &AccountArgs, out: &mut impl Write) -> Result<(), Failure> {
    let users = accounts::open(at)?.users(None)?;
    let names =
        |mechanisms: &[Mechanism]| mechanisms.iter().copied().map(Mechanism::name).collect::<Vec<_>>();
    if at.broker.json {
        let users =
            users.iter().map(|(user, mechanisms)| json!({"user": user, "mechanisms": names(mechanisms)}));
        writeln!(out, "{}", json!(users.collect::<Vec<_>>()))?;
        return Ok(());
    }
    if users.is_empty() {
        note!("There are no users yet.");
        return Ok(());
    }
    let mut table = Table::new(["USER", "MECHANISMS"]);
    for (user, mechanisms) in users {
        table.row([user, names(&mechanisms).join(",")]);
    }
    write!(out, "{table}")?;
    Ok(())
}
