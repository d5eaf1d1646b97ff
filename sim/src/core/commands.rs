//! The commands of the core tier. They print through `say`, and return how the command ended.

use std::ops::Range;
use std::path::Path;
use std::time::{Duration, Instant};

use serde::{Serialize, Serializer};

use super::{Counts, Effort, MIN_STEPS, Mark, Marks, Outcome, Recorder, ScriptFile, Setup, Shrinker, Table};
use crate::ending::{Ending, Failure};
use crate::json::{self, ViolationJson};

/// Receives the lines of the output.
pub type Say<'a> = &'a mut dyn FnMut(&str);

/// The format of the output.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Form {
    /// For people.
    Text,
    /// One JSON object on each line.
    Json,
}

/// The ending of a run.
fn ending(outcome: &Outcome) -> Ending {
    Ending::of_violation(outcome.violation.is_some())
}

/// Runs one seed, with a known bug if `mutant` names one.
pub fn run(seed: u64, mutant: Option<u16>, is_traced: bool, form: Form, say: Say<'_>) -> Ending {
    let recorder = if is_traced { Recorder::on() } else { Recorder::off() };
    let outcome = ScriptFile { setup: Setup::draw(seed), mutant }.run(recorder);
    trace(&outcome, say);
    show(form, seed, &outcome, say);
    ending(&outcome)
}

fn trace(outcome: &Outcome, say: Say<'_>) {
    for noted in &outcome.records {
        say(&noted.to_string());
    }
}

/// Shrinks a seed that breaks an invariant, and writes the script.
///
/// # Errors
/// If the file cannot be written. The command tries that before it runs anything.
pub fn shrink(
    seed: u64,
    mutant: Option<u16>,
    out: &Path,
    max_runs: u64,
    say: Say<'_>,
) -> Result<Ending, Failure> {
    check_writable(out)?;
    be_quiet();
    let Some(shrinker) = Shrinker::new(&Setup::draw(seed), mutant, max_runs) else {
        let words = words_of(mutant);
        say(&format!(
            "seed {seed}{words} violates no invariant, so there is nothing to shrink. Find a seed that does:"
        ));
        say(&format!("  sim swarm --tier core --seeds 0..2000{words}"));
        return Ok(Ending::NotReached);
    };
    let (file, outcome) = shrinker.shrink();
    write(out, &file.write(Some(&outcome)))?;
    summarize(seed, &outcome, say);
    let actions = file.setup.script.as_ref().map_or(0, |script| script.actions.len());
    say(&format!(
        "{actions} actions on {} nodes are left in {}. Look at it:",
        file.setup.knobs.nodes,
        out.display()
    ));
    say(&format!("  sim replay {} --html out.html", out.display()));
    Ok(Ending::Clean)
}

/// The option that switches a mutant on, with a space before it.
fn words_of(mutant: Option<u16>) -> String {
    mutant.map_or(String::new(), |number| format!(" --mutant m{number:02}"))
}

/// Runs a script, and draws it into the file `html`.
///
/// # Errors
/// If the script cannot be read, or the page cannot be written.
pub fn replay(script: &Path, html: Option<&Path>, is_traced: bool, say: Say<'_>) -> Result<Ending, Failure> {
    let text = std::fs::read_to_string(script).map_err(|error| {
        Failure::cannot_read(script, &error, "name a script that `sim shrink --out` wrote")
    })?;
    let file =
        ScriptFile::read(&text).map_err(|error| Failure::usage(format!("{}: {error}", script.display())))?;
    let is_kept = html.is_some() || is_traced;
    let outcome = file.run(if is_kept { Recorder::on() } else { Recorder::off() });
    if is_traced {
        trace(&outcome, say);
    }
    summarize(file.setup.seed, &outcome, say);
    if let Some(html) = html {
        let name = script.file_name().map_or_else(|| "run".into(), |name| name.to_string_lossy());
        write(html, &super::page(&name, file.setup.knobs.nodes as usize, &outcome))?;
        say(&format!("drawn in {}", html.display()));
    }
    Ok(ending(&outcome))
}

