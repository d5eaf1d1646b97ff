//! `sim check`: its options, and the table of results.

use std::io::{self, Write};

use clap::Args;
use serde::Serialize;

use super::found::{End, Found};
use super::scope::{Bounds, Budget, Scope};
use super::{search, search_mutant};
use crate::json;

/// The options of `sim check`. Without a scope, it searches all scopes.
#[derive(Args, Clone, Debug, Default)]
pub struct CheckArgs {
    /// Searches only this scope, or all scopes whose names start with this prefix: election, rivals, reordering, replication,
    /// conflict, loss, reconnection, remnant, membership, transfer, doubt
    #[arg(long, value_parser = parse_scope)]
    scope: Option<String>,
    /// The maximum number of distinct states
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..=1_000_000_000))]
    max_states: Option<u64>,
    /// The maximum number of election timeouts
    #[arg(long, value_name = "N", requires = "scope", value_parser = bound())]
    timeouts: Option<u8>,
    /// The maximum number of heartbeats or timeouts of leaders
    #[arg(long, value_name = "N", requires = "scope", value_parser = bound())]
    heartbeats: Option<u8>,
    /// The maximum number of crashes, each with a restart
    #[arg(long, value_name = "N", requires = "scope", value_parser = bound())]
    crashes: Option<u8>,
    /// The maximum number of messages that arrive twice
    #[arg(long, value_name = "N", requires = "scope", value_parser = bound())]
    duplicates: Option<u8>,
    /// The maximum number of proposed entries
    #[arg(long, value_name = "N", requires = "scope", value_parser = bound())]
    proposals: Option<u8>,
    /// The maximum number of membership changes, in scopes that have any
    #[arg(long, value_name = "N", requires = "scope", value_parser = bound())]
    changes: Option<u8>,
    /// The maximum number of leadership transfers
    #[arg(long, value_name = "N", requires = "scope", value_parser = bound())]
    transfers: Option<u8>,
    /// The maximum number of reports of lost connections
    #[arg(long, value_name = "N", requires = "scope", value_parser = bound())]
    cuts: Option<u8>,
    /// The maximum number of disks that lose the end of their log
    #[arg(long, value_name = "N", requires = "scope", value_parser = bound())]
    damages: Option<u8>,
    /// The maximum number of lost messages, in scopes that keep the order of messages
    #[arg(long, value_name = "N", requires = "scope", value_parser = bound())]
    losses: Option<u8>,
    /// The maximum number of messages that overtake others, in scopes that keep the order of messages
    #[arg(long, value_name = "N", requires = "scope", value_parser = bound())]
    overtakes: Option<u8>,
    /// Whether messages on a connection keep their order
    #[arg(long, value_name = "BOOL", requires = "scope")]
    in_order: Option<bool>,
    /// Whether writes are durable and reported at once
    #[arg(long, value_name = "BOOL", requires = "scope")]
    eager_disk: Option<bool>,
    /// Whether leaders send each entry in a message of its own
    #[arg(long, value_name = "BOOL", requires = "scope")]
    singly: Option<bool>,
    /// Adds a known bug to the core: any bug from `sim mutants --list`
    #[arg(long, value_name = "M01", value_parser = crate::core::mutant_named)]
    mutant: Option<u16>,
    /// Keeps responses in flight even if they can no longer change anything
    #[arg(long)]
    keep_stale: bool,
    /// Prints JSON, one line for each scope
    #[arg(long)]
    json: bool,
}

fn bound() -> clap::builder::RangedI64ValueParser<u8> {
    clap::value_parser!(u8).range(0..=i64::from(Bounds::MAX))
}

fn parse_scope(name: &str) -> Result<String, String> {
    if !Scope::named(name).is_empty() {
        return Ok(name.to_owned());
    }
    let names: Vec<&str> = Scope::all().iter().map(|scope| scope.name).collect();
    Err(format!("unknown scope {name:?}: use one of {}", names.join(", ")))
}

impl CheckArgs {
    /// The scopes to search.
    pub fn scopes(&self) -> Vec<Scope> {
        let mut scopes = match self.scope.as_deref() {
            Some(name) => Scope::named(name),
            None => Scope::all(),
        };
        let wanted = [
            (Budget::Timeouts, self.timeouts),
            (Budget::Heartbeats, self.heartbeats),
            (Budget::Crashes, self.crashes),
            (Budget::Duplicates, self.duplicates),
            (Budget::Proposals, self.proposals),
            (Budget::Changes, self.changes),
            (Budget::Transfers, self.transfers),
            (Budget::Cuts, self.cuts),
            (Budget::Damages, self.damages),
            (Budget::Losses, self.losses),
            (Budget::Overtakes, self.overtakes),
        ];
        for scope in &mut scopes {
            for (budget, count) in wanted {
                if let Some(count) = count {
                    scope.bounds = scope.bounds.with(budget, count);
                }
            }
            scope.has_eager_disk = self.eager_disk.unwrap_or(scope.has_eager_disk);
            scope.sends_singly = self.singly.unwrap_or(scope.sends_singly);
            scope.keeps_order = self.in_order.unwrap_or(scope.keeps_order);
            scope.max_states = self.max_states.unwrap_or(scope.max_states);
            scope.forgets_stale &= !self.keep_stale;
        }
        scopes
    }
}

/// The note above the table.
const LEFT_OUT: &str = "\
The search skips steps that lead to nothing new: a replica that stays down, the first timeout of any other fresh replica than
replica 1, messages without an effect if they may still arrive later, and answers that cannot change anything any more
(--keep-stale keeps them). The core runs once for each input at each state of a replica.";

