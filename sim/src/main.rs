//! The command line of the simulator. It runs what [`cli`] has parsed, and exits with the code of an [`Ending`].

use std::io::{self, Write as _};
use std::ops::Range;
use std::process::ExitCode;
use std::time::Instant;

use clap::Parser as _;
use serde::Serialize;
use sim::core::commands::{self, Form};
use sim::{Ending, Failure, FullMark, FullMarks, LEGEND, MIN_STEPS, RunOptions, Summary, bucket, json};

use crate::cli::{Cli, Command, Tier, TierArgs};

mod cli;

fn main() -> ExitCode {
    let ending = run_command(Cli::parse().command).unwrap_or_else(|failure| {
        print_error(&failure.to_string());
        failure.ending
    });
    ending.code().into()
}

fn run_command(command: Command) -> Result<Ending, Failure> {
    Ok(match command {
        Command::Check(args) => check(&args),
        Command::Run { tier: Tier::Core, seed, trace, args } => {
            args.fits_core()?;
            commands::run(seed, args.mutant, trace, form(&args), &mut print_line)
        }
        Command::Run { tier: Tier::Full, seed, trace, args } => run(&options(seed, &args)?, trace, &args),
        Command::Run { tier: Tier::Bucket, seed, trace, args } => {
            let summary = bucket::run(seed, args.bucket_tier_mutant()?, sink(trace));
            print_line(&bucket::commands::show(&summary, form(&args)));
            Ending::of_violation(summary.violation.is_some())
        }
        Command::Swarm { tier: Tier::Bucket, seeds, all, require_marks, args } => {
            let swarm = bucket::commands::Swarm {
                seeds,
                mutant: args.bucket_tier_mutant()?,
                goes_on: all,
                needs_marks: require_marks,
                form: form(&args),
            };
            bucket::commands::swarm(&swarm, &mut print_verdict)
        }
        Command::Swarm { tier: Tier::Core, seeds, all, require_marks, args } => {
            args.fits_core()?;
            let form = form(&args);
            let swarm = commands::Swarm {
                seeds,
                mutant: args.mutant,
                goes_on: all,
                needs_marks: require_marks,
                form,
            };
            commands::swarm(&swarm, &mut print_verdict)
        }
        Command::Swarm { tier: Tier::Full, seeds, all, require_marks, args } => {
            cli::fits_full(all)?;
            swarm(seeds, &options(0, &args)?, &args, require_marks)
        }
        Command::Shrink { seed, mutant, out, max_runs } => {
            commands::shrink(seed, mutant, &out, max_runs, &mut print_line)?
        }
        Command::Replay { script, html, trace } => {
            commands::replay(&script, html.as_deref(), trace, &mut print_line)?
        }
        Command::Marks { seeds } => commands::marks(seeds, &mut print_verdict),
        Command::Bench { seconds } => commands::bench(seconds, &mut print_line),
        Command::Mutants { list: true, .. } => commands::list_mutants(&mut print_line),
        Command::Mutants { ids, restarts, max_seeds, quick, table, write, .. } => {
            let hunt = commands::Hunt { ids, restarts, max_seeds, is_quick: quick, table, writes: write };
            commands::mutants(&hunt, &mut print_verdict)?
        }
    })
}

fn options(seed: u64, args: &TierArgs) -> Result<RunOptions, Failure> {
    Ok(RunOptions {
        seed,
        nodes: usize::from(args.hosts()),
        mutant: args.full_tier_mutant()?,
        workload: args.full_tier_workload()?,
    })
}

fn form(args: &TierArgs) -> Form {
    if args.json { Form::Json } else { Form::Text }
}

/// Prints each event, if a trace is wanted.
fn sink(trace: bool) -> Option<Box<dyn FnMut(String)>> {
    if trace { Some(Box::new(|line: String| print_line(&line))) } else { None }
}

fn check(args: &sim::check::CheckArgs) -> Ending {
    match sim::check::check(args, &mut io::stdout().lock()) {
        Ok(is_clean) => Ending::of_violation(!is_clean),
        Err(error) => cannot_print(&error, Ending::NoAnswer),
    }
}

