//! Writes the records that share groups have archived to their dead-letter topics (KIP-1191).
//!
//! A record stays *archiving* until its letter is committed, and every leader tries without end. So a letter may come twice, but is
//! never lost.

use std::sync::Arc;
use std::time::Duration;

use broker_core::service::{Partitions, TopicKey};
use broker_core::share::{Archiving, DeadLetters, ShareRuntime};
use manager_metadata::{Metadata, Topic};
use raft_core::GroupId;
use tokio::time::sleep;

use super::ClusterBackend;
use super::share_configs::{configs_in, confirm};
use crate::links::Way;
use crate::overdue::place;

/// The most letters in one batch.
const LETTERS_MAX: usize = 500;
/// The pause after a round in which no letter was written.
const PAUSE: Duration = Duration::from_millis(250);

impl ClusterBackend {
    /// Writes the letters of a partition as long as this runtime leads it.
    pub(super) async fn send_dead_letters(self: Arc<Self>, source: GroupId, runtime: Arc<ShareRuntime>) {
        let waiting = &self.registry.overdue.letters;
        let sending = async {
            loop {
                let mut has_sent = false;
                for mut archiving in runtime.archiving(LETTERS_MAX).await {
                    let number = archiving.of.group;
                    match Box::pin(self.send(source, &runtime, &mut archiving)).await {
                        Ok(has_letters) => {
                            runtime.with(|leader, _| leader.archived(&archiving, has_letters));
                            waiting.done(&(source, number));
                            has_sent = true;
                        }
                        Err(why) => waiting.failed((source, number), || {
                            let metadata = self.metadata();
                            let name = metadata.share_group_by_number(number).map_or("", |it| &it.name);
                            format!("group '{}': {why}", name.escape_debug())
                        }),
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
        let number = archiving.of.group;
        let confirmed = confirm(&self.courier, &[number], Way::Any).await.and_then(|mut all| all.pop());
        let (metadata, is_confirmed) = (self.metadata(), confirmed.is_some());
        let configs = confirmed.unwrap_or_else(|| configs_in(&metadata, number));
        let name = match configs.dead_letter_topic {
            Some(name) => name,
            None if is_confirmed => return Ok(false),
            None => return Err("the managers do not confirm that it has no dead-letter topic".to_owned()),
        };
        let group = metadata.share_group_by_number(number).ok_or("this broker has not heard of it")?;
        let (topic, partition) = metadata.partition_of(source).ok_or("the partition is deleted")?;
        let target = target(&metadata, &name)?;
        let originals = match configs.copies_dead_letters {
            true => {
                Some(DeadLetters::originals(runtime.partition(), &self.share_runtimes.turns, archiving).await)
            }
            false => None,
        };
        let letters = DeadLetters {
            group: &group.name,
            topic: topic.name.as_str(),
            partition: partition.as_u32(),
            max_bytes: self.batch_rules(TopicKey::Id(target.id)).max_bytes,
        };
        let batch = letters.encode(archiving, originals.transpose().map_err(|why| why.to_string())?);
        let to = &target.partitions[partition.as_u32() as usize % target.partitions.len()];
        let appended = self.append_anywhere(to.group, batch, Way::Any).await;
        appended.map_err(|why| format!("{}: {why}", place(&metadata, self.handle(), to.group)))?;
        Ok(true)
    }
}

fn target<'a>(metadata: &'a Metadata, name: &str) -> Result<&'a Topic, String> {
    let topic = metadata.topic(name).ok_or_else(|| format!("topic '{name}' does not exist"))?;
    if topic.kind.is_internal() || !metadata.topic_configs(topic).takes_dead_letters() {
        return Err(format!("topic '{name}' needs errors.deadletterqueue.group.enable=true"));
    }
    Ok(topic)
}
