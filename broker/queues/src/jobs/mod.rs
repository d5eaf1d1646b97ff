//! The jobs of a share group in one topic.
//!
//! - `list`: searches the unfinished jobs. `pages` sorts them into pages, and `change` cancels and retries them.
//! - `sets`: the requests that change many jobs at once.
//! - `show`: looks up one job. `deduplication` finds the job that has a deduplication id.
//! - `keys`: the jobs that block a key. `held`: the failed jobs that hold a key. `discard`: drops failed jobs.

pub(crate) mod change;
pub(crate) mod deduplication;
pub(crate) mod discard;
mod held;
pub(crate) mod keys;
pub(crate) mod list;
pub(crate) mod pages;
mod sets;
pub(crate) mod show;

use broker_client::share_consumer::LockedJob;
use broker_client::topic::Topic;
use broker_client::{Error, IfAbsent};

use crate::queues::Queues;

/// The jobs of a share group in one topic. The group and the topic of a queue have the queue's name.
#[derive(Clone)]
pub struct Jobs {
    topic: Topic,
    group: String,
    queues: Queues,
}

impl Queues {
    /// The jobs of a share group in a topic.
    ///
    /// # Errors
    /// If the topic does not exist. The group is checked by each operation.
    pub async fn jobs(&self, group: &str, topic: &str) -> Result<Jobs, Error> {
        Ok(self.jobs_in(group, self.client.topic(topic, IfAbsent::Fail).await?))
    }

    pub(crate) fn jobs_in(&self, group: &str, topic: Topic) -> Jobs {
        Jobs { queues: self.with_client(topic.client()), group: group.to_owned(), topic }
    }
}

impl Jobs {
    /// The jobs of the group and the topic from which a worker has got `job`.
    pub fn around(job: &LockedJob) -> Self {
        let topic = job.topic();
        Queues::new(topic.client().clone()).jobs_in(job.group(), topic)
    }

    /// The topic that stores the jobs.
    pub fn topic(&self) -> &Topic {
        &self.topic
    }

    /// The queues of the same cluster.
    pub fn queues(&self) -> &Queues {
        &self.queues
    }

    /// The jobs of one partition.
    fn only(&self, partition: i32) -> Self {
        let mut jobs = self.clone();
        jobs.topic.select(&[partition]);
        jobs
    }
}
