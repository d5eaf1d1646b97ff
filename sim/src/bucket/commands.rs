//! The commands of the bucket tier. They print through `say`, and return how the command ended.

use std::ops::Range;
use std::time::Instant;

use serde::Serialize;

use super::marks::{Mark, Marks};
use super::mutant::Mutant;
use super::report::Summary;
use crate::core::commands::Form;
use crate::ending::Ending;
use crate::json;

/// The options of a swarm.
#[derive(Clone, Debug)]
pub struct Swarm {
    /// The seeds to run.
    pub seeds: Range<u64>,
    /// A known bug to add.
    pub mutant: Option<Mutant>,
    /// Whether the swarm continues after a violation.
    pub goes_on: bool,
    /// Whether each rare path must be reached.
    pub needs_marks: bool,
    /// Text or JSON.
    pub form: Form,
}

/// The totals of a swarm as `--json` prints them.
#[derive(Serialize)]
struct SwarmJson {
    seeds: u64,
    events: u64,
    seconds: f64,
    /// Always `null`: a violation has the line of its seed instead.
    breach: (),
}

/// Formats the result of one seed.
pub fn show(summary: &Summary, form: Form) -> String {
    match form {
        Form::Text => summary.to_string(),
        Form::Json => summary.to_json(),
    }
}

/// Runs many seeds.
pub fn swarm(swarm: &Swarm, say: &mut dyn FnMut(&str)) -> Ending {
    let began = Instant::now();
    let is_text = matches!(swarm.form, Form::Text);
    let mut events = 0;
    let mut marks = Marks::default();
    let mut is_broken = false;

    for seed in swarm.seeds.clone() {
        let summary = super::run(seed, swarm.mutant, None);
        events += summary.events;
        marks.add(&summary.marks);
        if summary.violation.is_none() {
            continue;
        }

        is_broken = true;
        say(&show(&summary, swarm.form));
        if is_text {
            let mutant =
                swarm.mutant.map(|it| format!(" --mutant m{}", it.info().number)).unwrap_or_default();
            say(&format!("seed {seed} violates an invariant. Run it again:"));
            say(&format!("  sim run --tier bucket --seed {seed}{mutant} --trace"));
        }
        if !swarm.goes_on {
            break;
        }
    }
    if is_broken {
        return Ending::Violated;
    }

    let Range { start, end } = swarm.seeds;
    let seconds = json::seconds(began.elapsed().as_secs_f64());
    if is_text {
        say(&format!("seeds {start}..{end}: no invariant was violated; {events} events in {seconds:.1} s"));
    } else {
        say(&json::line(&SwarmJson { seeds: end - start, events, seconds, breach: () }));
    }
    if is_text && swarm.needs_marks {
        Mark::ALL.iter().for_each(|mark| say(&format!("{:>9}  {}", marks.count(*mark), mark.name())));
    }
    if swarm.needs_marks && !marks.missing().is_empty() { Ending::NotReached } else { Ending::Clean }
}
