//! The clusters that have a folder in a bucket.

use std::sync::Arc;

use crate::folder::ClusterFolder;
use crate::store::{Store, StoreError};

/// The folders of the clusters in a store, sorted by id. A folder may contain no backup yet.
///
/// # Errors
/// That of the store.
pub async fn clusters(store: &Arc<dyn Store>) -> Result<Vec<ClusterFolder>, StoreError> {
    let listed = store.list("").await?;
    let names = listed.iter().filter_map(|folder| folder.name.strip_suffix('/'));
    let mut ids: Vec<&str> = names.filter(|name| uuid::Uuid::try_parse(name).is_ok()).collect();
    ids.sort_unstable();
    Ok(ids.into_iter().map(|id| ClusterFolder::new(store.clone(), id.to_owned())).collect())
}
