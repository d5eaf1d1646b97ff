//! Tells the operator of the jobs that `admission` has refused.

use std::time::Duration;

use flotilla_ops::metrics::MetricsText;
use flotilla_ops::table::count;
use manager_metadata::finding::Finding;
use parking_lot::Mutex;
use tokio::time::Instant;

/// How long the status mentions a refusal.
const REMEMBERED: Duration = Duration::from_secs(15 * 60);

/// The jobs that this broker has refused.
#[derive(Default)]
pub(super) struct Refusals(Mutex<Option<Refused>>);

struct Refused {
    /// Since the broker has started.
    records: u64,
    /// The topic, the reason and the time of the last refusal.
    topic: String,
    why: String,
    at: Instant,
}

impl Refusals {
    pub(super) fn note(&self, topic: &str, records: u64, why: &str) {
        let mut last = self.0.lock();
        let records = records + last.as_ref().map_or(0, |last| last.records);

        *last = Some(Refused { records, topic: topic.to_owned(), why: why.to_owned(), at: Instant::now() });
    }

    /// The text continues "broker 1 ".
    pub(super) fn notice(&self) -> Option<Finding> {
        let last = self.0.lock();
        let Refused { records, topic, why, .. } = last.as_ref().filter(|it| it.at.elapsed() < REMEMBERED)?;

        let text = format!("has refused {}, the last for topic '{topic}': {why}", count(records, "job"));
        Some(Finding::of_topic(topic, text))
    }

    pub(super) fn add_metrics(&self, page: &mut MetricsText) {
        page.counter(
            "flotilla_share_refused_records_total",
            "Records that this broker refused over HTTP or from `flotilla queue send`, because a limit on delayed \
             records would have made them late.",
            self.0.lock().as_ref().map_or(0, |last| last.records),
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn the_last_refusal_is_a_notice_for_a_while() {
        let refusals = Refusals::default();
        refusals.note("mail", 2, "too many");
        refusals.note("reminders", 1, "no memory");
        assert_eq!(
            refusals.notice().unwrap().text,
            "has refused 3 jobs, the last for topic 'reminders': no memory"
        );

        tokio::time::advance(REMEMBERED).await;
        assert_eq!(refusals.notice(), None);
    }
}
