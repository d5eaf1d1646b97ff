//! What the typed handles of a group share, whether its state is in memory or on disk.

use std::time::Duration;

use bytes::Bytes;
use raft_core::{Configuration, GroupId, LogIndex};
use raft_wal::LogReader;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::machine::LogMachine;
use crate::node::{GroupSpec, OpenGroupError};
use crate::outcome::{Consistency, Outcome, Refusal, RequestError, UnknownReason};
use crate::runtime::handle::NodeHandle;
use crate::schema::{Found, Schema};
use crate::versions::{Codec, Downgraded};

/// The timeout of a request, unless `with_timeout` sets another.
const TIMEOUT: Duration = Duration::from_secs(10);

/// The member of a group on this node.
#[derive(Clone)]
pub(super) struct Member {
    pub(super) node: NodeHandle,
    pub(super) id: GroupId,
    pub(super) timeout: Duration,
    /// Tells whether the group was removed, even if it is open again. `None` for the root group, which stays.
    log: Option<LogReader>,
    /// The last entry that was in the log when the group was opened.
    pub(super) recovered: LogIndex,
}

impl Member {
    pub(super) fn new(node: NodeHandle, id: GroupId, log: Option<LogReader>, recovered: LogIndex) -> Self {
        Self { node, id, timeout: TIMEOUT, log, recovered }
    }

    /// Checks the types against what the group has stored, and opens it.
    pub(super) async fn open(
        node: &NodeHandle,
        group: GroupId,
        genesis: Option<Configuration>,
        machine: Box<dyn LogMachine>,
        schema: Schema,
    ) -> Result<Self, OpenGroupError> {
        let (fs, is_new) = (node.fs.clone(), genesis.is_some());
        let check = node.look(move |node, _| {
            if group == GroupId::ROOT || node.core(group).is_some() {
                return Err(OpenGroupError::AlreadyOpen(group));
            }
            let (found, dir) = (Found::of(node, group), node.wal_mut().dir().to_path_buf());
            if found.is_none() && !is_new {
                return Err(OpenGroupError::Absent(group));
            }
            Ok(tokio::task::spawn_blocking(move || schema.check(&*fs, &dir, group, found.as_ref())))
        });
        let recovered = match check.await.ok_or(OpenGroupError::Stopping)??.await {
            Ok(checked) => checked?,
            Err(error) if error.is_panic() => std::panic::resume_unwind(error.into_panic()),
            Err(_) => return Err(OpenGroupError::Stopping),
        };
        let log = node.open_log(GroupSpec { group, genesis, note: Bytes::new(), machine }).await?;
        Ok(Self::new(node.clone(), group, Some(log), recovered))
    }

    /// Refuses a group that was removed: its state no longer follows the log.
    pub(super) fn check_open(&self) -> Result<(), Refusal> {
        let is_removed = self.log.as_ref().is_some_and(|log| log.last().is_none());
        if is_removed { Err(Refusal::NoSuchGroup(self.id)) } else { Ok(()) }
    }

    /// Submits a command. If the group does not take its version yet, submits what `downgrade` makes of it.
    pub(super) fn submit<C: Serialize + DeserializeOwned, A: Serialize + DeserializeOwned>(
        &self,
        commands: Codec<C>,
        downgrade: fn(C) -> Option<Downgraded>,
        command: &C,
    ) -> impl Future<Output = Result<A, RequestError>> + Send + use<C, A> {
        let (member, encoded) = (self.clone(), commands.encode_checked(command));
        async move {
            member.check_open()?;
            let (Self { node, id, timeout, .. }, began) = (member, std::time::Instant::now());
            let encoded = encoded.map_err(Refusal::NotEncodable)?;
            let again = (commands.version > 0).then(|| encoded.clone());
            let mut outcome = node.submit(id, encoded, timeout).await;
            let again = again.filter(|_| matches!(outcome, Outcome::Refused(Refusal::UnknownCommand)));
            if let Some(Downgraded(older)) = again.and_then(|bytes| downgrade(commands.decode(&bytes).ok()?))
            {
                outcome = node.submit(id, older, timeout.saturating_sub(began.elapsed())).await;
            }
            let answer = Codec::without_upgrade(commands.version).decode(&outcome.into_result()?);
            answer.map_err(|_| UnknownReason::UnreadableAnswer.into())
        }
    }

    /// Waits until the state on this node is as new as `consistency` demands.
    pub(super) async fn barrier(&self, consistency: Consistency) -> Result<(), RequestError> {
        self.node.query(self.id, Bytes::new(), consistency, self.timeout).await.into_result()?;
        Ok(self.check_open()?)
    }
}

impl std::fmt::Debug for Member {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Member").field("id", &self.id).field("timeout", &self.timeout).finish_non_exhaustive()
    }
}
