//! Keeps records that anonymous clients could not read out of a cluster in which they could.

use broker_bucket::state::Catalog;
use broker_client::Error;
use manager_metadata::access::{AclBinding, Effect, Operation, Pattern, Resource, UserName, Who};

use super::command::Restore;
use super::target::RETRY;
use super::topics::Wanted;
use crate::report::named;

/// Why the restore must not copy these topics, if it would open any of them.
pub(super) async fn refusal(restore: &Restore, wanted: &Wanted<'_>) -> Result<Option<String>, Error> {
    if restore.allows_anonymous {
        return Ok(None);
    }

    let catalog = &restore.backup.catalog;
    let denied = denied_to_anonymous(catalog);
    let protected = wanted
        .iter()
        .filter(|(_, topic)| catalog.requires_login || denied.iter().any(|it| matches(it, &topic.name)));
    let protected: Vec<&str> = protected.map(|(name, _)| name.as_str()).collect();

    let open = RETRY.run_idempotent(|| restore.client.open_topics(&protected)).await?;
    let exposed: Vec<String> = open.into_iter().map(str::to_owned).collect();
    Ok((!exposed.is_empty()).then(|| {
        format!(
            "anonymous clients could not read {} in the original cluster, but could in this cluster: require \
             authentication with `flotilla cluster access on`, and restore as a superuser. To open the records, add \
             --allow-anonymous",
            named(&exposed, "topic")
        )
    }))
}

/// The topics that an ACL keeps anonymous clients from reading, from any address.
fn denied_to_anonymous(catalog: &Catalog) -> Vec<Pattern> {
    let acls = catalog.acls.iter().filter_map(|acl| AclBinding::try_from(acl).ok());
    let denials = acls.filter(|acl| {
        acl.effect == Effect::Deny
            && matches!(acl.operation, Operation::All | Operation::Read)
            && (acl.who == Who::Everyone || acl.who == Who::User(UserName::anonymous().clone()))
    });

    denials
        .filter_map(|acl| match acl.resource {
            Resource::Topic(pattern) if acl.from.is_none() => Some(pattern),
            _ => None,
        })
        .collect()
}

fn matches(pattern: &Pattern, topic: &str) -> bool {
    match pattern {
        Pattern::Any => true,
        Pattern::Exactly(name) => topic == name.as_str(),
        Pattern::Prefix(start) => topic.starts_with(start.as_str()),
    }
}
