//! What a delivery waits for in a group without an order: the commit of a long lock, and a majority's confirmation.

use super::*;
use crate::share::tests::chosen_limits::limited;

const MINUTE: Duration = Duration::from_secs(60);
const FROM_THE_START: ShareStart = ShareStart { reset: 1, at: StartAt::Earliest };

struct Leading {
    runtime: Arc<ShareRuntime>,
    partition: Box<dyn SharePartition>,
    log: mpsc::UnboundedReceiver<Proposal>,
    _view: watch::Sender<PartitionView>,
}

async fn leading(host: Host, lock_duration: Duration) -> Leading {
    let (view, watch) = watch::channel(Bench::new(&[3], POLICY).view);
    let (sender, mut log) = mpsc::unbounded_channel();
    let runtime = run_on(OneBatch(watch), Host { log: Some(sender), ..host });

    let policy = SharePolicy { lock_duration, ..POLICY };
    let partition = runtime.open(7, FROM_THE_START, policy, AutoOffsetReset::Earliest);
    assert_eq!(tokio::join!(partition.begin(), answer(&mut log, true)).0, Ok(()));
    Leading { runtime, partition, log, _view: view }
}

#[tokio::test(start_paused = true)]
async fn only_a_lease_of_more_than_a_minute_waits_for_the_commit_of_its_lock() {
    let longer = MINUTE + Duration::from_millis(1);
    let cases = [
        (ANN, MINUTE, None, false),
        (ANN, longer, None, true),
        (ANN, LOCK, Some(longer), true),
        (ANN, longer, Some(MINUTE), false),
        (LockOwner::session(1), longer, None, false),
    ];

    for (owner, of_group, lock, waits) in cases {
        let Leading { partition, mut log, _view, .. } = leading(Host::default(), of_group).await;
        let mut acquiring = partition.acquire(owner, AcquireLimit { lock, ..strictly(2) });
        let early = timeout(Duration::from_millis(500), &mut acquiring).await;
        assert_eq!((early.is_err(), log.is_empty()), (waits, !waits));

        let acquired = match early {
            Ok(acquired) => acquired,
            Err(_) => tokio::join!(acquiring, answer(&mut log, true)).0,
        };
        assert_eq!(listed(&acquired.expect("two records")), [(0, 1, 1)]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_job_that_is_deleted_while_its_lock_is_committed_is_not_delivered() {
    let Leading { runtime, partition, mut log, _view } = leading(Host::default(), 10 * MINUTE).await;
    let deleting = async {
        let (_, commit) = log.recv().await.expect("the locks");
        let remarks = Remarks { names_record: true, ..Remarks::default() };
        let delete = Acknowledgements { remarks, ..accepting(1..2) };
        let of = Subscription { group: 7, reset: 1 };
        runtime.with(|leader, now| leader.acknowledge(now, of, &delete)).expect("a delete needs no lock");
        commit.send(true).expect("the runtime waits");
    };

    let (acquired, ()) = tokio::join!(partition.acquire(BOB, strictly(3)), deleting);
    assert_eq!(listed(&acquired.expect("two records")), [(0, 0, 1), (2, 2, 1)]);
}

#[tokio::test(start_paused = true)]
async fn a_leader_asks_the_majority_only_after_a_pause_and_delivers_nothing_if_it_was_replaced() {
    let (leads, watch) = watch::channel(true);
    let checks = Arc::new(AtomicUsize::new(0));
    let host = Host { leads: watch, leadership_checks: checks.clone(), ..Host::default() };
    let Leading { partition, _view, log: _log, .. } = leading(host, LOCK).await;
    let acquire = async || partition.acquire(LockOwner::session(1), strictly(1)).await.map(|it| listed(&it));

    assert_eq!((acquire().await, checks.load(Ordering::Relaxed)), (Ok(vec![(0, 0, 1)]), 0));

    tokio::time::advance(Duration::from_millis(300)).await;
    assert_eq!((acquire().await, checks.load(Ordering::Relaxed)), (Ok(vec![(1, 1, 1)]), 1));

    leads.send_replace(false);
    tokio::time::advance(Duration::from_millis(300)).await;
    assert_eq!(acquire().await, Err(PartitionError::NotReady.into()));
}

#[tokio::test(start_paused = true)]
async fn the_end_of_a_handover_resumes_no_deliveries_at_a_stopping_broker() {
    let Leading { runtime, partition, _view, .. } = leading(Host::default(), LOCK).await;
    let handover = runtime.begin_handover();
    runtime.stop_deliveries();
    drop(handover);

    assert_eq!(partition.acquire(ANN, strictly(1)).await, Ok(Acquired::default()));
}

#[tokio::test(start_paused = true)]
async fn with_a_limit_on_running_jobs_each_lock_is_committed_first_and_its_end_wakes_a_request() {
    let Leading { runtime, partition, mut log, _view } = leading(Host::default(), LOCK).await;
    runtime.configure(7, limited("unlimited", Some(1), POLICY));

    let mut acquiring = partition.acquire(ANN, strictly(3));
    assert!(timeout(Duration::from_millis(500), &mut acquiring).await.is_err());
    let (acquired, _) = tokio::join!(acquiring, answer(&mut log, true));
    assert_eq!(listed(&acquired.expect("a record")), [(0, 0, 1)]);

    let mut waiting = partition.ready();
    assert!(timeout(Duration::from_secs(5), &mut waiting).await.is_err());
    let accept = accepting(0..1);
    assert_eq!(tokio::join!(partition.acknowledge(&accept), answer(&mut log, true), waiting).0, Ok(()));
}

#[tokio::test(start_paused = true)]
async fn a_waiting_request_wakes_when_the_rate_allows_the_next_job() {
    let Leading { runtime, partition, _view, log: _log } = leading(Host::default(), 10 * MINUTE).await;
    runtime.configure(7, limited("1/m", None, SharePolicy { lock_duration: 10 * MINUTE, ..POLICY }));
    let begun = Instant::now();

    for offset in 0..3_i64 {
        partition.ready().await;
        let acquired = partition.acquire(LockOwner::session(1), strictly(3)).await.expect("a record");
        assert_eq!(listed(&acquired), [(offset, offset, 1)]);
        assert_eq!(begun.elapsed().as_secs(), 60 * offset.unsigned_abs());
    }
}
