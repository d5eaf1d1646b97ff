//! Lists what a move leaves to the operator: ACLs that are not copied, users, quotas and transactional ids.

use broker_client::admin::ClientQuota;
use broker_client::{Error, ErrorKind};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::ListTransactionsRequest;
use manager_metadata::access::QuotaKind;
use manager_metadata::configs::cluster::access::{ALLOW_EVERYONE, PRINCIPAL_MAPPING_RULES};

use super::Preview;
use crate::acls;
use crate::link::Link;

/// How many transactional ids a warning names. The JSON output has all of them.
const NAMED_IDS: usize = 20;

impl Link {
    pub(super) async fn preview_access(&self, preview: &mut Preview) {
        self.preview_acls(preview).await;

        preview.users = listed("users", self.source.users_with_password().await, &mut preview.warnings);
        let quotas = self.source.describe_client_quotas().await.map(|all| all.iter().map(in_words).collect());
        preview.quotas = listed("quotas", quotas, &mut preview.warnings);
        preview.transactional_ids =
            listed("transactional ids", self.transactional_ids().await, &mut preview.warnings);

        let ids = &preview.transactional_ids;
        let more = if ids.len() > NAMED_IDS {
            format!(", and {} more", ids.len() - NAMED_IDS)
        } else {
            String::new()
        };
        let left_behind = [
            (
                "passwords cannot be read, so create these users with `flotilla user create`",
                preview.users.join(", "),
            ),
            ("quotas are not copied, so set these quotas with `flotilla quota`", preview.quotas.join("; ")),
            (
                "transactional ids are not copied, so end the transactions of these ids before the promotion",
                ids[..ids.len().min(NAMED_IDS)].join(", ") + &more,
            ),
        ];
        let found = left_behind.into_iter().filter(|(_, names)| !names.is_empty());
        preview.warnings.extend(found.map(|(what, names)| format!("{what}: {names}")));
    }

    async fn preview_acls(&self, preview: &mut Preview) {
        let all = match self.source.describe_acls(None).await {
            Err(error) if self.copies_acls => {
                return preview.warnings.push(format!("cannot list the ACLs of the source cluster: {error}"));
            }
            outcome => outcome.unwrap_or_default(),
        };
        let (relevant, others): (Vec<_>, Vec<_>) = all.into_iter().partition(acls::is_relevant);

        if self.copies_acls {
            let refused: Vec<_> = relevant.iter().filter_map(acls::refusal).collect();
            preview.acls = relevant.len() - refused.len();
            self.preview_access_configs(preview).await;
            if relevant.iter().any(|acl| acl.principal == "User:ANONYMOUS") {
                let text =
                    "the ACLs of User:ANONYMOUS apply only on a listener with listener.NAME.login=optional";
                preview.warnings.push(text.to_owned());
            }

            preview.warnings.extend(
                refused
                    .into_iter()
                    .chain(self.unmatched_principals(&relevant).await)
                    .map(|it| format!("{}. The promotion needs --accept {}", it.text, it.accept())),
            );
        } else if !relevant.is_empty() {
            preview
                .warnings
                .push(format!("ACLs are copied only with --acls (the source has {})", relevant.len()));
        }
        if !others.is_empty() {
            preview.warnings.push(format!(
                "ACLs for delegation tokens and users are not supported (the source has {})",
                others.len()
            ));
        }
    }

    /// Warns of the source's broker configs that decide about access, unless the destination has the same values.
    async fn preview_access_configs(&self, preview: &mut Preview) {
        let (Ok(source), Ok(destination)) =
            (self.source.broker_configs().await, self.destination.broker_configs().await)
        else {
            return;
        };

        for config in [&ALLOW_EVERYONE, &PRINCIPAL_MAPPING_RULES] {
            let own = destination.iter().find(|entry| entry.name.as_str() == config.name);
            let own = own.and_then(|entry| entry.value.as_deref()).unwrap_or_default();

            // In Kafka, a listener can have rules of its own, under a longer name.
            for entry in source.iter().filter(|entry| entry.name.ends_with(config.name)) {
                let value = match entry.value.as_deref() {
                    // The ACLs show whether the default rule matters.
                    Some(value) if value == own || value == "DEFAULT" => continue,
                    Some(value) => value,
                    None if own == "true" => continue,
                    None => "VALUE",
                };
                preview.warnings.push(format!(
                    "the source sets {}, which decides whom its ACLs admit. To get the same decisions: flotilla \
                     cluster config set '{}={value}'",
                    entry.name.as_str(),
                    config.name
                ));
            }
        }
    }

    async fn transactional_ids(&self) -> Result<Vec<String>, Error> {
        let mut ids = Vec::new();
        for broker in self.source.brokers() {
            let listed = self.source.call(broker, &ListTransactionsRequest::default()).await?;
            Error::check(listed.error_code, None)?;
            ids.extend(listed.transaction_states.iter().map(|it| it.transactional_id.to_string()));
        }
        Ok(ids)
    }
}

/// Sorts a list. If the source does not tell it, adds a warning.
fn listed(what: &str, outcome: Result<Vec<String>, Error>, warnings: &mut Vec<String>) -> Vec<String> {
    let mut names = outcome.unwrap_or_else(|error| {
        let why = match (&error.kind, error.code()) {
            (ErrorKind::Unsupported { .. }, _) => {
                "the source's version does not support listing them".to_owned()
            }
            (_, Some(ResponseError::ClusterAuthorizationFailed)) => {
                "the link's user lacks Describe or DescribeConfigs on the cluster".to_owned()
            }
            _ => error.to_string(),
        };
        warnings.push(format!("the source may have {what}, which are not copied: {why}"));
        Vec::new()
    });
    names.sort_unstable();
    names
}

/// Such as `user=ann: producer_byte_rate=1024`.
fn in_words(quota: &ClientQuota) -> String {
    let entity =
        quota.entity.iter().map(|(kind, name)| format!("{kind}={}", name.as_deref().unwrap_or("<default>")));
    let values = quota.values.iter().map(|(key, value)| match QuotaKind::named(key) {
        Some(kind) if kind.has_effect() => format!("{key}={value}"),
        _ => format!("{key}={value} (no effect in Flotilla)"),
    });
    format!("{}: {}", entity.collect::<Vec<_>>().join(" "), values.collect::<Vec<_>>().join(" "))
}
