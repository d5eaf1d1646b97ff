//! What to tell a person who brings a key of Apache Kafka's `server.properties` that is no cluster config of Flotilla.

use super::cluster;

/// Keys that are settings of a node in Flotilla, with the name of each setting.
const RENAMED: [(&str, &str); 10] = [
    ("advertised.listeners", "advertise"),
    ("broker.id", "id"),
    ("broker.rack", "rack"),
    ("controller.quorum.bootstrap.servers", "managers"),
    ("controller.quorum.voters", "managers"),
    ("listeners", "kafka"),
    ("log.dir", "data"),
    ("log.dirs", "data"),
    ("node.id", "id"),
    ("process.roles", "role"),
];

/// The beginnings of other keys, each with the reason why Flotilla does not need them. The first match counts.
const NOT_NEEDED: &[(&[&str], &str)] = &[
    (
        &[
            "num.network.threads",
            "num.io.threads",
            "num.recovery.threads",
            "background.threads",
            "log.cleaner.threads",
        ],
        "a broker sizes its thread pools by the number of cores",
    ),
    (
        &[
            "socket.",
            "queued.max.",
            "log.cleaner.dedupe.",
            "log.cleaner.io.buffer.",
            "fetch.purgatory.",
            "producer.purgatory.",
        ],
        "a broker sizes its buffers according to the setting 'memory'",
    ),
    (
        &["ssl.", "listener.", "security.inter.broker.", "inter.broker.listener.", "controller.listener."],
        "the setting 'certs' turns on TLS for all ports, and the keys 'listener.NAME.*' configure each listener. \
         See docs/operate/security.md",
    ),
    (
        &["sasl.", "authorizer.class.", "super.users", "principal.builder."],
        "`flotilla cluster access on` turns on authentication and ACLs. See docs/operate/security.md",
    ),
    (
        &[
            "zookeeper.",
            "controller.",
            "metadata.log.",
            "metadata.max.",
            "broker.heartbeat.",
            "broker.session.",
        ],
        "the managers store the metadata, and the setting 'managers' lists them",
    ),
    (
        &["offsets.topic.", "transaction.state.log.", "share.coordinator."],
        "the cluster sizes and replicates its internal topics automatically",
    ),
    (
        &["replica.", "num.replica.", "auto.leader.rebalance.", "leader.imbalance.", "controlled.shutdown."],
        "Raft replicates each partition, and the cluster balances leaders automatically",
    ),
    (
        &["inter.broker.protocol.", "log.message.format.", "log.message.downconversion."],
        "a cluster raises its feature level automatically after an upgrade",
    ),
    (&["log.cleaner.io.max."], "the setting 'cleaner-rate' limits the cleaner"),
    (
        &["log.retention.check.", "log.cleaner.enable", "log.cleaner.backoff."],
        "retention and compaction always run",
    ),
    (
        &["log.flush.offset.", "log.flush.scheduler.", "log.flush.start."],
        "every record is synced before it is acknowledged",
    ),
    (
        &["remote.log.", "rsm.config.", "rlmm.config."],
        "the setting 'bucket' turns on backups and tiered storage",
    ),
    (&["metric.reporters", "metrics.", "kafka.metrics."], "every node serves Prometheus metrics at /metrics"),
    (&["group.streams."], "Kafka Streams uses classic groups with Flotilla"),
    (
        &[
            "group.consumer.min.assignment.",
            "group.consumer.max.assignment.",
            "group.share.min.assignment.",
            "group.share.max.assignment.",
        ],
        "the coordinator decides when it computes assignments",
    ),
    (&["group.coordinator.", "group.share.enable"], "consumer groups and share groups are always available"),
];

/// A message about a key of Kafka's brokers. `None` for other keys. Letter case does not matter, and `-` and `_` count as dots.
pub fn explain(typed: &str) -> Option<String> {
    let key = typed.trim().to_ascii_lowercase().replace(['-', '_'], ".");
    if cluster::find(&key).is_some() {
        return None;
    }

    let typed = typed.escape_debug();
    if let Some((_, ours)) = RENAMED.iter().find(|(kafkas, _)| *kafkas == key) {
        return Some(format!(
            "'{typed}' is an Apache Kafka config. The closest equivalent in Flotilla is the node setting '{ours}'"
        ));
    }

    let (_, why) = NOT_NEEDED.iter().find(|(starts, _)| starts.iter().any(|start| key.starts_with(start)))?;
    Some(format!("'{typed}' is an Apache Kafka config, and Flotilla does not need it: {why}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The keys of the sample files of Kafka 3 and 4.
    const SAMPLE: &str = "process.roles node.id broker.id controller.quorum.bootstrap.servers listeners \
        inter.broker.listener.name advertised.listeners controller.listener.names listener.security.protocol.map \
        num.network.threads num.io.threads socket.send.buffer.bytes socket.receive.buffer.bytes socket.request.max.bytes \
        log.dirs num.partitions num.recovery.threads.per.data.dir offsets.topic.replication.factor \
        share.coordinator.state.topic.replication.factor share.coordinator.state.topic.min.isr \
        transaction.state.log.replication.factor transaction.state.log.min.isr log.flush.interval.messages \
        log.flush.interval.ms log.retention.hours log.retention.bytes log.segment.bytes log.retention.check.interval.ms \
        zookeeper.connect zookeeper.connection.timeout.ms group.initial.rebalance.delay.ms";

    #[test]
    fn each_key_of_the_sample_files_is_a_cluster_config_or_is_explained() {
        for key in SAMPLE.split_whitespace() {
            assert_ne!(cluster::find(key).is_some(), explain(key).is_some(), "{key}");
        }
        assert_eq!(explain("log.retension.ms"), None);
    }
}
