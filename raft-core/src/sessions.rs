//! Request ids for clients outside the cluster (thesis §6.3).

use alloc::collections::BTreeMap;
use core::fmt;

const DEFAULT_SESSIONS: u32 = 4_096;
const DEFAULT_ANSWERS: u32 = 8;

/// Applies each request of a client once, also if the client repeats the request at another node. Keep this table in
/// your state.
///
/// A client first opens a session with a command, and then numbers its requests.
///
/// ```
/// use raft_core::{ClientRequest, RequestTooOld, SessionId, Sessions};
///
/// #[derive(Default)]
/// struct Account {
///     sessions: Sessions<u64>,
///     balance: u64,
/// }
///
/// enum Command {
///     Open { random: u64 },
///     Deposit(ClientRequest, u64),
/// }
///
/// #[derive(Debug, PartialEq)]
/// enum Answer {
///     Opened(SessionId),
///     Balance(Result<u64, RequestTooOld>),
/// }
///
/// impl Account {
///     /// Call this method from the `apply` of your state machine.
///     fn execute(&mut self, command: Command) -> Answer {
///         match command {
///             Command::Open { random } => Answer::Opened(self.sessions.open(random)),
///             Command::Deposit(request, amount) => Answer::Balance(self.sessions.apply(request, || {
///                 self.balance = self.balance.saturating_add(amount);
///                 self.balance
///             })),
///         }
///     }
/// }
///
/// # let mut account = Account::default();
/// # let mut submit = |command| account.execute(command);
/// let Answer::Opened(session) = submit(Command::Open { random: 4711 }) else { unreachable!() };
/// let request = ClientRequest { session, sequence: 1 };
/// assert_eq!(submit(Command::Deposit(request, 20)), Answer::Balance(Ok(20)));
/// assert_eq!(submit(Command::Deposit(request, 20)), Answer::Balance(Ok(20)));
/// ```
///
/// The table has a limit on its sessions, and on the answers of each. A new session evicts the session that was idle
/// for longest, and a new answer evicts the session's answer with the lowest sequence. The table needs no clock, so all
/// replicas evict alike. With the feature `serde`, the table can be serialized as a part of your snapshot.
///
/// # Upgrades
///
/// The stored answers are part of your state. If their type changes, convert them with [`map`](Self::map).
///
/// **Never clear the table when you convert an older snapshot**, for example in `raft-net`'s `upgrade_state`. The
/// replicas take their snapshots at different entries, and an empty table refuses the requests after the snapshot,
/// although they were acknowledged. After three deposits of 10, three replicas can end with the balances 10, 20 and 30.
///
/// # Shards
///
/// - Keep a table in each shard. A client opens a session in each shard that it uses. Two tables cannot be merged.
/// - When a shard splits, give a clone of the table to the new shard. A request that was applied before the split then
///   gets its first answer in either half.
/// - Check that a request belongs to this shard before you call [`apply`](Self::apply). Otherwise the table stores
///   "wrong shard" as the answer, and a later split copies that answer to a shard that should apply the request.
///
/// # A state on disk
///
/// A state in a database would have to write the whole table in each transaction. Store one row for each session
/// instead, and change that row in the transaction of the request. The example `sqlite` of `raft-net` does so.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Sessions<A> {
    max_sessions: u32,
    max_answers: u32,
    /// Counts the uses of all sessions. A session's number is the value at its opening.
    uses: u64,
    sessions: BTreeMap<u64, Session<A>>,
    /// The number of each session, by its last use.
    by_use: BTreeMap<u64, u64>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
struct Session<A> {
    random: u64,
    last_use: u64,
    /// The highest sequence whose answer was evicted.
    evicted: Option<u64>,
    answers: BTreeMap<u64, A>,
}

/// What [`Sessions::open`] gives to a client. The id is no secret, and does not authenticate the client.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct SessionId {
    number: u64,
    random: u64,
}

/// The id of a request. The client keeps the id over all retries.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct ClientRequest {
    /// The client's session.
    pub session: SessionId,
    /// Higher for each new request of the session.
    pub sequence: u64,
}

