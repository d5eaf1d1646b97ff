//! Prepares a redrive, and refuses one that would do harm. It changes nothing.

use std::collections::BTreeMap;

use broker_client::IfAbsent;
use broker_client::admin::Detail;
use broker_client::groups::{GroupOffsets, GroupSummary};
use broker_core::protocol::ConfigResource;
use broker_core::record::HEADER_BYTES;
use broker_core::record::builder::MAX_BATCH_SIZE;
use broker_core::service::group::GroupType;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::ApiVersionsRequest;
use manager_metadata::configs::group_table::{SHARE_DELIVERY_ORDER, SHARE_KEY_CHECK};
use manager_metadata::configs::sqs::MOVE_TASKS;
use manager_metadata::configs::table::{
    CLEANUP_POLICY, JOB_ID_MAX_UNFINISHED, MAX_MESSAGE_BYTES, SHARE_DELIVERY_DELAY_MS,
};
use manager_metadata::{FeatureLevel, TopicId};

use super::mailbox::Mailbox;
use super::outbox::Outbox;
use super::steps::Redrive;
use super::tasks::Tasks;
use super::{LetterId, RedriveError, RedriveRequest, position_group};
use crate::queues::Queues;
use crate::values::value;

impl Queues {
    /// Prepares to send the dead letters that exist now, and were not sent before. It first waits until any other
    /// [`Redrive`] of the group and the topic that a clone of `self` has planned is dropped.
    ///
    /// # Errors
    /// See [`RedriveError`].
    pub async fn plan_redrive(&self, wanted: RedriveRequest<'_>) -> Result<Redrive, RedriveError> {
        let RedriveRequest { group, topic, target, force, .. } = wanted;
        let turn = self.redrives.lock_position(&position_group(group, topic)).await;
        let mailbox = self.mailbox(group, topic).await?;

        if mailbox.dead_letter_topic() == target {
            return Err(RedriveError::Circular { topic: target.to_owned() });
        }
        self.check_no_task(&mailbox).await?;
        if let Some(letter) = wanted.letter {
            check_exists(&mailbox, letter).await?;
        }

        let (outbox, delay_ms) = self.outbox_for(wanted).await?;
        if target == topic && !force {
            self.check_only_reader(group, topic).await?;
        }

        let mut redrive = Redrive::new(wanted, mailbox, outbox, delay_ms, turn);
        wanted.letter.map_or(Ok(()), |letter| redrive.choose(&[letter]))?;
        Ok(redrive)
    }

    /// A user who may not see the dead-letter queue's configs is not stopped.
    async fn check_no_task(&self, mailbox: &Mailbox) -> Result<(), RedriveError> {
        if !mailbox.is_queue {
            return Ok(());
        }

        let queue = mailbox.dead_letter_topic();
        let configs = match self.client.configs(ConfigResource::Topic, queue, Detail::Values).await {
            Err(error) if error.is_denied() => return Ok(()),
            configs => configs?,
        };

        let tasks = Tasks::parse(TopicId::new(mailbox.letters.id()), value(&configs, MOVE_TASKS.name));
        match tasks.active() {
            Some(_) => Err(RedriveError::TaskRunning { queue: queue.to_owned() }),
            None => Ok(()),
        }
    }

    /// Also returns how long the target delays its jobs, in milliseconds.
    pub(super) async fn outbox_for(&self, wanted: RedriveRequest<'_>) -> Result<(Outbox, u64), RedriveError> {
        let RedriveRequest { group, topic, target, .. } = wanted;

        let (mut outbox, delay_ms) = self.outbox(target).await?;
        outbox.follows_ids =
            group == topic && target == topic && (!outbox.reuses_ids || self.knows_reused_ids().await?);
        outbox.is_ordered = outbox.partitions() > 1 && self.may_be_ordered(wanted).await?;
        Ok((outbox, delay_ms))
    }

    /// Whether every replica can tell a replacement from another job that reuses an id.
    async fn knows_reused_ids(&self) -> Result<bool, RedriveError> {
        let level = self.client.call_any(&ApiVersionsRequest::default()).await?.finalized_features_epoch;
        Ok(level >= i64::from(FeatureLevel::SAFE_QUEUES.as_u16()))
    }

