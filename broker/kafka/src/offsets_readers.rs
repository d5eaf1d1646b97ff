//! Remembers the last client that has fetched from `__consumer_offsets`.
//!
//! That topic has no records for consumers. A lag monitor that reads it, such as Burrow, reports no lag and no error, so the
//! status must tell the operator.

use std::time::Duration;

use flotilla_ops::table::printable;
use parking_lot::Mutex;
use tokio::time::Instant;

/// How long the status mentions a client after its last fetch.
const SHOWN_FOR: Duration = Duration::from_secs(600);
const CLIENT_ID_CHARS: usize = 100;

/// The id of the client, and the time of its fetch.
#[derive(Debug, Default)]
pub(crate) struct OffsetsReaders(Mutex<Option<(String, Instant)>>);

impl OffsetsReaders {
    pub(crate) fn add(&self, client_id: &str) {
        *self.0.lock() = Some((client_id.chars().take(CLIENT_ID_CHARS).collect(), Instant::now()));
    }

    /// The text continues "broker 1 ".
    pub(crate) fn notice(&self) -> Option<String> {
        let last = self.0.lock();
        let (client_id, _) = last.as_ref().filter(|(_, at)| at.elapsed() < SHOWN_FOR)?;

        Some(format!(
            "serves fetches of __consumer_offsets to the client '{}', but that topic has no records for consumers, so a lag \
             monitor that reads it sees no groups: use the metric flotilla_consumer_group_lag, or a monitor that uses the admin API",
            printable(client_id)
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn the_notice_names_the_client_and_ends_after_its_last_fetch() {
        let readers = OffsetsReaders::default();
        assert_eq!(readers.notice(), None);

        readers.add("burrow\u{1b}");
        assert!(readers.notice().unwrap().contains("the client 'burrow?'"));

        tokio::time::advance(SHOWN_FOR).await;
        assert_eq!(readers.notice(), None);
    }
}