/// The table no longer knows whether a request was applied. It is not applied now, but an earlier attempt may have
/// been.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub enum RequestTooOld {
    /// The session was closed or evicted.
    SessionEnded,
    /// Later requests of the session have evicted the answer.
    AnswerEvicted,
}

impl fmt::Display for RequestTooOld {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::SessionEnded => {
                "the session has ended: open another one, and check whether the request was applied"
            }
            Self::AnswerEvicted => {
                "the answer to this request is no longer stored: check whether the request was applied"
            }
        })
    }
}

impl core::error::Error for RequestTooOld {}

impl<A> Default for Sessions<A> {
    /// A table for 4,096 sessions with 8 answers each.
    fn default() -> Self {
        Self::with_limits(DEFAULT_SESSIONS, DEFAULT_ANSWERS)
    }
}

impl<A> Sessions<A> {
    /// A table for so many sessions. A client may send a request only after those whose sequence is lower by `answers`
    /// or more have ended. Both limits are at least 1.
    ///
    /// The limits are part of the state, so a snapshot overrides these arguments. To change the limits of a running
    /// group, use [`set_limits`](Self::set_limits).
    pub fn with_limits(sessions: u32, answers: u32) -> Self {
        Self {
            max_sessions: sessions.max(1),
            max_answers: answers.max(1),
            uses: 0,
            sessions: BTreeMap::new(),
            by_use: BTreeMap::new(),
        }
    }

    /// Changes the limits of [`with_limits`](Self::with_limits). Lower limits evict the idlest sessions and the lowest
    /// answers at once. An evicted request gets [`RequestTooOld`], also after the limits have risen again, so it is
    /// never applied twice.
    ///
    /// **Call this method in your state machine's `apply`, for a command of its own**, and keep the limits of the
    /// initial state. Every replica then changes the limits at the same entry. If the conversion of an older snapshot
    /// changed the limits, each replica would change them at its own snapshot, and a replica could apply a request that
    /// the others refuse.
    pub fn set_limits(&mut self, sessions: u32, answers: u32) {
        self.max_sessions = sessions.max(1);
        self.max_answers = answers.max(1);

        self.keep_sessions(self.max_sessions);
        for session in self.sessions.values_mut() {
            session.keep_answers(self.max_answers);
        }
    }

    /// Converts the stored answers, and keeps the sessions, the limits and the order of eviction. Use this method to
    /// convert a snapshot between two versions, for example in `raft-net`'s `upgrade_state` and `downgrade_state`.
    ///
    /// `convert` must return the answer that the other version stores when it applies the same command. The example
    /// `upgrade` of `raft-net` is a whole program.
    ///
    /// ```
    /// use raft_core::{ClientRequest, Sessions};
    ///
    /// #[derive(Clone, Debug, PartialEq)]
    /// struct Receipt {
    ///     balance: u64,
    ///     fee: u64,
    /// }
    ///
    /// let mut old = Sessions::<u64>::default();
    /// let request = ClientRequest { session: old.open(4711), sequence: 1 };
    /// old.apply(request, || 20)?;
    ///
    /// let mut new = old.map(|balance| Receipt { balance, fee: 0 });
    /// assert_eq!(new.apply(request, || unreachable!())?, Receipt { balance: 20, fee: 0 });
    /// # Ok::<(), raft_core::RequestTooOld>(())
    /// ```
    #[must_use]
    pub fn map<B>(self, mut convert: impl FnMut(A) -> B) -> Sessions<B> {
        let Self { max_sessions, max_answers, uses, sessions, by_use } = self;
        let sessions = sessions.into_iter().map(|(number, session)| (number, session.map(&mut convert)));

        Sessions { max_sessions, max_answers, uses, sessions: sessions.collect(), by_use }
    }

    /// Opens a session. The client chooses `random`, which tells its session from one that gets the same number after a
    /// backup is restored. Repeating this command only leaves an unused session behind.
    ///
    /// Draw `random` afresh for each session, outside `apply`. After a restore, two clients with the same `random`
    /// could get each other's answers.
    pub fn open(&mut self, random: u64) -> SessionId {
        self.keep_sessions(self.max_sessions.saturating_sub(1));

        self.uses += 1;
        let number = self.uses;
        self.by_use.insert(number, number);
        self.sessions
            .insert(number, Session { random, last_use: number, evicted: None, answers: BTreeMap::new() });
        SessionId { number, random }
    }

