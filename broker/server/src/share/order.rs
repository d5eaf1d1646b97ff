//! Keeps each key of an ordered queue in one partition.

use broker_core::service::{KeyRule, TopicError};
use manager_metadata::PartitionId;
use manager_metadata::configs::group_table::{
    SHARE_AUTO_OFFSET_RESET, SHARE_DELIVERY_ORDER, SHARE_KEY_CHECK,
};

use crate::backend::ClusterBackend;

impl ClusterBackend {
    /// See [`Partitions::key_rule`](broker_core::service::Partitions::key_rule).
    pub(crate) fn key_rule_of(&self, name: &str) -> Option<KeyRule> {
        let metadata = self.metadata();
        let settings =
            metadata.group_settings(name).filter(|it| it.get(&SHARE_DELIVERY_ORDER) == Some("key"))?;
        let partitions = metadata.topic(name)?.partitions.len() as u32;
        let check = settings.get(&SHARE_KEY_CHECK);

        (partitions > 1 && check != Some("off"))
            .then_some(KeyRule { partitions, refuses: check == Some("refuse") })
    }

    /// Refuses to grow a topic to this many partitions while an ordered group has unfinished jobs in it. A linked topic
    /// follows its source.
    pub(crate) async fn check_keys_may_move(&self, name: &str, wanted: u32) -> Result<(), TopicError> {
        let metadata = self.metadata();
        let Some(topic) = metadata.topic(name) else { return Ok(()) };
        let present = topic.partitions.len() as u32;
        if wanted <= present || metadata.topic_configs(topic).link_source().is_some() {
            return Ok(());
        }

        let partitions: Vec<_> = (0..present).map(|number| (topic.id, PartitionId::new(number))).collect();
        let groups = metadata.share_groups_of(topic.id).map(|group| group.name.clone());
        let ordered: Vec<_> = groups.filter(|group| metadata.group_configs(group).is_ordered).collect();

        for group in ordered {
            let reset = metadata.group_settings(&group).and_then(|it| it.get(&SHARE_AUTO_OFFSET_RESET));
            let skips_backlog = reset.is_none_or(|reset| reset == "latest");

            let progress = self.gather_progress(&group, &partitions).await;
            let unfinished = progress.into_iter().map(|progress| {
                // A group without a start offset has not counted the records that it will read.
                let known = progress.ok().filter(|it| it.start_offset.is_some() || skips_backlog);
                known.map(|it| it.lag.saturating_sub(it.archiving) + it.behind_transaction)
            });

            let jobs: Option<u64> = unfinished.sum();
            if jobs != Some(0) {
                return Err(TopicError::UnfinishedJobs { group, jobs });
            }
        }
        Ok(())
    }
}
