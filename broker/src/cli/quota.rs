//! `flotilla quota`: lists and changes quotas, through the same requests as any Kafka client.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;

use broker_client::Client;
use broker_kafka::client_quota::{CLIENT, USER, parts};
use flotilla_ops::input::{check_single, trim};
use flotilla_ops::note;
use flotilla_ops::table::Table;
use manager_metadata::access::{ByteRate, ClientId, EntityName, QuotaEntity, QuotaKind, UserName, Who};
use serde::Serialize;
use serde_json::json;

use super::accounts::Accounts;
use super::args::{Bootstrap, QuotaCommand, WhoseArgs};
use super::connect::{Wait, client, failed};
use super::failure::Failure;
use super::principal;

/// Runs one of the commands of `flotilla quota`.
pub(super) fn run(command: QuotaCommand, out: &mut impl Write) -> Result<(), Failure> {
    match command {
        QuotaCommand::List { at } => {
            let client = client(&at);
            let quotas = list(&client)?;
            principal::warn_of_unmatched(
                "quotas",
                quotas.iter().filter_map(|quota| quota.user.as_deref()),
                &client,
            );
            print(&quotas, &at, out)
        }
        QuotaCommand::Set { whose, write, read, at } => {
            let changes = [(QuotaKind::Produce, write), (QuotaKind::Fetch, read)];
            let changes = changes.into_iter().filter(|(_, rate)| rate.is_some());
            let client = client(&at);
            change(&to_limit(whose, &client)?, changes, &client, &at, out)
        }
        QuotaCommand::Remove { whose, at } => {
            let client = client(&at);
            let changes = QuotaKind::ALL.into_iter().map(|kind| (kind, None));
            change(&to_remove(whose, &client)?, changes, &client, &at, out)
        }
    }
}

fn typed(whose: WhoseArgs) -> Result<QuotaEntity, Failure> {
    whose.entity().ok_or_else(|| Failure::new("specify a user or a client id"))
}

/// The entity of a new quota. Refuses names that would limit no one.
fn to_limit(whose: WhoseArgs, client: &Client) -> Result<QuotaEntity, Failure> {
    if whose.literal {
        return typed(whose);
    }
    let entity = normalized(typed(whose)?, |user| principal::resolve_checked(user, client))?;
    if let QuotaEntity::Client(EntityName::Exactly(id))
    | QuotaEntity::UserAndClient(_, EntityName::Exactly(id)) = &entity
    {
        check_single(id.as_str())?;
    }
    Ok(entity)
}

/// The entity of an existing quota. One that is stored with the names exactly as typed comes first.
fn to_remove(whose: WhoseArgs, client: &Client) -> Result<QuotaEntity, Failure> {
    client.catch_up("cannot change the quota")?;
    let is_literal = whose.literal;
    let mut entity = typed(whose)?;
    if !is_literal && !exists(&entity, client)? {
        entity = normalized(entity, principal::normalized)?;
    }
    if !exists(&entity, client)? {
        return Err(Failure::new("there is no such quota").hint("`flotilla quota list` shows all quotas"));
    }
    Ok(entity)
}

/// Drops the spaces around the client id, and lets `resolve` find the user.
fn normalized(
    entity: QuotaEntity,
    resolve: impl FnOnce(&UserName) -> Result<Who, Failure>,
) -> Result<QuotaEntity, Failure> {
    let user = |name: EntityName<UserName>| -> Result<_, Failure> {
        let EntityName::Exactly(typed) = name else { return Ok(EntityName::Default) };
        Ok(match resolve(&typed)? {
            Who::User(user) => EntityName::Exactly(user),
            Who::Everyone => EntityName::Default,
        })
    };
    let client_id = |name: EntityName<ClientId>| match &name {
        EntityName::Exactly(id) => ClientId::new(trim(id.as_str())).map_or(name.clone(), EntityName::Exactly),
        EntityName::Default => EntityName::Default,
    };
    Ok(match entity {
        QuotaEntity::User(name) => QuotaEntity::User(user(name)?),
        QuotaEntity::UserAndClient(name, id) => QuotaEntity::UserAndClient(user(name)?, client_id(id)),
        QuotaEntity::Client(id) => QuotaEntity::Client(client_id(id)),
    })
}

/// Whether there is a quota for exactly this entity.
fn exists(entity: &QuotaEntity, client: &Client) -> Result<bool, Failure> {
    Ok(!quotas_of(entity, client)?.is_empty())
}

fn quotas_of(entity: &QuotaEntity, client: &Client) -> Result<Vec<Quota>, Failure> {
    let wanted = Quota::of(parts(entity).into_iter().map(|(kind, name)| (kind, name.map(str::to_owned))));
    Ok(list(client)?.into_iter().filter(|quota| quota.is_for_the_same(&wanted)).collect())
}

