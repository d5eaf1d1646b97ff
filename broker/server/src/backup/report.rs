//! Tells the operator how far the backup has come, and what stops it.

use std::sync::atomic::Ordering;

use broker_core::record::now_ms;
use flotilla_ops::metrics::MetricsText;
use manager_metadata::Metadata;

use super::backups::{Backups, lock};

/// A recovery point is late after so many intervals, and this time more.
const LATE_INTERVALS: u64 = 3;
const LATE_MS: u64 = 120_000;

/// All times are in milliseconds since 1970.
#[derive(Debug, Default)]
pub(crate) struct Report {
    /// Why the last state file was not written.
    pub(super) failure: Option<String>,
    pub(super) written_ms: Option<i64>,
    /// `None` if another broker writes the catalog. Otherwise the time of the last one, if there is one.
    pub(super) catalog_ms: Option<Option<i64>>,
    /// Whether a partition has a recovery point that no state file has.
    pub(super) has_news: bool,
    summary: Summary,
}

/// Of the partitions that this broker leads.
#[derive(Debug, Default)]
struct Summary {
    /// The oldest recovery point, with its partition. One that has none counts from its election.
    oldest: Option<(i64, String)>,
    /// How many have none.
    waiting: u64,
    stored_bytes: u64,
    /// One example of each kind.
    failure: Option<String>,
    lost: Option<String>,
    uncleanable: Option<String>,
}

impl Backups {
    pub(super) fn summarize(&self, metadata: &Metadata) {
        let (mut summary, mut has_news) = (Summary::default(), false);
        let mut all = self.all_led();
        all.sort_unstable_by_key(|led| led.group);
        for led in all {
            let Some((topic, number)) = metadata.partition_of(led.group) else { continue };
            let (name, progress) = (|| format!("{}/{}", topic.name, number.as_u32()), lock(&led.progress));
            let (is_tiered, bytes) = led.reader.state().tiers(|tiers| {
                (
                    tiers.local_start() > tiers.start(),
                    tiers.objects().fold(0, |sum, row| row.bytes.saturating_add(sum)),
                )
            });
            summary.stored_bytes = summary.stored_bytes.saturating_add(bytes);
            if let Some(why) = &progress.failure {
                summary.failure.get_or_insert_with(|| format!("cannot back up {}: {why}", name()));
            }
            if let Some(object) = progress.schedule.lost() {
                summary.lost.get_or_insert_with(|| {
                    format!(
                        "finds that the bucket has lost partitions/{}/{object}, the only copy of old records of {}. Put it \
                         back, or delete the records before offset {}",
                        led.group,
                        name(),
                        object.to
                    )
                });
            }
            if is_tiered && metadata.is_compacted(topic) {
                summary.uncleanable.get_or_insert_with(|| {
                    format!(
                        "cannot compact {}, because some of its records are only in the bucket. \
                         remote.log.delete.on.disable=true deletes those",
                        name()
                    )
                });
            }
            if metadata.topic_configs(topic).is_backed_up() {
                let time_ms = progress.published_ms.unwrap_or(led.since_ms);
                if summary.oldest.as_ref().is_none_or(|(oldest, _)| time_ms < *oldest) {
                    summary.oldest = Some((time_ms, name()));
                }
                summary.waiting += u64::from(progress.published_ms.is_none());
                has_news |= progress.published_ms.is_none() && progress.schedule.complete_ms().is_some();
            }
        }
        let mut report = lock(&self.report);
        (report.summary, report.has_news) = (summary, has_news);
    }

    /// The time up to which the bucket has all that this broker leads.
    pub(crate) fn recovery_point_ms(&self) -> Option<i64> {
        let report = lock(&self.report);
        let is_known =
            report.summary.waiting == 0 && report.written_ms.is_some() && report.catalog_ms != Some(None);
        report.oldest_ms().filter(|_| is_known)
    }

    /// Each continues "broker 1 ".
    pub(crate) fn problems(&self, metadata: &Metadata) -> Vec<String> {
        let Some(bucket) = &self.bucket else {
            let text = "has no bucket, but the cluster has one, so what it leads is not backed up. Give it the setting `bucket`. \
                        If no broker should have one, run `flotilla cluster config reset bucket.id`";
            return metadata.bucket_id().map(|_| text.to_owned()).into_iter().collect();
        };
        let Report { failure, summary, .. } = &*lock(&self.report);
        let failure =
            failure.as_ref().map(|why| format!("cannot use the bucket: {why}")).or(summary.failure.clone());
        let unread =
            bucket.cache.failure().map(|why| format!("cannot serve old records from the bucket: {why}"));
        [failure, unread, summary.lost.clone(), summary.uncleanable.clone()].into_iter().flatten().collect()
    }

    /// Continues "broker 1 ".
    pub(crate) fn notice(&self) -> Option<String> {
        let (interval_ms, report) = (self.bucket.as_ref()?.tuning.interval_ms, lock(&self.report));
        let (time_ms, name) = report.summary.oldest.as_ref().filter(|_| report.failure.is_none())?;
        let age_ms = u64::try_from(now_ms() - time_ms).ok()?;
        (age_ms > interval_ms.saturating_mul(LATE_INTERVALS).saturating_add(LATE_MS)).then(|| {
            format!(
                "is {} minutes behind with the backup of {name}. The bucket is too slow, or a transaction is open there",
                age_ms / 60_000
            )
        })
    }

    pub(crate) fn add_metrics(&self, page: &mut MetricsText) {
        let report = lock(&self.report);
        page.float(
            "flotilla_backup_age_seconds",
            "The age of the oldest recovery point among the partitions that this broker leads. 0 without a bucket.",
            report.oldest_ms().map_or(0, |time_ms| (now_ms() - time_ms).max(0)) as f64 / 1e3,
        );
        page.gauge(
            "flotilla_backup_waiting_partitions",
            "Those of them that have no recovery point yet. Their age counts from their election.",
            report.summary.waiting,
        );
        page.gauge("flotilla_bucket_stored_bytes", "The size of their objects.", report.summary.stored_bytes);
        page.counter(
            "flotilla_bucket_uploaded_bytes_total",
            "Objects with records that this broker has written.",
            self.uploaded_bytes.load(Ordering::Relaxed),
        );
        page.counter(
            "flotilla_bucket_loaded_bytes_total",
            "Records that it has loaded from the bucket.",
            self.bucket.as_ref().map_or(0, |bucket| bucket.cache.loaded_bytes()),
        );
    }
}

impl Report {
    fn oldest_ms(&self) -> Option<i64> {
        let of_partitions = self.summary.oldest.as_ref().map(|(time_ms, _)| *time_ms);
        [of_partitions, self.written_ms, self.catalog_ms.flatten()].into_iter().flatten().min()
    }
}
