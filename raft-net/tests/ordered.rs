//! Lists of commands on nodes that the test drives: whatever fails, the applied commands of a list are its first ones,
//! in order.

use std::cell::RefCell;
use std::time::Duration;

use bytes::Bytes;
use raft_core::NodeId;
use raft_net::Refusal;
use raft_net::log_machine::Outcome;
use raft_net::sans_io::{Frame, FrameBody, Limits, Ticket};
use raft_net::simulation::{Mutant, Rng};

use crate::by_hand::{GROUP, Net, TIMEOUT, UNHEARD_OF};

const EARLIER_FAILED: Outcome = Outcome::Refused(Refusal::EarlierCommandFailed);

fn submit_in_order(net: &mut Net, node: u64, commands: &[impl AsRef<str>]) -> Vec<Ticket> {
    let tickets: Vec<Ticket> = commands.iter().map(|_| net.ticket()).collect();
    let commands = commands.iter().map(|command| Bytes::from(command.as_ref().to_owned()));

    let now = net.now;
    net.node(node).submit_in_order(now, GROUP, tickets.iter().copied().zip(commands).collect(), TIMEOUT);
    tickets
}

fn outcomes(net: &Net, node: u64, tickets: &[Ticket]) -> Vec<Outcome> {
    tickets.iter().map(|ticket| net.answer(node, *ticket).expect("the command has ended").clone()).collect()
}

fn done(length: usize) -> Outcome {
    Outcome::Done(length.to_string().into())
}

fn is_note(frame: &Frame) -> bool {
    matches!(frame.content, FrameBody::Submit { .. }) && frame.group != GROUP
}

#[test]
fn a_follower_sends_a_whole_list_before_any_command_is_committed() {
    let mut net = Net::new();
    let leader = net.leader();
    let follower = net.follower();
    let last = |net: &mut Net| net.node(leader).core(GROUP).unwrap().log().last_index();
    let before = last(&mut net);

    net.stations.values_mut().for_each(|station| station.holds_disk = true);
    let tickets = submit_in_order(&mut net, follower, &["x"; 200]);
    net.settle();
    assert_eq!(last(&mut net).since(before), 200);
    assert_eq!(net.answer(follower, tickets[0]), None);

    net.stations.values_mut().for_each(|station| station.holds_disk = false);
    net.settle();
    assert_eq!(outcomes(&net, follower, &tickets), (1..=200).map(done).collect::<Vec<_>>());
}

#[test]
fn a_command_that_the_leader_refuses_ends_the_list() {
    let mut net = Net::new();
    let leader = net.leader();

    for (node, length) in [(leader, 1), (net.follower(), 2)] {
        let tickets = submit_in_order(&mut net, node, &["a", UNHEARD_OF, "b", "c"]);
        net.settle();
        let refused = Outcome::Refused(Refusal::UnknownCommand);
        assert_eq!(outcomes(&net, node, &tickets), [done(length), refused, EARLIER_FAILED, EARLIER_FAILED]);
    }
    assert_eq!(net.read(leader), "aa");
}

#[test]
fn a_list_ends_where_the_table_of_requests_is_full() {
    let limits = Limits { pending_requests: 4, ..Limits::default() };
    let mut net = Net::with(3, limits, raft_wal::Options::default());
    let follower = net.follower();

    let tickets = submit_in_order(&mut net, follower, &["a", "b", "c", "d"]);
    net.settle();

    let refused = Outcome::Refused(Refusal::Overloaded { limit: 4 });
    assert_eq!(outcomes(&net, follower, &tickets), [done(1), done(2), refused, EARLIER_FAILED]);
    assert_eq!(net.read(follower), "ab");
}

#[test]
fn a_list_advances_without_any_timer_at_a_leader_that_drops_notes() {
    let mut net = Net::new();
    let follower = net.follower();
    net.loses = is_note;

    let tickets = submit_in_order(&mut net, follower, &["a", "b", "c", "d"]);
    for _ in &tickets {
        net.settle();
    }

    assert_eq!(outcomes(&net, follower, &tickets), [1, 2, 3, 4].map(done));
    assert_eq!(net.read(follower), "abcd");
}

