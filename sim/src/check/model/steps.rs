//! The steps between states, and the values behind the numbers in a state.
//!
//! A step depends on one replica and one input. So the model runs each pair on the real core only once, and looks the result up
//! later. This assumes that replicas with the same fingerprint behave alike. [`Model::has_twins`] tests that.

use super::raft_core::{Message, RoleKind, Term};

use super::found::Parts;
use super::hash::{FastMap, Numbers};
use super::input::{Ends, Input};
use super::invariants::{EntryNo, History};
use super::logs::Logs;
use super::replica::{Packet, Replica, Setting};
use super::scope::{Budget, Scope, Start};
use super::state::{Action, Connections, State};
use crate::invariant::{Checked, Violation};

/// Facts about the state of a replica that the search needs often.
#[derive(Clone, Copy)]
pub(super) struct Summary {
    pub(super) log: EntryNo,
    /// The log on the disk.
    pub(super) durable: EntryNo,
    pub(super) commit: u32,
    pub(super) role: RoleKind,
    pub(super) term: Term,
    durable_term: Term,
    attempt: u64,
    /// The range of its possible inputs in [`Model::offers`].
    pub(super) offers: (u32, u32),
}

/// The result of an input at a replica.
#[derive(Clone, Copy)]
pub(super) struct Step {
    pub(super) next: u32,
    /// The range of its messages in [`Model::sent`].
    sent: (u32, u32),
    /// The term in which the replica became the leader; zero if it did not.
    pub(super) led: Term,
}

/// The values behind the numbers, and all steps so far.
pub(super) struct Model {
    pub(super) setting: Setting,
    pub(super) replicas: Vec<Replica>,
    pub(super) summaries: Vec<Summary>,
    known: FastMap<u128, u32>,
    pub(super) offers: Vec<(Input, Option<Budget>)>,
    pub(super) packets: Numbers<Packet>,
    steps: Vec<Step>,
    step_numbers: FastMap<u64, u32>,
    sent: Vec<u32>,
    /// The steps that break an invariant.
    violations: FastMap<u32, Box<Violation>>,
    pub(super) logs: Logs,
    pub(super) histories: Numbers<History>,
    /// Whether to compare each replica with an earlier one that has the same fingerprint.
    pub(super) has_twins: bool,
    /// The number of compared pairs.
    pub(super) twins: u64,
}

impl Model {
    pub(super) fn new(scope: Scope) -> Self {
        let setting = Setting::new(scope);
        let mut histories = Numbers::default();
        // States begin with history zero.
        histories.number(History::default());
        Self {
            logs: Logs::new(setting.genesis.clone()),
            setting,
            replicas: Vec::new(),
            summaries: Vec::new(),
            known: FastMap::default(),
            offers: Vec::new(),
            packets: Numbers::default(),
            steps: Vec::new(),
            step_numbers: FastMap::default(),
            sent: Vec::new(),
            violations: FastMap::default(),
            histories,
            has_twins: false,
            twins: 0,
        }
    }

    pub(super) fn scope(&self) -> &Scope {
        &self.setting.scope
    }

    /// The first state of the search.
    ///
    /// # Errors
    /// If an invariant breaks on the way there.
    pub(super) fn start(&mut self) -> Checked<State> {
        let mut state = State::default();
        for (at, replica) in self.setting.fresh(&self.logs.entries).into_iter().enumerate() {
            state.replicas[at] = self.number_replica(replica)?;
        }
        if self.scope().start == Start::Led {
            // Replica 1 campaigns, and then all events without a cost happen. A heartbeat tells the others that the first entry is
            // committed.
            let campaign = Action::new(0, Input::Tick { is_late: false }, None);
            self.take(&mut state, campaign, true)?;
            loop {
                let next = self.actions(&state).into_iter().find(|action| action.budget.is_none());
                let Some(action) = next else { break };
                if !self.take(&mut state, action, true)? && matches!(action.input, Input::Deliver { .. }) {
                    state.network.remove(action.place);
                }
            }
        }
        Ok(state)
    }

