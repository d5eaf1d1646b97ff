//! The user of a client certificate: `ssl.principal.mapping.rules`, with Kafka's syntax (KIP-371).

mod exact;
mod java_pattern;
mod rule;
mod subjects;
#[cfg(test)]
mod tests;
mod tokens;

use std::str::FromStr;

use self::rule::Rule;
pub use self::subjects::{Mismatch, is_subject};
use super::users::{MAX_USER_NAME_BYTES, UserName};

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

/// Why a certificate has no user.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NoUser {
    /// There are no rules, and the subject has no usable common name.
    #[error(
        "the subject has no common name, or an unreadable or ambiguous one. Issue another certificate, or set \
         ssl.principal.mapping.rules"
    )]
    NoCommonName,
    /// No rule matches the subject.
    #[error("no rule of ssl.principal.mapping.rules matches the subject. Add a rule, or append DEFAULT")]
    NoRule,
    /// The name has this many bytes.
    #[error(
        "the user name would have {0} bytes, but the limit is {MAX_USER_NAME_BYTES}. Shorten the name with \
         ssl.principal.mapping.rules"
    )]
    TooLong(usize),
    /// The name is invalid for another reason.
    #[error(
        "the user name would be {0:?}, but a name must not be empty or *, or contain control characters. Issue another \
         certificate, or change ssl.principal.mapping.rules"
    )]
    Invalid(String),
}

impl PrincipalRules {
    /// The user of a certificate. `subject` has the form of RFC 2253.
    ///
    /// # Errors
    /// See [`NoUser`].
    pub fn user(&self, subject: &str, common_name: Option<&str>) -> Result<UserName, NoUser> {
        let name = match self.first_match(subject) {
            Some(mapped) => mapped,
            None if self.has_default => subject.to_owned(),
            None if self.is_common_name() => common_name.ok_or(NoUser::NoCommonName)?.to_owned(),
            None => return Err(NoUser::NoRule),
        };

        if name.len() > MAX_USER_NAME_BYTES {
            return Err(NoUser::TooLong(name.len()));
        }
        UserName::new(&name).map_err(|_| NoUser::Invalid(name))
    }

    /// Names the first rule that may match other subjects than in Kafka, with the cause and the remedy. Such a rule
    /// cannot be set from feature level 14 on, but a stored rule or a rule in a config file still applies.
    pub fn difference(&self) -> Option<String> {
        let mut numbered = self.rules.iter().zip(1..);
        let (why, number) = numbered.find_map(|(rule, number)| Some((rule.difference()?, number)))?;

        Some(format!("rule {number} may match other subjects than in Kafka: {why}"))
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
