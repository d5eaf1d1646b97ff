//! The commands and flags of `broker`. Scripts use their names: add new ones, and don't rename old ones.

use std::path::PathBuf;

use clap::{Parser, Subcommand};
use flotilla_ops::flags::recover::RecoverArgs;

mod accounts;
mod acl;
mod backups;
mod bootstrap;
mod bucket;
mod checks;
mod dev;
mod groups;
mod links;
mod listener;
mod queues;
mod quotas;
mod records;
mod schemas;
mod serve;
mod tokens;
mod topics;
mod transactions;
mod users;
mod work;

pub use accounts::AccountArgs;
pub(super) use acl::pattern;
pub use acl::{AclCommand, RightArgs};
pub use backups::{BackupCommand, BackupLocation, RestoreArgs};
pub use bootstrap::Bootstrap;
pub(super) use bootstrap::token_login;
pub use bucket::BucketArgs;
pub use checks::{BenchArgs, VerifyArgs};
pub(crate) use dev::DEFAULT_HTTP;
pub use dev::{ClusterArgs, DevArgs, DevCommand, DevNodeArgs};
pub use groups::{GroupCommand, RedriveArgs, RedriveOptions, ResetArgs};
pub use links::{LinkArgs, LinkCommand, SaslMechanism, SourceArgs, TopicPatterns};
pub use listener::ListenerSetting;
pub use queues::{CreateQueueArgs, JobFilter, JobQueueCommand, SendArgs};
pub use quotas::{QuotaCommand, WhoseArgs};
pub use records::{ConsumeArgs, ProduceArgs};
pub use schemas::SchemaArgs;
pub use serve::{BrokerOptions, ServeArgs};
pub use tokens::TokenArgs;
pub(crate) use topics::setting;
pub use topics::{TopicCommand, TrimArgs};
pub use transactions::TransactionCommand;
pub use users::{KeyCommand, UserCommand};
pub use work::WorkArgs;

/// A Kafka-protocol broker in which every partition is a Raft group.
#[derive(Debug, Parser)]
#[command(name = "broker", version, before_help = EXAMPLES, max_term_width = 110)]
pub struct BrokerCli {
    /// The command to run.
    #[command(subcommand)]
    pub command: Command,
}

/// The commands of `broker`.
#[derive(Debug, Subcommand)]
#[expect(clippy::large_enum_variant, reason = "a process has one")]
pub enum Command {
    /// Run one broker of a cluster until it is stopped by SIGTERM or Ctrl-C.
    Serve(Box<ServeArgs>),
    /// All commands that `flotilla` has, too.
    #[command(flatten)]
    Queue(QueueCommand),
    /// Completions and man pages.
    #[command(flatten)]
    Manual(flotilla_ops::flags::manual::ManualCommand),
}

/// The commands for the queue and its files.
#[derive(Debug, Subcommand)]
pub enum QueueCommand {
    /// Run a local test cluster of three managers and three brokers. Its subcommands kill, pause or disconnect nodes.
    Dev(Box<DevArgs>),
    /// Send records to a topic. Each line of standard input becomes a record.
    Produce(ProduceArgs),
    /// Print the records of a topic, one per line.
    Consume(ConsumeArgs),
    /// Check a cluster for data loss: send numbered records and read them back, for example while you kill brokers. Exits
    /// with 0 only if no record was lost, duplicated or reordered.
    Verify(VerifyArgs),
    /// Measure the throughput and the latency of producing records.
    Bench(BenchArgs),
    /// Create, alter, list, describe and delete topics.
    #[command(subcommand)]
    Topic(TopicCommand),
    /// List, describe, configure, reset and delete consumer groups and share groups.
    #[command(subcommand)]
    Group(GroupCommand),
    /// Create job queues, send jobs, and run a command for each job.
    #[command(subcommand)]
    Queue(Box<JobQueueCommand>),
    /// List, describe and abort transactions.
    #[command(subcommand)]
    Transaction(TransactionCommand),
    /// Replicate an Apache Kafka or Flotilla cluster with its offsets preserved, to migrate or to keep a standby cluster.
    #[command(subcommand)]
    Link(Box<LinkCommand>),
    /// Restore the backup in a bucket into a cluster, with the original offsets. The command only reads from the bucket,
    /// and is safe to repeat.
    Restore(Box<RestoreArgs>),
    /// List the backups in a bucket, and prune old backups. Needs no running cluster.
    #[command(subcommand)]
    Backup(Box<BackupCommand>),
    /// Create, list and delete users that authenticate with a password, and their access keys.
    #[command(subcommand)]
    User(UserCommand),
    /// List, add and remove ACLs, which define what each user may do.
    #[command(subcommand)]
    Acl(AclCommand),
    /// List, set and remove quotas, which limit how many bytes per second clients may produce and consume.
    #[command(subcommand)]
    Quota(QuotaCommand),
    /// Dump, verify, recover or migrate the logs in a broker's data directory.
    #[command(subcommand)]
    Log(LogCommand),
    /// Print the cluster's id. The development image's `kafka-cluster` calls this command.
    #[command(hide = true)]
    ClusterId(Bootstrap),
}

