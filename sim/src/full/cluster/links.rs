//! A lasting cut between two brokers, and the calls that go around it by the real [`Routes`].
//!
//! The cut stays when all other faults have ended. It loses every call between the two, and no frame of Raft: both ends would go on
//! leading with a third replica anyway. This mirrors `links.rs` of `broker-server`.

use std::collections::BTreeMap;

use broker_coordinators::transaction::Routes;
use raft_core::{GroupId, NodeId, Time};

use super::Cluster;
use super::tasks::{Call, Then};
use crate::full::mutant::Mutant;
use crate::full::plan::Micros;
use crate::invariant::Checked;
use crate::rng::mix;

#[derive(Default)]
pub(super) struct Links {
    /// A number that chooses the two hosts. `None` in three of four histories, whose brokers use no relay.
    cut: Option<u64>,
    routes: BTreeMap<usize, Routes>,
}

impl Links {
    pub(super) fn new(seed: u64) -> Self {
        let number = mix(!seed);
        Self { cut: number.is_multiple_of(4).then_some(number / 4), ..Self::default() }
    }
}

impl Cluster {
    /// Lets `serve` run on the host that is taken for the leader of a group. `then` gets the answer, if one arrives.
    pub(super) fn call_leader<T: 'static>(
        &mut self,
        call: Call,
        (host, group): (usize, GroupId),
        serve: impl FnOnce(&mut Self, usize, Then<T>) -> Checked + Clone + 'static,
        then: impl FnOnce(&mut Self, Option<T>) -> Checked + 'static,
    ) {
        let (leader, time) = (self.route(group), self.transactions.habits.call_time);
        if self.lasting_cut().is_none() || self.mutant == Some(Mutant::M175) {
            return self.over_link(call, (host, leader), time, serve, then);
        }
        let of_relay = serve.clone();
        let pass_on = move |it: &mut Self, relay: usize, respond: Then<Option<T>>| {
            let leader = it.route(group);
            it.over_link(call, (relay, leader), time, of_relay, respond);
            Ok(())
        };
        let or_relay = move |it: &mut Self, answer: Option<T>| {
            let (now, others) = (Time::from_micros(it.now), it.others(host));
            match answer.is_none().then(|| it.routes(host).relay(now, others)).flatten() {
                Some(relay) => {
                    let relay = it.hosts.iter().position(|host| host.id() == relay).expect("it is a host");
                    it.over_link(call, (host, relay), 2 * time, pass_on, |it, answer| {
                        then(it, answer.flatten())
                    });
                    Ok(())
                }
                None => then(it, answer),
            }
        };
        let (now, id, others) = (Time::from_micros(self.now), self.hosts[leader].id(), self.others(host));
        if self.routes(host).is_direct(now, id, others) {
            self.over_link(call, (host, leader), time, serve, or_relay);
        } else {
            self.soon(self.place(host), |it| or_relay(it, None));
        }
    }

    fn over_link<T: 'static>(
        &mut self,
        call: Call,
        (from, to): (usize, usize),
        timeout: Micros,
        serve: impl FnOnce(&mut Self, usize, Then<T>) -> Checked + Clone + 'static,
        then: impl FnOnce(&mut Self, Option<T>) -> Checked + 'static,
    ) {
        let is_cut = self.lasting_cut().is_some_and(|cut| cut == (from, to) || cut == (to, from));
        let serve = move |it: &mut Self, respond| if is_cut { Ok(()) } else { serve(it, to, respond) };
        self.remote(call, (self.place(from), to), timeout, serve, move |it, answer| {
            if answer.is_none() && from != to {
                let (now, id) = (Time::from_micros(it.now), it.hosts[to].id());
                it.routes(from).missed(now, id);
            }
            then(it, answer)
        });
    }

    /// Two neighbours, if there is a third host.
    fn lasting_cut(&self) -> Option<(usize, usize)> {
        let hosts = self.hosts.len();
        let first = (self.transactions.links.cut.filter(|_| hosts >= 3)? % hosts as u64) as usize;
        Some((first, (first + 1) % hosts))
    }

    fn routes(&mut self, host: usize) -> &mut Routes {
        self.transactions.links.routes.entry(host).or_default()
    }

    fn others(&self, host: usize) -> std::vec::IntoIter<NodeId> {
        let others = (0..self.hosts.len()).filter(|other| *other != host);
        others.map(|other| self.hosts[other].id()).collect::<Vec<_>>().into_iter()
    }
}
