//! The log level of this process, which can change while it runs.
//!
//! The first of these counts: the level of the cluster, the node's setting, `RUST_LOG`, and the program's default.

use clap::ValueEnum;
use parking_lot::Mutex;
use tracing_subscriber::filter::{LevelFilter, Targets};
use tracing_subscriber::{Registry, reload};

use crate::output;

/// The least important lines that a server logs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
#[allow(missing_docs, reason = "the help lists the names alone")]
pub enum LogLevel {
    Error,
    Warn,
    Info,
    Debug,
    Trace,
}

struct Levels {
    of_cluster: Option<LogLevel>,
    of_node: Option<LogLevel>,
    initial: Targets,
    handle: reload::Handle<Targets, Registry>,
}

/// `None` until the process logs.
static LEVELS: Mutex<Option<Levels>> = Mutex::new(None);

/// Sets the level of this node, or goes back to the one that the process began with.
pub fn set_for_node(level: Option<LogLevel>) {
    change(|levels| levels.of_node = level);
}

/// Follows the cluster config `log.level`.
pub fn set_for_cluster(level: Option<&str>) {
    change(|levels| levels.of_cluster = level.and_then(|level| LogLevel::from_str(level, true).ok()));
}

/// The filter of the process's log.
pub(crate) fn filter(default: LevelFilter) -> reload::Layer<Targets, Registry> {
    let wanted = std::env::var("RUST_LOG").ok().and_then(|filter| filter.parse().ok());
    let initial = wanted.unwrap_or_else(|| Targets::new().with_default(default));
    let (layer, handle) = reload::Layer::new(with_notes(initial.clone()));
    *LEVELS.lock() = Some(Levels { of_cluster: None, of_node: None, initial, handle });
    layer
}

fn change(set: impl FnOnce(&mut Levels)) {
    let mut levels = LEVELS.lock();
    let Some(levels) = levels.as_mut() else { return };
    set(levels);
    let chosen = levels.of_cluster.or(levels.of_node).map(|level| Targets::new().with_default(level));
    // This fails only if the subscriber is gone.
    let _ = levels.handle.reload(with_notes(chosen.unwrap_or_else(|| levels.initial.clone())));
}

/// Notes say why the process ends, so no level hides them.
fn with_notes(targets: Targets) -> Targets {
    targets.with_target(output::NOTES, LevelFilter::INFO)
}

impl From<LogLevel> for LevelFilter {
    fn from(level: LogLevel) -> Self {
        match level {
            LogLevel::Error => Self::ERROR,
            LogLevel::Warn => Self::WARN,
            LogLevel::Info => Self::INFO,
            LogLevel::Debug => Self::DEBUG,
            LogLevel::Trace => Self::TRACE,
        }
    }
}
