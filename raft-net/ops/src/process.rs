//! Signals and logs of a program.

use std::io::{self, IsTerminal};

use clap::ValueEnum;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tracing_subscriber::filter::LevelFilter;
use tracing_subscriber::fmt::MakeWriter;
use tracing_subscriber::prelude::*;

use crate::log_queue::{self, LogLines};
use crate::{log_level, output};

/// SIGINT and SIGTERM, which stop the process.
#[derive(Debug)]
pub struct StopSignals {
    interrupt: Signal,
    terminate: Signal,
}

/// The system refused to report a signal to this process.
#[derive(Debug, thiserror::Error)]
#[error("cannot listen for signals: {0}")]
pub struct SignalError(pub io::Error);

impl StopSignals {
    /// Catches both signals. From now on they no longer end the process by themselves.
    ///
    /// # Errors
    /// See [`SignalError`].
    pub fn listen() -> Result<Self, SignalError> {
        let listen = |kind| signal(kind).map_err(SignalError);
        Ok(Self { interrupt: listen(SignalKind::interrupt())?, terminate: listen(SignalKind::terminate())? })
    }

    /// Waits for the next signal.
    pub async fn next(&mut self) {
        tokio::select! {
            _ = self.interrupt.recv() => {}
            _ = self.terminate.recv() => {}
        }
    }
}

/// SIGHUP, which asks a server to reload its settings.
#[derive(Debug)]
pub struct ReloadSignal(Signal);

impl ReloadSignal {
    /// Catches the signal. From now on it no longer ends the process, also once this value is dropped.
    ///
    /// # Errors
    /// See [`SignalError`].
    pub fn listen() -> Result<Self, SignalError> {
        signal(SignalKind::hangup()).map(Self).map_err(SignalError)
    }

    /// Waits for the next signal.
    pub async fn next(&mut self) {
        self.0.recv().await;
    }
}

/// The format of a server's log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub enum LogFormat {
    /// Lines for people.
    #[default]
    Text,
    /// One JSON object on each line.
    Json,
}

impl LogFormat {
    /// Like [`log_to_stderr`], in this format and through the [`log_queue`].
    ///
    /// # Panics
    /// When called twice.
    pub fn start(self, level: LevelFilter) {
        log_queue::start();
        if self == Self::Text {
            return log_to_stderr(level);
        }
        output::log_notes();
        let lines = tracing_subscriber::fmt::layer().json().flatten_event(true).with_current_span(false);
        tracing_subscriber::registry()
            .with(log_level::filter(level))
            .with(lines.with_writer(LogLines::default()))
            .init();
    }
}

/// Writes logs to standard error, from `level` up, unless [`log_level`] has another one. Uses colours only on a terminal, and
/// not if `NO_COLOR` is set or `TERM` is `dumb`.
///
/// # Panics
/// When called twice.
pub fn log_to_stderr(level: LevelFilter) {
    log_text(LogLines::default(), level);
}

/// Like [`log_to_stderr`], for a program that shares standard error with a prompt: the lines go through `writer`.
///
/// # Panics
/// When called twice.
pub fn log_through<W: io::Write + 'static>(writer: fn() -> W, level: LevelFilter) {
    log_text(writer, level);
}

fn log_text(writer: impl for<'a> MakeWriter<'a> + Send + Sync + 'static, level: LevelFilter) {
    let no_color = std::env::var_os("NO_COLOR").is_some_and(|value| !value.is_empty());
    let is_dumb = std::env::var_os("TERM").is_some_and(|term| term == "dumb");
    let lines = tracing_subscriber::fmt::layer()
        .with_writer(writer)
        .with_ansi(io::stderr().is_terminal() && !no_color && !is_dumb);
    tracing_subscriber::registry().with(log_level::filter(level)).with(lines).init();
}
