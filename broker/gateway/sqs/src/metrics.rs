//! Counts the requests and the errors of each action.

use std::sync::atomic::{AtomicU64, Ordering};

use flotilla_ops::metrics::MetricsText;

/// The values of the label. The last one stands for all actions that are not served.
const ACTIONS: [&str; 22] = [
    "CancelMessageMoveTask",
    "ChangeMessageVisibility",
    "ChangeMessageVisibilityBatch",
    "CreateQueue",
    "DeleteMessage",
    "DeleteMessageBatch",
    "DeleteQueue",
    "GetQueueAttributes",
    "GetQueueUrl",
    "ListDeadLetterSourceQueues",
    "ListMessageMoveTasks",
    "ListQueueTags",
    "ListQueues",
    "PurgeQueue",
    "ReceiveMessage",
    "SendMessage",
    "SendMessageBatch",
    "SetQueueAttributes",
    "StartMessageMoveTask",
    "TagQueue",
    "UntagQueue",
    "other",
];

#[derive(Debug, Default)]
pub(crate) struct Metrics([Counts; ACTIONS.len()]);

#[derive(Debug, Default)]
pub(crate) struct Counts {
    all: AtomicU64,
    failed: AtomicU64,
}

impl Counts {
    pub(crate) fn count_failure(&self) {
        self.failed.fetch_add(1, Ordering::Relaxed);
    }
}

impl Metrics {
    /// Counts a request, and returns the counts of its action.
    pub(crate) fn count(&self, action: &str) -> &Counts {
        let counts = &self.0[ACTIONS.iter().position(|known| *known == action).unwrap_or(ACTIONS.len() - 1)];
        counts.all.fetch_add(1, Ordering::Relaxed);
        counts
    }

    pub(crate) fn add_to(&self, page: &mut MetricsText) {
        let by_action = |counter: fn(&Counts) -> &AtomicU64| {
            ACTIONS.into_iter().zip(self.0.iter().map(move |counts| counter(counts).load(Ordering::Relaxed)))
        };

        page.counters(
            ("flotilla_sqs_requests_total", "action"),
            "Requests from SQS clients, by action.",
            by_action(|counts| &counts.all),
        );
        page.counters(
            ("flotilla_sqs_request_errors_total", "action"),
            "SQS requests that failed as a whole, by action. Failed entries of a batch do not count.",
            by_action(|counts| &counts.failed),
        );
    }
}
