//! What the requests of clients and operators mean.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::mpsc::Sender;

use raft_core::{Learner, MembershipChange, NodeId, Time};

use super::host::Replica;
use super::protocol::{Command, MAX_PAIR_BYTES, Peer, Reply, Request, Status};

pub(super) fn handle(replica: &mut Replica, now: Time, request: Request, caller: Sender<Reply>) {
    let voters = replica.raft().membership().voters().clone();
    let refused = |why: &str| Reply::Refused(why.into());

    let reply = match request {
        Request::Get(key) | Request::Propose(Command::Put(key, _)) if key.starts_with(char::is_control) => {
            refused("a key must not begin with a control character")
        }
        Request::Propose(Command::Put(key, value)) if key.len() + value.len() > MAX_PAIR_BYTES => {
            refused("a key and its value must have at most 1 MiB")
        }
        Request::Propose(command) => return replica.propose(now, command, (caller, String::new())),
        Request::Get(key) => return replica.read(now, (caller, key)),
        Request::Add(new) => {
            let learner = Learner { replica: new, replaces: voters.voter_on(new.node) };
            return replica.change_membership(
                now,
                MembershipChange::AddLearner(learner),
                (caller, String::new()),
            );
        }
        Request::Remove(node) => match voters.voter_on(node) {
            Some(voter) => {
                return replica.change_membership(
                    now,
                    MembershipChange::RemoveVoter(voter),
                    (caller, String::new()),
                );
            }
            None => refused("that node is not a voter"),
        },
        Request::HandOver => match replica.transfer_leadership(now, None) {
            Ok(_) => Reply::Done,
            Err(why) => refused(&why.to_string()),
        },
        Request::Status => {
            let state = replica.raft().soft_state();
            Reply::Status(Status {
                term: state.term.as_u64(),
                leader: state.leader,
                voters: voters.voters().into(),
            })
        }
        Request::Packet(..) => return,
    };
    let _ = caller.send(reply);
}

/// Passes on the nodes that the state lists, and returns them. A leader needs their addresses, and must send to the
/// observers.
pub(super) fn meet_peers(
    replica: &mut Replica,
    now: Time,
    addresses: &mut BTreeMap<NodeId, SocketAddr>,
) -> BTreeMap<NodeId, Peer> {
    let peers = replica.stale_state().peers.clone();

    for (node, peer) in &peers {
        addresses.insert(*node, peer.address);
        if peer.is_observer {
            replica.add_observer(now, peer.replica);
        }
    }
    peers
}
