//! The sessions of the clients, as one row each. A request reads and writes only the row of its session.
//!
//! A client sends one request at a time, so the row stores only the last answer.

use raft_net::RequestTooOld;
use rusqlite::{Connection, OptionalExtension, Result};
use serde::{Deserialize, Serialize};

/// `AUTOINCREMENT` never reuses a number, so an evicted session cannot return. `last_use` is a counter, because clocks
/// differ between the replicas, and the log's index starts over after a restore.
pub(crate) const TABLE: &str = "
    CREATE TABLE IF NOT EXISTS sessions (
        number INTEGER PRIMARY KEY AUTOINCREMENT, random INTEGER NOT NULL, last_use INTEGER NOT NULL UNIQUE,
        sequence INTEGER, answer INTEGER);";

const MAX_SESSIONS: i64 = 4_096;

/// The id of a request. The client keeps the id over all retries.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub(crate) struct Request {
    pub(crate) session: i64,
    /// Tells the session from one that gets the same number after a restore.
    pub(crate) random: i64,
    /// Higher for each new request of the session.
    pub(crate) sequence: i64,
}

/// Opens a session, and returns its number. Evicts the idlest session if the table is full.
pub(crate) fn open(transaction: &Connection, random: i64) -> Result<i64> {
    let insert =
        "INSERT INTO sessions (random, last_use) SELECT ?, coalesce(max(last_use), 0) + 1 FROM sessions";
    transaction.execute(insert, [random])?;
    let number = transaction.last_insert_rowid();

    let evict = "DELETE FROM sessions
        WHERE last_use <= (SELECT last_use FROM sessions ORDER BY last_use DESC LIMIT 1 OFFSET ?)";
    transaction.execute(evict, [MAX_SESSIONS])?;
    Ok(number)
}

/// Calls `apply` for a new request, and stores its answer. Returns the stored answer for a repeated request.
pub(crate) fn apply_once(
    transaction: &Connection,
    Request { session, random, sequence }: Request,
    apply: impl FnOnce() -> Result<i64>,
) -> Result<Result<i64, RequestTooOld>> {
    let select = "SELECT sequence, answer FROM sessions WHERE number = ? AND random = ?";
    let row = transaction.query_row(select, (session, random), |row| row.try_into()).optional()?;

    let answer = match row {
        None => return Ok(Err(RequestTooOld::SessionEnded)),
        Some((Some::<i64>(last), _)) if sequence < last => return Ok(Err(RequestTooOld::AnswerEvicted)),
        Some((Some(last), Some(answer))) if sequence == last => answer,
        Some(_) => apply()?,
    };

    let update = "UPDATE sessions
        SET sequence = ?, answer = ?, last_use = (SELECT max(last_use) + 1 FROM sessions) WHERE number = ?";
    transaction.execute(update, (sequence, answer, session))?;
    Ok(Ok(answer))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn database() -> Connection {
        let connection = Connection::open_in_memory().unwrap();
        connection.execute_batch(TABLE).unwrap();
        connection
    }

    fn answer(database: &Connection, session: i64, sequence: i64, new: i64) -> Result<i64, RequestTooOld> {
        apply_once(database, Request { session, random: 7, sequence }, || Ok(new)).unwrap()
    }

    #[test]
    fn a_repeated_request_gets_its_first_answer_and_an_older_request_is_refused() {
        let database = database();
        let session = open(&database, 7).unwrap();
        let foreign = open(&database, 8).unwrap();

        assert_eq!(answer(&database, session, 0, 10), Ok(10));
        assert_eq!(answer(&database, session, 0, 99), Ok(10));
        assert_eq!(answer(&database, session, 1, 20), Ok(20));
        assert_eq!(answer(&database, session, 0, 99), Err(RequestTooOld::AnswerEvicted));
        assert_eq!(answer(&database, foreign, 0, 99), Err(RequestTooOld::SessionEnded));
    }

    #[test]
    fn a_full_table_evicts_only_the_idlest_session() {
        let database = database();
        let fill = "WITH RECURSIVE uses (use) AS (SELECT 1 UNION ALL SELECT use + 1 FROM uses LIMIT ?)
            INSERT INTO sessions (random, last_use) SELECT 7, use FROM uses";
        database.execute(fill, [MAX_SESSIONS]).unwrap();
        assert_eq!(answer(&database, 1, 0, 10), Ok(10));

        assert_eq!(open(&database, 7), Ok(MAX_SESSIONS + 1));

        assert_eq!(answer(&database, 1, 0, 99), Ok(10));
        assert_eq!(answer(&database, 2, 0, 99), Err(RequestTooOld::SessionEnded));
        assert_eq!(answer(&database, 3, 0, 30), Ok(30));
    }
}
