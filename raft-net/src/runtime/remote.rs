//! Typed commands and queries, for a group with or without a replica on this node.

use std::marker::PhantomData;
use std::time::{Duration, Instant};

use raft_core::GroupId;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::node::{Caller, Route};
use crate::outcome::{Outcome, Refusal, RequestError, UnknownReason};
use crate::runtime::handle::NodeHandle;
use crate::versions::{Codec, Downgraded, decode_answer};

/// The timeout of a request, unless `with_timeout` sets another.
pub(super) const TIMEOUT: Duration = Duration::from_secs(10);

/// Submits commands of the type `C` to a group that needs no replica on this node, and reads that group. See
/// [`NodeHandle::remote`]. Cheap to clone.
pub struct Remote<C, A> {
    pub(super) node: NodeHandle,
    pub(super) id: GroupId,
    pub(super) timeout: Duration,
    pub(super) route: Route,
    pub(super) commands: Codec<C>,
    pub(super) downgrade: fn(C) -> Option<Downgraded>,
    answers: PhantomData<fn() -> A>,
}

impl<C, A> Clone for Remote<C, A> {
    fn clone(&self) -> Self {
        Self { node: self.node.clone(), ..*self }
    }
}

impl<C, A> std::fmt::Debug for Remote<C, A> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Remote").field("id", &self.id).field("timeout", &self.timeout).finish_non_exhaustive()
    }
}

impl<C: Serialize + DeserializeOwned, A: DeserializeOwned> Remote<C, A> {
    pub(super) fn new(
        node: NodeHandle,
        id: GroupId,
        caller: Caller,
        commands: Codec<C>,
        downgrade: fn(C) -> Option<Downgraded>,
    ) -> Self {
        let route = Route::Remote(caller);
        Self { node, id, timeout: TIMEOUT, route, commands, downgrade, answers: PhantomData }
    }

    /// The same group with another timeout for each command. At first it is 10 seconds.
    #[must_use]
    pub fn with_timeout(&self, timeout: Duration) -> Self {
        Self { timeout, ..self.clone() }
    }

    /// Like [`Group::submit`](crate::Group::submit): the command is applied once, also if the leader changes meanwhile.
    /// The answer comes from the leader, and may have up to 15 MiB. If the answer is larger, the command is applied all
    /// the same, and the call returns [`UnknownReason::AnswerTooLarge`]. The limit does not apply while this node is a
    /// member of the group, because its own replica then gives the answer.
    ///
    /// Before its first command to each leader, the node compares the types. If the leader would misread the command, or this program
    /// the answer, the command is refused with [`Refusal::OtherTypes`].
    ///
    /// # Errors
    /// See [`RequestError`]. A group that no connected node leads looks like one without a majority.
    pub fn submit(&self, command: C) -> impl Future<Output = Result<A, RequestError>> + Send + use<C, A> {
        self.clone().submit_once(&command)
    }

    /// Reads the group's state, with the effect of every command that was done before this call (ReadIndex, thesis
    /// §6.4). The leader passes `command` to its machine's [`query`](crate::StateMachine::query) method, so the read
    /// costs no log entry and no fsync. If the leader changes or the group moves meanwhile, the node asks the new
    /// leader.
    ///
    /// A query is a value of the command type, so the types are compared and the versions are converted as for
    /// [`submit`](Self::submit). The query and its answer may each have up to 15 MiB, even if this node is the
    /// leader.
    ///
    /// ```
    /// # use raft_core::{GroupId, LogId};
    /// # use raft_net::{NodeHandle, RequestError, StateMachine};
    /// # use serde::{Deserialize, Serialize};
    /// #[derive(Clone, Serialize, Deserialize)]
    /// struct Account(u64);
    ///
    /// #[derive(Serialize, Deserialize)]
    /// enum Request {
    ///     Deposit(u64),
    ///     Balance,
    /// }
    ///
    /// impl StateMachine for Account {
    ///     type Command = Request;
    ///     type Answer = u64;
    ///
    ///     fn apply(&mut self, _: LogId, request: Request) -> u64 {
    ///         if let Request::Deposit(cents) = request {
    ///             self.0 = self.0.saturating_add(cents);
    ///         }
    ///         self.0
    ///     }
    ///
    ///     fn query(&self, request: Request) -> Option<u64> {
    ///         matches!(request, Request::Balance).then_some(self.0)
    ///     }
    /// }
    ///
    /// async fn balance(node: &NodeHandle, group: GroupId) -> Result<u64, RequestError> {
    ///     node.remote::<Account>(group).query(Request::Balance).await
    /// }
    /// ```
    ///
    /// # Errors
    /// Always [`RequestError::Refused`], because a query changes nothing. Besides the refusals of a command, these are
    /// [`Refusal::NotAQuery`], [`Refusal::QueryFailed`], [`Refusal::AnswerTooLarge`] and [`Refusal::NoQueries`]. After
    /// `NoQueries`, you can submit the same command instead.
    pub fn query(&self, command: C) -> impl Future<Output = Result<A, RequestError>> + Send + use<C, A> {
        let Route::Remote(caller) = self.route else {
            unreachable!("only the handles of members use other routes, and they never query")
        };
        let answer = Self { route: Route::Remote(caller.querying()), ..self.clone() }.submit_once(&command);

        async move {
            let refusal = match answer.await {
                Err(RequestError::Unknown(UnknownReason::Stopped)) => Refusal::Stopping,
                Err(RequestError::Unknown(UnknownReason::AnswerType(why))) => {
                    Refusal::QueryFailed(format!("its answer is lost. Change the answer type {why}"))
                }
                Err(RequestError::Unknown(_)) => Refusal::QueryFailed(
                    "its answer cannot be read; run the same version on all nodes".to_owned(),
                ),
                known => return known,
            };
            Err(refusal.into())
        }
    }

    /// Submits a command. If the group does not take its version yet, submits what `downgrade` makes of it.
    pub(super) fn submit_once(
        self,
        command: &C,
    ) -> impl Future<Output = Result<A, RequestError>> + Send + use<C, A> {
        let Self { node, id, timeout, route, commands, downgrade, .. } = self;
        let encoded = commands.encode_checked(command);
        async move {
            let (encoded, began) = (encoded.map_err(Refusal::NotEncodable)?, Instant::now());
            let again = (commands.version > 0).then(|| encoded.clone());
            let mut outcome = node.submit_to(id, encoded, timeout, route).await;
            let again = again.filter(|_| matches!(outcome, Outcome::Refused(Refusal::UnknownCommand)));
            if let Some(Downgraded(older)) = again.and_then(|bytes| downgrade(commands.decode(&bytes).ok()?))
            {
                outcome = node.submit_to(id, older, timeout.saturating_sub(began.elapsed()), route).await;
            }
            Ok(decode_answer(commands.version, &outcome.into_result()?)?)
        }
    }
}
