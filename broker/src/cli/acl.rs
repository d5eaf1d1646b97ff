//! `flotilla acl`: lists, adds and removes rules for users.

use std::collections::BTreeSet;
use std::io::Write;
use std::path::Path;

use broker_kafka::acl::operation_name;
use flotilla_ops::note;
use flotilla_ops::table::{Table, count};
use manager_metadata::access::{AclBinding, Effect, Operation, Pattern, Resource, Who};
use raft_core::GroupId;
use raft_wal::{InspectError, RealFs};
use serde::Serialize;
use serde_json::json;

use super::args::{AccountArgs, AclCommand, RightArgs};
use super::failure::Failure;
use super::{accounts, acl_names, dump, principal};

/// Runs one of the commands of `flotilla acl`.
pub(super) fn run(command: AclCommand, out: &mut impl Write) -> Result<(), Failure> {
    match command {
        AclCommand::List { at } => list(&at, out),
        AclCommand::Allow { rights, at } => add(&rights, Effect::Allow, &at, out),
        AclCommand::Deny { rights, at } => add(&rights, Effect::Deny, &at, out),
        AclCommand::Remove { rights, at } => remove(&rights, &at, out),
    }
}

/// The deny ACLs in the data directory of a node, if its cluster is open and has any. The node may be running.
///
/// # Errors
/// If the directory has the managers' log, and that log is unreadable.
pub fn stored_denials(data_dir: &Path) -> Result<Option<Table>, Failure> {
    let fs = RealFs::new();
    let log = raft_wal::dump(&fs, data_dir, GroupId::ROOT);
    if matches!(log, Err(InspectError::NoIdentity { .. } | InspectError::UnknownGroup { .. })) {
        return Ok(None);
    }

    let metadata = dump::replay(&fs, data_dir)?;
    let access = metadata.access();
    let denials: Vec<_> = access.rules().filter(|acl| acl.effect == Effect::Deny).cloned().collect();
    Ok((!access.is_on() && !denials.is_empty()).then(|| table(&denials)))
}

/// The resources as they were typed.
fn resources(rights: &RightArgs) -> Vec<Resource<Pattern>> {
    let topics = rights.topic.iter().cloned().map(Resource::Topic);
    let groups = rights.group.iter().cloned().map(Resource::Group);
    let ids = rights.transactional_id.iter().cloned().map(Resource::TransactionalId);
    topics.chain(groups).chain(ids).chain(rights.cluster.then_some(Resource::Cluster)).collect()
}

/// The resources that a typed one stands for.
fn meant(typed: &Resource<Pattern>, rights: &RightArgs) -> Vec<Resource<Pattern>> {
    match typed {
        Resource::Group(_) | Resource::TransactionalId(_) if rights.literal => vec![typed.clone()],
        _ => acl_names::normalized(typed),
    }
}

/// A rule for each operation on each resource.
fn rules(who: &Who, resources: &[Resource<Pattern>], rights: &RightArgs, effect: Effect) -> Vec<AclBinding> {
    let rule = |resource: &Resource<Pattern>, operation| AclBinding {
        who: who.clone(),
        resource: resource.clone(),
        operation,
        from: rights.from.map(|from| from.to_canonical()),
        effect,
    };
    resources.iter().flat_map(|it| rights.operations.iter().map(|operation| rule(it, *operation))).collect()
}

fn list(at: &AccountArgs, out: &mut impl Write) -> Result<(), Failure> {
    let accounts = accounts::open(at)?;
    let rules = accounts.acls(None)?;

    let users = rules.iter().filter_map(|rule| match &rule.who {
        Who::User(user) => Some(user.as_str()),
        Who::Everyone => None,
    });
    principal::warn_of_unmatched("ACLs", users, &*accounts);
    for flaw in rules.iter().filter_map(acl_names::flaw).collect::<BTreeSet<_>>() {
        note!("Warning: {flaw}");
    }
    if at.broker.json {
        return print_json(&rules, out);
    }
    if rules.is_empty() {
        note!("There are no ACLs yet.");
        return Ok(());
    }
    write!(out, "{}", table(&rules))?;
    Ok(())
}

