//! A node reads a group that it does not host. Answers that are too large for a frame end at once.

use std::sync::LazyLock;

use raft_net::{Cut, Refusal, Remote, RequestError, UnknownReason};

use super::*;

const LIMIT: usize = 15 << 20;

static QUERYING: LazyLock<Gate> = LazyLock::new(Gate::default);
static APPLYING: LazyLock<Gate> = LazyLock::new(Gate::default);

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Account(pub(super) u64);

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) enum Request {
    Deposit(u64),
    Balance,
    /// Deposits 1 if it is submitted. The answer has this many bytes of text.
    Statement(usize),
    /// The same, once [`APPLYING`] is open.
    SlowStatement(usize),
    /// The balance, once [`QUERYING`] is open.
    SlowBalance,
    Search(String),
    Panic,
}

impl StateMachine for Account {
    type Command = Request;
    type Answer = (u64, String);

    fn apply(&mut self, _: LogId, request: Request) -> (u64, String) {
        if matches!(request, Request::SlowStatement(_)) {
            APPLYING.pass();
        }

        match request {
            Request::Deposit(cents) => self.0 += cents,
            Request::Statement(bytes) | Request::SlowStatement(bytes) => {
                self.0 += 1;
                return (self.0, "x".repeat(bytes));
            }
            _ => {}
        }
        (self.0, String::new())
    }

    fn query(&self, request: Request) -> Option<(u64, String)> {
        match request {
            Request::Deposit(_) | Request::SlowStatement(_) => return None,
            Request::Statement(bytes) => return Some((self.0, "x".repeat(bytes))),
            Request::SlowBalance => QUERYING.pass(),
            Request::Panic => panic!("no such account"),
            Request::Balance | Request::Search(_) => {}
        }
        Some((self.0, String::new()))
    }
}

/// A [`Db`] that answers the query 0 with its sum, and fails at the query 1.
struct Queried(Db);

impl DiskMachine for Queried {
    type Command = u64;
    type Answer = u64;

    fn checkpoint(&mut self) -> io::Result<Option<Checkpoint>> {
        self.0.checkpoint()
    }

    fn apply(&mut self, batch: Batch<'_, '_, Self>) -> io::Result<()> {
        let mut sum = Sum(self.0.sum());
        let checkpoint = batch.apply(|at, number| Ok(sum.apply(at, number)))?;
        self.0.restore(checkpoint, &mut &sum.0.to_le_bytes()[..])
    }

    fn query(&self, number: u64) -> io::Result<Option<u64>> {
        match number {
            0 => Ok(Some(self.0.sum())),
            1 => Err(io::Error::other("the database is locked")),
            _ => Ok(None),
        }
    }

    fn snapshot(&self) -> io::Result<WriteState> {
        self.0.snapshot()
    }

    fn restore(&mut self, checkpoint: Checkpoint, state: &mut dyn Read) -> io::Result<()> {
        self.0.restore(checkpoint, state)
    }
}

fn remote(node: &NodeHandle) -> Remote<Request, (u64, String)> {
    node.remote::<Account>(SHARD).with_timeout(DEADLINE)
}

async fn balance(node: &NodeHandle) -> u64 {
    remote(node).query(Request::Balance).await.unwrap().0
}

/// An account with a voter on each of these nodes, of which the first leads.
async fn host(nodes: &[&NodeHandle]) -> Vec<Group<Account>> {
    let mut accounts = Vec::new();
    for node in nodes {
        accounts
            .push(node.host_group(SHARD, &voters(nodes), Account(0)).await.unwrap().with_timeout(DEADLINE));
    }

    nodes[0].set_priority(SHARD, 2).await;
    accounts[0].leadership().await.unwrap();
    accounts
}

#[tokio::test]
async fn a_query_sees_each_deposit_and_adds_no_entry() {
    let cluster = Cluster::new(3);
    let roots = three_sums(&cluster).await;
    let [leader, follower, outsider] = [0, 1, 2].map(|at| roots[at].node());
    let accounts = host(&[leader, follower]).await;

    for (sum, caller) in (1..).zip([leader, follower, outsider]) {
        accounts[1].submit(Request::Deposit(1)).await.unwrap();
        let queries: Vec<_> = (0..50).map(|_| tokio::spawn(remote(caller).query(Request::Balance))).collect();
        for query in queries {
            assert_eq!(query.await.unwrap().unwrap().0, sum);
        }
    }

    let log = accounts[0].log(1_000).await.unwrap();
    assert!(log.len() < 20, "3 deposits and 150 queries have left {} entries", log.len());
    stop(roots.iter().map(Group::node)).await;
}

