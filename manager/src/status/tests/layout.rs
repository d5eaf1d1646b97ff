//! What the status says about replicas that share a rack, and about brokers that cannot reach each other.

use super::*;

fn rack_notices(racks: &[&str], down: &[u64]) -> Vec<String> {
    let in_rack = |(id, rack): (u64, &&str)| {
        Command::RegisterBroker(BrokerRegistration { rack: Some(rack.parse().unwrap()), ..registration(id) })
    };
    let mut commands: Vec<Command> = (1..).zip(racks).map(in_rack).collect();
    commands.push(create("lines", 7, &[&[1, 2, 3]]));

    let mut view = ClusterView { metadata: apply_all(&commands).into(), ..cluster_view() };
    view.live.extend((1..=racks.len() as u64).filter(|id| !down.contains(id)).map(NodeId::new));
    Status::of(&view).notices
}

#[test]
fn two_replicas_in_one_rack_are_a_notice_if_the_cluster_has_a_better_rack() {
    for down in [&[][..], &[4]] {
        let notices = rack_notices(&["a", "a", "b", "c"], down);

        assert!(matches!(&notices[..], [only] if only.contains("in one rack") && only.contains(": lines.")));
    }
    assert_eq!(rack_notices(&["a", "b", "c", "a"], &[]), [""; 0]);
    assert_eq!(rack_notices(&["a", "a", "a", "a"], &[]), [""; 0]);
}

/// The status if the brokers 1 to 3 report that they reach these brokers.
fn reaching(reached: [&[u64]; 3]) -> Status {
    let report = |(id, reached): (u64, &[u64])| {
        (NodeId::new(id), Alerts::default().with_reached(reached.iter().copied().map(NodeId::new)))
    };

    Status::with_alerts(&cluster_view(), &(1..).zip(reached).map(report).collect())
}

#[test]
fn a_leader_may_not_stop_while_its_followers_cannot_reach_each_other() {
    let may_stop = |status: &Status| status.brokers.iter().map(|broker| broker.may_stop).collect::<Vec<_>>();

    let broken = reaching([&[2, 3], &[1], &[1]]);
    assert_eq!(may_stop(&broken), [false, true, true]);
    assert!(
        matches!(&broken.notices[..], [only] if only.starts_with("brokers 2 and 3 cannot reach each other"))
    );

    // A report can be out of date, and an empty one says nothing.
    for of_three in [&[1, 2][..], &[]] {
        let status = reaching([&[2, 3], &[1], of_three]);

        assert_eq!(may_stop(&status), [true; 3]);
        assert_eq!(status.notices, [""; 0]);
    }
}
