//! The metrics that name a topic or a group.
//!
//! These names are protected by ACLs. So a scrape gets them on the terms of the HTTP API, and all other metrics in any case.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use axum::extract::Request;
use broker_client::groups::{GroupLag, GroupSummary, TopicLag};
use broker_core::service::group::GroupType;
use broker_core::service::share::ShareProgress;
use broker_gateway::auth::Principal;
use broker_kafka::{MAX_TOPIC_SERIES, OTHER_TOPICS};
use broker_queues::Backlog;
use flotilla_ops::http::guard;
use flotilla_ops::metrics::MetricsText;
use futures_util::future::join_all;
use manager_metadata::access::{Operation, Resource};
use tokio::sync::Mutex;
use tokio::time::{Instant, timeout};

use crate::admin::Admin;
use crate::dead_letters::AwaitingCounts;

/// The most pairs of a group and a topic that a broker reports, those with the largest lags. They take about 10 MB.
const MAX_LAG_SERIES: usize = 100_000;
/// The same for share groups. Each pair has several series.
const MAX_SHARE_SERIES: usize = 20_000;
/// The most pairs whose keys a broker reports, those with the most blocked records, and how long it waits for the keys.
const MAX_KEYED_PAIRS: usize = 20;
const KEYS_WITHIN: Duration = Duration::from_secs(1);
/// How long a scrape waits for the offsets of the groups. The ends of their partitions take 1.5 s more if a leader hangs, dead
/// letters and keys 1 s each, and Prometheus waits 10 s in all.
const WITHIN: Duration = Duration::from_secs(5);
const DISK_WITHIN: Duration = Duration::from_secs(2);
/// Scrapes within this time share one measurement, so that they cannot keep the other brokers busy.
const FRESH: Duration = Duration::from_millis(500);

/// The name, the help text and the value of a metric.
type ShareGauge = (&'static str, &'static str, fn(&ShareProgress) -> u64);