#[tokio::test]
async fn a_machine_on_disk_answers_queries_and_survives_their_errors() {
    let cluster = Cluster::new(3);
    let roots = three_sums(&cluster).await;
    roots[0].node().open_group_from_disk(SHARD, Queried(Db::with_sum(5))).await.unwrap();
    let remote = roots[1].node().remote_on_disk::<Queried>(SHARD).with_timeout(DEADLINE);

    assert_eq!(remote.query(0).await, Ok(5));
    assert_eq!(remote.query(1).await, Err(Refusal::QueryFailed("the database is locked".into()).into()));
    assert_eq!(remote.query(2).await, Err(Refusal::NotAQuery.into()));

    remote.submit(2).await.unwrap();
    assert_eq!(remote.query(0).await, Ok(7));
    stop(roots.iter().map(Group::node)).await;
}

#[tokio::test]
async fn a_leader_that_is_cut_off_gives_no_stale_answer() {
    let cluster = Cluster::new(3);
    let roots = three_sums(&cluster).await;
    let nodes = [0, 1, 2].map(|at| roots[at].node());
    let accounts = host(&nodes).await;
    assert_eq!(balance(nodes[0]).await, 0);

    for other in [2, 3] {
        nodes[0].cut(id(other), Some(Cut::Both)).await;
    }
    accounts[1].submit(Request::Deposit(7)).await.unwrap();

    let stale = remote(nodes[0]).with_timeout(BRIEFLY).query(Request::Balance).await;
    assert!(stale.as_ref().is_err_and(RequestError::is_refused), "{stale:?}");

    let waiting = tokio::spawn(remote(nodes[0]).query(Request::Balance));
    for other in [2, 3] {
        nodes[0].cut(id(other), None).await;
    }
    assert_eq!(waiting.await.unwrap().unwrap().0, 7);
    stop(nodes).await;
}

#[tokio::test]
async fn pending_queries_follow_a_group_that_moves() {
    let cluster = Cluster::new(3);
    let roots = three_sums(&cluster).await;
    let [old, new, outsider] = [0, 1, 2].map(|at| roots[at].node());
    old.open_group_from(SHARD, Account(9)).await.unwrap();
    let moved = new.host_group(SHARD, &Configuration::none(), Account(0)).await.unwrap();
    new.add_voter(SHARD, id(2), None, DEADLINE).await.unwrap();
    moved.read_barrier().await.unwrap();

    // The old host never answers: its worker is stuck in one of the queries until its replica is gone.
    QUERYING.set_closed(true);
    let queries = [old, outsider].map(|caller| tokio::spawn(remote(caller).query(Request::SlowBalance)));
    until("runs a query", old, |_| QUERYING.arrivals() > 0).await;

    new.remove_voter(SHARD, id(1), DEADLINE).await.unwrap();
    let removing = old.clone();
    let removal = tokio::spawn(async move { removing.remove_group(SHARD).await });
    until("removes its replica", old, |node| node.status(SHARD).is_none()).await;
    QUERYING.set_closed(false);

    for query in queries {
        assert_eq!(query.await.unwrap().unwrap().0, 9);
    }
    removal.await.unwrap();
    stop([old, new, outsider]).await;
}

/// An [`Account`] of a later program, whose requests have a further variant.
#[derive(Clone, Serialize, Deserialize)]
struct Later;

#[derive(Serialize, Deserialize)]
enum LaterRequest {
    Deposit(u64),
    Balance,
    Statement(usize),
    SlowStatement(usize),
    SlowBalance,
    Search(String),
    Panic,
    Interest,
}

impl StateMachine for Later {
    type Command = LaterRequest;
    type Answer = (u64, String);

    fn apply(&mut self, _: LogId, _: LaterRequest) -> (u64, String) {
        (0, String::new())
    }
}

