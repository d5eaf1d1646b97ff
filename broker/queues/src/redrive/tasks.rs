//! The move tasks of a dead-letter queue, as the items of its topic's list config. No I/O.
//!
//! Only the start, the cancellation and the end of a task change the config. A change adds and removes only the items
//! that it names, so concurrent changes keep each other's items. Of several items of one task, the one with the most
//! advanced status counts.

use manager_metadata::configs::{ConfigChange, ConfigOperation, sqs};
use manager_metadata::{TopicId, TopicSettings};
use percent_encoding::{AsciiSet, CONTROLS, percent_decode_str, utf8_percent_encode};
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::moving::Extent;

/// How many tasks of a queue are kept, as in SQS.
pub const TASKS_MAX: usize = 10;
/// The characters that have a meaning in the config.
const RESERVED: &AsciiSet = &CONTROLS.add(b'%').add(b',');

/// In the order in which a status outranks another.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "UPPERCASE")]
#[allow(missing_docs, reason = "the statuses are those of SQS")]
pub enum Status {
    Running,
    Cancelling,
    Cancelled,
    Failed,
    Completed,
}

/// A move that a broker runs. It is stored, so never rename a field.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[allow(missing_docs, reason = "the other fields are named for what they are")]
pub struct Task {
    pub id: Uuid,
    /// The topic of the dead-letter queue. The task means nothing in the configs of any other topic.
    pub topic: TopicId,
    pub status: Status,
    pub started_ms: i64,
    /// `None` returns each message to its source.
    pub destination: Option<String>,
    /// Messages per second.
    pub rate: Option<u32>,
    /// A task that has ended keeps only the number of messages.
    pub extent: Extent,
    /// 0 until the task has ended.
    pub moved: u64,
    pub failure: Option<String>,
}

impl Task {
    /// Whether it may still move jobs.
    pub fn is_active(&self) -> bool {
        self.status <= Status::Cancelling
    }

    /// The change that adds the task, or its new status.
    pub fn addition(&self) -> ConfigChange {
        let json = serde_json::to_string(self).unwrap_or_default();
        change(ConfigOperation::Append(utf8_percent_encode(&json, RESERVED).to_string()))
    }
}

/// The items of the config, each with its task. An item that is no task of this topic has none.
#[derive(Debug)]
pub struct Tasks(Vec<(String, Option<Task>)>);

impl Tasks {
    /// The tasks in a topic's settings.
    pub fn of(topic: TopicId, settings: &TopicSettings) -> Self {
        Self::parse(topic, settings.own(&sqs::MOVE_TASKS).unwrap_or_default())
    }

    pub(super) fn parse(topic: TopicId, list: &str) -> Self {
        let parse = |item: &str| {
            let task = serde_json::from_str::<Task>(&percent_decode_str(item).decode_utf8_lossy());
            (item.to_owned(), task.ok().filter(|task| task.topic == topic))
        };
        Self(list.split_terminator(',').map(parse).collect())
    }

    /// Oldest first.
    pub fn all(&self) -> Vec<&Task> {
        let mut all: Vec<&Task> = Vec::new();
        for task in self.0.iter().filter_map(|(_, task)| task.as_ref()) {
            match all.iter().position(|known| known.id == task.id) {
                Some(position) if task.status > all[position].status => all[position] = task,
                Some(_) => {}
                None => all.push(task),
            }
        }
        all
    }

    /// The task with this id.
    pub fn get(&self, id: Uuid) -> Option<&Task> {
        self.all().into_iter().find(|task| task.id == id)
    }

    /// The task that may run. Of two that were started at the same time, that is the first in the metadata log.
    pub fn active(&self) -> Option<&Task> {
        self.all().into_iter().find(|task| task.is_active())
    }

    /// The changes that add a task, and forget the oldest tasks.
    pub fn starting(&self, new: &Task) -> Vec<ConfigChange> {
        let kept: Vec<_> = self.all().into_iter().rev().take(TASKS_MAX - 1).map(|task| task.id).collect();
        vec![self.removal(|id| id.is_none_or(|id| !kept.contains(&id))), new.addition()]
    }

    /// The change that removes all items of a task.
    pub fn removal_of(&self, id: Uuid) -> ConfigChange {
        self.removal(|other| other == Some(id))
    }

    fn removal(&self, is_removed: impl Fn(Option<Uuid>) -> bool) -> ConfigChange {
        let removed = self.0.iter().filter(|(_, task)| is_removed(task.as_ref().map(|task| task.id)));
        let items: Vec<_> = removed.map(|(item, _)| item.as_str()).collect();
        change(ConfigOperation::Subtract(items.join(",")))
    }
}

fn change(operation: ConfigOperation) -> ConfigChange {
    ConfigChange { name: sqs::MOVE_TASKS.name.to_owned(), operation }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn topic(number: u128) -> TopicId {
        TopicId::new(Uuid::from_u128(number))
    }

    fn task(number: u128, status: Status) -> Task {
        Task {
            id: Uuid::from_u128(number),
            topic: topic(1),
            status,
            started_ms: 5,
            destination: None,
            rate: Some(2),
            extent: Extent { ends: vec![7, 0], jobs: 3 },
            moved: 0,
            failure: Some("100%, größer".to_owned()),
        }
    }

    fn after(tasks: &[Task]) -> TopicSettings {
        TopicSettings::default().altered(&tasks.iter().map(Task::addition).collect::<Vec<_>>()).unwrap()
    }

    #[test]
    fn the_first_of_two_starts_runs_and_a_late_cancellation_revives_no_task() {
        let both = [task(1, Status::Running), task(2, Status::Running), task(1, Status::Cancelling)];
        assert_eq!(Tasks::of(topic(1), &after(&both)).active(), Some(&both[2]));
        assert_eq!(Tasks::of(topic(2), &after(&both)).active(), None, "a copy of the topic runs no task");

        let late = [task(1, Status::Completed), task(1, Status::Cancelling)];
        assert_eq!(Tasks::of(topic(1), &after(&late)).all(), [&late[0]]);
    }

    #[test]
    fn a_start_keeps_the_last_ten_tasks() {
        let mut settings = after(&[Task { topic: topic(2), ..task(99, Status::Running) }]);
        for number in 1..=12 {
            let changes = Tasks::of(topic(1), &settings).starting(&task(number, Status::Completed));
            settings = settings.altered(&changes).unwrap();
        }

        let kept = Tasks::of(topic(1), &settings).0.into_iter().map(|(_, task)| task.unwrap().id.as_u128());
        assert_eq!(kept.collect::<Vec<_>>(), Vec::from_iter(3..=12));
    }

    #[test]
    fn a_stored_task_keeps_its_meaning() {
        let json = r#"{"id":"00000000-0000-0000-0000-000000000002","topic":"00000000-0000-0000-0000-000000000001",
            "status":"RUNNING","started_ms":5,"destination":null,"rate":2,"extent":{"ends":[7,0],"jobs":3},"moved":0,
            "failure":"100%, größer"}"#;
        assert_eq!(serde_json::from_str::<Task>(json).unwrap(), task(2, Status::Running));
    }
}