/// Stops the output of panics. A panic of a core is reported as a violation, and thousands of runs may panic.
fn be_quiet() {
    std::panic::set_hook(Box::new(|_| {}));
}

fn write(path: &Path, text: &str) -> Result<(), Failure> {
    std::fs::write(path, text).map_err(|error| Failure::cannot_write(path, &error))
}

/// Checks that a file can be written, before long work that ends in it. Does not change the file.
fn check_writable(path: &Path) -> Result<(), Failure> {
    let is_new = !path.exists();
    let opened = std::fs::OpenOptions::new().append(true).create(true).open(path);
    opened.map_err(|error| Failure::cannot_write(path, &error))?;
    if is_new {
        // If this fails, an empty file is left, which does no harm.
        let _ = std::fs::remove_file(path);
    }
    Ok(())
}

/// Measures the speed of the tier.
pub fn bench(seconds: u64, say: Say<'_>) -> Ending {
    let measured = super::measure(Duration::from_secs(seconds));
    let (with, without) = (measured.checked_rate(), measured.unchecked_rate());
    say(&format!(
        "{} seeds, {} events, each with and without checkers, one thread",
        measured.seeds, measured.steps
    ));
    say(&format!("checkers on:  {with:>10.0} events/s"));
    say(&format!("checkers off: {without:>10.0} events/s"));
    say(&format!("on / off:     {:>10.2}", with / without));
    Ending::Clean
}

fn show(form: Form, seed: u64, outcome: &Outcome, say: Say<'_>) {
    match form {
        Form::Text => summarize(seed, outcome, say),
        Form::Json => say(&run_json(seed, outcome)),
    }
}

fn summarize(seed: u64, outcome: &Outcome, say: Say<'_>) {
    let Counts { delivered, writes, timers, requests, crashes, partitions, committed, terms } =
        outcome.counts;
    say(&format!(
        "seed {seed}: {} steps ({delivered} packets, {writes} fsyncs, {timers} timers, {requests} requests), {crashes} \
         crashes, {partitions} cuts; {committed} entries committed in {terms} terms",
        outcome.counts.steps()
    ));
    match &outcome.violation {
        Some(violation) => {
            let at = outcome.ended_at;
            say(&format!("VIOLATION at {}.{:06}: {violation}", at / 1_000_000, at % 1_000_000));
        }
        None => say("no invariant was violated"),
    }
    say(&format!("history {:016x}", outcome.hash));
}

/// A run as `--json` prints it. The keys are those of the full tier.
#[derive(Serialize)]
struct RunJson {
    seed: u64,
    steps: u64,
    delivered: u64,
    writes: u64,
    timers: u64,
    requests: u64,
    crashes: u64,
    partitions: u64,
    committed: u64,
    terms: u64,
    hash: String,
    breach: Option<ViolationJson>,
}

fn run_json(seed: u64, outcome: &Outcome) -> String {
    let Counts { delivered, writes, timers, requests, crashes, partitions, committed, terms } =
        outcome.counts;
    json::line(&RunJson {
        seed,
        steps: outcome.counts.steps(),
        delivered,
        writes,
        timers,
        requests,
        crashes,
        partitions,
        committed,
        terms,
        hash: format!("{:016x}", outcome.hash),
        breach: outcome.violation.as_ref().map(|violation| ViolationJson::new(outcome.ended_at, violation)),
    })
}

/// The options of a swarm.
#[derive(Clone, Debug)]
pub struct Swarm {
    /// The seeds to run.
    pub seeds: Range<u64>,
    /// The known bug to switch on.
    pub mutant: Option<u16>,
    /// Continues after a violation, and prints a line for each.
    pub goes_on: bool,
    /// Fails if no seed reached some mark.
    pub needs_marks: bool,
    /// The format of the output.
    pub form: Form,
}

/// The sum of all runs so far.
#[derive(Default)]
struct Seen {
    seeds: u64,
    violations: u64,
    counts: Counts,
    marks: Marks,
    /// The fewest steps of a run that broke no invariant.
    fewest: Option<u64>,
}

