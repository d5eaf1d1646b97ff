//! Runs beside each transaction coordinator on this broker, and sends the markers that it asks for.

use core::convert::Infallible;
use core::future::pending;
use std::sync::Arc;
use std::time::Duration;

use broker_coordinators::calls::Way;
use broker_coordinators::coordinator::CoordinatorError;
use broker_coordinators::transaction::{
    Delivery, Reply, Request, TransactionReader, TransactionRuntime, markers,
};
use flotilla_ops::task;
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::host::Host;
use super::limits;
use crate::backend::ClusterBackend;
use crate::overdue::describe_partition;

/// The pause while the coordinator is overloaded.
const BACKOFF: Duration = Duration::from_millis(10);

/// The background work of one coordinator, as long as it is polled.
pub(crate) async fn run(
    backend: Arc<ClusterBackend>,
    runtime: TransactionRuntime,
    reader: TransactionReader,
) -> Infallible {
    tokio::select! {
        never = deliver_all(&backend, &runtime) => never,
        never = limits::keep(&runtime, &reader, backend.client.view().clone()) => never,
    }
}

async fn deliver_all(backend: &Arc<ClusterBackend>, runtime: &TransactionRuntime) -> Infallible {
    let mut attempts = JoinSet::new();
    loop {
        match runtime.handle(Request::Markers).await {
            Ok(Reply::Markers(deliveries)) => deliveries.into_iter().for_each(|delivery| {
                attempts.spawn(task::named(
                    "transaction markers",
                    deliver(backend.clone(), runtime.clone(), delivery),
                ));
            }),
            Err(CoordinatorError::Overloaded) => sleep(BACKOFF).await,
            Ok(Reply::Result(_)) | Err(_) => return pending().await,
        }
        while attempts.try_join_next().is_some() {}
    }
}

/// Makes one attempt, and reports it.
async fn deliver(backend: Arc<ClusterBackend>, runtime: TransactionRuntime, delivery: Delivery) {
    let Delivery { id, marker, participants } = delivery;
    let confirmed = markers::send(&Host(&backend), marker, &participants, Way::Any).await;
    let waiting = &backend.registry().overdue.markers;
    match markers::missing(&participants, &confirmed).first() {
        Some(missing) => waiting.failed(id.clone(), || {
            let partition = describe_partition(&backend.metadata(), backend.handle(), *missing);
            format!("a marker has not reached {partition}. Check the network, and the disks of its replicas")
        }),
        None => waiting.done(&id),
    }
    let _ = runtime.with(|coordinator, now| coordinator.marked(now, id, marker.txn, &confirmed));
}
