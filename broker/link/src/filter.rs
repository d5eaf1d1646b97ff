//! Chooses topics and groups by their names.

use std::collections::BTreeSet;
use std::str::FromStr;

use broker_core::service::group::GroupType;
use broker_core::service::share::REDRIVE_INFIX;
use regex::bytes::{Regex, RegexBuilder};

/// A regular expression that must match a whole name.
#[derive(Clone, Debug)]
pub struct Pattern {
    regex: Regex,
    text: String,
    /// One for each alternative.
    probes: Vec<Probe>,
}

/// The names that a pattern may match: a single name, or names with a prefix.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Probe {
    pub(crate) prefix: String,
    pub(crate) is_literal: bool,
}

impl Probe {
    /// The single name, or an invented one with the prefix.
    pub(crate) fn name(&self) -> String {
        if self.is_literal { self.prefix.clone() } else { format!("{}flotilla-link-probe", self.prefix) }
    }

    /// A dot without a repetition counts as a dot, because many names have one.
    fn of(alternative: &str) -> Self {
        let text =
            alternative.trim_start_matches('^').trim_end_matches('$').replace("\\.", ".").replace("\\-", "-");
        let Some(special) = text.find(['\\', '(', '[', '{', '*', '+', '?']) else {
            return Self { prefix: text, is_literal: true };
        };

        // A repetition applies to the character before it.
        let mut prefix = text[..special].to_owned();
        if text[special..].starts_with(['{', '*', '+', '?']) {
            prefix.pop();
        }
        Self { prefix, is_literal: false }
    }
}

/// Splits a pattern at each `|` outside of brackets.
fn alternatives(text: &str) -> impl Iterator<Item = &str> {
    let mut depth = 0_u32;
    let mut is_escaped = false;
    text.split(move |character| {
        let was_escaped = std::mem::replace(&mut is_escaped, character == '\\');
        match character {
            _ if was_escaped => is_escaped = false,
            '(' | '[' => depth += 1,
            ')' | ']' => depth = depth.saturating_sub(1),
            _ => return character == '|' && depth == 0,
        }
        false
    })
}

impl FromStr for Pattern {
    type Err = regex::Error;

    fn from_str(text: &str) -> Result<Self, regex::Error> {
        let compile = |text: &str| RegexBuilder::new(text).unicode(false).build();
        // By itself first, so that an error shows what was typed.
        let regex = compile(text).and_then(|_| compile(&format!("^(?:{text})$")))?;
        Ok(Self { regex, text: text.to_owned(), probes: alternatives(text).map(Probe::of).collect() })
    }
}

/// By default it takes every name.
#[derive(Clone, Debug, Default)]
pub struct Filter {
    /// If there are any, a name must match one.
    pub include: Vec<Pattern>,
    /// A name must match none.
    pub exclude: Vec<Pattern>,
}

impl Filter {
    pub(crate) fn takes(&self, name: &str) -> bool {
        let matches =
            |patterns: &[Pattern]| patterns.iter().any(|pattern| pattern.regex.is_match(name.as_bytes()));
        (self.include.is_empty() || matches(&self.include)) && !matches(&self.exclude)
    }

    /// A share group comes with the group that records which of its dead letters were redriven.
    pub(crate) fn takes_group(&self, name: &str) -> bool {
        let is_excluded = self.exclude.iter().any(|pattern| pattern.regex.is_match(name.as_bytes()));
        let is_implied = name.split_once(REDRIVE_INFIX).is_some_and(|(owner, _)| self.takes(owner));
        self.takes(name) || (is_implied && !is_excluded)
    }

    /// The FNV-1a hash of the patterns.
    pub(crate) fn fingerprint(&self) -> String {
        let included = self.include.iter().flat_map(|pattern| pattern.text.bytes().chain([0]));
        let excluded = self.exclude.iter().flat_map(|pattern| pattern.text.bytes().chain([1]));
        let mix = |hash: u32, byte: u8| (hash ^ u32::from(byte)).wrapping_mul(0x0100_0193);
        format!("{:08x}", included.chain(excluded).fold(0x811c_9dc5, mix))
    }

    /// What to ask a cluster for, to learn whether it shows the user all names that the filter takes.
    pub(crate) fn probes(&self) -> Vec<Probe> {
        if self.include.is_empty() {
            return vec![Probe { prefix: String::new(), is_literal: false }];
        }
        let probes = self.include.iter().flat_map(|pattern| &pattern.probes);
        probes.filter(|probe| !probe.is_literal || self.takes(&probe.prefix)).cloned().collect()
    }

    /// The groups that the filter names one by one.
    pub(crate) fn literal_groups(&self) -> impl Iterator<Item = (&str, GroupType)> {
        let probes = self.include.iter().flat_map(|pattern| &pattern.probes);
        probes
            .filter(|probe| probe.is_literal && self.takes(&probe.prefix))
            .map(|probe| (probe.prefix.as_str(), GroupType::Classic))
    }

    /// The patterns to include that match none of these names.
    pub(crate) fn unmatched(&self, names: &BTreeSet<&str>) -> Vec<&str> {
        let is_idle = |pattern: &&Pattern| !names.iter().any(|name| pattern.regex.is_match(name.as_bytes()));
        self.include.iter().filter(is_idle).map(|pattern| pattern.text.as_str()).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pattern_matches_whole_names_and_an_exclusion_wins() {
        let filter = Filter {
            include: vec!["orders|pay.*".parse().unwrap()],
            exclude: vec![".*-old".parse().unwrap()],
        };
        let names = ["orders", "orders2", "payments", "repay", "payments-old"];
        assert_eq!(names.map(|name| filter.takes(name)), [true, false, true, false, false]);
        assert!("a)(b".parse::<Pattern>().is_err());
    }

    #[test]
    fn each_alternative_is_a_name_or_a_prefix() {
        let pattern = r"orders.v1|team\.a-.*|logs?|eu-(a|b)|\w+".parse().unwrap();
        let probes = Filter { include: vec![pattern], exclude: Vec::new() }.probes();

        let found: Vec<_> = probes.iter().map(|probe| (probe.prefix.as_str(), probe.is_literal)).collect();
        assert_eq!(
            found,
            [("orders.v1", true), ("team.a-", false), ("log", false), ("eu-", false), ("", false)]
        );
    }
}
