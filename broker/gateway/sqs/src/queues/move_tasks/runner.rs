//! Runs the tasks in the metadata. A task runs on the broker that leads the first partition of its dead-letter queue.

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use broker_client::retry::RetryPolicy;
use broker_core::service::{ConfigTarget, Intent, TopicError};
use broker_gateway::Gateway;
use broker_gateway_admin::CHANGE_WITHIN;
use broker_queues::QueueError;
use broker_queues::redrive::tasks::{Status, Task, Tasks};
use broker_queues::redrive::{Extent, Move, Step};
use futures_util::StreamExt;
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use manager_metadata::configs::Author;
use manager_metadata::{Metadata, MetadataView, TopicName};
use parking_lot::Mutex;
use tokio::time::{Instant, sleep, sleep_until};
use uuid::Uuid;

use crate::error::Code;

/// How often a broker checks whether it has become the leader, and how long it then lets the last leader end its step.
const TAKEOVER: Duration = Duration::from_secs(1);
/// A task fails if its requests have failed for this long.
const STALL_LIMIT: Duration = Duration::from_secs(5 * 60);
/// The pause after a failed request.
const BACKOFF: Duration = Duration::from_millis(250);
/// The messages of a step without a rate, and the steps in a second with a rate.
const STEP_MESSAGES: u32 = 1_000;
const STEPS_PER_SECOND: u32 = 5;
/// The FailureReason of SQS for a message that has no source.
const NO_SOURCE: &str = "CouldNotDetermineMessageSource";

/// Runs this broker's message move tasks until the node stops.
pub fn run_move_tasks(gateway: Arc<Gateway>, view: MetadataView) -> BoxFuture<'static, ()> {
    Box::pin(async move {
        let mut changes = view.clone();
        let mut runners = FuturesUnordered::new();
        let mut known = HashSet::new();
        let mut searched = None::<Arc<Metadata>>;

        loop {
            let metadata = view.current();
            let changed = searched.and_then(|searched| metadata.topics_changed_since(&searched));
            let topics: Vec<_> = match changed {
                Some(ids) => ids.into_iter().filter_map(|id| metadata.topic_by_id(id)).collect(),
                None => metadata.topics().collect(),
            };

            for topic in topics {
                if let Some(task) = Tasks::of(topic.id, metadata.topic_configs(topic)).active()
                    && known.insert(task.id)
                {
                    let queue = topic.name.clone();
                    let runner =
                        Runner { gateway: gateway.clone(), view: view.clone(), queue, task: task.clone() };
                    runners.push(runner.run());
                }
            }
            searched = Some(metadata);

            tokio::select! {
                Some(id) = runners.next() => { known.remove(&id); }
                changed = changes.changed() => if changed.is_err() { return },
            }
        }
    })
}

/// Each broker has one for each active task.
struct Runner {
    gateway: Arc<Gateway>,
    view: MetadataView,
    queue: TopicName,
    task: Task,
}

impl Runner {
    /// Returns the task's id once the task has ended, or its queue is deleted.
    async fn run(self) -> Uuid {
        let mut view = self.view.clone();
        tokio::select! {
            _ = view.wait_for(|metadata| self.status_in(metadata).is_none()) => {}
            () = self.serve() => {}
        }
        self.task.id
    }

    /// Works on the task whenever this broker leads. Never returns.
    async fn serve(&self) {
        loop {
            if self.leads()
                && let Some(ended) = self.work().await
            {
                while let Err(error) = self.store(&ended).await {
                    tracing::warn!(queue = %self.queue, %error, "cannot record the end of a message move task");
                    sleep(TAKEOVER).await;
                }
            }

            while !self.leads() {
                sleep(TAKEOVER).await;
            }
            sleep(TAKEOVER).await;
        }
    }

    /// Moves messages, and returns the task as it has ended. `None` if this broker no longer leads.
    async fn work(&self) -> Option<Task> {
        let mut moving = None;
        let mut progress_at = Instant::now();

        let (status, failure) = loop {
            let outcome = self.step(&mut moving).await;
            if !self.leads() {
                return None;
            }

            match outcome {
                Ok(None) => progress_at = Instant::now(),
                Ok(Some(status)) => break (status, None),
                Err(error @ (QueueError::Client(_) | QueueError::Unknown(_)))
                    if progress_at.elapsed() < STALL_LIMIT =>
                {
                    tracing::debug!(queue = %self.queue, %error, "repeat a step of a message move task");
                    sleep(BACKOFF).await;
                }
                Err(error) => break (Status::Failed, Some(format!("{:.250}", error.to_string()))),
            }
        };

        let moved = moving.as_ref().map_or(0, Move::moved);
        let extent = Extent { ends: Vec::new(), jobs: self.task.extent.jobs };
        Some(Task { status, failure, moved, extent, ..self.task.clone() })
    }

