//! SIGHUP: reads the config file again, and applies what can change while the process runs.

use broker_server::Broker;
use flotilla_ops::log_level::{self, LogLevel};
use flotilla_ops::note;
use flotilla_ops::process::ReloadSignal;

use crate::layers::Layers;

/// The settings that a reload applies, besides the cluster configs.
const RELOADED: [&str; 2] = ["cleaner-rate", "log-level"];

/// Reads the layers of a running process again.
pub(crate) struct Reloader<'a> {
    /// Those that the process was started with.
    pub(crate) started: Layers,
    pub(crate) read: Box<dyn Fn() -> Result<Layers, String> + 'a>,
    /// Applies if no layer sets `log-level`.
    pub(crate) default_log_level: Option<LogLevel>,
}

impl Reloader<'_> {
    /// Reloads at each signal. Never returns.
    pub(crate) async fn run(&self, signal: &mut ReloadSignal, broker: Option<&Broker>) -> ! {
        loop {
            signal.next().await;
            match self.reload(broker) {
                Ok(waiting) if waiting.is_empty() => note!("Reloaded the settings."),
                Ok(waiting) => {
                    note!("Reloaded the settings. These changes require a restart: {}", waiting.join(", "))
                }
                Err(why) => note!(
                    "Warning: cannot reload the settings, so the previous settings remain in effect: {why}"
                ),
            }
        }
    }

    /// Returns the changed settings that need a restart.
    fn reload(&self, broker: Option<&Broker>) -> Result<Vec<String>, String> {
        let layers = (self.read)()?;
        let settings = layers.settings()?;
        log_level::set_for_node(settings.broker.log_level.or(self.default_log_level));
        if let Some(broker) = broker {
            broker.set_cleaner_rate(settings.broker.cleaner_rate);
            broker.set_config_file(settings.cluster_configs);
        }
        let mut waiting = layers.differences(&self.started);
        waiting.retain(|key| !RELOADED.contains(&key.as_str()));
        Ok(waiting)
    }
}
