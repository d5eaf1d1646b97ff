//! Chooses topics and groups by their names.

use std::str::FromStr;

use regex::bytes::{Regex, RegexBuilder};

/// A regular expression that must match a whole name.
#[derive(Clone, Debug)]
pub struct Pattern(Regex);

impl FromStr for Pattern {
    type Err = regex::Error;

    fn from_str(text: &str) -> Result<Self, regex::Error> {
        let compile = |text: &str| RegexBuilder::new(text).unicode(false).build();
        // By itself first, so that an error shows what was typed.
        compile(text).and_then(|_| compile(&format!("^(?:{text})$"))).map(Self)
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
            |patterns: &[Pattern]| patterns.iter().any(|pattern| pattern.0.is_match(name.as_bytes()));
        (self.include.is_empty() || matches(&self.include)) && !matches(&self.exclude)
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
}
