//! Runs the real [`ShareLeader`] on the leader of a partition, as `ShareRuntime` and the task for dead letters do in the product.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;

use broker_core::record::LeaderEpoch;
use broker_core::service::{Leadership, PartitionView};
use broker_core::share::{Change, Outcome as Fate, Settle, ShareLeader, Transition};
use raft_core::Time;
use raft_net::Outcome;

use super::tasks::Place;
use super::transactions::Replica;
use super::{Cluster, What};
use crate::full::mutant::Mutant;
use crate::full::plan::Micros;
use crate::invariant::Checked;

/// The longest pause between two looks at the locks, and between two attempts to write letters. So an acknowledgement can find a
/// lock that has expired and is still there.
const LOOK: Micros = 60_000;
/// The pause before a command is repeated.
const PAUSE: Micros = 50_000;
/// The longest way to the dead-letter topic or the managers, or back.
const LETTER: Micros = 30_000;

/// Requests keep it beyond its epoch, as in the product.
pub(super) type Running = Rc<RefCell<Leader>>;
type Waiter = Box<dyn FnOnce(&mut Cluster) -> Checked>;

pub(super) struct Leader {
    pub(super) real: ShareLeader,
    pub(super) epoch: LeaderEpoch,
    pub(super) host: usize,
    pub(super) replica: Replica,
    /// The reset at which it has each group.
    pub(super) resets: BTreeMap<u64, u64>,
    /// Each with the number of the change that it waits for.
    waiters: Vec<(u64, Waiter)>,
    is_replicating: bool,
    is_asking: bool,
}

impl Leader {
    /// The view of the partition, while this replica serves it in this epoch.
    pub(super) fn serving(&self) -> Option<PartitionView> {
        Some(*self.replica.shared.view.borrow()).filter(|it| it.leadership == Leadership::Serving(self.epoch))
    }
}

impl Cluster {
    /// The leader on a host, which starts with the first request of its epoch.
    pub(super) fn share_leader(&mut self, host: usize) -> Option<Running> {
        let replica = self.replica(host, self.shares.group())?;
        let epoch = replica.shared.view.borrow().serving().ok()?;
        let is_current =
            |it: &&Running| (it.borrow().epoch, it.borrow().replica.place) == (epoch, replica.place);
        let (real, resets) = match self.shares.leaders.get(&host).filter(is_current) {
            Some(running) if self.mutant != Some(Mutant::M157) || running.borrow().real.has_changes() => {
                return Some(running.clone());
            }
            _ => replica.shared.state.ledger(|ledger| {
                let resets = ledger.groups().map(|(of, _)| (of.group, of.reset)).collect();
                (ShareLeader::load(epoch, ledger, |group| self.shares.known_policy(host, group)), resets)
            }),
        };
        self.note(host, "share+", self.shares.partition, 0, || format!("epoch {epoch}"));
        let sleeps = self.mutant == Some(Mutant::M159) && !real.archiving(1).is_empty();
        let leader = Leader {
            real,
            epoch,
            host,
            replica,
            resets,
            waiters: Vec::new(),
            is_replicating: false,
            is_asking: false,
        };
        let running = Rc::new(RefCell::new(leader));
        self.shares.leaders.insert(host, running.clone());
        self.while_leading(&running, LOOK, Self::watch_locks);
        if !sleeps {
            self.while_leading(&running, LOOK, Self::send_letters);
        }
        Some(running)
    }

    /// Runs a task after a random time, unless the leadership has ended by then.
    fn while_leading(
        &mut self,
        running: &Running,
        longest: Micros,
        task: impl FnOnce(&mut Self, &Running) -> Checked + 'static,
    ) {
        let (place, running, delay) =
            (running.borrow().replica.place, running.clone(), self.shares.rng.between(1, longest));
        self.after(place, delay, move |it| {
            let leads = running.borrow().serving().is_some();
            if leads { task(it, &running) } else { Ok(()) }
        });
    }

    fn watch_locks(&mut self, running: &Running) -> Checked {
        self.while_leading(running, LOOK, Self::watch_locks);
        self.submit_changes(running)
    }

    /// Calls `then` once the change with this number is committed. If the leadership ends first, the worker gets no answer.
    pub(super) fn after_commit(
        &mut self,
        running: &Running,
        number: u64,
        then: impl FnOnce(&mut Self) -> Checked + 'static,
    ) -> Checked {
        if running.borrow().real.committed() >= number {
            return then(self);
        }
        running.borrow_mut().waiters.push((number, Box::new(then)));
        self.submit_changes(running)
    }

