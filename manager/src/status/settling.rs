//! Lets a status request wait for the elections that are in progress.
//!
//! A partition has no leader for a moment when its preferred broker takes it back, and a new leader lists its followers as
//! behind until they have answered. Neither is a problem, but the manager cannot tell these states from the start of an outage.
//! The request therefore waits for the result, and reports what the manager sees then.

use std::time::Duration;

use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use super::view::{ClusterView, ViewSource};
use super::{ReplicaHealth, there};

/// An election that takes longer is reported as a problem.
const LONGEST_WAIT: Duration = Duration::from_secs(2);
/// Each check reads all partitions, so changes that follow each other closely share one check.
const GATHER: Duration = Duration::from_millis(20);

/// Returns when no partition is settling, or after [`LONGEST_WAIT`]. `changes` signals each change of the view.
pub(crate) async fn wait(view: &ViewSource, mut changes: watch::Receiver<u64>) {
    let settled = async {
        changes.mark_unchanged();
        while is_settling(&view()) && changes.changed().await.is_ok() {
            sleep(GATHER).await;
        }
    };

    let _ = timeout(LONGEST_WAIT, settled).await;
}

/// Whether a partition lacks its leader or a replica, although all its brokers are connected.
fn is_settling(view: &ClusterView) -> bool {
    let there = there(view);
    let partitions = view.metadata.topics().flat_map(|topic| topic.partitions.iter());

    partitions.map(|partition| ReplicaHealth::of(view, &there, partition)).any(|health| {
        let is_connected = health.live == health.voters.as_slice().len();
        is_connected && !health.is_whole()
    })
}

#[cfg(test)]
mod tests {
    use std::sync::{Arc, Mutex};

    use raft_core::{GroupId, NodeId};
    use tokio::time::Instant;

    use super::*;
    use crate::status::Status;
    use crate::status::tests::cluster_view;

    const GROUP: GroupId = GroupId::new(1, 1);

    /// The status after the wait, and the wait on a paused clock. Each change of the node shows the next view.
    async fn status_of(views: Vec<ClusterView>) -> (Status, Duration) {
        let mut views = views.into_iter();
        let current = Arc::new(Mutex::new(views.next().unwrap()));
        let shown = current.clone();
        let source: ViewSource = Arc::new(move || shown.lock().unwrap().clone());
        let (changes, changed) = watch::channel(0);

        let node = async {
            for view in views {
                sleep(Duration::from_millis(100)).await;
                *current.lock().unwrap() = view;
                changes.send_modify(|count| *count += 1);
            }
            std::future::pending::<()>().await;
        };
        let begin = Instant::now();
        tokio::select! {
            () = wait(&source, changed) => {}
            () = node => {}
        }

        (Status::of(&source()), begin.elapsed())
    }

    fn without_leader() -> ClusterView {
        let mut view = cluster_view();
        view.leaders.remove(&GROUP);
        view
    }

    #[tokio::test(start_paused = true)]
    async fn a_change_of_the_leader_is_no_problem() {
        let mut unconfirmed = cluster_view();
        unconfirmed.behind.insert(GROUP, vec![NodeId::new(2), NodeId::new(3)]);

        let (status, _) = status_of(vec![without_leader(), unconfirmed, cluster_view()]).await;

        assert_eq!(status.problems, [""; 0]);
    }

    #[tokio::test(start_paused = true)]
    async fn an_election_without_a_result_is_a_problem() {
        let (status, waited) = status_of(vec![without_leader()]).await;

        assert!(status.problems[0].contains("no leader"), "{:?}", status.problems);
        assert_eq!(waited, LONGEST_WAIT);
    }

    #[tokio::test(start_paused = true)]
    async fn a_broker_that_is_down_is_reported_at_once() {
        let mut view = without_leader();
        view.live.remove(&NodeId::new(3));

        let (status, waited) = status_of(vec![view]).await;

        assert!(!status.is_healthy());
        assert_eq!(waited, Duration::ZERO);
    }
}
