//! The background work of a group coordinator: deletes expired offsets, and those of deleted topics.

use core::convert::Infallible;
use core::future::pending;
use std::collections::BTreeSet;
use std::time::Duration;

use broker_coordinators::coordinator::LogTime;
use broker_coordinators::group::RETENTION;
use broker_coordinators::group::{GroupReader, GroupRuntime};
use manager_metadata::{FeatureLevel, ManagerClient, TopicId};
use tokio::time::{Instant, MissedTickBehavior, interval_at};

/// The pause between two searches for old offsets, and before the first one. Kafka's default.
const CHECK_INTERVAL: Duration = Duration::from_secs(600);
/// The pause before the next search if there was more to clean up.
const NEXT_PART: Duration = Duration::from_secs(1);
/// The most groups, or topics, that one command cleans up. The next search finds the others.
const CLEANED_AT_ONCE: usize = 1_000;

/// Cleans up as long as it is polled.
pub(super) async fn run(runtime: GroupRuntime, reader: GroupReader, client: ManagerClient) -> Infallible {
    let mut metadata = client.view().clone();
    let mut checks = interval_at(Instant::now() + CHECK_INTERVAL, CHECK_INTERVAL);
    checks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        if client.view().current().level() >= FeatureLevel::KAFKA_PARITY
            && reader.read(|store| store.needs_clock(LogTime::now()))
        {
            let _ = runtime.with(|coordinator, _| coordinator.follow_clock());
        }
        let deleted = deleted_topics(&reader, &client).await;
        if !deleted.is_empty() {
            let _ = runtime.with(|coordinator, _| coordinator.forget_topics(deleted));
        }
        tokio::select! {
            news = metadata.changed() => if news.is_err() {
                // The node stops.
                pending::<()>().await;
            },
            _ = checks.tick() => {
                let now = LogTime::now();
                let old = reader.read(|store| store.expirable(now, RETENTION, CLEANED_AT_ONCE));
                if old.len() == CLEANED_AT_ONCE {
                    checks.reset_after(NEXT_PART);
                }
                let _ = runtime.with(|coordinator, _| coordinator.expire(old, RETENTION));
            }
        }
    }
}

/// The topics in the store that were deleted.
///
/// This node may not have heard of a new topic yet, so a topic counts as deleted only after a linearizable read of
/// the metadata that began after the topic was in the store.
async fn deleted_topics(reader: &GroupReader, client: &ManagerClient) -> Vec<TopicId> {
    let known = client.view().current();
    let missing: BTreeSet<TopicId> =
        reader.read(|store| store.topics().filter(|topic| known.topic_by_id(*topic).is_none()).collect());
    if missing.is_empty() {
        return Vec::new();
    }
    let Ok(current) = client.read_current().await else { return Vec::new() };
    let deleted = missing.into_iter().filter(|topic| current.topic_by_id(*topic).is_none());
    deleted.take(CLEANED_AT_ONCE).collect()
}
