//! The flags of the commands that send and read records.

use std::path::PathBuf;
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
    /// The topic. A missing topic is created if automatic topic creation is enabled, which is the default for `flotilla
    /// serve` and `flotilla dev`.
    pub topic: String,
    /// The records. If none are given, each line of standard input is a record. Byte order marks, the carriage returns of
    /// CRLF line endings, and empty lines are dropped from the input.
    #[arg(value_name = "RECORD")]
    pub records: Vec<String>,
    /// Send this whole file as one record, byte for byte. - is standard input. May be repeated.
    #[arg(long, value_name = "FILE", conflicts_with_all = ["records", "key_separator", "json_lines"])]
    pub file: Vec<PathBuf>,
    /// The key for all records. Records with the same key go to the same partition.
    #[arg(long, short)]
    pub key: Option<String>,
    /// Split each line into a key and a value at the first occurrence of this separator. \t stands for a tab.
    #[arg(long, short = 'K', value_name = "TEXT", conflicts_with = "key", value_parser = separator)]
    pub key_separator: Option<String>,
    /// A header to add to all records. May be repeated.
    #[arg(long, short = 'H', value_name = "NAME=VALUE", value_parser = header)]
    pub header: Vec<Header>,
    /// Read each line as a JSON object in the format of `consume --json`: {"key": "k", "value": "v", "headers": {"a":
    /// "b"}}. The object may also contain a partition and a timestamp in milliseconds. A null value is a tombstone, and
    /// an object or an array is sent as JSON text. Only in a line with an offset, as `consume --json` writes it, an
    /// array is a list of bytes. Downloads from the console, and the HTTP API's responses to reads, searches and
    /// leases, are accepted too.
    #[arg(long, conflicts_with_all = ["key_separator", "raw"])]
    pub json_lines: bool,
    /// Ignore the partition field of JSON lines, and choose each record's partition by its key.
    #[arg(long, requires = "json_lines", conflicts_with = "partition")]
    pub by_key: bool,
    /// Send each line byte for byte, including empty lines.
    #[arg(long)]
    pub raw: bool,
    /// The partition to send to. By default, the key determines the partition. Records without a key all go to one
    /// partition, so they keep their order.
    #[arg(long, short, value_name = "N", value_parser = clap::value_parser!(i32).range(0..))]
    pub partition: Option<i32>,
    /// Deliver the records to share groups only after this delay, such as 30s or 2h. The topic needs the config
    /// share.delivery.delay.ms, which `flotilla queue create` sets.
    #[arg(long, value_name = "DURATION", value_parser = |text: &str| units::duration(text, None))]
    pub delay: Option<Duration>,
    /// Like --delay, but deliver the records at this time: 2026-03-01T14:30 (UTC), 2026-03-01T14:30+01:00, or a Unix time.
    #[arg(long = "at", value_name = "TIME", conflicts_with = "delay", value_parser = due_time)]
    pub due_ms: Option<i64>,
    /// Read each value as JSON, and encode it with the latest schema of this subject, such as TOPIC-value.
    #[arg(long, value_name = "SUBJECT", conflicts_with = "raw")]
    pub schema: Option<String>,
    /// The message type to use from a Protobuf schema. Default: the first message in the schema.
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
    /// Print all records in the topic, and then exit. With --group, this applies only to partitions in which the group has
    /// no committed offset. To rewind a group, use `flotilla group reset-offsets`.
    #[arg(long, group = "start")]
    pub from_beginning: bool,
    /// Print the records from this offset in each partition, and then exit. The value is a number, start, end, or -N for N
    /// offsets before the end.
    #[arg(
        long,
        short,
        value_name = "OFFSET",
        group = "start",
        conflicts_with = "group",
        allow_negative_numbers = true,
        value_parser = start
    )]
    pub offset: Option<Target>,
    /// Print the records since this time, and then exit. For example: 2026-03-01T14:30 (UTC), or 1h for an hour ago.
    #[arg(long, value_name = "TIME", group = "start", conflicts_with = "group", allow_hyphen_values = true,
          value_parser = time::parse)]
    pub since: Option<i64>,
    /// Print the newest N records across all partitions, and then exit.
    #[arg(long, value_name = "N", group = "start", conflicts_with = "group",
          value_parser = clap::value_parser!(u32).range(1..=1_000_000))]
    pub last: Option<u32>,
    /// Read only these partitions.
    #[arg(long, short, visible_alias = "partitions", value_name = "N,...", value_delimiter = ',', conflicts_with = "group",
          value_parser = |text: &str| trim(text).parse::<i32>())]
    pub partition: Vec<i32>,
    /// Consume as a member of this consumer group, starting at the group's committed offsets. A new group starts at the
    /// first record.
    #[arg(long, short)]
    pub group: Option<String>,
    /// Consume as a member of this share group, in which each record is delivered to one member. Each record is accepted
    /// once it is printed. A new group starts at the first record.
    #[arg(long, value_name = "GROUP", conflicts_with_all = ["group", "start", "partition", "isolation"])]
    pub share: Option<String>,
    /// Keep waiting for new records instead of exiting at the end of the topic. This is the default unless you
    /// set --group or a start position.
    #[arg(long)]
    pub follow: bool,
    /// Exit after this many records.
    #[arg(long, short = 'n', visible_aliases = ["num", "max-messages"], value_name = "N",
          value_parser = clap::value_parser!(u64).range(1..))]
    pub count: Option<u64>,
    /// The output format of a record, such as '%p:%o %k=%v\n'. Placeholders: %k key, %v value, %h headers, %K key length,
    /// %V value length, %t topic, %p partition, %o offset, %T timestamp in milliseconds, %D timestamp as a date.
    #[arg(long, short, value_name = "FORMAT", conflicts_with = "json")]
    pub format: Option<Format>,
    /// The isolation level: read_committed, or read_uncommitted to also print the records of open and aborted transactions.
    #[arg(long, visible_alias = "isolation-level", value_name = "LEVEL", default_value = "read_committed")]
    pub isolation: broker_core::record::Isolation,
    /// Print keys and values as raw bytes, even if a schema registry is configured.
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
        .ok_or("the separator must not be empty or contain a newline")
}
