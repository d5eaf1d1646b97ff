//! Typed commands, for a group with or without a replica on this node.

use std::marker::PhantomData;
use std::time::{Duration, Instant};

use raft_core::GroupId;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::node::{Caller, Route};
use crate::outcome::{Outcome, Refusal, RequestError};
use crate::runtime::handle::NodeHandle;
use crate::versions::{Codec, Downgraded, decode_answer};

/// The timeout of a request, unless `with_timeout` sets another.
pub(super) const TIMEOUT: Duration = Duration::from_secs(10);

/// Submits commands of the type `C` to a group that needs no replica on this node. See [`NodeHandle::remote`]. Cheap to clone.
pub struct Remote<C, A> {
    pub(super) node: NodeHandle,
    pub(super) id: GroupId,
    pub(super) timeout: Duration,
    pub(super) route: Route,
    commands: Codec<C>,
    downgrade: fn(C) -> Option<Downgraded>,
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
        let route = Route::Remote(Some(caller));
        Self { node, id, timeout: TIMEOUT, route, commands, downgrade, answers: PhantomData }
    }

    /// The same group with another timeout for each command. At first it is 10 seconds.
    #[must_use]
    pub fn with_timeout(&self, timeout: Duration) -> Self {
        Self { timeout, ..self.clone() }
    }

    /// Like [`Group::submit`](crate::Group::submit): the command is applied once, also if the leader changes meanwhile. The answer
    /// comes from the leader, and may have up to 15 MiB.
    ///
    /// Before its first command to each leader, the node compares the types. If the leader would misread the command, or this program
    /// the answer, the command is refused with [`Refusal::OtherTypes`].
    ///
    /// # Errors
    /// See [`RequestError`]. A group that no connected node leads looks like one without a majority.
    pub fn submit(&self, command: C) -> impl Future<Output = Result<A, RequestError>> + Send + use<C, A> {
        self.clone().submit_once(&command)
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
