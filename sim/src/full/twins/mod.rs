//! The workload `leaders`: each seed runs twice, with and without the automatic actions (X54 to X56).
//!
//! Both twins have the same slow disks and the same clients. Their nodes, partitions and share groups are real, and so
//! is the code that decides on demotions, swaps and handovers. A twin runs for minutes, so it has no oracle for Raft.

mod brokers;
mod clients;
mod disk;
mod managers;
mod plan;
mod queues;
mod record;
mod tasks;
mod world;

use std::cell::RefCell;
use std::rc::Rc;

use broker_core::service::share::LockOwner;
use raft_core::GroupId;

use self::managers::Managers;
use self::plan::Plan;
use self::queues::Queues;
use self::record::Record;
use self::tasks::Tasks;
use self::world::World;
use crate::full::marks::Mark;
use crate::full::mutant::Mutant;
use crate::full::options::RunOptions;
use crate::full::report::{Seconds, Summary};
use crate::full::trace::Trace;
use crate::rng::{Rng, Stream, hash_bytes};

const WORKERS_PER_QUEUE: u128 = 2;

pub(super) fn run(options: &RunOptions, sink: Option<Box<dyn FnMut(String)>>) -> Summary {
    let plan = Rc::new(Plan::draw(options.seed, options.hosts(), options.mutant));
    let trace = Rc::new(RefCell::new(Trace::new(sink)));

    let with = Twin::new(&plan, &trace, options.mutant);
    with.note(None, "plan", None, format!("{:?}: {:?}", plan.trouble, plan.spells));
    with.start_actions();
    with.run("with");

    if with.record.borrow().violation.is_none() {
        let without = Twin::new(&plan, &trace, None);
        without.run("without");
        with.record.borrow_mut().compare(&without.record.borrow());
    }
    with.summary()
}

/// One of the two runs of a seed. Each task has a clone.
#[derive(Clone)]
struct Twin {
    plan: Rc<Plan>,
    world: World,
    tasks: Tasks,
    queues: Queues,
    managers: Rc<RefCell<Managers>>,
    record: Rc<RefCell<Record>>,
    trace: Rc<RefCell<Trace>>,
    mutant: Option<Mutant>,
}

impl Twin {
    fn new(plan: &Rc<Plan>, trace: &Rc<RefCell<Trace>>, mutant: Option<Mutant>) -> Self {
        let managers = Managers::new(plan);
        let twin = Self {
            plan: plan.clone(),
            world: World::new(plan, &managers.assignments()),
            tasks: Tasks::default(),
            queues: Queues::default(),
            managers: Rc::new(RefCell::new(managers)),
            record: Rc::default(),
            trace: trace.clone(),
            mutant,
        };

        twin.start_clients();
        twin
    }

    /// Each client has its own random numbers, so that it makes the same pauses in both twins.
    fn start_clients(&self) {
        let mut seeds = Rng::new(self.plan.seed, Stream::Workload);
        let mut rng = || Rng::new(seeds.any(), Stream::Workload);

        for (group, topic) in self.managers.borrow().groups.iter().zip(&self.plan.topics) {
            self.tasks.spawn(self.clone().produce(*group, rng()));

            let Some(longest_job) = topic.longest_job else { continue };
            for worker in 1..=WORKERS_PER_QUEUE {
                self.tasks.spawn(self.clone().work(*group, LockOwner::session(worker), longest_job, rng()));
            }
        }
    }

    fn start_actions(&self) {
        self.tasks.spawn(self.clone().manage());
        for host in 0..self.plan.brokers {
            self.tasks.spawn(self.clone().report(host));
            self.tasks.spawn(self.clone().balance(host));
        }
    }

    /// Runs until the end of the plan, or until an invariant is violated.
    fn run(&self, name: &str) {
        self.tasks.run();
        while self.record.borrow().violation.is_none() && self.world.nodes().step() {
            self.tasks.run();
        }
        self.tasks.end();

        let now = self.world.micros();
        let mut record = self.record.borrow_mut();
        record.end(now);

        let Record { commits, slowest: (slowest, _), repeated_jobs, .. } = *record;
        let writes = format!("{commits} writes, the slowest {} s", Seconds(slowest));
        self.note(None, name, None, format!("automatic actions: {writes}; {repeated_jobs} jobs ran again"));
    }

    fn summary(&self) -> Summary {
        let now = self.world.micros();
        let mut record = self.record.borrow_mut();
        if let Some(violation) = &record.violation {
            self.note(None, "VIOLATION", violation.group, violation.to_string());
        }

        let nodes = self.world.nodes();
        Summary {
            seed: self.plan.seed,
            nodes: self.plan.brokers,
            groups: self.plan.topics.len(),
            committed: record.commits,
            ended: [record.commits, 0, 0],
            elections: nodes.terms(),
            simulated: now,
            hash: self.trace.borrow().hash(),
            is_healed: record.violation.is_none(),
            violation: record.violation.take().map(|violation| (now, *violation)),
            ..nodes.summary.clone()
        }
    }

    fn note(&self, host: Option<usize>, name: &str, group: Option<GroupId>, detail: String) {
        let node = host.map_or(0, |host| host as u64 + 1);
        let fingerprint = hash_bytes(0, detail.as_bytes());
        self.trace.borrow_mut().event(self.world.micros(), node, name, group, fingerprint, || detail);
    }

    fn mark(&self, mark: Mark) {
        self.world.nodes().summary.marks.hit(mark);
    }
}
