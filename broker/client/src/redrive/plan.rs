//! Finds the topics and the positions of a redrive, and refuses one that would do harm. It changes nothing.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use broker_core::protocol::ConfigResource;
use broker_core::record::builder::MAX_BATCH_SIZE;
use broker_core::record::{HEADER_BYTES, Isolation};
use broker_core::service::share::REDRIVE_INFIX;
use manager_metadata::configs::ConfigDef;
use manager_metadata::configs::group_table::DEAD_LETTER_TOPIC;
use manager_metadata::configs::table::{CLEANUP_POLICY, MAX_MESSAGE_BYTES};
use tokio::time::Instant;

use super::steps::{Outbox, Redrive};
use super::{RedriveError, RedriveRequest};
use crate::admin::{ConfigEntry, Detail};
use crate::client::Client;
use crate::cluster::IfAbsent;
use crate::offsets::{by_number, partitions};
use crate::topic::Topic;

/// How long the coordinators may take to list their groups.
const LIST_WITHIN: Duration = Duration::from_secs(10);

fn value<'a>(configs: &'a [ConfigEntry], wanted: &ConfigDef) -> &'a str {
    configs
        .iter()
        .find(|it| it.name.as_str() == wanted.name)
        .and_then(|it| it.value.as_deref())
        .unwrap_or_default()
}

impl Client {
    /// Prepares to send the dead letters that exist now, and were not sent before.
    ///
    /// # Errors
    /// See [`RedriveError`].
    pub async fn plan_redrive(&self, wanted: RedriveRequest<'_>) -> Result<Redrive, RedriveError> {
        let RedriveRequest { group, topic, target, force } = wanted;
        let configs = self.group_configs(group).await?;
        let letters = match value(&configs, &DEAD_LETTER_TOPIC) {
            "" => return Err(RedriveError::NoDeadLetters { group: group.to_owned() }),
            name if name == target => return Err(RedriveError::Circular { topic: name.to_owned() }),
            name => self.topic(name, IfAbsent::Fail).await?,
        };
        let (jobs, outbox) = (self.topic(topic, IfAbsent::Fail).await?, self.outbox(target).await?);
        if target == topic && !force {
            self.check_only_reader(group, topic).await?;
        }
        let position_group = wanted.position_group();
        let unread = self.unread(&letters, &position_group).await?;
        Ok(Redrive::new(group.to_owned(), position_group, [letters, jobs], unread, outbox))
    }

    async fn outbox(&self, name: &str) -> Result<Outbox, RedriveError> {
        let (topic, configs) = (
            self.topic(name, IfAbsent::Fail).await?,
            self.configs(ConfigResource::Topic, name, Detail::Values).await?,
        );
        if value(&configs, &CLEANUP_POLICY).contains("compact") {
            return Err(RedriveError::Compacted { topic: name.to_owned() });
        }
        let max_bytes: usize = value(&configs, &MAX_MESSAGE_BYTES).parse().unwrap_or(usize::MAX);
        Ok(Outbox::new(topic, max_bytes.saturating_sub(HEADER_BYTES).min(MAX_BATCH_SIZE)))
    }

    async fn check_only_reader(&self, group: &str, topic: &str) -> Result<(), RedriveError> {
        let is_other = |name: &str| name != group && !name.contains(REDRIVE_INFIX);
        let list = self.list_groups(is_other, usize::MAX, Instant::now() + LIST_WITHIN).await?;
        let (mut is_known, topic) = (list.gaps.is_empty(), topic.to_owned());
        for other in list.groups {
            match other.offsets {
                Some(offsets) if offsets.reads(&topic) => return Err(RedriveError::OtherReaders { topic }),
                offsets => is_known &= offsets.is_some(),
            }
        }
        if is_known { Ok(()) } else { Err(RedriveError::UnknownReaders { topic }) }
    }

    /// The offsets of each partition that the group has not committed.
    async fn unread(&self, letters: &Topic, group: &str) -> Result<BTreeMap<i32, Range<i64>>, RedriveError> {
        let committed = self.committed(group).await?.remove(letters.name()).unwrap_or_default();
        let all = partitions(letters.name(), letters.partitions());
        let mut unread = BTreeMap::new();
        for (number, bounds) in by_number(self.bounds(&all, Isolation::ReadCommitted).await.complete()?) {
            let position =
                committed.get(&number).filter(|offset| (bounds.start..=bounds.end).contains(offset));
            unread.insert(number, *position.unwrap_or(&bounds.start)..bounds.end);
        }
        Ok(unread)
    }
}
