//! Who may do what, and how much: users with their credentials, the rules for them, and quotas. [`Access::allows`] and
//! [`Access::quota`] decide.

mod acl_set;
mod acls;
mod copies;
mod keys;
mod policy;
mod principals;
mod quotas;
mod search;
mod users;

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr};

use rpds::{RedBlackTreeMapSync, RedBlackTreeSetSync};
use serde::{Deserialize, Serialize};

use self::acl_set::AclSet;
use self::copies::AclCopies;
pub(super) use self::policy::Policy;

pub use acls::{AclBinding, Effect, MAX_RESOURCE_BYTES, Operation, Pattern, PatternError, Resource, Who};
pub use copies::MAX_SOURCE_BYTES;
pub use keys::{AccessKey, AccessKeys, KeyId, KeyIdError, KeySecret, MAX_KEYS_PER_USER};
pub use policy::{FIRST_CLUSTER_ACL, ONLY_SUPERUSERS};
pub use principals::{Mismatch, NoUser, PrincipalRules, RuleError, is_subject};
pub use quotas::{
    ByteRate, ClientId, ClientIdError, EntityName, MAX_CLIENT_ID_BYTES, QuotaChange, QuotaEntity, QuotaKind,
};
pub use users::{CredentialError, MAX_USER_NAME_BYTES, Mechanism, ScramCredential, UserName, UserNameError};

/// So many ACLs or quotas always fit into one [`AccessChange`].
pub const MAX_CHANGES: usize = 10_000;
/// The queue `NAME` copies its failed jobs into the topic `NAME.dead`.
const DEAD_LETTER_SUFFIX: &str = ".dead";

/// Users, rules and quotas, as the managers store them. A clone copies only a few pointers.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Access {
    /// Whether clients must log in, and may do only what rules allow.
    pub(super) is_on: bool,
    pub(super) credentials: RedBlackTreeMapSync<(UserName, Mechanism), ScramCredential>,
    /// The users that may do everything.
    pub(super) superusers: RedBlackTreeSetSync<UserName>,
    pub(super) rules: AclSet,
    pub(super) quotas: RedBlackTreeMapSync<(QuotaEntity, QuotaKind), ByteRate>,
    /// The encoded metadata has the keys in a part of their own.
    #[serde(skip)]
    pub(super) keys: AccessKeys,
    /// These have a part of their own too.
    #[serde(skip)]
    pub(super) copies: AclCopies,
    /// See [`Access::is_chosen`]. The encoded metadata has it in a part of its own.
    #[serde(skip)]
    pub(super) is_chosen: bool,
    /// Derived from the cluster configs.
    #[serde(skip)]
    pub(super) policy: Policy,
}

/// A change of users or their rights. It has a bound, because a command has one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum AccessChange {
    /// Gives a user a password, or takes it away. The user's access keys are deleted with the last password.
    Password {
        /// The user.
        user: UserName,
        /// How the password is checked.
        mechanism: Mechanism,
        /// What it is checked with. `None` takes the password away.
        credential: Option<ScramCredential>,
    },
    /// Says whether a user may do everything.
    Superuser {
        /// The user.
        user: UserName,
        /// Whether it may.
        is_superuser: bool,
    },
    /// Adds and removes rules. One that exists already, or no longer, is no error.
    Rules {
        /// The new rules.
        add: Vec<AclBinding>,
        /// The rules that go.
        remove: Vec<AclBinding>,
    },
    /// Says whether clients must log in, and may do only what rules allow.
    Required(bool),
    /// Adds, changes and removes quotas, in this order. To remove one that does not exist is no error.
    Quotas(Vec<QuotaChange>),
    /// Like [`Self::Password`], but refused if the user is a superuser when the change is applied.
    OrdinaryPassword {
        /// The user.
        user: UserName,
        /// How the password is checked.
        mechanism: Mechanism,
        /// What it is checked with. `None` takes the password away.
        credential: Option<ScramCredential>,
    },
    /// Adds an access key for a user who has a password.
    AddKey {
        /// The key.
        key: AccessKey,
        /// Whether a superuser asks. Otherwise, a key of a superuser is refused.
        is_by_superuser: bool,
    },
    /// Deletes an access key.
    RemoveKey {
        /// The key.
        id: KeyId,
        /// Whether a superuser asks. Otherwise, a key of a superuser is refused.
        is_by_superuser: bool,
    },
    /// Adds the ACLs that are missing, and records that all of these are copies from another cluster.
    CopyRules {
        /// The id of that cluster, of at most [`MAX_SOURCE_BYTES`].
        source: String,
        /// The ACLs.
        add: Vec<AclBinding>,
    },
    /// Turns access control on, if the cluster [is new](crate::Metadata::is_new). Otherwise it has no effect.
    CloseNewCluster,
}

