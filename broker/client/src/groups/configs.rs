//! The configs of a group. Any broker shows and changes them, also for a group that does not exist.

use broker_core::protocol::{ConfigResource, ConfigSource};
use broker_core::service::group::GroupType;

use crate::admin::{ConfigEntry, Detail};
use crate::client::Client;
use crate::error::Error;

impl Client {
    /// All configs of a group, with their documentation.
    ///
    /// # Errors
    /// Also if the response has an error code.
    pub async fn group_configs(&self, group: &str) -> Result<Vec<ConfigEntry>, Error> {
        self.configs(ConfigResource::Group, group, Detail::Documentation).await
    }

    /// Makes all changes or none. A config without a value gets its default again.
    ///
    /// # Errors
    /// Also if the response has an error code.
    pub async fn alter_group_configs(
        &self,
        group: &str,
        changes: &[(&str, Option<String>)],
    ) -> Result<(), Error> {
        let changes: Vec<_> = changes.iter().map(|(name, value)| (*name, value.as_deref())).collect();
        let mut outcomes =
            self.incremental_alter_configs(ConfigResource::Group, &[(group, &changes)], false).await?;
        outcomes.pop().expect("each resource has an outcome")
    }
}

/// Whether a config has its default.
pub fn is_default(config: &ConfigEntry) -> bool {
    config.config_source != ConfigSource::DynamicGroup as i8
}

/// Whether a config has an effect on a group of this type.
pub fn applies(config: &ConfigEntry, group_type: GroupType) -> bool {
    match config.name.split('.').next() {
        Some("consumer") => group_type == GroupType::Consumer,
        Some("share" | "errors") => group_type == GroupType::Share,
        _ => false,
    }
}
