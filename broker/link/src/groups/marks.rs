//! Records in the origin of each copy how its groups are copied, because a forced promotion cannot ask the link.

use std::collections::{BTreeMap, HashSet};

use manager_metadata::configs::table::ORIGIN;
use uuid::Uuid;

use super::LogStarts;
use crate::diff::TopicDiff;
use crate::link::Link;
use crate::origin::{Lacks, Origin};
use crate::topics::alter_if_linked;

/// A link first replaces the selections in an origin, which may be those of its predecessor. Another link that is
/// still running then adds its selection again.
#[derive(Default)]
pub(super) struct Marker {
    /// The copies in which this link has replaced the selections, and those in which it has since seen the result.
    replaced: HashSet<Uuid>,
    confirmed: HashSet<Uuid>,
}

impl Marker {
    /// Writes the origins that have changed. Returns what has failed.
    ///
    /// `safe_starts` are log start offsets before which no input is needed any more.
    pub(super) async fn mark(
        &mut self,
        link: &Link,
        diff: &TopicDiff,
        lacks: &BTreeMap<String, Lacks>,
        safe_starts: Option<&LogStarts>,
    ) -> Option<String> {
        let selection = link.topics.fingerprint();
        let mut failure = None;

        for (name, pair) in &diff.linked {
            let id = pair.copy.id;
            let mut origin = link.origin_of(diff, pair);
            if self.replaced.contains(&id) && origin.selections.contains(&selection) {
                self.confirmed.insert(id);
            }
            if !self.confirmed.contains(&id) {
                origin.selections.clear();
            }
            origin.selections.insert(selection.clone());
            origin.lacks = lacks.get(name).copied().unwrap_or(origin.lacks);
            if safe_starts.is_some_and(|starts| {
                (0..pair.source.partitions).all(|number| starts.contains_key(&(id, number)))
            }) {
                origin.is_first_copy = false;
            }

            let text = origin.to_string();
            let change = [(ORIGIN.name, Some(text.as_str()))];
            if Origin::recorded(&pair.copy) != Some(origin)
                && let Err(error) = alter_if_linked(&link.destination, name, &pair.copy, &change).await
            {
                failure = Some(format!("cannot set {} of topic '{name}': {error}", ORIGIN.name));
                break;
            }
            self.replaced.insert(id);
        }
        failure
    }
}