impl AccessChange {
    /// Whether it names a user whose name needs [`FeatureLevel::LONG_NAMES`](crate::FeatureLevel::LONG_NAMES).
    pub(super) fn has_long_name(&self) -> bool {
        match self {
            Self::Password { user, .. }
            | Self::OrdinaryPassword { user, .. }
            | Self::Superuser { user, .. } => user.is_long(),
            Self::Rules { add, remove } => {
                add.iter().chain(remove).any(|acl| matches!(&acl.who, Who::User(user) if user.is_long()))
            }
            Self::Quotas(changes) => changes.iter().any(|change| match &change.entity {
                QuotaEntity::User(EntityName::Exactly(user))
                | QuotaEntity::UserAndClient(EntityName::Exactly(user), _) => user.is_long(),
                _ => false,
            }),
            Self::AddKey { key, .. } => key.user.is_long(),
            Self::Required(_) | Self::RemoveKey { .. } | Self::CopyRules { .. } | Self::CloseNewCluster => {
                false
            }
        }
    }
}

impl Access {
    /// Whether clients must log in, and may do only what rules allow.
    pub fn is_on(&self) -> bool {
        self.is_on
    }

    /// Whether the cluster has started closed, or an operator has run `access off`. If so, an open cluster is open on
    /// purpose.
    pub fn is_chosen(&self) -> bool {
        self.is_chosen
    }

    /// Whether [`Self::permits`] can refuse anything.
    pub fn restricts(&self) -> bool {
        self.is_on || self.rules.denials > 0
    }

    /// Whether a client may do this. Every port asks this function. `user` is `None` without a login.
    ///
    /// While access control is off, a client may do whatever no ACL denies, and is `ANONYMOUS` without a login.
    pub fn permits(
        &self,
        user: Option<&UserName>,
        from: IpAddr,
        operation: Operation,
        resource: &Resource<&str>,
    ) -> bool {
        if self.is_on {
            return user.is_some_and(|user| self.allows(user, from, operation, resource));
        }
        if !self.restricts() {
            return true;
        }

        let user = user.unwrap_or(UserName::anonymous());
        let denies = |resource| self.denies(user, from, operation, resource);
        match (operation, resource) {
            // Create on the cluster would override a deny on the topic, so callers must go on to ask for the topic.
            (Operation::Create, Resource::Cluster) => false,
            (Operation::Create, _) => !denies(resource) && !denies(&Resource::Cluster),
            _ => !denies(resource),
        }
    }

    /// Returns a test of whether the ACLs let `ANONYMOUS` read a topic from at least one address.
    pub fn anonymous_reads(&self) -> impl Fn(&str) -> bool {
        let anonymous = UserName::anonymous();
        let applies = |acl: &&AclBinding| match &acl.who {
            Who::Everyone => true,
            Who::User(user) => user == anonymous,
        };
        // No client has the broadcast address, so it stands for all addresses that no ACL names.
        let mut addresses = BTreeSet::from([IpAddr::from(Ipv4Addr::BROADCAST)]);
        addresses.extend(self.rules().filter(applies).filter_map(|acl| acl.from));

        move |topic: &str| {
            let topic = Resource::Topic(topic);
            addresses.iter().any(|from| self.permits(Some(anonymous), *from, Operation::Read, &topic))
        }
    }

    /// What a user's password is checked with.
    pub fn credential(&self, user: &UserName, mechanism: Mechanism) -> Option<&ScramCredential> {
        self.credentials.get(&(user.clone(), mechanism))
    }

    /// All credentials, sorted by user.
    pub fn credentials(&self) -> impl Iterator<Item = (&UserName, Mechanism, &ScramCredential)> {
        self.credentials.iter().map(|((user, mechanism), credential)| (user, *mechanism, credential))
    }

