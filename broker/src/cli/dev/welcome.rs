//! What `flotilla dev` prints when the cluster is ready.

use std::fmt::Write;

use flotilla_ops::table::{Table, count};

use crate::cli::args::DEFAULT_HTTP;
use crate::dev::{DevConfig, FIRST_BROKER, FIRST_MANAGER, local};

/// The addresses of all nodes, and some commands to try.
pub(super) fn text(config: &DevConfig, is_kept: bool) -> String {
    let ports = &config.ports;
    let mut table = Table::new(["NODE", "KAFKA", "PEERS", "HTTP"]);
    for (id, ports) in (FIRST_BROKER..).zip(&ports.brokers) {
        let (kafka, peer) = (local(ports.kafka), local(ports.peer));
        let http = format!("http://{}", local(ports.http));
        table.row([format!("broker {id}"), kafka.to_string(), peer.to_string(), http]);
    }
    for (id, ports) in (FIRST_MANAGER..).zip(&ports.managers) {
        let (peer, http) = (local(ports.peer), format!("http://{}", local(ports.http)));
        table.row([format!("manager {id}"), String::new(), peer.to_string(), http]);
    }
    let (kafka, http) = (local(ports.brokers[0].kafka), local(ports.brokers[0].http));
    let managers = ports.managers.map(|ports| local(ports.http).to_string()).join(",");
    let managers = if managers == DEFAULT_HTTP { String::new() } else { format!(" --http {managers}") };
    // As it was typed, or as cargo has started it: perhaps it is not on the PATH.
    let broker = std::env::args().next().unwrap_or_else(|| "broker".to_owned());
    let fate = if is_kept { "kept" } else { "removed at the end; use --data DIR to keep it" };
    // The other commands ask broker 1.
    let victim = ports.brokers.len().min(2);
    let mut text = String::new();
    let _ = write!(
        text,
        "{table}\n\
         Data: {} ({fate})\n\n\
         Try, in another terminal:\n  \
         seq 1000 | kcat -P -b {kafka} -t lines -X enable.idempotence=true && kcat -C -b {kafka} -t lines -e\n  \
         python3 -c \"from kafka import KafkaProducer as P; p = P(bootstrap_servers='{kafka}'); \
         print(p.send('lines', b'hello').get(10))\"\n  \
         curl -d hello {http}/topics/lines/messages\n  \
         {broker} topic describe lines --bootstrap {kafka}\n  \
         {broker} dev kill {victim}{managers}  # or start, pause, resume, cut, heal\n\n\
         Topics are created on first use, with {} partitions of {}. Ctrl-C stops everything.\n",
        config.data.display(),
        config.default_partitions,
        count(config.default_replicas(), "replica"),
    );
    let (brokers, replicas) = (ports.brokers.len(), usize::from(config.default_replicas()));
    if brokers < replicas {
        let _ = writeln!(
            text,
            "But {replicas} replicas need {replicas} brokers, and this cluster has only {brokers}. Create topics explicitly: \
             `{broker} topic create NAME --replicas {brokers}`."
        );
    }
    text
}
