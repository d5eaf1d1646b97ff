//! Finds the partitions in which a record with a timestamp in the future stops retention or compaction.
//!
//! Such records are not deleted by their arrival time, because that would change what a topic keeps.

use broker_core::partition::AgeRule;
use broker_core::record::now_ms;
use flotilla_ops::input::time;
use manager_metadata::finding::Finding;
use manager_metadata::{Metadata, Topic};

use super::record_partitions::{RecordPartition, RecordPartitions};

/// A smaller lead comes from a wrong clock or time zone, and soon passes.
const LEAD_MS: i64 = 86_400_000;
/// The last moment of the year 9999.
const LAST_DATE_MS: i64 = 253_402_300_799_999;

/// Describes the first such partition that this broker leads. The text continues "broker 1 ".
pub(super) fn notice(partitions: &RecordPartitions) -> Option<Finding> {
    let horizon_ms = now_ms() + LEAD_MS;
    let mut found = partitions.led().filter_map(|RecordPartition { topic, number, reader, .. }| {
        let stopped = |rule: AgeRule| Some((rule, reader.state().future_block(rule, horizon_ms)?));
        let rules = rules_of(&partitions.metadata, topic);
        Some((topic, number, rules.into_iter().flatten().find_map(stopped)?))
    });

    let (topic, partition, (rule, (end, timestamp))) = found.next()?;
    let name = &topic.name;
    let what = if rule == AgeRule::CompactionLag { "compaction" } else { "retention" };
    let date =
        if timestamp > LAST_DATE_MS { "perhaps in microseconds".to_owned() } else { time::show(timestamp) };
    let others = match found.count() {
        0 => String::new(),
        count => format!(", and in {count} more"),
    };

    let remedy = match partitions.metadata.topic_configs(topic).deletes() && rule == AgeRule::Retention {
        true => format!(
            "To delete the records before that offset: flotilla topic trim {name} -p {partition} --to {end}"
        ),
        false if rule == AgeRule::CompactionLag => {
            "To continue, set the topic's min.compaction.lag.ms to 0".to_owned()
        }
        false => "To limit the disk space, set the topic's local.retention.bytes".to_owned(),
    };
    let text = format!(
        "has stopped {what} in partition {name}/{partition}{others}, because a record before offset {end} has the \
         future timestamp {timestamp} ({date}). {remedy}. To refuse such records, lower \
         message.timestamp.after.max.ms"
    );
    Some(Finding::of_topic(name.as_str(), text))
}

/// The rules that wait for the topic's records to grow old. In a queue, a future timestamp schedules a job.
fn rules_of(metadata: &Metadata, topic: &Topic) -> [Option<AgeRule>; 3] {
    let configs = metadata.topic_configs(topic);
    if configs.delivery_delay().is_some() {
        return [None; 3];
    }

    let has_lag = metadata.is_compacted(topic) && configs.min_compaction_lag_ms() > 0;
    [
        configs.retention_ms().filter(|_| configs.expires()).map(|_| AgeRule::Retention),
        configs.local_retention_ms().map(|_| AgeRule::LocalRetention),
        has_lag.then_some(AgeRule::CompactionLag),
    ]
}