    /// Whether a user has a password for any mechanism.
    pub fn has_password(&self, user: &UserName) -> bool {
        Mechanism::ALL.into_iter().any(|mechanism| self.credential(user, mechanism).is_some())
    }

    /// The access keys of all users.
    pub fn keys(&self) -> &AccessKeys {
        &self.keys
    }

    /// The users that may do everything, sorted.
    pub fn superusers(&self) -> impl ExactSizeIterator<Item = &UserName> {
        self.superusers.iter()
    }

    /// Whether a user may do everything.
    pub fn is_superuser(&self, name: &str) -> bool {
        self.superusers.contains(name)
    }

    /// How many entries there are for users.
    pub(super) fn user_count(&self) -> usize {
        self.credentials.size() + self.superusers.size()
    }

    /// All rules, sorted.
    pub fn rules(&self) -> impl ExactSizeIterator<Item = &AclBinding> {
        self.rules.sorted.iter()
    }

    /// The users of the ACLs with this effect whose names look like a certificate's subject, sorted.
    pub fn subjects_with(&self, effect: Effect) -> impl Iterator<Item = &UserName> {
        self.rules.subjects.keys().filter(move |(named, _)| *named == effect).map(|(_, user)| user)
    }

    /// The ACLs that a link has copied from the cluster with this id, sorted.
    pub fn rules_copied_from<'a>(&'a self, cluster: &'a str) -> impl Iterator<Item = &'a AclBinding> {
        self.copies.iter().filter(move |(_, source)| source == cluster).map(|(acl, _)| acl)
    }

    /// Whether any ACL names this user.
    pub fn has_rule_for(&self, user: &UserName) -> bool {
        let first = AclBinding::first_of(Who::User(user.clone()), Resource::Cluster);
        self.rules.sorted.range::<AclBinding, _>(&first..).next().is_some_and(|rule| rule.who == first.who)
    }

    /// Whether this ACL exists.
    pub fn has_rule(&self, rule: &AclBinding) -> bool {
        self.rules.sorted.contains(rule)
    }

    /// Whether a user that is connected from an address may do this. As in Kafka, one rule that denies it outweighs all that
    /// allow it. A resource without any rule is closed, unless `allow.everyone.if.no.acl.found` is set.
    pub fn allows(
        &self,
        user: &UserName,
        from: IpAddr,
        operation: Operation,
        resource: &Resource<&str>,
    ) -> bool {
        match self.decide(user, from, operation, resource) {
            Some(effect) => effect == Effect::Allow,
            None => self.is_open(resource),
        }
    }

    /// Whether `allow.everyone.if.no.acl.found` opens a resource to everyone, because no ACL matches the resource.
    pub fn is_open(&self, resource: &Resource<&str>) -> bool {
        self.policy.allows_without_acl && !search::covers(&self.rules.resources, resource)
    }

    /// Like [`Self::allows`], but only an ACL or being a superuser counts.
    pub fn allows_explicitly(
        &self,
        user: &UserName,
        from: IpAddr,
        operation: Operation,
        resource: &Resource<&str>,
    ) -> bool {
        self.decide(user, from, operation, resource) == Some(Effect::Allow)
    }

    /// Whether an ACL denies this explicitly. No ACL applies to a superuser.
    pub fn denies(
        &self,
        user: &UserName,
        from: IpAddr,
        operation: Operation,
        resource: &Resource<&str>,
    ) -> bool {
        self.decide(user, from, operation, resource) == Some(Effect::Deny)
    }

