//! The last changes of configs and of access that this node has applied, for the managers' events.
//!
//! The history is no part of the replicated state. A node that installs a snapshot lacks the changes before that snapshot.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fmt;
use std::sync::Arc;

use parking_lot::Mutex;
use raft_core::LogIndex;

use crate::access_history;
use crate::finding::{self, Finding};
use crate::state::configs::cluster::{self, bucket};
use crate::state::configs::{Author, ConfigEdit, ConfigResource, ConfigValues, Origin, table};
use crate::state::{BrokerId, Command, Metadata};

const MAX_RECORDS: usize = 256;
/// How many configs one record lists. It counts the others.
const MAX_LISTED: usize = 12;
/// If a group starts or ends with more configs than this, as every queue does, the record only counts them.
const FEW_CONFIGS: usize = 3;
const MAX_VALUE_CHARS: usize = 100;

/// One command that has changed configs. It is displayed as a sentence without a full stop.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConfigRecord {
    /// Whose configs have changed.
    pub subject: Subject,
    author: Option<Author>,
    /// For example `retention.ms=5 (was 7)`.
    changes: String,
}

/// Whose configs have changed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Subject {
    /// The topic with this name.
    Topic(String),
    /// The group with this name.
    Group(String),
    /// The cluster, or the throttles of a broker.
    Cluster,
    /// The config file of this broker.
    File(BrokerId),
}

impl fmt::Display for ConfigRecord {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let changes = &self.changes;
        let subject = match &self.subject {
            Subject::Topic(name) => format!("the configs of topic {name}"),
            Subject::Group(name) => format!("the configs of group '{}'", name.escape_debug()),
            Subject::Cluster => "the cluster configs".to_owned(),
            Subject::File(broker) => format!("the config file of broker {broker}"),
        };
        match (&self.author, &self.subject) {
            (Some(author), Subject::File(_)) => write!(f, "{author} confirmed {subject}: {changes}"),
            (Some(author), _) => write!(f, "{author} changed {subject}: {changes}"),
            (None, _) => write!(f, "{subject} changed: {changes}"),
        }
    }
}

#[derive(Debug, Default)]
pub(crate) struct ConfigHistory {
    configs: Recent<ConfigRecord>,
    access: Recent<Finding>,
}

/// The last records, each with the entry of its command.
type Recent<T> = Mutex<VecDeque<(LogIndex, T)>>;

impl ConfigHistory {
    /// Adds records if the command, which has led from `before` to `after`, has changed configs or access.
    pub(crate) fn note(&self, command: &Command, before: &Metadata, after: &Metadata) {
        add(&self.configs, after, ConfigRecord::of(command, before, after));

        if let Command::ChangeAccess(change) = command
            && !Arc::ptr_eq(before.access(), after.access())
        {
            add(&self.access, after, access_history::describe(change, before.access(), after.access()));
        }
    }

    pub(crate) fn between(&self, before: &Metadata, after: &Metadata) -> Vec<ConfigRecord> {
        between(&self.configs, before, after)
    }

    pub(crate) fn access_between(&self, before: &Metadata, after: &Metadata) -> Vec<Finding> {
        between(&self.access, before, after)
    }
}

fn add<T>(recent: &Recent<T>, after: &Metadata, records: impl IntoIterator<Item = T>) {
    let mut recent = recent.lock();
    recent.extend(records.into_iter().map(|record| (after.changed_at(), record)));

    let surplus = recent.len().saturating_sub(MAX_RECORDS);
    recent.drain(..surplus);
}

fn between<T: Clone>(recent: &Recent<T>, before: &Metadata, after: &Metadata) -> Vec<T> {
    let recent = recent.lock();
    let found = recent.iter().filter(|(at, _)| before.changed_at() < *at && *at <= after.changed_at());
    found.map(|(_, record)| record.clone()).collect()
}

