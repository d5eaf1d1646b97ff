//! The checks on slow links (X35 to X37, and X46), which run before all other faults.
//!
//! The last host is stopped, and misses large commands and snapshots. Then the links become slow, that host returns, and clients
//! submit more commands. Once all replicas agree, [a leader dies](super::flooded_election). Then the usual faults and
//! clients begin, and the links stay slow until the healing.

use raft_core::{GroupId, LogIndex, Term};
use raft_net::sans_io::{Frame, FrameBody};
use raft_net::simulation::network::{self, Uplink};

use super::flooded_election::FloodedElection;
use super::traffic::Traffic;
use super::{Cluster, Event, What};
use crate::full::mutant::Mutant;
use crate::full::plan::{Death, Micros, SlowLinksPlan};
use crate::invariant::{Checked, Invariant, Violation};

const STEP: Micros = 100_000;
// The steps at which each phase begins. A leader keeps its log for a stopped host for five seconds.
const STOP: u64 = 20;
const WRITE_BACKLOG: u64 = 90;
const REST: u64 = WRITE_BACKLOG + 40;
const SLOW_DOWN: u64 = REST + 20;
const SUBMIT: u64 = SLOW_DOWN + 10;
const FINISH: u64 = SUBMIT + 60;
/// Several times what all payloads take.
const TIMEOUT: Micros = 300_000_000;
/// The size of the commands of the first group.
const SMALL_BYTES: usize = 1_500;

pub(super) struct SlowLinks {
    plan: SlowLinksPlan,
    pub(super) traffic: Traffic,
    /// The term of each group when the links became slow.
    terms: Vec<Term>,
    /// The commands since then.
    wanted: Vec<(GroupId, u64)>,
    /// The last entry of the first group, and when all replicas must have that entry.
    small: Option<(LogIndex, Micros)>,
    /// The last phase.
    election: Option<FloodedElection>,
}

impl SlowLinks {
    pub(super) fn new(plan: SlowLinksPlan) -> Self {
        Self {
            plan,
            traffic: Traffic::default(),
            terms: Vec::new(),
            wanted: Vec::new(),
            small: None,
            election: None,
        }
    }
}

impl Cluster {
    fn links(&mut self) -> &mut SlowLinks {
        self.slow_links.as_mut().expect("the checks on slow links are running")
    }

    pub(super) fn step_slow_links(&mut self) -> Checked {
        if let Some(election) = self.links().election.take() {
            return self.continue_election(election);
        }

        let step = self.now / STEP;
        self.check_terms()?;
        self.repeat_requests()?;

        match step {
            STOP => self.kill(self.hosts.len() - 1, Death::Kill)?,
            WRITE_BACKLOG..REST if step.is_multiple_of(5) => self.write_backlog()?,
            SLOW_DOWN => self.slow_down()?,
            SUBMIT..FINISH => self.submit_over_slow_links()?,
            FINISH.. if self.is_transfer_complete()? => {
                self.links().traffic.check()?;
                let plan = self.links().plan.clone();
                self.links().election = Some(FloodedElection::new(&plan, self.now));
            }
            _ => {}
        }

        self.schedule(self.now + STEP, Event::SlowLinks);
        Ok(())
    }

    fn continue_election(&mut self, mut election: FloodedElection) -> Checked {
        if election.step(self)? {
            self.slow_links = None;
            self.start_faults_and_clients();
        } else {
            self.links().election = Some(election);
            self.schedule(self.now + STEP, Event::SlowLinks);
        }
        Ok(())
    }

    fn write_backlog(&mut self) -> Checked {
        let largest = self.links().plan.largest;
        for process in self.hosts.iter_mut().filter_map(|host| host.process.as_mut()) {
            process.node.take_snapshot(GroupId::ROOT);
        }

        for (at, bytes) in [(1, 0), (2, largest), (3, largest / 8)] {
            self.ask(0, self.plan.groups[at].group, What::Submit, bytes, TIMEOUT)?;
        }
        Ok(())
    }

    fn slow_down(&mut self) -> Checked {
        let plan = self.links().plan.clone();
        self.trace.event(self.now, 0, "slow", None, 0, || format!("{plan:?}"));

        self.network.set_round_trip(plan.round_trip);
        for (host, uplink) in plan.uplinks.into_iter().enumerate() {
            let buffer_bytes =
                if self.mutant == Some(Mutant::OneLongQueue) { usize::MAX } else { uplink.buffer_bytes };
            self.network.limit(host, Uplink { buffer_bytes, ..uplink });
        }

        let terms = self.plan.groups.iter().map(|plan| self.highest_term(plan.group)).collect();
        self.links().terms = terms;
        self.links().traffic = Traffic::default();
        self.boot(self.hosts.len() - 1, None, Death::Kill)
    }

