//! Opening a typed group: from its log, as a new one, or with existing data.

use std::time::Duration;

use bytes::Bytes;
use raft_core::{Configuration, GroupId, LogIndex, Time};

use crate::machine::LogMachine;
use crate::machine::feed::Feed;
use crate::node::{GroupSpec, Node, OpenGroupError};
use crate::runtime::handle::NodeHandle;
use crate::runtime::member::Member;
use crate::schema::{Found, Schema};

/// The note of a log whose group begins with existing data. Until its first snapshot is stored, only the caller has that data.
pub(super) const ADOPTED: Bytes = Bytes::from_static(b"begins with a snapshot");
/// How often an adoption looks whether its snapshot is stored.
const ADOPTION_POLL: Duration = Duration::from_millis(5);

/// What the node needs to open a typed group.
pub(super) struct Unopened {
    pub(super) machine: Box<dyn LogMachine>,
    pub(super) schema: Schema,
    pub(super) feed: Feed,
}

/// How a group begins if its log is not on this disk.
pub(super) enum Beginning {
    /// See [`GroupSpec::genesis`].
    Genesis(Option<Configuration>),
    /// As one of these first voters, or else as a replica that joins.
    Hosted(Configuration),
    /// With this node as its only voter, and the machine's state as its first snapshot.
    Adopted,
}

/// Refuses to replay a log on another state than the one that it was to begin with.
pub(super) fn check_adopted(node: &Node, group: GroupId, adopts: bool) -> Result<(), OpenGroupError> {
    let is_unfinished = node.recovered(group).is_some_and(|log| log.note == ADOPTED && log.states.is_empty());
    if is_unfinished && !adopts { Err(OpenGroupError::NotAdopted(group)) } else { Ok(()) }
}

impl Beginning {
    fn genesis(self, node: &mut Node, group: GroupId) -> Result<Option<Configuration>, OpenGroupError> {
        node.check_group_id(group)?;
        let is_on_disk = node.recovered(group).is_some();
        if node.is_open(group) || group == GroupId::ROOT && !is_on_disk {
            return Err(OpenGroupError::AlreadyOpen(group));
        }
        check_adopted(node, group, matches!(self, Self::Adopted))?;
        match self {
            Self::Genesis(None) if !is_on_disk => Err(OpenGroupError::Absent(group)),
            Self::Genesis(genesis) => Ok(genesis),
            Self::Hosted(first_voters) => Ok(node.genesis_to_host(group, &first_voters)),
            Self::Adopted
                if node.wal_mut().removed_groups().any(|removed| removed == group) && !is_on_disk =>
            {
                let why = "it was removed from this disk before, so give it another incarnation".to_owned();
                Err(OpenGroupError::Adoption { group, why })
            }
            Self::Adopted => Ok(Configuration::new([node.replica()]).ok().filter(|_| !is_on_disk)),
        }
    }
}

/// Checks the types against what the group has stored, and opens it.
pub(super) async fn open(
    node: &NodeHandle,
    group: GroupId,
    beginning: Beginning,
    Unopened { machine, schema, feed }: Unopened,
) -> Result<Member, OpenGroupError> {
    let _claim = node.claims.claim(group).await;
    let (fs, adopts) = (node.fs.clone(), matches!(beginning, Beginning::Adopted));
    let check = node.look(move |node, _| {
        let genesis = beginning.genesis(node, group)?;
        let (found, dir) = (Found::of(node, group), node.wal_mut().dir().to_path_buf());
        let check = move || schema.check(&*fs, &dir, group, found.as_ref());
        Ok::<_, OpenGroupError>((genesis, tokio::task::spawn_blocking(check)))
    });
    let (genesis, check) = check.await.ok_or(OpenGroupError::Stopping)??;
    let recovered = match check.await {
        Ok(checked) => checked?,
        Err(error) if error.is_panic() => std::panic::resume_unwind(error.into_panic()),
        Err(_) => return Err(OpenGroupError::Stopping),
    };
    let note = if adopts { ADOPTED } else { Bytes::new() };
    let log = node.open_log(GroupSpec { group, genesis, note, machine }).await?;
    if adopts && let Err(error) = adopt(node, group).await {
        node.close_group(group).await;
        return Err(error);
    }
    Ok(Member::new(node.clone(), group, Some(log), recovered, feed))
}

/// Returns once a group that has only this voter has a durable snapshot.
pub(super) async fn adopt(node: &NodeHandle, group: GroupId) -> Result<(), OpenGroupError> {
    let mut round = None;
    loop {
        let step = node.look(move |node, now| {
            let is_taken = take_first_snapshot(node, now, group)?;
            Ok((is_taken.then(|| node.last_round(now)), node.wal_mut().durable()))
        });
        let (taken, durable) = step
            .await
            .ok_or(OpenGroupError::Stopping)?
            .map_err(|why| OpenGroupError::Adoption { group, why })?;
        round = round.or(taken);
        if round.is_some_and(|round| round <= durable) {
            return Ok(());
        }
        tokio::time::sleep(ADOPTION_POLL).await;
    }
}

/// Returns whether the group needs none any more.
fn take_first_snapshot(node: &mut Node, now: Time, group: GroupId) -> Result<bool, String> {
    let Some((health, core)) = node.health(now, group).zip(node.core(group)) else {
        // The root group opens when the cluster is formed.
        return if group == GroupId::ROOT { Ok(false) } else { Err("it was closed meanwhile".to_owned()) };
    };
    let (is_alone, is_in_doubt) =
        (core.membership().voters().voters() == [node.replica()], core.is_in_doubt());
    if !is_alone || node.wal_mut().states(group).is_some_and(|states| !states.is_empty()) {
        return Ok(true);
    }
    if let Some(why) = health.fenced.or(health.snapshot_failure) {
        return Err(why);
    }
    if is_in_doubt {
        return Err("its log is damaged".to_owned());
    }
    if health.applied > LogIndex::ZERO {
        node.take_snapshot(group);
    }
    Ok(false)
}
