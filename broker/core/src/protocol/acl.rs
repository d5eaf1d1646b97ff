//! ACLs in Kafka's wire format, for the requests about them and for the command line.

use std::net::IpAddr;

use manager_metadata::access::{
    AclBinding, Effect, Operation, Pattern, PatternError, Resource, UserName, UserNameError, Who,
};
use serde::{Deserialize, Serialize};

/// Kafka's name for the cluster as a resource.
const CLUSTER: &str = "kafka-cluster";
/// Stands for all names, and for all addresses.
const ALL: &str = "*";
/// What stands before the name of a user.
const USER: &str = "User:";

/// Kafka's number in a filter for any kind, pattern, operation or effect.
pub const ANY: i8 = 1;
/// Kafka's number in a filter for all patterns that match a name.
const MATCH: i8 = 2;
const LITERAL: i8 = 3;
const PREFIXED: i8 = 4;

/// An ACL with Kafka's numbers and texts. Backups store it as JSON, so never rename a field.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[expect(missing_docs, reason = "the fields of Kafka's message")]
pub struct Acl {
    pub resource_type: i8,
    pub resource_name: String,
    pub pattern_type: i8,
    pub principal: String,
    pub host: String,
    pub operation: i8,
    pub permission_type: i8,
}

/// Chooses rules. `None` and [`ANY`] choose all.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the fields of Kafka's message")]
pub struct AclFilter {
    pub resource_type: i8,
    pub resource_name: Option<String>,
    pub pattern_type: i8,
    pub principal: Option<String>,
    pub host: Option<String>,
    pub operation: i8,
    pub permission_type: i8,
}

/// Why an access control list is not a rule.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[expect(missing_docs, reason = "the message documents each variant")]
pub enum AclError {
    #[error("delegation tokens are not supported: use topics, groups, transactional ids and the cluster")]
    DelegationToken,
    #[error("unknown resource type: use topics, groups, transactional ids and the cluster")]
    ResourceType,
    #[error("unknown pattern type: use literal or prefixed")]
    PatternType,
    #[error("invalid cluster name: use '{CLUSTER}'")]
    ClusterName,
    #[error(transparent)]
    ResourceName(#[from] PatternError),
    #[error("invalid principal: use User:NAME, or User:* for everyone")]
    Principal,
    #[error(transparent)]
    User(#[from] UserNameError),
    #[error("invalid host: use an IP address, or * for all")]
    Host,
    #[error("unknown operation")]
    Operation,
    #[error(
        "the operation {0} is not supported, because Flotilla has neither delegation tokens nor two-phase commit"
    )]
    UnsupportedOperation(&'static str),
    #[error("unknown permission type: use allow or deny")]
    PermissionType,
}

impl TryFrom<&Acl> for AclBinding {
    type Error = AclError;

