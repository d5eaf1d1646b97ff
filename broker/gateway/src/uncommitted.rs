//! Finds the groups whose members have partitions with records, and commit nothing. That is how a consumer looks that has hung
//! since its start.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use broker_core::service::group::{GroupState, GroupType};
use flotilla_ops::table::{count, printable};
use futures_util::future::BoxFuture;
use tokio::time::{Instant, sleep};

use crate::gateway::Gateway;

/// The shortest pause between two rounds. With many groups, a pause is this many times as long as the round before it.
const INTERVAL: Duration = Duration::from_secs(15);
const INTERVAL_FACTOR: u32 = 20;
const ROUND_TIMEOUT: Duration = Duration::from_secs(5);
/// Clients commit every 5 seconds by default.
const LONG: Duration = Duration::from_secs(60);
/// How much of a group's name a notice has.
const NAME_CHARS: usize = 100;

/// Such groups of this coordinator.
#[derive(Debug, Default)]
pub(crate) struct Uncommitted(Mutex<BTreeMap<String, Seen>>);

#[derive(Debug)]
struct Seen {
    since: Instant,
    /// Until the last round. The group may have committed since.
    lasted: Duration,
    /// In the topics that lack commits.
    lag: i64,
}

impl Uncommitted {
    fn observe(&self, groups: impl Iterator<Item = (String, i64)>) {
        let (mut known, now) = (self.lock(), Instant::now());
        let seen = |(group, lag): (String, i64)| {
            let since = known.get(&group).map_or(now, |seen| seen.since);
            (group, Seen { since, lasted: now - since, lag })
        };
        *known = groups.map(seen).collect();
    }

    /// Names the group with the largest lag. The text continues "broker 1 ".
    pub(crate) fn notice(&self) -> Option<String> {
        let known = self.lock();
        let long = || known.iter().filter(|(_, seen)| seen.lasted >= LONG);
        let (group, Seen { lasted, lag, .. }) = long().max_by_key(|(_, seen)| seen.lag)?;
        let others = match long().count() - 1 {
            0 => String::new(),
            others => format!(", and {} like it", count(others, "more group")),
        };
        Some(format!(
            "coordinates group '{}', which is {} behind and has partitions without any commit after {} s{others}: check \
             its consumers with flotilla group describe",
            printable(&group.chars().take(NAME_CHARS).collect::<String>()),
            count(lag, "record"),
            lasted.as_secs(),
        ))
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<String, Seen>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Gateway {
    /// Looks at the groups of this coordinator that have members, and closes idle connections, as long as it is polled.
    pub fn run(self: Arc<Self>) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            let mut pause = INTERVAL;
            loop {
                sleep(pause).await;
                self.client.close_idle();
                let begun = Instant::now();
                self.find_uncommitted(begun + ROUND_TIMEOUT).await;
                pause = (begun.elapsed() * INTERVAL_FACTOR).clamp(INTERVAL, LONG);
            }
        })
    }

    async fn find_uncommitted(&self, deadline: Instant) {
        let is_active =
            |group_type, state: &str| group_type != GroupType::Share && state != GroupState::Empty.as_str();
        // A broker without such groups sends no request.
        let Ok(own) = self.backend.list_groups().await else { return };
        let mut groups = Vec::new();
        if own.iter().any(|it| is_active(it.group_type, it.state.as_str())) {
            let Some(active) = self.own_groups(|it| is_active(it.group_type, &it.state), deadline).await
            else {
                return;
            };
            groups = active;
        }
        let found = groups.into_iter().filter_map(|(group, lag)| {
            let topics = lag.topics.into_values().flatten().filter(|topic| topic.uncommitted > 0);
            Some((group.name, topics.map(|topic| topic.records).reduce(i64::saturating_add)?))
        });
        self.uncommitted.observe(found);
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_group_is_a_notice_after_a_minute_without_a_commit() {
        let groups = Uncommitted::default();
        let observe =
            |found: &[(&str, i64)]| groups.observe(found.iter().map(|(name, lag)| (name.to_string(), *lag)));
        observe(&[("hung\n", 5), ("slow", 9)]);
        advance(LONG / 2).await;
        observe(&[("hung\n", 7), ("new", 99)]);
        advance(LONG / 2).await;
        assert_eq!(groups.notice(), None, "it may have committed since");
        observe(&[("hung\n", 7), ("new", 99)]);
        let notice = groups.notice().expect("a notice");
        assert!(notice.starts_with("coordinates group 'hung?', which is 7 records behind"), "{notice}");
        assert!(notice.contains("after 60 s: check"), "{notice}");
        observe(&[]);
        assert_eq!(groups.notice(), None);
    }
}
