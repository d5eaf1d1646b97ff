//! The flags of the commands that send and read records.

use std::time::Duration;

use broker_client::offsets::Target;
use broker_core::record::builder::Header;
use clap::Args;
use flotilla_ops::input::{time, trim, units};

use super::Bootstrap;
use super::groups::target;
use super::schemas::SchemaArgs;
use crate::cli::format::{Format, unescape};

/// The flags of `flotilla produce`.
#[derive(Clone, Debug, Args)]
pub struct ProduceArgs {
    /// The topic. If it does not exist, the broker creates it, unless automatic creation is turned off.
    pub topic: String,
    /// The records. Without any, each line of standard input is a record. A byte order mark, the carriage returns of CRLF and empty
    /// lines are dropped.
    #[arg(value_name = "RECORD")]
    pub records: Vec<String>,
    /// The key of all records. Records with the same key go to the same partition.
    #[arg(long, short)]
    pub key: Option<String>,
    /// Each line is a key, this separator and a value. \t stands for a tab.
    #[arg(long, short = 'K', value_name = "TEXT", conflicts_with = "key", value_parser = separator)]
    pub key_separator: Option<String>,
    /// A header of all records. May be repeated.
    #[arg(long, short = 'H', value_name = "NAME=VALUE", value_parser = header)]
    pub header: Vec<Header>,
    /// Each line is an object as `consume --json` prints it: {"key": "k", "value": "v", "headers": {"a": "b"}}. It may also have
    /// a partition and a timestamp in milliseconds. A null value is a tombstone, a list holds bytes, and an object is sent as its
    /// JSON. Downloads of the console and responses of the HTTP API are read too.
    #[arg(long, conflicts_with_all = ["key_separator", "raw"])]
    pub json_lines: bool,
    /// Ignore the partitions that the lines name, so that each record goes to that of its key.
    #[arg(long, requires = "json_lines", conflicts_with = "partition")]
    pub by_key: bool,
    /// Send each line byte for byte, also an empty one.
    #[arg(long)]
    pub raw: bool,
    /// The partition. Default: that of the key. Records without a key all go to one partition, so they keep their order.
    #[arg(long, short, value_name = "N", value_parser = clap::value_parser!(i32).range(0..))]
    pub partition: Option<i32>,
    /// Workers of share groups get the records only after this delay, such as 30s or 2h. The topic needs the config
    /// share.delivery.delay.ms, which `flotilla queue create` sets.
    #[arg(long, value_name = "DURATION", value_parser = |text: &str| units::duration(text, None))]
    pub delay: Option<Duration>,
    /// Like --delay, but until this time: 2026-03-01T14:30 (UTC), 2026-03-01T14:30+01:00, or a Unix time.
    #[arg(long = "at", value_name = "TIME", conflicts_with = "delay", value_parser = due_time)]
    pub due_ms: Option<i64>,
    /// Each value is JSON, and is encoded in the latest schema of this subject, such as TOPIC-value.
    #[arg(long, value_name = "SUBJECT", conflicts_with = "raw")]
    pub schema: Option<String>,
    /// The message of a Protobuf schema. Default: the first.
    #[arg(long, value_name = "NAME", requires = "schema")]
    pub message: Option<String>,
    /// Like --schema, for the keys.
    #[arg(long, value_name = "SUBJECT", conflicts_with = "raw")]
    pub key_schema: Option<String>,
    /// Like --message, for the keys.
    #[arg(long, value_name = "NAME", requires = "key_schema")]
    pub key_message: Option<String>,
    /// The schemas of records.
    #[command(flatten)]
    pub schemas: SchemaArgs,
    /// The broker to connect to.
    #[command(flatten)]
    pub at: Bootstrap,
}