    /// All events that can happen in a state, in a fixed order. Some may have no effect.
    pub(super) fn actions(&self, state: &State) -> Vec<Action> {
        let mut actions = Vec::new();
        self.each_action(state, |action| actions.push(action));
        actions
    }

    /// Calls `act` with each event of [`Model::actions`].
    pub(super) fn each_action(&self, state: &State, mut act: impl FnMut(Action)) {
        let (bounds, keeps_order) = (self.scope().bounds, self.scope().keeps_order);
        let is_free = |budget: Option<Budget>| budget.is_none_or(|b| state.spent.of(b) < bounds.of(b));
        for at in 0..self.scope().replicas() {
            let (from, to) = self.summaries[state.replicas[at] as usize].offers;
            for &(input, budget) in &self.offers[from as usize..to as usize] {
                // Without any history all replicas are alike, so the first timeout can always be that of replica 1.
                let is_twin = budget == Some(Budget::Timeouts)
                    && at > 0
                    && self.scope().start == Start::Fresh
                    && state.spent.of(Budget::Timeouts) == 0;
                if !is_free(budget) || is_twin {
                    continue;
                }
                let action = Action::new(at, input, budget);
                act(action);
                // If messages arrive in any order, a message that never arrives is lost anyway.
                if keeps_order && self.has_ends(state, at, input) {
                    act(Action { connections: Connections::Reset, ..action });
                }
            }
        }
        let may_double = is_free(Some(Budget::Duplicates));
        let may_lose = keeps_order && is_free(Some(Budget::Losses));
        let may_overtake = keeps_order && is_free(Some(Budget::Overtakes));
        let (mut previous, mut connection) = (None, None);
        for (place, &message) in state.network.iter().enumerate() {
            let packet = self.packets.get(message);
            let ends = (packet.from, packet.to);
            let is_first = connection.replace(ends) != Some(ends);
            let is_repeated = previous.replace(message) == Some(message);
            let budget = if keeps_order && !is_first { Some(Budget::Overtakes) } else { None };
            if is_repeated && (!keeps_order || !is_first) || budget.is_some() && !may_overtake {
                continue;
            }
            let at = usize::from(packet.to) - 1;
            if may_lose && budget.is_none() {
                act(Action { place, ..Action::new(at, Input::Lose { message }, Some(Budget::Losses)) });
            }
            let minds = self.replicas[state.replicas[at] as usize].minds_delay(&packet.message);
            for is_late in [false, true] {
                if is_late && !minds {
                    continue;
                }
                let input = Input::Deliver { message, is_late };
                act(Action { place, ..Action::new(at, input, budget) });
                if may_double && budget.is_none() {
                    act(Action { place, ..Action::new(at, input, Some(Budget::Duplicates)) });
                }
            }
        }
    }

    /// Whether a message is on a connection that may break with this input.
    fn has_ends(&self, state: &State, at: usize, input: Input) -> bool {
        let ends = input.ends();
        ends != Ends::None
            && state.network.iter().any(|message| self.packets.get(*message).is_on(at as u8 + 1, ends))
    }

    /// Applies an event to `state`. Returns false if it changes nothing but the budgets, and then leaves the state as it was. A free
    /// event spends no budget.
    ///
    /// # Errors
    /// If the event breaks an invariant.
    pub(super) fn take(&mut self, state: &mut State, action: Action, is_free: bool) -> Checked<bool> {
        let Action { at, input, budget, place, connections } = action;
        let before = state.replicas[at];
        if let Input::Lose { .. } = input {
            state.network.remove(place);
            state.spent = self.scope().bounds.spend(state.spent, Budget::Losses).unwrap_or(state.spent);
            return Ok(true);
        }
        let number = self.step(before, input)?;
        let step = self.steps[number as usize];
        state.replicas[at] = step.next;
        let bounds = self.scope().bounds;
        let spent = match budget.filter(|_| !is_free) {
            Some(budget) => bounds.spend(state.spent, budget).unwrap_or(state.spent),
            None => state.spent,
        };
        if connections == Connections::Reset {
            let ends = input.ends();
            state.network.retain(|message| !self.packets.get(*message).is_on(at as u8 + 1, ends));
        }
        // New messages stay at the end until the message that arrives is removed from its position.
        let flight = state.network.len();
        for index in step.sent.0..step.sent.1 {
            let message = self.sent[index as usize];
            if !self.is_stale(state, message) {
                state.network.push(message);
            }
        }
        let is_taken = matches!(input, Input::Deliver { .. }) && budget != Some(Budget::Duplicates);
        // If messages keep their order, a message without an effect still makes room for the next one.
        let makes_room = is_taken && self.scope().keeps_order && budget.is_none();
        if step.next == before && state.network.len() == flight && !makes_room {
            return Ok(false);
        }
        state.spent = spent;
        let sent = state.network.split_off(flight);
        if is_taken {
            state.network.remove(place);
        }
        for message in sent {
            let place = self.place(&state.network, message);
            state.network.insert(place, message);
        }
        if step.next != before {
            if self.scope().forgets_stale {
                let mut network = std::mem::take(&mut state.network);
                network.retain(|message| !self.is_stale(state, *message));
                state.network = network;
            }
            self.check_step(state, at, before, step, input)?;
        }
        Ok(true)
    }

