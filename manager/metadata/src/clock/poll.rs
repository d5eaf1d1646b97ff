//! Asks the other nodes for their clocks, and answers them.
//!
//! The call needs no feature level. A node of an earlier version ignores it, and counts as a node that is down.

use std::sync::OnceLock;
use std::time::Duration;

use bytes::Bytes;
use raft_core::NodeId;
use raft_net::NodeHandle;
use serde::{Deserialize, Serialize};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};
use uuid::Uuid;

use super::estimate::{Absent, Estimate, Reading, TOLERANCE_MS};
use super::{Clocks, ESTIMATE, estimate, millis, steady_ms};
use crate::ManagerClient;

/// The whole request. The other calls between brokers begin with other bytes.
const REQUEST: &[u8] = &[120];
/// A slower answer is ignored. The error of a reading is at most half of this time.
const TIMEOUT: Duration = Duration::from_millis(TOLERANCE_MS);
/// The time between two polls, for each [`NODES_PER_PERIOD`] nodes. So a node's cost does not grow with the cluster.
const PERIOD: Duration = Duration::from_secs(5);
const NODES_PER_PERIOD: usize = 16;
/// How often to check whether the system clock has jumped or a node has connected, which brings the poll forward.
const TICK: Duration = Duration::from_secs(1);
/// The same in the first [`STARTUP`], as long as no other machine has answered.
const STARTUP_TICK: Duration = Duration::from_millis(20);
/// How long work that stamps data waits for the first cluster time.
const STARTUP: Duration = Duration::from_secs(2);
/// How long a node that reaches the managers waits for a second machine, before it trusts its own clock.
const PATIENCE: Duration = Duration::from_secs(60);
/// All processes and containers under one Linux kernel read the same id here, and the same system clock.
const BOOT_ID: &str = "/proc/sys/kernel/random/boot_id";

static MACHINE: OnceLock<u128> = OnceLock::new();

/// The response, in postcard. Never reorder the fields.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Answer {
    machine: u128,
    system_ms: i64,
    /// The cluster time, if it is confirmed.
    confirmed_ms: Option<i64>,
}

impl Answer {
    fn of(handle: &NodeHandle) -> Self {
        let machine = *MACHINE.get_or_init(|| machine(handle));
        let now = Clocks::read();
        let confirmed_ms = estimate().confirmed_ms().map(|offset_ms| offset_ms.saturating_add(now.steady_ms));

        Self { machine, system_ms: now.system_ms, confirmed_ms }
    }

    /// Takes the monotonic times of the request and the response. `None` if they are too far apart.
    fn reading(self, asked_ms: i64, answered_ms: i64) -> Option<Reading> {
        let took_ms = answered_ms - asked_ms;
        let offset = |time_ms: i64| time_ms.saturating_sub(asked_ms + took_ms / 2);

        (took_ms <= millis(TIMEOUT)).then(|| Reading {
            machine: self.machine,
            system_ms: offset(self.system_ms),
            confirmed_ms: self.confirmed_ms.map(offset),
        })
    }
}

/// A cluster on loopback addresses is a model of a real cluster, in which each process stands for a machine.
fn machine(handle: &NodeHandle) -> u128 {
    let boot_id = std::fs::read_to_string(BOOT_ID).ok().and_then(|id| Uuid::parse_str(id.trim()).ok());
    boot_id.filter(|_| !handle.address().ip().is_loopback()).unwrap_or_else(Uuid::new_v4).as_u128()
}

/// The response to a call of another node. `None` if the call does not ask for the clock.
pub fn answer(handle: &NodeHandle, request: &[u8]) -> Option<Bytes> {
    let answer = (request == REQUEST).then(|| Answer::of(handle))?;
    postcard::to_allocvec(&answer).ok().map(Bytes::from)
}

/// Answers for a node that serves no other calls, until it is dropped.
pub async fn answer_calls(handle: NodeHandle) {
    let mut calls = handle.incoming_calls();
    while let Some(call) = calls.recv().await {
        if let Some(response) = answer(&handle, call.request()) {
            handle.respond(call, response).await;
        }
    }
}

/// Waits until the process has compared its clock with those of the other machines, but at most two seconds.
pub async fn await_agreement() {
    let started = Instant::now();
    while estimate() == Estimate::Unknown && started.elapsed() < STARTUP {
        sleep(STARTUP_TICK).await;
    }
}

