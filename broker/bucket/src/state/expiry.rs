//! Removes old state files, and the objects of topics that none of the others names.

use std::collections::BTreeSet;

use raft_core::GroupId;

use crate::folder::ClusterFolder;
use crate::store::StoreError;

const HOUR_MS: i64 = 60 * 60 * 1000;
/// Up to this age all state files stay, and up to that one the last of each hour.
const ALL_MS: i64 = 24 * HOUR_MS;
const KEPT_MS: i64 = 7 * 24 * HOUR_MS;
/// An object with this name and a time says when a partition was first found deleted.
const DELETED: &str = "deleted-";

impl ClusterFolder {
    /// Removes what has expired at this time. `is_deleted` must be certain.
    ///
    /// # Errors
    /// That of the store. The next call does the rest.
    pub async fn expire(
        &self,
        is_deleted: &(dyn Fn(GroupId) -> bool + Sync),
        now_ms: i64,
    ) -> Result<(), StoreError> {
        let mut hours = BTreeSet::new();
        for file in self.state_files().await? {
            let (age, is_last) =
                (now_ms.saturating_sub(file.time_ms), hours.insert((file.time_ms / HOUR_MS, file.writer)));
            if age > if is_last { KEPT_MS } else { ALL_MS } {
                self.store.delete(&self.state_key(&file)).await?;
            }
        }
        for listed in self.store.list(&self.partitions()).await? {
            if let Some(group) =
                listed.name.trim_end_matches('/').parse().ok().filter(|group| is_deleted(*group))
            {
                self.expire_partition(group, now_ms).await?;
            }
        }
        Ok(())
    }

    async fn expire_partition(&self, group: GroupId, now_ms: i64) -> Result<(), StoreError> {
        let folder = self.partition(group);
        let mut listed = self.store.list(&folder).await?;
        let since = listed.iter().filter_map(|it| it.name.strip_prefix(DELETED)?.parse::<i64>().ok()).min();
        match since {
            None if listed.is_empty() => {}
            None => self.store.put(&format!("{folder}{DELETED}{now_ms}"), vec!["\n".into()]).await?,
            Some(since) if now_ms.saturating_sub(since) <= KEPT_MS => {}
            Some(_) => {
                listed.sort_by_key(|it| it.name.starts_with(DELETED));
                for object in listed {
                    self.store.delete(&format!("{folder}{}", object.name)).await?;
                }
            }
        }
        Ok(())
    }
}
