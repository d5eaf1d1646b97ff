//! Nodes find each other without the founders, and after a move.

use raft_core::GroupId;
use raft_net::{NodeBuilder, NodeConfig, NodeHandle, Refusal};

use crate::common::{Cluster, Counter, TIMEOUT, add, free_address, id, run, until};

/// Grows the only founder's cluster by voters that keep their ports.
async fn grow(cluster: &Cluster, founder: &NodeHandle, ids: &[u64]) -> (Vec<NodeConfig>, Vec<NodeHandle>) {
    let (mut configs, mut nodes) = (Vec::new(), Vec::new());
    for node in ids {
        let config = NodeConfig { listen: free_address(), ..cluster.config(*node) };
        nodes.push(run(config.clone()).await.unwrap());
        founder.add_voter(GroupId::ROOT, id(*node), None, TIMEOUT).await.unwrap();
        configs.push(config);
    }
    (configs, nodes)
}

#[tokio::test]
async fn voters_that_grew_from_one_go_on_without_it_also_after_a_restart() {
    let cluster = Cluster::new(1);
    let founder = cluster.start(1).await;
    let (configs, nodes) = grow(&cluster, &founder, &[2, 3]).await;
    founder.stop().await;
    assert_eq!(add(&nodes[0], 1).await, 1);
    tokio::join!(nodes[0].stop(), nodes[1].stop());
    let (_second, third) = (run(configs[0].clone()).await.unwrap(), run(configs[1].clone()).await.unwrap());
    assert_eq!(add(&third, 1).await, 2);
}

#[tokio::test]
async fn a_node_joins_through_any_member_after_the_founder_has_left() {
    let cluster = Cluster::new(1);
    let founder = cluster.start(1).await;
    let (_, nodes) = grow(&cluster, &founder, &[2, 3, 4]).await;
    nodes[0].remove_voter(GroupId::ROOT, id(1), TIMEOUT).await.unwrap();
    founder.stop().await;
    cluster.wipe(1);

    // The founder's id can return as a learner, too.
    for (sum, (new, through)) in (1..).zip([(6, &nodes[2]), (1, &nodes[1])]) {
        let member = format!("{}={}", through.id(), through.address()).parse().unwrap();
        let node = run(NodeConfig::learner(new, cluster.dir(new), member, free_address())).await.unwrap();
        nodes[0].add_voter(GroupId::ROOT, id(new), None, TIMEOUT).await.unwrap();
        assert_eq!(add(&node, 1).await, sum);
        node.remove_voter(GroupId::ROOT, id(new), TIMEOUT).await.unwrap();
    }
}

#[tokio::test]
async fn a_founder_that_has_moved_is_found_at_the_address_that_it_advertises() {
    let cluster = Cluster::new(3);
    let nodes = cluster.start_all().await;
    add(&nodes[2], 1).await;
    nodes[2].stop().await;
    // The others call it at its old address, and so does its own list.
    let config = NodeConfig { listen: free_address(), ..cluster.config(3) };
    let moved = run(config.clone()).await.unwrap();
    assert_eq!(add(&moved, 1).await, 2);
    moved.advertise(config.listen.try_into().unwrap(), TIMEOUT).await.unwrap();
    tokio::join!(nodes[0].stop(), nodes[1].stop(), moved.stop());

    // Without a book, node 3 calls no other node. So the others have stored where it is.
    let passive = NodeBuilder::new(config).address_book(false);
    let moved = passive.start_log_machine(Box::new(Counter::default())).await.unwrap();
    let _others = (cluster.start(1).await, cluster.start(2).await);
    assert_eq!(add(&moved, 1).await, 3);
    assert_eq!(
        moved.advertise(cluster.address(3).try_into().unwrap(), TIMEOUT).await,
        Err(Refusal::NoAddressBook.into())
    );
}

#[tokio::test]
async fn a_forgotten_node_leaves_the_books_and_a_damaged_book_is_learned_again() {
    let cluster = Cluster::new(1);
    let founder = cluster.start(1).await;
    let (configs, nodes) = grow(&cluster, &founder, &[2, 3]).await;
    let file = cluster.dir(2).join("addresses.json");
    let lists = |node: &NodeHandle| {
        std::fs::read_to_string(&file)
            .is_ok_and(|book| book.contains(&format!(",{}]", node.address().port())))
    };
    nodes[0].stop().await;
    std::fs::write(&file, "{ not a book").unwrap();
    let second = run(configs[0].clone()).await.unwrap();
    until("learns the third's address", &second, |_| lists(&nodes[1])).await;

    nodes[1].stop().await;
    founder.forget_peer(id(3)).await;
    until("forgets it", &second, |_| !lists(&nodes[1])).await;
    let third = run(configs[1].clone()).await.unwrap();
    until("hears of its return", &second, |_| lists(&third)).await;
}
