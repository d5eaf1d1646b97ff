//! The metrics of transactions, and the use of their limit.

use std::sync::Arc;
use std::time::{Duration, Instant};

use broker_core::service::{Leadership, PartitionRead};
use flotilla_ops::metrics::MetricsText;
use flotilla_ops::rounds;
use manager_metadata::usage::Usage;

use crate::replicas::registry::Registry;

/// How often to look for transactions that stay open.
const INTERVAL: Duration = Duration::from_secs(2);

/// Measures how long transactions hold records back, as long as it is polled.
pub(crate) async fn watch(registry: Arc<Registry>) {
    let mut ticks = rounds::every(INTERVAL);
    loop {
        ticks.tick().await;
        let stalled = registry.groups_where(|reader| {
            let view = *reader.watch().borrow();
            view.last_stable < view.high_watermark
        });
        let view = |group| Some((group, *registry.get(group)?.watch().borrow()));
        registry.stalls.observe(stalled.into_iter().filter_map(view), Instant::now());
    }
}

/// How full the fullest coordinator on this broker is.
pub(crate) fn usage(registry: &Registry) -> Option<Usage> {
    let led = registry.transaction_partitions().into_iter().filter(|partition| partition.runtime().is_ok());
    let (used, max) = led.map(|it| it.read_local(|store| (store.bytes(), store.bytes_when_full()))).max()?;
    Some(Usage {
        name: "transactional_id_bytes",
        what: "bytes of transactional ids in one coordinator",
        remedy: "raise transaction.coordinator.max.bytes, or lower transactional.id.expiration.ms. A full coordinator \
                 expires idle ids early, which makes their producers fail",
        used,
        max,
    })
}

/// Adds the metrics of the coordinators and the partitions on this broker.
pub(crate) fn add(registry: &Registry, page: &mut MetricsText) {
    let (mut ids, mut open, mut bytes) = (0, 0, 0);
    for partition in registry.transaction_partitions() {
        let leads = usize::from(partition.runtime().is_ok());
        partition.read_local(|store| {
            (ids, open) = (ids + leads * store.id_count(), open + leads * store.active_count());
            bytes += store.bytes();
        });
    }
    let (mut lag, mut aborted) = (0, 0);
    for reader in registry.groups().into_iter().filter_map(|group| registry.get(group)) {
        let view = *reader.watch().borrow();
        if matches!(view.leadership, Leadership::Serving(_)) {
            lag = lag.max(view.high_watermark.since(view.last_stable));
        }
        aborted += reader.state().aborted_count();
    }
    page.gauge("flotilla_transactional_ids", "Transactional ids that this broker coordinates.", ids as u64);
    page.gauge(
        "flotilla_open_transactions",
        "Transactions that this broker coordinates, and that are open or waiting for their markers to be written.",
        open as u64,
    );
    page.gauge(
        "flotilla_transaction_store_bytes",
        "Estimated bytes of memory that transactional ids use in this broker's replicas.",
        bytes,
    );
    page.gauge(
        "flotilla_last_stable_offset_lag",
        "The largest number of offsets that open transactions hold back from read_committed consumers in a partition that \
         this broker leads.",
        lag,
    );
    page.gauge(
        "flotilla_last_stable_offset_stall_seconds",
        "The longest time for which one open transaction has held back records in a partition that this broker leads.",
        registry.stalls.longest().as_secs(),
    );
    page.gauge(
        "flotilla_aborted_transactions",
        "Aborted transactions that the partitions on this broker keep track of. Each uses 32 bytes.",
        aborted as u64,
    );
    registry.overdue.add_metrics(page);
}