    /// The position of a new message among those in flight.
    fn place(&self, network: &[u32], message: u32) -> usize {
        if !self.scope().keeps_order {
            return network.partition_point(|other| *other < message);
        }
        let connection = |message: u32| {
            let packet = self.packets.get(message);
            (packet.from, packet.to)
        };
        network.partition_point(|other| connection(*other) <= connection(message))
    }

    /// Whether a message can never change anything again: it answers a request that is over for good, and has no effect now.
    fn is_stale(&mut self, state: &State, message: u32) -> bool {
        if !self.scope().forgets_stale {
            return false;
        }
        let packet = self.packets.get(message);
        let number = state.replicas[usize::from(packet.to) - 1];
        let to = &self.summaries[number as usize];
        let stands = |roles: &[RoleKind], term: Term| to.term == term && roles.contains(&to.role);
        let is_over = match &packet.message {
            // A candidate sends one request in a term, and the term is durable.
            Message::VoteReply(m) => {
                to.durable_term >= m.term && (!m.granted || !stands(&[RoleKind::Candidate], m.term))
            }
            Message::AppendReply(m) => {
                to.durable_term >= m.term && !stands(&[RoleKind::Candidate, RoleKind::Leader], m.term)
            }
            // Each pre-vote has its own number, even after a restart.
            Message::PreVoteReply(m) => {
                let is_asked = to.role == RoleKind::PreCandidate && m.attempt == to.attempt;
                to.durable_term >= m.term && (!m.granted || !is_asked)
            }
            _ => false,
        };
        if !is_over {
            return false;
        }
        let now = self.step(number, Input::Deliver { message, is_late: false });
        now.is_ok_and(|step| {
            let step = self.steps[step as usize];
            step.next == number && step.sent.0 == step.sent.1
        })
    }

    /// The result of an input at a replica. The core runs only the first time.
    fn step(&mut self, number: u32, input: Input) -> Checked<u32> {
        let key = u64::from(number) << 32 | u64::from(input.code());
        if let Some(step) = self.step_numbers.get(&key) {
            // A violation ends the search, so this map is nearly always empty.
            let violation = if self.violations.is_empty() { None } else { self.violations.get(step) };
            return violation.map_or(Ok(*step), |violation| Err(violation.clone()));
        }
        let packet = match input {
            Input::Deliver { message, .. } => Some(self.packets.get(message).clone()),
            _ => None,
        };
        let done = self.setting.step(&self.replicas[number as usize], input, packet.as_ref(), &mut self.logs);
        let step = self.steps.len() as u32;
        let made = done.and_then(|(next, effects)| {
            let from = self.sent.len() as u32;
            for packet in effects.sent {
                self.sent.push(self.packets.number(packet));
            }
            let sent = (from, self.sent.len() as u32);
            let next = self.number_replica(next)?;
            Ok(Step { next, sent, led: effects.led.unwrap_or(Term::ZERO) })
        });
        self.step_numbers.insert(key, step);
        match made {
            Ok(made) => {
                self.steps.push(made);
                Ok(step)
            }
            Err(violation) => {
                self.steps.push(Step { next: number, sent: (0, 0), led: Term::ZERO });
                self.violations.insert(step, violation.clone());
                Err(violation)
            }
        }
    }

