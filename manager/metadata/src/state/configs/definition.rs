//! The definition of a config, and Kafka's syntax for its values.

use std::collections::BTreeSet;

use super::{AutoOffsetReset, DeliveryRate};
use crate::state::access::PrincipalRules;
use crate::state::{SettingError, TopicName};

/// The longest value of a config, in bytes, as in Kafka.
pub const MAX_CONFIG_VALUE_BYTES: usize = i16::MAX as usize;

/// The value of a [`Syntax::Limit`] that turns the limit off.
pub const NO_LIMIT: i32 = -1;

/// The default of a [`Syntax::Ratio`].
pub(super) const DEFAULT_RATIO: f64 = 0.5;

/// A config that clients can set.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConfigDef {
    /// Kafka's name.
    pub name: &'static str,
    /// The name under which a broker describes the default of a topic config, if it has one.
    pub broker_synonym: Option<&'static str>,
    /// Its values, and its default.
    pub syntax: Syntax,
    /// What it does here, or why it cannot matter.
    pub documentation: &'static str,
}

/// The values of a config. Spaces around a value, and around the items of a list, are ignored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Syntax {
    /// `true` or `false`, in any letter case. The default is `false`.
    Boolean,
    /// A number of 32 bits.
    Int {
        /// The default, which is valid even if it is out of bounds.
        default: i32,
        /// The lowest value, inclusive.
        min: i32,
        /// The highest value, inclusive.
        max: i32,
    },
    /// A number of 64 bits.
    Long {
        /// The default.
        default: i64,
        /// The lowest value, inclusive.
        min: i64,
    },
    /// A number from 0 to 1. The default is 0.5.
    Ratio,
    /// One of these words. The first is the default.
    OneOf(&'static [&'static str]),
    /// A list of these words, which may be empty. The default is the first word.
    ListOf(&'static [&'static str]),
    /// A list of `PARTITION:BROKER`, or `*` for all replicas. The default is empty.
    Replicas,
    /// Like [`Self::Boolean`], but the default is `true`.
    Enabled,
    /// A list of any words. The default is empty.
    List,
    /// See [`AutoOffsetReset::parse`]. The default is `latest`.
    OffsetReset,
    /// The name of a topic that does not begin with `__`, or nothing, which is the default.
    OrdinaryTopic,
    /// A list of `HOST:NUMBER`: each host is a name or an IP address. The default is empty.
    HostCounts,
    /// Bytes per second, or `auto`, which is the default.
    Rate,
    /// See [`PrincipalRules`]. The default is empty.
    PrincipalRules,
    /// A number from 1 up, or [`NO_LIMIT`].
    Limit {
        /// The default.
        default: i32,
        /// The highest number, inclusive.
        max: i32,
    },
    /// Any text. The default is empty.
    Text,
    /// See [`DeliveryRate`]. The default is `unlimited`.
    DeliveryRate,
}

impl ConfigDef {
    /// The value that counts unless one is set.
    pub fn default_value(&self) -> String {
        match self.syntax {
            Syntax::Boolean => "false".to_owned(),
            Syntax::Int { default, .. } | Syntax::Limit { default, .. } => default.to_string(),
            Syntax::Long { default, .. } => default.to_string(),
            Syntax::Ratio => DEFAULT_RATIO.to_string(),
            Syntax::OneOf(words) | Syntax::ListOf(words) => words[0].to_owned(),
            Syntax::Replicas
            | Syntax::List
            | Syntax::OrdinaryTopic
            | Syntax::HostCounts
            | Syntax::Text
            | Syntax::PrincipalRules => String::new(),
            Syntax::Enabled => "true".to_owned(),
            Syntax::OffsetReset => "latest".to_owned(),
            Syntax::Rate => "auto".to_owned(),
            Syntax::DeliveryRate => DeliveryRate::default().to_string(),
        }
    }

    /// The value that was `set` for a numeric config, or its default.
    pub(in crate::state) fn number(&self, set: Option<&str>) -> i64 {
        let default = match self.syntax {
            Syntax::Int { default, .. } | Syntax::Limit { default, .. } => default.into(),
            Syntax::Long { default, .. } => default,
            _ => unreachable!("{} is not a number", self.name),
        };
        set.and_then(|value| value.parse().ok()).unwrap_or(default)
    }

