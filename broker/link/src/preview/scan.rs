//! Reads the source for batches at which a link would stop. No config reveals them all.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use broker_client::offsets::Bounds;
use broker_client::{Error, TopicPartition};
use broker_core::link::{LinkStop, blockers};
use broker_core::record::Offset;
use flotilla_ops::table::count;
use futures_util::{StreamExt, stream};
use tokio::time::Instant;

use super::Preview;
use crate::diff::TopicDiff;
use crate::inventory::Topic;
use crate::link::Link;
use crate::reader::Reader;
use crate::requests::is_out_of_range;

/// How much a dry run reads, unless it is told to read everything. It reads the first batches of each partition in any case.
const BUDGET_BYTES: usize = 1 << 30;
const PARTITIONS_AT_ONCE: usize = 8;
const PROGRESS_EVERY: Duration = Duration::from_secs(5);

/// A partition with a batch that cannot be copied.
#[derive(Debug)]
pub struct Blocked {
    /// The partition.
    pub partition: TopicPartition,
    /// What is wrong with the last such batch.
    pub cause: LinkStop,
    /// The offset after that batch, which is the lowest value for `--start`.
    pub start: i64,
}

/// The scan of one partition.
struct Scan {
    partition: TopicPartition,
    reader: Reader,
    next: Offset,
    end: Offset,
    blocker: Option<(LinkStop, Offset)>,
    failure: Option<Error>,
}

impl Scan {
    fn is_open(&self) -> bool {
        self.next < self.end && self.failure.is_none()
    }

    /// Reads one response. Returns its size.
    async fn step(&mut self) -> usize {
        let fetched = match self.reader.fetch(self.next).await {
            Ok(fetched) => fetched,
            Err(error) => {
                match self.reader.start().await {
                    Ok(start) if is_out_of_range(&error) && start > self.next => self.next = start,
                    _ => self.failure = Some(error),
                }
                return 0;
            }
        };

        let bytes = fetched.batches.len();
        let scanned = blockers::scan(fetched.batches, self.next);
        self.failure = (scanned.next == self.next).then(|| self.reader.stalled(self.next));
        self.next = scanned.next;
        self.blocker = scanned.blocker.or(self.blocker);
        bytes
    }
}

impl Link {
    pub(super) async fn scan(
        &self,
        diff: &TopicDiff,
        topics: &BTreeMap<&String, &Topic>,
        bounds: &BTreeMap<TopicPartition, Bounds>,
        scans_all: bool,
        preview: &mut Preview,
    ) {
        let copied = self.destination.link_states(&diff.linked_partitions()).await.known;
        let mut scans = Vec::new();
        for (partition, bounds) in bounds {
            let chosen = self.resolve_start(partition).await.ok().flatten();
            let copied = copied.get(partition).copied().flatten().map(|state| state.end.as_i64());
            scans.push(Scan {
                partition: partition.clone(),
                reader: Reader::new(&self.source, &self.pacer, partition, topics[&partition.0].id),
                next: Offset::new(bounds.start.max(chosen.max(copied).unwrap_or(0))),
                end: Offset::new(bounds.end),
                blocker: None,
                failure: None,
            });
        }

        // Each round reads on in every partition, so that a large partition does not use up the budget.
        let mut bytes = 0;
        let mut said_at = Instant::now();
        while scans.iter().any(Scan::is_open) && (scans_all || bytes < BUDGET_BYTES) {
            let steps = stream::iter(scans.iter_mut().filter(|scan| scan.is_open())).map(Scan::step);
            bytes +=
                steps.buffer_unordered(PARTITIONS_AT_ONCE).collect::<Vec<_>>().await.iter().sum::<usize>();
            if said_at.elapsed() >= PROGRESS_EVERY {
                self.notes.say(&format!("Checked {} MB of the source's records.", bytes / 1_000_000));
                said_at = Instant::now();
            }
        }
        add_results(scans, preview);
    }
}

fn add_results(scans: Vec<Scan>, preview: &mut Preview) {
    let unread: BTreeSet<&str> =
        scans.iter().filter(|scan| scan.is_open()).map(|scan| scan.partition.0.as_str()).collect();
    if !unread.is_empty() {
        preview.warnings.push(format!(
            "the dry run read only part of {} ({}). Use --scan-all to find every batch that cannot be copied",
            count(unread.len(), "topic"),
            Vec::from_iter(unread).join(", ")
        ));
    }

    for Scan { partition, blocker, failure, .. } in scans {
        let (name, number) = &partition;
        preview.warnings.extend(failure.map(|error| {
            format!("topic '{name}' may be impossible to copy: cannot read partition {number}: {error}")
        }));
        if let Some((cause, start)) = blocker {
            preview.warnings.push(format!(
                "topic '{name}' cannot be copied completely: in partition {number}, {cause}. --start \
                 {name}/{number}={start} skips everything before offset {start}"
            ));
            preview.blocked.push(Blocked { partition, cause, start: start.as_i64() });
        }
    }
}
