//! Tells the managers which cluster configs this broker has in its config file and its variables.
//!
//! The broker never acts on them directly. They count once they are in the metadata, and so for all brokers alike.

use std::time::Duration;

use manager_metadata::configs::ConfigValues;
use manager_metadata::join::until_decided;
use manager_metadata::{FeatureLevel, ManagerClient, Metadata};
use tokio::sync::watch;

/// How long a starting broker keeps its clients waiting for the report.
const FIRST_REPORT: Duration = Duration::from_secs(3);

/// Reports `values` whenever the metadata has others, until the node stops.
pub(super) async fn report(client: ManagerClient, mut values: watch::Receiver<ConfigValues>) {
    let mut view = client.view().clone();
    loop {
        let wanted = values.borrow_and_update().clone();
        tokio::select! {
            changed = values.changed() => match changed {
                Ok(()) => continue,
                Err(_) => return,
            },
            due = view.wait_for(|metadata| is_due(&client, metadata, &wanted)) => if due.is_err() { return },
        }
        let request = |client: ManagerClient| {
            let wanted = wanted.clone();
            async move { client.report_config_file(wanted).await }
        };
        match until_decided(&client, request).await {
            Some(Ok(())) => {
                tracing::info!(configs = ?wanted, "config file: the managers have its cluster configs")
            }
            Some(Err(why)) => {
                tracing::error!(%why, "config file: the managers refuse its cluster configs");
                let _ = values.changed().await;
            }
            None => return,
        }
    }
}

/// Waits a moment for the first report, so that the first topics already get the defaults of the file.
pub(super) async fn await_report(client: &ManagerClient, values: &ConfigValues) {
    let mut view = client.view().clone();
    let _ =
        tokio::time::timeout(FIRST_REPORT, view.wait_for(|metadata| !is_due(client, metadata, values))).await;
    if view.current().cluster_configs().file_of(client.handle().id()) != *values {
        tracing::warn!(
            "config file: its cluster configs count once most managers run and all nodes are upgraded"
        );
    }
}

fn is_due(client: &ManagerClient, metadata: &Metadata, values: &ConfigValues) -> bool {
    let me = client.handle().replica();
    metadata.level() >= FeatureLevel::CLUSTER_CONFIGS
        && metadata.broker(me.node).is_some_and(|known| known.replica == me)
        && metadata.cluster_configs().file_of(me.node) != *values
}
