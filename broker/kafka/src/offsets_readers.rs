//! Remembers the last client that has fetched from `__consumer_offsets`.
//!
//! Such a fetch is refused, but its response has no room for a reason. So the status tells the operator what to use in
//! place of a lag monitor that reads this topic, such as Burrow.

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
            "refuses fetches of __consumer_offsets by the client '{}', because that topic has no records for \
             consumers: to monitor lag, use the metric flotilla_consumer_group_lag, or Kafka's admin API",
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
