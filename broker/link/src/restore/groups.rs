//! Restores the groups of the copied topics: their configs, their offsets, and which jobs they have settled.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use broker_bucket::state::{CatalogTopic, Committed, Configs, StoredQueue};
use broker_client::groups::Position;
use broker_client::groups::configs::is_default;
use broker_client::{Client, Error, TopicPartition};
use broker_core::protocol::ConfigResource;
use broker_core::service::group::GroupType;
use broker_core::share::QueueState;
use broker_queues::dead_letter_topic;
use broker_queues::redrive::clamped;
use flotilla_ops::table::count;
use tokio::time::{Instant, sleep};

use super::command::Restore;
use super::report::Report;
use super::settings;
use super::target::RETRY;
use super::topics::Copies;
use super::verify::Ranges;
use crate::groups::{Ends, has_moved};

/// How long new positions may take to show, and how often they are read.
const READ_BACK: Duration = Duration::from_secs(10);
const POLL: Duration = Duration::from_millis(50);
const DEAD_LETTER_TOPIC: &str = "errors.deadletterqueue.topic.name";
/// The topic of a queue has this config.
const DELIVERY_DELAY: &str = "share.delivery.delay.ms";

type Offsets = BTreeMap<TopicPartition, Position>;

/// What a share group receives.
#[derive(Default)]
struct Share {
    states: BTreeMap<TopicPartition, QueueState>,
    /// How many offsets follow a start offset for which the backup contains no state.
    unknown: u64,
    /// How many offsets follow a start offset whose state is in a damaged file.
    damaged: u64,
}

/// The groups of one run.
pub(super) struct Groups<'a> {
    pub(super) restore: &'a Restore,
    pub(super) copies: &'a Copies<'a>,
    pub(super) ranges: &'a Ranges,
    /// Whether all group configs of the backup are applied, even to groups that have configs.
    pub(super) has_settings: bool,
}

