//! Which ACLs a link has copied from which cluster. A link keeps no state, and may remove only these ACLs.

use rpds::RedBlackTreeSetSync;
use serde::{Deserialize, Serialize};

use super::acls::AclBinding;

/// The longest id of a source cluster.
pub const MAX_SOURCE_BYTES: usize = 255;

/// Each copied ACL with the id of a cluster that has it too. The entries of an ACL end when the ACL is removed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::state) struct AclCopies(RedBlackTreeSetSync<(AclBinding, String)>);

impl AclCopies {
    pub(in crate::state) fn len(&self) -> usize {
        self.0.size()
    }

    pub(in crate::state) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(in crate::state) fn iter(&self) -> impl Iterator<Item = &(AclBinding, String)> {
        self.0.iter()
    }

    pub(in crate::state) fn insert(&mut self, acl: AclBinding, source: String) {
        self.0.insert_mut((acl, source));
    }

    /// Forgets all sources of an ACL.
    pub(in crate::state) fn remove(&mut self, acl: &AclBinding) {
        let first = (acl.clone(), String::new());
        let entries: Vec<_> =
            self.0.range(first..).take_while(|(copied, _)| copied == acl).cloned().collect();

        for entry in entries {
            self.0.remove_mut(&entry);
        }
    }
}