    fn try_from(acl: &Acl) -> Result<Self, AclError> {
        let pattern = || match (acl.pattern_type, acl.resource_name.as_str()) {
            (LITERAL, ALL) => Ok(Pattern::Any),
            (LITERAL, name) => Ok(Pattern::exactly(name)?),
            (PREFIXED, start) => Ok(Pattern::prefix(start)?),
            _ => Err(AclError::PatternType),
        };
        let resource = match acl.resource_type {
            2 => Resource::Topic(pattern()?),
            3 => Resource::Group(pattern()?),
            4 if acl.resource_name == CLUSTER => pattern().map(|_| Resource::Cluster)?,
            4 => return Err(AclError::ClusterName),
            5 => Resource::TransactionalId(pattern()?),
            6 | 7 => return Err(AclError::DelegationToken),
            _ => return Err(AclError::ResourceType),
        };
        let who = match acl.principal.strip_prefix(USER).ok_or(AclError::Principal)? {
            ALL => Who::Everyone,
            name => Who::User(UserName::new(name)?),
        };
        let from = match acl.host.as_str() {
            ALL => None,
            host => Some(address(host).ok_or(AclError::Host)?),
        };
        let operation = Operation::ALL.into_iter().find(|operation| number(*operation) == acl.operation);
        let operation = operation.ok_or(match acl.operation {
            13 => AclError::UnsupportedOperation("CreateTokens"),
            14 => AclError::UnsupportedOperation("DescribeTokens"),
            15 => AclError::UnsupportedOperation("TwoPhaseCommit"),
            _ => AclError::Operation,
        })?;
        let effect = match acl.permission_type {
            2 => Effect::Deny,
            3 => Effect::Allow,
            _ => return Err(AclError::PermissionType),
        };
        Ok(Self { who, resource, operation, from, effect })
    }
}

impl From<&AclBinding> for Acl {
    fn from(rule: &AclBinding) -> Self {
        let pattern = |pattern: &Pattern| match pattern {
            Pattern::Any => (ALL.to_owned(), LITERAL),
            Pattern::Exactly(name) => (name.as_str().to_owned(), LITERAL),
            Pattern::Prefix(start) => (start.as_str().to_owned(), PREFIXED),
        };
        let (resource_type, (resource_name, pattern_type)) = match &rule.resource {
            Resource::Topic(name) => (2, pattern(name)),
            Resource::Group(name) => (3, pattern(name)),
            Resource::TransactionalId(name) => (5, pattern(name)),
            Resource::Cluster => (4, (CLUSTER.to_owned(), LITERAL)),
        };
        Self {
            resource_type,
            resource_name,
            pattern_type,
            principal: rule.who.to_string(),
            host: rule.from.map_or_else(|| ALL.to_owned(), |from| from.to_string()),
            operation: number(rule.operation),
            permission_type: match rule.effect {
                Effect::Deny => 2,
                Effect::Allow => 3,
            },
        }
    }
}

impl AclFilter {
    /// Checks that Kafka defines each of its numbers. Otherwise it matches nothing.
    ///
    /// # Errors
    /// The field that has an unknown number.
    pub fn check(&self) -> Result<(), AclError> {
        let fields = [
            (self.resource_type, 7, AclError::ResourceType),
            (self.pattern_type, PREFIXED, AclError::PatternType),
            (self.operation, 15, AclError::Operation),
            (self.permission_type, 3, AclError::PermissionType),
        ];
        let unknown = fields.into_iter().find(|(number, highest, _)| !(ANY..=*highest).contains(number));
        unknown.map_or(Ok(()), |(.., error)| Err(error))
    }

    /// Whether it chooses this rule.
    pub fn matches(&self, acl: &Acl) -> bool {
        let is_number = |wanted: i8, found: i8| wanted == ANY || wanted == found;
        is_number(self.resource_type, acl.resource_type)
            && self.matches_name(acl)
            && self.principal.as_ref().is_none_or(|principal| *principal == acl.principal)
            && is_number(self.operation, acl.operation)
            && is_number(self.permission_type, acl.permission_type)
            && self.host.as_ref().is_none_or(|host| is_same_host(host, &acl.host))
    }

    /// The name that the resource of each matching ACL has. `None` if it can match several.
    pub fn only_name(&self) -> Option<&str> {
        self.resource_name.as_deref().filter(|_| self.pattern_type != MATCH)
    }

    /// A matching ACL as the response shows it: with the host as this filter spells it, so that a client that compares
    /// the texts recognizes its ACL.
    pub fn shown(&self, acl: Acl) -> Acl {
        Acl { host: self.host.clone().unwrap_or(acl.host), ..acl }
    }

    fn matches_name(&self, acl: &Acl) -> bool {
        let Some(name) = &self.resource_name else {
            return matches!(self.pattern_type, ANY | MATCH) || self.pattern_type == acl.pattern_type;
        };
        match self.pattern_type {
            // An ACL that was created with the cluster's name as a prefix is stored as a literal one.
            PREFIXED if acl.resource_type == 4 => name == CLUSTER,
            MATCH if acl.pattern_type == PREFIXED => name.starts_with(&acl.resource_name),
            MATCH => *name == acl.resource_name || acl.resource_name == ALL,
            pattern_type => {
                (pattern_type == ANY || pattern_type == acl.pattern_type) && *name == acl.resource_name
            }
        }
    }
}

/// Parses an IP address into the form that ACLs store.
fn address(host: &str) -> Option<IpAddr> {
    host.parse::<IpAddr>().ok().map(|address| address.to_canonical())
}

/// An IPv6 address has many spellings. Java, for one, does not shorten runs of zeros.
fn is_same_host(one: &str, other: &str) -> bool {
    one == other || one.contains(':') && address(one).is_some_and(|one| Some(one) == address(other))
}

/// The name of an operation on the command line. Scripts use it.
pub const fn operation_name(operation: Operation) -> &'static str {
    match operation {
        Operation::All => "all",
        Operation::Read => "read",
        Operation::Write => "write",
        Operation::Create => "create",
        Operation::Delete => "delete",
        Operation::Alter => "alter",
        Operation::Describe => "describe",
        Operation::DescribeConfigs => "describe-configs",
        Operation::AlterConfigs => "alter-configs",
        Operation::ClusterAction => "cluster-action",
        Operation::IdempotentWrite => "idempotent-write",
    }
}

