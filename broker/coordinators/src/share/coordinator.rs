//! The requests of share groups, with the changes of the metadata that they need.

use core::time::Duration;
use parking_lot::Mutex;
use std::sync::Arc;

use async_trait::async_trait;
use broker_core::service::group::{GroupError, GroupName, GroupType, ListedGroup, ProtocolType};
use broker_core::service::share::{ShareGroupDescription, ShareHeartbeat, ShareMembership};
use manager_metadata::Metadata;
use manager_metadata::configs::group_table::SHARE_AUTO_OFFSET_RESET;
use manager_metadata::groups::{GroupChange, GroupRefused, ShareGroup};
use manager_metadata::usage::Usage;
use raft_core::Time;
use tokio::time::{Instant, sleep};

use super::roster::{Closed, NotEmpty, Roster, Situation, Tenure};

/// How long each step at the managers may take when a group is created or an operator changes it.
const CHANGE_TIME: Duration = Duration::from_secs(5);
/// The same for a new topic of a group that exists. It is short, because the member's other topics do not need the managers.
const SUBSCRIBE_TIME: Duration = Duration::from_millis(500);
/// The longest time that a request waits for the members of the last coordinator. Otherwise the client must ask again.
const WAIT_MAX: Duration = Duration::from_secs(5);

/// What the coordinator needs from its broker.
#[async_trait]
pub trait Cluster: Sync {
    /// The metadata that this broker has applied.
    fn metadata(&self) -> Arc<Metadata>;

    /// Since when this broker coordinates a group.
    ///
    /// # Errors
    /// [`GroupError::NotCoordinator`], [`GroupError::Loading`]
    fn tenure(&self, group: &GroupName) -> Result<Tenure, GroupError>;

    /// Confirms that this broker still coordinates a group, and brings [`Self::metadata`] up to date.
    async fn confirm(&self, group: &GroupName, timeout: Duration) -> Result<(), GroupError>;

    /// Checks that no classic group and no consumer group has this name: [`GroupError::OtherType`].
    async fn check_name(&self, group: &GroupName) -> Result<(), GroupError>;

    /// Checks that a change [drops](GroupChange::drops) no record that waits for the dead-letter topic.
    async fn check_dead_letters(&self, group: &GroupName, change: &GroupChange) -> Result<(), GroupError>;

    /// Asks the managers for a change, which is in [`Self::metadata`] afterwards. `None` if they do not confirm it in time.
    async fn change(
        &self,
        group: &GroupName,
        change: GroupChange,
        timeout: Duration,
    ) -> Option<Result<(), GroupRefused>>;
}

/// Coordinates the share groups of all partitions of `__consumer_offsets` that a broker leads. [`GroupError`] explains the errors.
pub struct ShareCoordinator {
    roster: Mutex<Roster>,
    started: Instant,
}

impl Default for ShareCoordinator {
    fn default() -> Self {
        Self { roster: Mutex::default(), started: Instant::now() }
    }
}

impl ShareCoordinator {
    /// Answers a heartbeat. It needs the managers only to create the group, and to give it a start in a new topic.
    pub async fn heartbeat(
        &self,
        cluster: &dyn Cluster,
        request: ShareHeartbeat,
    ) -> Result<ShareMembership, GroupError> {
        let name = &request.group.clone();
        let admit = || self.with(cluster, name, |roster, at| (exists(at, name), roster.admit(at, &request)));
        let mut admitted = admit()?;
        if let (false, Ok(_) | Err(GroupError::NotFound)) = admitted {
            cluster.check_name(name).await?;
            // A new coordinator may not have heard of the group yet.
            cluster.confirm(name, CHANGE_TIME).await?;
            admitted = admit()?;
        }
        let (exists, topics) = (admitted.0, admitted.1?);

        let has_chosen = || {
            let metadata = cluster.metadata();
            metadata
                .group_settings(name.as_str())
                .is_some_and(|it| it.get(&SHARE_AUTO_OFFSET_RESET).is_some())
        };
        let subscribe = match request.prefers_earliest && !has_chosen() {
            true => GroupChange::SubscribeFromEarliest,
            false => GroupChange::Subscribe,
        };

        if !exists {
            self.change(cluster, name, subscribe(topics), CHANGE_TIME).await?;
        } else if !topics.is_empty() {
            match self.change(cluster, name, subscribe(topics), SUBSCRIBE_TIME).await {
                // The next heartbeat tries again.
                Ok(()) | Err(GroupError::Unavailable) => {}
                Err(refused) => return Err(refused),
            }
        }
        self.with(cluster, name, |roster, at| roster.heartbeat(at, request))?
    }

    /// Describes the members of a group.
    pub fn describe(
        &self,
        cluster: &dyn Cluster,
        name: &GroupName,
    ) -> Result<ShareGroupDescription, GroupError> {
        self.with(cluster, name, |roster, at| roster.describe(at, name))?.ok_or(GroupError::NotFound)
    }

