//! Runs a broker, a manager or both, until a signal stops them.
//!
//! They remain two nodes, with their own ids, ports and directories. If one fails, the process ends, so that a service manager
//! restarts it.

use std::future::pending;
use std::process::ExitCode;

use broker::cli::serve::{self as broker_node, as_server};
use broker::cli::{Failure, fixture};
use broker_server::Broker;
use flotilla_ops::directory_watch::DirectoryWatch;
use flotilla_ops::flags::data_dir;
use flotilla_ops::process::{ReloadSignal, StopSignals};
use flotilla_ops::{note, output, private};
use manager::serve::{Manager, ManagerConfig};

use crate::data_marker::DataMarker;
use crate::plan::Plan;
use crate::reload::Reloader;

/// `ready_output` is written to standard output once the node serves clients.
pub(crate) fn run(plan: Plan, reloader: &Reloader<'_>, ready_output: Option<String>) -> ExitCode {
    as_server(plan.log, async {
        flotilla_ops::optimisation::note_if_missing();
        if let Some(warning) = plan.key_warning() {
            note!("{warning}");
        }

        let mut stop = StopSignals::listen()?;
        let reload = (reloader, ReloadSignal::listen()?);
        let is_ephemeral = plan.is_ephemeral;
        let (mut manager, mut broker) = (None, None);
        let ended = tokio::select! {
            ended = serve(plan, ready_output, reload, &mut manager, &mut broker) => ended,
            () = stop.next() => Ok(()),
            () = fixture::test_ended(), if is_ephemeral => Ok(()),
        };
        let stopping = async {
            // The broker goes first, so that it reaches the managers while it answers its last requests.
            let ended = match broker {
                Some(broker) => broker_node::finish(broker, ended).await,
                None => ended,
            };
            if let Some(manager) = manager {
                manager.hand_over().await;
                manager.stop().await;
            }
            ended
        };
        tokio::select! {
            ended = stopping => ended,
            () = stop.next() => Err(Failure::new("a second signal ended the process before the shutdown was complete")),
        }
    })
}

/// The scheme of the node's HTTP ports.
pub(crate) fn scheme(config: &ManagerConfig) -> &'static str {
    if config.trust.certificates().is_some() { "https" } else { "http" }
}

/// Starts the nodes, and returns when the process should end. The caller stops those that are left.
async fn serve(
    plan: Plan,
    ready_output: Option<String>,
    (reloader, mut hangup): (&Reloader<'_>, ReloadSignal),
    manager: &mut Option<Manager>,
    broker: &mut Option<Broker>,
) -> Result<(), Failure> {
    let mut addresses = Vec::new();
    let mut _manager_watch = None;
    let mut broker_watch = None;

    let settings = reloader.started.settings().map_err(Failure::new)?;
    let marker = settings.data_marker.filter(|_| !plan.is_ephemeral);
    let marker = marker.map(|file| DataMarker::new(&file, &plan.data)).transpose().map_err(Failure::new)?;
    if let Some(marker) = &marker {
        marker.check()?;
    }

    // Each node closes its own directory.
    if data_dir::has_only_nodes(&plan.data) {
        private::close(&plan.data);
    }
    if let Some(config) = plan.manager {
        let scheme = scheme(&config);
        addresses.push(format!("console on {scheme}://{}", plan.machine.reach(config.http)));
        addresses.push(format!("manager {} in {}", config.id, config.dir.display()));

        let dir = config.dir.clone();
        let started = manager::serve::run(config).await;
        *manager = Some(started.map_err(|why| Failure::new(why.to_string()))?);
        _manager_watch = Some(DirectoryWatch::start(&dir)?);
    }
    if let Some((args, wal)) = plan.broker {
        addresses.splice(..0, args.advertise.iter().map(|address| format!("Kafka on {address}")));
        addresses.push(format!("broker {} in {}", args.id, args.data.display()));

        let dir = args.data.clone();
        let started = broker.insert(broker_node::start(args, wal).await?);
        started.set_preparing(!plan.topics.is_empty() || !plan.queues.is_empty());
        broker_watch = Some(DirectoryWatch::start(&dir)?);
    }
    if let Some(marker) = &marker {
        marker.set()?;
    }

    let announce = || {
        let founding = manager.as_ref().map_or("", Manager::founding_note);
        note!("Flotilla is ready: {}{founding}", addresses.join(", "));

        if let Some(Err(why)) = ready_output.as_ref().map(output::print) {
            note!("Warning: cannot print the addresses: {why}");
        }
    };
    let broker_ends = async {
        let Some(running) = broker else {
            announce();
            reloader.run(&mut hangup, None).await
        };
        let ready = async {
            if running.serving().await.is_ok() {
                running.create_queues(&plan.queues).await.map_err(Failure::new)?;
                for topic in &plan.topics {
                    topic.create(running).await.map_err(Failure::new)?;
                }
                running.set_preparing(false);
                announce();
            }
            pending::<Result<(), Failure>>().await
        };
        tokio::select! {
            ended = broker_node::ended(running) => ended?,
            failed = ready => failed?,
            never = reloader.run(&mut hangup, Some(running)) => never,
        }
        // The broker was decommissioned. A manager beside it still votes.
        if let Some(retired) = broker.take_if(|_| manager.is_some()) {
            // The operator may now delete the broker's directory.
            drop(broker_watch);
            retired.stop().await;
            note!(
                "The broker was decommissioned, and the manager keeps running. Before the next start, set id to the \
                 manager's id and role to manager."
            );
            reloader.run(&mut hangup, None).await;
        }
        Ok(())
    };
    let manager_ends = async {
        let Some(manager) = &manager else { return pending().await };
        manager.ended().await;
        Err(Failure::new("the manager stopped unexpectedly").hint("see the manager's log for the cause"))
    };
    tokio::select! {
        ended = broker_ends => ended,
        ended = manager_ends => ended,
    }
}