fn run(options: &RunOptions, trace: bool, args: &TierArgs) -> Ending {
    if trace {
        print_line(LEGEND);
    }
    let summary = sim::run(options, sink(trace));
    if args.json {
        print_line(&summary.to_json());
    } else {
        print_line(summary.to_string().trim_end());
    }
    Ending::of_violation(summary.violation.is_some())
}

fn swarm(seeds: Range<u64>, options: &RunOptions, args: &TierArgs, needs_marks: bool) -> Ending {
    let began = Instant::now();
    let (mut events, mut steps, mut ran, mut fewest) = (0, 0, 0, u64::MAX);
    let mut marks = FullMarks::default();
    for seed in seeds.clone() {
        let summary = sim::run(&RunOptions { seed, ..options.clone() }, None);
        ran += 1;
        events += summary.events;
        steps += summary.steps();
        fewest = fewest.min(summary.steps());
        marks.add(&summary.marks);
        if summary.violation.is_some() {
            report_violation(&summary, args);
            return Ending::Violated;
        }
    }
    let seconds = began.elapsed().as_secs_f64();
    if args.json {
        let seconds = json::seconds(seconds);
        let totals = SwarmJson { seeds: ran, events, steps, fewest_steps: fewest, seconds, breach: () };
        print_verdict(&json::line(&totals));
    } else {
        print_verdict(&format!(
            "seeds {}..{}: no invariant was violated; {events} events in {seconds:.1} s ({:.0}/s), at least {fewest} \
             steps a seed (the floor is {MIN_STEPS})",
            seeds.start,
            seeds.end,
            events as f64 / seconds.max(1e-9),
        ));
        if needs_marks {
            FullMark::ALL
                .iter()
                .for_each(|mark| print_verdict(&format!("{:>9}  {}", marks.count(*mark), mark.name())));
        }
    }
    if needs_marks && !marks.missing().is_empty() { Ending::NotReached } else { Ending::Clean }
}

/// The totals of a swarm as `--json` prints them.
#[derive(Serialize)]
struct SwarmJson {
    seeds: u64,
    events: u64,
    steps: u64,
    fewest_steps: u64,
    seconds: f64,
    /// Always `null`: a violation ends the swarm with the line of its seed.
    breach: (),
}

fn report_violation(summary: &Summary, args: &TierArgs) {
    if args.json {
        return print_verdict(&summary.to_json());
    }
    print_verdict(summary.to_string().trim_end());

    let workload = args.workload.map(|it| format!(" --workload {it}")).unwrap_or_default();
    let mutant = args.mutant.map(|m| format!(" --mutant m{m:02}")).unwrap_or_default();
    print_verdict(&format!("seed {} violates an invariant. Run it again:", summary.seed));
    print_verdict(&format!(
        "  sim run --seed {} --nodes {}{workload}{mutant} --trace",
        summary.seed,
        args.hosts()
    ));
}

/// Prints a line for information. If the reader of the output has left, the process ends as if all were well.
fn print_line(line: &str) {
    print(line, Ending::Clean);
}

/// Prints a line that leads to a verdict. If the reader has left, the process does not end as if all were well.
fn print_verdict(line: &str) {
    print(line, Ending::NoAnswer);
}

fn print(line: &str, when_unread: Ending) {
    if let Err(error) = writeln!(io::stdout(), "{line}") {
        std::process::exit(cannot_print(&error, when_unread).code().into());
    }
}

/// The ending of a command whose output cannot be written. Prints an error, unless the reader has simply left.
fn cannot_print(error: &io::Error, when_unread: Ending) -> Ending {
    if error.kind() == io::ErrorKind::BrokenPipe {
        return when_unread;
    }
    print_error(&format!("cannot print: {error}; send the output where there is room for it"));
    Ending::NoAnswer
}

fn print_error(why: &str) {
    // If standard error is closed too, nothing can report this.
    let _ = writeln!(io::stderr(), "sim: {why}");
}