/// The flags of `flotilla consume`.
#[derive(Clone, Debug, Args)]
pub struct ConsumeArgs {
    /// The topic.
    pub topic: String,
    /// Print all records that the topic has, and end. With --group, this applies only to partitions in which the group has no
    /// offset; `flotilla group reset-offsets` moves a group back.
    #[arg(long, group = "start")]
    pub from_beginning: bool,
    /// Print each partition from this offset on, and end: a number, start, end, or -N for N offsets before the end.
    #[arg(
        long,
        short,
        value_name = "OFFSET",
        group = "start",
        conflicts_with = "group",
        allow_negative_numbers = true
    , value_parser = start)]
    pub offset: Option<Target>,
    /// Print the records from this time on, and end: 2026-03-01T14:30 (UTC), or 1h for an hour ago.
    #[arg(long, value_name = "TIME", group = "start", conflicts_with = "group", allow_hyphen_values = true,
          value_parser = time::parse)]
    pub since: Option<i64>,
    /// Print the newest N records of all partitions together, and end.
    #[arg(long, value_name = "N", group = "start", conflicts_with = "group",
          value_parser = clap::value_parser!(u32).range(1..=1_000_000))]
    pub last: Option<u32>,
    /// Read only these partitions.
    #[arg(long, short, visible_alias = "partitions", value_name = "N,...", value_delimiter = ',', conflicts_with = "group",
          value_parser = |text: &str| trim(text).parse::<i32>())]
    pub partition: Vec<i32>,
    /// Share the partitions with the other consumers of this group, and continue where the group has stopped. A new
    /// group begins with the first record.
    #[arg(long, short)]
    pub group: Option<String>,
    /// Work as a member of this share group: take records that no other member gets, and accept each once it is printed. A new
    /// group begins with the first record.
    #[arg(long, value_name = "GROUP", conflicts_with_all = ["group", "start", "partition", "isolation"])]
    pub share: Option<String>,
    /// Wait for new records after the last one. This is the default if no flag says where to begin.
    #[arg(long)]
    pub follow: bool,
    /// End after this many records.
    #[arg(long, short = 'n', visible_aliases = ["num", "max-messages"], value_name = "N",
          value_parser = clap::value_parser!(u64).range(1..))]
    pub count: Option<u64>,
    /// How to print a record, as in '%p:%o %k=%v\n'. %k key, %v value, %h headers, %K and %V their lengths, %t topic, %p
    /// partition, %o offset, %T timestamp in milliseconds, %D the same as a date.
    #[arg(long, short, value_name = "FORMAT", conflicts_with = "json")]
    pub format: Option<Format>,
    /// read_committed, or read_uncommitted to print the records of open and aborted transactions, too.
    #[arg(long, visible_alias = "isolation-level", value_name = "LEVEL", default_value = "read_committed")]
    pub isolation: broker_core::record::Isolation,
    /// Print the bytes of keys and values, although there is a schema registry.
    #[arg(long)]
    pub raw: bool,
    /// The schemas of records.
    #[command(flatten)]
    pub schemas: SchemaArgs,
    /// The broker to connect to.
    #[command(flatten)]
    pub at: Bootstrap,
}

/// Reads where a consumer begins in each partition.
fn start(text: &str) -> Result<Target, &'static str> {
    match trim(text).parse::<i64>() {
        Ok(number) if number < 0 => Ok(Target::BeforeEnd(number.saturating_neg())),
        _ => target(text).map_err(|_| "use an offset, start, end, -N, or @TIME"),
    }
}

/// Reads the time at which a job is due. Other flags read `1h` as an hour ago, which no sender of a job means.
fn due_time(text: &str) -> Result<i64, &'static str> {
    let words = trim(text).to_ascii_lowercase();
    if units::duration(words.trim_start_matches(['@', '+', '-']).trim_end_matches("ago"), None).is_ok() {
        return Err("this is a duration: use --delay");
    }

    time::parse(text).map_err(|_| {
        "use a time such as 2026-03-01T14:30 (UTC) or 2026-03-01T14:30+01:00, or a Unix time of 10 or 13 digits"
    })
}

/// Splits `NAME=VALUE`, or rpk's `NAME:VALUE`. A name alone has a null value.
fn header(text: &str) -> Result<Header, &'static str> {
    let split = text.split_once('=').or_else(|| text.split_once(':'));
    match split.map_or((text, None), |(name, value)| (name, Some(value.into()))) {
        ("", _) => Err("write NAME=VALUE"),
        (name, value) => Ok((name.to_owned(), value)),
    }
}

fn separator(text: &str) -> Result<String, &'static str> {
    Some(unescape(text))
        .filter(|text| !text.is_empty() && !text.contains('\n'))
        .ok_or("use some text within a line")
}
