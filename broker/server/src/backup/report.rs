//! Tells the operator how far the backup has come, and what stops it.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering;

use broker_bucket::publish;
use broker_bucket::upload::UploadStatus;
use broker_core::partition::TimelineId;
use broker_core::record::now_ms;
use flotilla_ops::metrics::MetricsText;
use flotilla_ops::table::count;
use manager_metadata::alerts::{Alerts, Coverage};
use manager_metadata::finding::Finding;
use manager_metadata::{Metadata, Topic};
use raft_core::GroupId;

use super::backups::{Backups, Bucket, PartitionBackup};

/// A recovery point is late after so many intervals, and this time more.
const LATE_INTERVALS: u64 = 3;
const LATE_MS: u64 = 120_000;

/// All times are in milliseconds since 1970.
#[derive(Debug, Default)]
pub(crate) struct Report {
    pub(super) published: publish::Report,
    pub(super) expiry: Expiry,
    summary: Summary,
}

/// What the broker that writes the catalog has found in the bucket.
#[derive(Debug, Default)]
pub(super) struct Expiry {
    pub(super) failure: Option<String>,
    pub(super) future_files: usize,
    pub(super) other_bytes: Option<u64>,
    /// The timelines with which the cluster shares its inherited objects.
    pub(super) shared_with: BTreeSet<TimelineId>,
    /// The timelines that the cluster has left by a move, and that need no operator.
    pub(super) moved_from: BTreeSet<TimelineId>,
}

/// Of the partitions that this broker leads.
#[derive(Debug, Default)]
struct Summary {
    /// The oldest recovery point, with its partition. A partition without one counts from its oldest waiting record.
    oldest: Option<(i64, Finding)>,
    /// How many partitions have no recovery point, and which partitions have one.
    waiting: u64,
    coverage: Coverage,
    /// Whether a partition has a recovery point that no state file contains.
    has_news: bool,
    stored_bytes: u64,
    /// One example of each kind of problem.
    failure: Option<Finding>,
    delete_failure: Option<String>,
    lost: Option<Finding>,
    unreadable: Option<Finding>,
    uncleanable: Option<Finding>,
}

impl Summary {
    fn add(&mut self, metadata: &Metadata, bucket: &Bucket, led: &PartitionBackup) {
        let Some((topic, number)) = metadata.partition_of(led.group) else { return };
        let name = || format!("{}/{}", topic.name, number.as_u32());
        let status = led.uploader.as_ref().map(|uploader| uploader.status()).unwrap_or_default();

        let bytes = led
            .reader
            .state()
            .tiers(|tiers| tiers.objects().fold(0, |sum, row| row.bytes.saturating_add(sum)));
        self.stored_bytes = self.stored_bytes.saturating_add(bytes);

        if metadata.is_backed_up(topic) {
            let time_ms = status.published_ms.unwrap_or(led.waiting_since_ms);
            if self.oldest.as_ref().is_none_or(|(oldest, _)| time_ms < *oldest) {
                self.oldest = Some((time_ms, Finding::of_topic(topic.name.as_str(), name())));
            }
            match status.published_ms {
                Some(_) => self.coverage = [self.coverage, Coverage::of(led.group)].into_iter().sum(),
                None => self.waiting += 1,
            }
            self.has_news |= status.published_ms.is_none() && status.is_vouching;
        }

        self.add_problems(bucket, led, status, topic, &name);
        if is_uncleanable(metadata, topic, led) {
            self.uncleanable.get_or_insert_with(|| {
                let text = format!(
                    "cannot compact {}, because some of its records are only in the bucket. To delete those records, set \
                     remote.log.delete.on.disable=true",
                    name()
                );
                Finding::of_topic(topic.name.as_str(), text)
            });
        }
    }

