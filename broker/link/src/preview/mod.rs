//! `link run --dry-run`: what a link would copy, and what it would not.
//!
//! - `scan`: reads the source for batches that cannot be copied.
//! - `access`: ACLs, users, quotas and transactional ids.

mod access;
mod scan;

use std::collections::BTreeMap;

use broker_client::TopicPartition;
use broker_core::record::Isolation;
use futures_util::future::LocalBoxFuture;
use manager_metadata::configs::table::REMOTE_STORAGE_ENABLE;
pub use scan::Blocked;

use crate::configs::{CopyConfigs, delete_retention_ms};
use crate::diff::TopicDiff;
use crate::groups::{Queue, repeats_warning};
use crate::inventory::Topic;
use crate::link::{Error, Link};
use crate::report::Report;
use crate::verify::due_records;

/// A shorter `delete.retention.ms` leaves too little time for a first copy, or for a restart of the link.
const SHORT_DELETE_RETENTION_MS: u64 = 3_600_000;

/// What a link would do.
#[derive(Debug, Default)]
pub struct Preview {
    /// The topics that it would follow, each with its numbers of partitions and of records at the source.
    pub topics: Vec<(String, i32, i64)>,
    /// The groups whose offsets it would copy.
    pub groups: Vec<String>,
    /// How many ACLs it would copy.
    pub acls: usize,
    /// The partitions in which it would stop.
    pub blocked: Vec<Blocked>,
    /// The users with a password, which must be created by hand.
    pub users: Vec<String>,
    /// The quotas, which must be set by hand.
    pub quotas: Vec<String>,
    /// The transactional ids, which are not copied.
    pub transactional_ids: Vec<String>,
    /// What it cannot copy, and what Flotilla does not support.
    pub warnings: Vec<String>,
}

impl Link {
    /// Changes nothing in either cluster. It reads a part of the source's records, or with `scans_all` every record.
    ///
    /// # Errors
    /// If it cannot list the topics of both clusters, or their offsets at the source. Also if the link would
    /// refuse to open protected records.
    pub fn preview(&self, scans_all: bool) -> LocalBoxFuture<'_, Result<Preview, Error>> {
        Box::pin(self.run_preview(scans_all))
    }

    async fn run_preview(&self, scans_all: bool) -> Result<Preview, Error> {
        let diff = self.diff().await?;
        self.rehearse_exposure(&diff).await?;

        let linked = diff.linked.iter().map(|(name, pair)| (name, &pair.source));
        let topics: BTreeMap<&String, &Topic> = diff.absent.iter().chain(linked).collect();
        let all: Vec<_> = topics.iter().flat_map(|(name, topic)| topic.partitions(name)).collect();
        let bounds =
            self.source.bounds(&all, Isolation::ReadCommitted).await.complete().map_err(Error::Source)?;

        let mut preview = Preview { warnings: self.left_out(&diff).await, ..Preview::default() };
        for (name, topic) in &topics {
            let records =
                topic.partitions(name).iter().map(|at| bounds[at].records()).fold(0, i64::saturating_add);
            preview.topics.push(((*name).clone(), topic.partitions, records));
            preview
                .warnings
                .extend(config_warnings(topic).into_iter().map(|what| format!("topic '{name}' has {what}")));
        }
        preview.warnings.extend(self.replica_warning(&topics).await);
        self.scan(&diff, &topics, &bounds, scans_all, &mut preview).await;

        let groups = self.source_groups(&diff, false).await;
        let is_wanted = |partition: &TopicPartition| bounds.contains_key(partition);
        preview
            .warnings
            .extend(groups.unknown("source", is_wanted).into_iter().map(|difference| difference.text));
        preview.warnings.extend(due_records(&self.source, topics.into_iter(), &bounds, &groups).await);
        for (name, group) in groups.all.iter().filter(|(_, it)| it.has_members || it.known().next().is_some())
        {
            if group.protocol_type == "streams" {
                preview.warnings.push(format!("group '{name}' has group.protocol=streams: run it with group.protocol=classic after the move"));
            }
            preview.groups.push(name.clone());
        }
        for (name, queue) in groups.queues.iter().filter(|(_, queue)| queue.states.keys().any(is_wanted)) {
            let end =
                |at: &TopicPartition| bounds.get(at).filter(|_| queue.is_unsupported(at)).map(|it| it.end);
            let copy = Queue::read(&self.destination, name, Vec::new()).await;
            preview.warnings.extend(repeats_warning(name, &groups.all[name], end));
            preview.warnings.extend(self.config_difference(name, queue, &copy).await.err());
            preview.warnings.extend(self.queue_warnings(name, queue));
        }
        for pattern in self.groups.unmatched(&preview.groups.iter().map(String::as_str).collect()) {
            preview
                .warnings
                .push(format!("--groups '{pattern}' matches no group with offsets at the source"));
        }

        self.preview_access(&mut preview).await;
        Ok(preview)
    }

    /// In Kafka, two replicas survive the loss of one. A team that relies on that must know before the move.
    async fn replica_warning(&self, topics: &BTreeMap<&String, &Topic>) -> Option<String> {
        let metadata = self.source.metadata(None).await.ok()?;
        let with_two = metadata
            .topics
            .iter()
            .filter(|topic| topic.partitions.iter().any(|it| it.replica_nodes.len() == 2));
        let names = with_two.filter_map(|topic| Some(topic.name.as_ref()?.to_string()));
        let names: Vec<String> = names.filter(|name| topics.contains_key(name)).collect();

        let more =
            if names.len() > 1 { format!(" and {} more have", names.len() - 1) } else { " has".to_owned() };
        Some(format!(
            "topic '{}'{more} two replicas at the source. In Flotilla, two replicas tolerate no failure, because a \
             write needs a majority. Copies get the destination's default replication factor. If your tools create \
             topics with two replicas, change them to three, and set min.replication.factor=3",
            names.first()?
        ))
    }

    /// The topics that a link would not copy, or that it may not see.
    async fn left_out(&self, diff: &TopicDiff) -> Vec<String> {
        let mut report = Report::default();
        report.extend(
            diff.differences().into_iter().filter(|difference| !diff.absent.contains_key(&difference.name)),
        );
        self.check_listing(diff, &mut report).await;

        let promoted = diff.promoted.keys().map(|name| {
            format!("topic '{name}' is not copied again: it was promoted earlier, and the source has received no records since")
        });
        report
            .differences
            .into_iter()
            .map(|difference| difference.text)
            .chain(report.warnings)
            .chain(promoted)
            .collect()
    }
}

/// Each continues "topic 'T' has ".
fn config_warnings(topic: &Topic) -> Vec<String> {
    let mut warnings = CopyConfigs::of(&topic.configs).unsupported;
    if let Some(ms) = delete_retention_ms(topic).filter(|ms| *ms < SHORT_DELETE_RETENTION_MS) {
        warnings.push(format!(
            "delete.retention.ms={ms}. If the link lags for longer than that, even during the initial copy, it \
             permanently stops copying the topic. Raise the config at the source"
        ));
    }
    if topic.config(&REMOTE_STORAGE_ENABLE) == Some("true") {
        warnings.push(
            "remote.storage.enable=true. Without a bucket, the destination cluster needs disk space for all \
            records of the topic"
                .to_owned(),
        );
    }
    warnings
}
