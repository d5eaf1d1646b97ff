//! The user of a client certificate: `ssl.principal.mapping.rules`, with Kafka's syntax (KIP-371).

mod java_pattern;
mod rule;
mod subjects;
#[cfg(test)]
mod tests;

use std::str::FromStr;

use self::rule::Rule;
pub use self::subjects::{Mismatch, is_subject};
use super::users::UserName;

/// Each connection with a certificate may run all rules.
const MAX_RULES: usize = 100;

/// The rules that turn a certificate's subject into a user name. Without any rule, the name is the common name.
#[derive(Clone, Debug, Default)]
pub struct PrincipalRules {
    text: String,
    /// The rules before the first `DEFAULT`.
    rules: Vec<Rule>,
    /// Whether a subject that matches no rule is itself the name.
    has_default: bool,
}

/// Why a text is no list of rules.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("rule {number} is invalid: {why}")]
pub struct RuleError {
    number: usize,
    why: String,
}

impl PrincipalRules {
    /// The user of a certificate. `subject` has the form of RFC 2253. `None` if no rule matches, or the result is no
    /// valid user name.
    pub fn user(&self, subject: &str, common_name: Option<&str>) -> Option<UserName> {
        if self.is_common_name() {
            return UserName::new(common_name?).ok();
        }

        match self.first_match(subject) {
            Some(name) => UserName::new(&name).ok(),
            None => UserName::new(subject).ok().filter(|_| self.has_default),
        }
    }

    /// The rules as they were written.
    pub fn as_str(&self) -> &str {
        &self.text
    }

    fn is_common_name(&self) -> bool {
        self.rules.is_empty() && !self.has_default
    }

    fn first_match(&self, subject: &str) -> Option<String> {
        self.rules.iter().find_map(|rule| rule.apply(subject))
    }
}

impl PartialEq for PrincipalRules {
    fn eq(&self, other: &Self) -> bool {
        self.text == other.text
    }
}

impl Eq for PrincipalRules {}

impl FromStr for PrincipalRules {
    type Err = RuleError;

    fn from_str(text: &str) -> Result<Self, RuleError> {
        let mut parsed = Self { text: text.trim().to_owned(), ..Self::default() };
        let mut rest = text;

        for number in 1.. {
            rest = rest.trim_start_matches(|character: char| character == ',' || character.is_whitespace());
            let invalid = |why: String| RuleError { number, why };
            if rest.is_empty() {
                break;
            }
            if number > MAX_RULES {
                return Err(invalid(format!("the limit is {MAX_RULES} rules")));
            }

            if let Some(written) = rest.strip_prefix("RULE:") {
                let (rule, after) = Rule::parse(written).map_err(invalid)?;
                parsed.rules.extend((!parsed.has_default).then_some(rule));
                rest = after;
            } else {
                let (word, after) = rest.split_once(',').unwrap_or((rest, ""));
                if word.trim_end() != "DEFAULT" {
                    return Err(invalid("it is not DEFAULT, and does not begin with RULE:".to_owned()));
                }
                parsed.has_default = true;
                rest = after;
            }
        }
        Ok(parsed)
    }
}