    fn add_problems(
        &mut self,
        bucket: &Bucket,
        led: &PartitionBackup,
        status: UploadStatus,
        topic: &Topic,
        name: &dyn Fn() -> String,
    ) {
        let finding = |text| Finding::of_topic(topic.name.as_str(), text);
        let key = |object| {
            bucket.folder.borrow().as_ref().map(|folder| folder.object(led.group, object)).unwrap_or_default()
        };

        if let Some(why) = status.failure {
            self.failure.get_or_insert_with(|| finding(format!("cannot back up {}: {why}", name())));
        }
        self.delete_failure = self.delete_failure.take().or(status.delete_failure);
        if let Some(object) = status.lost {
            let timeline = led.uploader.as_ref().map(|uploader| uploader.session().folder().timeline);
            self.lost.get_or_insert_with(|| {
                if timeline != Some(object.timeline) {
                    return finding(format!(
                        "cannot find the object {} with old records of {}. An earlier timeline may have them in another \
                         object: run `flotilla restore --timeline {} --bucket URL --topic TOPIC --as NEW`. Only then trim \
                         the partition to offset {}",
                        key(object),
                        name(),
                        object.timeline,
                        object.to
                    ));
                }
                finding(format!(
                    "cannot find the object {} in the bucket. That object was the only copy of old records of {}. Put the \
                     object back, or delete the records before offset {}",
                    key(object),
                    name(),
                    object.to
                ))
            });
        }
        if let Some((object, why)) = status.unreadable {
            self.unreadable.get_or_insert_with(|| {
                finding(format!("cannot read {}, so {} cannot be restored: {why}", key(object), name()))
            });
        }
    }
}

fn is_uncleanable(metadata: &Metadata, topic: &Topic, led: &PartitionBackup) -> bool {
    metadata.is_compacted(topic) && led.reader.state().tiers(|tiers| tiers.local_start() > tiers.log_start())
}

impl Backups {
    pub(super) fn summarize(&self, metadata: &Metadata) {
        let Some(bucket) = &self.bucket else { return };
        let mut all = self.all_led();
        all.sort_unstable_by_key(|led| led.group);

        let mut summary = Summary::default();
        for led in all {
            summary.add(metadata, bucket, &led);
        }
        self.report.lock().summary = summary;
    }

    /// Adds the time up to which the bucket contains all that this broker leads.
    pub(crate) fn add_alerts(&self, alerts: &mut Alerts) {
        if self.bucket.is_none() {
            return;
        }
        let Report { published, expiry, summary } = &*self.report.lock();
        let of_partitions = summary.oldest.as_ref().map_or(i64::MAX, |(time_ms, _)| *time_ms);
        let catalog = published.writes_catalog.then(|| Coverage::of(GroupId::ROOT));

        alerts.recovery_point_ms =
            published.complete_ms.filter(|_| summary.waiting == 0).map(|ms| ms.min(of_partitions));
        alerts.backup_coverage = Some(catalog.into_iter().chain([summary.coverage]).sum());
        alerts.other_backup_bytes = expiry.other_bytes.filter(|_| published.writes_catalog);
    }

    /// Each continues "broker 1 ".
    pub(crate) fn problems(&self, metadata: &Metadata) -> Vec<Finding> {
        let Some(bucket) = &self.bucket else {
            let text = "has no bucket configured although the cluster uses one, so the partitions that it leads are not \
                        backed up. Set `bucket` on this broker. If no broker should use a bucket, run `flotilla cluster \
                        config reset bucket.id`";
            return metadata.bucket_id().map(|_| Finding::general(text.to_owned())).into_iter().collect();
        };
        let Report { published, expiry, summary } = &*self.report.lock();

        let failure = published.failure.as_ref().map(|why| format!("cannot use the bucket: {why}"));
        let undeleted = [&published.delete_failure, &summary.delete_failure, &expiry.failure]
            .into_iter()
            .flatten()
            .next();
        let undeleted = undeleted.filter(|_| failure.is_none());
        let unshared = published.missing_peer.map(|peer| {
            format!(
                "sees no new files from broker {peer} in its bucket, so the backup is not complete and the disks keep all \
                 tiered records. Configure the same bucket on all brokers"
            )
        });

        let problems = [
            failure.map(Finding::general).or(summary.failure.clone()),
            undeleted
                .map(|why| format!("cannot delete from the bucket, so deleted records remain there: {why}"))
                .map(Finding::general),
            unshared.map(Finding::general),
            bucket
                .cache
                .failure()
                .map(|why| format!("cannot serve old records from the bucket: {why}"))
                .map(Finding::general),
            summary.lost.clone(),
            summary.unreadable.clone(),
            summary.uncleanable.clone(),
        ];
        problems.into_iter().flatten().collect()
    }

