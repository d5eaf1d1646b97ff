//! Tells the operator how far the linked partitions that this broker leads are behind their sources.
//!
//! The figures come from the partitions, not from the link. So they also show a link that does not run.

use broker_core::link::{LinkState, LinkTotals, problems};
use broker_core::record::now_ms;
use broker_core::service::PartitionRead;
use flotilla_ops::metrics::MetricsText;
use flotilla_ops::table::count;
use manager_metadata::Metadata;
use manager_metadata::configs::table::LINK_PROBLEMS;
use manager_metadata::finding::{Finding, Subject};

use super::registry::Registry;

/// From this lag on, the status mentions it.
const LATE_MS: u64 = 300_000;

/// The linked partitions that this broker leads, each with its topic and its number.
pub(crate) struct Linked<'a> {
    partitions: Vec<(&'a str, usize, LinkState)>,
    totals: LinkTotals,
    /// For how long the oldest copied transaction has waited for a cut, in milliseconds.
    cut_age_ms: u64,
    /// What links have reported on the topics whose first partition this broker leads, each with that topic.
    reported: Vec<(&'a str, String)>,
}

impl<'a> Linked<'a> {
    pub(crate) fn of(metadata: &'a Metadata, registry: &Registry) -> Self {
        let led = |group| registry.get(group).filter(|reader| reader.watch().borrow().serving().is_ok());
        let mut partitions = Vec::new();
        let mut reported = Vec::new();
        let mut cut_age_ms = 0;

        let mut topics: Vec<_> = metadata.linked_topics().collect();
        topics.sort_unstable_by_key(|topic| topic.name.as_str());

        for topic in topics {
            let name = topic.name.as_str();
            if let Some(value) = metadata.topic_configs(topic).get(&LINK_PROBLEMS)
                && topic.partitions.first().is_some_and(|first| led(first.group).is_some())
            {
                reported.extend(problems::decode(value).map(|problem| (name, problem)));
            }

            for (number, partition) in topic.partitions.iter().enumerate() {
                let Some(reader) = led(partition.group) else { continue };
                partitions.push((name, number, reader.link().unwrap_or_default()));
                cut_age_ms = cut_age_ms.max(reader.state().cut_status().age_ms(now_ms()));
            }
        }

        let totals = LinkTotals::of(partitions.iter().map(|(.., state)| state), now_ms());
        Self { partitions, totals, cut_age_ms, reported }
    }

    /// Each continues "broker 1 ".
    pub(crate) fn problems(&self) -> impl Iterator<Item = Finding> {
        let first_stop =
            self.partitions.iter().find_map(|(topic, number, state)| Some((topic, number, state.stop?)));
        let stopped = first_stop.map(|(topic, number, stop)| {
            let text = format!(
                "leads {} whose link has stopped. In {topic}/{number}, {stop}. See `flotilla link status`",
                count(self.totals.stopped, "partition")
            );
            Finding::of_topic(topic, text)
        });
        let reported = self.reported.first().map(|(topic, problem)| {
            let text = format!(
                "leads topic '{topic}', on which a link has reported {}. The first is: {problem}. See `flotilla link status`",
                count(self.reported.len(), "problem")
            );
            // The problem may be about any topic or group of the link.
            Finding::of(Subject::Any, text)
        });
        stopped.into_iter().chain(reported)
    }

    /// Continues "broker 1 ".
    pub(crate) fn notice(&self) -> Option<Finding> {
        let Some(lag_ms) = self.totals.lag_ms.filter(|lag| *lag >= LATE_MS && self.totals.stopped == 0)
        else {
            return (self.cut_age_ms >= LATE_MS).then(|| {
                Finding::general(format!(
                    "leads linked partitions whose newest cut is {} minutes old, so a forced promotion would leave out \
                     the later transactions. See `flotilla link status`",
                    self.cut_age_ms / 60_000
                ))
            });
        };
        let text = format!(
            "leads linked partitions that are {} minutes behind their source. Check that `flotilla link run` is running, \
             and that no transaction is hanging in the source cluster",
            lag_ms / 60_000
        );
        Some(Finding::general(text))
    }

    pub(crate) fn add_metrics(&self, page: &mut MetricsText) {
        let LinkTotals { lag_records, lag_ms, missed_records, stopped, .. } = self.totals;
        let linked = self.partitions.len() as u64;
        page.gauge("flotilla_link_partitions", "Linked partitions that this broker leads.", linked);
        page.gauge(
            "flotilla_link_stopped_partitions",
            "Linked partitions that this broker leads and whose link has stopped.",
            stopped,
        );
        page.gauge(
            "flotilla_link_problems",
            "Problems that links have reported on the topics that this broker leads, such as topics or group offsets that cannot be copied.",
            self.reported.len() as u64,
        );
        page.gauge(
            "flotilla_link_lag_records",
            "Offsets that remained to be copied to the linked partitions led by this broker when the link last checked \
             the source cluster.",
            lag_records,
        );
        page.float(
            "flotilla_link_lag_seconds",
            "Age of the oldest record that may not have been copied yet to a linked partition led by this broker, \
             including records behind an open transaction.",
            lag_ms.unwrap_or(0) as f64 / 1e3,
        );
        page.float(
            "flotilla_link_cut_age_seconds",
            "Age of the newest cut in the linked partitions led by this broker. A forced promotion leaves out later \
             transactions. 0 if no copied transaction waits for a cut.",
            self.cut_age_ms as f64 / 1e3,
        );
        page.gauge(
            "flotilla_link_missed_records",
            "Offsets that the source cluster deleted before they were copied to the linked partitions led by this broker.",
            missed_records,
        );
    }
}