/// Keeps the cluster time current, until the future is dropped. The system clock loses its authority with this call,
/// so make the call before you start a task that deletes by age.
pub fn follow(client: &ManagerClient, managers: Vec<NodeId>) -> impl Future<Output = ()> + use<> {
    ESTIMATE.write().get_or_insert(Estimate::Unknown);
    let poller = Poller { client: client.with_timeout(TIMEOUT), managers, current_since: None };

    poller.run()
}

struct Poller {
    client: ManagerClient,
    managers: Vec<NodeId>,
    /// When the metadata was first found current. Until then, it may lack brokers.
    current_since: Option<Instant>,
}

impl Poller {
    async fn run(mut self) {
        let started = Instant::now();
        loop {
            let live = self.client.handle().live();
            let offset_ms = Clocks::read().offset_ms();
            self.poll(&live).await;

            if estimate() == Estimate::Unknown {
                self.check_metadata().await;
                let is_starting = self.current_since.unwrap_or(started).elapsed() < STARTUP;
                sleep(if is_starting { STARTUP_TICK } else { TICK }).await;
                continue;
            }

            let periods = u32::try_from(1 + live.len() / NODES_PER_PERIOD).unwrap_or(u32::MAX);
            let next_poll = Instant::now() + PERIOD * periods;
            while Instant::now() < next_poll
                && self.client.handle().live() == live
                && Clocks::read().offset_ms().abs_diff(offset_ms) <= TOLERANCE_MS
            {
                sleep(TICK).await;
            }
            self.check_metadata().await;
        }
    }

    async fn check_metadata(&mut self) {
        if self.current_since.is_none() && self.client.read_current().await.is_ok() {
            self.current_since = Some(Instant::now());
        }
    }

    async fn poll(&self, live: &[NodeId]) {
        let handle = self.client.handle();
        let mut calls: JoinSet<_> = live.iter().map(|node| ask(handle.clone(), *node)).collect();
        let mut readings = Vec::new();
        while let Some(reading) = calls.join_next().await {
            readings.extend(reading.ok().flatten());
        }
        let absent = self.absent(live, readings.len());

        let asked_ms = steady_ms();
        let Some(own) = Answer::of(handle).reading(asked_ms, steady_ms()) else { return };
        readings.push(own);

        if let Some(estimate) = &mut *ESTIMATE.write() {
            *estimate = estimate.after(&readings, absent);
        }
    }

    fn absent(&self, live: &[NodeId], answers: usize) -> Absent {
        let Some(current_since) = self.current_since else { return Absent::Awaited };
        let metadata = self.client.view().current();
        let mut nodes = metadata.brokers().map(|broker| broker.id()).chain(self.managers.iter().copied());

        if answers == live.len()
            && nodes.all(|node| node == self.client.handle().id() || live.contains(&node))
        {
            Absent::NoNode
        } else if current_since.elapsed() < PATIENCE {
            Absent::Awaited
        } else {
            Absent::GivenUp
        }
    }
}

async fn ask(handle: NodeHandle, node: NodeId) -> Option<Reading> {
    let asked_ms = steady_ms();
    let response = handle.call(node, Bytes::from_static(REQUEST), TIMEOUT).await.ok()?;

    postcard::from_bytes::<Answer>(&response).ok()?.reading(asked_ms, steady_ms())
}

#[cfg(test)]
mod tests {
    use super::*;

    const ANSWER: Answer = Answer { machine: 7, system_ms: 5_000, confirmed_ms: Some(4_000) };

    /// Nodes of other versions read these bytes.
    #[test]
    fn an_answer_keeps_its_bytes() {
        assert_eq!(postcard::to_allocvec(&ANSWER).unwrap(), [7, 0x90, 0x4e, 1, 0xc0, 0x3e]);
    }

    #[test]
    fn an_answer_counts_from_the_middle_of_its_call_unless_the_call_was_slow() {
        let reading = ANSWER.reading(100, 300).unwrap();
        assert_eq!((reading.system_ms, reading.confirmed_ms), (4_800, Some(3_800)));
        assert!(ANSWER.reading(100, 1_101).is_none());
    }
}