fn add(rights: &RightArgs, effect: Effect, at: &AccountArgs, out: &mut impl Write) -> Result<(), Failure> {
    let resources: Vec<_> = resources(rights).iter().flat_map(|typed| meant(typed, rights)).collect();
    check_matches(rights, &resources, effect)?;
    let accounts = accounts::open(at)?;
    let who = match &rights.who {
        Who::User(typed) if !rights.literal => principal::resolve_checked(typed, &*accounts)?,
        who => who.clone(),
    };
    let mut rules = rules(&who, &resources, rights, effect);
    let mut seen = BTreeSet::new();
    rules.retain(|rule| seen.insert(rule.clone()));
    accounts.add_acls(&rules)?;
    print_changed("added", &rules, at, out)
}

/// Refuses ACLs that would never match a request, and warns about an operation that applies to none of the resources.
fn check_matches(rights: &RightArgs, resources: &[Resource<Pattern>], effect: Effect) -> Result<(), Failure> {
    resources.iter().try_for_each(|resource| acl_names::check(resource, rights.literal))?;
    if let Some(from) = rights.from.filter(|from| from.to_canonical().is_unspecified()) {
        return Err(Failure::new(format!("no client has the address {from}"))
            .hint("to match all addresses, leave out --from"));
    }
    let is_idle =
        |operation: &&Operation| !resources.iter().any(|resource| acl_names::applies(**operation, resource));
    let idle: Vec<_> =
        rights.operations.iter().filter(is_idle).map(|operation| operation_name(*operation)).collect();
    let why = format!("no request requires the operation {} on this type of resource", idle.join(" or "));
    if effect == Effect::Deny && idle.len() == rights.operations.len() {
        return Err(Failure::new(format!("this would deny nothing: {why}"))
            .hint("an ACL on the cluster does not cover topics and groups: use --topic '*' or --group '*' to cover them"));
    }
    if !idle.is_empty() {
        note!("Warning: {why}");
    }
    Ok(())
}

/// Removes ACLs, whether they allow or deny. Prints those that existed.
///
/// An ACL that is stored with the names exactly as typed comes first. So removing one for `User:ann`, which matches nothing,
/// leaves the one for `ann` in force.
fn remove(rights: &RightArgs, at: &AccountArgs, out: &mut impl Write) -> Result<(), Failure> {
    let who = match &rights.who {
        Who::User(typed) if !rights.literal => {
            principal::normalized(typed).unwrap_or_else(|_| rights.who.clone())
        }
        who => who.clone(),
    };
    let accounts = accounts::open(at)?;
    let (mut removed, mut absent) = (Vec::new(), Vec::new());
    for typed in rules(&rights.who, &resources(rights), rights, Effect::Allow) {
        let with = |resource| AclBinding { who: who.clone(), resource, ..typed.clone() };
        let mut meant: Vec<AclBinding> = meant(&typed.resource, rights).into_iter().map(with).collect();
        if meant != [typed.clone()] {
            let found = accounts.remove_acl(&typed)?;
            if !found.is_empty() {
                note!(
                    "Note: an ACL was stored with these names exactly as typed, so only that ACL was removed."
                );
                removed.extend(found);
                meant.clear();
            }
        }
        for rule in meant {
            let mut found = accounts.remove_acl(&rule)?;
            if let Some(resource) = acl_names::with_literal_star(&rule.resource).filter(|_| found.is_empty())
            {
                found = accounts.remove_acl(&with(resource))?;
            }
            absent.extend(found.is_empty().then_some(rule));
            removed.extend(found);
        }
    }
    if removed.is_empty() {
        return Err(Failure::new("there is no such ACL, so nothing was removed")
            .hint("`flotilla acl list` shows all ACLs"));
    }
    for Shown { user, operation, resource, name, .. } in absent.iter().map(Shown::of) {
        let name = name.map_or_else(String::new, |name| format!(" '{name}'"));
        note!("Warning: there was no ACL for {user} and {operation} on {resource}{name}");
    }
    print_changed("removed", &removed, at, out)
}

