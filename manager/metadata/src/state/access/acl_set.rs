//! All ACLs of a cluster. A change, a clone and each question take logarithmic time.

use std::net::IpAddr;

use rpds::{RedBlackTreeMapSync, RedBlackTreeSetSync};
use serde::{Deserialize, Serialize};

use super::acls::{AclBinding, Effect, Operation, Who};

/// The ACLs, sorted, and an index of what they allow on any resource.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "Vec<AclBinding>", into = "RedBlackTreeSetSync<AclBinding>")]
pub(in crate::state) struct AclSet {
    pub(super) sorted: RedBlackTreeSetSync<AclBinding>,
    /// How many ACLs allow each of these. Never zero.
    grants: RedBlackTreeMapSync<Grant, usize>,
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

    /// Whether an ACL that names `who` allows this on any resource.
    pub(super) fn grants(&self, who: &Who, from: IpAddr, operation: Operation) -> bool {
        let mut sufficient = Operation::ALL.into_iter().filter(|granted| granted.implies(operation));
        sufficient.any(|granted| {
            let has = |from| self.grants.contains_key(&(who.clone(), granted, from));
            has(None) || has(Some(from.to_canonical()))
        })
    }

    fn count(&mut self, acl: &AclBinding, change: isize) {
        if acl.effect == Effect::Deny {
            return;
        }
        let grant = (acl.who.clone(), acl.operation, acl.from);
        match self.grants.get(&grant).copied().unwrap_or(0).saturating_add_signed(change) {
            0 => drop(self.grants.remove_mut(&grant)),
            count => self.grants.insert_mut(grant, count),
        }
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
