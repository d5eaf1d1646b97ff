//! The values of the [cluster configs](super::cluster), and where each comes from.
//!
//! A value that was set at run time overrides the brokers' config files. Each broker reports its file, and a value from the
//! files counts once all brokers that name it agree. So a broker with an outdated file shortens no retention.

use std::collections::{BTreeMap, BTreeSet};
use std::str::FromStr;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::cluster::{self, defaults};
use super::table::TOPIC_CONFIGS;
use super::{ConfigChange, ConfigDef};
use crate::state::{BrokerId, SettingError};

/// Normalized values by name.
pub type ConfigValues = BTreeMap<String, String>;

/// Where the value of a cluster config was set. An earlier variant overrides the later ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Origin {
    /// At run time, for one broker. It counts for all.
    Broker,
    /// At run time, as the default of all brokers.
    Cluster,
    /// In the config files or variables of the brokers.
    File,
}

/// One value of a config, under the name that it has there.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Assigned<'a> {
    /// Where it was set.
    pub origin: Origin,
    /// The name of the cluster config.
    pub name: &'static str,
    /// The value, in the unit of that config.
    pub value: &'a str,
}

/// The cluster configs that were set. Empty below feature level 10.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "Stored", into = "Stored")]
pub struct ClusterConfigs {
    stored: Stored,
    /// Derived: the defaults of topic configs that were set, under the names of the topic configs.
    topic_defaults: Arc<BTreeMap<&'static str, String>>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Stored {
    broker: ConfigValues,
    cluster: ConfigValues,
    /// The last values on which the files have agreed.
    agreed: ConfigValues,
    /// No entry is empty.
    files: BTreeMap<BrokerId, ConfigValues>,
}

impl ClusterConfigs {
    /// The value that counts, unless it is the default.
    pub fn get(&self, name: &str) -> Option<&str> {
        self.layers().find_map(|(_, values)| values.get(name)).map(String::as_str)
    }

    /// The value that counts, as a number or a boolean, unless it is the default.
    pub fn parsed<T: FromStr>(&self, config: &ConfigDef) -> Option<T> {
        self.get(config.name)?.parse().ok()
    }

