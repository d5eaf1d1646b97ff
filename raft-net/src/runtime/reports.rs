//! Reports: a few bytes about a node's own state, which it sends to the founders for status pages.
//!
//! A report is neither replicated nor acknowledged, and it expires unless its sender repeats it. So no decision may depend
//! on one. It travels as a submit frame for [`REPORTS`], an id that no group has.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use raft_core::{GroupId, NodeId};
use tokio::time::Instant;

use crate::frame::{Frame, FrameBody};

/// Only the root group has incarnation 0.
pub(super) const REPORTS: GroupId = GroupId::new(u32::MAX, 0);
const EXPIRES_AFTER: Duration = Duration::from_secs(5);
const MAX_BYTES: usize = 64 << 10;

/// The latest report of each peer, and when it arrived.
#[derive(Debug, Default)]
pub(crate) struct Reports(Mutex<BTreeMap<NodeId, (Instant, Bytes)>>);

impl Reports {
    /// Keeps a frame that is a report, and returns any other.
    pub(crate) fn filter(&self, frame: Frame) -> Option<Frame> {
        match &frame.content {
            FrameBody::Submit { command, .. } if frame.group == REPORTS => {
                if command.len() <= MAX_BYTES {
                    // The copy releases the connection's read buffer.
                    self.current().insert(frame.from, (Instant::now(), Bytes::copy_from_slice(command)));
                }
                None
            }
            _ => Some(frame),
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
    use crate::request::{Origin, RequestId};

    fn submit(group: GroupId, bytes: usize) -> Frame {
        let from = NodeId::new(1);
        let request = RequestId { origin: Origin { node: from, boot: 0 }, sequence: 0, answered_below: 0 };
        let content = FrameBody::Submit { request, command: vec![0; bytes].into() };
        Frame { group, from, to: NodeId::new(2), content }
    }

    #[tokio::test(start_paused = true)]
    async fn only_small_reports_are_kept_and_they_expire() {
        let reports = Reports::default();
        assert!(reports.filter(submit(GroupId::ROOT, 1)).is_some());
        assert!(reports.filter(submit(REPORTS, MAX_BYTES + 1)).is_none());
        assert_eq!(reports.current().len(), 0);
        assert!(reports.filter(submit(REPORTS, MAX_BYTES)).is_none());
        assert_eq!(reports.current().len(), 1);
        tokio::time::advance(EXPIRES_AFTER).await;
        assert_eq!(reports.current().len(), 0);
    }
}
