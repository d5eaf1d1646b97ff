//! Keeps the [address book](crate::address_book): stores it, sends it, and calls the nodes in it.
//!
//! A node sends only what it has stored. So a peer whose book has this node's entry confirms that it will survive a restart.
//! A book travels as a [`ControlMessage::AddressBook`], which a node without a book ignores.

use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};
use std::time::Duration;

use raft_core::{NodeId, Time};
use raft_wal::Fs;
use tokio::sync::oneshot;

use super::Driver;
use crate::address::HostPort;
use crate::address_book::{AddressBook, Entries, Entry};
use crate::control::ControlMessage;
use crate::outcome::Refusal;
use crate::side_file;

const FILE: &str = "addresses.json";
/// How often the book is sent again, in case a frame was dropped.
const RESEND_INTERVAL: Duration = Duration::from_secs(5);
/// The pause after a failed write. Also after correcting the own entry, since two processes with one id would never stop that.
const PAUSE: Duration = Duration::from_secs(1);

pub(in crate::runtime) struct Addresses {
    path: PathBuf,
    book: AddressBook,
    stored: AddressBook,
    /// Where this node listens.
    listen: SocketAddr,
    /// The address of this node by its configuration. `None` until a connection shows its IP address.
    configured: Option<HostPort>,
    /// Describes the configuration, so that a changed one takes over from [`AddressBook::advertised`].
    configuration: String,
    /// This node's entry in the book of each peer.
    confirmed: BTreeMap<NodeId, Entry>,
    /// The callers that wait until a majority has stored this node's address.
    waiting: Vec<oneshot::Sender<Result<(), Refusal>>>,
    is_changed: bool,
    store_at: Time,
    resend_at: Time,
}

impl Addresses {
    /// Reads the book. Blocks on the disk. `listen` is the configured address, and `bound` the one that the node has got.
    pub(in crate::runtime) fn load(
        fs: &dyn Fs,
        dir: &Path,
        (listen, bound): (SocketAddr, SocketAddr),
        named: Option<HostPort>,
    ) -> Self {
        let path = dir.join(FILE);
        let stored: Option<AddressBook> = side_file::read(fs, &path).unwrap_or_else(|error| {
            tracing::warn!(file = %path.display(), %error, "cannot read the address book; the peers will send theirs");
            None
        });
        let stored = stored.unwrap_or_default();
        let configuration =
            format!("{listen} {}", named.as_ref().map(HostPort::to_string).unwrap_or_default());
        let mut book = stored.clone();
        book.advertised.take_if(|(_, overridden)| *overridden != configuration);
        Self {
            path,
            book,
            stored,
            listen: bound,
            configured: named.or_else(|| bound.try_into().ok().filter(|_| !bound.ip().is_unspecified())),
            configuration,
            confirmed: BTreeMap::new(),
            waiting: Vec::new(),
            is_changed: true,
            store_at: Time::ZERO,
            resend_at: Time::ZERO,
        }
    }

    fn own(&self) -> Option<HostPort> {
        self.book.advertised.as_ref().map(|(address, _)| address).or(self.configured.as_ref()).cloned()
    }
}

impl Driver {
    /// Acts on changes of the book.
    pub(super) fn maintain_addresses(&mut self, now: Time) {
        let Some(addresses) = &mut self.addresses else { return };
        if now >= addresses.resend_at {
            addresses.resend_at = now.after(RESEND_INTERVAL);
            self.connections.nodes().into_iter().for_each(|peer| self.send_addresses(peer));
        }
        if self.addresses.as_ref().is_some_and(|it| it.is_changed && now >= it.store_at)
            && self.storing.is_empty()
        {
            self.store_addresses();
        }
    }

    fn store_addresses(&mut self) {
        let (now, me) = (self.now(), self.node.replica().node);
        let Some(addresses) = &mut self.addresses else { return };
        addresses.is_changed = false;
        let is_disputed = addresses.book.entries.get(&me) != addresses.stored.entries.get(&me);
        if addresses.own().is_some_and(|own| addresses.book.set(me, Some(own))) && is_disputed {
            addresses.store_at = now.after(PAUSE);
        }
        let (fs, path, book) = (self.hooks.fs.clone(), addresses.path.clone(), addresses.book.clone());
        let entries = book.entries.clone();
        if book != addresses.stored {
            self.storing.spawn_blocking(move || side_file::replace(&*fs, &path, &book).map(|()| book));
        }
        let listed: Vec<NodeId> = entries.keys().copied().collect();
        self.shared.set_addresses(entries);
        listed.into_iter().for_each(|node| self.call(node, None));
        self.answer_advertisers();
    }

