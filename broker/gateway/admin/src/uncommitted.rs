//! Finds the groups whose members have partitions with records, and commit nothing. That is how a consumer looks that has hung
//! since its start.

use std::collections::BTreeMap;
use std::time::Duration;

use flotilla_ops::table::{count, printable};
use manager_metadata::finding::Finding;
use parking_lot::Mutex;
use tokio::time::Instant;

/// Clients commit every 5 seconds by default.
pub(crate) const LONG: Duration = Duration::from_secs(60);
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
    pub(crate) fn observe(&self, groups: impl Iterator<Item = (String, i64)>) {
        let mut known = self.0.lock();
        let now = Instant::now();

        let seen = |(group, lag): (String, i64)| {
            let since = known.get(&group).map_or(now, |seen| seen.since);
            (group, Seen { since, lasted: now - since, lag })
        };
        *known = groups.map(seen).collect();
    }

    /// Names the group with the largest lag. The text continues "broker 1 ".
    pub(crate) fn notice(&self) -> Option<Finding> {
        let known = self.0.lock();
        let long = || known.iter().filter(|(_, seen)| seen.lasted >= LONG);
        let (group, Seen { lasted, lag, .. }) = long().max_by_key(|(_, seen)| seen.lag)?;
        let others = match long().count() - 1 {
            0 => String::new(),
            others => format!(", and {} in the same state", count(others, "more group")),
        };
        let text = format!(
            "coordinates group '{}', which is {} behind and still has partitions without a committed offset after {} \
             s{others}: check its consumers with flotilla group describe",
            printable(&group.chars().take(NAME_CHARS).collect::<String>()),
            count(lag, "record"),
            lasted.as_secs(),
        );
        Some(Finding::of_group(group, text))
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