/// A rule in the output. The field names are those in JSON, which scripts use: add new ones, and don't rename old ones.
#[derive(Serialize)]
struct Shown {
    /// The user, or `*`.
    user: String,
    /// `allow` or `deny`.
    effect: &'static str,
    operation: &'static str,
    /// `topic`, `group` or `cluster`.
    resource: &'static str,
    /// As it is typed: `team-*` stands for all names that begin like that. Null for the cluster.
    name: Option<String>,
    /// The only address for which it counts.
    from: Option<String>,
}

impl Shown {
    fn of(rule: &AclBinding) -> Self {
        let (resource, name) = match &rule.resource {
            Resource::Cluster => ("cluster", None),
            Resource::Topic(pattern) => ("topic", Some(acl_names::typed(pattern))),
            Resource::Group(pattern) => ("group", Some(acl_names::typed(pattern))),
            Resource::TransactionalId(pattern) => ("transactional-id", Some(acl_names::typed(pattern))),
        };
        Self {
            user: match &rule.who {
                Who::Everyone => "*".to_owned(),
                Who::User(user) => user.to_string(),
            },
            effect: match rule.effect {
                Effect::Allow => "allow",
                Effect::Deny => "deny",
            },
            operation: operation_name(rule.operation),
            resource,
            name,
            from: rule.from.map(|from| from.to_string()),
        }
    }
}

/// Prints rules that were added or removed.
fn print_changed(
    how: &str,
    rules: &[AclBinding],
    at: &AccountArgs,
    out: &mut impl Write,
) -> Result<(), Failure> {
    if at.broker.json {
        return print_json(rules, out);
    }
    let rule_count = count(i32::try_from(rules.len()).unwrap_or(i32::MAX), "ACL");
    write!(out, "{how} {rule_count}:\n{}", table(rules))?;
    Ok(())
}

fn print_json(rules: &[AclBinding], out: &mut impl Write) -> Result<(), Failure> {
    let shown: Vec<Shown> = rules.iter().map(Shown::of).collect();
    writeln!(out, "{}", json!(shown))?;
    Ok(())
}

fn table(rules: &[AclBinding]) -> Table {
    let mut table = Table::new(["USER", "RULE", "OPERATION", "RESOURCE", "NAME", "FROM"]);
    for Shown { user, effect, operation, resource, name, from } in rules.iter().map(Shown::of) {
        let or = |text: Option<String>, none: &str| text.unwrap_or_else(|| none.to_owned());
        let (effect, operation, resource) = (effect.to_owned(), operation.to_owned(), resource.to_owned());
        table.row([user, effect, operation, resource, or(name, "-"), or(from, "*")]);
    }
    table
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;
    use crate::cli::args::{BrokerCli, Command};

    #[test]
    fn a_line_makes_a_rule_for_each_operation_on_each_resource() {
        let line = "flotilla acl deny ann read,describe-configs --topic team-* --group * --cluster --from ::ffff:10.0.0.1";
        let parsed = BrokerCli::try_parse_from(line.split_whitespace()).expect("it is valid");
        let Command::Queue(crate::cli::QueueCommand::Acl(AclCommand::Deny { rights, .. })) = parsed.command
        else {
            panic!("{parsed:?}")
        };
        let shown: Vec<Shown> =
            rules(&rights.who, &resources(&rights), &rights, Effect::Deny).iter().map(Shown::of).collect();
        let rule = |operation, resource, name: Option<&str>| {
            json!({"user": "ann", "effect": "deny", "operation": operation, "resource": resource, "name": name,
                   "from": "10.0.0.1"})
        };
        let expected = [("topic", Some("team-*")), ("group", Some("*")), ("cluster", None)]
            .map(|(resource, name)| ["read", "describe-configs"].map(|it| rule(it, resource, name)));
        assert_eq!(json!(shown), json!(expected.concat()));
    }
}