    /// Like [`Self::number`], for a comparison with bounds: a limit that is turned off counts as the highest number.
    /// `upper` is the upper bound that the cluster has set, and any such bound is lower than no limit.
    pub(in crate::state) fn magnitude(&self, set: Option<&str>, upper: Option<&str>) -> i64 {
        match (self.syntax, self.number(set)) {
            (Syntax::Limit { max, .. }, number) if number == i64::from(NO_LIMIT) => {
                upper.map_or(max.into(), |_| i64::MAX)
            }
            (_, number) => number,
        }
    }

    /// Checks a value, and returns it as Kafka describes it: `False` becomes `false`, and a list keeps its order.
    ///
    /// # Errors
    /// [`SettingError::InvalidValue`]
    pub fn normalize(&self, value: &str) -> Result<String, SettingError> {
        let text = value.trim();
        let normalized = match self.syntax {
            _ if value.len() > MAX_CONFIG_VALUE_BYTES => {
                return Err(self.invalid(value, format!("at most {MAX_CONFIG_VALUE_BYTES} bytes")));
            }
            Syntax::Boolean | Syntax::Enabled => {
                text.to_ascii_lowercase().parse::<bool>().ok().map(|flag| flag.to_string())
            }
            Syntax::Int { default, min, max } => {
                let number =
                    text.parse().ok().filter(|number| (min..=max).contains(number) || *number == default);
                number.map(|number| number.to_string())
            }
            Syntax::Limit { max, .. } => {
                let number =
                    text.parse().ok().filter(|number| (1..=max).contains(number) || *number == NO_LIMIT);
                number.map(|number| number.to_string())
            }
            Syntax::Text => Some(text.to_owned()),
            Syntax::Long { min, .. } => {
                text.parse::<i64>().ok().filter(|number| *number >= min).map(|number| number.to_string())
            }
            Syntax::Ratio => text.parse().ok().filter(|ratio| (0.0..=1.0).contains(ratio)).map(java_double),
            Syntax::OneOf(words) => words.contains(&text).then(|| text.to_owned()),
            Syntax::ListOf(words) => {
                items(text).all(|item| words.contains(&item)).then(|| join_distinct(items(text)))
            }
            Syntax::Replicas => {
                let is_valid =
                    text == "*" || items(text).all(|item| item.is_empty() || replica(item).is_some());
                is_valid.then(|| join_distinct(items(text).filter(|item| !item.is_empty())))
            }
            Syntax::List => Some(join_distinct(items(text))),
            Syntax::HostCounts => {
                items(text).all(|item| host_count(item).is_some()).then(|| join_distinct(items(text)))
            }
            Syntax::OffsetReset => AutoOffsetReset::parse(text).map(|_| text.to_owned()),
            Syntax::Rate if text.eq_ignore_ascii_case("auto") => Some(self.default_value()),
            Syntax::Rate => text.parse::<u64>().ok().map(|rate| rate.to_string()),
            Syntax::DeliveryRate => text.parse::<DeliveryRate>().ok().map(String::from),
            Syntax::PrincipalRules => {
                let invalid = |why| self.invalid(value, format!("{} ({why})", self.syntax.expected()));
                Some(text.parse::<PrincipalRules>().map_err(invalid)?.as_str().to_owned())
            }
            Syntax::OrdinaryTopic => {
                let is_valid = text.is_empty() || (TopicName::new(text).is_ok() && !text.starts_with("__"));
                is_valid.then(|| text.to_owned())
            }
        };
        normalized.ok_or_else(|| self.invalid(value, self.syntax.expected()))
    }

    /// The error for a value of this config. `expected` completes the sentence "use ...".
    pub fn invalid(&self, value: &str, expected: String) -> SettingError {
        SettingError::InvalidValue { name: self.name.to_owned(), value: excerpt(value), expected }
    }
}

