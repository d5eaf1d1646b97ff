//! How long a client tries again.

use std::sync::{Arc, OnceLock};
use std::thread::sleep;
use std::time::{Duration, Instant};

use flotilla_ops::note;
use flotilla_ops::table::is_hidden;

/// The first pause between two attempts. Each further one is twice as long.
const FIRST_PAUSE: Duration = Duration::from_millis(20);
/// The longest pause between two attempts.
const LONGEST_PAUSE: Duration = Duration::from_millis(500);

/// After this time, a person should know why nothing happens.
const TOLD_AFTER: Duration = Duration::from_secs(3);
/// What to say if all brokers answer.
const NO_CAUSE: &str =
    "a majority of brokers or managers may be down, or disks may be full. See: flotilla cluster status";

/// When to give up an operation that fails for a reason that may pass.
#[derive(Clone, Debug)]
pub enum RetryPolicy {
    /// This long after its first attempt. After a few seconds, it tells the person at the terminal what it waits for.
    For(Duration),
    /// At the moment that another thread sets. Until then, never.
    Until(Arc<OnceLock<Instant>>),
}

/// The attempts of one operation.
#[derive(Debug)]
pub struct Attempts {
    retry: RetryPolicy,
    began: Instant,
    pause: Duration,
    told: Told,
}

/// What the person at the terminal knows about a wait.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Told {
    Nothing,
    Guess,
    Cause,
}

impl RetryPolicy {
    /// Begins an operation.
    pub fn begin(&self) -> Attempts {
        Attempts { retry: self.clone(), began: Instant::now(), pause: FIRST_PAUSE, told: Told::Nothing }
    }
}

impl Attempts {
    /// Pauses before the next attempt. `false` if it is time to give up.
    pub fn again(&mut self) -> bool {
        self.again_after(None)
    }

    /// The same, with the reason for which the last attempt has failed, if it is known.
    pub fn again_after(&mut self, cause: Option<&str>) -> bool {
        if self.is_over(Instant::now()) {
            return false;
        }
        let has_end = matches!(self.retry, RetryPolicy::For(_));
        let known = if cause.is_some() { Told::Cause } else { Told::Guess };
        if has_end && known > self.told && self.began.elapsed() >= TOLD_AFTER {
            // A broker has chosen the address in it.
            note!("waiting: {}", cause.unwrap_or(NO_CAUSE).replace(is_hidden, "?"));
            self.told = known;
        }
        sleep(self.pause);
        self.pause = (self.pause * 2).min(LONGEST_PAUSE);
        true
    }

    fn is_over(&self, now: Instant) -> bool {
        match &self.retry {
            RetryPolicy::For(longest) => now >= self.began + *longest,
            RetryPolicy::Until(end) => end.get().is_some_and(|end| now >= *end),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_operation_ends_after_its_time_or_when_another_thread_says_so() {
        let attempts = RetryPolicy::For(Duration::from_secs(10)).begin();
        assert!(!attempts.is_over(attempts.began + Duration::from_secs(9)));
        assert!(attempts.is_over(attempts.began + Duration::from_secs(10)));

        let end = Arc::new(OnceLock::new());
        let attempts = RetryPolicy::Until(end.clone()).begin();
        let later = attempts.began + Duration::from_secs(1_000_000);
        assert!(!attempts.is_over(later));
        end.set(later).expect("it is set once");
        assert!(attempts.is_over(later));
    }
}
