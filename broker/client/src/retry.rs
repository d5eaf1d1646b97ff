//! When and how long a client tries again.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use tokio::time::{Instant, sleep};

/// The first pause between two attempts. Each further one is twice as long.
const FIRST_BACKOFF: Duration = Duration::from_millis(20);
const DEFAULT_MAX_BACKOFF: Duration = Duration::from_millis(500);
/// After this time, a person should know why nothing happens.
const NOTICE_AFTER: Duration = Duration::from_secs(3);

/// What an error says about another attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Retry {
    /// Nothing has changed, and another attempt may succeed.
    Safe,
    /// The change may have been made.
    OutcomeUnknown,
    /// Another attempt would fail too.
    Useless,
}

/// The error of an attempt.
pub trait Retriable {
    /// Whether to make another attempt.
    fn retry(&self) -> Retry;

    /// What to tell a person who waits.
    fn cause(&self) -> Option<String> {
        None
    }
}

/// When to give up an operation that fails for a reason that may pass.
#[derive(Clone, Debug)]
pub struct RetryPolicy {
    end: End,
    max_backoff: Duration,
    notice: Option<fn(Option<&str>)>,
}

#[derive(Clone, Debug)]
enum End {
    After(Duration),
    At(Arc<OnceLock<std::time::Instant>>),
}

/// The attempts of one operation.
#[derive(Debug)]
pub struct Attempts {
    policy: RetryPolicy,
    began: Instant,
    backoff: Duration,
    noticed: Noticed,
}

/// What the notices have said about a wait.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Noticed {
    Nothing,
    Wait,
    Cause,
}

impl RetryPolicy {
    /// A single attempt.
    pub const ONCE: Self = Self::within(Duration::ZERO);

    /// Gives up this long after the first attempt.
    pub const fn within(time: Duration) -> Self {
        Self { end: End::After(time), max_backoff: DEFAULT_MAX_BACKOFF, notice: None }
    }

    /// Gives up at the moment that another thread sets. Until then, never.
    pub fn until(end: Arc<OnceLock<std::time::Instant>>) -> Self {
        Self { end: End::At(end), ..Self::ONCE }
    }

    /// Limits the pause between two attempts. The default is half a second.
    #[must_use]
    pub const fn with_max_backoff(mut self, max_backoff: Duration) -> Self {
        self.max_backoff = max_backoff;
        self
    }

    /// Calls `notice` when an operation has waited for a few seconds, and once more if the cause becomes known only later.
    #[must_use]
    pub const fn with_notice(mut self, notice: fn(Option<&str>)) -> Self {
        self.notice = Some(notice);
        self
    }

    /// Begins an operation.
    pub fn begin(&self) -> Attempts {
        Attempts {
            policy: self.clone(),
            began: Instant::now(),
            backoff: FIRST_BACKOFF,
            noticed: Noticed::Nothing,
        }
    }

    /// Repeats an attempt as long as nothing has changed.
    ///
    /// # Errors
    /// That of the last attempt.
    pub async fn run<T, E: Retriable, F: Future<Output = Result<T, E>>>(
        &self,
        attempt: impl Fn() -> F,
    ) -> Result<T, E> {
        let mut attempts = self.begin();
        loop {
            match attempt().await {
                Err(error) if error.retry() == Retry::Safe => {
                    if !attempts.again_after(error.cause().as_deref()).await {
                        return Err(error);
                    }
                }
                ended => return ended,
            }
        }
    }

    /// Repeats a change that has the same effect when made twice, also after an unknown outcome.
    ///
    /// # Errors
    /// That of the last attempt. If no attempt decides after an unknown outcome, the outcome stays unknown.
    pub async fn run_idempotent<T, E: Retriable, F: Future<Output = Result<T, E>>>(
        &self,
        attempt: impl Fn() -> F,
    ) -> Result<T, E> {
        let (mut attempts, mut unknown) = (self.begin(), None);
        loop {
            let error = match attempt().await {
                Err(error) if error.retry() != Retry::Useless => error,
                ended => return ended,
            };
            if !attempts.again_after(error.cause().as_deref()).await {
                return Err(unknown.unwrap_or(error));
            }
            if error.retry() == Retry::OutcomeUnknown {
                unknown.get_or_insert(error);
            }
        }
    }
}

impl Attempts {
    /// Pauses before the next attempt. `false` if it is time to give up. `cause` is why the last one failed, if that is known.
    pub async fn again_after(&mut self, cause: Option<&str>) -> bool {
        if self.is_over(Instant::now()) {
            return false;
        }
        let known = if cause.is_some() { Noticed::Cause } else { Noticed::Wait };
        if let Some(notice) = self.policy.notice
            && known > self.noticed
            && self.began.elapsed() >= NOTICE_AFTER
        {
            notice(cause);
            self.noticed = known;
        }
        sleep(self.backoff).await;
        self.backoff = (self.backoff * 2).min(self.policy.max_backoff);
        true
    }

    fn is_over(&self, now: Instant) -> bool {
        match &self.policy.end {
            End::After(longest) => now >= self.began + *longest,
            End::At(end) => end.get().is_some_and(|end| now.into_std() >= *end),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_operation_ends_after_its_time_or_when_another_thread_says_so() {
        let attempts = RetryPolicy::within(Duration::from_secs(10)).begin();
        assert!(!attempts.is_over(attempts.began + Duration::from_secs(9)));
        assert!(attempts.is_over(attempts.began + Duration::from_secs(10)));

        let end = Arc::new(OnceLock::new());
        let attempts = RetryPolicy::until(end.clone()).begin();
        let later = attempts.began + Duration::from_secs(1_000_000);
        assert!(!attempts.is_over(later));
        end.set(later.into_std()).expect("it is set once");
        assert!(attempts.is_over(later));
    }
}
