//! The commands of `flotilla acl`.

use std::ffi::OsStr;
use std::net::{AddrParseError, IpAddr};

use broker_kafka::acl::operation_name;
use clap::builder::{PossibleValue, PossibleValuesParser, TypedValueParser};
use clap::{Args, Subcommand};
use flotilla_ops::input::trim;
use manager_metadata::access::{Operation, Pattern, PatternError, UserName, UserNameError, Who};

use super::AccountArgs;

/// The commands of `flotilla acl`.
#[derive(Debug, Subcommand)]
pub enum AclCommand {
    /// List the ACLs.
    List {
        /// The cluster to connect to.
        #[command(flatten)]
        at: AccountArgs,
    },
    /// Allow a user to perform operations. A consumer needs `read` on its topic and its group, and a producer needs `write`
    /// on its topic.
    Allow {
        /// What it is about.
        #[command(flatten)]
        rights: RightArgs,
        /// The cluster to connect to.
        #[command(flatten)]
        at: AccountArgs,
    },
    /// Deny operations to a user. A deny ACL overrides all allow ACLs, and applies even while access control is off.
    Deny {
        /// What it is about.
        #[command(flatten)]
        rights: RightArgs,
        /// The cluster to connect to.
        #[command(flatten)]
        at: AccountArgs,
    },
    /// Remove the allow and deny ACLs that match these arguments exactly.
    Remove {
        /// What it is about.
        #[command(flatten)]
        rights: RightArgs,
        /// The cluster to connect to.
        #[command(flatten)]
        at: AccountArgs,
    },
}

/// Who does what. There is a rule for each operation on each resource.
#[derive(Clone, Debug, Args)]
pub struct RightArgs {
    /// The user, as NAME or User:NAME, or '*' for everyone.
    #[arg(value_name = "USER", value_parser = who)]
    pub who: Who,
    /// The operations, separated by commas.
    #[arg(value_name = "OPERATION,...", required = true, value_delimiter = ',', value_parser = OperationParser)]
    pub operations: Vec<Operation>,
    /// A topic name, a prefix such as 'team-*', or '*' for all topics. May be repeated, or be a comma-separated list.
    #[arg(long, value_name = "NAME", value_parser = pattern, required_unless_present_any = ["group", "transactional_id", "cluster"])]
    pub topic: Vec<Pattern>,
    /// A group name, a prefix such as 'team-*', or '*' for all groups. May be repeated.
    #[arg(long, value_name = "NAME", value_parser = pattern)]
    pub group: Vec<Pattern>,
    /// A transactional id, a prefix such as 'team-*', or '*' for all ids. A transactional producer needs `write`. May be
    /// repeated.
    #[arg(long, value_name = "NAME", value_parser = pattern)]
    pub transactional_id: Vec<Pattern>,
    /// The cluster resource.
    #[arg(long)]
    pub cluster: bool,
    /// Apply the ACL only to clients with this IP address. Default: all addresses.
    #[arg(long, value_name = "ADDRESS", value_parser = address)]
    pub from: Option<IpAddr>,
    /// Use the user name and the group names exactly as typed, even if they look like lists or patterns. A '*' at the end
    /// of a group name is still a wildcard.
    #[arg(long)]
    pub literal: bool,
}

fn who(text: &str) -> Result<Who, UserNameError> {
    let text = text.trim_matches(char::is_control);
    if text == "*" { Ok(Who::Everyone) } else { UserName::new(text).map(Who::User) }
}

/// Parses a name, which stands for a prefix if it ends with `*`.
pub(in crate::cli) fn pattern(text: &str) -> Result<Pattern, PatternError> {
    match text.strip_suffix('*') {
        Some("") => Ok(Pattern::Any),
        Some(start) => Pattern::prefix(start),
        None => Pattern::exactly(text),
    }
}

fn address(text: &str) -> Result<IpAddr, AddrParseError> {
    let text = trim(text);
    text.strip_prefix('[').and_then(|text| text.strip_suffix(']')).unwrap_or(text).parse()
}

/// Accepts an operation in our spelling and in Kafka's: `describe-configs`, `DescribeConfigs` and `DESCRIBE_CONFIGS`.
#[derive(Clone)]
struct OperationParser;

impl TypedValueParser for OperationParser {
    type Value = Operation;

    fn parse_ref(
        &self,
        command: &clap::Command,
        arg: Option<&clap::Arg>,
        value: &OsStr,
    ) -> Result<Operation, clap::Error> {
        let letters = |text: &str| trim(text).replace(['-', '_'], "").to_ascii_lowercase();
        let typed = letters(&value.to_string_lossy());
        let found = Operation::ALL.into_iter().find(|operation| letters(operation_name(*operation)) == typed);
        found.ok_or_else(|| {
            // clap's own error lists the operations and suggests one.
            let refused =
                PossibleValuesParser::new(Operation::ALL.map(operation_name)).parse_ref(command, arg, value);
            refused.err().unwrap_or_else(|| clap::Error::new(clap::error::ErrorKind::InvalidValue))
        })
    }

    fn possible_values(&self) -> Option<Box<dyn Iterator<Item = PossibleValue> + '_>> {
        Some(Box::new(Operation::ALL.into_iter().map(operation_name).map(PossibleValue::new)))
    }
}
