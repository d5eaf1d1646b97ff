//! The flags of the commands that test a cluster.

use std::time::Duration;

use clap::Args;
use flotilla_ops::input::units::{self, UnitError};

use super::Bootstrap;

/// The flags of `flotilla verify`.
#[derive(Clone, Debug, Args)]
pub struct VerifyArgs {
    /// Use this topic, and keep it afterwards. Default: a new topic, which is deleted at the end unless the test fails.
    #[arg(long)]
    pub topic: Option<String>,
    /// Stop after this time, in seconds or with a unit, such as 5m. Default: run until Ctrl-C.
    #[arg(long, value_name = "N", visible_alias = "duration", value_parser = units::seconds)]
    pub seconds: Option<Duration>,
    /// The brokers to connect to.
    #[command(flatten)]
    pub at: Bootstrap,
}

/// The flags of `flotilla bench`.
#[derive(Clone, Debug, Args)]
pub struct BenchArgs {
    /// How long to measure, in seconds or with a unit, such as 5m.
    #[arg(long, value_name = "N", visible_alias = "duration", default_value = "10", value_parser = units::seconds)]
    pub seconds: Duration,
    /// Size of each record.
    #[arg(long, value_name = "BYTES", visible_alias = "record-size", default_value_t = 1024, value_parser = record_size)]
    pub records_of: u32,
    /// The number of partitions of the temporary topic that the benchmark creates. Each partition has one batch in flight
    /// at a time.
    #[arg(long, value_name = "N", default_value_t = 6, value_parser = clap::value_parser!(u32).range(1..=64))]
    pub partitions: u32,
    /// The brokers to connect to.
    #[command(flatten)]
    pub at: Bootstrap,
}

fn record_size(text: &str) -> Result<u32, UnitError> {
    let bytes = u32::try_from(units::size(text, 1)?).ok();
    bytes.filter(|bytes| (1..=1_000_000).contains(bytes)).ok_or(UnitError::Range("1 byte to 1 MB"))
}