/// Kafka's number for an operation.
pub fn number(operation: Operation) -> i8 {
    match operation {
        Operation::All => 2,
        Operation::Read => 3,
        Operation::Write => 4,
        Operation::Create => 5,
        Operation::Delete => 6,
        Operation::Alter => 7,
        Operation::Describe => 8,
        Operation::ClusterAction => 9,
        Operation::DescribeConfigs => 10,
        Operation::AlterConfigs => 11,
        Operation::IdempotentWrite => 12,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn acl(resource_type: i8, name: &str, pattern_type: i8) -> Acl {
        Acl {
            resource_type,
            resource_name: name.to_owned(),
            pattern_type,
            principal: "User:ann".to_owned(),
            host: "*".to_owned(),
            operation: 3,
            permission_type: 3,
        }
    }

    #[test]
    fn a_rule_survives_the_way_to_kafkas_words_and_back() {
        let patterns = [Pattern::Any, Pattern::exactly("a").unwrap(), Pattern::prefix("*").unwrap()];
        let topics = patterns.iter().cloned().map(Resource::Topic);
        let groups = patterns.iter().cloned().map(Resource::Group);
        for resource in topics.chain(groups).chain([Resource::Cluster]) {
            for operation in Operation::ALL {
                for (who, from, effect) in [
                    (Who::Everyone, None, Effect::Allow),
                    (Who::User(UserName::new("a:b").unwrap()), Some([10, 0, 0, 1].into()), Effect::Deny),
                ] {
                    let rule = AclBinding { who, resource: resource.clone(), operation, from, effect };
                    assert_eq!(AclBinding::try_from(&Acl::from(&rule)), Ok(rule));
                }
            }
        }
    }

    #[test]
    fn what_is_no_rule_is_refused_with_a_reason() {
        let good = acl(2, "lines", LITERAL);
        assert!(AclBinding::try_from(&good).is_ok());
        let text = |text: &str| text.to_owned();
        for (bad, error) in [
            (acl(6, "token", LITERAL), AclError::DelegationToken),
            (acl(ANY, "lines", LITERAL), AclError::ResourceType),
            (acl(2, "lines", MATCH), AclError::PatternType),
            (acl(2, "", LITERAL), AclError::ResourceName(PatternError)),
            (acl(4, CLUSTER, ANY), AclError::PatternType),
            (acl(4, "other", LITERAL), AclError::ClusterName),
            (Acl { principal: text("ann"), ..good.clone() }, AclError::Principal),
            (Acl { principal: text("User:"), ..good.clone() }, AclError::User(UserNameError)),
            (Acl { host: text("example.com"), ..good.clone() }, AclError::Host),
            (Acl { operation: ANY, ..good.clone() }, AclError::Operation),
            (Acl { operation: 15, ..good.clone() }, AclError::UnsupportedOperation("TwoPhaseCommit")),
            (Acl { permission_type: ANY, ..good.clone() }, AclError::PermissionType),
        ] {
            assert_eq!(AclBinding::try_from(&bad), Err(error), "{bad:?}");
        }
    }

    #[test]
    fn a_filter_chooses_patterns_by_their_text_or_by_what_they_match() {
        let rules = [
            acl(2, "lines", LITERAL),
            acl(2, "li", PREFIXED),
            acl(2, "*", LITERAL),
            acl(3, "lines", LITERAL),
        ];
        let chosen = |name: Option<&str>, pattern_type| {
            let filter = AclFilter {
                resource_type: 2,
                resource_name: name.map(str::to_owned),
                pattern_type,
                principal: None,
                host: None,
                operation: ANY,
                permission_type: ANY,
            };
            rules.iter().map(|rule| filter.matches(rule)).collect::<Vec<_>>()
        };
        assert_eq!(chosen(None, ANY), [true, true, true, false]);
        assert_eq!(chosen(None, PREFIXED), [false, true, false, false]);
        assert_eq!(chosen(Some("lines"), LITERAL), [true, false, false, false]);
        assert_eq!(chosen(Some("li"), ANY), [false, true, false, false]);
        assert_eq!(chosen(Some("lines"), MATCH), [true, true, true, false]);
        assert_eq!(chosen(Some("other"), MATCH), [false, false, true, false]);
    }
}