    fn number_replica(&mut self, replica: Replica) -> Checked<u32> {
        let fingerprint = replica.fingerprint();
        if let Some(&number) = self.known.get(&fingerprint) {
            if self.has_twins {
                self.compare(number, &replica)?;
            }
            return Ok(number);
        }
        let from = self.offers.len() as u32;
        self.offers.extend(self.setting.offers(&replica, &self.logs.entries));
        let soft = replica.raft.soft_state();
        self.summaries.push(Summary {
            log: replica.log,
            durable: replica.image.log,
            commit: replica.raft.commit().as_u64() as u32,
            role: soft.role,
            term: soft.term,
            durable_term: replica.image.hard_state.term,
            attempt: replica.attempt,
            offers: (from, self.offers.len() as u32),
        });
        let number = self.replicas.len() as u32;
        self.replicas.push(replica);
        self.known.insert(fingerprint, number);
        Ok(number)
    }

    pub(super) fn replica(&self, number: u32) -> &Replica {
        &self.replicas[number as usize]
    }

    pub(super) fn packet(&self, number: u32) -> &Packet {
        self.packets.get(number)
    }

    /// The number of different values of each kind.
    pub(super) fn parts(&self) -> Parts {
        Parts {
            replicas: self.replicas.len(),
            messages: self.packets.all().len(),
            inputs: self.steps.len(),
            entries: self.logs.entries.len(),
            histories: self.histories.all().len(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::scope::Bounds;
    use super::*;

    fn model(name: &str, bounds: &[Budget]) -> (Model, State) {
        let mut scope = Scope::named(name).into_iter().next().expect("a scope has that name");
        scope.bounds = bounds.iter().fold(Bounds::default(), |made, budget| made.with(*budget, 1));
        let mut model = Model::new(scope);
        let start = model.start().expect("no invariant is violated on the way to the start");
        (model, start)
    }

    /// The messages in flight after an event, as pairs of sender and receiver.
    fn in_flight(
        model: &mut Model,
        before: &State,
        input: Input,
        at: usize,
        kind: Connections,
    ) -> Vec<[u8; 2]> {
        let actions = model.actions(before);
        let is_meant =
            |action: &&Action| action.input == input && action.at == at && action.connections == kind;
        let action = actions.iter().find(is_meant).copied().expect("it may happen");
        let mut state = before.clone();
        model.take(&mut state, action, false).expect("no invariant is violated");
        let ends = |message: &u32| {
            let packet = model.packet(*message);
            [packet.from, packet.to]
        };
        state.network.iter().map(ends).collect()
    }

    #[test]
    fn a_process_that_dies_may_take_what_is_on_its_connections_with_it() {
        let (mut model, mut state) = model("election", &[Budget::Timeouts, Budget::Crashes]);
        let campaign = Action::new(0, Input::Tick { is_late: false }, Some(Budget::Timeouts));
        model.take(&mut state, campaign, false).expect("no invariant is violated");
        let crash = Input::Crash { writes: 0, steps: 0 };
        let both = [[1, 2], [1, 3]];
        assert_eq!(in_flight(&mut model, &state, crash, 0, Connections::Kept), both);
        assert_eq!(in_flight(&mut model, &state, crash, 0, Connections::Reset), [[0; 2]; 0]);
        assert_eq!(in_flight(&mut model, &state, crash, 1, Connections::Reset), [[1, 3]]);
    }

    #[test]
    fn a_lost_connection_may_take_its_own_messages_with_it() {
        let (mut model, mut state) = model("reconnection", &[Budget::Proposals, Budget::Cuts]);
        let propose = Action::new(0, Input::Propose, Some(Budget::Proposals));
        model.take(&mut state, propose, false).expect("no invariant is violated");
        let lost = Input::Unreachable { peer: 1 };
        assert_eq!(in_flight(&mut model, &state, lost, 1, Connections::Kept), [[1, 2], [1, 3]]);
        assert_eq!(in_flight(&mut model, &state, lost, 1, Connections::Reset), [[1, 3]]);
    }
}