    /// `None` if no ACL applies. A deny on a topic also applies to its dead-letter topic, unless an allow ACL has
    /// exactly the name of the dead-letter topic.
    fn decide(
        &self,
        user: &UserName,
        from: IpAddr,
        operation: Operation,
        resource: &Resource<&str>,
    ) -> Option<Effect> {
        if self.superusers.contains(user) {
            return Some(Effect::Allow);
        }

        let is_denial = |rule: &AclBinding| rule.effect == Effect::Deny && rule.operation.includes(operation);
        let mut effect = None;
        let mut is_allowed_by_name = false;
        for rule in self.rules_for(user, from, resource) {
            if is_denial(rule) {
                return Some(Effect::Deny);
            }
            if rule.effect == Effect::Allow && rule.operation.implies(operation) {
                effect = Some(Effect::Allow);
                is_allowed_by_name |= matches!(rule.resource, Resource::Topic(Pattern::Exactly(_)));
            }
        }

        if !is_allowed_by_name
            && let Resource::Topic(name) = resource
            && let Some(queue) = name.strip_suffix(DEAD_LETTER_SUFFIX)
            && self.rules_for(user, from, &Resource::Topic(queue)).into_iter().any(is_denial)
        {
            return Some(Effect::Deny);
        }
        effect
    }

    /// The ACLs that match a user, an address and a resource.
    fn rules_for(&self, user: &UserName, from: IpAddr, resource: &Resource<&str>) -> Vec<&AclBinding> {
        let about = |who| search::rules_about(&self.rules.sorted, who, from, resource);
        let mut rules = about(Who::Everyone);
        rules.extend(about(Who::User(user.clone())));
        rules
    }

