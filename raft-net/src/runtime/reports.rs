//! Reports: a few bytes about a node's own state, which it sends to the founders for status pages.
//!
//! A report is neither replicated nor acknowledged, and it expires unless its sender repeats it. So safety must not
//! depend on one. It travels as a [control message](crate::control).

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use raft_core::NodeId;
use tokio::time::Instant;

const EXPIRES_AFTER: Duration = Duration::from_secs(5);
const MAX_BYTES: usize = 64 << 10;

/// The latest report of each peer, and when it arrived.
#[derive(Debug, Default)]
pub(crate) struct Reports(Mutex<BTreeMap<NodeId, (Instant, Bytes)>>);

impl Reports {
    /// Replaces the report of a node, unless the new one is too large.
    pub(crate) fn keep(&self, from: NodeId, report: &[u8]) {
        if report.len() <= MAX_BYTES {
            // The copy releases the connection's read buffer.
            self.current().insert(from, (Instant::now(), Bytes::copy_from_slice(report)));
        }
    }

    pub(super) fn current(&self) -> MutexGuard<'_, BTreeMap<NodeId, (Instant, Bytes)>> {
        let mut reports = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        reports.retain(|_, (arrived, _)| arrived.elapsed() < EXPIRES_AFTER);
        reports
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_small_reports_are_kept_and_they_expire() {
        let reports = Reports::default();
        reports.keep(NodeId::new(1), &vec![0; MAX_BYTES + 1]);
        assert_eq!(reports.current().len(), 0);
        reports.keep(NodeId::new(1), &vec![0; MAX_BYTES]);
        assert_eq!(reports.current().len(), 1);
        tokio::time::advance(EXPIRES_AFTER).await;
        assert_eq!(reports.current().len(), 0);
    }
}