    /// The values that were set for a cluster config, the one that counts first.
    pub fn assigned(&self, config: &ConfigDef) -> Vec<Assigned<'_>> {
        self.assigned_to(std::iter::once(config.name))
    }

    /// The values that were set as the default of a topic or group config, the one that counts first.
    pub fn assigned_defaults(&self, config: &ConfigDef) -> Vec<Assigned<'_>> {
        self.assigned_to(defaults::synonyms(config).map(|(name, _)| name))
    }

    /// The default that was set for a topic or group config, in its unit.
    pub fn default_of(&self, config: &ConfigDef) -> Option<String> {
        let first = *self.assigned_defaults(config).first()?;
        let (_, factor) = defaults::synonyms(config).find(|(name, _)| *name == first.name)?;
        Some(match first.value.parse::<i64>() {
            Ok(number) if number > 0 => number.saturating_mul(factor).to_string(),
            _ => first.value.to_owned(),
        })
    }

    /// Whether a default or a bound of a group config may be set.
    pub(in crate::state) fn concerns_groups(&self) -> bool {
        self.layers().any(|(_, values)| values.keys().any(|name| name.starts_with("group.")))
    }

    /// What a broker has last reported from its config file and its variables.
    pub fn file_of(&self, broker: BrokerId) -> ConfigValues {
        self.stored.files.get(&broker).cloned().unwrap_or_default()
    }

    /// The configs on which the files of the brokers disagree, each with the brokers that have each value.
    pub fn disputed(&self) -> BTreeMap<&str, BTreeMap<&str, Vec<BrokerId>>> {
        let mut all = self.stored.by_name();
        all.retain(|_, values| values.len() > 1);
        all
    }

    /// The configs after these changes at run time. A change for [`Origin::Cluster`] also removes what was set for a broker,
    /// which would hide it.
    ///
    /// # Errors
    /// If a config is unknown, a value is invalid, or a lower bound would exceed its upper bound.
    pub fn altered(&self, broker: Option<BrokerId>, changes: &[ConfigChange]) -> Result<Self, SettingError> {
        let mut stored = self.stored.clone();
        for change in changes {
            let of_broker = stored.broker.remove(&change.name);
            let (values, current) = match broker {
                Some(_) => (&mut stored.broker, of_broker),
                None => {
                    let current = stored.cluster.remove(&change.name);
                    (&mut stored.cluster, current)
                }
            };
            let value = change.apply(cluster::find(&change.name), current.as_deref())?;
            values.extend(value.map(|value| (change.name.clone(), value)));
        }
        let altered = Self::from(stored);
        changes.iter().try_for_each(|change| altered.check_bounds(&change.name))?;
        changes.iter().try_for_each(|change| altered.check_group_default(&change.name))?;
        Ok(altered)
    }

    /// Checks the values of one config file by themselves, and normalizes them.
    ///
    /// # Errors
    /// As [`Self::altered`].
    pub fn check_file(values: &ConfigValues) -> Result<ConfigValues, SettingError> {
        let changes: Vec<_> = values.iter().map(|(name, value)| ConfigChange::set(name, value)).collect();
        Ok(Self::default().altered(None, &changes)?.stored.cluster)
    }

    /// The configs after a broker has reported its file, which [`Self::check_file`] has returned.
    pub fn with_file(&self, broker: BrokerId, values: ConfigValues) -> Self {
        let mut stored = self.stored.clone();
        stored.files.insert(broker, values);
        stored.files.retain(|_, values| !values.is_empty());
        let agreed = stored.by_name().into_iter().filter_map(|(name, values)| {
            let value = match values.keys().collect::<Vec<_>>()[..] {
                [only] => only,
                _ => self.stored.agreed.get(name)?.as_str(),
            };
            Some((name.to_owned(), value.to_owned()))
        });
        stored.agreed = agreed.collect();
        stored.into()
    }

    /// The configs once the files of all brokers have the changes that `values` makes to the file of this broker.
    pub fn with_agreed_file(&self, broker: BrokerId, values: &ConfigValues) -> Self {
        let reported = self.file_of(broker);
        let mut stored = self.stored.clone();
        stored.agreed.retain(|name, _| values.contains_key(name) || !reported.contains_key(name));

        let changed = values.iter().filter(|(name, value)| reported.get(*name) != Some(value));
        stored.agreed.extend(changed.map(|(name, value)| (name.clone(), value.clone())));
        stored.into()
    }

    /// The config that applies instead of the value that was set for `config`: the same default in another unit, or a bound
    /// that the value exceeds.
    pub fn overriding(&self, config: &ConfigDef) -> Option<Assigned<'_>> {
        let own = *self.assigned(config).first()?;
        let is_default_of = |of: &ConfigDef| defaults::synonyms(of).any(|(name, _)| name == config.name);
        if let Some(of_topics) = TOPIC_CONFIGS.iter().find(|of| is_default_of(of)) {
            return self
                .assigned_defaults(of_topics)
                .first()
                .copied()
                .filter(|first| first.name != config.name);
        }

        let (_, lower, upper) = defaults::BOUNDED.iter().find(|(of, ..)| is_default_of(of))?;
        let value = Some(config.magnitude(Some(own.value), self.get(upper)));
        let number = |assigned: &Assigned<'_>| assigned.value.parse::<i64>().ok();
        let bound = |name| self.assigned_to(std::iter::once(name)).first().copied();
        let lower = bound(*lower).filter(|lower| number(lower) > value);
        lower.or_else(|| bound(*upper).filter(|upper| number(upper) < value))
    }

    pub(in crate::state) fn topic_defaults(&self) -> &Arc<BTreeMap<&'static str, String>> {
        &self.topic_defaults
    }

    /// Whether each value is valid and normalized, and each file is that of one of these brokers.
    pub(in crate::state) fn is_valid(&self, brokers: &BTreeSet<BrokerId>) -> bool {
        let is_normal = |(name, value): (&String, &String)| {
            cluster::find(name).is_some_and(|config| config.normalize(value).as_ref() == Ok(value))
        };
        let files = &self.stored.files;
        self.layers().map(|(_, values)| values).chain(files.values()).flatten().all(is_normal)
            && files.iter().all(|(broker, values)| brokers.contains(broker) && !values.is_empty())
    }

    fn layers(&self) -> impl Iterator<Item = (Origin, &ConfigValues)> {
        let Stored { broker, cluster, agreed, .. } = &self.stored;
        [(Origin::Broker, broker), (Origin::Cluster, cluster), (Origin::File, agreed)].into_iter()
    }

    fn assigned_to(&self, names: impl Iterator<Item = &'static str> + Clone) -> Vec<Assigned<'_>> {
        let mut all = Vec::new();
        for (origin, values) in self.layers() {
            all.extend(
                names.clone().filter_map(|name| Some(Assigned { origin, name, value: values.get(name)? })),
            );
        }
        all
    }

    /// If `name` is the default or a bound of a group config, checks that default against the bounds that are not set.
    /// A bound that is set overrides the default instead: see [`Self::overriding`].
    fn check_group_default(&self, name: &str) -> Result<(), SettingError> {
        for (config, lower, upper) in defaults::BOUNDED {
            let Some(default) = config.broker_synonym.and_then(cluster::find) else { continue };
            let Some((min, max)) = defaults::default_bounds(config) else { continue };
            if ![default.name, *lower, *upper].contains(&name) {
                continue;
            }

            let value = default.magnitude(self.get(default.name), self.get(upper));
            if value < i64::from(min) && self.get(lower).is_none() {
                return Err(default.invalid(&value.to_string(), format!("at least {lower}, which is {min}")));
            }
            if value > i64::from(max) && self.get(upper).is_none() {
                return Err(default.invalid(&value.to_string(), format!("at most {upper}, which is {max}")));
            }
        }
        Ok(())
    }

    /// Checks the pair of bounds to which a config belongs. Their names differ in `.min.` and `.max.`.
    fn check_bounds(&self, name: &str) -> Result<(), SettingError> {
        let lower = cluster::find(name).filter(|_| name.contains(".min."));
        let Some(lower) = lower.or_else(|| cluster::find(&name.replacen(".max.", ".min.", 1))) else {
            return Ok(());
        };
        let upper =
            cluster::find(&lower.name.replacen(".min.", ".max.", 1)).filter(|upper| upper.name != lower.name);
        let Some(upper) = upper else { return Ok(()) };
        let (low, high) = (lower.number(self.get(lower.name)), upper.number(self.get(upper.name)));
        if low > high {
            return Err(lower.invalid(&low.to_string(), format!("at most {}, which is {high}", upper.name)));
        }
        Ok(())
    }
}

impl Stored {
    /// For each config in a file, the brokers that have each value.
    fn by_name(&self) -> BTreeMap<&str, BTreeMap<&str, Vec<BrokerId>>> {
        let mut all: BTreeMap<_, BTreeMap<_, Vec<_>>> = BTreeMap::new();
        for (broker, values) in &self.files {
            for (name, value) in values {
                all.entry(name.as_str()).or_default().entry(value.as_str()).or_default().push(*broker);
            }
        }
        all
    }
}

impl From<Stored> for ClusterConfigs {
    fn from(stored: Stored) -> Self {
        let all = Self { stored, topic_defaults: Arc::default() };
        let defaults = TOPIC_CONFIGS.iter().filter_map(|config| Some((config.name, all.default_of(config)?)));
        Self { topic_defaults: Arc::new(defaults.collect()), ..all }
    }
}

impl From<ClusterConfigs> for Stored {
    fn from(configs: ClusterConfigs) -> Self {
        configs.stored
    }
}
