//! Whether clients must log in, and which ACLs a link has copied, as nodes, operators and links have changed them.

use std::collections::{BTreeMap, BTreeSet};

use manager_metadata::Metadata;
use manager_metadata::access::{AccessChange, AclBinding, Effect, Operation, Pattern, Resource, Who};

use super::{Verdict, demand};
use crate::full::mutant::Mutant;
use crate::rng::Rng;

const SOURCES: [&str; 2] = ["east", "west"];

/// The state of access control in a cluster without a superuser.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Gate {
    #[default]
    OpenByDefault,
    OpenOnPurpose,
    Closed,
}

impl Gate {
    /// A node with certificates starts, or an operator runs `access on` or `access off`.
    pub(super) fn draw(rng: &mut Rng) -> AccessChange {
        match rng.below(4) {
            0 => AccessChange::Required(false),
            1 => AccessChange::Required(true),
            _ => AccessChange::CloseNewCluster,
        }
    }

    /// Does what a change of [`Self::draw`] says. Returns whether that is possible.
    pub(super) fn execute(&mut self, change: &AccessChange, has_brokers: bool) -> bool {
        let is_undecided = *self == Self::OpenByDefault;

        match change {
            AccessChange::Required(true) if is_undecided => return false,
            AccessChange::Required(true) => *self = Self::Closed,
            AccessChange::Required(false) => *self = Self::OpenOnPurpose,
            AccessChange::CloseNewCluster if is_undecided && !has_brokers => *self = Self::Closed,
            _ => {}
        }
        true
    }

    pub(super) fn check(self, metadata: &Metadata) -> Verdict {
        let found = match (metadata.access().is_on(), metadata.access().is_chosen()) {
            (true, _) => Self::Closed,
            (false, true) => Self::OpenOnPurpose,
            (false, false) => Self::OpenByDefault,
        };

        demand!(found == self, "has a cluster that is {found:?}, and not {self:?}");
        Ok(())
    }
}

/// Each ACL with the clusters from which a link has copied it.
#[derive(Debug, Default)]
pub(super) struct Acls(BTreeMap<AclBinding, BTreeSet<String>>);

impl Acls {
    /// A link copies an ACL, or someone adds or removes an ACL.
    pub(super) fn draw(rng: &mut Rng) -> AccessChange {
        let topic = Pattern::exactly(format!("topic-{}", rng.below(2))).expect("a valid name");
        let acls = vec![AclBinding {
            who: Who::Everyone,
            resource: Resource::Topic(topic),
            operation: Operation::Read,
            from: None,
            effect: Effect::Allow,
        }];

        match rng.below(4) {
            0 => AccessChange::Rules { add: acls, remove: Vec::new() },
            1 => AccessChange::Rules { add: Vec::new(), remove: acls },
            _ => AccessChange::CopyRules { source: SOURCES[rng.below(2) as usize].to_owned(), add: acls },
        }
    }

    /// Does what a change of [`Self::draw`] says.
    pub(super) fn execute(&mut self, change: &AccessChange) {
        match change {
            AccessChange::Rules { add, remove } => {
                self.0.retain(|acl, _| !remove.contains(acl));
                for acl in add {
                    self.0.entry(acl.clone()).or_default();
                }
            }
            AccessChange::CopyRules { source, add } => {
                for acl in add {
                    self.0.entry(acl.clone()).or_default().insert(source.clone());
                }
            }
            _ => {}
        }
    }

    pub(super) fn check(&self, metadata: &Metadata) -> Verdict {
        let access = metadata.access();
        demand!(access.rules().eq(self.0.keys()), "has other ACLs than {self:?}");

        for source in SOURCES {
            let copies = self.0.iter().filter(|(_, sources)| sources.contains(source)).map(|(acl, _)| acl);
            demand!(
                access.rules_copied_from(source).eq(copies),
                "has other copies from {source} than {self:?}"
            );
        }
        Ok(())
    }
}

/// The change that a node or a link with this bug sends in place of `change`.
pub(super) fn falsified(change: AccessChange, mutant: Option<Mutant>) -> AccessChange {
    match (mutant, change) {
        (Some(Mutant::ClosedAtEveryStart), AccessChange::CloseNewCluster) => AccessChange::Required(true),
        (Some(Mutant::CopiedAclNotRecorded), AccessChange::CopyRules { add, .. }) => {
            AccessChange::Rules { add, remove: Vec::new() }
        }
        (_, change) => change,
    }
}