const SHARE_GAUGES: [ShareGauge; 18] = [
    (
        "flotilla_share_group_waiting_records",
        "Records of a topic that are waiting for a worker of a share group. Only the group's coordinator reports this metric.",
        ShareProgress::waiting,
    ),
    (
        "flotilla_share_group_oldest_waiting_seconds",
        "Longest time that the first waiting record of a partition has been due for a share group, based on the record's \
         timestamp. 0 if no record is waiting.",
        |it| it.oldest_waiting_ms / 1_000,
    ),
    (
        "flotilla_share_group_blocked_records",
        "Records of an ordered share group that wait for an earlier record with the same key. More workers do not \
         reduce this number.",
        |it| it.blocked,
    ),
    (
        "flotilla_share_group_oldest_blocked_seconds",
        "Longest time that a blocked record of an ordered share group has been due, based on the record's timestamp. 0 \
         if no due record is blocked.",
        |it| it.oldest_blocked_ms / 1_000,
    ),
    (
        "flotilla_share_group_held_records",
        "Failed records of an ordered share group that hold their keys until an operator retries or discards them.",
        |it| it.held,
    ),
    (
        "flotilla_share_group_blocked_ranges",
        "Ranges of blocked records in the fullest partition of an ordered share group. The limit is \
         share.partition.max.blocked.ranges.",
        |it| it.blocked_ranges,
    ),
    (
        "flotilla_share_group_at_blocked_limit",
        "1 if an ordered share group has reached share.partition.max.blocked.ranges in a partition, and so reads no \
         new records from that partition.",
        |it| it.is_at_blocked_limit.into(),
    ),
    (
        "flotilla_share_group_delayed_records",
        "Records of a share group that are not due yet, because of a retry backoff, a release with a delay, or their timestamp.",
        |it| it.delayed,
    ),
    (
        "flotilla_share_group_at_delay_bound",
        "1 if a share group has reached a limit on delayed records in a partition, and so may leave new records \
         unread: share.partition.max.delayed.records, share.partition.max.backoff.records, or the leader's memory \
         limit.",
        |it| it.is_at_delay_bound.into(),
    ),
    (
        "flotilla_share_group_backoff_records",
        "Delayed records of a share group that wait for a retry after a failed delivery.",
        |it| it.in_backoff,
    ),
    (
        "flotilla_share_group_at_backoff_limit",
        "1 if a share group has reached share.partition.max.backoff.records in a partition, and so reads no new \
         records from that partition.",
        |it| it.is_at_backoff_limit.into(),
    ),
    (
        "flotilla_share_group_locked_records",
        "Records that workers of a share group have acquired and not yet acknowledged.",
        |it| it.locked,
    ),
    (
        "flotilla_share_group_at_lock_limit",
        "1 if a share group is stalled in a partition, because its workers hold share.partition.max.record.locks \
         records and finish none of them while due records wait.",
        |it| it.is_at_lock_limit.into(),
    ),
    (
        "flotilla_share_group_throttled",
        "1 if records wait because a share group has reached its share.delivery.rate.limit or \
         share.max.running.records in a partition. More workers would not help.",
        |it| (it.is_at_rate_limit || it.is_at_running_limit).into(),
    ),
    (
        "flotilla_share_group_retried_records",
        "Unfinished records of a share group with at least one failed delivery.",
        |it| it.retried,
    ),
    (
        "flotilla_share_group_archiving_records",
        "Records that are waiting to be written to a share group's dead-letter topic.",
        |it| it.archiving,
    ),
    (
        "flotilla_share_group_archived_records",
        "Records that were rejected or reached the delivery limit since the share group's last offset reset.",
        |it| it.archived,
    ),
    (
        "flotilla_share_group_dead_lettered_records",
        "Records written to a share group's dead-letter topic since the group's last offset reset.",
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
    fn new(group: &GroupSummary, topic: &str, records: Records) -> Self {
        let (group_type, members) = (group.group_type.as_str(), group.members.unwrap_or(0) as u64);
        Self { group: group.name.clone(), group_type, topic: topic.to_owned(), records, members }
    }

    fn labels(&self) -> [(&str, &str); 2] {
        [("group", &self.group), ("topic", &self.topic)]
    }
}

/// The groups that this broker coordinates.
#[derive(Default)]
pub(crate) struct Scraped {
    lags: Vec<Lag<TopicLag>>,
    shares: Vec<Lag<ShareProgress>>,
    awaiting: AwaitingCounts,
    backlogs: Vec<Backlogs>,
    /// The groups that lack some of their series. At least 1 if the groups could not be listed.
    omitted: usize,
}

/// The keys with the most blocked records, of one group in one topic.
struct Backlogs {
    group: String,
    topic: String,
    keys: Vec<Backlog>,
}

/// The last measurement, and its time.
pub(crate) type LastScrape = Mutex<Option<(Instant, Arc<Scraped>)>>;

impl Admin {
    pub(crate) async fn add_series(&self, last: &LastScrape, page: &mut MetricsText, request: Request) {
        let principal = self.scraper(request).await;
        page.gauge(
            "flotilla_named_series_hidden",
            "1 if this scrape omits the per-topic and per-group series, because the scraper did not authenticate or used \
             a host name that is not allowed.",
            principal.is_none().into(),
        );
        let Some(principal) = principal else { return };
        let may_see = |resource: Resource<&str>| self.may(&principal, Operation::Describe, &resource);
        self.port.add_topic_metrics(page, |topic| may_see(Resource::Topic(topic)));

        let partitions = timeout(DISK_WITHIN, self.backend.data_dir(None))
            .await
            .map(|dir| dir.partitions)
            .unwrap_or_default();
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
            "Bytes of record batches that a topic stores on this broker.",
            sizes,
        );

        let held = partitions.iter().filter(|(topic, _)| may_see(Resource::Topic(topic)));
        let held = held
            .map(|(topic, sizes)| (&**topic, self.held_back(topic, sizes.iter().map(|(number, _)| *number))));
        page.gauges(
            ("flotilla_topic_held_back_records", "topic"),
            "Offsets that open transactions hold back from read_committed consumers, in a topic's partitions led by this \
             broker. Absent if 0.",
            held.filter(|(_, records)| *records > 0),
        );

        let scraped = self.scrape_groups(last).await;
        let may_see =
            |group: &str, topic: &str| may_see(Resource::Group(group)) && may_see(Resource::Topic(topic));
        let lags = || scraped.lags.iter().filter(|it| may_see(&it.group, &it.topic));
        page.labelled_gauges(
            "flotilla_consumer_group_lag",
            "Lag of a consumer group in a topic, in offsets. A partition without a committed offset counts in full. Only \
             the group's coordinator reports this metric.",
            lags().map(|it| (it.labels(), it.records.records as u64)),
        );
        page.labelled_gauges(
            "flotilla_consumer_group_uncommitted_partitions",
            "Non-empty partitions of a topic in which a consumer group that reads the topic has no committed offset.",
            lags().map(|it| (it.labels(), it.records.uncommitted)),
        );
        page.labelled_gauges(
            "flotilla_consumer_group_unmeasured_partitions",
            "Partitions of a topic that flotilla_consumer_group_lag leaves out, because they have no leader that \
             responds. Reported only while there are any.",
            lags().filter(|it| it.records.unmeasured > 0).map(|it| (it.labels(), it.records.unmeasured)),
        );
        page.gauge(
            "flotilla_groups_omitted",
            "Groups coordinated by this broker whose series are missing or incomplete in this scrape, because a broker \
             did not respond, there are too many series, or not all dead letters have been counted.",
            scraped.omitted as u64,
        );
        page.gauges(
            ("flotilla_consumer_group_members", "group"),
            "Members of a consumer group. Reported for groups with committed offsets or assigned partitions.",
            lags().map(|it| (&*it.group, it.members)).collect::<BTreeMap<_, _>>(),
        );

        let shares = || scraped.shares.iter().filter(|it| may_see(&it.group, &it.topic));
        for (name, help, value) in SHARE_GAUGES {
            page.labelled_gauges(name, help, shares().map(|it| (it.labels(), value(&it.records))));
        }
        page.labelled_gauges(
            "flotilla_share_group_awaiting_redrive_records",
            "Dead letters of a share group from one topic that are still stored and have not been redriven or skipped.",
            shares().filter_map(|it| Some((it.labels(), scraped.awaiting.of(&it.group, &it.topic).known()?))),
        );
        // A key is a part of a record.
        let may_read = |topic: &str| self.may(&principal, Operation::Read, &Resource::Topic(topic));
        let backlogs =
            scraped.backlogs.iter().filter(|it| may_see(&it.group, &it.topic) && may_read(&it.topic));
        page.labelled_gauges(
            "flotilla_share_group_key_blocked_records",
            "Blocked records of the ten keys with the largest backlogs in an ordered share group. Reported only to a \
             scraper that may read the topic.",
            backlogs.flat_map(|Backlogs { group, topic, keys }| {
                keys.iter().map(|it| {
                    let labels = [("group", group.as_str()), ("topic", topic.as_str()), ("key", it.key.as_str())];
                    (labels, it.blocked)
                })
            }),
        );
        page.gauges(
            ("flotilla_share_group_members", "group"),
            "Members of a share group, not counting HTTP workers. Reported for groups with at least one topic.",
            shares().map(|it| (&*it.group, it.members)).collect::<BTreeMap<_, _>>(),
        );
        let types = lags().map(|it| (&*it.group, it.group_type));
        let types: BTreeMap<_, _> = types.chain(shares().map(|it| (&*it.group, it.group_type))).collect();
        page.labelled_gauges(
            "flotilla_group_info",
            "1 for each group that appears in other group metrics. The label type is classic, consumer or share.",
            types.into_iter().map(|(group, group_type)| ([("group", group), ("type", group_type)], 1)),
        );
    }

    fn held_back(&self, topic: &str, partitions: impl Iterator<Item = i32>) -> u64 {
        let readers = self.backend.partitions(topic.into(), &partitions.collect::<Vec<_>>());
        let views = readers.into_iter().flatten().map(|reader| *reader.watch().borrow());
        views
            .filter(|view| view.serving().is_ok())
            .map(|view| view.high_watermark.since(view.last_stable))
            .sum()
    }

    async fn scraper(&self, mut request: Request) -> Option<Principal> {
        guard::check_request(&request).ok()?;
        if !self.is_ready() {
            return None;
        }
        self.principal(&mut request).await.ok()
    }

    async fn scrape_groups(&self, last: &LastScrape) -> Arc<Scraped> {
        let mut scraped = last.lock().await;
        if let Some((_, lags)) = scraped.as_ref().filter(|(at, _)| at.elapsed() < FRESH) {
            return lags.clone();
        }
        let mut found = match self.own_groups(|_| true, Instant::now() + WITHIN).await {
            Some(groups) => {
                Scraped::of(&groups, self.awaiting_in(&groups).await, (MAX_LAG_SERIES, MAX_SHARE_SERIES))
            }
            None => Scraped { omitted: 1, ..Scraped::default() },
        };
        found.backlogs = self.largest_backlogs(&found.shares).await;

        scraped.insert((Instant::now(), Arc::new(found))).1.clone()
    }

    /// Leaves out a pair whose leaders do not answer in time.
    async fn largest_backlogs(&self, shares: &[Lag<ShareProgress>]) -> Vec<Backlogs> {
        let mut blocked: Vec<_> = shares.iter().filter(|pair| pair.records.blocked > 0).collect();
        blocked.sort_by_key(|pair| Reverse(pair.records.blocked));

        let mut asking = Vec::new();
        for Lag { group, topic, .. } in blocked.into_iter().take(MAX_KEYED_PAIRS) {
            asking.push(timeout(KEYS_WITHIN, async move {
                let keys = self.queues.jobs(group, topic).await.ok()?.backlogs().await.ok()?;
                Some(Backlogs { group: group.clone(), topic: topic.clone(), keys })
            }));
        }
        join_all(asking).await.into_iter().flatten().flatten().collect()
    }
}

