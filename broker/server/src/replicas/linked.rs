//! Tells the operator how far the linked partitions that this broker leads are behind their sources.
//!
//! The figures come from the partitions, not from the link. So they also show a link that does not run.

use broker_core::link::{LinkState, LinkTotals};
use broker_core::record::now_ms;
use broker_core::service::PartitionRead;
use flotilla_ops::metrics::MetricsText;
use flotilla_ops::table::count;
use manager_metadata::Metadata;

use super::registry::Registry;

/// From this lag on, the status mentions it.
const LATE_MS: u64 = 300_000;

/// The linked partitions that this broker leads, each with its topic and its number.
pub(crate) struct Linked<'a> {
    partitions: Vec<(&'a str, usize, LinkState)>,
    totals: LinkTotals,
}

impl<'a> Linked<'a> {
    pub(crate) fn of(metadata: &'a Metadata, registry: &Registry) -> Self {
        let mut partitions = Vec::new();
        for topic in metadata.topics().filter(|topic| metadata.topic_configs(topic).link_source().is_some()) {
            for (number, partition) in topic.partitions.iter().enumerate() {
                let led =
                    registry.get(partition.group).filter(|reader| reader.watch().borrow().serving().is_ok());
                partitions.extend(
                    led.map(|reader| (topic.name.as_str(), number, reader.link().unwrap_or_default())),
                );
            }
        }
        let totals = LinkTotals::of(partitions.iter().map(|(.., state)| state), now_ms());
        Self { partitions, totals }
    }

    /// Continues "broker 1 ".
    pub(crate) fn problem(&self) -> Option<String> {
        let (topic, number, stop) =
            self.partitions.iter().find_map(|(topic, number, state)| Some((topic, number, state.stop?)))?;
        Some(format!(
            "leads {} whose link has stopped. In {topic}/{number}, {stop}. See `flotilla link status`",
            count(self.totals.stopped, "partition")
        ))
    }

    /// Continues "broker 1 ".
    pub(crate) fn notice(&self) -> Option<String> {
        let lag_ms = self.totals.lag_ms.filter(|lag| *lag >= LATE_MS && self.totals.stopped == 0)?;
        Some(format!(
            "leads linked partitions that are {} minutes behind their source. Check that `flotilla link run` is running",
            lag_ms / 60_000
        ))
    }

    pub(crate) fn add_metrics(&self, page: &mut MetricsText) {
        let LinkTotals { lag_records, lag_ms, missed_records, stopped, .. } = self.totals;
        let linked = self.partitions.len() as u64;
        page.gauge("flotilla_link_partitions", "Linked partitions that this broker leads.", linked);
        page.gauge("flotilla_link_stopped_partitions", "Those of them whose link has stopped.", stopped);
        page.gauge(
            "flotilla_link_lag_records",
            "Offsets that they lacked when the link last asked.",
            lag_records,
        );
        page.float(
            "flotilla_link_lag_seconds",
            "The longest time since one of them had all committed records of its source.",
            lag_ms.unwrap_or(0) as f64 / 1e3,
        );
        page.gauge(
            "flotilla_link_missed_records",
            "Offsets that their sources have deleted before they were copied.",
            missed_records,
        );
    }
}
