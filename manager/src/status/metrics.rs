//! What the leading manager knows about the whole cluster.
//!
//! Only one node reports it, so a sum over all nodes is right. While no manager leads, these metrics are absent.

use axum::Router;
use axum::routing::get;
use flotilla_ops::http::guard::readable;
use flotilla_ops::metrics::{MetricsText, add_node, load};
use manager_metadata::clock;
use raft_net::NodeHandle;

use super::view::{ClusterView, ViewSource};
use super::{ClusterCounts, Status, access, moves, notices, reports};

fn add_cluster(page: &mut MetricsText, view: &ClusterView, handle: &NodeHandle) {
    if !view.root.is_some_and(|root| root.serving) {
        return;
    }
    let counts = ClusterCounts::of(view);
    page.gauge("flotilla_cluster_partitions", "Partitions of all topics.", counts.partitions);
    page.gauge(
        "flotilla_cluster_partitions_without_all_copies",
        "Under-replicated partitions: at least one replica is unavailable or out of sync.",
        counts.without_all_copies,
    );
    page.gauge(
        "flotilla_cluster_partitions_without_leader",
        "Partitions whose leader is unknown or unavailable.",
        counts.without_leader,
    );
    page.gauge(
        "flotilla_cluster_partitions_without_majority",
        "Partitions that reject writes because no majority of their replicas is available and has free disk space.",
        counts.without_majority,
    );
    let moving = view.reassignment.as_ref().and_then(|reassignment| reassignment.moving).unwrap_or(0);
    page.gauge(
        "flotilla_cluster_partitions_moving",
        "Partitions with a replica that is moving to another broker.",
        moving as u64,
    );
    let progress = moves::progress(view).unwrap_or_default();
    page.gauge(
        "flotilla_cluster_move_remaining_bytes",
        "Bytes that the moves have still to copy.",
        progress.remaining_bytes,
    );
    page.gauge(
        "flotilla_cluster_move_bytes_per_second",
        "How fast those bytes shrink.",
        progress.bytes_per_second,
    );
    page.gauge(
        "flotilla_cluster_move_remaining_seconds",
        "How long those bytes take at that rate. 0 if unknown.",
        progress.remaining_seconds.unwrap_or(0),
    );
    page.gauge(
        "flotilla_cluster_copies_paused",
        "1 while `replica.copy.rate` is 0, so that no lost replica is replaced.",
        u64::from(moves::is_paused(view)),
    );
    page.gauge(
        "flotilla_cluster_brokers_demoted",
        "Demoted brokers.",
        view.metadata.demotions().count() as u64,
    );
    page.gauge(
        "flotilla_cluster_replicas",
        "Replicas assigned to all partitions, whether in sync or not.",
        counts.replicas,
    );
    page.gauge("flotilla_cluster_replicas_in_sync", "In-sync replicas of all partitions.", counts.in_sync);
    page.gauge("flotilla_cluster_brokers", "Registered brokers.", counts.brokers);
    page.gauge(
        "flotilla_cluster_brokers_away",
        "Registered brokers that are unavailable.",
        counts.brokers_away,
    );
    page.gauge("flotilla_cluster_managers", "Managers configured for the cluster.", counts.managers);
    page.gauge(
        "flotilla_cluster_managers_away",
        "Managers that are not connected to the leading manager.",
        counts.managers_away,
    );
    page.gauge(
        "flotilla_cluster_topics_with_one_replica",
        "Topics with a partition that has only one replica, although more brokers are in service.",
        notices::topics_with_only(1, &view.metadata).count() as u64,
    );
    let alerts = reports::all(handle);
    page.gauge(
        "flotilla_cluster_open",
        "1 if a cluster with certificates serves a network without a login, and no operator has confirmed that.",
        u64::from(access::is_open_by_default(&view.metadata, &alerts)),
    );
    let Status { problems, notices, .. } = Status::with_alerts(view, &alerts);
    page.gauge(
        "flotilla_cluster_problems",
        "Problems that `flotilla cluster status` lists.",
        problems.len() as u64,
    );
    page.gauge(
        "flotilla_cluster_notices",
        "Notices that `flotilla cluster status` lists.",
        notices.len() as u64,
    );
    page.limits(view.metadata.usage().iter().map(|usage| (usage.name, usage.used, usage.max)));
}

/// `GET /metrics` of a manager.
pub(crate) fn routes(handle: NodeHandle, view: ViewSource) -> Router {
    let metrics = async move || {
        let view = view();
        let load = load(&handle).await;
        let mut page = MetricsText::default();
        page.healthy(view.health().is_ok());
        add_node(&mut page, &handle, load.as_ref());
        page.float(clock::SKEW_METRIC, clock::SKEW_HELP, clock::skew_seconds());
        add_cluster(&mut page, &view, &handle);
        page
    };
    readable(Router::new().route("/metrics", get(metrics)))
}