    pub(super) fn on_addresses_stored(&mut self, result: io::Result<AddressBook>) {
        let now = self.now();
        let Some(addresses) = &mut self.addresses else { return };
        match result {
            Ok(book) => {
                addresses.stored = book;
                self.connections.nodes().into_iter().for_each(|peer| self.send_addresses(peer));
                self.answer_advertisers();
            }
            Err(error) => {
                tracing::warn!(file = %addresses.path.display(), %error, "cannot store the address book; trying again");
                (addresses.is_changed, addresses.store_at) = (true, now.after(PAUSE));
            }
        }
    }

    /// Stores the latest changes before the node stops.
    pub(super) async fn flush_addresses(&mut self) {
        while self.storing.join_next().await.is_some() {}
        if self.addresses.as_ref().is_some_and(|addresses| addresses.is_changed) && !self.has_failed {
            self.store_addresses();
            self.storing.join_next().await;
        }
    }

    pub(super) fn send_addresses(&mut self, to: NodeId) {
        if let Some(Ok(book)) = self.addresses.as_ref().map(|it| postcard::to_allocvec(&it.stored.entries)) {
            self.node.send_control(to, ControlMessage::AddressBook { entries: book.into() });
        }
    }

    /// Merges the book of a peer into this node's.
    pub(super) fn on_addresses(&mut self, from: NodeId, entries: &[u8]) {
        let me = self.node.replica().node;
        let Some(addresses) = &mut self.addresses else { return };
        let Ok(theirs) = postcard::from_bytes::<Entries>(entries) else { return };

        addresses.confirmed.extend(theirs.get(&me).map(|entry| (from, entry.clone())));
        addresses.is_changed |= addresses.book.merge(theirs);
        self.answer_advertisers();
    }

    /// A connection that this node has opened has this local IP address.
    pub(super) fn on_local_ip(&mut self, ip: IpAddr) {
        if let Some(addresses) = self.addresses.as_mut().filter(|addresses| addresses.configured.is_none()) {
            addresses.configured = SocketAddr::new(ip, addresses.listen.port()).try_into().ok();
            addresses.is_changed = true;
        }
    }

    pub(super) fn advertise(&mut self, address: HostPort, answer: oneshot::Sender<Result<(), Refusal>>) {
        let Some(addresses) = &mut self.addresses else {
            return drop(answer.send(Err(Refusal::NoAddressBook)));
        };
        addresses.book.advertised = Some((address, addresses.configuration.clone()));
        addresses.waiting.retain(|answer| !answer.is_closed());
        addresses.waiting.push(answer);
        addresses.is_changed = true;
    }

    pub(super) fn forget_peer(&mut self, node: NodeId) {
        if let Some(addresses) = &mut self.addresses {
            addresses.is_changed |= addresses.book.set(node, None);
        }
    }

    /// Answers once this node and a majority of the root group's voters have stored its address. A node that does not know the
    /// voters takes the word of any peer.
    fn answer_advertisers(&mut self) {
        let me = self.node.replica().node;
        let Some(addresses) = self.addresses.as_mut().filter(|it| !it.waiting.is_empty()) else { return };
        let is_stored = addresses.stored.advertised == addresses.book.advertised;
        let own = addresses.stored.entries.get(&me).filter(|own| is_stored && own.address == addresses.own());
        let has_it = |node: NodeId| own.is_some() && (node == me || addresses.confirmed.get(&node) == own);
        let is_known = match self.voters.voters() {
            [] => addresses.confirmed.keys().copied().any(has_it),
            _ => self.voters.is_quorum(|voter| has_it(voter.node)),
        };
        if is_known {
            addresses.waiting.drain(..).for_each(|answer| drop(answer.send(Ok(()))));
        }
    }
}
