//! All ACLs of a cluster. A change, a clone and each question take logarithmic time.

use std::net::IpAddr;

use rpds::{RedBlackTreeMapSync, RedBlackTreeSetSync};
use serde::{Deserialize, Serialize};

use super::acls::{AclBinding, Effect, Operation, Pattern, Resource, Who};
use super::{UserName, is_subject};

/// The ACLs, sorted, with indexes of their resources and of what they allow on any topic.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "Vec<AclBinding>", into = "RedBlackTreeSetSync<AclBinding>")]
pub(in crate::state) struct AclSet {
    pub(super) sorted: RedBlackTreeSetSync<AclBinding>,
    /// How many ACLs allow each of these on a topic. Never zero.
    grants: RedBlackTreeMapSync<Grant, usize>,
    /// How many ACLs name each resource. Never zero.
    pub(super) resources: RedBlackTreeMapSync<Resource<Pattern>, usize>,
    /// How many ACLs deny.
    pub(super) denials: usize,
    /// How many ACLs with each effect name each user that looks like a certificate's subject. Never zero.
    pub(super) subjects: RedBlackTreeMapSync<(Effect, UserName), usize>,
}

type Grant = (Who, Operation, Option<IpAddr>);

impl AclSet {
    pub(in crate::state) fn len(&self) -> usize {
        self.sorted.size()
    }

    pub(in crate::state) fn insert(&mut self, acl: AclBinding) {
        if !self.sorted.contains(&acl) {
            self.count(&acl, 1);
            self.sorted.insert_mut(acl);
        }
    }

    pub(in crate::state) fn remove(&mut self, acl: &AclBinding) {
        if self.sorted.remove_mut(acl) {
            self.count(acl, -1);
        }
    }

    /// Whether an ACL that names `who` allows this on any topic.
    pub(super) fn grants(&self, who: &Who, from: IpAddr, operation: Operation) -> bool {
        let mut sufficient = Operation::ALL.into_iter().filter(|granted| granted.implies(operation));
        sufficient.any(|granted| {
            let has = |from| self.grants.contains_key(&(who.clone(), granted, from));
            has(None) || has(Some(from.to_canonical()))
        })
    }

    fn count(&mut self, acl: &AclBinding, change: isize) {
        add(&mut self.resources, acl.resource.clone(), change);
        if let Who::User(user) = &acl.who
            && is_subject(user.as_str())
        {
            add(&mut self.subjects, (acl.effect, user.clone()), change);
        }
        if acl.effect == Effect::Deny {
            self.denials = self.denials.saturating_add_signed(change);
        }
        if acl.effect == Effect::Allow && matches!(acl.resource, Resource::Topic(_)) {
            add(&mut self.grants, (acl.who.clone(), acl.operation, acl.from), change);
        }
    }
}

fn add<K: Ord>(counts: &mut RedBlackTreeMapSync<K, usize>, key: K, change: isize) {
    match counts.get(&key).copied().unwrap_or(0).saturating_add_signed(change) {
        0 => drop(counts.remove_mut(&key)),
        count => counts.insert_mut(key, count),
    }
}

impl From<Vec<AclBinding>> for AclSet {
    fn from(acls: Vec<AclBinding>) -> Self {
        let mut set = Self::default();
        acls.into_iter().for_each(|acl| set.insert(acl));
        set
    }
}

impl From<AclSet> for RedBlackTreeSetSync<AclBinding> {
    fn from(set: AclSet) -> Self {
        set.sorted
    }
}
