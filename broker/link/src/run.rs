//! `link run`: three loops, for topics, records and offsets, none of which waits for another.

use std::sync::Arc;
use std::time::Duration;

use broker_client::offsets::partitions;
use broker_core::link::{LinkState, LinkStop, LinkTotals};
use broker_core::record::now_ms;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use crate::configs::delete_retention_ms;
use crate::dispatch::Plan;
use crate::groups::{Ends, Groups, Seen};
use crate::link::{Error, Link};
use crate::requests::{self, Followed, Partition};
use crate::status::{in_words, time_left};
use crate::survey::{Pair, Survey};

/// How often topics, configs, offsets and ACLs are copied.
const INTERVAL: Duration = Duration::from_secs(5);
/// The same just after a change of the topics, and while the first offsets wait for their records.
const SOON: Duration = Duration::from_millis(500);

impl Survey {
    pub(crate) fn plan(&self) -> Plan {
        let mut plan = Plan::new();
        for (name, Pair { source, here }) in &self.linked {
            let (source_id, delete_retention_ms) = (source.id, delete_retention_ms(&source.configs));
            let topic = Followed {
                name: name.clone(),
                source_id,
                id: here.id,
                partitions: here.partitions,
                delete_retention_ms,
            };
            plan.insert(name.clone(), Arc::new(topic));
        }
        plan
    }
}

impl Link {
    /// Copies and follows the source, until the future is dropped.
    ///
    /// # Errors
    /// If it cannot list the topics of both clusters at its start. Later it waits for them.
    pub async fn run(&self) -> Result<(), Error> {
        let survey = self.survey().await?;
        let count = survey.absent.len() + survey.linked.len();
        self.notes.say(&format!("Following cluster {}. Topics to copy: {count}.", survey.cluster));
        let (sender, plans) = watch::channel(Plan::new());
        tokio::join!(
            self.follow_topics(survey, sender),
            self.dispatch(plans.clone()),
            self.follow_groups(plans)
        );
        Ok(())
    }

    async fn follow_topics(&self, first: Survey, plans: watch::Sender<Plan>) {
        let mut survey = Ok(first);
        loop {
            let mut pause = INTERVAL;
            match &survey {
                Ok(survey) => {
                    plans.send_replace(survey.plan());
                    let (has_changed, failures) = self.align_topics(survey).await;
                    pause = if has_changed { SOON } else { INTERVAL };
                    let of_acls = self.copy_acls().await;
                    survey
                        .problems
                        .iter()
                        .chain(&failures)
                        .chain(&of_acls)
                        .for_each(|it| self.notes.warn(it));
                    self.stop_orphans(survey).await;
                }
                Err(error) => self.notes.warn(&format!("cannot list the topics: {error}")),
            }
            self.source.close_idle();
            self.here.close_idle();
            sleep(pause).await;
            survey = self.survey().await;
        }
    }

    /// Tells the copies whose topic is gone. The next survey repeats what has failed.
    async fn stop_orphans(&self, survey: &Survey) {
        for (name, copy) in &survey.orphaned {
            self.notes.warn(&format!("topic '{name}' has stopped: {}", LinkStop::TopicGone));
            let (id, partitions) = (copy.id, copy.partitions);
            let topic = Arc::new(Followed {
                name: name.clone(),
                source_id: id,
                id,
                partitions,
                delete_retention_ms: None,
            });
            let mut steps = Vec::new();
            for ((_, number), state) in
                self.here.with_stale_offsets().link_states(&copy.partitions(name)).await.known
            {
                let state = state.unwrap_or_default();
                if !state.is_final() && state.stop != Some(LinkStop::TopicGone) {
                    let partition = Partition { topic: topic.clone(), number, leader_epoch: -1 };
                    steps.push((partition, state.stopping(LinkStop::TopicGone).encode(&[])));
                }
            }
            requests::produce(
                &self.here,
                steps.iter().map(|(partition, step)| (partition, step.clone())).collect(),
            )
            .await;
        }
    }

    /// Also reports the progress.
    async fn follow_groups(&self, plans: watch::Receiver<Plan>) {
        let (mut seen, mut progress) = (Seen::new(), Progress::default());
        loop {
            let all: Vec<_> =
                plans.borrow().values().flat_map(|it| partitions(&it.name, 0..it.partitions)).collect();
            let states = self.here.with_stale_offsets().link_states(&all).await.known;
            let mut ends = Ends::new();
            ends.extend(
                states
                    .iter()
                    .filter_map(|(partition, state)| Some((partition.clone(), (*state)?.end.as_i64()))),
            );
            if !ends.is_empty() {
                let source = Groups::read(&self.source, &self.groups, false).await;
                let failures = self.copy_offsets(&source, &ends, &mut seen).await;
                source.gaps.iter().for_each(|gap| self.notes.warn(&format!("at the source, {gap}")));
                failures.iter().for_each(|failure| self.notes.warn(failure));
                if let Some(line) = progress.update(states.values().flatten(), ends.len() == all.len()) {
                    self.notes.say(&line);
                }
            }
            sleep(if ends.is_empty() { SOON } else { INTERVAL }).await;
        }
    }
}

/// What the link has last said about its records.
#[derive(Default)]
struct Progress {
    last: Option<(LinkTotals, Instant)>,
    is_caught_up: bool,
}

impl Progress {
    /// The next line, if there is news. `is_whole` says that these are all partitions.
    fn update<'a>(&mut self, states: impl Iterator<Item = &'a LinkState>, is_whole: bool) -> Option<String> {
        let totals = LinkTotals::of(states.filter(|state| state.stop.is_none()), now_ms());
        let before = self.last.replace((totals, Instant::now()));
        let is_late = totals.lag_ms.is_some_and(|lag| u128::from(lag) > INTERVAL.as_millis());
        let is_near = !is_late && (totals.lag_records == 0 || before.is_some());
        if totals.lag_records > 0 && !is_near && (is_late || !self.is_caught_up) {
            self.is_caught_up = false;
            return Some(in_words(
                &totals,
                before.and_then(|(before, at)| time_left(&before, &totals, at.elapsed())),
            ));
        }
        let has_caught_up = is_whole && is_near && totals.lag_ms.is_some() && !self.is_caught_up;
        self.is_caught_up |= has_caught_up;
        has_caught_up.then(|| "The copy has caught up.".to_owned())
    }
}
