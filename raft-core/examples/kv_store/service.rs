//! What the requests of clients and operators mean.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::mpsc::Sender;

use raft_core::{Learner, MembershipChange, NodeId, Time};

use super::host::Replica;
use super::protocol::{Command, MAX_PAIR_BYTES, Peer, Reply, Request, Status};

pub(super) fn handle(replica: &mut Replica, now: Time, request: Request, caller: Sender<Reply>) {
    let reply = match request {
        Request::Get(key) | Request::Propose(Command::Put(key, _)) if key.starts_with(char::is_control) => {
            Reply::Invalid("a key must not begin with a control character".into())
        }
        Request::Propose(Command::Put(key, value)) if key.len() + value.len() > MAX_PAIR_BYTES => {
            Reply::Invalid("a key and its value must have at most 1 MiB".into())
        }
        Request::Propose(command) => return replica.propose(now, command, (caller, String::new())),
        Request::Get(key) => return replica.read(now, (caller, key)),
        Request::Add(new) => {
            let replaces = replica.raft().membership().voters().voter_on(new.node);
            let change = MembershipChange::AddLearner(Learner { replica: new, replaces });
            return replica.change_membership(now, change, (caller, String::new()));
        }
        Request::Remove(node) => return remove(replica, now, node, caller),
        Request::HandOver => match replica.transfer_leadership(now, None) {
            Ok(_) => Reply::Done,
            Err(why) => Reply::Refused(why.to_string()),
        },
        Request::Status => Reply::Status(status(replica)),
        Request::Packet(..) => return,
    };
    let _ = caller.send(reply);
}

fn remove(replica: &mut Replica, now: Time, node: NodeId, caller: Sender<Reply>) {
    let Status { voters, learners, .. } = status(replica);
    let learner = learners.into_iter().find(|it| it.node == node).map(MembershipChange::RemoveLearner);
    let voter = voters.into_iter().find(|it| it.node == node).map(MembershipChange::RemoveVoter);
    let is_observer = replica.stale_state().peers.get(&node).is_some_and(|peer| peer.is_observer);

    match learner.or(voter) {
        Some(change) => replica.change_membership(now, change, (caller, String::new())),
        None if is_observer => replica.propose(now, Command::Register(node, None), (caller, String::new())),
        // Only the leader surely knows all members.
        None if replica.raft().is_serving() => {
            _ = caller.send(Reply::Invalid(format!("node {node} is not in the group")))
        }
        None => _ = caller.send(Reply::Refused("this node does not lead".into())),
    }
}

fn status(replica: &Replica) -> Status {
    let raft = replica.raft();
    Status {
        me: raft.me(),
        term: raft.soft_state().term.as_u64(),
        leader: raft.soft_state().leader,
        voters: raft.membership().voters().voters().into(),
        learners: raft.membership().learners().iter().map(|learner| learner.replica).collect(),
    }
}

/// Passes on the changes of the nodes that the state lists. A leader needs their addresses, and must send to the
/// observers.
pub(super) fn meet_peers(
    replica: &mut Replica,
    now: Time,
    known: &mut BTreeMap<NodeId, Peer>,
    addresses: &mut BTreeMap<NodeId, SocketAddr>,
) {
    let earlier = std::mem::replace(known, replica.stale_state().peers.clone());
    for (node, peer) in earlier {
        if known.get(&node) != Some(&peer) {
            replica.remove_observer(node);
        }
    }

    for (node, peer) in known {
        addresses.insert(*node, peer.address);
        if peer.is_observer {
            replica.add_observer(now, peer.replica);
        }
    }
}