    /// Calls `apply` for a new request, and stores its answer. Returns the stored answer for a repeated request.
    ///
    /// # Errors
    /// See [`RequestTooOld`]. `apply` is not called then.
    pub fn apply(&mut self, request: ClientRequest, apply: impl FnOnce() -> A) -> Result<A, RequestTooOld>
    where
        A: Clone,
    {
        let max_answers = self.max_answers;
        let session = self.touch(request.session).ok_or(RequestTooOld::SessionEnded)?;
        if Some(request.sequence) <= session.evicted {
            return Err(RequestTooOld::AnswerEvicted);
        }

        let answer = session.answers.entry(request.sequence).or_insert_with(apply).clone();
        session.keep_answers(max_answers);
        Ok(answer)
    }

    /// Ends a session, and frees its answers.
    pub fn close(&mut self, id: SessionId) {
        if let Some(last_use) = self.touch(id).map(|session| session.last_use) {
            self.by_use.remove(&last_use);
            self.sessions.remove(&id.number);
        }
    }

    /// The number of open sessions. If it stays at the limit, clients may lose their sessions.
    pub fn len(&self) -> usize {
        self.sessions.len()
    }

    /// Whether no session is open.
    pub fn is_empty(&self) -> bool {
        self.sessions.is_empty()
    }

    /// Evicts the idlest sessions until at most `count` are left.
    fn keep_sessions(&mut self, count: u32) {
        while self.sessions.len() > count as usize
            && let Some((_, idlest)) = self.by_use.pop_first()
        {
            self.sessions.remove(&idlest);
        }
    }

    /// Finds a session, and makes it the last one to be evicted.
    fn touch(&mut self, id: SessionId) -> Option<&mut Session<A>> {
        let session = self.sessions.get_mut(&id.number).filter(|session| session.random == id.random)?;

        self.uses += 1;
        self.by_use.remove(&core::mem::replace(&mut session.last_use, self.uses));
        self.by_use.insert(self.uses, id.number);
        Some(session)
    }
}

impl<A> Session<A> {
    /// Evicts the lowest answers until at most `count` are left.
    fn keep_answers(&mut self, count: u32) {
        while self.answers.len() > count as usize {
            self.evicted = self.answers.pop_first().map(|(sequence, _)| sequence);
        }
    }

    fn map<B>(self, mut convert: impl FnMut(A) -> B) -> Session<B> {
        let Self { random, last_use, evicted, answers } = self;
        let answers = answers.into_iter().map(|(sequence, answer)| (sequence, convert(answer))).collect();

        Session { random, last_use, evicted, answers }
    }
}

#[cfg(test)]
mod tests {
    use alloc::string::ToString;
    use alloc::vec;

    use proptest::prelude::*;

    use super::*;

    fn request(session: SessionId, sequence: u64) -> ClientRequest {
        ClientRequest { session, sequence }
    }

    #[test]
    fn the_idlest_session_and_the_lowest_answer_are_evicted() {
        let mut sessions = Sessions::with_limits(2, 2);
        let busy = sessions.open(1);
        let idle = sessions.open(2);
        for sequence in [1, 0, 2] {
            assert_eq!(sessions.apply(request(busy, sequence), || sequence), Ok(sequence));
        }
        sessions.open(3);

        assert_eq!(sessions.apply(request(idle, 0), || 9), Err(RequestTooOld::SessionEnded));
        assert_eq!(sessions.apply(request(busy, 0), || 9), Err(RequestTooOld::AnswerEvicted));
        assert_eq!(sessions.apply(request(busy, 1), || 9), Ok(1));
    }

