//! The configs that belong to no topic of records: those of brokers, and those of `__consumer_offsets`.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::table::{self, BROKER_CONFIGS};
use super::{ConfigChange, ConfigDef, TopicSettings};
use crate::state::{BrokerId, SettingError};

/// The configs that were set for brokers and for the internal topic. Empty below feature level 5.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DynamicConfigs {
    /// `None` holds the default of all brokers. No entry is empty.
    brokers: BTreeMap<Option<BrokerId>, BrokerConfigs>,
    pub(crate) consumer_offsets: TopicSettings,
}

/// The configs that were set for one broker, or as the default of all: see [`BROKER_CONFIGS`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BrokerConfigs(BTreeMap<String, String>);

impl DynamicConfigs {
    /// What was set for a broker or, with `None`, as the default of all.
    pub fn of_broker(&self, broker: Option<BrokerId>) -> BrokerConfigs {
        self.brokers.get(&broker).cloned().unwrap_or_default()
    }

    /// A broker's limit in bytes per second, for one of [`BROKER_CONFIGS`]. `None` if there is none.
    pub fn rate(&self, broker: BrokerId, config: &ConfigDef) -> Option<u64> {
        let value = [Some(broker), None].iter().find_map(|key| self.brokers.get(key)?.get(config))?;
        value.parse().ok()
    }

    pub(crate) fn put_broker(&mut self, broker: Option<BrokerId>, configs: BrokerConfigs) {
        if configs.0.is_empty() {
            self.brokers.remove(&broker);
        } else {
            self.brokers.insert(broker, configs);
        }
    }
}

impl BrokerConfigs {
    /// The value that was set.
    pub fn get(&self, config: &ConfigDef) -> Option<&str> {
        self.0.get(config.name).map(String::as_str)
    }

    /// The configs after these changes, in their order.
    ///
    /// # Errors
    /// If a config is unknown, or its value is invalid.
    pub fn altered(&self, changes: &[ConfigChange]) -> Result<Self, SettingError> {
        let mut values = self.0.clone();
        for change in changes {
            let current = values.remove(&change.name);
            let value = change.apply(table::find(BROKER_CONFIGS, &change.name), current.as_deref())?;
            values.extend(value.map(|value| (change.name.clone(), value)));
        }
        Ok(Self(values))
    }
}
