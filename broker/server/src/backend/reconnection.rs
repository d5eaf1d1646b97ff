//! Gives brokers that have just started the time to connect, before replicas are refused for too few live brokers.
//!
//! A restarted broker reports that it is ready once it has reached the managers. The other brokers may connect to it a
//! moment later, and clients do not repeat a request after `INVALID_REPLICATION_FACTOR`.

use std::time::Duration;

use broker_core::service::{AssignmentError, TopicError};
use tokio::time::Instant;

const LONGEST_WAIT: Duration = Duration::from_secs(1);
const RETRY_INTERVAL: Duration = Duration::from_millis(50);

/// Repeats `place` while too few brokers are live. `place` gets `timeout` less the pauses so far: a round number,
/// because errors show it, and at least half of `timeout`.
pub(super) async fn retry<T, F>(timeout: Duration, place: impl Fn(Duration) -> F) -> Result<T, TopicError>
where
    F: Future<Output = Result<T, TopicError>>,
{
    let began = Instant::now();
    let longest_wait = LONGEST_WAIT.min(timeout / 2);
    let mut rest = timeout;

    loop {
        let result = place(rest).await;
        if !result.as_ref().is_err_and(lacks_live_brokers) || began.elapsed() + RETRY_INTERVAL > longest_wait
        {
            return result;
        }

        tokio::time::sleep(RETRY_INTERVAL).await;
        rest = rest.saturating_sub(RETRY_INTERVAL);
    }
}

fn lacks_live_brokers(error: &TopicError) -> bool {
    matches!(
        error,
        TopicError::TooFewLive { .. } | TopicError::InvalidAssignment(AssignmentError::TooFewLive { .. })
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    const TIMEOUT: Duration = Duration::from_secs(30);
    const TOO_FEW: TopicError = TopicError::TooFewLive { replicas: 2, majority: 2, live: 1, registered: 2 };

    /// Fails with `error` for `lasts`. Returns whether the placement succeeded, and after how many milliseconds.
    async fn place(timeout: Duration, error: fn() -> TopicError, lasts: Duration) -> (bool, u128) {
        let began = Instant::now();
        let attempt = |_| std::future::ready(if began.elapsed() < lasts { Err(error()) } else { Ok(()) });

        let result = retry(timeout, attempt).await;
        (result.is_ok(), began.elapsed().as_millis())
    }

    #[tokio::test(start_paused = true)]
    async fn partitions_are_placed_as_soon_as_a_restarted_broker_is_connected() {
        let assigned = || AssignmentError::TooFewLive { replicas: 2, majority: 2, live: 1 }.into();

        assert_eq!(place(TIMEOUT, || TOO_FEW, Duration::from_millis(500)).await, (true, 500));
        assert_eq!(place(TIMEOUT, assigned, Duration::from_millis(500)).await, (true, 500));
    }

    #[tokio::test(start_paused = true)]
    async fn a_broker_that_stays_down_delays_the_error_by_at_most_a_second_or_half_the_timeout() {
        assert_eq!(place(TIMEOUT, || TOO_FEW, TIMEOUT).await, (false, 1_000));
        assert_eq!(place(Duration::from_millis(400), || TOO_FEW, TIMEOUT).await, (false, 200));
    }

    #[tokio::test(start_paused = true)]
    async fn an_attempt_gets_a_round_timeout() {
        let attempt = |rest| async move {
            tokio::time::sleep(Duration::from_millis(7)).await;
            if rest == TIMEOUT { Err(TOO_FEW) } else { Ok(rest) }
        };

        assert_eq!(retry(TIMEOUT, attempt).await.ok(), Some(Duration::from_millis(29_950)));
    }

    #[tokio::test(start_paused = true)]
    async fn other_errors_are_not_delayed() {
        assert_eq!(place(TIMEOUT, || TopicError::NoManagers, TIMEOUT).await, (false, 0));
    }
}
