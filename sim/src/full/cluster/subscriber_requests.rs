//! What a broker does around the coordinator for the members of `subscribers.rs`, and the mutants of that.

use std::cell::Cell;
use std::rc::Rc;
use std::sync::Arc;

use broker_coordinators::coordinator::CoordinatorError;
use broker_coordinators::group::store::{Applied, Command};
use broker_coordinators::group::{FixedView, GroupCoordinator, Reply, Request};
use broker_core::service::group::{
    ConsumerHeartbeat, GroupError, Heartbeat, JoinGroup, PartitionSet, SyncGroup,
};

use super::Cluster;
use super::tasks::{Call, Place, Then};
use crate::full::app::groups;
use crate::full::marks::Mark;
use crate::full::mutant::Mutant;
use crate::full::plan::{Micros, OFFSETS};
use crate::invariant::Checked;

/// The longest run of the assignor.
const ASSIGNOR_TIME: Micros = 50_000;

/// The request of a member.
#[derive(Clone, Debug)]
pub(super) enum Question {
    Beat(ConsumerHeartbeat),
    Join(JoinGroup),
    Sync(SyncGroup),
    ClassicBeat(Heartbeat),
}

/// The answer to a classic heartbeat has no reply.
pub(super) type Answer = Result<Option<Reply>, GroupError>;

impl Cluster {
    /// Sends a request to a host. It is served at most once, and only while its client waits.
    pub(super) fn ask_group(
        &mut self,
        host: usize,
        question: Question,
        timeout: Micros,
        then: impl FnOnce(&mut Self, Answer) -> Checked + 'static,
    ) {
        let open = Rc::new(Cell::new(Some(question)));
        let unserved = open.clone();
        let serve = move |it: &mut Self, respond: Then<Answer>| match open.take() {
            Some(question) => it.serve_member(host, question, respond),
            None => Ok(()),
        };
        self.remote(Call::Request, (Place::Client, host), timeout, serve, move |it, answer| {
            unserved.take();
            then(it, answer.unwrap_or(Err(GroupError::NotCoordinator)))
        });
    }

    fn serve_member(&mut self, host: usize, question: Question, respond: Then<Answer>) -> Checked {
        self.note(host, "call", Some(OFFSETS), 0, || format!("{question:?}"));
        if let Err(error) = self.assign(host)? {
            return respond(self, Err(error.into()));
        }
        let request = match question {
            Question::Beat(mut beat) => {
                if self.mutant == Some(Mutant::RevocationNotAwaited) && beat.owned.is_none() {
                    beat.owned = Some(PartitionSet::new());
                }
                Request::ConsumerHeartbeat(beat)
            }
            Question::Join(join) => Request::Join(join),
            Question::Sync(sync) => Request::Sync(sync),
            Question::ClassicBeat(beat) => {
                let mut answer = Err(GroupError::NotCoordinator);
                self.use_driver::<GroupCoordinator>(host, |driver, now| {
                    answer = driver.coordinator().heartbeat(now, &beat).map(|()| None);
                })?;
                return respond(self, answer);
            }
        };
        self.pass_on::<GroupCoordinator>(host, request, move |it, reply| {
            it.note(host, "reply", Some(OFFSETS), 0, || format!("{reply:?}"));
            let answer = match reply {
                Ok(Reply::Heartbeat(Err(error)) | Reply::Joined(Err(error)) | Reply::Synced(Err(error))) => {
                    Err(error)
                }
                other => other.map(Some).map_err(GroupError::from),
            };
            respond(it, answer)
        })
    }

    /// As `GroupRuntime::assign`, but the request does not wait for the result.
    fn assign(&mut self, host: usize) -> Checked<Result<(), CoordinatorError>> {
        let epoch = match self.serving::<GroupCoordinator>(host) {
            Ok(epoch) => epoch,
            Err(error) => return Ok(Err(error)),
        };
        let (view, mut job) = (self.view_of(host), None);
        self.use_driver::<GroupCoordinator>(host, |driver, now| {
            driver.coordinator().see(view.clone());
            job = driver.coordinator().begin_assignment(now, &groups::name());
        })?;
        let Some(job) = job else { return Ok(Ok(())) };
        let delay = self.subscribers.rng.below(ASSIGNOR_TIME);
        self.after(self.place(host), delay, move |it| {
            let mut target = job.run(&*view, false);
            it.summary.marks.hit_if(target.is_in_doubt(), Mark::TargetInDoubt);
            if target.is_in_doubt() && (it.healing.is_some() || it.subscribers.rng.chance(500)) {
                it.subscribers.seen.insert(host, it.subscribers.views.len() - 1);
                target = job.run(&*it.view_of(host), true);
            }
            if it.serving::<GroupCoordinator>(host) != Ok(epoch) {
                return Ok(());
            }
            it.use_driver::<GroupCoordinator>(host, |driver, now| {
                driver.coordinator().end_assignment(now, &job, Some(target));
            })
        });
        Ok(Ok(()))
    }

    /// The metadata that a host has. Until the faults end, it catches up slowly.
    fn view_of(&mut self, host: usize) -> Arc<FixedView> {
        let all = &mut self.subscribers;
        let seen = all.seen.entry(host).or_default();
        if self.healing.is_some() || all.rng.chance(100) {
            *seen = all.views.len() - 1;
        }
        match self.mutant {
            Some(Mutant::NewPartitionsNotNoticed) => {
                Arc::new(FixedView { version: 0, ..FixedView::clone(&all.views[*seen]) })
            }
            _ => all.views[*seen].clone(),
        }
    }

    /// See [`Hosted::tampers`](super::runtimes::Hosted::tampers).
    pub(super) fn tamper_with_members(&self, command: &mut Command) -> Option<Applied> {
        if self.mutant == Some(Mutant::AnsweredBeforeLastPart)
            && matches!(command, Command::Part(part) if part.is_last)
        {
            return Some(Applied::Done);
        }
        let Command::ChangeMembers { members, .. } = command else { return None };
        match self.mutant? {
            Mutant::AssignmentAnsweredFromMemory => return Some(Applied::Done),
            Mutant::PartitionsToGiveUpNotStored => {
                members.values_mut().flatten().for_each(|member| member.revoking.clear())
            }
            Mutant::RemovalOfMemberNotStored => members.retain(|_, member| member.is_some()),
            _ => {}
        }
        None
    }
}