/// The commands of `flotilla log`.
#[derive(Debug, Subcommand)]
pub enum LogCommand {
    /// Print the log of a partition as text, one line per entry. The command only reads, so the broker may be running. The
    /// output is the same for all replicas of a partition.
    Dump {
        /// The data directory of a broker.
        data_dir: PathBuf,
        /// The topic.
        #[arg(long)]
        topic: String,
        /// The partition.
        #[arg(long, value_name = "N")]
        partition: u32,
    },
    /// Check all files in a data directory for damage. The command only reads, so the broker may be running. Exit codes: 0
    /// intact, 1 damaged, 2 the directory cannot be checked.
    Verify {
        /// The data directory of a broker.
        data_dir: PathBuf,
        /// Print JSON instead of text.
        #[arg(long)]
        json: bool,
    },
    /// Repair damaged logs that have no other replica, or recover partitions after a majority of their disks is lost.
    ///
    /// Damaged records are lost, and so is any data that was only on the lost disks. Stop the broker first. Without --yes,
    /// the command only shows what it would do.
    /// Exit codes: 0 recovered or previewed, 1 nothing needs to be recovered from this disk, 2 the directory cannot be
    /// used.
    Recover(RecoverArgs),
    /// Convert a data directory of an earlier version to the current format.
    ///
    /// Stop all nodes of the cluster first, and migrate each directory. If the command is interrupted, run it again. Exit
    /// codes: 0 converted or already current, 1 damaged, 2 the directory cannot be migrated.
    Migrate {
        /// The data directory of a stopped broker, or the directory that was given to `flotilla dev --data`.
        data_dir: PathBuf,
    },
}