impl Seen {
    fn add(&mut self, outcome: &Outcome) {
        self.seeds += 1;
        self.counts.add(&outcome.counts);
        self.marks.add(&outcome.marks);
        if outcome.violation.is_some() {
            self.violations += 1;
        } else {
            let steps = outcome.counts.steps();
            self.fewest = Some(self.fewest.map_or(steps, |fewest| fewest.min(steps)));
        }
    }
}

/// Runs many seeds. Stops at the first violation, unless it should continue.
pub fn swarm(swarm: &Swarm, say: Say<'_>) -> Ending {
    let began = Instant::now();
    if swarm.mutant.is_some() {
        be_quiet();
    }
    let mut seen = Seen::default();
    for seed in swarm.seeds.clone() {
        let outcome = ScriptFile { setup: Setup::draw(seed), mutant: swarm.mutant }.run(Recorder::off());
        seen.add(&outcome);
        let Some(violation) = &outcome.violation else { continue };
        if !swarm.goes_on {
            show(swarm.form, seed, &outcome, say);
            if swarm.form == Form::Text {
                say("Replay it:");
                say(&format!("  sim run --tier core --seed {seed}{} --trace", words_of(swarm.mutant)));
            }
            return Ending::Violated;
        }
        match swarm.form {
            Form::Text => say(&format!("seed {seed}: {violation}")),
            Form::Json => say(&run_json(seed, &outcome)),
        }
    }
    let seconds = began.elapsed().as_secs_f64();
    match swarm.form {
        Form::Text => sum_up(swarm, &seen, seconds, say),
        Form::Json => say(&sum_json(&seen, seconds)),
    }
    if let Some(fewest) = seen.fewest.filter(|fewest| *fewest < MIN_STEPS) {
        if swarm.form == Form::Text {
            say(&format!(
                "a seed has {fewest} steps, and the floor is {MIN_STEPS}: its world ran out of faults"
            ));
        }
        return if seen.violations > 0 { Ending::Violated } else { Ending::NotReached };
    }
    if seen.violations == 0 && swarm.needs_marks && !seen.marks.missing().is_empty() {
        if swarm.form == Form::Text {
            say(&format!(
                "{} marks were never reached; run more seeds, or find out why not",
                seen.marks.missing().len()
            ));
        }
        return Ending::NotReached;
    }
    Ending::of_violation(seen.violations > 0)
}

/// Runs seeds only to see which marks they reach.
pub fn marks(seeds: Range<u64>, say: Say<'_>) -> Ending {
    let mut marks = Marks::default();
    for seed in seeds {
        marks.add(&ScriptFile { setup: Setup::draw(seed), mutant: None }.run(Recorder::off()).marks);
    }
    list_marks(&marks, say);
    let missing = marks.missing().len();
    say(&format!("{} of {} were reached", Mark::ALL.len() - missing, Mark::ALL.len()));
    if missing == 0 { Ending::Clean } else { Ending::NotReached }
}

fn sum_up(swarm: &Swarm, seen: &Seen, seconds: f64, say: Say<'_>) {
    let steps = seen.counts.steps();
    say(&format!(
        "seeds {}..{}{}: {}; {steps} steps in {seconds:.1} s ({:.0}/s){}",
        swarm.seeds.start,
        swarm.seeds.end,
        swarm.mutant.map_or(String::new(), |number| format!(" with m{number:02}")),
        match seen.violations {
            0 => format!("no invariant was violated in {}", seen.seeds),
            violations => format!("invariants were violated in {violations} of {}", seen.seeds),
        },
        steps as f64 / seconds.max(1e-9),
        seen.fewest.map_or(String::new(), |fewest| format!(", at least {fewest} a seed")),
    ));
    list_marks(&seen.marks, say);
}

/// The totals of a swarm as `--json` prints them.
#[derive(Serialize)]
struct SwarmJson<'a> {
    seeds: u64,
    steps: u64,
    fewest_steps: Option<u64>,
    seconds: f64,
    breaches: u64,
    #[serde(serialize_with = "counts_by_name")]
    marks: &'a Marks,
}

fn counts_by_name<S: Serializer>(marks: &Marks, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_map(Mark::ALL.iter().map(|mark| (mark.name(), marks.count(*mark))))
}