#[test]
fn a_new_leader_continues_a_list_of_which_it_has_the_beginning() {
    let mut net = Net::new();
    let leader = net.leader();
    let follower = net.follower();

    net.loses =
        |frame| matches!(&frame.content, FrameBody::Submit { command, .. } if command.ends_with(b"c"));
    let tickets = submit_in_order(&mut net, follower, &["a", "b", "c", "d"]);
    net.settle();
    assert_eq!(net.answer(follower, tickets[1]), Some(&done(2)));
    assert_eq!(net.answer(follower, tickets[3]), None);

    net.loses = |_| false;
    net.kill(leader);
    net.run(TIMEOUT);
    assert_eq!(outcomes(&net, follower, &tickets), [1, 2, 3, 4].map(done));
    assert_eq!(net.read(follower), "abcd");
}

/// What happens to the frames of a run.
struct Weather {
    rng: Rng,
    duplicates: bool,
    /// Forwarded commands and their replies, which arrive at the next step.
    late: Vec<Frame>,
}

thread_local! {
    static WEATHER: RefCell<Option<Weather>> = const { RefCell::new(None) };
}

fn is_lost_or_late(frame: &Frame) -> bool {
    WEATHER.with_borrow_mut(|weather| {
        let weather = weather.as_mut().expect("the run has begun");
        let is_forwarded = matches!(frame.content, FrameBody::Submit { .. } | FrameBody::SubmitReply { .. });

        let fate = weather.rng.below(25);
        let is_late = is_forwarded && fate == 1;
        let is_duplicated = is_forwarded && fate == 2 && weather.duplicates;
        if is_late || is_duplicated {
            weather.late.push(frame.clone());
        }
        fate == 0 || is_late
    })
}

fn take_late_frames() -> Vec<Frame> {
    WEATHER.with_borrow_mut(|weather| std::mem::take(&mut weather.as_mut().expect("the run has begun").late))
}

struct List {
    node: u64,
    commands: Vec<String>,
    tickets: Vec<Ticket>,
    /// `None` for a command whose node was killed before it answered.
    outcomes: Vec<Option<Outcome>>,
}

/// Three nodes that get lists while random faults strike.
struct Run {
    net: Net,
    rng: Rng,
    mutant: Option<Mutant>,
    /// A node promises a refusal only on connections that deliver no frame twice.
    duplicates: bool,
    lists: Vec<List>,
}

impl Run {
    fn new(seed: u64, mutant: Option<Mutant>) -> Self {
        let duplicates = seed % 2 == 1;
        WEATHER.set(Some(Weather { rng: Rng::new(seed, 1_u64), duplicates, late: Vec::new() }));

        let mut net = Net::new();
        net.loses = is_lost_or_late;
        net.stations.values_mut().for_each(|station| station.node.put_back(mutant));
        Self { net, rng: Rng::new(seed, 0_u64), mutant, duplicates, lists: Vec::new() }
    }

    fn submit(&mut self, node: u64) {
        let list = self.lists.len();
        let mut commands: Vec<String> = (0..=self.rng.below(8)).map(|at| format!("<{list}.{at}>")).collect();
        if self.rng.below(5) == 0 {
            commands.insert(commands.len() / 2, UNHEARD_OF.to_owned());
        }

        let tickets = submit_in_order(&mut self.net, node, &commands);
        self.lists.push(List { node, outcomes: vec![None; tickets.len()], commands, tickets });
    }

    fn note_outcomes(&mut self) {
        for list in &mut self.lists {
            for (outcome, ticket) in list.outcomes.iter_mut().zip(&list.tickets) {
                *outcome = outcome.take().or_else(|| self.net.answer(list.node, *ticket).cloned());
            }
        }
    }

