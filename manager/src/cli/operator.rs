//! The commands that ask a running manager.

use std::collections::BTreeSet;
use std::fmt::Display;
use std::io::{ErrorKind, IsTerminal, Write, stderr, stdout};
use std::process::ExitCode;
use std::thread::sleep;
use std::time::Duration;

use anyhow::Context;
use flotilla_ops::{note, output, progress, table};
use raft_core::NodeId;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::admin::busy_clients::BusyClients;
use crate::admin::client::Managers;
use crate::events::Event;
use crate::status::lists::{BrokerDetails, Brokers, MAX_ITEMS, PartitionPage};
use crate::status::preview::Preview;
use crate::status::{BrokerStatus, PartitionStatus, Partitions, ProblemKind, Status, moves};

/// How often `drain` looks, and the pause before `events` asks again.
const INTERVAL: Duration = Duration::from_secs(1);

/// After so many looks without a handover, `demote` gives up.
const HANDOVER_ROUNDS: u32 = 10;
/// The same for a broker that does not say whether it waits for jobs, as in a rolling upgrade.
const SILENT_HANDOVER_ROUNDS: u32 = 300;

/// The status after the elections that are in progress.
const STATUS: &str = "/v1/status?settled=true";

fn get<T: DeserializeOwned>(managers: &Managers, page: &str) -> anyhow::Result<T> {
    let answer = managers.ask(&format!("GET {page}"))?;
    serde_json::from_str(&answer).context(
        "the manager runs a different version of Flotilla: run this command with the same \
        version",
    )
}

/// The status, as the first manager tells it that knows a leader, and that manager. Another one may be cut off, and take all
/// brokers for dead. If none knows a leader, the first one that answers.
pub(super) fn read(managers: &Managers) -> anyhow::Result<(Status, Managers)> {
    let mut answers = managers.each().map(|manager| Ok((get::<Status>(&manager, STATUS)?, manager)));
    let mut first = answers.next().context("specify a manager: --http HOST:PORT")?;
    while !matches!(&first, Ok((Status { leader: Some(_), .. }, _))) {
        match answers.next() {
            Some(Ok(next)) if first.is_err() || next.0.leader.is_some() => first = Ok(next),
            Some(_) => {}
            None => break,
        }
    }
    first
}

/// Like [`read`], for lists. A manager without a leader would make them from metadata that is empty or out of date.
fn read_current(managers: &Managers) -> anyhow::Result<(Status, Managers)> {
    let (status, manager) = read(managers)?;
    if status.leader.is_none() {
        anyhow::bail!(
            "manager {} does not know the current state of the cluster: {}. See flotilla cluster status",
            status.manager,
            status.problems.first().map_or("no leader is known", String::as_str)
        );
    }
    Ok((status, manager))
}

/// Prints a result. The reader may have enough, as in `flotilla cluster partitions | head`.
fn print(json: bool, result: &impl Serialize, text: &impl Display) -> anyhow::Result<()> {
    match json {
        true => output::print(serde_json::to_string(result)? + "\n")?,
        false => output::print(text)?,
    }
    Ok(())
}

