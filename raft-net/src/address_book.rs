//! Where the nodes of a cluster listen. Each node stores the whole book, and sends it to all that it is connected to.
//!
//! The book is not in a log, because nodes need it most while they have no majority. A node owns its entry, and counts its
//! changes. Of two entries for one node the later one wins, so books converge in any order of messages. This module does no I/O.

use std::collections::BTreeMap;

use raft_core::NodeId;
use serde::{Deserialize, Serialize};

use crate::address::HostPort;

/// The most nodes in a book. Entries for further ones are ignored.
const MAX_NODES: usize = 1024;

pub(crate) type Entries = BTreeMap<NodeId, Entry>;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Entry {
    /// How often the entry has changed.
    pub(crate) generation: u64,
    /// `None` for a node that is forgotten.
    pub(crate) address: Option<HostPort>,
}

/// The book of one node, as its file holds it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct AddressBook {
    pub(crate) entries: Entries,
    /// What [`NodeHandle::advertise`](crate::NodeHandle::advertise) has set, and the configuration that it overrides.
    pub(crate) advertised: Option<(HostPort, String)>,
}

impl AddressBook {
    /// Takes the later entries of another book. Returns whether there were any.
    pub(crate) fn merge(&mut self, theirs: Entries) -> bool {
        let mut is_changed = false;
        for (node, entry) in theirs {
            let has_room = self.entries.len() < MAX_NODES;
            if self.entries.get(&node).map_or(has_room, |known| *known < entry) {
                self.entries.insert(node, entry);
                is_changed = true;
            }
        }
        is_changed
    }

    /// Changes an entry so that it wins over all known ones. Returns whether it was different.
    pub(crate) fn set(&mut self, node: NodeId, address: Option<HostPort>) -> bool {
        let known = self.entries.get(&node);
        if known.and_then(|known| known.address.as_ref()) == address.as_ref() {
            return false;
        }
        let generation = known.map_or(0, |known| known.generation.saturating_add(1));
        self.entries.insert(node, Entry { generation, address });
        true
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn address(port: u16) -> Option<HostPort> {
        HostPort::new("host", port).ok()
    }

    proptest! {
        #[test]
        fn books_converge_on_the_last_address_of_each_node(steps in prop::collection::vec((0..3_usize, 0..3_usize, 1..4_u16), 0..30)) {
            let mut books = vec![AddressBook::default(); 3];
            let mut last = BTreeMap::new();
            for (at, from, port) in steps {
                if at == from {
                    books[at].set(NodeId::new(at as u64), address(port));
                    last.insert(NodeId::new(at as u64), address(port));
                } else {
                    let theirs = books[from].entries.clone();
                    books[at].merge(theirs);
                }
            }
            for mut book in books.clone() {
                for other in &books {
                    book.merge(other.entries.clone());
                }
                let addresses: BTreeMap<_, _> = book.entries.into_iter().map(|(node, entry)| (node, entry.address)).collect();
                prop_assert_eq!(&addresses, &last);
            }
        }
    }

    #[test]
    fn a_book_takes_a_bounded_number_of_nodes() {
        let mut book = AddressBook::default();
        book.merge(
            (0..5_000)
                .map(|node| (NodeId::new(node), Entry { generation: 0, address: address(1) }))
                .collect(),
        );
        assert_eq!(book.entries.len(), MAX_NODES);
    }
}