    /// Moves the next messages, and waits as long as the rate demands. Returns the status if the task has ended.
    async fn step(&self, moving: &mut Option<Move>) -> Result<Option<Status>, QueueError> {
        let begun = Instant::now();
        let moving = match moving {
            Some(moving) => moving,
            None => moving.insert(self.resume().await?),
        };

        let most = self.task.rate.map_or(STEP_MESSAGES, |rate| rate.div_ceil(STEPS_PER_SECOND));
        let Some(step) = moving.next_step(most as usize).await? else { return Ok(Some(Status::Completed)) };

        // The read may have taken long.
        if self.status_in(&self.view.current()) != Some(Status::Running) {
            return Ok(Some(Status::Cancelled));
        }
        if !self.leads() {
            return Ok(None);
        }

        let before = moving.moved();
        self.take(moving, step).await?;
        if let Some(rate) = self.task.rate {
            sleep_until(begun + Duration::from_secs(moving.moved() - before) / rate.max(1)).await;
        }
        Ok(None)
    }

    /// Gives up once a target is deleted, because its producer would wait for a new topic of that name.
    async fn take(&self, moving: &mut Move, step: Step) -> Result<(), QueueError> {
        let mut view = self.view.clone();
        let metadata = view.current();
        let targets = Mutex::new(HashSet::new());

        let target_of = |source: Option<&str>| -> Result<String, String> {
            let target = self.target_of(&metadata, source)?;
            targets.lock().insert(target.clone());
            Ok(target)
        };
        let lacks_target =
            |now: &Metadata| targets.lock().iter().any(|name: &String| now.topic(name).is_none());

        tokio::select! {
            biased;
            taken = moving.take(step, target_of) => taken,
            Ok(_) = view.wait_for(lacks_target) => Err(QueueError::Conflict(no_queue())),
        }
    }

    async fn resume(&self) -> Result<Move, QueueError> {
        // Only the same producer can repeat a send without repeating its messages, so it must outlast an election.
        let client =
            self.gateway.client.with_retry(RetryPolicy::within(STALL_LIMIT).with_max_backoff(BACKOFF));
        let name = self.queue.as_str();

        let jobs = self.gateway.queues.with_client(&client).jobs(name, name).await?;
        jobs.resume_move(&self.task.extent).await
    }

    /// The queue that gets a message which has failed in `source`, or the task's FailureReason.
    fn target_of(&self, metadata: &Metadata, source: Option<&str>) -> Result<String, String> {
        let destination = self.task.destination.as_deref();
        let target = destination.or(source).ok_or(NO_SOURCE)?;

        let group = metadata.share_group(target);
        if !metadata.topic(target).zip(group).is_some_and(|(topic, group)| group.reads(topic.id)) {
            return Err(no_queue());
        }

        // The start has checked the ACLs only for the real sources, and a message can name any queue.
        let is_source = || {
            target != self.queue.as_str()
                && metadata.group_configs(target).dead_letter_topic.as_ref() == Some(&self.queue)
        };
        if destination.is_some() || is_source() { Ok(target.to_owned()) } else { Err(NO_SOURCE.to_owned()) }
    }

    /// Replaces the items of the task, unless the task has ended already.
    async fn store(&self, ended: &Task) -> Result<(), TopicError> {
        let tasks = self.tasks_in(&self.view.current());
        let Some(tasks) = tasks.filter(|tasks| tasks.get(ended.id).is_some_and(Task::is_active)) else {
            return Ok(());
        };
        let changes = vec![tasks.removal_of(ended.id), ended.addition()];

        let target = ConfigTarget::Topic(self.queue.clone());
        self.gateway.backend.alter_configs(target, changes, Author::Node, Intent::Do, CHANGE_WITHIN).await
    }

    fn leads(&self) -> bool {
        let topic = self.gateway.backend.topic_by_id(self.task.topic);
        let leader = topic.and_then(|topic| topic.partitions.first()?.leader);

        leader.is_some_and(|(broker, _)| broker == self.gateway.id)
            && self.gateway.is_ready()
            && !self.gateway.stopping.is_cancelled()
    }

    fn tasks_in(&self, metadata: &Metadata) -> Option<Tasks> {
        metadata.topic_by_id(self.task.topic).map(|topic| Tasks::of(topic.id, metadata.topic_configs(topic)))
    }

    /// `None` unless the task is active.
    fn status_in(&self, metadata: &Metadata) -> Option<Status> {
        let tasks = self.tasks_in(metadata)?;
        tasks.active().filter(|task| task.id == self.task.id).map(|task| task.status)
    }
}

/// The FailureReason of SQS for a target that was deleted.
fn no_queue() -> String {
    Code::QueueDoesNotExist.query_code().to_owned()
}