impl Syntax {
    /// Whether a value is a list, so that APPEND and SUBTRACT work on it.
    pub const fn is_list(&self) -> bool {
        matches!(self, Self::ListOf(_) | Self::Replicas | Self::List)
    }

    /// The lowest and the highest number, if the values are numbers of 32 bits. [`NO_LIMIT`] is outside this range.
    pub const fn range(&self) -> Option<(i32, i32)> {
        match *self {
            Self::Int { min, max, .. } => Some((min, max)),
            Self::Limit { max, .. } => Some((1, max)),
            _ => None,
        }
    }

    /// The valid values, in words.
    pub fn expected(&self) -> String {
        match *self {
            Self::Boolean | Self::Enabled => "true or false".to_owned(),
            Self::Int { default, min, max } if default < min => format!("{min} to {max}, or {default}"),
            Self::Int { min, max, .. } => format!("{min} to {max}"),
            Self::Limit { max, .. } => format!("1 to {max}, or {NO_LIMIT} for no limit"),
            Self::Text => "any text".to_owned(),
            Self::Long { min: i64::MIN, .. } => "a number".to_owned(),
            Self::Long { min, .. } => format!("a number from {min} up"),
            Self::Ratio => "0 to 1".to_owned(),
            Self::OneOf(words) => format!("one of {}", words.join(", ")),
            Self::ListOf(words) => format!("a list of {}, with commas", words.join(" and ")),
            Self::Replicas => "a list of PARTITION:BROKER with commas, or * alone".to_owned(),
            Self::List => "a list with commas".to_owned(),
            Self::HostCounts => "a list of HOST:NUMBER with commas, as in 10.0.0.7:200".to_owned(),
            Self::PrincipalRules => "a list of DEFAULT and RULE:PATTERN/REPLACEMENT/, with commas".to_owned(),
            Self::Rate => "auto, or bytes per second".to_owned(),
            Self::DeliveryRate => DeliveryRate::EXPECTED.to_owned(),
            Self::OffsetReset => {
                "latest, earliest, or a duration of ISO 8601 as in by_duration:PT1H".to_owned()
            }
            Self::OrdinaryTopic => "the name of a topic that does not begin with __, or nothing".to_owned(),
        }
    }
}

/// The items of a list. An empty value has none.
pub(super) fn items(list: &str) -> impl Iterator<Item = &str> {
    let list = list.trim();
    list.split(',').map(str::trim).filter(move |_| !list.is_empty())
}

/// A list with the first occurrence of each item.
pub(super) fn join_distinct<'a>(items: impl Iterator<Item = &'a str>) -> String {
    let mut seen = BTreeSet::new();
    items.filter(|item| seen.insert(*item)).collect::<Vec<_>>().join(",")
}

/// The partition and the broker of `PARTITION:BROKER`.
pub(super) fn replica(item: &str) -> Option<(u32, u64)> {
    let (partition, broker) = item.split_once(':').filter(|_| !item.contains('+'))?;
    Some((partition.parse().ok()?, broker.parse().ok()?))
}

/// The host and the number of `HOST:NUMBER`. The host is a name or an IP address, which may be in brackets.
pub(super) fn host_count(item: &str) -> Option<(&str, u32)> {
    let (host, count) = item.rsplit_once(':')?;
    let host = host.trim().trim_start_matches('[').trim_end_matches(']');
    let is_name =
        !host.is_empty() && host.bytes().all(|byte| byte.is_ascii_alphanumeric() || b".-_".contains(&byte));
    (is_name || host.parse::<std::net::IpAddr>().is_ok()).then_some((host, count.trim().parse().ok()?))
}

/// The beginning of a client's text, for an error message.
pub(super) fn excerpt(text: &str) -> String {
    text.chars().take(100).collect()
}

/// A number from 0 to 1 as Java prints it: `1.0`, `0.001`, `1.0E-4`.
fn java_double(ratio: f64) -> String {
    if ratio == 0.0 || ratio >= 0.001 {
        return format!("{ratio:?}");
    }
    let scientific = format!("{ratio:E}");
    if scientific.contains('.') { scientific } else { scientific.replace('E', ".0E") }
}
