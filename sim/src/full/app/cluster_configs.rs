//! A default of all topics, as operators set it at run time and brokers report it from their config files.
//!
//! Every topic has the same value on every replica, and a value from the files counts only once they agree.

use std::collections::{BTreeMap, BTreeSet};

use manager_metadata::configs::{ConfigChange, ConfigOperation, ConfigResource};
use manager_metadata::{BrokerId, Command, Metadata};

use super::{Verdict, demand};
use crate::rng::Rng;

const NAME: &str = "log.retention.bytes";

#[derive(Debug, Default)]
pub(super) struct ClusterDefault {
    dynamic: Option<u64>,
    files: BTreeMap<BrokerId, u64>,
    agreed: Option<u64>,
}

impl ClusterDefault {
    pub(super) fn draw(broker: BrokerId, rng: &mut Rng) -> Command {
        let value = (rng.below(4) > 0).then(|| (1000 * rng.between(1, 2)).to_string());
        if rng.below(4) == 0 {
            return Self::set_at_run_time(value.as_deref());
        }
        Command::ReportConfigFile {
            broker,
            values: value.into_iter().map(|value| (NAME.to_owned(), value)).collect(),
        }
    }

    pub(super) fn set_at_run_time(value: Option<&str>) -> Command {
        let change = value.map_or_else(|| ConfigChange::delete(NAME), |value| ConfigChange::set(NAME, value));
        Command::AlterConfigs { resource: ConfigResource::Broker(None), changes: vec![change] }
    }

    /// Does what a command of [`Self::draw`] says.
    pub(super) fn execute(&mut self, command: &Command) {
        match command {
            Command::AlterConfigs { changes, .. } => {
                self.dynamic = match &changes[0].operation {
                    ConfigOperation::Set(value) => value.parse().ok(),
                    _ => None,
                };
            }
            Command::ReportConfigFile { broker, values } => {
                self.files.remove(broker);
                self.files.extend(values.values().filter_map(|value| Some((*broker, value.parse().ok()?))));
                let distinct: BTreeSet<u64> = self.files.values().copied().collect();
                if distinct.len() <= 1 {
                    self.agreed = distinct.first().copied();
                }
            }
            _ => unreachable!("draw returns no other command"),
        }
    }

    pub(super) fn check(&self, metadata: &Metadata) -> Verdict {
        let expected = self.dynamic.or(self.agreed);
        for topic in metadata.topics() {
            let found = metadata.topic_configs(topic).retention_bytes();
            demand!(
                found == expected,
                "keeps {found:?} bytes of topic {}, and not {expected:?}: {self:?}",
                topic.name
            );
        }
        Ok(())
    }
}
