//! Keeps records that anonymous clients could not read out of a cluster in which they could.

use broker_client::Error;

use super::command::Restore;
use super::target::RETRY;
use super::topics::Wanted;
use crate::exposure::{denied_to_anonymous, matches};
use crate::report::named;

/// Why the restore must not copy these topics, if it would open any of them.
pub(super) async fn refusal(restore: &Restore, wanted: &Wanted<'_>) -> Result<Option<String>, Error> {
    if restore.allows_anonymous {
        return Ok(None);
    }

    let catalog = &restore.backup.catalog;
    let denied = denied_to_anonymous(&catalog.acls);
    let protected = wanted
        .iter()
        .filter(|(_, topic)| catalog.requires_login || denied.iter().any(|it| matches(it, &topic.name)));
    let protected: Vec<&str> = protected.map(|(name, _)| name.as_str()).collect();

    let open = RETRY.run_idempotent(|| restore.client.unprotected_topics(&protected)).await?;
    let exposed: Vec<String> = open.into_iter().map(str::to_owned).collect();
    Ok((!exposed.is_empty()).then(|| {
        format!(
            "anonymous clients could not read {} in the original cluster, but could in this cluster: require \
             authentication on all listeners, with `flotilla cluster superuser NAME` and `flotilla cluster access on`, \
             and restore as that user. To open the records, add --allow-anonymous",
            named(&exposed, "topic")
        )
    }))
}
