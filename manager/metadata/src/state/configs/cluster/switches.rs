//! The cluster configs that turn a protection on or off. They need feature level 12.

use crate::state::configs::table::config;
use crate::state::configs::{ClusterConfigs, ConfigDef, Syntax};

pub(in crate::state) const CONFIGS: &[ConfigDef] = &[DELETE_TOPIC_ENABLE, PLAIN_WITHOUT_TLS_ENABLE];

/// `delete.topic.enable`
pub const DELETE_TOPIC_ENABLE: ConfigDef = config(
    "delete.topic.enable",
    None,
    Syntax::Enabled,
    "Whether topics and queues can be deleted. If false, every deletion is refused, even for a superuser.",
);

/// `sasl.plain.without.tls.enable`
pub const PLAIN_WITHOUT_TLS_ENABLE: ConfigDef = config(
    "sasl.plain.without.tls.enable",
    None,
    Syntax::Boolean,
    "Not in Kafka. Whether Kafka clients may use the SASL mechanism PLAIN on a connection without TLS. Anyone who \
     can read such a connection learns the password.",
);

impl ClusterConfigs {
    /// The value of [`DELETE_TOPIC_ENABLE`].
    pub fn allows_topic_deletion(&self) -> bool {
        self.parsed(&DELETE_TOPIC_ENABLE).unwrap_or(true)
    }

    /// The value of [`PLAIN_WITHOUT_TLS_ENABLE`].
    pub fn allows_plain_without_tls(&self) -> bool {
        self.parsed(&PLAIN_WITHOUT_TLS_ENABLE).unwrap_or(false)
    }
}