    #[test]
    fn a_session_of_the_time_after_a_backup_is_not_taken_for_a_new_one() {
        let mut sessions = Sessions::default();
        let mut restored = sessions.clone();
        let lost = sessions.open(1);
        let new = restored.open(2);

        assert_eq!(restored.apply(request(new, 1), || "new"), Ok("new"));
        assert_eq!(restored.apply(request(lost, 1), || "lost"), Err(RequestTooOld::SessionEnded));
    }

    #[test]
    fn lower_limits_evict_at_once_and_higher_limits_bring_no_request_back() {
        let mut sessions = Sessions::with_limits(3, 4);
        let [busy, idle, idlest] = [1, 2, 3].map(|random| sessions.open(random));
        for (session, sequence) in [(idle, 1), (busy, 1), (busy, 2), (busy, 3)] {
            sessions.apply(request(session, sequence), || sequence).unwrap();
        }

        sessions.set_limits(0, 0);
        sessions.set_limits(2, 2);

        assert_eq!(sessions.apply(request(idle, 1), || 9), Err(RequestTooOld::SessionEnded));
        assert_eq!(sessions.apply(request(idlest, 1), || 9), Err(RequestTooOld::SessionEnded));
        assert_eq!(sessions.apply(request(busy, 2), || 9), Err(RequestTooOld::AnswerEvicted));

        sessions.open(4);
        assert_eq!(sessions.apply(request(busy, 4), || 4), Ok(4));
        assert_eq!(sessions.apply(request(busy, 3), || 9), Ok(3));
    }

    #[test]
    fn a_converted_table_equals_a_table_that_has_stored_the_new_answers() {
        fn used<A: Clone>(answer: fn(u64) -> A) -> Sessions<A> {
            let mut sessions = Sessions::with_limits(2, 3);
            let ids = [1, 2].map(|random| sessions.open(random));
            for sequence in 0..9 {
                sessions.apply(request(ids[sequence as usize % 2], sequence), || answer(sequence)).unwrap();
            }
            sessions
        }

        assert_eq!(used(|number| number).map(|number| number.to_string()), used(|number| number.to_string()));
    }

    /// Snapshots and logs of `raft-net` contain these bytes.
    #[cfg(feature = "serde")]
    #[test]
    fn the_stored_bytes_stay_as_they_are() {
        let mut sessions = Sessions::with_limits(5, 1);
        let session = sessions.open(7);
        for sequence in [10, 11] {
            sessions.apply(request(session, sequence), || 20 + sequence).unwrap();
        }

        let table = [5, 1, 3, 1, 1, 7, 3, 1, 10, 1, 11, 31, 1, 3, 1];
        assert_eq!(postcard::to_allocvec(&sessions).unwrap(), table);
        assert_eq!(postcard::from_bytes(&table), Ok(sessions));

        let others = (request(session, 9), RequestTooOld::SessionEnded, RequestTooOld::AnswerEvicted);
        assert_eq!(postcard::to_allocvec(&others).unwrap(), [1, 7, 9, 0, 1]);
    }

    proptest! {
        #[test]
        fn no_request_is_applied_twice_and_the_table_keeps_its_limits(
            actions in prop::collection::vec((0..11_u8, any::<prop::sample::Index>(), 0..8_u64), 0..200),
        ) {
            let mut sessions = Sessions::with_limits(3, 2);
            let mut ids = vec![sessions.open(0)];
            let mut first_answers = BTreeMap::new();

            for (step, (action, pick, sequence)) in actions.into_iter().enumerate() {
                let request = request(*pick.get(&ids), sequence);
                match action {
                    0 => ids.push(sessions.open(0)),
                    1 => sessions.close(request.session),
                    2 => sessions.set_limits(pick.index(5) as u32, sequence as u32),
                    _ => {
                        let answer = sessions.apply(request, || {
                            assert_eq!(first_answers.insert(request, step), None);
                            step
                        });
                        prop_assert!(answer.is_err() || answer == Ok(first_answers[&request]));
                    }
                }

                let max_answers = sessions.max_answers as usize;
                prop_assert!(sessions.len() <= sessions.max_sessions as usize);
                prop_assert_eq!(sessions.by_use.len(), sessions.len());
                prop_assert!(sessions.sessions.values().all(|session| session.answers.len() <= max_answers));
            }
        }
    }
}
