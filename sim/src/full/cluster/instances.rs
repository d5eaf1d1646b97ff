//! Which client is a static member now. A coordinator may fence only the clients before it, because real ones end then.

use std::collections::BTreeMap;

use broker_coordinators::group::Reply;
use broker_core::record::LeaderEpoch;
use broker_core::service::group::{GroupError, InstanceId, MemberId};

use super::consumers::Request;
use crate::full::app::{Verdict, demand};

/// When a request has reached which coordinator. Those of later coordinators are newer.
type Since = (LeaderEpoch, u64);

/// The client behind a request.
pub(super) struct Client {
    member: Option<MemberId>,
    instance: Option<InstanceId>,
    since: Since,
}

/// The clients of all static members.
#[derive(Default)]
pub(super) struct Instances {
    /// When the newest client of each name has joined.
    newest: BTreeMap<InstanceId, Since>,
    /// When the client with this id has joined.
    joined: BTreeMap<MemberId, Since>,
}

impl Instances {
    /// A request arrives. A client that joins without an id takes the place of the one before it.
    pub(super) fn asks(&mut self, request: &Request, since: Since) -> Client {
        let (member, instance) = match request {
            Request::Join(join) => (join.member.clone(), join.instance.clone()),
            Request::Sync(sync) => (Some(sync.member.clone()), sync.instance.clone()),
            Request::Heartbeat(beat) => (Some(beat.member.clone()), beat.instance.clone()),
            Request::Leave(leaving) => (leaving.member.clone(), leaving.instance.clone()),
            Request::Commit(_, commit) => (commit.member.clone(), commit.instance.clone()),
        };
        if let (Request::Join(_), None, Some(instance)) = (request, &member, &instance) {
            let newest = self.newest.entry(instance.clone()).or_insert(since);
            *newest = since.max(*newest);
        }
        Client { member, instance, since }
    }

    /// A coordinator answers.
    pub(super) fn answered(&mut self, client: &Client, reply: &Reply) -> Verdict {
        match reply {
            Reply::Joined(Ok(joined)) if client.member.is_none() => {
                self.joined.insert(joined.member.clone(), client.since);
                Ok(())
            }
            Reply::Joined(Err(error)) | Reply::Synced(Err(error)) | Reply::Committed(Err(error)) => {
                self.refused(client, error)
            }
            _ => Ok(()),
        }
    }

    /// A coordinator refuses a request.
    pub(super) fn refused(&self, client: &Client, error: &GroupError) -> Verdict {
        if let (GroupError::FencedInstance, Some(member), Some(instance)) =
            (error, &client.member, &client.instance)
        {
            let since = self.joined.get(member);
            demand!(
                since.is_none() || since != self.newest.get(instance),
                "fences {member}, which is the newest client of {instance}"
            );
        }
        Ok(())
    }
}
