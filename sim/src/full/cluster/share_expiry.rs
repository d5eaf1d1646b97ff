//! Share groups that workers use now and then, and their expiry (X21). The real [`Expiry`] runs beside the group coordinator, and
//! keeps the uses in its log. A map stands for the metadata.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use broker_coordinators::coordinator::LogTime;
use broker_coordinators::group::GroupCoordinator;
use broker_coordinators::share::{Expiry, RecentUses, Round, UseQuestion, UseReport};
use broker_core::record::LeaderEpoch;
use broker_core::service::group::GroupName;

use super::Cluster;
use super::tasks::{Call, Place, Then};
use crate::full::mutant::Mutant;
use crate::full::plan::{Micros, OFFSETS};
use crate::invariant::{Checked, Invariant, Violation};
use crate::rng::{Rng, Stream};

/// The time from the questions of a round to its end.
const ROUND: Micros = 100_000;
const GROUPS_MAX: usize = 4;

pub(super) struct IdleShares {
    rng: Rng,
    /// `None` if the history has no such groups.
    expiration: Option<Duration>,
    groups: BTreeMap<GroupName, ShareGroup>,
    /// What the process of each host remembers.
    recent: BTreeMap<usize, (Place, RecentUses)>,
}

struct ShareGroup {
    /// The host that serves it.
    host: usize,
    /// When it was used, and which process has seen that.
    uses: Vec<(LogTime, Place)>,
}

/// One coordinator.
#[derive(Clone)]
struct Tenure {
    host: usize,
    epoch: LeaderEpoch,
    expiry: Rc<RefCell<Expiry>>,
}

impl IdleShares {
    pub(super) fn new(seed: u64, is_on: bool) -> Self {
        let mut rng = Rng::new(seed, Stream::Shares);
        let expiration = is_on.then(|| Duration::from_millis(rng.between(300, 1_500)));
        Self { rng, expiration, groups: BTreeMap::new(), recent: BTreeMap::new() }
    }
}

impl Cluster {
    pub(super) fn start_idle_shares(&mut self) {
        if self.idle_shares.expiration.is_some() {
            // Idle times are measured by the wall clock.
            self.transactions.habits.has_wrong_clocks = false;
            self.after(Place::Client, 0, Self::use_share_group);
        }
    }

    /// A worker visits a group, or creates one. Visits are about as far apart as the expiration.
    fn use_share_group(&mut self) -> Checked {
        let IdleShares { rng, expiration, groups, .. } = &mut self.idle_shares;
        let Some(expiration) = expiration.filter(|_| self.healing.is_none()) else { return Ok(()) };
        if groups.len() < GROUPS_MAX {
            let host = rng.below(self.hosts.len() as u64) as usize;
            groups.insert(GroupName::new(format!("q{}", self.now)), ShareGroup { host, uses: Vec::new() });
        }
        let chosen = rng.below(groups.len() as u64) as usize;
        let (name, host) =
            groups.iter().nth(chosen).map(|(name, it)| (name.clone(), it.host)).expect("it exists");
        let pause = 1 + rng.below(expiration.as_micros() as Micros / 3);
        self.after(Place::Client, pause, Self::use_share_group);
        self.after(self.place(host), 0, move |it| {
            let (wall, place) = (it.wall(), it.place(host));
            it.recent_uses(host).note(name.as_str(), wall);
            it.idle_shares.groups.entry(name).and_modify(|group| group.uses.push((wall, place)));
            Ok(())
        });
        Ok(())
    }

    /// A host has become the group coordinator.
    pub(super) fn start_expiry(&mut self, host: usize, epoch: LeaderEpoch) {
        if self.idle_shares.expiration.is_some() {
            let expiry = Rc::new(RefCell::new(Expiry::new(Duration::from_micros(ROUND / 2))));
            self.begin_expiry_round(Tenure { host, epoch, expiry });
        }
    }

