//! The command line: the commands, their options, and which tier takes which option.
//!
//! An option without an effect is an error, so that the output is always that of the run that was asked for.

use std::cmp::Ordering;
use std::ops::Range;
use std::path::PathBuf;

use clap::{Args, Parser, Subcommand, ValueEnum};
use sim::core::{any_mutant_named, mutant_named};
use sim::{Ending, Failure, Mutant, Workload, bucket};

/// Runs the real node over a simulated disk and network, and checks Raft's invariants at every step
///
/// Examples:
///   sim run --seed 7 --trace
///   sim swarm --seeds 0..1000
///   sim swarm --seeds 0..1000 --mutant m06
///   sim swarm --seeds 0..100 --workload shares
///   sim swarm --tier core --seeds 0..2000 --mutant m13
///   sim swarm --tier bucket --seeds 0..1000
///   sim check --scope conflict
#[derive(Parser)]
#[command(name = "sim", version, verbatim_doc_comment, after_help = Ending::HELP)]
pub(crate) struct Cli {
    #[command(subcommand)]
    pub(crate) command: Command,
}

#[derive(Subcommand)]
pub(crate) enum Command {
    /// Runs one seed, and prints the hash of its history
    Run {
        /// Which parts run real code
        #[arg(long, value_enum, default_value_t)]
        tier: Tier,
        /// The seed that determines all random choices of the run
        #[arg(long)]
        seed: u64,
        /// Prints a line for each event
        #[arg(long, conflicts_with = "json")]
        trace: bool,
        #[command(flatten)]
        args: TierArgs,
    },
    /// Runs many seeds, and stops at the first seed that violates an invariant
    Swarm {
        /// Which parts run real code
        #[arg(long, value_enum, default_value_t)]
        tier: Tier,
        /// The seeds, as FIRST..LAST, where LAST is excluded. For example, 0..1000
        #[arg(long, value_parser = parse_seeds)]
        seeds: Range<u64>,
        /// Core and bucket tiers: continues after a violation, and prints every violation
        #[arg(long)]
        all: bool,
        /// Counts how often seeds reach each rare path, and fails if one was never reached
        #[arg(long, conflicts_with = "workload")]
        require_marks: bool,
        #[command(flatten)]
        args: TierArgs,
    },
    /// Core tier: shrinks a seed that violates an invariant to a short script
    Shrink {
        /// The seed to shrink
        #[arg(long)]
        seed: u64,
        /// The known bug that the seed finds, such as m01
        #[arg(long, value_parser = mutant_named)]
        mutant: Option<u16>,
        /// The file to write the script to
        #[arg(long)]
        out: PathBuf,
        /// The maximum number of runs
        #[arg(long, default_value_t = 3_000, value_parser = clap::value_parser!(u64).range(1..))]
        max_runs: u64,
    },
    /// Core tier: runs a script, and draws it
    Replay {
        /// The file with the script
        script: PathBuf,
        /// Draws a space-time diagram into this file
        #[arg(long)]
        html: Option<PathBuf>,
        /// Prints a line for each event
        #[arg(long)]
        trace: bool,
    },
    /// Core tier: shows which rare paths the seeds reach, and how often
    Marks {
        /// The seeds, as FIRST..LAST, where LAST is excluded
        #[arg(long, value_parser = parse_seeds, default_value = "0..500")]
        seeds: Range<u64>,
    },
    /// Core tier: measures simulated events per second, with and without checks
    Bench {
        /// The minimum duration, in seconds
        #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u64).range(1..=86_400))]
        seconds: u64,
    },
    /// Searches for each known bug of the core and of the log: the simulator must find them all
    Mutants {
        /// Only lists the bugs, and where each one happened
        #[arg(long, exclusive = true)]
        list: bool,
        /// Searches only for these bugs, such as m01,m09
        #[arg(long, value_delimiter = ',', value_parser = any_mutant_named)]
        ids: Vec<u16>,
        /// How many times to search for each bug, each time starting from a different seed
        #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u64).range(1..=1_000))]
        restarts: u64,
        /// The maximum number of seeds for a bug [default: 2000, or 20000 for bugs in membership changes]
        #[arg(long, value_parser = clap::value_parser!(u64).range(1..=1_000_000))]
        max_seeds: Option<u64>,
        /// Searches only for bugs whose median in the table is below 100 seeds, and tries at most 500 seeds
        #[arg(long)]
        quick: bool,
        /// The table with the median number of seeds needed to find each bug
        #[arg(long, default_value = "sim/mutants.tsv")]
        table: PathBuf,
        /// Writes the results to the table
        #[arg(long)]
        write: bool,
    },
    /// Searches all states of small groups of the real core, breadth first
    Check(sim::check::CheckArgs),
}

/// The parts that are real in a run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub(crate) enum Tier {
    /// The core; disks, network and clocks are simulated
    Core,
    /// The core, the log and the node; files, connections and clocks are simulated
    #[default]
    Full,
    /// Partitions, their backups and restores, without Raft; clusters are rolled back and cloned
    Bucket,
}

#[derive(Args)]
pub(crate) struct TierArgs {
    /// Full tier: the number of hosts [default: 3]. In the other tiers, the seed determines the number
    #[arg(long, value_parser = clap::value_parser!(u8).range(1..=7))]
    nodes: Option<u8>,
    /// Full tier: what the cluster runs. By default, the mutant or else the seed determines the workload
    #[arg(long, value_enum)]
    pub(crate) workload: Option<Workload>,
    /// Adds a known bug from `sim mutants --list`, by number or by name: m170 or silent-broker-taken-for-idle
    #[arg(long, value_parser = any_mutant_named)]
    pub(crate) mutant: Option<u16>,
    /// Prints JSON instead of text, one object per line
    #[arg(long)]
    pub(crate) json: bool,
}

