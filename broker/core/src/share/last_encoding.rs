//! Remembers the last encoding of a group's state for backups and links. The ledger does not know that format.

use std::any::Any;
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;

/// How long an encoding is remembered.
const REMEMBERED_FOR: Duration = Duration::from_secs(600);

type Encoding = Arc<dyn Any + Send + Sync>;

/// The clones of a group's ledger share this cache, which is no part of the replicated state.
#[derive(Clone, Debug, Default)]
pub(super) struct LastEncoding(Arc<Mutex<Option<Encoding>>>);

impl LastEncoding {
    pub(super) fn get<T: Any + Send + Sync>(&self) -> Option<Arc<T>> {
        self.0.lock().clone()?.downcast().ok()
    }

    pub(super) fn remember(&self, encoding: impl Any + Send + Sync) {
        let encoding: Encoding = Arc::new(encoding);
        let remembered = Arc::downgrade(&encoding);
        let cache = Arc::downgrade(&self.0);
        *self.0.lock() = Some(encoding);

        tokio::spawn(async move {
            tokio::time::sleep(REMEMBERED_FOR).await;
            if let Some(cache) = cache.upgrade() {
                cache.lock().take_if(|last| Weak::ptr_eq(&Arc::downgrade(last), &remembered));
            }
        });
    }
}

impl PartialEq for LastEncoding {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Eq for LastEncoding {}
