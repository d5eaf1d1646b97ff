//! A host that measures slow peers stretches the timeouts of a replica.

use raft_core::{
    AppendRequest, BootId, Effect, Liveness, Message, RoleKind, SleepReply, SleepRequest, Term, TermRuns,
    Time,
};

use crate::cluster::{self, id, index, replica};
use crate::host::{self, Host, Input};

fn follower() -> Host {
    let mut host = host::host(0, 3);
    let (term, entries) = (Term::new(1), TermRuns::empty(id(0, 0)));
    let heartbeat = AppendRequest { term, entries, memberships: Vec::new(), commit: index(0), round: 1 };
    host.put(Input::Receive(replica(2), Message::Append(heartbeat)));
    host
}

#[test]
fn a_stretch_applies_to_the_running_timeout_and_can_be_taken_back() {
    let mut host = follower();
    let plain = host.raft.next_deadline().unwrap();
    host.raft.stretch_timeouts(4);
    assert_eq!(host.raft.next_deadline(), Some(Time::from_micros(4 * plain.as_micros())));
    host.raft.stretch_timeouts(0);
    assert_eq!(host.raft.next_deadline(), Some(plain));
}

#[test]
fn a_stretch_does_not_delay_failover() {
    let mut host = follower();
    host.raft.stretch_timeouts(32);
    host.put(Input::Unreachable(2));
    host.put(Input::Tick(100));
    assert_eq!(host.raft.soft_state().role, RoleKind::PreCandidate);
}

#[test]
fn a_stretched_leader_waits_longer_for_its_quorum_but_sends_heartbeats_in_time() {
    let mut host = host::host(6, 3);
    host.raft.stretch_timeouts(4);
    for _ in 0..8 {
        host.put(Input::Tick(250));
        assert_eq!(host.raft.soft_state().role, RoleKind::Leader);
        assert_eq!(host.raft.next_deadline(), Some(host.now.after(cluster::ms(250))));
    }
    host.put(Input::Tick(250));
    assert_eq!(host.raft.soft_state().role, RoleKind::Follower);
}

#[test]
fn a_stretched_leader_sleeps_although_its_peers_agree_late() {
    let mut host = host::host(6, 3);
    host.raft.stretch_timeouts(4);
    host.put(Input::Write(9));
    for node in [2, 3] {
        host.put(Input::Liveness(node, Liveness::Live(BootId::new(1))));
        host.put(host.helpful(node).unwrap());
        host.put(Input::Poll(node, 9));
    }
    host.put(Input::Tick(250));
    let request = host.last_effects.iter().find_map(|effect| match effect {
        Effect::Send { message: Message::Sleep(request), .. } => Some(*request),
        _ => None,
    });
    let SleepRequest { term, last, round } = request.unwrap();
    for node in [2, 3] {
        host.put(Input::Tick(250));
        host.put(Input::Receive(
            replica(node),
            Message::SleepReply(SleepReply { term, last, round, asleep: true }),
        ));
    }
    assert!(host.raft.is_asleep());
}

#[test]
fn an_extension_delays_the_campaign_only_while_the_leader_is_reachable() {
    let mut host = follower();
    let plain = host.raft.next_deadline().unwrap();
    host.raft.extend_timeouts(cluster::ms(7_000));
    assert_eq!(host.raft.next_deadline(), Some(plain.after(cluster::ms(7_000))));

    host.put(Input::Unreachable(2));
    host.put(Input::Tick(100));
    assert_eq!(host.raft.soft_state().role, RoleKind::PreCandidate);
    assert!(host.raft.next_deadline() < Some(host.now.after(cluster::ms(500))));
}
