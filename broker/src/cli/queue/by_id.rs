//! Finds the job that the flag `--id` of `queue show` and `queue cancel` selects.

use broker_client::IfAbsent;
use broker_client::deduplication::{IdentifiedJob, unknown_id};
use broker_core::record::named::DeduplicationId;

use super::{check_exists, failure};
use crate::cli::args::Bootstrap;
use crate::cli::connect::{Wait, find_topic};
use crate::cli::failure::Failure;

/// Fails unless the queue remembers the id.
pub(super) fn find(name: &str, id: &DeduplicationId, at: &Bootstrap) -> Result<IdentifiedJob, Failure> {
    check_exists(name, at)?;

    let found = find_topic(name, IfAbsent::Fail, at)?.find_job(id).wait();
    let found = found.map_err(|error| failure("find a job of", name, error))?;
    found.ok_or_else(|| Failure::new(unknown_id(name, id)))
}
