//! Looks for known bugs, which other systems really had. The simulator must find each one, and soon.
//!
//! A hunt runs a mutant with one seed after another until an invariant breaks, and counts the seeds. It repeats that
//! from other seeds. A table keeps the medians. A seed does not count if it also breaks an invariant without the
//! mutant.

use std::collections::BTreeMap;
use std::fmt;

use raft_core_mutated::mutant::{self, MutantInfo};

use super::{Recorder, Setup};
use crate::bucket;
use crate::full::{self, Mutant, RunOptions, Summary};
use crate::invariant::Invariant;

/// The name of a mutant that does not exist.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NoMutant(pub String);

impl fmt::Display for NoMutant {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "unknown mutant {}: `sim mutants --list` lists all of them", self.0)
    }
}

impl std::error::Error for NoMutant {}

/// All mutants: those of the core, those that only the full tier has, and those of the bucket tier.
pub fn all_mutants() -> impl Iterator<Item = &'static MutantInfo> {
    let full = Mutant::ALL.iter().map(|it| it.info()).filter(|info| !is_of_core(info.number));
    let bucket = bucket::Mutant::ALL.iter().map(|it| it.info());

    mutant::ALL.iter().chain(full).chain(bucket)
}

fn is_of_core(number: u16) -> bool {
    mutant::ALL.iter().any(|info| info.number == number)
}

/// The name of a mutant in a form that needs no quotes in a shell.
pub(crate) fn hyphenated(name: &str) -> String {
    name.to_lowercase().replace('\'', "").replace(' ', "-")
}

/// The number of a mutant of the core, given as `m06` or as `acknowledged-before-the-fsync`.
///
/// # Errors
/// If the core has no such mutant. Its runs would look correct.
pub fn mutant_named(name: &str) -> Result<u16, NoMutant> {
    let number = any_mutant_named(name)?;
    if is_of_core(number) { Ok(number) } else { Err(NoMutant(format!("{name} of the core"))) }
}

/// Like [`mutant_named`], and also takes the mutants of the other tiers.
///
/// # Errors
/// If the mutant does not exist.
pub fn any_mutant_named(name: &str) -> Result<u16, NoMutant> {
    let digits = name.strip_prefix('m').filter(|digits| digits.bytes().all(|byte| byte.is_ascii_digit()));
    let number: Option<u16> = digits.and_then(|digits| digits.parse().ok());
    let words = hyphenated(name);

    let found = all_mutants().find(|info| Some(info.number) == number || hyphenated(info.name) == words);
    found.map(|info| info.number).ok_or_else(|| NoMutant(name.to_string()))
}

/// The limits of a hunt.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Effort {
    /// How often to look for each mutant, each time from another seed.
    pub restarts: u64,
    /// The maximum number of seeds each time.
    pub max_seeds: u64,
}

/// The result for one mutant.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Verdict {
    /// The number of the mutant.
    pub number: u16,
    /// How many seeds each search took, in ascending order; `None` if it did not find the mutant.
    pub seeds: Vec<Option<u64>>,
    /// The invariants that broke, and how often.
    pub invariants: BTreeMap<Invariant, u64>,
}

impl Verdict {
    /// Whether every search found the mutant.
    pub fn is_found(&self) -> bool {
        self.seeds.iter().all(Option::is_some)
    }

    /// The median number of seeds; `None` if at least half of the searches did not find the mutant.
    pub fn median(&self) -> Option<u64> {
        self.seeds.get(self.seeds.len() / 2).copied().flatten()
    }

    /// The maximum number of seeds; `None` if some search did not find the mutant.
    pub fn worst(&self) -> Option<u64> {
        self.seeds.last().copied().flatten()
    }
}

/// The first seed of a search. Two searches never try the same seed.
pub(crate) fn base(restart: u64) -> u64 {
    restart * 1_000_000
}

/// The invariant that a seed breaks in the tier of mutant `of`, with that mutant or without it.
fn broken_invariant(mutant: Option<u16>, of: u16, seed: u64) -> Option<Invariant> {
    if bucket::Mutant::numbered(of).is_some() {
        return Some(bucket::run(seed, mutant.and_then(bucket::Mutant::numbered), None).violation?.invariant);
    }
    if is_of_core(of) {
        return Some(super::run_mutant(mutant, &Setup::draw(seed), Recorder::off()).violation?.invariant);
    }
    let options = RunOptions { mutant: mutant.and_then(Mutant::numbered), ..RunOptions::new(seed) };
    let Summary { violation, .. } = full::run(&options, None);
    Some(violation?.1.invariant)
}

/// Looks for one mutant.
pub fn hunt(number: u16, effort: &Effort) -> Verdict {
    let mut seeds = Vec::new();
    let mut invariants = BTreeMap::new();
    // These seeds have the same applications without the mutant, too.
    let first = Mutant::numbered(number).and_then(|it| it.workload().first_seed()).unwrap_or(0);
    for restart in 0..effort.restarts {
        let found = (0..effort.max_seeds).find_map(|tried| {
            let seed = first + base(restart) + tried;
            let invariant = broken_invariant(Some(number), number, seed)?;
            // A seed that breaks an invariant without the mutant proves nothing.
            broken_invariant(None, number, seed).is_none().then_some((tried + 1, invariant))
        });
        if let Some((_, invariant)) = found {
            *invariants.entry(invariant).or_insert(0) += 1;
        }
        seeds.push(found.map(|(tried, _)| tried));
    }
    // Searches that found nothing come last.
    seeds.sort_by_key(|tried| tried.unwrap_or(u64::MAX));
    Verdict { number, seeds, invariants }
}

