//! Tells the person at a returning ATM how its log became the same as the leader's.

use std::time::Duration;

use raft_core::GroupId;
use raft_net::monitoring::LogSync;

use crate::session::Session;

/// How the line about a sync begins.
pub const SYNCED: &str = "This ATM has synced its log with the leader";
/// How that line begins if the returning ATM has won the election.
pub const SYNCED_AS_LEADER: &str = "This ATM has synced its log and become the leader";

/// How often to ask the node. The status changes with every commit, which would be far more often under load.
const INTERVAL: Duration = Duration::from_millis(100);

/// Calls `say` with one line for each sync. Returns when the node stops.
pub(crate) async fn report(session: &Session, say: impl Fn(String)) {
    let node = session.bank.node();
    let has_lost_data = has_lost_data(session).await;
    let mut reported = None;

    loop {
        let sync = node.health(GroupId::ROOT).await.and_then(|health| health.last_sync);
        if let Some(sync) = sync.filter(|sync| Some(sync.number) != reported) {
            reported = Some(sync.number);

            // The first entries of a new bank are ordinary replication.
            if has_lost_data || sync.previous_last.as_u64() > 0 || sync.snapshot.is_some() {
                say(sentence(&sync));
            }
        }

        tokio::select! {
            () = tokio::time::sleep(INTERVAL) => {}
            () = node.ended() => return,
        }
    }
}

/// Whether this ATM started without the data that it once had. With an empty log, that shows only after the ATM
/// has met the others.
async fn has_lost_data(session: &Session) -> bool {
    let mut changes = session.bank.node().changes();
    loop {
        let view = session.view();
        let has_entries = view.replica.is_some_and(|replica| replica.last > 0);
        if view.has_new_disk || has_entries || changes.changed().await.is_err() {
            return view.has_new_disk;
        }
    }
}

fn sentence(sync: &LogSync) -> String {
    let previous_last = sync.previous_last.as_u64();
    let last = sync.last.as_u64();
    let mut clauses = Vec::new();

    if let Some(first) = sync.first_conflict {
        clauses.push(format!("{} overwritten", entries(first.as_u64(), previous_last.min(last))));
        // The leader's log is shorter, so nothing took the place of these entries.
        if last < previous_last {
            clauses.push(format!("{} deleted", entries(last + 1, previous_last)));
        }
    }

    if let Some(snapshot) = sync.snapshot {
        clauses.push(format!("it received a snapshot up to entry {snapshot}"));
    }

    match last.saturating_sub(sync.snapshot.unwrap_or(sync.previous_last).as_u64()) {
        0 => {}
        1 => clauses.push("1 entry was added".to_owned()),
        added => clauses.push(format!("{added} entries were added")),
    }

    let synced = if sync.is_leader { SYNCED_AS_LEADER } else { SYNCED };
    match clauses.split_last() {
        None if sync.is_leader => format!("{synced}: no committed entry was missing."),
        None => format!("{synced}: no entry was missing."),
        Some((only, [])) => format!("{synced}: {only}."),
        Some((last, others)) => format!("{synced}: {}, and {last}.", others.join(", ")),
    }
}

/// `entry 3 was`, `entries 3 and 4 were`, or `entries 3 to 5 were`.
fn entries(first: u64, last: u64) -> String {
    match last.saturating_sub(first) {
        0 => format!("entry {first} was"),
        1 => format!("entries {first} and {last} were"),
        _ => format!("entries {first} to {last} were"),
    }
}

#[cfg(test)]
mod tests {
    use raft_core::LogIndex;

    use super::*;

    #[test]
    fn the_line_says_what_happened_to_the_log() {
        let cases = [
            (3, None, None, 3, "no entry was missing"),
            (3, None, None, 4, "1 entry was added"),
            (3, Some(3), None, 3, "entry 3 was overwritten"),
            (3, Some(3), None, 15, "entry 3 was overwritten, and 12 entries were added"),
            (5, Some(3), None, 6, "entries 3 to 5 were overwritten, and 1 entry was added"),
            (5, Some(3), None, 4, "entries 3 and 4 were overwritten, and entry 5 was deleted"),
            (3, None, Some(80), 80, "it received a snapshot up to entry 80"),
            (9, None, Some(7), 9, "it received a snapshot up to entry 7, and 2 entries were added"),
            (
                3,
                Some(3),
                Some(80),
                81,
                "entry 3 was overwritten, it received a snapshot up to entry 80, and 1 entry was added",
            ),
        ];

        for (previous_last, first_conflict, snapshot, last, expected) in cases {
            let mut sync = LogSync::default();
            sync.previous_last = LogIndex::new(previous_last);
            sync.first_conflict = first_conflict.map(LogIndex::new);
            sync.snapshot = snapshot.map(LogIndex::new);
            sync.last = LogIndex::new(last);

            assert_eq!(sentence(&sync), format!("{SYNCED}: {expected}."));
        }
    }
}