/// Searches the scopes, and prints a row for each. Returns whether no invariant broke.
///
/// # Errors
/// If `out` cannot be written to.
pub fn check(args: &CheckArgs, out: &mut impl Write) -> io::Result<bool> {
    if !args.json {
        let [scope, states, depth, steps, inputs, rate] =
            ["scope", "states", "depth", "steps", "core inputs", "states/s"];
        writeln!(out, "{LEFT_OUT}\n")?;
        writeln!(out, "{scope:<19} {states:>10} {depth:>6} {steps:>11} {inputs:>11} {rate:>9}  end")?;
    }
    let (mut states, mut seconds, mut holds) = (0, 0.0, true);
    for scope in args.scopes() {
        let found = match args.mutant {
            None => search(&scope),
            mutant => search_mutant(mutant, &scope),
        };
        states += found.states;
        seconds += found.time.as_secs_f64();
        if args.json {
            write_json(&found, out)?;
        } else {
            write_row(&found, out)?;
        }
        out.flush()?;
        if let End::Broke(_) = found.end {
            holds = false;
            break;
        }
    }
    if !args.json {
        let verdict = if holds { "no invariant was violated" } else { "an invariant was violated" };
        let rate = per_second(states, seconds);
        writeln!(out, "\n{states} distinct states in {seconds:.1} s ({rate:.0}/s): {verdict}")?;
    }
    Ok(holds)
}

fn per_second(states: u64, seconds: f64) -> f64 {
    states as f64 / seconds.max(1e-9)
}

fn write_row(found: &Found, out: &mut impl Write) -> io::Result<()> {
    let rate = per_second(found.states, found.time.as_secs_f64());
    let end = match found.end {
        End::Complete => "complete",
        End::Stopped => "stopped at the limit",
        End::Broke(_) => "VIOLATION",
    };
    let Found { scope, states, depth, steps, parts, .. } = found;
    writeln!(
        out,
        "{:<19} {states:>10} {depth:>6} {steps:>11} {:>11} {rate:>9.0}  {end}",
        scope.name, parts.inputs
    )?;
    let order = if scope.keeps_order { "" } else { "; in any order" };
    let disk = if scope.has_eager_disk { "; writes durable at once" } else { "" };
    let single = if scope.sends_singly { "; entries one by one" } else { "" };
    writeln!(out, "    {}: {}{order}{disk}{single}", scope.about, scope.bounds)?;
    if let End::Broke(example) = &found.end {
        writeln!(out, "\n{}\n", example.violation)?;
        for (step, number) in example.steps.iter().zip(1..) {
            writeln!(out, "{number:>4}. {step}")?;
        }
    }
    Ok(())
}

/// A search as `--json` prints it.
#[derive(Serialize)]
struct FoundJson<'a> {
    scope: &'a str,
    bounds: String,
    states: u64,
    depth: u32,
    steps: u64,
    core_inputs: usize,
    table_bytes: usize,
    seconds: f64,
    end: String,
}

fn write_json(found: &Found, out: &mut impl Write) -> io::Result<()> {
    let end = match &found.end {
        End::Complete => "complete".to_owned(),
        End::Stopped => "stopped".to_owned(),
        End::Broke(example) => example.violation.to_string(),
    };
    let line = json::line(&FoundJson {
        scope: found.scope.name,
        bounds: found.scope.bounds.to_string(),
        states: found.states,
        depth: found.depth,
        steps: found.steps,
        core_inputs: found.parts.inputs,
        table_bytes: found.bytes,
        seconds: json::seconds(found.time.as_secs_f64()),
        end,
    });
    writeln!(out, "{line}")
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct Cli {
        #[command(flatten)]
        args: CheckArgs,
    }

    fn said(words: &[&str]) -> (bool, String) {
        let cli = Cli::try_parse_from([&["sim"], words].concat()).expect("the words are right");
        let mut out = Vec::new();
        let holds = check(&cli.args, &mut out).expect("a vector can be written to");
        (holds, String::from_utf8(out).expect("what is printed is text"))
    }

    #[test]
    fn a_row_names_the_scope_its_bounds_and_its_end() {
        let (holds, text) = said(&["--scope", "election", "--timeouts", "0", "--crashes", "2"]);
        assert!(holds);
        let row = text.lines().find(|line| line.starts_with("election")).expect("there is a row");
        assert!(row.contains(" 10 ") && row.ends_with("complete"), "{row}");
        assert!(text.contains("votes, over crashes: 2 crashes"), "{text}");
        assert!(text.contains("10 distinct states"), "{text}");
    }

    #[test]
    fn json_has_a_line_for_each_scope() {
        let (holds, text) = said(&["--scope", "membership", "--changes", "0", "--timeouts", "0", "--json"]);
        assert!(holds);
        let lines: Vec<&str> = text.lines().collect();
        assert_eq!(lines.len(), Scope::named("membership").len());
        assert!(
            lines[0].starts_with("{\"scope\":\"membership-add\",\"bounds\":\"\",\"states\":1,"),
            "{}",
            lines[0]
        );
    }

    #[test]
    fn an_unknown_scope_is_refused_with_a_list_of_all_scopes() {
        let error =
            Cli::try_parse_from(["sim", "--scope", "elections"]).err().expect("the scope does not exist");
        assert!(error.to_string().contains("membership-add"), "{error}");
    }
}