impl ConfigRecord {
    /// The sentence, for those who may see these configs.
    pub fn finding(&self) -> Finding {
        let subject = match &self.subject {
            Subject::Topic(name) => finding::Subject::TopicConfigs(name.clone()),
            Subject::Group(name) => finding::Subject::GroupConfigs(name.clone()),
            Subject::Cluster | Subject::File(_) => finding::Subject::ClusterConfigs,
        };
        Finding::of(subject, self.to_string())
    }

    fn of(command: &Command, before: &Metadata, after: &Metadata) -> Option<Self> {
        let edit = command.config_edit()?;
        let subject = match &edit {
            ConfigEdit::Resource(ConfigResource::Topic(id), _) => {
                Subject::Topic(after.topic_by_id(*id)?.name.to_string())
            }
            ConfigEdit::Resource(ConfigResource::Broker(_), _) => Subject::Cluster,
            ConfigEdit::Group(name, _) => Subject::Group(name.clone()),
            ConfigEdit::File(broker, _) => Subject::File(*broker),
        };
        let author = match command {
            Command::Authored { author, .. } => Some(author.clone()),
            _ => None,
        };

        let old = values(&edit, before);
        let new = values(&edit, after);
        let changes = match subject {
            Subject::Group(_) if old.is_empty() && new.len() > FEW_CONFIGS => {
                format!("{} initial values", new.len())
            }
            Subject::Group(_) if new.is_empty() && old.len() > FEW_CONFIGS => {
                format!("all {} values reset", old.len())
            }
            _ => differences(&old, &new),
        };
        (!changes.is_empty()).then_some(Self { subject, author, changes })
    }
}

/// The values that are set for the subject of an edit, without those that Flotilla maintains by itself.
fn values(edit: &ConfigEdit, metadata: &Metadata) -> ConfigValues {
    let owned = |(name, value): (&str, &str)| (name.to_owned(), value.to_owned());
    let mut values: ConfigValues = match edit {
        ConfigEdit::Resource(ConfigResource::Topic(id), _) => {
            let topic = metadata.topic_by_id(*id).into_iter();
            topic.flat_map(|topic| metadata.topic_configs(topic).values()).map(owned).collect()
        }
        ConfigEdit::Resource(ConfigResource::Broker(broker), _) => {
            let throttles = metadata.dynamic_configs().of_broker(*broker);
            let throttles = table::BROKER_CONFIGS.iter().filter_map(|it| Some((it.name, throttles.get(it)?)));
            let assigned =
                cluster::all().filter_map(|it| metadata.cluster_configs().assigned(it).first().copied());
            let dynamic = assigned.filter(|it| it.origin != Origin::File).map(|it| (it.name, it.value));
            throttles.chain(dynamic).map(owned).collect()
        }
        ConfigEdit::Group(name, _) => {
            metadata.group_settings(name).into_iter().flat_map(|it| it.values()).map(owned).collect()
        }
        ConfigEdit::File(broker, _) => metadata.cluster_configs().file_of(*broker),
    };

    for config in bucket::BOOKKEEPING.iter().chain([&table::LINK_PROBLEMS]) {
        values.remove(config.name);
    }
    values
}

fn differences(before: &BTreeMap<String, String>, after: &BTreeMap<String, String>) -> String {
    let shown =
        |value: &String| value.chars().take(MAX_VALUE_CHARS).flat_map(char::escape_debug).collect::<String>();
    let names: BTreeSet<&String> = before.keys().chain(after.keys()).collect();
    let changed = names.into_iter().filter_map(|name| match (before.get(name), after.get(name)) {
        (None, Some(new)) => Some(format!("{name}={}", shown(new))),
        (Some(old), None) => Some(format!("{name} reset (was {})", shown(old))),
        (Some(old), Some(new)) if old != new => Some(format!("{name}={} (was {})", shown(new), shown(old))),
        _ => None,
    });

    let mut listed: Vec<String> = changed.collect();
    if listed.len() > MAX_LISTED {
        let others = listed.split_off(MAX_LISTED).len();
        listed.push(format!("and {others} more"));
    }
    listed.join(", ")
}
