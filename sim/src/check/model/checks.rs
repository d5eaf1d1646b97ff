//! Reports each step of a search to the invariants, and brings the history of the state up to date.
//!
//! Most steps change neither a log nor a commit index nor who leads, and cost nothing here.

use super::raft_core::{ReplicaId, RoleKind, Term};

use super::input::Input;
use super::invariants::{Commit, EntryNo, History};
use super::replica::id;
use super::state::State;
use super::steps::{Model, Step};
use crate::invariant::{Checked, ensure};

impl Model {
    /// Checks the replica at `at`, which has changed, against the others and against the history of the state.
    pub(super) fn check_step(
        &mut self,
        state: &mut State,
        at: usize,
        before: u32,
        step: Step,
        input: Input,
    ) -> Checked {
        let (was, is) = (self.summaries[before as usize], self.summaries[step.next as usize]);
        let me = id(at as u8 + 1);
        if step.led > Term::ZERO {
            let mut history = self.histories.get(state.history).clone();
            history.elect(me, step.led.as_u64() as u32, is.log, &self.logs.entries)?;
            state.history = self.histories.number(history);
        }
        if is.commit > was.commit {
            // A leader may commit and hand over in one step.
            let leader = [was, is].into_iter().find(|summary| summary.role == RoleKind::Leader);
            let term = leader.map_or(step.led, |leader| leader.term);
            let history = self.commit(state, me, term, was.log, step.next)?;
            state.history = self.histories.number(history);
        }
        let (history, entries) = (self.histories.get(state.history), &self.logs.entries);
        if is.durable != was.durable && !matches!(input, Input::Damage { .. }) {
            history.check_cut(me, was.durable, is.durable, entries)?;
        }
        if is.log != was.log {
            let leads_on = [was.role, is.role] == [RoleKind::Leader; 2] && was.term == is.term;
            ensure!(
                !leads_on || entries.holds(is.log, was.log),
                R2,
                me.node.as_u64(),
                "leads term {}, had the log {} and has {}",
                is.term,
                self.logs.show(was.log),
                self.logs.show(is.log)
            );
            history.check_changes(me, is.log, entries)?;
        }
        if is.log != was.log || is.durable != was.durable {
            for other in 0..self.scope().replicas() {
                let other = self.summaries[state.replicas[other] as usize];
                for mine in [is.log, is.durable] {
                    self.logs.check_match(me, mine, other.log)?;
                    self.logs.check_match(me, mine, other.durable)?;
                }
            }
        }
        Ok(())
    }

    /// The history after a replica has raised its commit index. `term` is the one that it leads; zero when it follows.
    fn commit(
        &self,
        state: &State,
        me: ReplicaId,
        term: Term,
        log_before: EntryNo,
        replica: u32,
    ) -> Checked<History> {
        let (is, entries) = (self.summaries[replica as usize], &self.logs.entries);
        let mut history = self.histories.get(state.history).clone();
        if is.commit <= history.committed() || term == Term::ZERO {
            history.check_committed(me, is.log, is.commit, entries)?;
            return Ok(history);
        }
        // A membership that the leader appends after it has committed is not in force yet.
        let in_force = entries.ancestor(is.log, entries.index(log_before).max(is.commit));
        let commit = Commit {
            leader: me,
            term: term.as_u64() as u32,
            log: is.log,
            index: is.commit,
            membership: entries.membership(in_force),
        };
        let replicas = &state.replicas[..self.scope().replicas()];
        history.commit(&commit, entries, |voter, no| {
            let mut held = replicas.iter().map(|number| self.replica(*number));
            held.any(|held| held.raft.me() == voter && held.image.has_held(no, entries))
        })?;
        for number in replicas {
            let (other, leader) = (self.summaries[*number as usize], self.replica(*number).raft.me());
            if other.role == RoleKind::Leader {
                history.check_complete(leader, other.term.as_u64() as u32, other.log, entries)?;
            }
        }
        Ok(history)
    }
}