    /// Ends the locks that have expired, and submits the next command unless one is in flight.
    pub(super) fn submit_changes(&mut self, running: &Running) -> Checked {
        self.ask_managers(running);
        let mut leader = running.borrow_mut();
        if leader.is_replicating || leader.serving().is_none() {
            return Ok(());
        }
        leader.real.tick(Time::from_micros(self.now));
        let Some(settle) = leader.real.next_settle() else { return Ok(()) };
        let is_release = |it: &Change| matches!(it.transition, Transition::Records(_, Fate::Failed(_)));
        let is_early = self.mutant == Some(Mutant::M154) && settle.changes.iter().all(is_release);
        if is_early {
            leader.real.settled(&settle);
        }
        leader.is_replicating = true;
        let (at, running, command) = ((leader.host, self.shares.group()), running.clone(), settle.to_bytes());
        drop(leader);
        self.note(at.0, "settle", Some(at.1), 0, || format!("{settle:?}"));
        self.repeat_old_settle(at.0)?;
        self.shares.settles.push(settle.clone());
        self.shares.submitted_at = self.now;
        self.ask_node(at, What::Submit, &command, move |it, outcome| {
            // The broker may have stopped waiting just before.
            let is_late = it.healing.is_none() && it.shares.rng.chance(30);
            if is_late || !matches!(outcome, Outcome::Done(answer) if answer == Settle::APPLIED) {
                it.while_leading(&running, PAUSE, Self::go_on_replicating);
                return Ok(());
            }
            if !is_early {
                running.borrow_mut().real.settled(&settle);
            }
            it.go_on_replicating(&running)
        })
    }

    /// Asks the next question, unless one is in flight. Some get no answer, not even through another broker.
    fn ask_managers(&mut self, running: &Running) {
        let mut leader = running.borrow_mut();
        let Some(question) = (!leader.is_asking).then(|| leader.real.next_question()).flatten() else {
            return;
        };
        leader.is_asking = true;
        let (shares, is_lost) = (&self.shares, self.healing.is_none() && self.transactions.rng.chance(300));
        let of_broker =
            question.groups.iter().map(|it| (*it, shares.known_policy(leader.host, *it))).collect();
        let policies = match (self.mutant, is_lost) {
            (Some(Mutant::M176), _) | (Some(Mutant::M177), true) => Some(of_broker),
            (_, true) => None,
            (_, false) => Some(question.groups.iter().map(|it| (*it, shares.policy(*it))).collect()),
        };
        drop(leader);
        self.while_leading(running, LETTER, |it, running| {
            let mut leader = running.borrow_mut();
            leader.real.answered(question, policies);
            leader.is_asking = false;
            drop(leader);
            it.submit_changes(running)
        });
    }

    fn go_on_replicating(&mut self, running: &Running) -> Checked {
        let mut leader = running.borrow_mut();
        let committed = leader.real.committed();
        let done: Vec<_> = leader.waiters.extract_if(.., |(number, _)| *number <= committed).collect();
        leader.is_replicating = false;
        drop(leader);
        done.into_iter().try_for_each(|(_, then)| then(self))?;
        self.submit_changes(running)
    }

    /// Sometimes an earlier command of any leader gets into the log once more, most often after a reset.
    fn repeat_old_settle(&mut self, host: usize) -> Checked {
        let (rng, settles) = (&mut self.shares.rng, &self.shares.settles);
        let recent = &settles[settles.len().saturating_sub(8)..];
        let has_reset =
            recent.iter().flat_map(|it| &it.changes).any(|it| matches!(it.transition, Transition::Begin(_)));
        let old =
            rng.pick(recent).filter(|_| rng.chance(if has_reset { 600 } else { 50 })).map(Settle::to_bytes);
        let Some(old) = old.filter(|_| self.healing.is_none()) else { return Ok(()) };
        self.ask_node((host, self.shares.group()), What::Submit, &old, |_, _| Ok(()))
    }

    /// Writes some letters of one group. The topic may refuse them, or its answer may be lost. If the managers know no
    /// dead-letter topic, the letters are given up.
    fn send_letters(&mut self, running: &Running) -> Checked {
        let (is_healed, rng) = (self.healing.is_some(), &mut self.shares.rng);
        let waiting = running.borrow().real.archiving(rng.between(1, 20) as usize);
        let Some(letters) = rng.pick(&waiting).cloned() else {
            self.while_leading(running, LOOK, Self::send_letters);
            return Ok(());
        };
        let is_written = is_healed || !rng.chance(self.shares.refusals);
        let is_answered = is_written && (is_healed || rng.chance(900));
        let (delay, running) = (rng.below(LETTER), running.clone());
        let has_letters = self.shares.policy(letters.of.group).has_dead_letters;
        if self.mutant == Some(Mutant::M155) {
            running.borrow_mut().real.archived(&letters, true);
        }
        // The letters arrive even if their sender has died.
        self.after(Place::Client, delay, move |it| {
            if is_written && has_letters {
                it.shares.book.borrow_mut().written(&letters);
            }
            it.while_leading(&running, LETTER, move |it, running| {
                if is_answered {
                    running.borrow_mut().real.archived(&letters, has_letters);
                }
                it.while_leading(running, LOOK, Self::send_letters);
                it.submit_changes(running)
            });
            Ok(())
        });
        Ok(())
    }
}