    /// The wanted share groups that this broker coordinates, with or without members, sorted by name.
    pub fn list(
        &self,
        cluster: &dyn Cluster,
        is_wanted: &dyn Fn(&ShareGroup) -> bool,
    ) -> Result<Vec<ListedGroup>, GroupError> {
        let mut listed = Vec::new();
        for stored in cluster.metadata().share_groups().filter(|stored| is_wanted(stored)) {
            let group = GroupName::new(stored.name.as_str());
            match self.describe(cluster, &group) {
                Ok(described) => listed.push(ListedGroup {
                    group,
                    group_type: GroupType::Share,
                    protocol_type: Some(ProtocolType::new(GroupType::Share.as_str())),
                    state: described.state(),
                }),
                Err(GroupError::NotCoordinator | GroupError::NotFound) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(listed)
    }

    /// The use of the limits on members.
    pub fn usage(&self, cluster: &dyn Cluster) -> [Usage; 2] {
        let mut roster = self.roster.lock();
        roster.usage(Time::ZERO.after(self.started.elapsed()), &cluster.metadata())
    }

    /// Makes a change that needs a group without members: resets or deletes offsets, or deletes or expires the group.
    pub async fn change_empty(
        &self,
        cluster: &dyn Cluster,
        name: &GroupName,
        change: GroupChange,
    ) -> Result<(), GroupError> {
        cluster.confirm(name, CHANGE_TIME).await?;
        if cluster.metadata().share_group(name.as_str()).is_none() {
            cluster.check_name(name).await?;
        }

        // A restore or a link must set the offsets even if workers are already waiting for the promotion.
        let is_harmless = has_no_deliveries(&cluster.metadata(), name, &change);
        let _closed = if is_harmless { None } else { Some(self.close(cluster, name).await?) };
        cluster.check_dead_letters(name, &change).await?;
        self.change(cluster, name, change, CHANGE_TIME).await
    }

    async fn close(&self, cluster: &dyn Cluster, name: &GroupName) -> Result<Closed, GroupError> {
        let close = || self.with(cluster, name, |roster, at| roster.close(at, name));
        let mut closed = close()?;
        if let Err(NotEmpty::Unsure(left)) = closed
            && left <= WAIT_MAX
        {
            sleep(left).await;
            closed = close()?;
        }
        closed
            .map_err(|why| if why == NotEmpty::Members { GroupError::NotEmpty } else { GroupError::Loading })
    }

    async fn change(
        &self,
        cluster: &dyn Cluster,
        name: &GroupName,
        change: GroupChange,
        timeout: Duration,
    ) -> Result<(), GroupError> {
        let before = cluster.metadata();
        before.check_group_change(name.as_str(), &change).map_err(refusal)?;
        cluster.change(name, change, timeout).await.ok_or(GroupError::Unavailable)?.map_err(refusal)?;
        if before.share_group(name.as_str()).is_none() {
            // The change is done, even if another broker coordinates the group by now.
            let _ = self.with(cluster, name, |roster, at| roster.created(at, name));
        }
        Ok(())
    }

    fn with<T>(
        &self,
        cluster: &dyn Cluster,
        name: &GroupName,
        call: impl FnOnce(&mut Roster, Situation<'_>) -> T,
    ) -> Result<T, GroupError> {
        let mut roster = self.roster.lock();
        // Read under the lock, so that the roster never sees any of them go back.
        let (tenure, metadata) = (cluster.tenure(name)?, cluster.metadata());
        Ok(call(
            &mut roster,
            Situation { now: Time::ZERO.after(self.started.elapsed()), tenure, metadata: &metadata },
        ))
    }
}

/// Whether a change only resets topics of which the group's members get no records.
fn has_no_deliveries(metadata: &Metadata, name: &GroupName, change: &GroupChange) -> bool {
    let GroupChange::Reset(resets) = change else { return false };
    let awaits =
        |id| metadata.topic_by_id(id).is_some_and(|topic| metadata.awaits_promotion(name.as_str(), topic));
    !resets.is_empty() && resets.iter().all(|reset| awaits(reset.topic))
}

fn exists(at: Situation<'_>, name: &GroupName) -> bool {
    at.metadata.share_group(name.as_str()).is_some()
}

fn refusal(refused: GroupRefused) -> GroupError {
    match refused {
        GroupRefused::Unknown => GroupError::NotFound,
        GroupRefused::TooManyGroups | GroupRefused::TooManyReaders { .. } | GroupRefused::TooManyStarts => {
            GroupError::Limit(refused.to_string())
        }
        // The topic was deleted a moment ago. The next attempt gets an error for just that one.
        GroupRefused::UnknownPartition { .. } => GroupError::Unavailable,
        _ => GroupError::InvalidRequest(refused.to_string()),
    }
}