    /// Whether a user may do this with any topic at all. Then it may also do what needs no particular topic.
    pub fn allows_any(&self, user: &UserName, from: IpAddr, operation: Operation) -> bool {
        let grants = |who| self.rules.grants(&who, from, operation);
        let is_granted = grants(Who::Everyone) || grants(Who::User(user.clone()));
        // Only an ACL for all topics matches the empty name.
        is_granted || self.superusers.contains(user) || self.is_open(&Resource::Topic(""))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HERE: IpAddr = IpAddr::V4(Ipv4Addr::LOCALHOST);

    fn user(name: &str) -> UserName {
        UserName::new(name).unwrap()
    }

    fn rule(who: &str, effect: Effect, operation: Operation, resource: Resource<Pattern>) -> AclBinding {
        let who = if who == "*" { Who::Everyone } else { Who::User(user(who)) };
        AclBinding { who, resource, operation, from: None, effect }
    }

    fn access(rules: impl IntoIterator<Item = AclBinding>) -> Access {
        Access { rules: Vec::from_iter(rules).into(), ..Access::default() }
    }

    fn exactly(name: &str) -> Pattern {
        Pattern::exactly(name).unwrap()
    }

    #[test]
    fn without_a_rule_only_superusers_may_do_anything() {
        let mut access = access([]);
        access.superusers.insert_mut(user("root"));
        for operation in Operation::ALL {
            assert!(!access.allows(&user("ann"), HERE, operation, &Resource::Topic("lines")));
            assert!(access.allows(&user("root"), HERE, operation, &Resource::Topic("lines")));
        }
    }

    #[test]
    fn without_access_control_a_client_may_do_whatever_no_acl_denies() {
        let secret = || Resource::Topic(exactly("secret"));
        let for_all = rule("*", Effect::Deny, Operation::Read, secret());
        let for_ann = rule("ann", Effect::Deny, Operation::All, secret());
        let mut access = access([for_all.clone(), for_ann.clone()]);
        access.superusers.insert_mut(user("root"));

        for (name, operation, topic, expected) in [
            (None, Operation::Read, "secret", false),
            (None, Operation::Write, "secret", true),
            (None, Operation::Read, "lines", true),
            (Some("ann"), Operation::Write, "secret", false),
            (Some("ann"), Operation::Create, "secret", false),
            (Some("ann"), Operation::Create, "lines", true),
            (Some("root"), Operation::Read, "secret", true),
        ] {
            let permitted = access.permits(name.map(user).as_ref(), HERE, operation, &Resource::Topic(topic));
            assert_eq!(permitted, expected, "{name:?} {operation:?} {topic}");
        }
        assert!(!access.permits(Some(&user("ann")), HERE, Operation::Create, &Resource::Cluster));

        for acl in [for_all, for_ann] {
            assert!(access.restricts());
            access.rules.remove(&acl);
        }
        assert!(!access.restricts());
    }

    #[test]
    fn a_resource_is_open_to_everyone_only_while_no_acl_of_any_user_matches_it() {
        let reads = |who, pattern| rule(who, Effect::Allow, Operation::Read, Resource::Topic(pattern));
        let team = || Pattern::prefix("team-").unwrap();
        let mut access = access([reads("ann", team()), reads("cy", team())]);
        let may = |access: &Access, topic| {
            access.allows(&user("bob"), HERE, Operation::Write, &Resource::Topic(topic))
        };
        assert!(!may(&access, "lines"));

        access.policy.allows_without_acl = true;
        assert!(may(&access, "lines") && access.allows_any(&user("bob"), HERE, Operation::Write));
        assert!(!access.allows_explicitly(&user("bob"), HERE, Operation::Describe, &Resource::Cluster));

        for who in ["ann", "cy"] {
            assert!(!may(&access, "team-a"));
            access.rules.remove(&reads(who, team()));
        }
        assert!(may(&access, "team-a"));

        access.rules.insert(reads("ann", Pattern::Any));
        assert!(!may(&access, "lines") && !access.allows_any(&user("bob"), HERE, Operation::Write));
    }

    #[test]
    fn a_rule_counts_for_its_user_its_resource_and_its_address() {
        let mut rule = rule("ann", Effect::Allow, Operation::Read, Resource::Topic(exactly("lines")));
        let may = |access: &Access, name: &str, resource| {
            access.allows(&user(name), HERE, Operation::Read, &resource)
        };
        let given = access([rule.clone()]);
        assert!(may(&given, "ann", Resource::Topic("lines")));
        assert!(!may(&given, "anna", Resource::Topic("lines")));
        assert!(!may(&given, "ann", Resource::Topic("lines2")));
        assert!(!may(&given, "ann", Resource::Group("lines")));
        rule.from = Some([10, 0, 0, 1].into());
        assert!(!may(&access([rule]), "ann", Resource::Topic("lines")));
    }

    #[test]
    fn a_prefix_and_everyone_match_and_a_denial_outweighs_them() {
        let all = Resource::Topic(Pattern::prefix("team-").unwrap());
        let allowed = rule("*", Effect::Allow, Operation::All, all.clone());
        let denied = rule("ann", Effect::Deny, Operation::Write, all);
        let access = access([allowed, denied]);
        let may =
            |name: &str, operation| access.allows(&user(name), HERE, operation, &Resource::Topic("team-a"));
        assert!(may("bob", Operation::Write) && may("ann", Operation::Read));
        assert!(!may("ann", Operation::Write));
        assert!(may("ann", Operation::Describe), "to deny one operation denies nothing that it implies");
    }

    #[test]
    fn a_right_on_any_resource_lasts_until_its_last_acl_is_removed() {
        let writes = |topic| rule("ann", Effect::Allow, Operation::Write, Resource::Topic(exactly(topic)));
        let elsewhere = AclBinding { from: Some([10, 0, 0, 1].into()), ..writes("c") };
        let denied = AclBinding { effect: Effect::Deny, ..writes("d") };
        let mut access = access([writes("a"), writes("a"), writes("b"), elsewhere, denied]);
        let may = |access: &Access, name, operation| access.allows_any(&user(name), HERE, operation);
        assert!(may(&access, "ann", Operation::Describe) && !may(&access, "ann", Operation::Read));
        assert!(!may(&access, "bob", Operation::Write));
        for topic in ["a", "a", "b"] {
            assert!(may(&access, "ann", Operation::Write));
            access.rules.remove(&writes(topic));
        }
        assert!(!may(&access, "ann", Operation::Write));
        assert!(access.allows_any(&user("ann"), [10, 0, 0, 1].into(), Operation::Write));
    }

    #[test]
    fn who_may_read_or_write_a_topic_may_see_it() {
        for (given, asked, is_allowed) in [
            (Operation::Read, Operation::Describe, true),
            (Operation::Write, Operation::Describe, true),
            (Operation::Describe, Operation::Read, false),
            (Operation::AlterConfigs, Operation::DescribeConfigs, true),
            (Operation::Read, Operation::DescribeConfigs, false),
        ] {
            let access = access([rule("ann", Effect::Allow, given, Resource::Topic(Pattern::Any))]);
            let may = access.allows(&user("ann"), HERE, asked, &Resource::Topic("lines"));
            assert_eq!(may, is_allowed, "{given:?} for {asked:?}");
        }
    }
}