    /// Whether an ordered group reads the target. In doubt it is true, because only an order depends on the partition.
    async fn may_be_ordered(&self, wanted: RedriveRequest<'_>) -> Result<bool, RedriveError> {
        let RedriveRequest { group, topic, target, force, .. } = wanted;

        let reader = if target == topic { group } else { target };
        match self.client.group_configs(reader).await {
            // The senders have chosen the partitions themselves.
            Ok(configs) if target == topic && value(&configs, SHARE_KEY_CHECK.name) == "off" => {
                return Ok(false);
            }
            Ok(configs) if value(&configs, SHARE_DELIVERY_ORDER.name) == "key" => return Ok(true),
            Ok(_) if target == topic && !force => return Ok(false),
            Ok(_) => {}
            Err(error) if error.code() == Some(ResponseError::GroupAuthorizationFailed) => return Ok(true),
            Err(error) => return Err(error.into()),
        }

        let list = self.users_of(&[target]).await?;
        let may_order = |group: &GroupSummary| match &group.offsets {
            Some(GroupOffsets::Shared(partitions)) => partitions
                .iter()
                .any(|((read, _), progress)| read == target && progress.is_none_or(|it| it.is_ordered)),
            Some(GroupOffsets::Committed(_)) => false,
            None => group.group_type == GroupType::Share,
        };
        Ok(!list.gaps.is_empty() || list.groups.iter().any(may_order))
    }

    async fn outbox(&self, name: &str) -> Result<(Outbox, u64), RedriveError> {
        let topic = self.client.topic(name, IfAbsent::Fail).await?;
        let configs = self.client.configs(ConfigResource::Topic, name, Detail::Values).await?;
        if value(&configs, CLEANUP_POLICY.name).contains("compact") {
            return Err(RedriveError::Compacted { topic: name.to_owned() });
        }

        let max_bytes: usize = value(&configs, MAX_MESSAGE_BYTES.name).parse().unwrap_or(usize::MAX);
        let mut outbox = Outbox::new(topic, max_bytes.saturating_sub(HEADER_BYTES).min(MAX_BATCH_SIZE));
        outbox.reuses_ids =
            !value(&configs, JOB_ID_MAX_UNFINISHED.name).parse().is_ok_and(|most: u64| most > 0);
        Ok((outbox, value(&configs, SHARE_DELIVERY_DELAY_MS.name).parse().unwrap_or(0)))
    }

    async fn check_only_reader(&self, group: &str, topic: &str) -> Result<(), RedriveError> {
        let list = self.users_of(&[topic]).await?;
        let others = || list.groups.iter().filter(|other| other.name != group);

        let readers = others().filter(|other| other.offsets.as_ref().is_some_and(|it| it.reads(topic)));
        let groups: Vec<_> = readers.map(|reader| reader.name.clone()).collect();
        if !groups.is_empty() {
            return Err(RedriveError::OtherReaders { topic: topic.to_owned(), groups });
        }

        let is_known = list.gaps.is_empty() && others().all(|other| other.offsets.is_some());
        if is_known { Ok(()) } else { Err(RedriveError::UnknownReaders { topic: topic.to_owned() }) }
    }
}

/// Checks that a record is a letter of the mailbox.
pub(super) async fn check_exists(mailbox: &Mailbox, letter: LetterId) -> Result<(), RedriveError> {
    let LetterId { partition, offset } = letter;
    let is_stored =
        mailbox.slots.get(&partition).is_some_and(|it| (it.bounds.start..it.bounds.end).contains(&offset));

    if is_stored && !mailbox.read_letters(partition, vec![offset]).await?.letters.is_empty() {
        return Ok(());
    }
    Err(RedriveError::NoSuchLetter { topic: mailbox.dead_letter_topic().to_owned(), letter })
}

/// Checks that some letters of the mailbox await a redrive, and that the position can record them.
pub(super) fn check_awaits(mailbox: &Mailbox, letters: &[LetterId]) -> Result<(), RedriveError> {
    let topic = || mailbox.dead_letter_topic().to_owned();
    let mut cursors = BTreeMap::new();

    for &letter in letters {
        let LetterId { partition, offset } = letter;
        let slot = mailbox
            .slots
            .get(&partition)
            .ok_or_else(|| RedriveError::NoSuchLetter { topic: topic(), letter })?;
        if slot.cursor.pending(&(offset..offset + 1)).is_empty() {
            return Err(RedriveError::AlreadyRedriven { letter });
        }
        if slot.unfinished.is_running(offset) {
            return Err(RedriveError::LetterRunning { queue: topic(), letter });
        }
        cursors.entry(partition).or_insert_with(|| slot.cursor.clone()).finish(offset..offset + 1);
    }

    match cursors.into_iter().find(|(_, cursor)| !mailbox.is_queue && cursor.position().is_none()) {
        Some((partition, _)) => {
            Err(RedriveError::TooManyGaps { group: mailbox.position_group.clone(), partition })
        }
        None => Ok(()),
    }
}