    fn submit_over_slow_links(&mut self) -> Checked {
        if self.has_small_record_arrived()? && self.workload.chance(200) {
            self.submit_small_record()?;
        }

        if self.workload.chance(80) {
            let largest = self.links().plan.largest as u64;
            let at = self.workload.between(1, self.plan.groups.len() as u64 - 1) as usize;
            let group = self.plan.groups[at].group;
            let host = self.workload.below(self.hosts.len() as u64) as usize;
            let bytes = self.workload.between(largest / 4, largest) as usize;

            let operation = self.ask(host, group, What::Submit, bytes, TIMEOUT)?;
            self.links().wanted.push((group, operation));
        }
        Ok(())
    }

    /// Submits a record to the first group, if its leader knows that all followers are in sync.
    fn submit_small_record(&mut self) -> Checked {
        let Some((leader, core)) = self.leading(0) else { return Ok(()) };
        if core.peers().any(|peer| core.is_probing(peer)) {
            return Ok(());
        }
        let index = core.log().last_index().next();

        let plan = &self.links().plan;
        let bytes_ahead = plan.uplinks[leader].buffer_bytes + 2 * plan.largest;
        let allowed = bytes_ahead as u64 * 1_000_000 / plan.rate + plan.round_trip + 5 * STEP;
        self.links().small = Some((index, self.now + allowed));

        self.ask(leader, self.plan.groups[0].group, What::Submit, SMALL_BYTES, TIMEOUT).map(drop)
    }

    fn has_small_record_arrived(&mut self) -> Checked<bool> {
        let Some((index, deadline)) = self.links().small else { return Ok(true) };
        let group = self.plan.groups[0].group;
        let lacks_it =
            |host: &usize| self.core(*host, group).is_none_or(|core| core.log().last_index() < index);

        match (0..self.hosts.len()).find(lacks_it) {
            Some(host) if self.now > deadline => Err(Violation::by(
                self.hosts[host].id(),
                Invariant::X37,
                format!("still lacks entry {index}"),
            )
            .within(group)),
            lacking => Ok(lacking.is_none()),
        }
    }

    fn is_transfer_complete(&mut self) -> Checked<bool> {
        let wanted = self.links().wanted.clone();
        let is_done =
            wanted.into_iter().all(|(group, operation)| self.oracle.clients.is_done(group, operation));
        let is_complete = self.has_small_record_arrived()? && is_done && self.oracle.agreement().is_ok();

        if !is_complete && self.now > TIMEOUT {
            return Err(Violation::new(
                Invariant::X35,
                "a command or a snapshot has not crossed the slow links",
            ));
        }
        Ok(is_complete)
    }

    fn highest_term(&self, group: GroupId) -> Term {
        let cores = (0..self.hosts.len()).filter_map(|host| self.core(host, group));
        cores.map(|core| core.hard_state().term).max().unwrap_or_default()
    }

    fn check_terms(&self) -> Checked {
        let terms = self.slow_links.iter().flat_map(|links| &links.terms);

        match self.plan.groups.iter().zip(terms).find(|(plan, term)| self.highest_term(plan.group) > **term) {
            Some((plan, term)) => {
                Err(Violation::new(Invariant::X35, format!("has left term {term}")).within(plan.group))
            }
            None => Ok(()),
        }
    }

    fn repeat_requests(&mut self) -> Checked {
        let now = self.now;
        for frame in self.links().traffic.repeats(now) {
            let host = frame.from.as_u64() as usize - 1;
            self.send(host, self.hosts[host].replica, frame)?;
        }
        Ok(())
    }

    /// Shows the mutants a frame that a host sends.
    pub(super) fn watch_slow_link(&mut self, host: usize, frame: &Frame) {
        let Some(links) = &mut self.slow_links else { return };
        links.traffic.sent(self.now, frame, self.mutant);

        if let FrameBody::Withdraw { terms } = &frame.content
            && frame.content.barrier_token().is_some()
            && self.mutant == Some(Mutant::SentMeansArrived)
            && host == 0
        {
            let content = FrameBody::WithdrawReply { terms: terms.clone() };
            let echo = Box::new(Frame { group: frame.group, from: frame.to, to: frame.from, content });
            let life = self.hosts[host].life;
            self.schedule(self.now, Event::Network(network::Event::Late { to: host, life, frame: echo }));
        }
    }
}
