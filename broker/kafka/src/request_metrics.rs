//! Request metrics: counts, errors, latencies and bytes.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use flotilla_ops::metrics::MetricsText;
use kafka_protocol::messages::ApiKey;
use raft_net::Histogram;

use crate::wire::Api;

/// Counts what the clients of a broker request. Each request costs a few additions.
#[derive(Debug)]
pub(crate) struct RequestMetrics {
    apis: Vec<(ApiKey, Requests)>,
    produce_times: Histogram,
    fetch_times: Histogram,
    other_times: Histogram,
    produced: [AtomicU64; 2],
    fetched: [AtomicU64; 2],
    refused_connections: AtomicU64,
    throttled_requests: AtomicU64,
}

/// The requests of one API.
#[derive(Debug, Default)]
struct Requests {
    all: AtomicU64,
    failed: AtomicU64,
}

/// An amount of records.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Volume {
    /// Size of their batches, as they are in the log.
    pub(crate) bytes: u64,
    /// Their number.
    pub(crate) records: u64,
}

impl std::ops::AddAssign for Volume {
    fn add_assign(&mut self, other: Self) {
        self.bytes += other.bytes;
        self.records += other.records;
    }
}

impl RequestMetrics {
    /// No traffic yet. `served` is sorted by number.
    pub(crate) fn new(served: &[&Api]) -> Self {
        Self {
            apis: served.iter().map(|api| (api.key, Requests::default())).collect(),
            produce_times: Histogram::default(),
            fetch_times: Histogram::default(),
            other_times: Histogram::default(),
            produced: Default::default(),
            fetched: Default::default(),
            refused_connections: AtomicU64::default(),
            throttled_requests: AtomicU64::default(),
        }
    }

    /// A request has its response, or has failed without one. `time` began when its last byte arrived.
    pub(crate) fn answered(&self, api: ApiKey, time: Duration, has_failed: bool) {
        if let Ok(at) = self.apis.binary_search_by_key(&(api as i16), |(known, _)| *known as i16) {
            let requests = &self.apis[at].1;
            add(&requests.all, 1);
            add(&requests.failed, has_failed.into());
        }
        let times = match api {
            ApiKey::Produce => &self.produce_times,
            ApiKey::Fetch => &self.fetch_times,
            _ => &self.other_times,
        };
        times.record(time);
    }

    /// Batches of a producer were committed.
    pub(crate) fn produced(&self, volume: Volume) {
        add_volume(&self.produced, volume);
    }

    /// A consumer gets these batches.
    pub(crate) fn fetched(&self, volume: Volume) {
        add_volume(&self.fetched, volume);
    }

    /// There were too many connections for another one.
    pub(crate) fn refused_connection(&self) {
        add(&self.refused_connections, 1);
    }

    /// A request waits, because its client has taken more than its quota.
    pub(crate) fn throttled_request(&self) {
        add(&self.throttled_requests, 1);
    }

    /// Adds all counts to a page.
    pub(super) fn add_metrics(&self, page: &mut MetricsText) {
        let of = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
        let names: Vec<String> = self.apis.iter().map(|(api, _)| format!("{api:?}")).collect();
        let by_api = |count: fn(&Requests) -> &AtomicU64| {
            names
                .iter()
                .map(String::as_str)
                .zip(self.apis.iter().map(move |(_, requests)| of(count(requests))))
        };
        page.counter(
            "flotilla_kafka_connections_refused_total",
            "Kafka clients that were turned away because too many were connected.",
            of(&self.refused_connections),
        );
        page.counters(
            ("flotilla_kafka_requests_total", "api"),
            "Requests of Kafka clients.",
            by_api(|requests| &requests.all),
        );
        page.counters(
            ("flotilla_kafka_request_errors_total", "api"),
            "Requests of Kafka clients whose response has an error, or that have none because they were invalid.",
            by_api(|requests| &requests.failed),
        );
        page.counter(
            "flotilla_kafka_requests_throttled_total",
            "Requests that waited, because their clients had taken more than their quotas.",
            of(&self.throttled_requests),
        );
        page.histograms(
            ("flotilla_kafka_request_seconds", "api"),
            "Time from the last byte of a request to its response. A Fetch also waits for records, as its client asks.",
            [
                ("Produce", self.produce_times.read()),
                ("Fetch", self.fetch_times.read()),
                ("other", self.other_times.read()),
            ],
        );
        let [produced_bytes, produced_records] = self.produced.each_ref().map(of);
        let [fetched_bytes, fetched_records] = self.fetched.each_ref().map(of);
        page.counter(
            "flotilla_produced_bytes_total",
            "Size of the batches that were committed.",
            produced_bytes,
        );
        page.counter("flotilla_produced_records_total", "Records that were committed.", produced_records);
        page.counter(
            "flotilla_fetched_bytes_total",
            "Size of the batches that consumers got.",
            fetched_bytes,
        );
        page.counter("flotilla_fetched_records_total", "Records that consumers got.", fetched_records);
    }
}

fn add(counter: &AtomicU64, count: u64) {
    counter.fetch_add(count, Ordering::Relaxed);
}

fn add_volume([bytes, records]: &[AtomicU64; 2], volume: Volume) {
    add(bytes, volume.bytes);
    add(records, volume.records);
}
