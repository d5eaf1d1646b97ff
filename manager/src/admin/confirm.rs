//! `POST /v1/configs/confirm`: applies the config files that brokers hold back because they would delete records.
//!
//! A broker reports the waiting values with its alerts. The manager then reports the file in that broker's name.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use axum::Extension;
use axum::extract::State;
use axum::http::{StatusCode, Uri};
use axum::response::Response;
use flotilla_ops::http::query;
use manager_metadata::alerts::Alerts;
use manager_metadata::configs::deleting::with_deleting_configs;
use manager_metadata::configs::{Author, ClusterConfigs, ConfigValues};
use manager_metadata::{BrokerId, ManagerClient, Metadata};
use serde::{Deserialize, Serialize};

use super::auth::Principal;
use super::configs::{Affected, Refusal, affected, current, not_changed, refused};

/// The config files that wait. The names of the fields are a contract.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct WaitingFiles {
    /// By the id of each broker, the values of its file that can delete records.
    pub(crate) files: BTreeMap<u64, ConfigValues>,
    /// The topics that inherit another value through them, by the name of their config.
    pub(crate) affected: BTreeMap<String, Affected>,
}

/// The query may have `dry_run`, and `expect` with the `files` of a dry run as JSON.
pub(super) async fn confirm(
    State(client): State<ManagerClient>,
    Extension(principal): Extension<Principal>,
    Extension(from): Extension<SocketAddr>,
    uri: Uri,
) -> Response {
    let confirmed = try_confirm(&client, principal.author(from), &uri).await;
    confirmed.map_or_else(refused, |files| super::json(&files))
}

async fn try_confirm(client: &ManagerClient, author: Author, uri: &Uri) -> Result<WaitingFiles, Refusal> {
    let wanted = ConfirmQuery::parse(uri).map_err(|why| (StatusCode::BAD_REQUEST, why))?;
    let metadata = current(client).await?;
    let waiting = waiting(&metadata, Alerts::received(client.handle()));

    let deleting =
        |(broker, file): (&BrokerId, _)| (broker.as_u64(), with_deleting_configs(&ConfigValues::new(), file));
    let files: BTreeMap<_, _> = waiting.iter().map(deleting).collect();
    if wanted.expected.is_some_and(|expected| expected != files) {
        let why = "the config files that await confirmation have changed since the dry run, so nothing was confirmed: try again";
        return Err((StatusCode::CONFLICT, why.to_owned()));
    }

    let affected = affected(&metadata, &outcome(&metadata, &waiting));
    if !wanted.is_dry_run {
        let client = client.on_behalf_of(author.clone());
        for (broker, file) in waiting {
            client.report_config_file(broker, file.clone()).await.map_err(not_changed)?;
            tracing::info!(%broker, configs = ?file, by = %author, "confirm a config file");
        }
    }
    Ok(WaitingFiles { files, affected })
}

/// The whole file of each broker that waits.
fn waiting(metadata: &Metadata, alerts: BTreeMap<BrokerId, Alerts>) -> BTreeMap<BrokerId, ConfigValues> {
    let files = alerts.into_iter().filter_map(|(broker, alerts)| {
        let reported = metadata.cluster_configs().file_of(metadata.broker(broker)?.id());
        let file = with_deleting_configs(&reported, &alerts.unconfirmed_configs?);
        // The alerts of a broker outlast a confirmation by a second.
        (file != reported).then_some((broker, file))
    });
    files.collect()
}

/// The cluster configs with these files. If other files still prevent a loss, the configs once those files agree.
fn outcome(metadata: &Metadata, files: &BTreeMap<BrokerId, ConfigValues>) -> ClusterConfigs {
    let before = ClusterConfigs::clone(metadata.cluster_configs());
    let at_once =
        files.iter().fold(before.clone(), |configs, (broker, file)| configs.with_file(*broker, file.clone()));
    if !metadata.topics_keeping_less(&at_once).is_empty() {
        return at_once;
    }
    files.iter().fold(before, |configs, (broker, file)| configs.with_agreed_file(*broker, file))
}

#[derive(Default)]
struct ConfirmQuery {
    is_dry_run: bool,
    expected: Option<BTreeMap<u64, ConfigValues>>,
}

impl ConfirmQuery {
    fn parse(uri: &Uri) -> Result<Self, String> {
        let mut wanted = Self::default();
        for (name, value) in query::pairs(uri) {
            let value = query::decode(value);
            match name {
                "dry_run" if value.is_empty() || *value == *b"true" => wanted.is_dry_run = true,
                "expect" => {
                    let files = serde_json::from_slice(&value);
                    wanted.expected = Some(files.map_err(|why| {
                        format!(
                            "invalid value for expect: use the `files` field of a dry run's \
                            response: {why}"
                        )
                    })?);
                }
                _ => return Err(format!("unknown parameter '{}': use dry_run, expect", name.escape_debug())),
            }
        }
        Ok(wanted)
    }
}
