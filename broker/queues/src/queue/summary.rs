//! Lists queues with their settings and their numbers of jobs. Many queues share each request.

use std::time::Duration;

use broker_client::Error;
use broker_client::admin::Detail;
use broker_client::groups::share::total;
use broker_client::groups::{GroupOffsets, GroupSummary};
use broker_client::retry::RetryPolicy;
use broker_core::protocol::ConfigResource;
use broker_core::service::group::GroupType;
use broker_core::service::share::ShareProgress;
use manager_metadata::configs::group_table::DEAD_LETTER_TOPIC;
use tokio::time::Instant;

use super::describe::QueueSettings;
use crate::error::QueueError;
use crate::queues::{LIST_WITHIN, Queues};
use crate::redrive::{LetterOwner, READ_WITHIN};
use crate::values::value;

const QUEUES_PER_REQUEST: usize = 100;
/// How long a dead-letter topic without a leader delays the counts of the other queues.
const LEADER_WITHIN: Duration = Duration::from_secs(5);

/// What the user may know about a queue.
pub struct QueueSummary {
    /// Its name.
    pub name: String,
    /// A worker's permissions suffice for the counts, but not for the settings.
    pub settings: Option<QueueSettings>,
    /// `None` if a leader has not answered.
    pub progress: Option<ShareProgress>,
    /// The dead letters that await a redrive.
    pub letters: Result<u64, Error>,
    /// The members of its group.
    pub workers: usize,
    /// Whether its dead-letter topic was deleted.
    pub lacks_dead_letter_topic: bool,
}

impl QueueSummary {
    fn new(name: String, progress: Option<ShareProgress>, workers: usize) -> Self {
        Self { name, settings: None, progress, letters: Ok(0), workers, lacks_dead_letter_topic: false }
    }
}

/// Whether a group is that of a queue, as far as its coordinator has described it.
pub(super) fn is_queue(group: &GroupSummary) -> bool {
    group.group_type == GroupType::Share && group.offsets.as_ref().is_none_or(|it| it.reads(&group.name))
}

impl Queues {
    /// All queues without [their settings](Self::add_settings), sorted by name. Also returns the names of those that
    /// the user may list, but not describe.
    ///
    /// # Errors
    /// Also if a coordinator does not list its groups, because a queue could be missing then.
    pub async fn list(&self) -> Result<(Vec<QueueSummary>, Vec<String>), QueueError> {
        let list = self.client.list_share_groups(|_| true, usize::MAX, Instant::now() + LIST_WITHIN).await?;
        if let Some(gap) = list.gaps.first() {
            return Err(QueueError::Unknown(format!("the list of queues is incomplete: {gap}")));
        }

        let mut queues = Vec::new();
        let mut denied = Vec::new();
        for GroupSummary { name, members, offsets, .. } in list.groups.into_iter().filter(is_queue) {
            if let (Some(workers), Some(GroupOffsets::Shared(partitions))) = (members, offsets) {
                let own = partitions.into_iter().filter(|((topic, _), _)| *topic == name);
                let progress = own.map(|(_, progress)| progress).collect::<Option<Vec<_>>>().map(total);
                queues.push(QueueSummary::new(name, progress, workers));
                continue;
            }

            if !self.has_visible_topic(&name).await? {
                continue;
            }
            match self.counted(&name).await {
                Err(QueueError::Absent(_)) => {}
                Err(QueueError::Client(error)) if error.is_denied() => denied.push(name),
                queue => queues.push(queue?),
            }
        }

        for some in queues.chunks_mut(QUEUES_PER_REQUEST) {
            self.add_letters(some).await?;
        }
        Ok((queues, denied))
    }

    async fn has_visible_topic(&self, name: &str) -> Result<bool, Error> {
        let found = self.client.metadata(Some(&[name])).await?;
        Ok(found.topics.iter().any(|topic| topic.error_code == 0))
    }

    /// One queue with its settings.
    ///
    /// # Errors
    /// [`QueueError::Absent`], or if the user may not describe the group or the topic.
    pub async fn summary(&self, name: &str) -> Result<QueueSummary, QueueError> {
        let mut queue = self.counted(name).await?;
        self.add_settings(&mut [&mut queue]).await?;
        self.add_letters(std::slice::from_mut(&mut queue)).await?;
        Ok(queue)
    }

    /// A summary without the settings and the dead letters.
    async fn counted(&self, name: &str) -> Result<QueueSummary, QueueError> {
        let workers = self.group(name).await?.members.len();
        let progress = self.counts(name).await?;
        Ok(QueueSummary::new(name.to_owned(), progress, workers))
    }

    /// Adds the settings, as far as the user may see them.
    ///
    /// # Errors
    /// If no broker responds.
    pub async fn add_settings(&self, queues: &mut [&mut QueueSummary]) -> Result<(), Error> {
        for some in queues.chunks_mut(QUEUES_PER_REQUEST) {
            let names: Vec<_> = some.iter().map(|queue| queue.name.as_str()).collect();
            self.client.find_topics(names.clone()).await?;
            let groups =
                self.client.describe_configs(ConfigResource::Group, &names, QueueSettings::OF_GROUP).await?;
            let topics =
                self.client.describe_configs(ConfigResource::Topic, &names, QueueSettings::OF_TOPIC).await?;

            for ((queue, group), topic) in some.iter_mut().zip(groups).zip(topics) {
                let partitions = self.client.partitions_of(&queue.name).len();
                let configs = group.ok().zip(topic.ok());
                queue.settings =
                    configs.map(|(group, topic)| QueueSettings::of(&queue.name, partitions, &group, &topic));
            }
        }
        Ok(())
    }

    async fn add_letters(&self, queues: &mut [QueueSummary]) -> Result<(), Error> {
        const WANTED: Detail = Detail::Only(&[DEAD_LETTER_TOPIC.name]);

        let names: Vec<_> = queues.iter().map(|queue| queue.name.clone()).collect();
        let names: Vec<_> = names.iter().map(String::as_str).collect();
        let groups = self.client.describe_configs(ConfigResource::Group, &names, WANTED).await?;

        let mut owners = Vec::new();
        let mut counted = Vec::new();
        for ((queue, name), group) in queues.iter_mut().zip(names).zip(&groups) {
            match group.as_ref().map(|group| value(group, DEAD_LETTER_TOPIC.name)) {
                Ok("") => {}
                Ok(dead_letter_topic) => {
                    owners.push(LetterOwner { group: name, topic: name, dead_letter_topic });
                    counted.push(queue);
                }
                Err(error) => queue.letters = Err(error.clone()),
            }
        }

        let counting = self.with_client(&self.client.with_retry(RetryPolicy::within(LEADER_WITHIN)));
        let deadline = Instant::now() + READ_WITHIN * owners.len() as u32;
        let counts = counting.count_awaiting(&owners, deadline).await;
        for ((queue, owner), found) in counted.into_iter().zip(&owners).zip(counts) {
            queue.lacks_dead_letter_topic =
                found.is_ok() && self.client.leaders(owner.dead_letter_topic).is_none();
            queue.letters = found.and_then(|found| found.checked());
        }
        Ok(())
    }
}