#[tokio::test]
async fn a_query_that_cannot_be_answered_is_refused_and_harms_nothing() {
    let cluster = Cluster::new(3);
    let roots = three_sums(&cluster).await;
    let (leader, outsider) = (roots[0].node(), roots[1].node());
    leader.open_group_from(SHARD, Account(3)).await.unwrap();

    for caller in [leader, outsider] {
        let panicked = Refusal::QueryFailed("the state machine panicked: no such account".into());
        assert_eq!(remote(caller).query(Request::Panic).await, Err(panicked.into()));
        assert_eq!(remote(caller).query(Request::Deposit(1)).await, Err(Refusal::NotAQuery.into()));

        let unknown = caller.remote::<Later>(SHARD).query(LaterRequest::Interest).await;
        assert_eq!(unknown, Err(Refusal::UnknownCommand.into()));
        let misread = caller.remote::<Sum>(SHARD).query(1).await;
        assert!(matches!(misread, Err(RequestError::Refused(Refusal::OtherTypes(_)))), "{misread:?}");

        let long_query = remote(caller).query(Request::Search("x".repeat(LIMIT))).await;
        assert!(matches!(long_query, Err(RequestError::Refused(Refusal::TooLarge { limit: LIMIT, .. }))));
        let long_answer = remote(caller).query(Request::Statement(LIMIT)).await;
        assert_eq!(long_answer.err(), Some(Refusal::AnswerTooLarge { size: LIMIT + 5, limit: LIMIT }.into()));
    }

    assert_eq!(remote(outsider).submit(Request::Deposit(1)).await.unwrap().0, 4);
    assert_eq!(outsider.remote::<Sum>(ROOT).query(0).await, Err(Refusal::NotAQuery.into()));
    stop(roots.iter().map(Group::node)).await;
}

#[tokio::test]
async fn a_leader_that_does_not_announce_queries_gets_none() {
    let cluster = Cluster::new(3);
    let nodes = cluster.start_all().await;

    for node in &nodes {
        let refused = node.remote::<Sum>(ROOT).with_timeout(DEADLINE).query(0).await;
        assert_eq!(refused, Err(Refusal::NoQueries(ROOT).into()));
    }
    stop(&nodes).await;
}

#[tokio::test]
async fn a_command_with_too_large_an_answer_says_that_it_was_applied() {
    let cluster = Cluster::new(3);
    let roots = three_sums(&cluster).await;
    let [leader, follower, outsider] = [0, 1, 2].map(|at| roots[at].node());
    host(&[leader, follower]).await;

    let error = remote(outsider).submit(Request::Statement(LIMIT)).await.err().unwrap();
    assert_eq!(error, UnknownReason::AnswerTooLarge { size: LIMIT + 5, limit: LIMIT }.into());
    assert!(error.to_string().starts_with("the command was applied, but its answer has 15728645 bytes"));
    assert_eq!(balance(outsider).await, 1);

    // A member has the answer itself.
    for member in [leader, follower] {
        assert_eq!(remote(member).submit(Request::Statement(LIMIT)).await.unwrap().1.len(), LIMIT);
    }
    stop([leader, follower, outsider]).await;
}

#[tokio::test]
async fn a_resent_command_learns_that_its_answer_is_too_large() {
    let cluster = Cluster::new(3);
    let roots = three_sums(&cluster).await;
    let (leader, outsider) = (roots[0].node(), roots[1].node());
    let account = leader.open_group_from(SHARD, Account(0)).await.unwrap().with_timeout(DEADLINE);

    APPLYING.set_closed(true);
    let answer = tokio::spawn(remote(outsider).submit(Request::SlowStatement(LIMIT)));
    until("applies", leader, |_| APPLYING.arrivals() > 0).await;
    leader.cut(id(2), Some(Cut::Outgoing)).await;
    leader.peer(id(2)).await;

    APPLYING.set_closed(false);
    account.read_barrier().await.unwrap();
    leader.cut(id(2), None).await;

    let too_large = UnknownReason::AnswerTooLarge { size: LIMIT + 5, limit: LIMIT };
    assert_eq!(answer.await.unwrap().err(), Some(too_large.into()));
    assert_eq!(balance(outsider).await, 1);
    stop(roots.iter().map(Group::node)).await;
}

#[tokio::test]
async fn all_answers_arrive_although_they_exceed_the_send_queue() {
    let cluster = Cluster::new(3);
    let roots = three_sums(&cluster).await;
    let (leader, caller) = (roots[0].node(), roots[1].node());
    let _accounts = host(&[leader]).await;
    let mut balance = 0;

    for (count, bytes) in [(8, 10 << 20), (100, 1 << 20)] {
        let answers = remote(caller).submit_in_order(vec![Request::Statement(bytes); count]).await;
        assert_eq!(answers.len(), count);

        for answer in answers {
            balance += 1;
            assert_eq!(answer.map(|(balance, text)| (balance, text.len())), Ok((balance, bytes)));
        }
    }

    assert_eq!(leader.counts().dropped_frames, 0, "the answers have overfilled the queue");
    stop(roots.iter().map(Group::node)).await;
}
