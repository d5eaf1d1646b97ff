//! DeleteQueue and PurgeQueue, with the steps of `flotilla queue delete` and `flotilla queue purge --running`.

use broker_core::service::share::Purge;
use broker_gateway_admin::{CHANGE_WITHIN, queue_refusal};
use broker_queues::QueueError;

use super::QueueRequest;
use crate::call::Call;
use crate::error::SqsError;

pub(crate) async fn delete_queue(call: &Call, request: QueueRequest) -> Result<(), SqsError> {
    let name = call.queue_name(request.queue_url.as_deref())?;
    call.admin().check_queue_deleter(&call.principal, name)?;

    // The topic of a queue whose creation or deletion was interrupted can be deleted too.
    call.catch_up().await?;
    if !call.gateway.backend.topic_configs(name).is_some_and(|configs| configs.set.has_sqs_configs()) {
        call.queue(name).await?;
    }

    let client = call.gateway.client.with_timeout(CHANGE_WITHIN);
    let queues = call.gateway.queues.with_client(&client);
    let topics = queues.plan_deletion(name).await.map_err(refusal)?;
    call.admin().check_deleted_parts(&call.principal, name, &topics).await?;

    queues.delete(name, &topics).await.map_err(refusal)?;
    // The client's requests may have gone to other brokers.
    call.catch_up().await
}

pub(crate) async fn purge_queue(call: &Call, request: QueueRequest) -> Result<(), SqsError> {
    let name = call.queue_name(request.queue_url.as_deref())?;
    call.check_worker(name)?;
    call.queue(name).await?;

    let jobs = call.admin().queue_jobs(&call.principal, name).await?;
    jobs.purge(Purge::WithRunning).await.map_err(refusal)?;
    Ok(())
}

fn refusal(error: QueueError) -> SqsError {
    match error {
        QueueError::Absent(_) => SqsError::no_queue(),
        error => queue_refusal(error).into(),
    }
}
