//! The state: pairs in a redb database, and in memory the changes that are not flushed yet.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use raft_core::durable::{DiskMachine, Export, Flush, Import, Machine, RestoreError};
use raft_core::{LogId, NodeId, ReplicaId};
use redb::{Database, TableDefinition};

use super::Result;
use super::protocol::{Command, Peer};

const PAIRS: TableDefinition<'_, &str, &[u8]> = TableDefinition::new("pairs");
const IMPORTED: TableDefinition<'_, &str, &[u8]> = TableDefinition::new("imported");
const OWNER: TableDefinition<'_, (), &[u8]> = TableDefinition::new("owner");
/// The store's own keys. A client's key never begins with a control character.
const APPLIED: &str = "\0applied";
const PEERS: &str = "\0peers";

type Changes = BTreeMap<String, Bytes>;

pub(super) struct Store {
    database: Arc<Database>,
    changes: Changes,
    /// The changes of the latest flush, which may still be running.
    flushing: Arc<Changes>,
    pub(super) peers: BTreeMap<NodeId, Peer>,
}

impl Store {
    pub(super) fn new(database: Database) -> Result<Self> {
        write(&database, PAIRS, &Changes::new())?;
        let mut store = Self {
            database: database.into(),
            changes: [].into(),
            flushing: Arc::default(),
            peers: [].into(),
        };
        store.imported();
        Ok(store)
    }

    pub(super) fn get(&self, key: &str) -> Result<Option<Bytes>> {
        match self.changes.get(key).or(self.flushing.get(key)) {
            Some(value) => Ok(Some(value.clone())),
            None => Ok(self
                .database
                .begin_read()?
                .open_table(PAIRS)?
                .get(key)?
                .map(|it| it.value().to_vec().into())),
        }
    }

    fn decode<T: serde::de::DeserializeOwned + Default>(&self, key: &str) -> Result<T> {
        Ok(self.get(key)?.map(|bytes| postcard::from_bytes(&bytes)).transpose()?.unwrap_or_default())
    }
}

impl Machine for Store {
    type Command = Command;
    type Response = ();

    fn apply(&mut self, id: LogId, command: &Command) {
        let (key, value) = match command {
            Command::Put(key, value) => (key.clone(), value.clone()),
            Command::Register(node, peer) => {
                self.peers.remove(node);
                self.peers.extend(peer.map(|peer| (*node, peer)));
                (PEERS.into(), super::encode(&self.peers))
            }
        };
        self.changes.extend([(key, value), (APPLIED.into(), super::encode(&id))]);
    }

    fn command_bytes(command: &Command) -> usize {
        if let Command::Put(key, value) = command { key.len() + value.len() } else { 64 }
    }
}

impl DiskMachine for Store {
    fn applied(&self) -> LogId {
        self.decode(APPLIED).expect("the database can be read")
    }

    fn owner(&self) -> Option<ReplicaId> {
        let table = self.database.begin_read().ok()?.open_table(OWNER).ok()?;
        postcard::from_bytes(table.get(()).ok()??.value()).ok()
    }

    fn claim(&mut self, owner: ReplicaId) -> Result<()> {
        self.changes.insert(APPLIED.into(), super::encode(&LogId::ZERO));
        self.flush()()?;

        let transaction = self.database.begin_write()?;
        transaction.open_table(OWNER)?.insert((), &super::encode(&owner)[..])?;
        Ok(transaction.commit()?)
    }

    fn flush(&mut self) -> Flush {
        self.flushing = Arc::new(std::mem::take(&mut self.changes));
        let database = Arc::clone(&self.database);
        let changes = Arc::clone(&self.flushing);
        Box::new(move || write(&database, PAIRS, &changes))
    }

    /// The changes follow the database's pairs, and so replace their older values.
    fn export(&self, chunk_bytes: usize) -> Export {
        let stored =
            || -> Result<_> { Ok(self.database.begin_read()?.open_table(PAIRS)?.range::<&str>(..)?) };
        let stored = stored().expect("the database can be read");
        let stored = stored
            .map(|pair| pair.map(|(key, value)| (key.value().into(), Bytes::copy_from_slice(value.value()))));
        let mut pairs =
            stored.chain(Changes::clone(&self.flushing).into_iter().chain(self.changes.clone()).map(Ok));

        Box::new(std::iter::from_fn(move || {
            let mut chunk = Changes::new();
            let mut bytes = 0;
            while let Some(pair) = (bytes < chunk_bytes).then(|| pairs.next()).flatten() {
                let (key, value): (String, _) = match pair {
                    Ok(pair) => pair,
                    Err(why) => return Some(Err(RestoreError::from(why))),
                };
                bytes += key.len() + value.len();
                chunk.insert(key, value);
            }
            (!chunk.is_empty()).then(|| Ok(super::encode(&chunk).into()))
        }))
    }

    fn import(&mut self) -> Box<dyn Import> {
        Box::new(Staging { database: Arc::clone(&self.database), has_begun: false })
    }

    fn imported(&mut self) {
        self.changes.clear();
        self.flushing = Arc::default();
        self.peers = self.decode(PEERS).expect("the database can be read");
    }
}

struct Staging {
    database: Arc<Database>,
    has_begun: bool,
}

impl Import for Staging {
    fn write(&mut self, chunk: &[u8]) -> Result<()> {
        if !std::mem::replace(&mut self.has_begun, true) {
            let transaction = self.database.begin_write()?;
            transaction.delete_table(IMPORTED)?;
            transaction.commit()?;
        }
        write(&self.database, IMPORTED, &postcard::from_bytes(chunk)?)
    }

    fn commit(&mut self, last: LogId) -> Result<()> {
        self.write(&super::encode(&Changes::from([(APPLIED.into(), super::encode(&last))])))?;

        let transaction = self.database.begin_write()?;
        transaction.delete_table(PAIRS)?;
        transaction.rename_table(IMPORTED, PAIRS)?;
        Ok(transaction.commit()?)
    }
}

fn write(database: &Database, table: TableDefinition<'_, &str, &[u8]>, changes: &Changes) -> Result<()> {
    let transaction = database.begin_write()?;
    let mut table = transaction.open_table(table)?;
    changes.iter().try_for_each(|(key, value)| table.insert(key.as_str(), &value[..]).map(drop))?;

    drop(table);
    Ok(transaction.commit()?)
}