    fn restart(&mut self, node: u64) {
        self.note_outcomes();
        self.net.kill(node);
        self.net.run(Duration::from_millis(5 + self.rng.below(500)));

        // No frame outlives its connection.
        take_late_frames();
        self.net.boot(node);
        self.net.node(node).put_back(self.mutant);
        self.net.open_with(node, None);
        self.net.connect_all();
    }

    fn step(&mut self) {
        let node = 1 + self.rng.below(3);
        let other = NodeId::new(node % 3 + 1);
        let now = self.net.now;

        match self.rng.below(20) {
            0..=10 => self.submit(node),
            11..=12 => drop(self.net.transfer(node, None)),
            13 => self.restart(node),
            14 => self.net.stations.get_mut(&node).unwrap().holds_disk = true,
            15 => self.net.node(node).disconnected(now, other),
            16 => drop(self.net.snapshot(node)),
            _ => self.repair(),
        }

        self.net.wire.extend(take_late_frames());
        self.net.run(Duration::from_millis([0, 5, 20, 50, 600][self.rng.below(5) as usize]));
    }

    fn repair(&mut self) {
        self.net.stations.values_mut().for_each(|station| station.holds_disk = false);
        self.net.connect_all();
    }

    /// Returns how many lists were applied completely, and how many in part.
    fn check(mut self) -> Result<(usize, usize), String> {
        self.net.loses = |_| false;
        self.repair();
        self.net.run(2 * TIMEOUT);
        self.note_outcomes();
        let leader = self.net.leader();
        let tape = self.net.read(leader);

        let mut complete = 0;
        let mut partial = 0;
        for list in &self.lists {
            let applied = list.check(&tape, !self.duplicates)?;
            complete += usize::from(applied == list.commands.len());
            partial += usize::from(0 < applied && applied < list.commands.len());
        }
        Ok((complete, partial))
    }
}

impl List {
    /// Returns how many commands were applied.
    fn check(&self, tape: &str, checks_refusals: bool) -> Result<usize, String> {
        let mut applied = 0;
        let mut previous_end = 0;
        let mut is_refused = false;

        for (at, (command, outcome)) in self.commands.iter().zip(&self.outcomes).enumerate() {
            is_refused |= checks_refusals && matches!(outcome, Some(Outcome::Refused(_)));
            let is_done = matches!(outcome, Some(Outcome::Done(_)));

            let Some(start) = tape.find(command) else {
                if is_done {
                    return Err(format!("{command} is done, but was not applied"));
                }
                continue;
            };
            if applied < at || start < previous_end {
                return Err(format!("{command} was applied before an earlier command of its list"));
            }
            if is_refused || tape.rfind(command) != Some(start) {
                return Err(format!("{command} was applied twice, or despite a refusal"));
            }

            applied += 1;
            previous_end = start + command.len();
            if is_done && *outcome != Some(done(previous_end)) {
                return Err(format!("{command} has the answer of another command"));
            }
        }
        Ok(applied)
    }
}

fn run(seed: u64, mutant: Option<Mutant>) -> Result<(usize, usize), String> {
    let mut run = Run::new(seed, mutant);
    for _ in 0..80 {
        run.step();
    }
    run.check()
}

const SEEDS: u64 = 6;

#[test]
fn under_faults_no_command_is_applied_unless_all_earlier_ones_were() {
    let mut complete = 0;
    let mut partial = 0;
    for seed in 0..SEEDS {
        let lists = run(seed, None).unwrap_or_else(|violation| panic!("seed {seed}: {violation}"));
        complete += lists.0;
        partial += lists.1;
    }
    assert!(
        complete > 60 && partial > 10,
        "too little happened: {complete} complete lists, {partial} partial"
    );
}

#[test]
fn the_runs_find_each_mutant() {
    for mutant in [Mutant::IgnoresOrder, Mutant::KeepsFollowingCommands] {
        let violation = (0..SEEDS).find_map(|seed| run(seed, Some(mutant)).err());
        let is_found = violation.as_ref().is_some_and(|it| it.contains("before an earlier command"));
        assert!(is_found, "{mutant:?}: {violation:?}");
    }
}
