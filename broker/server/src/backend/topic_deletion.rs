//! Deletes a topic only once the bucket has its last records.

use std::sync::Arc;
use std::time::Duration;

use broker_core::service::{TopicError, TopicInfo};
use manager_metadata::{Metadata, Topic, TopicRef};
use tokio::time::Instant;

use super::ClusterBackend;
use super::topic_errors::read_error;
use crate::backup::completion;

/// The least time for the uploads, even if the client does not wait that long. The longest time is less than a closure
/// lasts.
const UPLOAD_TIME_MIN: Duration = Duration::from_secs(5);
const UPLOAD_TIME_MAX: Duration = Duration::from_secs(20);

fn find<'a>(metadata: &'a Metadata, topic: &TopicRef) -> Option<&'a Arc<Topic>> {
    match topic {
        TopicRef::Name(name) => metadata.topic(name.as_str()),
        TopicRef::Id(id) => metadata.topic_by_id(*id),
    }
}

impl ClusterBackend {
    /// See [`Admin::delete_topic`](broker_core::service::Admin::delete_topic).
    pub(super) async fn back_up_and_delete(
        &self,
        topic: TopicRef,
        timeout: Duration,
    ) -> Result<Arc<TopicInfo>, TopicError> {
        let begun = Instant::now();
        self.check_no_queue(&topic, timeout).await?;

        let Some(backed_up) = self.find_backed_up(&topic, timeout).await? else {
            return self.topic_changes.delete(topic, timeout).await;
        };

        let deleting = async {
            self.upload_last_records(&backed_up, timeout).await?;
            let rest = timeout.saturating_sub(begun.elapsed()).max(timeout / 4);
            self.topic_changes.delete(TopicRef::Id(backed_up.id), rest).await
        };
        let deleted = deleting.await;
        if deleted.is_err() {
            completion::reopen(self, backed_up.id).await;
        }

        match (deleted, topic) {
            (Err(TopicError::AbsentId { .. }), TopicRef::Name(name)) => {
                Err(TopicError::Absent { name: name.to_string() })
            }
            (deleted, _) => deleted,
        }
    }

    /// See [`Admin::back_up_topic`](broker_core::service::Admin::back_up_topic).
    pub(super) async fn back_up(&self, topic: TopicRef, timeout: Duration) -> Result<(), TopicError> {
        let Some(backed_up) = self.find_backed_up(&topic, timeout).await? else { return Ok(()) };

        let uploaded = self.upload_last_records(&backed_up, timeout).await;
        completion::reopen(self, backed_up.id).await;
        uploaded
    }

    /// Refuses the topic of a queue, because a new queue of that name would inherit the pause, the settings and the
    /// failed jobs. The deletion of a queue deletes the group first, and so passes.
    async fn check_no_queue(&self, topic: &TopicRef, timeout: Duration) -> Result<(), TopicError> {
        if self.queue_of(topic).is_none() {
            return Ok(());
        }

        // Another broker may have just deleted the group.
        let current = self.client.with_timeout(timeout.max(UPLOAD_TIME_MIN)).read_current().await;
        current.map_err(|_| TopicError::NoManagers)?;
        self.queue_of(topic).map_or(Ok(()), |name| Err(TopicError::OfQueue { name }))
    }

    /// The queue whose jobs a topic stores. Kafka has no delivery delay, so no topic of a Kafka program counts. Nor
    /// does a copy that a link or a restore still writes.
    fn queue_of(&self, topic: &TopicRef) -> Option<String> {
        let metadata = self.metadata();
        let topic = match topic {
            TopicRef::Name(name) => metadata.topic(name.as_str()),
            TopicRef::Id(id) => metadata.topic_by_id(*id),
        }?;

        let configs = metadata.topic_configs(topic);
        let is_for_jobs = configs.delivery_delay().is_some() && configs.link_source().is_none();
        let group = metadata.share_group(topic.name.as_str())?;
        (is_for_jobs && group.reads(topic.id)).then(|| group.name.clone())
    }

    /// `None` if the topic does not exist, or has no backup.
    async fn find_backed_up(
        &self,
        topic: &TopicRef,
        timeout: Duration,
    ) -> Result<Option<Arc<Topic>>, TopicError> {
        if !self.registry.backups.has_bucket() {
            return Ok(None);
        }

        // Another broker may have just created the topic, or turned its backup on or off.
        let current = self.client.with_timeout(timeout.max(UPLOAD_TIME_MIN)).read_current().await;
        let metadata = current.map_err(|why| read_error(&why))?;
        Ok(find(&metadata, topic).filter(|topic| metadata.is_backed_up(topic)).cloned())
    }

    async fn upload_last_records(&self, topic: &Topic, timeout: Duration) -> Result<(), TopicError> {
        let deadline = Instant::now() + (timeout * 3 / 4).clamp(UPLOAD_TIME_MIN, UPLOAD_TIME_MAX);

        // Boxed, so that this rare path does not enlarge the future of every deletion.
        let uploaded = Box::pin(completion::before_deletion(self, topic.id, deadline)).await;
        uploaded.map_err(|why| TopicError::NotBackedUp { name: topic.name.to_string(), why })
    }
}
