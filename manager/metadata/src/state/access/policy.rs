//! What the cluster configs add to the users and ACLs.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use super::principals::{Mismatch, PrincipalRules, is_subject};
use super::{Access, AclBinding, Operation, Resource, UserName};
use crate::state::configs::cluster::access::{ALLOW_EVERYONE, MAX_REAUTH_MS, PRINCIPAL_MAPPING_RULES};
use crate::state::configs::cluster::switches::PLAIN_WITHOUT_TLS_ENABLE;
use crate::state::configs::group_table::{DEAD_LETTER_COPY_ENABLE, DEAD_LETTER_TOPIC, dead_letter_topic};
use crate::state::configs::{Author, ClusterConfigs, ConfigDef};
use crate::state::groups::GroupSettings;

/// The cluster configs that decide who a client is, or what it may do.
const SECURITY_CONFIGS: [&ConfigDef; 4] =
    [&ALLOW_EVERYONE, &MAX_REAUTH_MS, &PLAIN_WITHOUT_TLS_ENABLE, &PRINCIPAL_MAPPING_RULES];

/// The values of the [cluster configs of access control](crate::configs::cluster::access).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(in crate::state) struct Policy {
    principal_rules: Arc<PrincipalRules>,
    pub(super) allows_without_acl: bool,
    max_login: Option<Duration>,
}

impl Policy {
    pub(in crate::state) fn of(configs: &ClusterConfigs) -> Self {
        let max_login_ms = configs.parsed(&MAX_REAUTH_MS).filter(|ms| *ms > 0);

        Self {
            principal_rules: Arc::new(configs.parsed(&PRINCIPAL_MAPPING_RULES).unwrap_or_default()),
            allows_without_acl: configs.parsed(&ALLOW_EVERYONE).unwrap_or(false),
            max_login: max_login_ms.map(Duration::from_millis),
        }
    }
}

impl Access {
    /// The value of `ssl.principal.mapping.rules`.
    pub fn principal_rules(&self) -> &PrincipalRules {
        &self.policy.principal_rules
    }

    /// The value of `allow.everyone.if.no.acl.found`.
    pub fn allows_without_acl(&self) -> bool {
        self.policy.allows_without_acl
    }

    /// The value of `connections.max.reauth.ms`. `None` if a login need not be repeated.
    pub fn max_login(&self) -> Option<Duration> {
        self.policy.max_login
    }

    /// Why no client can have this name, if the name has the form of a certificate's subject.
    pub fn mismatch(&self, user: &UserName) -> Option<Mismatch> {
        if !is_subject(user.as_str()) || self.has_password(user) {
            return None;
        }

        self.principal_rules().mismatch(user.as_str())
    }

    /// Whether a user may add this ACL, provided that the user may change ACLs at all. An ACL on the cluster opens the
    /// managers' admin API, so `allow.everyone.if.no.acl.found` does not suffice to add one.
    pub fn may_add(&self, user: &UserName, from: IpAddr, acl: &AclBinding) -> bool {
        !self.is_on
            || acl.resource != Resource::Cluster
            || self.allows_explicitly(user, from, Operation::Alter, &Resource::Cluster)
    }

    /// Whether a user needs Read on a group's topics to set these `values`, provided that the user may alter the
    /// group's configs at all. Dead letters reveal records, so `allow.everyone.if.no.acl.found` does not suffice to
    /// send them to another topic, or to turn on their copies of records. `known` contains the group's present configs.
    pub fn needs_read_to_set<'a>(
        &self,
        user: &UserName,
        from: IpAddr,
        group: &str,
        known: &GroupSettings,
        values: impl IntoIterator<Item = (&'a str, &'a str)>,
    ) -> bool {
        let has_copies = known.get(&DEAD_LETTER_COPY_ENABLE) == Some("true");
        let reveals_records = |(config, value): (&str, &str)| match dead_letter_topic(config, value) {
            Some(topic) => known.get(&DEAD_LETTER_TOPIC) != Some(topic),
            None => {
                config == DEAD_LETTER_COPY_ENABLE.name
                    && !has_copies
                    && !value.trim().eq_ignore_ascii_case("false")
            }
        };

        self.restricts()
            && values.into_iter().any(reveals_records)
            && !self.allows_explicitly(user, from, Operation::AlterConfigs, &Resource::Group(group))
    }

    /// Whether `author` may change the cluster configs from `present` to `wanted`, provided that the author may alter
    /// configs at all. With the mapping rules, for example, a user could become any other user. The rule also holds
    /// while access control is off, because the change would outlast `access on`.
    pub fn may_configure(&self, author: &Author, present: &ClusterConfigs, wanted: &ClusterConfigs) -> bool {
        let is_trusted = match author {
            Author::User(user) => self.is_superuser(user.as_str()),
            Author::Anonymous(_) => false,
            Author::AdminToken(_) | Author::Node => true,
        };

        is_trusted
            || SECURITY_CONFIGS.iter().all(|config| present.get(config.name) == wanted.get(config.name))
    }
}

/// Why [`Access::may_add`] has refused an ACL.
pub const FIRST_CLUSTER_ACL: &str = "only a superuser may add the first ACL on the cluster";
/// Why [`Access::may_configure`] has refused a change.
pub const ONLY_SUPERUSERS: &str = "only a superuser may change ssl.principal.mapping.rules, \
    allow.everyone.if.no.acl.found, connections.max.reauth.ms or sasl.plain.without.tls.enable";