const EXAMPLES: &str = "\
Examples:
  broker dev                                       run a local test cluster
  broker dev --brokers 1                           the same with a single broker
  broker dev kill 2                                kill a broker of that cluster; `start 2` starts it again
  broker topic create lines --partitions 6         create a topic through 127.0.0.1:9092
  seq 1000 | broker produce lines                  send each line as a record
  broker consume lines --from-beginning
  broker topic describe lines --json
  broker group describe readers                    show the offsets and the lag of a consumer group
  broker user create ann                           create a user with a password
  broker acl allow ann read --topic lines --group readers
  broker log dump DATA_DIR --topic lines --partition 0
  broker log verify DATA_DIR";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commands_and_flags_that_scripts_use_are_accepted() {
        let lines = [
            "broker serve --id 1 --listen 127.0.0.1:7001 --kafka 127.0.0.1:9092 --http 127.0.0.1:8001 --advertise localhost:9092 \
             --rack eu-west-1a --managers 101=127.0.0.1:7101,102=127.0.0.1:7102,103=127.0.0.1:7103 --data DIR",
            "broker serve --id 1 --listen 0.0.0.0:7001 --insecure-listen --advertise-peer broker-1:7001 --kafka 0.0.0.0:9092 \
             --advertise broker-1:9092 --outside 0.0.0.0:19092 --outside-brokers 1=localhost:19092,2=localhost:19093 \
             --managers 101=manager-1:7101 --data DIR",
            "flotilla topic create NAME --partitions 6 --replicas 3 --bootstrap 127.0.0.1:9092",
            "flotilla topic create NAME --config retention.ms=5000 --config cleanup.policy=compact",
            "flotilla topic alter NAME --partitions 12",
            "flotilla topic alter NAME --replicas 3",
            "flotilla topic create NAME -p 6 -r 3 -c retention.ms=7d --bootstrap-server localhost",
            "flotilla topic produce NAME -k K -H a=b -H c:d -p 1 --brokers a,b",
            "flotilla topic consume NAME -o -5 -n 2 -p 0,1 -f %k",
            "flotilla consume NAME --since -1h --max-messages 5",
            "flotilla group reset-offsets NAME --shift-by -5 --execute",
            "flotilla group reset-offsets NAME --to 2026-03-01T10:00 --dry-run",
            "broker serve --id 1 --listen localhost --kafka localhost:9092 --managers 101=localhost --data DIR --log-format json",
            "flotilla topic alter NAME --config retention.ms=5000 --reset retention.bytes",
            "flotilla produce NAME --key K --partition 3",
            "flotilla produce NAME one two --bootstrap 127.0.0.1:9092 --json",
            "flotilla consume NAME --from-beginning --json",
            "flotilla consume NAME --group G --count 10 --follow",
            "flotilla verify --seconds 10 --json",
            "flotilla verify --topic NAME",
            "flotilla bench --seconds 10 --records-of 1024 --partitions 6",
            "flotilla topic list --bootstrap 127.0.0.1:9092 --json",
            "flotilla topic describe NAME --bootstrap 127.0.0.1:9092",
            "flotilla topic delete NAME --bootstrap 127.0.0.1:9092",
            "flotilla topic list --internal",
            "flotilla group list --json",
            "flotilla group describe NAME --bootstrap 127.0.0.1:9092",
            "flotilla group reset-offsets NAME --to earliest",
            "flotilla group reset-offsets NAME --to 5000 --topic lines --partition 0",
            "flotilla group delete NAME --yes",
            "flotilla user create NAME",
            "flotilla user create NAME --new-password-file Cargo.toml --user NAME --password-file Cargo.toml",
            "flotilla user list --json",
            "flotilla user delete NAME --yes",
            "flotilla acl list --json",
            "flotilla acl allow NAME read,describe --topic lines --topic team-* --group readers",
            "flotilla acl deny * all --cluster --from 10.0.0.1",
            "flotilla acl remove NAME write --topic * --bootstrap 127.0.0.1:9092",
            "flotilla log dump DATA_DIR --topic NAME --partition 0",
            "flotilla log verify DATA_DIR --json",
            "flotilla dev",
            "flotilla dev --data DIR --kafka-port 19092",
            "flotilla dev --base-port 20000",
            "flotilla dev --brokers 1",
            "flotilla dev --verify",
            "flotilla dev --allow-host queue.example.com,*.localhost",
            "flotilla dev kill 2",
            "flotilla dev start 101 --http 127.0.0.1:20009,127.0.0.1:20010",
        ];
        for line in lines {
            let parsed = BrokerCli::try_parse_from(line.split_whitespace());
            assert!(parsed.is_ok(), "{line}: {:?}", parsed.err());
        }
    }

    #[test]
    fn invalid_flags_are_refused_before_anything_starts() {
        let lines = [
            "broker",
            "broker serve --id 1",
            "flotilla acl allow NAME read",
            "flotilla acl allow NAME fly --topic lines",
            "broker serve --id 2147483648 --listen 127.0.0.1:1 --kafka 127.0.0.1:2 --managers 1=a:1 --data D",
            "broker serve --id 1 --listen 127.0.0.1:1 --kafka 127.0.0.1:2 --managers nonsense --data D",
            "broker serve --id 1 --listen 127.0.0.1:1 --kafka 127.0.0.1:2 --managers 1=a:1 --data D --outside 127.0.0.1:3",
            "flotilla topic create lines --partitions 0",
            "flotilla topic create lines --replicas 8",
            "flotilla topic create lines --config retention.ms",
            "flotilla topic alter lines",
            "flotilla topic create lines --config retention.ms=7x",
            "flotilla consume lines --last 5 --group readers",
            "flotilla consume lines --format %z",
            "flotilla group reset-offsets readers --to latest --shift-by 1",
            "broker serve --id 1 --listen 1 --kafka 2 --managers 9=a --data d1,d2",
            "broker serve --id 1 --listen 1 --kafka 2 --managers 9=a --data D --advertise 0.0.0.0:9092",
            "flotilla topic alter lines --partitions 3 --reset retention.ms",
            "flotilla produce lines --partition -1",
            "flotilla consume lines --count 0",
            "flotilla group reset-offsets readers",
            "flotilla group reset-offsets readers --to -1",
            "flotilla group reset-offsets readers --to latest --partition 0",
            "flotilla user create",
            "flotilla user create *",
            "flotilla user create ann --password secret",
            "flotilla topic list --user ann",
            "flotilla topic list --user ann --password-file /no/such/file",
            "flotilla dev --base-port 20000 --kafka-port 9092",
            "flotilla dev --kafka-port 65534",
            "flotilla dev --brokers 0",
            "flotilla dev kill",
            "flotilla dev --brokers 1 kill 1",
        ];
        for line in lines {
            let parsed = BrokerCli::try_parse_from(line.split_whitespace());
            assert_eq!(parsed.map(|_| ()).map_err(|error| error.exit_code()), Err(2), "{line}");
        }
    }
}