    /// Each continues "broker 1 ".
    pub(crate) fn notices(&self) -> Vec<Finding> {
        let Some(bucket) = &self.bucket else { return Vec::new() };
        let Report { published, expiry, summary } = &*self.report.lock();

        let late_ms = bucket.tuning.interval_ms.saturating_mul(LATE_INTERVALS).saturating_add(LATE_MS);
        let late = summary.oldest.as_ref().filter(|_| published.failure.is_none()).and_then(|(time_ms, name)| {
            let minutes = u64::try_from(now_ms() - time_ms).ok().filter(|age_ms| *age_ms > late_ms)? / 60_000;
            let text = format!(
                "is {minutes} minutes behind with the backup of {name}. The bucket is too slow, a transaction is open in \
                 that partition, or a clock is wrong"
            );
            Some(Finding { text, subjects: name.subjects.clone() })
        });
        let cut = published.cut_ms.filter(|_| late.is_none() && published.failure.is_none()).and_then(|time_ms| {
            let minutes = u64::try_from(now_ms() - time_ms).ok().filter(|age_ms| *age_ms > late_ms)? / 60_000;
            let why = published.cut_failure.as_deref().unwrap_or("a partition has no leader, or its backup is behind");
            Some(format!(
                "reports that a restore would leave out the transactions of the last {minutes} minutes, because the \
                 backup has reached no newer cut: {why}"
            ))
        });
        let future = (expiry.future_files > 0).then(|| {
            format!(
                "found state files with future timestamps in the bucket ({}), so a clock is or was wrong. `flotilla \
                 restore --at` may be inaccurate for times near those timestamps",
                expiry.future_files
            )
        });
        let unpruned: Vec<_> = expiry.shared_with.difference(&expiry.moved_from).collect();
        let suspended = unpruned.first().filter(|_| published.writes_catalog).map(|timeline| {
            let cluster = bucket.folder.borrow().as_ref().map(|it| it.cluster.clone()).unwrap_or_default();
            format!(
                "reports that retention and erasure are suspended for inherited objects in the bucket, which are shared \
                 with {}. If no cluster or restore needs timeline {timeline}, run `flotilla backup prune --timeline \
                 {timeline} --cluster {cluster} --bucket URL`",
                count(unpruned.len(), "other timeline")
            )
        });
        late.into_iter().chain([cut, future, suspended].into_iter().flatten().map(Finding::general)).collect()
    }

    pub(crate) fn add_metrics(&self, page: &mut MetricsText, metadata: &Metadata) {
        let problems = self.problems(metadata).len();
        let report = self.report.lock();

        page.float(
            "flotilla_backup_age_seconds",
            "Age of the oldest recovery point among the partitions that this broker leads. 0 if no bucket is configured.",
            report.oldest_ms().map_or(0, |time_ms| (now_ms() - time_ms).max(0)) as f64 / 1e3,
        );
        page.float(
            "flotilla_backup_cut_age_seconds",
            "Age of the newest cut that the backup has reached. A restore leaves out later transactions. 0 unless this \
             broker writes the catalog of the backup.",
            report.published.cut_ms.map_or(0, |time_ms| (now_ms() - time_ms).max(0)) as f64 / 1e3,
        );
        page.gauge(
            "flotilla_backup_problems",
            "Problems of this broker with the bucket, such as refused requests and lost or archived objects. `flotilla \
             cluster status` lists the problems.",
            problems as u64,
        );
        page.gauge(
            "flotilla_backup_waiting_partitions",
            "Partitions led by this broker that have no recovery point yet. Their backup age is measured from their \
             oldest record that is not backed up.",
            report.summary.waiting,
        );
        page.gauge(
            "flotilla_bucket_stored_bytes",
            "Bytes that the partitions led by this broker store in the bucket.",
            report.summary.stored_bytes,
        );
        page.counter(
            "flotilla_bucket_uploaded_bytes_total",
            "Bytes of record objects that this broker has uploaded to the bucket.",
            self.uploaded_bytes.load(Ordering::Relaxed),
        );
        page.counter(
            "flotilla_bucket_loaded_bytes_total",
            "Bytes of records that this broker has loaded from the bucket.",
            self.bucket.as_ref().map_or(0, |bucket| bucket.cache.loaded_bytes()),
        );
    }
}

impl Report {
    pub(super) fn has_news(&self) -> bool {
        self.summary.has_news
    }

    fn oldest_ms(&self) -> Option<i64> {
        let of_partitions = self.summary.oldest.as_ref().map(|(time_ms, _)| *time_ms);
        [of_partitions, self.published.written_ms, self.published.complete_ms, self.published.cut_ms]
            .into_iter()
            .flatten()
            .min()
    }
}
