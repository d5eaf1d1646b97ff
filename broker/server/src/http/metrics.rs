//! The metrics that name a topic or a group.
//!
//! These names are protected by ACLs. So a scrape gets them on the terms of the HTTP API, and all other metrics in any case.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::extract::Request;
use broker_core::service::group::GroupType;
use broker_core::service::share::ShareProgress;
use broker_kafka::{MAX_TOPIC_SERIES, OTHER_TOPICS, Port};
use flotilla_ops::http::{Peer, guard};
use flotilla_ops::metrics::MetricsText;
use manager_metadata::access::{Operation, Resource};
use tokio::time::{Instant, timeout};

use super::auth::Principal;
use super::gateway::Gateway;
use super::groups::Group;

/// The most groups that a broker measures, and the most series of lag. It reports the largest lags.
const MAX_LAG_SERIES: usize = 2_000;
/// The most pairs of a share group and a topic that a broker reports, those with the largest lags. Each has several series.
const MAX_SHARE_SERIES: usize = 500;
/// How long a scrape waits for other brokers. A leader that hangs takes 2 s for share groups, and then 1.5 s for the ends of its
/// partitions. That must not cost the series of other groups.
const WITHIN: Duration = Duration::from_secs(4);
/// Scrapes within this time share one measurement, so that they cannot keep the other brokers busy.
const FRESH: Duration = Duration::from_millis(500);

/// The name, the help text and the value of a metric.
type ShareGauge = (&'static str, &'static str, fn(&ShareProgress) -> u64);

const SHARE_GAUGES: [ShareGauge; 6] = [
    (
        "flotilla_share_group_waiting_records",
        "Records of a topic that wait for a worker of a share group. Only the group's coordinator reports it.",
        ShareProgress::waiting,
    ),
    (
        "flotilla_share_group_locked_records",
        "Records that a worker has acquired and not acknowledged.",
        |it| it.locked,
    ),
    ("flotilla_share_group_retried_records", "Unsettled records of which a delivery has failed.", |it| {
        it.retried
    }),
    (
        "flotilla_share_group_archiving_records",
        "Records that wait to be written to the group's dead-letter topic.",
        |it| it.archiving,
    ),
    (
        "flotilla_share_group_archived_records",
        "Records that were rejected or ran out of deliveries since the group's last reset.",
        |it| it.archived,
    ),
    (
        "flotilla_share_group_dead_lettered_records",
        "Archived records that were written to the group's dead-letter topic.",
        |it| it.dead_lettered,
    ),
];

/// How far a group is behind in one topic.
struct Lag<Records> {
    group: String,
    group_type: &'static str,
    topic: String,
    records: Records,
    members: u64,
}

impl<Records> Lag<Records> {
    fn new(group: &Group, topic: &str, records: Records) -> Self {
        let Group { group, group_type, members, .. } = group;
        Self { group: group.clone(), group_type, topic: topic.to_owned(), records, members: *members as u64 }
    }
}

/// The groups that this broker coordinates.
#[derive(Default)]
pub(super) struct Scraped {
    lags: Vec<Lag<u64>>,
    shares: Vec<Lag<ShareProgress>>,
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

        let scraped = self.scrape_groups().await;
        let may_see =
            |group: &str, topic: &str| may_see(Resource::Group(group)) && may_see(Resource::Topic(topic));
        let lags = || scraped.lags.iter().filter(|it| may_see(&it.group, &it.topic));
        page.labelled_gauges(
            "flotilla_consumer_group_lag",
            "Offsets after those that a group has committed in a topic. Only the group's coordinator reports it.",
            lags().map(|it| ([("group", &*it.group), ("topic", &*it.topic)], it.records)),
        );
        page.gauges(
            ("flotilla_consumer_group_members", "group"),
            "Members of a group that has offsets.",
            lags().map(|it| (&*it.group, it.members)).collect::<BTreeMap<_, _>>(),
        );

        let shares = || scraped.shares.iter().filter(|it| may_see(&it.group, &it.topic));
        for (name, help, value) in SHARE_GAUGES {
            let series =
                shares().map(|it| ([("group", &*it.group), ("topic", &*it.topic)], value(&it.records)));
            page.labelled_gauges(name, help, series);
        }
        page.gauges(
            ("flotilla_share_group_members", "group"),
            "Members of a share group that has a topic. Workers over HTTP are no members.",
            shares().map(|it| (&*it.group, it.members)).collect::<BTreeMap<_, _>>(),
        );
        let types = lags().map(|it| (&*it.group, it.group_type));
        let types: BTreeMap<_, _> = types.chain(shares().map(|it| (&*it.group, it.group_type))).collect();
        page.labelled_gauges(
            "flotilla_group_info",
            "1 for each group that has other series, with its type: classic, consumer or share.",
            types.into_iter().map(|(group, group_type)| ([("group", group), ("type", group_type)], 1)),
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

    async fn scrape_groups(&self) -> Arc<Scraped> {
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
        let Scraped { mut lags, mut shares } = Scraped::default();
        for group in timeout(WITHIN, measure).await.ok().flatten().unwrap_or_default() {
            if group.group_type == GroupType::Share.as_str() {
                let topics = group.shared_topics();
                shares.extend(topics.iter().filter_map(|(topic, it)| Some(Lag::new(&group, topic, (*it)?))));
            } else {
                let topics = group.topics.iter();
                lags.extend(topics.filter_map(|(topic, it)| Some(Lag::new(&group, topic, (*it)? as u64))));
            }
        }
        lags.sort_by_key(|lag| Reverse(lag.records));
        lags.truncate(MAX_LAG_SERIES);
        shares.sort_by_key(|lag| Reverse(lag.records.lag));
        shares.truncate(MAX_SHARE_SERIES);
        scraped.insert((Instant::now(), Arc::new(Scraped { lags, shares }))).1.clone()
    }
}
