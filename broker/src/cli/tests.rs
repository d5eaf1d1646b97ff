//! Commands that talk to the Kafka port of a broker in memory.

use std::sync::Arc;

use broker_kafka::listener::Listener;
use broker_kafka::testing::{Commits, FakeBroker};
use broker_kafka::{Limits, Port};
use clap::Parser;
use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;

use super::{BrokerCli, Command, QueueCommand, quota, user};

/// Runs a command that must fail, and returns its error.
async fn complaint(broker: &Arc<FakeBroker>, line: &str) -> String {
    let inside = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    let line = format!("broker {line} --bootstrap {}", inside.local_addr().expect("bound"));
    let listeners = vec![Listener::new(inside, None)];
    tokio::spawn(
        Port::new(Limits::default(), broker.clone(), None).serve(listeners, CancellationToken::new()),
    );
    let ended = tokio::task::spawn_blocking(move || match BrokerCli::parse_from(line.split(' ')).command {
        Command::Queue(QueueCommand::User(command)) => user::run(command, &mut Vec::new()),
        Command::Queue(QueueCommand::Quota(command)) => quota::run(command, &mut Vec::new()),
        other => panic!("{other:?}"),
    });
    ended.await.expect("no panic").expect_err("it fails").to_string()
}

/// The broker had not heard of the user. An operator read "there is no user", and the user could still log in elsewhere.
#[tokio::test]
async fn a_broker_that_is_cut_off_does_not_say_that_a_user_or_a_quota_is_absent() {
    let connected = FakeBroker::with_lines(Commits::AtOnce);
    let mut cut_off = FakeBroker::with_lines(Commits::AtOnce);
    Arc::get_mut(&mut cut_off).expect("not shared yet").is_cut_off = true;
    for (line, absent) in
        [("user delete ann --yes", "there is no user"), ("quota remove ann", "no such quota")]
    {
        let said = complaint(&connected, line).await;
        assert!(said.contains(absent), "{said}");
        let said = complaint(&cut_off, line).await;
        assert!(said.contains("the managers cannot be reached"), "{said}");
    }
}
