//! Lists of commands through the typed handles of real nodes.

use std::task::{Context, Waker};

use raft_net::{Refusal, RequestError, UnknownReason};

use super::upgrades::Signed;
use super::*;

const EARLIER_FAILED: RequestError = RequestError::Refused(Refusal::EarlierCommandFailed);

/// The answers of a [`Sum`] that starts at `first`, to the commands 1 to `count`.
fn sums(first: u64, count: u64) -> Vec<Result<u64, RequestError>> {
    (1..=count).map(|number| Ok(first + number * (number + 1) / 2)).collect()
}

/// Keeps the lengths of its commands, and answers with the index of the entry.
#[derive(Clone, Default, Serialize, Deserialize)]
struct Lengths(Vec<usize>);

#[derive(Serialize, Deserialize)]
enum Text {
    Plain(String),
    #[serde(skip)]
    NotEncodable,
}

impl StateMachine for Lengths {
    type Command = Text;
    type Answer = u64;

    fn apply(&mut self, at: LogId, command: Text) -> u64 {
        if let Text::Plain(text) = command {
            self.0.push(text.len());
        }
        at.index.as_u64()
    }
}

fn text(length: usize) -> Text {
    Text::Plain("x".repeat(length))
}

#[tokio::test]
async fn a_long_list_is_applied_in_order_from_every_member_and_from_a_remote_caller() {
    let cluster = Cluster::new(3);
    let roots = three_sums(&cluster).await;
    for (nth, group) in (0..).zip(&roots) {
        assert_eq!(group.submit_in_order(1..=1_000).await, sums(nth * 500_500, 1_000));
        assert_eq!(group.submit_in_order([]).await, []);
    }

    let shard = roots[0].node().open_group_from(SHARD, Sum(0)).await.unwrap();
    for (nth, root) in (0..).zip(&roots[..2]) {
        let remote = root.node().remote::<Sum>(SHARD).with_timeout(DEADLINE);
        assert_eq!(remote.submit_in_order(1..=1_000).await, sums(nth * 500_500, 1_000));
    }

    shard.node().remove_group(SHARD).await;
    let closed = Err(Refusal::NoSuchGroup(SHARD).into());
    assert_eq!(shard.submit_in_order([1, 2]).await, [closed, Err(EARLIER_FAILED)]);
    stop(roots.iter().map(Group::node)).await;
}

#[tokio::test]
async fn a_thousand_commands_in_order_need_fewer_syncs_than_a_hundred_single_ones() {
    let cluster = Cluster::new(3);
    let (_, groups) = three_dbs(&cluster, 16 << 20).await;
    let syncs = || groups.iter().map(|group| group.node().counts().sync_times.count()).sum::<u64>();

    let before = syncs();
    assert_eq!(groups[0].submit_in_order(1..=1_000).await, sums(0, 1_000));
    let of_list = syncs() - before;

    let before = syncs();
    for _ in 0..100 {
        groups[0].submit(0).await.unwrap();
    }
    let of_singles = syncs() - before;
    assert!(2 * of_list < of_singles, "{of_list} syncs for the list, {of_singles} for single commands");
    stop(groups.iter().map(DiskGroup::node)).await;
}

#[tokio::test]
async fn a_list_at_a_follower_outlives_its_leader() {
    let cluster = Cluster::new(3);
    let (dbs, groups) = three_dbs(&cluster, 4_096).await;
    groups[1].submit(0).await.unwrap();

    dbs[1].applying.set_closed(true);
    let list = tokio::spawn(groups[1].submit_in_order(1..=1_000));
    until("applies a part of the list", groups[0].node(), |_| dbs[0].sum() > 0).await;
    groups[0].node().stop().await;
    dbs[1].applying.set_closed(false);

    assert_eq!(list.await.unwrap(), sums(0, 1_000));
    assert_eq!(groups[2].read(Db::sum).await, Ok(500_500));
    stop(groups.iter().map(DiskGroup::node)).await;
}

#[tokio::test]
async fn a_list_ends_at_a_command_that_is_too_large_or_cannot_be_encoded() {
    let cluster = Cluster::new(1);
    let group = in_memory(&cluster, 1, Lengths::default()).await;

    let outcomes = group.submit_in_order([1, 700_000, 700_001, 16 << 20, 2].map(text)).await;
    let first = outcomes[0].clone().unwrap();
    assert_eq!(outcomes[1..3], [Ok(first + 1), Ok(first + 2)], "each command has its own entry");
    assert!(matches!(outcomes[3], Err(RequestError::Refused(Refusal::TooLarge { .. }))), "{outcomes:?}");
    assert_eq!(outcomes[4..], [Err(EARLIER_FAILED)]);

    let outcomes = group.submit_in_order([text(3), Text::NotEncodable, text(4)]).await;
    assert_eq!(outcomes[0], Ok(first + 3));
    assert!(matches!(outcomes[1], Err(RequestError::Refused(Refusal::NotEncodable(_)))), "{outcomes:?}");
    assert_eq!(outcomes[2..], [Err(EARLIER_FAILED)]);

    assert_eq!(group.read(|lengths| lengths.0.clone()).await.unwrap(), [1, 700_000, 700_001, 3]);
    group.node().stop().await;
}

#[tokio::test]
async fn during_an_upgrade_a_list_is_downgraded_up_to_its_first_new_command() {
    let cluster = Cluster::new(1);
    let (node, group) = builder(&cluster, 1).write_version(0).start(Signed::<true>(0)).await.unwrap();

    let outcomes = group.with_timeout(DEADLINE).submit_in_order([1, 2, -1, 4]).await;

    assert_eq!(outcomes, [Ok(1), Ok(3), Err(Refusal::UnknownCommand.into()), Err(EARLIER_FAILED)]);
    assert_eq!(group.read(|sum| sum.0).await, Ok(3));
    node.stop().await;
}

#[tokio::test]
async fn a_part_that_times_out_is_unknown_and_later_parts_are_refused() {
    let cluster = Cluster::new(1);
    let db = Db::default();
    let group = on_disk(&cluster, 1, &db).await;
    group.submit(0).await.unwrap();

    db.applying.set_closed(true);
    let outcomes = group.with_timeout(BRIEFLY).submit_in_order([1; 300]).await;
    db.applying.set_closed(false);

    let is_unknown = |outcome: &_| matches!(outcome, Err(RequestError::Unknown(UnknownReason::TimedOut(_))));
    assert!(outcomes[..256].iter().all(is_unknown), "{outcomes:?}");
    assert_eq!(outcomes[256..], vec![Err(EARLIER_FAILED); 44]);
    assert_eq!(group.submit(0).await, Ok(256));
    group.node().stop().await;
}

#[tokio::test]
async fn a_list_whose_future_is_not_polled_or_is_dropped_sends_no_further_part() {
    let cluster = Cluster::new(1);
    let db = Db::default();
    let group = on_disk(&cluster, 1, &db).await;
    group.submit(0).await.unwrap();

    db.applying.set_closed(true);
    let mut list = Box::pin(group.submit_in_order([1; 300]));
    assert!(list.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending());
    db.applying.set_closed(false);
    until("applies the first part", group.node(), |_| db.sum() == 256).await;
    assert_eq!(group.submit(0).await, Ok(256));

    drop(list);
    assert_eq!(group.submit(0).await, Ok(256));
    group.node().stop().await;
}
