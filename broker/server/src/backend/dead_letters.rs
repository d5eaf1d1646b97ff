//! Writes the records that share groups have archived to their dead-letter topics (KIP-1191).
//!
//! A record stays *archiving* until its letter is committed, and every leader tries without end. So a letter may come twice, but is
//! never lost.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

use broker_core::service::{Partitions, TopicKey};
use broker_core::share::{Archiving, DeadLetters, ShareRuntime};
use manager_metadata::{Metadata, Topic, TopicName};
use raft_core::GroupId;
use tokio::time::{Instant, sleep};

use super::ClusterBackend;

/// The most letters in one batch.
const LETTERS_MAX: usize = 500;
/// The pause after a round in which no letter was written.
const PAUSE: Duration = Duration::from_millis(250);
/// How often the log says that the letters of a group cannot be written.
const WARN_EVERY: Duration = Duration::from_secs(60);

impl ClusterBackend {
    /// Writes the letters of a partition as long as this runtime leads it.
    pub(super) async fn send_dead_letters(self: Arc<Self>, source: GroupId, runtime: Arc<ShareRuntime>) {
        let mut warned = HashMap::<u64, Instant>::new();
        let sending = async {
            loop {
                let mut has_sent = false;
                for mut archiving in runtime.archiving(LETTERS_MAX).await {
                    let number = archiving.of.group;
                    match Box::pin(self.send(source, &runtime, &mut archiving)).await {
                        Ok(has_letters) => {
                            runtime.with(|leader, _| leader.archived(&archiving, has_letters));
                            has_sent = true;
                        }
                        Err(why) => {
                            warned.retain(|_, at| at.elapsed() < WARN_EVERY);
                            warned.entry(number).or_insert_with(|| {
                                let metadata = self.metadata();
                                let name = metadata.share_group_by_number(number).map(|group| &group.name);
                                tracing::warn!(group = %source, share_group = ?name, why, "dead letters: not written yet");
                                Instant::now()
                            });
                        }
                    }
                }
                if !has_sent {
                    sleep(PAUSE).await;
                }
            }
        };
        tokio::select! {
            () = sending => {}
            () = runtime.ended() => {}
        }
    }

    /// Writes the letters of the first records, and drops the others from `archiving`. `Ok(false)` if the group wants none any more.
    async fn send(
        &self,
        source: GroupId,
        runtime: &ShareRuntime,
        archiving: &mut Archiving,
    ) -> Result<bool, String> {
        let mut metadata = self.metadata();
        let number = archiving.of.group;
        let wanted = |metadata: &Metadata| {
            let group = metadata.share_group_by_number(number)?;
            let configs = metadata.group_configs(&group.name);
            Some((group.clone(), configs.dead_letter_topic?, configs.copies_dead_letters))
        };
        if wanted(&metadata).is_none() {
            // The previous leader may have known a newer config.
            metadata = self.client.read_current().await.map_err(|why| why.to_string())?;
        }
        let Some((group, name, copies)) = wanted(&metadata) else { return Ok(false) };
        let (topic, partition) = metadata.partition_of(source).ok_or("the partition is deleted")?;
        let target = target(&metadata, &name)?;
        let originals = match copies {
            true => DeadLetters::originals(runtime.partition(), &self.share_runtimes.turns, archiving).await,
            false => Ok(BTreeMap::new()),
        };
        let letters = DeadLetters {
            group: &group.name,
            topic: topic.name.as_str(),
            partition: partition.as_u32(),
            max_bytes: self.batch_rules(TopicKey::Id(target.id)).max_bytes,
        };
        let batch = letters.encode(archiving, originals.map_err(|why| why.to_string())?);
        let to = &target.partitions[partition.as_u32() as usize % target.partitions.len()];
        self.append_anywhere(to, batch).await.map_err(|why| format!("topic '{name}': {why}"))?;
        Ok(true)
    }
}

fn target<'a>(metadata: &'a Metadata, name: &TopicName) -> Result<&'a Topic, String> {
    let topic = metadata.topic(name.as_str()).ok_or_else(|| format!("topic '{name}' does not exist"))?;
    if topic.kind.is_internal() || !metadata.topic_configs(topic).takes_dead_letters() {
        return Err(format!("topic '{name}' needs errors.deadletterqueue.group.enable=true"));
    }
    Ok(topic)
}