impl TierArgs {
    /// The number of hosts in the full tier.
    pub(crate) fn hosts(&self) -> u8 {
        self.nodes.unwrap_or(3)
    }

    /// The bug for the full tier.
    pub(crate) fn full_tier_mutant(&self) -> Result<Option<Mutant>, Failure> {
        let Some(number) = self.mutant else { return Ok(None) };
        Mutant::numbered(number).map(Some).ok_or_else(|| wrong_tier(number, "full"))
    }

    /// The workload for the full tier. Returns an error if the hosts or the mutant do not fit the workload.
    pub(crate) fn full_tier_workload(&self) -> Result<Option<Workload>, Failure> {
        let Some(workload) = self.workload else { return Ok(None) };

        if usize::from(self.hosts()) < workload.min_nodes() {
            return Err(Failure::usage(format!(
                "--workload {workload} needs at least {} hosts, but --nodes is {}; raise or remove --nodes",
                workload.min_nodes(),
                self.hosts()
            )));
        }

        if let Some(mutant) = self.full_tier_mutant()?.filter(|it| it.workload() != workload) {
            return Err(Failure::usage(format!(
                "--workload {workload}: the mutant m{:02} runs only with --workload {}; remove --workload",
                mutant.info().number,
                mutant.workload()
            )));
        }

        Ok(Some(workload))
    }

    fn refuse_workload(&self, tier: &str) -> Result<(), Failure> {
        let Some(workload) = self.workload else { return Ok(()) };
        Err(Failure::usage(format!(
            "--workload {workload}: only the full tier has workloads; remove --workload or --tier {tier}"
        )))
    }

    /// The bug for the bucket tier. Returns an error for options that this tier does not take.
    pub(crate) fn bucket_tier_mutant(&self) -> Result<Option<bucket::Mutant>, Failure> {
        self.refuse_workload("bucket")?;
        if let Some(nodes) = self.nodes {
            return Err(Failure::usage(format!(
                "--nodes {nodes}: in the bucket tier, the seed determines the number of brokers; remove the option"
            )));
        }

        let Some(number) = self.mutant else { return Ok(None) };
        bucket::Mutant::numbered(number).map(Some).ok_or_else(|| wrong_tier(number, "bucket"))
    }

    /// Returns an error for options that the core tier does not take.
    pub(crate) fn fits_core(&self) -> Result<(), Failure> {
        self.refuse_workload("core")?;
        if let Some(number) = self.mutant {
            mutant_named(&format!("m{number:02}")).map_err(|_| wrong_tier(number, "core"))?;
        }

        let Some(nodes) = self.nodes else { return Ok(()) };
        Err(Failure::usage(format!(
            "--nodes {nodes}: in the core tier, the seed determines the number of nodes; remove the option, or write `set \
             nodes {nodes}` in a script for `sim replay`"
        )))
    }
}

/// The error for a mutant that only another tier has.
fn wrong_tier(number: u16, tier: &str) -> Failure {
    let right_tier = match (Mutant::numbered(number), bucket::Mutant::numbered(number)) {
        (Some(_), _) => "full",
        (_, Some(_)) => "bucket",
        _ => "core",
    };

    Failure::usage(format!(
        "--mutant m{number:02}: the {tier} tier does not have this mutant; use --tier {right_tier}"
    ))
}

/// Returns an error for options that the swarm of the full tier does not take.
pub(crate) fn fits_full(all: bool) -> Result<(), Failure> {
    if all {
        return Err(Failure::usage(
            "--all: the full tier does not have this option, because its swarm stops at the first violation; remove it, or \
             add --tier core",
        ));
    }
    Ok(())
}

fn parse_seeds(text: &str) -> Result<Range<u64>, String> {
    let wanted = "use FIRST..LAST, as in 0..1000";
    let (first, last) =
        text.split_once("..").ok_or_else(|| format!("invalid range of seeds {text:?}: {wanted}"))?;
    let seed = |digits: &str| {
        digits.parse::<u64>().map_err(|error| format!("invalid seed {digits:?} ({error}): {wanted}"))
    };
    let (first, last) = (seed(first)?, seed(last)?);
    match first.cmp(&last) {
        Ordering::Less => Ok(first..last),
        Ordering::Equal => Err(format!("the range is empty, because it does not include {last}: {wanted}")),
        Ordering::Greater => Err(format!("the range ends before it begins: use {last}..{first}")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_definition_of_the_command_line_is_consistent() {
        use clap::CommandFactory as _;
        Cli::command().debug_assert();
    }

    #[test]
    fn an_invalid_range_is_refused_with_the_reason() {
        assert_eq!(parse_seeds("3..9"), Ok(3..9));
        for (text, why) in [
            ("7", "invalid range"),
            ("5..5", "the range is empty"),
            ("9..3", "use 3..9"),
            ("a..3", "invalid seed \"a\""),
            ("0..99999999999999999999", "too large"),
            ("0..=9", "invalid seed \"=9\""),
        ] {
            let error = parse_seeds(text).unwrap_err();
            assert!(error.contains(why), "{text}: {error}");
        }
    }
}
