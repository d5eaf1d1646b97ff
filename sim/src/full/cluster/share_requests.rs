//! What a broker does with the requests of workers, as the handle of a share-partition does in the product.

use broker_core::record::{Isolation, LeaderEpoch, Offset};
use broker_core::service::CommittedRead;
use broker_core::service::share::{Acknowledgements, AcquireLimit, Acquired, LockOwner};
use broker_core::share::{Offer, Subscription};
use raft_core::Time;

use super::Cluster;
use super::share_leaders::Running;
use super::tasks::Then;
use crate::full::mutant::Mutant;
use crate::full::plan::Micros;
use crate::invariant::{Checked, Invariant};

/// How long a read takes, and one in twenty. Other workers, resets, retention and passes overtake it meanwhile.
const READ: Micros = 2_000;
const SLOW_READ: Micros = 200_000;

/// Locked records, and the epoch of their leader.
pub(super) type Lease = (LeaderEpoch, Acquired);

impl Cluster {
    /// A worker asks for records. It gets `None` if there are none, or if this host does not lead.
    pub(super) fn acquire(
        &mut self,
        (host, group): (usize, u64),
        owner: LockOwner,
        limit: AcquireLimit,
        respond: Then<Option<Lease>>,
    ) -> Checked {
        let Some(running) = self.share_leader(host) else { return respond(self, None) };
        let (of, mut leader) = (self.as_broker_knows(group), running.borrow_mut());
        let start = self.shares.starts[group as usize][of.reset as usize];
        let policy = self.shares.known_policy(host, group);
        leader.real.configure(group, policy);
        let number = leader.real.begin(of, start, policy);
        let reset = leader.resets.entry(group).or_default();
        *reset = of.reset.max(*reset);
        drop(leader);
        self.after_commit(&running.clone(), number, move |it| {
            let Some(offer) = it.offer(&running, group, limit.bytes)? else {
                return it.submit_changes(&running).and_then(|()| respond(it, None));
            };
            let longest = if it.healing.is_none() && it.shares.rng.chance(50) { SLOW_READ } else { READ };
            let (place, delay) = (it.place(host), it.shares.rng.below(longest));
            it.after(place, delay, move |it| {
                let lease = it.lock_records(&running, (group, owner), &offer, limit)?;
                it.submit_changes(&running)?;
                respond(it, Some(lease).filter(|(_, acquired)| !acquired.records.is_empty()))
            });
            Ok(())
        })
    }

    /// A group in the metadata of a broker, which may lack the last reset.
    fn as_broker_knows(&mut self, group: u64) -> Subscription {
        let is_behind = self.healing.is_none() && self.shares.rng.chance(200);
        Subscription { group, reset: self.shares.current(group).reset.saturating_sub(is_behind.into()) }
    }

    /// Reads the records that a group wants. One read in a hundred fails.
    fn offer(&mut self, running: &Running, group: u64, bytes: usize) -> Checked<Option<Offer>> {
        let mut leader = running.borrow_mut();
        let Some(view) = leader.serving() else { return Ok(None) };
        leader.real.start_at(group, view.log_start);
        let Some((offsets, _)) = leader.real.wanted(group, &view) else { return Ok(None) };
        let read = leader.replica.read(offsets.start, offsets.end, bytes);
        self.shares.is_unreadable = read.is_err();
        let unreadable = |it: &Self, from: Offset, why: String| {
            it.share_violation(
                leader.host,
                (Invariant::X19, format!("leads, and cannot read offset {from}: {why}")),
            )
        };
        let nothing = || CommittedRead { batches: Vec::new(), aborted: Vec::new() };
        let read = match (read, self.shares.policy(group).isolation) {
            (Err(_), _) if self.cleaners.has_damage => None,
            (Err(why), _) => return Err(unreadable(self, offsets.start, why)),
            _ if self.healing.is_none() && self.shares.rng.chance(10) => {
                (self.mutant == Some(Mutant::M158)).then(nothing)
            }
            (Ok(read), Isolation::ReadCommitted) => read.finish_committed(),
            (Ok(read), Isolation::ReadUncommitted) => {
                Some(CommittedRead { batches: read.finish(), ..nothing() })
            }
        };
        let offer = read.map(|read| Offer::new(offsets.clone(), read)).transpose();
        offer.map_err(|why| unreadable(self, offsets.start, why.to_string()))
    }

    fn lock_records(
        &mut self,
        running: &Running,
        (group, owner): (u64, LockOwner),
        offer: &Offer,
        limit: AcquireLimit,
    ) -> Checked<Lease> {
        let (now, mut leader) = (self.now, running.borrow_mut());
        let acquired =
            leader.real.acquire(Time::from_micros(now), group, self.as_leader_knows(owner), offer, limit);
        let acquired = Acquired { batches: offer.cut(&acquired.records), ..acquired };
        let (host, epoch, of) =
            (leader.host, leader.epoch, Subscription { group, reset: leader.resets[&group] });
        self.note(host, "acquire", self.shares.partition, acquired.count(), || {
            format!("{of:?} {owner:?} {:?}", acquired.records)
        });
        let records = self.oracle.model(self.shares.group()).records().expect("share groups keep them");
        let checked = self.shares.book.borrow_mut().delivered(now, (epoch, of), owner, &acquired, records);
        checked.map(|()| (epoch, acquired)).map_err(|breach| self.share_violation(host, breach))
    }

    /// A mutant does not tell owners apart.
    fn as_leader_knows(&self, owner: LockOwner) -> LockOwner {
        if self.mutant == Some(Mutant::M156) { LockOwner(0) } else { owner }
    }

    /// A worker ends or renews locks, and hears whether that is done.
    pub(super) fn acknowledge(
        &mut self,
        (host, group): (usize, u64),
        acks: Acknowledgements,
        respond: Then<bool>,
    ) -> Checked {
        let running = self.share_leader(host).filter(|it| acks.leased_in <= Some(it.borrow().epoch));
        let Some(running) = running else { return respond(self, false) };
        let (now, known, mut leader) = (self.now, self.as_broker_knows(group), running.borrow_mut());
        let passed = Acknowledgements { owner: self.as_leader_knows(acks.owner), ..acks.clone() };
        let taken = leader.real.acknowledge(Time::from_micros(now), known, &passed);
        // If the metadata has a later reset than the leader, the worker has no locks under it.
        let reset = leader.resets.get(&group).map_or(known.reset, |reset| known.reset.max(*reset));
        let at = (leader.epoch, Subscription { group, reset });
        drop(leader);
        self.note(host, "ack", self.shares.partition, taken.is_ok().into(), || {
            format!("{acks:?}: {taken:?}")
        });
        let checked = self.shares.book.borrow_mut().acknowledged(now, at, &acks, taken.is_ok());
        checked.map_err(|breach| self.share_violation(host, breach))?;
        let Ok(number) = taken else { return respond(self, false) };
        self.after_commit(&running, if self.mutant == Some(Mutant::M150) { 0 } else { number }, move |it| {
            it.shares.book.borrow_mut().answered(at, &acks);
            respond(it, true)
        })
    }

    /// The connection of a worker has closed.
    pub(super) fn end_session(&mut self, host: usize, owner: LockOwner) -> Checked {
        let Some(running) = self.share_leader(host) else { return Ok(()) };
        running.borrow_mut().real.release(owner);
        self.shares.book.borrow_mut().released(running.borrow().epoch, owner);
        self.submit_changes(&running)
    }
}
