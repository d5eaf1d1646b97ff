//! The metrics that name a topic or a consumer group.
//!
//! These names are protected by ACLs. So a scrape gets them on the terms of the HTTP API, and all other metrics in any case.

use std::cmp::Reverse;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::extract::Request;
use broker_kafka::{MAX_TOPIC_SERIES, OTHER_TOPICS, Port};
use flotilla_ops::http::{Peer, guard};
use flotilla_ops::metrics::MetricsText;
use manager_metadata::access::{Operation, Resource};
use tokio::time::{Instant, timeout};

use super::auth::Principal;
use super::gateway::Gateway;

/// The most groups that a broker measures, and the most series of lag. It reports the largest lags.
const MAX_LAG_SERIES: usize = 2_000;
/// How long a scrape waits for other brokers.
const WITHIN: Duration = Duration::from_secs(3);
/// Scrapes within this time share one measurement, so that they cannot keep the other brokers busy.
const FRESH: Duration = Duration::from_millis(500);

/// How far a group is behind in one topic.
pub(super) struct Lag {
    group: String,
    topic: String,
    records: u64,
    members: u64,
}

impl Gateway {
    /// Adds the series that the sender of `request` may see.
    pub(crate) async fn add_named_metrics(&self, page: &mut MetricsText, port: &Port, request: Request) {
        let principal = self.scraper(request).await;
        page.gauge(
            "flotilla_named_series_hidden",
            "1 if this scrape lacks the series of topics and groups, because it did not log in or its host name is not allowed.",
            principal.is_none().into(),
        );
        let Some(principal) = principal else { return };
        let may_see = |resource: Resource<&str>| self.may(&principal, Operation::Describe, &resource);
        port.add_topic_metrics(page, |topic| may_see(Resource::Topic(topic)));

        let partitions =
            timeout(WITHIN, self.backend.data_dir()).await.map(|dir| dir.partitions).unwrap_or_default();
        let sizes =
            partitions.iter().map(|(topic, sizes)| (&**topic, sizes.iter().map(|(_, bytes)| bytes).sum()));
        let mut sizes: Vec<(&str, u64)> =
            sizes.filter(|(topic, _)| may_see(Resource::Topic(topic))).collect();
        if sizes.len() > MAX_TOPIC_SERIES {
            sizes.sort_by_key(|(_, bytes)| Reverse(*bytes));
            let others = sizes.drain(MAX_TOPIC_SERIES..).map(|(_, bytes)| bytes).sum();
            sizes.push((OTHER_TOPICS, others));
        }
        page.gauges(
            ("flotilla_topic_log_bytes", "topic"),
            "Size of the batches that a topic keeps on this broker.",
            sizes,
        );

        let lags = self.lags().await;
        let lags = || {
            lags.iter()
                .filter(|it| may_see(Resource::Group(&it.group)) && may_see(Resource::Topic(&it.topic)))
        };
        page.labelled_gauges(
            "flotilla_consumer_group_lag",
            "Offsets after those that a group has committed in a topic. Only the group's coordinator reports it.",
            lags().map(|it| ([("group", &*it.group), ("topic", &*it.topic)], it.records)),
        );
        page.gauges(
            ("flotilla_consumer_group_members", "group"),
            "Members of a group that has offsets.",
            lags().map(|it| (&*it.group, it.members)).collect::<std::collections::BTreeMap<_, _>>(),
        );
    }

    async fn scraper(&self, request: Request) -> Option<Principal> {
        guard::check_request(&request).ok()?;
        let (head, _) = request.into_parts();
        let (from, peer) = (*head.extensions.get::<SocketAddr>()?, head.extensions.get::<Peer>()?.clone());
        if !self.is_ready() {
            return None;
        }
        self.principal(&head.headers, from, peer).await.ok()
    }

    async fn lags(&self) -> Arc<Vec<Lag>> {
        let mut scraped = self.scraped_groups.lock().await;
        if let Some((_, lags)) = scraped.as_ref().filter(|(at, _)| at.elapsed() < FRESH) {
            return lags.clone();
        }
        let measure = async {
            let (mut groups, _) =
                self.coordinated_by(self.backend.broker_settings().id, MAX_LAG_SERIES).await.ok()?;
            self.measure(&mut groups).await;
            Some(groups)
        };
        let mut lags = Vec::new();
        for group in timeout(WITHIN, measure).await.ok().flatten().unwrap_or_default() {
            let lag = |(topic, records): (String, Option<i64>)| {
                Some(Lag {
                    group: group.group.clone(),
                    topic,
                    records: records? as u64,
                    members: group.members as u64,
                })
            };
            lags.extend(group.topics.into_iter().filter_map(lag));
        }
        lags.sort_by_key(|lag| Reverse(lag.records));
        lags.truncate(MAX_LAG_SERIES);
        scraped.insert((Instant::now(), Arc::new(lags))).1.clone()
    }
}
