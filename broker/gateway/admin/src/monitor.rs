//! Watches the groups of this coordinator, for the metrics and the status.

use std::sync::Arc;
use std::time::Duration;

use axum::extract::Request;
use broker_core::service::group::{GroupState, GroupType};
use broker_gateway::Gateway;
use flotilla_ops::metrics::MetricsText;
use futures_util::future::BoxFuture;
use manager_metadata::finding::Finding;
use tokio::time::{Instant, sleep};

use crate::admin::Admin;
use crate::metrics::LastScrape;
use crate::uncommitted::{LONG, Uncommitted};

/// The shortest pause between two rounds. With many groups, a pause is this many times as long as the round before it.
const INTERVAL: Duration = Duration::from_secs(15);
const INTERVAL_FACTOR: u32 = 20;
const ROUND_TIMEOUT: Duration = Duration::from_secs(5);

/// Measures the lag of the groups that this broker coordinates.
pub struct GroupMonitor {
    gateway: Admin,
    last_scrape: LastScrape,
    uncommitted: Uncommitted,
}

impl GroupMonitor {
    /// A monitor of the groups that the broker of `gateway` coordinates.
    pub fn new(gateway: Arc<Gateway>) -> Self {
        Self {
            gateway: Admin(gateway),
            last_scrape: LastScrape::default(),
            uncommitted: Uncommitted::default(),
        }
    }

    /// Adds the series that the sender of `request` may see.
    pub fn add_named_metrics<'a>(&'a self, page: &'a mut MetricsText, request: Request) -> BoxFuture<'a, ()> {
        Box::pin(self.gateway.add_series(&self.last_scrape, page, request))
    }

    /// What the status should say about groups that read without committing. The text continues "broker 1 ".
    pub fn notice(&self) -> Option<Finding> {
        self.uncommitted.notice()
    }

    /// Looks at the groups of this coordinator that have members, and closes idle connections, as long as it is polled.
    pub fn run(self: Arc<Self>) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            let mut pause = INTERVAL;
            loop {
                sleep(pause).await;
                self.gateway.queues.client().close_idle();
                let begun = Instant::now();
                self.find_uncommitted(begun + ROUND_TIMEOUT).await;
                pause = (begun.elapsed() * INTERVAL_FACTOR).clamp(INTERVAL, LONG);
            }
        })
    }

    async fn find_uncommitted(&self, deadline: Instant) {
        let is_active =
            |group_type, state: &str| group_type != GroupType::Share && state != GroupState::Empty.as_str();
        // A broker without such groups sends no request.
        let Ok(own) = self.gateway.backend.list_groups().await else { return };
        let mut groups = Vec::new();
        if own.iter().any(|it| is_active(it.group_type, it.state.as_str())) {
            let Some(active) =
                self.gateway.own_groups(|it| is_active(it.group_type, &it.state), deadline).await
            else {
                return;
            };
            groups = active;
        }
        let found = groups.into_iter().filter_map(|(group, lag)| {
            let topics = lag.topics.into_values().filter(|topic| topic.uncommitted > 0);
            Some((group.name, topics.map(|topic| topic.records).reduce(i64::saturating_add)?))
        });
        self.uncommitted.observe(found);
    }
}