impl Scraped {
    fn of(
        groups: &[(GroupSummary, GroupLag)],
        awaiting: AwaitingCounts,
        (most_lags, most_shares): (usize, usize),
    ) -> Self {
        let (mut lags, mut shares) = (Vec::new(), Vec::new());
        for (group, lag) in groups {
            if group.group_type == GroupType::Share {
                shares
                    .extend(lag.shared.iter().filter_map(|(topic, it)| Some(Lag::new(group, topic, (*it)?))));
            } else {
                lags.extend(lag.topics.iter().map(|(topic, it)| Lag::new(group, topic, *it)));
            }
        }
        let unmeasured = groups.iter().filter(|(group, lag)| {
            lag.total.is_none() || awaiting.topics(&group.name).any(|(_, count)| !count.is_complete)
        });
        let mut incomplete: BTreeSet<String> = unmeasured.map(|(group, _)| group.name.clone()).collect();
        lags.sort_by_key(|lag| Reverse(lag.records.records));
        incomplete.extend(lags.drain(most_lags.min(lags.len())..).map(|lag| lag.group));
        shares.sort_by_key(|lag| {
            Reverse(lag.records.lag.saturating_add(awaiting.of(&lag.group, &lag.topic).letters))
        });
        incomplete.extend(shares.drain(most_shares.min(shares.len())..).map(|lag| lag.group));
        Self { lags, shares, awaiting, backlogs: Vec::new(), omitted: incomplete.len() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_group_that_lacks_a_series_is_counted_whatever_the_reason() {
        let groups = [("late", Some(9)), ("done", Some(0)), ("leaderless", None)].map(|(name, total)| {
            let group = GroupSummary {
                coordinator: Default::default(),
                name: name.to_owned(),
                group_type: GroupType::Classic,
                state: "Empty".to_owned(),
                protocol_type: String::new(),
                members: Some(0),
                offsets: None,
            };
            let lag =
                TopicLag { records: total.unwrap_or(0), uncommitted: 0, unmeasured: total.is_none().into() };
            let topics = [("lines".to_owned(), lag)].into();
            (group, GroupLag { total, topics, ..GroupLag::default() })
        });
        let scraped = Scraped::of(&groups, AwaitingCounts::default(), (1, 1));
        assert_eq!(scraped.lags.iter().map(|it| &*it.group).collect::<Vec<_>>(), ["late"]);
        assert_eq!(scraped.omitted, 2, "one has no lag, and one is beyond the bound");
        assert_eq!(Scraped::of(&groups[..2], AwaitingCounts::default(), (2, 1)).omitted, 0);
    }
}