/// The table of medians as a file, with one mutant on each line.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Table(BTreeMap<u16, Row>);

#[derive(Clone, Debug, PartialEq, Eq)]
struct Row {
    median: Option<u64>,
    worst: Option<u64>,
    invariants: String,
}

/// The reason why a text is not a table of mutants.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NoTable(String);

impl fmt::Display for NoTable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "not a table of mutants: {}", self.0)
    }
}

impl std::error::Error for NoTable {}

impl Table {
    /// Parses a table.
    ///
    /// # Errors
    /// If a line is invalid. The error contains it.
    pub fn parse(text: &str) -> Result<Self, NoTable> {
        let mut rows = BTreeMap::new();
        for line in text.lines().filter(|line| !line.starts_with('#') && !line.trim().is_empty()) {
            let bad = || NoTable(format!("invalid line {line:?}"));
            let mut words = line.split('\t');
            let mut word = || words.next().ok_or_else(bad);
            let number = word()?.strip_prefix('m').and_then(|n| n.parse().ok()).ok_or_else(bad)?;
            let mut seeds = || match word()? {
                "-" => Ok(None),
                text => text.parse().map(Some).map_err(|_| bad()),
            };
            let (median, worst) = (seeds()?, seeds()?);
            rows.insert(number, Row { median, worst, invariants: words.next().unwrap_or("").to_string() });
        }
        Ok(Self(rows))
    }

    /// The median of a mutant in the table.
    pub fn median(&self, number: u16) -> Option<u64> {
        self.0.get(&number)?.median
    }

    /// Adds or replaces the row of a mutant.
    pub fn update(&mut self, verdict: &Verdict) {
        let invariants: Vec<String> = verdict.invariants.keys().map(Invariant::to_string).collect();
        let row = Row { median: verdict.median(), worst: verdict.worst(), invariants: invariants.join(" ") };
        self.0.insert(verdict.number, row);
    }
}

impl fmt::Display for Table {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "# Seeds until each mutant was found, written by `sim mutants --write`.")?;
        writeln!(f, "# mutant\tmedian\tworst\tlaws")?;
        for (number, row) in &self.0 {
            let seeds = |seeds: Option<u64>| seeds.map_or("-".to_string(), |seeds| seeds.to_string());
            writeln!(f, "m{number:02}\t{}\t{}\t{}", seeds(row.median), seeds(row.worst), row.invariants)?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_table_is_read_back_as_it_was_written() {
        let mut table = Table::default();
        let invariants = [(Invariant::L4, 2), (Invariant::R8, 1)].into_iter().collect();
        table.update(&Verdict { number: 6, seeds: vec![Some(1), Some(2), Some(9)], invariants });
        table.update(&Verdict { number: 41, seeds: vec![Some(4), None, None], invariants: BTreeMap::new() });
        assert_eq!(Table::parse(&table.to_string()), Ok(table.clone()));
        assert_eq!((table.median(6), table.median(41), table.median(7)), (Some(2), None, None));
        assert!(Table::parse("m6 1 2").is_err());
    }

    #[test]
    fn only_mutants_that_exist_have_a_number() {
        for info in all_mutants() {
            assert_eq!(any_mutant_named(&format!("m{:02}", info.number)), Ok(info.number));
        }
        assert_eq!((mutant_named("m06"), mutant_named("m81").is_err()), (Ok(6), true));
        for name in ["m99", "m0", "m70000", "06", "m+6", "m", ""] {
            assert_eq!(any_mutant_named(name), Err(NoMutant(name.to_string())));
        }
    }

    #[test]
    fn a_number_and_a_name_mean_the_same_mutant_in_all_tiers() {
        let mut names = BTreeMap::new();

        for info in all_mutants().chain(Mutant::ALL.iter().map(|it| it.info())) {
            assert_eq!(*names.entry(info.number).or_insert(info.name), info.name);
            assert_eq!(any_mutant_named(info.name), Ok(info.number));
        }
        assert_eq!(any_mutant_named("sources-epoch-not-checked"), Ok(189));
    }

    #[test]
    fn an_unmutated_copy_runs_as_the_original_does() {
        for seed in [3, 4] {
            let setup = Setup::draw(seed);
            let copy = crate::core::run_mutant(None, &setup, Recorder::off());
            let original = crate::core::run(&setup, Recorder::off());
            assert_eq!((copy.hash, copy.counts), (original.hash, original.counts));
        }
    }

    #[test]
    fn an_acknowledgement_before_the_fsync_is_found_at_once() {
        let verdict = hunt(6, &Effort { restarts: 1, max_seeds: 20 });
        assert!(verdict.is_found(), "{verdict:?}");
        assert!(verdict.invariants.contains_key(&Invariant::L4), "{verdict:?}");
    }
}