fn exit_code(is_good: bool) -> ExitCode {
    if is_good { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

pub(crate) fn status(managers: &Managers, json: bool) -> anyhow::Result<ExitCode> {
    let (status, _) = read(managers)?;
    print(json, &status, &status)?;
    Ok(exit_code(status.is_healthy()))
}

/// Lists the partitions without a leader or with too few copies.
pub(crate) fn problems(managers: &Managers, json: bool) -> anyhow::Result<ExitCode> {
    let partitions = read_current(managers)?.0.partitions;
    let text = match &partitions[..] {
        [] => "Every partition has a leader, and all replicas are in sync.\n".to_owned(),
        bad => Partitions(bad).to_string(),
    };
    print(json, &partitions, &text)?;
    Ok(exit_code(partitions.is_empty()))
}

/// Lists all partitions.
pub(crate) fn partitions(managers: &Managers, json: bool) -> anyhow::Result<ExitCode> {
    let (_, managers) = read_current(managers)?;
    let mut partitions: Vec<PartitionStatus> = Vec::new();
    let mut after = String::new();
    loop {
        let page: PartitionPage = get(&managers, &format!("/v1/partitions?limit={MAX_ITEMS}{after}"))?;
        partitions.extend(page.partitions);
        match page.next {
            Some(last) => after = format!("&after={last}"),
            None => break,
        }
    }
    print(json, &partitions, &Partitions(&partitions))?;
    Ok(ExitCode::SUCCESS)
}

pub(crate) fn brokers(managers: &Managers, json: bool) -> anyhow::Result<ExitCode> {
    let brokers: Vec<BrokerDetails> = get(&read_current(managers)?.1, "/v1/brokers")?;
    print(json, &brokers, &Brokers(&brokers))?;
    Ok(ExitCode::SUCCESS)
}

pub(crate) fn clients(managers: &Managers, json: bool) -> anyhow::Result<ExitCode> {
    let clients: BusyClients = get(&read(managers)?.1, "/v1/clients")?;
    print(json, &clients, &clients)?;
    Ok(ExitCode::SUCCESS)
}

pub(crate) fn rebalance(managers: &Managers, json: bool) -> anyhow::Result<ExitCode> {
    let preview: Preview = get(&read_current(managers)?.1, "/v1/rebalance")?;
    print(json, &preview, &preview)?;
    Ok(ExitCode::SUCCESS)
}

/// Prints the events that the manager knows. Then, if `follows`, those that come, also from another manager if this one is
/// away.
pub(crate) fn events(managers: &Managers, json: bool, follows: bool) -> anyhow::Result<ExitCode> {
    let mut last = 0;
    loop {
        let events: Vec<Event> = match get(managers, &format!("/v1/events?after={last}")) {
            Err(why) if last > 0 => {
                note!("{why:#}");
                sleep(INTERVAL);
                continue;
            }
            events => events?,
        };
        for event in &events {
            let line = if json { serde_json::to_string(event)? } else { event.to_string() };
            // The reader may have enough, as in `flotilla cluster events --follow | head`.
            match writeln!(stdout(), "{line}") {
                Err(why) if why.kind() == ErrorKind::BrokenPipe => return Ok(ExitCode::SUCCESS),
                printed => printed.context("cannot print the result")?,
            }
        }
        last = events.last().map_or(last, |event| event.time_us);
        if !follows {
            return Ok(ExitCode::SUCCESS);
        }
        if events.is_empty() {
            // A manager that many others ask answers at once.
            sleep(INTERVAL);
        }
    }
}

/// Asks for a change, and prints what the manager says.
pub(crate) fn tell(managers: &Managers, request: &str) -> anyhow::Result<ExitCode> {
    output::print(managers.ask(request)? + "\n")?;
    Ok(ExitCode::SUCCESS)
}

/// Returns when no partition needs a draining broker any more.
pub(crate) fn wait_until_drained(managers: &Managers, broker: NodeId) -> anyhow::Result<ExitCode> {
    let page = format!("/v1/brokers/{broker}/draining");
    let mut all = 0;
    let mut printed = Printed::default();
    let mut was_in_service = false;
    loop {
        let left: u64 = managers
            .ask(&format!("GET {page}"))?
            .parse()
            .context("the manager runs a different version of Flotilla")?;
        all = left.max(all);
        if left == 0 {
            show(all, all, "");
            output::print(format_args!(
                "broker {broker} holds no partitions. You can now stop it temporarily, or remove it with: flotilla cluster \
                 decommission {broker}\n"
            ))?;
            return Ok(ExitCode::SUCCESS);
        }

        let (status, _) = read(managers)?;
        let remaining =
            status.move_progress.map(|it| format!(", {}", moves::remaining(&it))).unwrap_or_default();
        show(all - left, all, &remaining);

        // The managers pause a drain for a moment when they cancel a copy to a full disk.
        let is_in_service = status.brokers.iter().any(|it| it.id == broker.as_u64() && it.state == "up");
        anyhow::ensure!(!(was_in_service && is_in_service), "the drain of broker {broker} was cancelled");
        was_in_service = is_in_service;

        printed.update(reasons_to_wait(status, broker));
        sleep(INTERVAL);
    }
}

/// Returns when a demoted broker leads nothing, has stopped handing over, or its demotion has ended.
pub(crate) fn wait_until_handed_over(managers: &Managers, broker: NodeId) -> anyhow::Result<ExitCode> {
    let mut fewest = u64::MAX;
    let mut idle_rounds = 0;
    let mut is_first_look = true;
    let mut printed = Printed::default();
    loop {
        let (status, _) = read_current(managers)?;
        let own = status.brokers.iter().find(|it| it.id == broker.as_u64());
        let leads = own.map_or(0, |it| it.leads);
        if leads == 0 {
            output::print(format_args!("broker {broker} leads no partitions\n"))?;
            return Ok(ExitCode::SUCCESS);
        }

        // At the first look, this manager may not have applied the demotion yet.
        if !is_first_look {
            ensure_demoted(&status.brokers, broker)?;
        }
        is_first_look = false;

        let jobs = running_jobs(&status, broker);
        idle_rounds = if leads < fewest || jobs.is_some() { 0 } else { idle_rounds + 1 };
        printed.update(jobs.into_iter().collect());
        fewest = fewest.min(leads);

        let is_silent = own.is_some_and(|it| it.waits_for_jobs.is_none());
        anyhow::ensure!(
            idle_rounds < if is_silent { SILENT_HANDOVER_ROUNDS } else { HANDOVER_ROUNDS },
            "broker {broker} is demoted, but still leads {}, because no other replica can lead, or the other replicas \
             are on unfit brokers. See: flotilla cluster partitions",
            table::count(leads, "partition")
        );
        sleep(INTERVAL);
    }
}

/// Fails if the demotion of this broker has expired or was undone.
fn ensure_demoted(brokers: &[BrokerStatus], broker: NodeId) -> anyhow::Result<()> {
    match brokers.iter().find(|it| it.id == broker.as_u64() && it.demoted.is_none()) {
        None => Ok(()),
        Some(ended) => anyhow::bail!(
            "the demotion of broker {broker} ended before the handover, so the broker still leads {}. To try again, \
             run the command with a longer --for",
            table::count(ended.leads, "partition")
        ),
    }
}

/// What a command waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Reason {
    Problem(ProblemKind, Option<u64>),
    PausedCopies,
    RunningJobs,
}

/// The reasons that a waiting command has printed. Their texts contain changing numbers, so each reason is printed once
/// while it lasts.
#[derive(Default)]
struct Printed(BTreeSet<Reason>);

impl Printed {
    fn update(&mut self, reasons: Vec<(Reason, String)>) {
        for (_, text) in reasons.iter().filter(|(reason, _)| !self.0.contains(reason)) {
            note!("{}{text}", if stderr().is_terminal() { "\n" } else { "" });
        }
        self.0 = reasons.into_iter().map(|(reason, _)| reason).collect();
    }
}

/// What may hold up the drain of a broker.
fn reasons_to_wait(status: Status, broker: NodeId) -> Vec<(Reason, String)> {
    let is_paused = status.move_progress.is_some_and(|progress| progress.is_paused);
    let pause = is_paused.then(|| (Reason::PausedCopies, moves::PAUSED.to_owned()));
    let jobs = running_jobs(&status, broker);

    let problems = status.problem_details.into_iter().filter(|problem| problem.blocks_drain_of(broker));
    problems.map(|it| (Reason::Problem(it.kind, it.broker), it.text)).chain(pause).chain(jobs).collect()
}

/// The reason to print while the handovers of a broker wait for running jobs.
fn running_jobs(status: &Status, broker: NodeId) -> Option<(Reason, String)> {
    let waits = status.brokers.iter().any(|it| it.id == broker.as_u64() && it.waits_for_jobs == Some(true));
    let text =
        format!("broker {broker} waits for the running jobs of Kafka clients, for at most one lock duration");

    waits.then_some((Reason::RunningJobs, text))
}

fn show(moved: u64, all: u64, remaining: &str) {
    progress::show(moved.into(), all.into(), "-", format_args!("{moved} of {all} partitions{remaining}"));
    if moved == all {
        progress::finish();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn demote_stops_waiting_when_the_demotion_has_ended() {
        let ended = BrokerStatus {
            id: 1,
            state: "up".to_owned(),
            away_seconds: None,
            partitions: 3,
            leads: 2,
            may_stop: true,
            disk: None,
            demoted: None,
            waits_for_jobs: None,
        };
        let demoted = BrokerStatus { id: 2, demoted: Some("maintenance".to_owned()), ..ended.clone() };
        let brokers = [ended, demoted];

        let why = ensure_demoted(&brokers, NodeId::new(1)).unwrap_err().to_string();
        assert!(why.contains("ended before the handover, so the broker still leads 2 partitions"), "{why}");
        assert!(ensure_demoted(&brokers, NodeId::new(2)).is_ok());
    }
}