    fn begin_expiry_round(&mut self, tenure: Tenure) {
        let place = self.place(tenure.host);
        for broker in 0..self.hosts.len() {
            let (id, expiry) = (self.hosts[broker].id(), tenure.expiry.clone());
            let question =
                UseQuestion { coordinator: OFFSETS, since: expiry.borrow().since(id), after: String::new() };
            let is_blind = self.mutant == Some(Mutant::WorkersElsewhereUnseen) && broker != tenure.host;
            let serve = move |it: &mut Self, respond: Then<UseReport>| {
                let wall = it.wall();
                let report = it.recent_uses(broker).report(&question, wall, |_| !is_blind);
                respond(it, report)
            };
            self.remote(Call::Mark, (place, broker), ROUND - 1, serve, move |it, report| {
                report.into_iter().for_each(|report| expiry.borrow_mut().hear(id, it.wall(), report));
                Ok(())
            });
        }
        let roster = self.oracle.model(OFFSETS).roster();
        let logged = roster.map(|roster| roster.share_uses.clone()).unwrap_or_default();
        let begun = self.wall();
        self.after(place, ROUND, move |it| it.end_expiry_round(tenure, begun, logged));
    }

    /// `logged` is what the log had when the round began.
    fn end_expiry_round(
        &mut self,
        tenure: Tenure,
        begun: LogTime,
        logged: BTreeMap<GroupName, LogTime>,
    ) -> Checked {
        let Tenure { host, epoch, .. } = tenure;
        let clock = self.hosts[host].process.as_ref().map(|process| process.clock(self.now));
        let stored = self.read_local::<GroupCoordinator, _>(host, |store| store.share_uses().clone());
        let leads = self.serving::<GroupCoordinator>(host) == Ok(epoch);
        let (true, Some(now), Some(stored), Some(expiration)) =
            (leads, clock, &stored, self.idle_shares.expiration)
        else {
            return Ok(());
        };
        let groups = &self.idle_shares.groups.keys().cloned().collect();
        let brokers_of = |group: &GroupName| match self.mutant {
            Some(Mutant::SilentBrokerTakenForIdle) => BTreeSet::new(),
            _ => [self.hosts[self.idle_shares.groups[group].host].id()].into(),
        };
        let round = Round { now, wall: self.wall(), expiration, groups, stored };
        let due = tenure.expiry.borrow_mut().end_round(round, brokers_of);
        self.use_driver::<GroupCoordinator>(host, |driver, _| {
            driver.coordinator().note_share_uses(due.notes)
        })?;
        self.begin_expiry_round(tenure);
        if due.expired.is_empty() {
            return Ok(());
        }
        self.read_current::<GroupCoordinator, ()>(
            host,
            |_| (),
            move |it, confirmed| {
                if confirmed.is_none() || it.serving::<GroupCoordinator>(host) != Ok(epoch) {
                    return Ok(());
                }
                due.expired
                    .iter()
                    .try_for_each(|name| it.expire_share_group(host, name, begun, logged.get(name).copied()))
            },
        )
    }

    /// A use before the round counts if the log has it, or if the process that has seen it still runs.
    fn expire_share_group(
        &mut self,
        host: usize,
        name: &GroupName,
        begun: LogTime,
        logged: Option<LogTime>,
    ) -> Checked {
        let Some(group) = self.idle_shares.groups.remove(name) else { return Ok(()) };
        self.note(host, "expire", Some(OFFSETS), 0, || name.to_string());
        let known = group.uses.iter().filter(|(at, place)| *at < begun && self.is_alive(*place));
        let idle = known.map(|(at, _)| *at).chain(logged).max().map(|last| begun.since(last));
        if idle.is_some() && idle < self.idle_shares.expiration {
            let seen = format!("expires share group {name}, which was used {idle:?} before");
            return Err(Violation::by(self.hosts[host].id(), Invariant::X21, seen).within(OFFSETS));
        }
        Ok(())
    }

    /// Once no worker uses them, all groups expire, and the log forgets them.
    pub(super) fn check_idle_shares(&mut self) -> Checked {
        if self.idle_shares.expiration.is_none() {
            return Ok(());
        }
        let logged =
            self.oracle.model(OFFSETS).roster().into_iter().flat_map(|roster| roster.share_uses.keys());
        match self.idle_shares.groups.keys().chain(logged).next() {
            Some(name) => {
                Err(Violation::new(Invariant::X21, format!("keeps the idle share group {name}"))
                    .within(OFFSETS))
            }
            None => Ok(()),
        }
    }

    fn recent_uses(&mut self, host: usize) -> &mut RecentUses {
        let place = self.place(host);
        let (process, uses) =
            self.idle_shares.recent.entry(host).or_insert_with(|| (place, RecentUses::default()));
        if core::mem::replace(process, place) != place {
            *uses = RecentUses::default();
        }
        uses
    }

    fn wall(&self) -> LogTime {
        LogTime::from_millis(self.now / 1_000)
    }
}
