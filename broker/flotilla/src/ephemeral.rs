//! `serve --ephemeral`: a single node for one test, on free ports and in a temporary directory.

use std::net::IpAddr;
use std::path::Path;
use std::process::ExitCode;

use broker::cli::Failure;
use broker::cli::fixture::{Directory, JOURNAL_BYTES, ReservedPort};
use broker::dev::InitialTopic;
use flotilla_ops::log_level::LogLevel;
use serde_json::json;

use crate::plan::{Machine, Plan};
use crate::reload::Reloader;
use crate::serve;
use crate::settings::{Listen, Role, Settings};

/// The node logs only warnings, unless the user asks for more.
pub(crate) fn default_log_level() -> Option<LogLevel> {
    std::env::var_os("RUST_LOG").is_none().then_some(LogLevel::Warn)
}

/// Runs the node until a signal stops it or its test ends, and then removes its directory.
///
/// # Errors
/// If the settings are invalid, or describe anything but a single node.
pub(crate) fn run(
    mut settings: Settings,
    topics: Vec<InitialTopic>,
    reloader: &Reloader<'_>,
) -> Result<ExitCode, String> {
    // A cluster would count on the replicas that the node deletes when it stops.
    if settings.managers.is_some() || settings.role.is_some_and(|role| role != Role::Both) {
        return Err(
            "--ephemeral runs a cluster of one node: remove the settings managers and role".to_owned()
        );
    }

    let bind = Machine::new(&settings)?.bind;
    let (directory, _ports) = match acquire(&mut settings, bind) {
        Ok(acquired) => acquired,
        Err(failure) => return Ok(failure.report()),
    };

    settings.broker.log_level = settings.broker.log_level.or(default_log_level());
    settings.is_ephemeral = true;

    let mut plan = Plan::new(settings)?;
    plan.topics = topics;
    if let Some((_, wal)) = &mut plan.broker {
        wal.journal_bytes = JOURNAL_BYTES;
    }

    let addresses = addresses(&plan, directory.path());
    let code = serve::run(plan, reloader, addresses);

    directory.remove();
    Ok(code)
}

/// Points the settings to a new directory, and to free ports where the user has chosen none.
fn acquire(settings: &mut Settings, bind: IpAddr) -> Result<(Directory, Vec<ReservedPort>), Failure> {
    let directory = Directory::create()?;
    settings.data = directory.path().to_owned();

    let Settings { kafka, listen, http, manager_listen, manager_http, .. } = settings;
    let mut ports = Vec::new();
    for listener in [kafka, listen, http, manager_listen, manager_http] {
        if listener.is_none() {
            let port = ReservedPort::new(bind)?;
            *listener = Some(Listen::Port(port.number));
            ports.push(port);
        }
    }

    Ok((directory, ports))
}

/// The line of JSON that a test reads.
fn addresses(plan: &Plan, data: &Path) -> Option<String> {
    let (broker, _) = plan.broker.as_ref()?;
    let manager = plan.manager.as_ref()?;
    let scheme = serve::scheme(manager);

    let addresses = json!({
        "kafka": broker.advertise.as_ref()?.to_string(),
        "gateway": format!("{scheme}://{}", plan.machine.reach(broker.http?)),
        "admin": format!("{scheme}://{}", plan.machine.reach(manager.http)),
        "data": data.to_string_lossy(),
    });
    Some(format!("{addresses}\n"))
}
