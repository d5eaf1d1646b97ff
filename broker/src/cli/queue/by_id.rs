//! Finds the job that the flag `--id` of `queue show` and `queue cancel` selects.

use broker_client::IfAbsent;
use broker_client::deduplication::unknown_id;
use broker_client::queues::JobId;
use broker_core::record::named::DeduplicationId;

use super::{check_exists, failure};
use crate::cli::args::Bootstrap;
use crate::cli::connect::{Wait, find_topic};
use crate::cli::failure::Failure;

/// The job with the deduplication id, or else `jobs`. Also returns whether the id belongs to a cancelled job.
pub(super) fn selected(
    name: &str,
    jobs: Vec<JobId>,
    id: Option<&DeduplicationId>,
    at: &Bootstrap,
) -> Result<(Vec<JobId>, bool), Failure> {
    let Some(id) = id else { return Ok((jobs, false)) };
    check_exists(name, at)?;

    let found = find_topic(name, IfAbsent::Fail, at)?.find_job(id).wait();
    let found = found.map_err(|error| failure("find a job of", name, error))?;
    let job = found.ok_or_else(|| Failure::new(unknown_id(name, id)))?;
    Ok((vec![job.id], job.is_cancelled))
}
