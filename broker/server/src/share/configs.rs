//! Has the managers confirm the configs of share groups, through another broker if this one cannot reach them.

use std::pin::pin;
use std::time::Duration;

use broker_coordinators::calls::{Call, Caller, Response, Way};
use broker_core::share::{ShareConfigs, SharePolicy};
use futures_util::future::{Either, select};
use manager_metadata::Metadata;
use manager_metadata::groups::GroupConfigs;
use tokio::time::{sleep, timeout};

use crate::backend::ClusterBackend;

/// How long the managers may take.
const READ_TIME: Duration = Duration::from_secs(1);
/// After this time without their answer, another broker is asked as well.
const HEDGE_AFTER: Duration = Duration::from_millis(200);
/// The most groups in one call, so that the response fits into a frame.
const GROUPS_PER_CALL: usize = 256;

impl ClusterBackend {
    /// The configs that these groups had at some moment after the call, in their order. `None` if the managers have not answered.
    pub(crate) async fn confirm_configs(&self, groups: &[u64], way: Way) -> Option<Vec<ShareConfigs>> {
        let caller = Caller::new(&self.peer_calls, way);
        if !self.peer_calls.reaches_managers() {
            return through_relay(&caller, groups).await;
        }
        let direct = pin!(async {
            let metadata = self.client.with_timeout(READ_TIME).read_current().await.ok()?;
            Some(groups.iter().map(|number| configs_in(&metadata, *number)).collect())
        });
        let relayed = pin!(async {
            sleep(HEDGE_AFTER).await;
            through_relay(&caller, groups).await
        });
        match select(direct, relayed).await {
            Either::Left((None, relayed)) => relayed.await,
            Either::Right((None, direct)) => direct.await,
            Either::Left((confirmed, _)) | Either::Right((confirmed, _)) => confirmed,
        }
    }
}

async fn through_relay(caller: &Caller<'_>, groups: &[u64]) -> Option<Vec<ShareConfigs>> {
    let asking = async {
        let mut all = Vec::new();
        for part in groups.chunks(GROUPS_PER_CALL) {
            let response = caller.ask_relay(&Call::ShareConfigs(part.to_vec()), READ_TIME).await?;
            let Response::ShareConfigs(confirmed) = response else { return None };
            all.extend(confirmed.filter(|confirmed| confirmed.len() == part.len())?);
        }
        Some(all)
    };
    timeout(2 * READ_TIME, asking).await.ok()?
}

/// The configs of the group with this number. The defaults if the metadata does not have it.
pub(super) fn configs_in(metadata: &Metadata, number: u64) -> ShareConfigs {
    let group = metadata.share_group_by_number(number);
    let configs = group.map_or_else(GroupConfigs::default, |group| metadata.group_configs(&group.name));
    ShareConfigs {
        policy: SharePolicy::new(&configs, metadata),
        dead_letter_topic: configs.dead_letter_topic.map(|name| name.to_string()),
        copies_dead_letters: configs.copies_dead_letters,
    }
}