/// Sets limits, or removes those without a rate. Prints what holds then.
fn change(
    entity: &QuotaEntity,
    changes: impl Iterator<Item = (QuotaKind, Option<ByteRate>)>,
    client: &Client,
    at: &Bootstrap,
    out: &mut impl Write,
) -> Result<(), Failure> {
    let changes: Vec<_> =
        changes.map(|(kind, rate)| (kind.name(), rate.map(|rate| rate.as_u64() as f64))).collect();
    let parts = parts(entity).into_iter().map(|(kind, name)| (kind.to_owned(), name.map(str::to_owned)));
    let altered = client.alter_client_quotas(&parts.collect(), &changes, false).wait();
    altered.map_err(|error| failed("cannot change the quota", error))?;

    let quotas = quotas_of(entity, client)?;
    if quotas.is_empty() && !at.json {
        note!("Removed the quota.");
        return Ok(());
    }
    print(&quotas, at, out)
}

fn list(client: &Client) -> Result<Vec<Quota>, Failure> {
    let listed =
        client.describe_client_quotas().wait().map_err(|error| failed("cannot list the quotas", error))?;
    let quotas = listed.into_iter().map(|entry| {
        let mut quota = Quota::of(entry.entity.iter().map(|(kind, name)| (kind.as_str(), name.clone())));
        let rate = |kind: QuotaKind| entry.values.get(kind.name()).map(|rate| *rate as u64);
        quota.write = rate(QuotaKind::Produce);
        quota.read = rate(QuotaKind::Fetch);

        let has_effect = |key: &str| QuotaKind::named(key).is_some_and(QuotaKind::has_effect);
        quota.without_effect = entry.values.into_iter().filter(|(key, _)| !has_effect(key)).collect();
        quota
    });
    Ok(quotas.collect())
}

/// A quota in the output. The field names are those in JSON, which scripts use: add new ones, and don't rename old ones.
#[derive(Debug, Default, Serialize)]
struct Quota {
    /// The user, or `*` for each one without a quota of its own. Null if users do not matter.
    user: Option<String>,
    /// The same for the id that clients give themselves.
    client_id: Option<String>,
    /// The most bytes a second that they write to a broker. Null for no limit.
    write: Option<u64>,
    /// The most bytes a second that they read from a broker. Null for no limit.
    read: Option<u64>,
    /// Kafka's other quotas, which are only stored.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    without_effect: BTreeMap<String, f64>,
}

impl Quota {
    /// Whom it is for. There are no limits yet.
    fn of<'a>(parts: impl Iterator<Item = (&'a str, Option<String>)>) -> Self {
        let mut quota = Self::default();
        for (kind, name) in parts {
            let name = Some(name.unwrap_or_else(|| "*".to_owned()));
            match kind {
                USER => quota.user = name,
                CLIENT => quota.client_id = name,
                _ => {}
            }
        }
        quota
    }

    fn is_for_the_same(&self, other: &Self) -> bool {
        (&self.user, &self.client_id) == (&other.user, &other.client_id)
    }
}

fn print(quotas: &[Quota], at: &Bootstrap, out: &mut impl Write) -> Result<(), Failure> {
    for key in quotas.iter().flat_map(|quota| quota.without_effect.keys()).collect::<BTreeSet<_>>() {
        note!(
            "Warning: the quota {} is stored, but has no effect. Only byte rates are enforced",
            key.escape_debug()
        );
    }

    if at.json {
        writeln!(out, "{}", json!(quotas))?;
        return Ok(());
    }
    if quotas.is_empty() {
        note!("There are no quotas.");
        return Ok(());
    }
    let mut table = Table::new(["USER", "CLIENT ID", "WRITES/S", "READS/S"]);
    for Quota { user, client_id, write, read, .. } in quotas {
        let name = |name: &Option<String>| name.clone().unwrap_or_else(|| "-".to_owned());
        let rate = |rate: &Option<u64>| rate.map_or_else(|| "-".to_owned(), size);
        table.row([name(user), name(client_id), rate(write), rate(read)]);
    }
    write!(out, "{table}")?;
    Ok(())
}

/// As it is typed, with the largest unit that leaves a whole number.
fn size(bytes: u64) -> String {
    let units = [(1_000_000_000, "G"), (1_000_000, "M"), (1_000, "k")];
    let unit = units.into_iter().find(|(size, _)| bytes.is_multiple_of(*size));
    unit.map_or_else(|| bytes.to_string(), |(size, name)| format!("{}{name}", bytes / size))
}