impl Groups<'_> {
    /// Returns what has failed.
    pub(super) async fn restore(&self, report: &mut Report) -> Vec<String> {
        let consumers = self.consumers();
        let shares = self.shares();
        let mut failures = Vec::new();

        // The configs come first, because they limit the state that a share group accepts.
        for (group, configs) in &self.restore.backup.catalog.group_configs {
            if (self.has_settings || consumers.contains_key(group) || shares.contains_key(group))
                && let Err(error) = self.configure(group, configs.clone(), report).await
            {
                failures.push(format!("cannot set the configs of group '{}': {error}", self.name(group)));
            }
        }

        for (group, offsets) in &consumers {
            failures.extend(failure(group, self.commit(group, offsets).await));
        }
        for (group, share) in &shares {
            let group = self.name(group);
            failures.extend(failure(group, self.install(group, share, report).await));
        }
        report.groups = consumers.len() + shares.len();
        failures
    }

    /// A topic under a new name brings only the group of its queue, and a queue's group has the name of its topic.
    fn name<'a>(&'a self, group: &'a str) -> &'a str {
        self.restore.new_name.as_deref().unwrap_or(group)
    }

    fn consumers(&self) -> BTreeMap<&String, Offsets> {
        let Restore { backup, newest_offsets, new_name, .. } = self.restore;
        let names: BTreeMap<_, _> = self.copies.iter().map(|(name, copy)| (copy.topic.id, name)).collect();
        let mut consumers = BTreeMap::new();

        for (group, committed) in backup.positions.committed.iter().filter(|_| new_name.is_none()) {
            let is_active = newest_offsets.get(group).is_some_and(|newest| newest != committed);
            let position = |it: &Committed| {
                let partition = ((*names.get(&it.topic)?).clone(), i32::try_from(it.partition).ok()?);
                let range = self.ranges.get(&partition)?;
                // Brokers write their files at different times, so the log start can be a little newer than the offset.
                // A consumer would then reset its position, by default to the end.
                let offset = it.offset.as_i64();
                let offset = if is_active && offset >= 0 { offset.max(range.start) } else { offset };
                let position = Position { metadata: it.metadata.clone(), ..Position::at(offset) };
                Some((partition, clamped(position, group, range.end)))
            };

            let mut offsets: Offsets = committed.iter().filter_map(position).collect();
            super::added_partitions::start(&mut offsets, &backup.positions, self.copies, self.ranges);
            consumers.extend((!offsets.is_empty()).then_some((group, offsets)));
        }
        consumers
    }

    fn shares(&self) -> BTreeMap<&String, Share> {
        let mut shares = BTreeMap::<_, Share>::new();
        for (partition @ (name, number), range) in self.ranges {
            let topic = self.copies[name].topic;
            let entry = self.restore.backup.positions.partitions.get(&topic.partitions[*number as usize]);
            let readers = entry.filter(|_| self.restore.new_name.is_none());
            let mut groups: BTreeSet<_> = readers.into_iter().flat_map(|it| it.share_starts.keys()).collect();
            groups.extend(self.is_queue(topic).then_some(&topic.name));

            for group in groups {
                let start = entry.and_then(|it| it.share_starts.get(group));
                let stored = entry.and_then(|it| it.share_states.get(group));
                // A queue that is newer than the recovery point begins with its first job.
                let only_start = QueueState::at(start.map_or(range.start, |start| start.as_i64()));
                let state = match stored {
                    Some(StoredQueue::Whole(state)) => state.within(range.clone()),
                    _ => only_start.within(range.clone()),
                };

                let share = shares.entry(group).or_default();
                let later = range.end.abs_diff(state.start());
                match stored {
                    None if start.is_some() => share.unknown += later,
                    Some(StoredQueue::Changed { .. }) => share.damaged += later,
                    _ => {}
                }
                share.states.insert(partition.clone(), state);
            }
        }
        shares
    }

    fn is_queue(&self, topic: &CatalogTopic) -> bool {
        let configs = self.restore.backup.catalog.group_configs.get(&topic.name);
        let is_shared = configs.is_some_and(|configs| configs.keys().any(|name| name.starts_with("share.")));
        is_shared && topic.configs.contains_key(DELIVERY_DELAY)
    }

    fn exists(&self, topic: &str) -> bool {
        self.copies.contains_key(topic) || self.restore.target.topics.contains_key(topic)
    }

    async fn configure(
        &self,
        original: &str,
        mut configs: Configs,
        report: &mut Report,
    ) -> Result<(), Error> {
        let client = &self.restore.client;
        let group = self.name(original);
        if self.has_settings {
            return settings::set(client, (ConfigResource::Group, group), &configs).await;
        }

        // A renamed queue shares the dead-letter topic of its original, if only that topic exists.
        let own_letters = dead_letter_topic(group);
        if let Some(letters) = configs.get_mut(DEAD_LETTER_TOPIC)
            && *letters == dead_letter_topic(original)
            && (self.exists(&own_letters) || !self.exists(letters))
        {
            letters.clone_from(&own_letters);
        }

        let present = RETRY.run_idempotent(|| client.group_configs(group)).await?;
        let own = present.iter().filter(|it| !is_default(it));
        let own: Configs =
            own.filter_map(|it| Some((it.name.to_string(), it.value.as_ref()?.to_string()))).collect();
        if !own.is_empty() && own != configs {
            report
                .left_behind
                .push(format!("the configs of group '{group}', because the group has other configs now"));
            return Ok(());
        }

        if let Some(letters) = configs.get(DEAD_LETTER_TOPIC).filter(|it| !it.is_empty() && !self.exists(it))
        {
            let remedy = match group != original && *letters == own_letters {
                true => format!("Create it with `flotilla queue create {group}`"),
                false => format!("Restore it with --topic {letters}"),
            };
            report
                .left_behind
                .push(format!("the dead-letter topic '{letters}' of group '{group}'. {remedy}"));
        }
        settings::set(client, (ConfigResource::Group, group), &configs).await
    }

    /// Returns whether the group has these offsets afterwards.
    async fn commit(&self, group: &str, offsets: &Offsets) -> Result<bool, Error> {
        let client = &self.restore.client;
        let wanted =
            offsets.iter().map(|(partition, position)| (partition.clone(), position.offset)).collect();
        let commit = async || {
            client.alter_consumer_group_offsets(group, offsets).await?;
            has_positions(client, group, GroupType::Consumer, &wanted).await
        };
        RETRY.run_idempotent(commit).await
    }

    /// Returns whether the group has its start offsets afterwards.
    async fn install(&self, group: &str, share: &Share, report: &mut Report) -> Result<bool, Error> {
        let client = &self.restore.client;
        let starts =
            share.states.iter().map(|(partition, state)| (partition.clone(), state.start())).collect();
        let reset = async || {
            client.set_offsets(group, GroupType::Share, &starts).await?;
            has_positions(client, group, GroupType::Share, &starts).await
        };
        if !RETRY.run_idempotent(reset).await? {
            return Ok(false);
        }

        let mut refused = 0;
        for (partition, state) in share.states.iter().filter(|(_, state)| !state.is_only_start()) {
            refused += RETRY.run_idempotent(|| client.install_queue_state(group, partition, state)).await?;
        }

        let causes = [
            (share.unknown, "an earlier release wrote the backup, without the list of settled jobs"),
            (share.damaged, "the backup's list of settled jobs is damaged"),
            (refused, "a worker already holds the jobs, or this cluster cannot install their state"),
        ];
        for (jobs, cause) in causes.into_iter().filter(|(jobs, _)| *jobs > 0) {
            report.repeated_jobs += jobs;
            let warning =
                format!("up to {} of group '{group}' may run again, because {cause}", count(jobs, "job"));
            self.restore.add_warning(report, warning);
        }
        Ok(true)
    }
}

fn failure(group: &str, outcome: Result<bool, Error>) -> Option<String> {
    let why = match outcome {
        Ok(true) => return None,
        Ok(false) => {
            "the offsets differ when they are read back. Stop the clients that commit offsets for the group"
                .to_owned()
        }
        Err(error) if has_moved(&error) => {
            "the group has active members in this cluster. Stop them".to_owned()
        }
        Err(error) => error.to_string(),
    };
    Some(format!("cannot set the offsets of group '{group}': {why}"))
}

/// Reads the positions of a group back. A partition's leader learns of a share group's new start offset with a delay.
async fn has_positions(
    client: &Client,
    group: &str,
    group_type: GroupType,
    wanted: &Ends,
) -> Result<bool, Error> {
    let deadline = Instant::now() + READ_BACK;
    loop {
        let found = client.group_offsets(group, group_type).await?.positions();
        let is_equal = wanted.iter().all(|(partition, offset)| {
            let found = found.get(partition).copied().flatten();
            // A share group passes markers and gaps by itself.
            *offset < 0 || found == Some(*offset) || group_type == GroupType::Share && found > Some(*offset)
        });
        if is_equal || Instant::now() >= deadline {
            return Ok(is_equal);
        }
        sleep(POLL).await;
    }
}
