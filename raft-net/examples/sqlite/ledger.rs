//! A ledger in a SQLite file, as a state machine.

use std::fs::File;
use std::io::{self, Read};
use std::path::{Path, PathBuf};

use raft_net::{Batch, Checkpoint, DiskMachine, RequestTooOld, WriteState};
use rusqlite::backup::{Backup, StepResult};
use rusqlite::{Connection, OptionalExtension};
use serde::{Deserialize, Serialize};
use tempfile::NamedTempFile;

use crate::sessions::{self, Request};

const TABLES: &str = "
    CREATE TABLE IF NOT EXISTS payments (id INTEGER PRIMARY KEY, cents INTEGER NOT NULL);
    CREATE TABLE IF NOT EXISTS tips (cents INTEGER NOT NULL);
    CREATE TABLE IF NOT EXISTS raft_checkpoint (id INTEGER PRIMARY KEY, bytes BLOB NOT NULL);";

#[derive(Serialize, Deserialize)]
pub(crate) enum Command {
    /// A payment is safe to repeat, because its id counts once.
    Pay { id: i64, cents: i32 },
    /// Opens a session.
    Open { random: i64 },
    /// A tip has no id of its own, so only a session makes it safe to repeat.
    Tip { request: Request, cents: i32 },
}

#[derive(Serialize, Deserialize)]
pub(crate) enum Answer {
    Paid {
        is_new: bool,
    },
    Opened {
        session: i64,
    },
    /// How many tips the ledger contains with this one.
    Tipped(Result<i64, RequestTooOld>),
}

pub(crate) struct Ledger {
    connection: Connection,
    path: PathBuf,
}

impl Ledger {
    /// Opens or creates the file. Each commit is durable, so the machine needs no `sync`.
    pub(crate) fn open(path: &Path) -> rusqlite::Result<Self> {
        let connection = Connection::open(path)?;

        // Without this, SQLite's syncs on macOS leave a commit in the drive's cache. Other systems ignore the setting.
        connection.execute_batch("PRAGMA fullfsync = ON")?;
        connection
            .execute_batch(&format!("PRAGMA journal_mode = WAL; PRAGMA synchronous = FULL; {TABLES}"))?;
        connection.execute_batch(sessions::TABLE)?;

        Ok(Self { connection, path: path.to_owned() })
    }

    /// The number of payments, and their sum.
    pub(crate) fn total(&self) -> rusqlite::Result<(i64, i64)> {
        self.connection
            .query_row("SELECT count(*), coalesce(sum(cents), 0) FROM payments", [], |row| row.try_into())
    }

    /// The number of tips, and their sum.
    pub(crate) fn tips(&self) -> rusqlite::Result<(i64, i64)> {
        self.connection
            .query_row("SELECT count(*), coalesce(sum(cents), 0) FROM tips", [], |row| row.try_into())
    }

    fn temporary_file(&self) -> io::Result<NamedTempFile> {
        NamedTempFile::new_in(self.path.parent().unwrap_or(Path::new(".")))
    }
}

impl DiskMachine for Ledger {
    type Command = Command;
    type Answer = Answer;

    fn checkpoint(&mut self) -> io::Result<Option<Checkpoint>> {
        let bytes = self
            .connection
            .query_row("SELECT bytes FROM raft_checkpoint", [], |row| row.get::<_, Vec<u8>>(0));
        Ok(bytes.optional().map_err(io::Error::other)?.map(Checkpoint::from_bytes))
    }

    fn apply(&mut self, batch: Batch<'_, '_, Self>) -> io::Result<()> {
        let transaction = self.connection.transaction().map_err(io::Error::other)?;
        let checkpoint =
            batch.apply(|_, command| execute(&transaction, command).map_err(io::Error::other))?;
        store(&transaction, &checkpoint)?;
        transaction.commit().map_err(io::Error::other)
    }

    /// A second connection keeps the present state: its transaction begins with its first read. The stream is a SQLite file.
    fn snapshot(&self) -> io::Result<WriteState> {
        let (reader, file) =
            (Connection::open(&self.path).map_err(io::Error::other)?, self.temporary_file()?);
        let begun = reader.execute_batch("BEGIN");
        begun
            .and_then(|()| reader.query_row("SELECT count(*) FROM raft_checkpoint", [], |_| Ok(())))
            .map_err(io::Error::other)?;
        Ok(Box::new(move |out| {
            let mut copy = Connection::open(&file).map_err(io::Error::other)?;
            copy_all(&reader, &mut copy)?;
            copy.execute_batch("PRAGMA journal_mode = DELETE; DELETE FROM raft_checkpoint")
                .map_err(io::Error::other)?;
            io::copy(&mut File::open(&file)?, out).map(drop)
        }))
    }

    /// The checkpoint goes into the copy first, so that one transaction brings both.
    fn restore(&mut self, checkpoint: Checkpoint, state: &mut dyn Read) -> io::Result<()> {
        let mut file = self.temporary_file()?;
        io::copy(state, &mut file)?;
        let copy = Connection::open(&file).map_err(io::Error::other)?;
        store(&copy, &checkpoint)?;
        copy_all(&copy, &mut self.connection)
    }
}

fn execute(transaction: &Connection, command: Command) -> rusqlite::Result<Answer> {
    match command {
        Command::Pay { id, cents } => {
            let inserted =
                transaction.execute("INSERT OR IGNORE INTO payments VALUES (?, ?)", (id, cents))?;
            Ok(Answer::Paid { is_new: inserted == 1 })
        }
        Command::Open { random } => Ok(Answer::Opened { session: sessions::open(transaction, random)? }),
        Command::Tip { request, cents } => {
            let tip = || {
                transaction
                    .query_row("INSERT INTO tips VALUES (?) RETURNING rowid", [cents], |row| row.get(0))
            };
            sessions::apply_once(transaction, request, tip).map(Answer::Tipped)
        }
    }
}

fn store(connection: &Connection, checkpoint: &Checkpoint) -> io::Result<()> {
    let stored = connection.execute("REPLACE INTO raft_checkpoint VALUES (1, ?)", [checkpoint.as_bytes()]);
    stored.map(drop).map_err(io::Error::other)
}

fn copy_all(from: &Connection, to: &mut Connection) -> io::Result<()> {
    match Backup::new(from, to).and_then(|backup| backup.step(-1)).map_err(io::Error::other)? {
        StepResult::Done => Ok(()),
        other => Err(io::Error::other(format!("cannot copy the database: {other:?}"))),
    }
}
