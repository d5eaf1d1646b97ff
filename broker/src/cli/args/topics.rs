//! The commands about topics.

use broker_client::offsets::Target;
use clap::{Args, Subcommand};
use flotilla_ops::input::{trim, units};

use super::groups::target;
use super::{Bootstrap, ConsumeArgs, ProduceArgs};

/// The commands of `flotilla topic`.
#[derive(Debug, Subcommand)]
pub enum TopicCommand {
    /// Create topics. Returns when every partition has a leader.
    Create {
        /// The topics' names.
        #[arg(required = true)]
        name: Vec<String>,
        /// Do not fail if a topic already exists. The existing topic is left unchanged.
        #[arg(long)]
        if_not_exists: bool,
        /// Number of partitions. Default: the broker's --default-partitions.
        #[arg(long, short, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=10_000))]
        partitions: Option<u32>,
        /// The replication factor. Default: the broker's --default-replicas.
        #[arg(long, short, visible_alias = "replication-factor", value_name = "N", value_parser = clap::value_parser!(u16).range(1..=7))]
        replicas: Option<u16>,
        /// A topic config, by its Kafka name, such as retention.ms=7d or retention.bytes=1G. May be repeated.
        #[arg(long, short, visible_alias = "topic-config", value_name = "NAME=VALUE", value_parser = setting)]
        config: Vec<(String, String)>,
        /// The broker to connect to.
        #[command(flatten)]
        at: Bootstrap,
    },
    /// Change the configs or the replication factor of topics, or add partitions to them.
    Alter {
        /// The topics' names.
        #[arg(required = true)]
        name: Vec<String>,
        /// The new total number of partitions. Afterwards, records with the same key may go to a different partition.
        #[arg(long, short, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=10_000),
              required_unless_present_any = ["config", "reset", "replicas", "unpin"],
              conflicts_with_all = ["config", "reset", "replicas"])]
        partitions: Option<u32>,
        /// The new replication factor. New replicas are filled in the background.
        #[arg(long, short, visible_alias = "replication-factor", value_name = "N",
              value_parser = clap::value_parser!(u8).range(1..=7), conflicts_with_all = ["config", "reset"])]
        replicas: Option<u8>,
        /// Let the managers balance the partitions whose brokers you have chosen.
        #[arg(long, conflicts_with_all = ["partitions", "replicas", "config", "reset", "dry_run"])]
        unpin: bool,
        /// A topic config to change, such as retention.ms=7d. May be repeated.
        #[arg(long, short, visible_alias = "topic-config", value_name = "NAME=VALUE", value_parser = setting)]
        config: Vec<(String, String)>,
        /// A topic config to reset to its default. May be repeated.
        #[arg(long, value_name = "NAME")]
        reset: Vec<String>,
        /// Change nothing, and only report how many records a shorter retention or compaction would delete.
        #[arg(long, conflicts_with_all = ["partitions", "replicas"])]
        dry_run: bool,
        /// Do not ask for confirmation before a shorter retention or compaction deletes records.
        #[arg(long)]
        yes: bool,
        /// The broker to connect to.
        #[command(flatten)]
        at: Bootstrap,
    },
    /// List the topics.
    List {
        /// List internal topics, too.
        #[arg(long)]
        internal: bool,
        /// The broker to connect to.
        #[command(flatten)]
        at: Bootstrap,
    },
    /// Show the configs and the partitions of topics: offsets, sizes, leaders, and which replicas are lagging (BEHIND),
    /// unreachable (AWAY) or damaged.
    Describe {
        /// The topics' names.
        #[arg(required = true)]
        name: Vec<String>,
        /// Also show the configs that have their default values.
        #[arg(long, short)]
        all: bool,
        /// The broker to connect to.
        #[command(flatten)]
        at: Bootstrap,
    },
    /// Permanently delete the oldest records of topics. Asks for confirmation in a terminal.
    Trim(TrimArgs),
    /// Permanently delete topics and all their records. Asks for confirmation in a terminal.
    Delete {
        /// The topics' names.
        #[arg(required = true)]
        name: Vec<String>,
        /// Do not fail if a topic does not exist.
        #[arg(long)]
        if_exists: bool,
        /// Delete without confirmation.
        #[arg(long)]
        yes: bool,
        /// The broker to connect to.
        #[command(flatten)]
        at: Bootstrap,
    },
    /// The same as the command `produce`.
    Produce(ProduceArgs),
    /// The same as the command `consume`.
    Consume(ConsumeArgs),
}

/// The flags of `flotilla topic trim`.
#[derive(Debug, Args)]
pub struct TrimArgs {
    /// The topics' names.
    #[arg(required = true)]
    pub name: Vec<String>,
    /// The first record to keep: an offset, or a time such as 2026-03-01T14:30 (UTC) or 7d for a week ago. The value end
    /// deletes all records.
    #[arg(long, visible_alias = "offset", value_name = "OFFSET|TIME", value_parser = first_kept)]
    pub to: Target,
    /// Trim only these partitions.
    #[arg(long, short, visible_alias = "partitions", value_name = "N,...", value_delimiter = ',',
          value_parser = |text: &str| trim(text).parse::<i32>())]
    pub partition: Vec<i32>,
    /// Delete nothing, and only report what would be deleted.
    #[arg(long)]
    pub dry_run: bool,
    /// Delete without confirmation.
    #[arg(long)]
    pub yes: bool,
    /// The broker to connect to.
    #[command(flatten)]
    pub at: Bootstrap,
}

fn first_kept(text: &str) -> Result<Target, &'static str> {
    target(text)
        .map_err(|_| "use end, an offset from 0, a time such as 2026-03-01T14:30 or 7d, or @UNIX_TIME")
}

/// Splits NAME=VALUE, and converts a duration or a size to Kafka's number.
pub(crate) fn setting(text: &str) -> Result<(String, String), String> {
    let (name, value) = text.split_once('=').ok_or("write NAME=VALUE")?;
    Ok((trim(name).to_owned(), units::config_value(trim(name), value).map_err(|why| why.to_string())?))
}