fn sum_json(seen: &Seen, seconds: f64) -> String {
    json::line(&SwarmJson {
        seeds: seen.seeds,
        steps: seen.counts.steps(),
        fewest_steps: seen.fewest,
        seconds: json::seconds(seconds),
        breaches: seen.violations,
        marks: &seen.marks,
    })
}

/// The options of a hunt for mutants.
#[derive(Clone, Debug)]
pub struct Hunt {
    /// The numbers of the mutants; all mutants if empty.
    pub ids: Vec<u16>,
    /// How often to look for each mutant.
    pub restarts: u64,
    /// The maximum number of seeds each time. The default is 2,000, and 20,000 for mutants of membership changes.
    pub max_seeds: Option<u64>,
    /// Only looks for mutants that took less than 100 seeds before, and tries 500 seeds at most.
    pub is_quick: bool,
    /// The table of medians.
    pub table: std::path::PathBuf,
    /// Updates the table.
    pub writes: bool,
}

/// Looks for mutants, and prints a row for each.
///
/// # Errors
/// If the table cannot be read or written, or no mutant matches the options.
pub fn mutants(hunt: &Hunt, say: Say<'_>) -> Result<Ending, Failure> {
    let path = hunt.table.display();
    let text = match std::fs::read_to_string(&hunt.table) {
        Ok(text) => text,
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => String::new(),
        Err(error) => {
            return Err(Failure::cannot_read(
                &hunt.table,
                &error,
                "name a table that `sim mutants --write` wrote",
            ));
        }
    };
    let mut table = Table::parse(&text).map_err(|error| Failure::usage(format!("{path}: {error}")))?;
    if hunt.writes {
        check_writable(&hunt.table)?;
    }
    let is_fast = |number: u16| table.median(number).is_some_and(|median| median < 100);
    let wanted: Vec<_> = super::all_mutants()
        .filter(|info| hunt.ids.is_empty() || hunt.ids.contains(&info.number))
        .filter(|info| !hunt.is_quick || is_fast(info.number))
        .collect();
    if wanted.is_empty() {
        return Err(Failure::usage(format!(
            "no mutant was tried: {path} knows none of them to be found within 99 seeds, and --quick tries no other. \
             Leave out --quick, or name another --table"
        )));
    }
    be_quiet();
    let mut survivors = Vec::new();
    say("mutant   median    worst  found by           what, and where it happened");
    for info in &wanted {
        let usual = if info.is_membership { 20_000 } else { 2_000 };
        let max_seeds = hunt.max_seeds.unwrap_or(usual).min(if hunt.is_quick { 500 } else { u64::MAX });
        let verdict = super::hunt(info.number, &Effort { restarts: hunt.restarts, max_seeds });
        let count = |seeds: Option<u64>| seeds.map_or("-".to_string(), |seeds| seeds.to_string());
        let invariants: Vec<String> =
            verdict.invariants.iter().map(|(invariant, times)| format!("{invariant}:{times}")).collect();
        say(&format!(
            "m{:02} {:>11} {:>8}  {:<17}  {} ({})",
            info.number,
            count(verdict.median()),
            count(verdict.worst()),
            invariants.join(" "),
            info.name,
            info.origin
        ));
        if !verdict.is_found() {
            survivors.push(format!("m{:02}", info.number));
        }
        table.update(&verdict);
    }
    if hunt.writes {
        write(&hunt.table, &table.to_string())?;
    }
    let tried = wanted.len();
    if survivors.is_empty() {
        say(&format!("all {tried} were found"));
        return Ok(Ending::Clean);
    }
    say(&format!("{} of {tried} survived: {}", survivors.len(), survivors.join(" ")));
    Ok(Ending::NotReached)
}

/// Prints a list of all mutants.
pub fn list_mutants(say: Say<'_>) -> Ending {
    for info in super::all_mutants() {
        say(&format!("m{:02}  {} ({})", info.number, info.name, info.origin));
    }
    Ending::Clean
}

/// Prints the count of each mark.
fn list_marks(marks: &Marks, say: Say<'_>) {
    for mark in Mark::ALL {
        say(&format!("{:>9}  {}", marks.count(*mark), mark.name()));
    }
}
