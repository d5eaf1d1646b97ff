//! Converts what all requests of transactional producers have in common.

use broker_core::service::ProducerIdentity;
use broker_core::service::transaction::{Protocol, TransactionError, TransactionalId, TxnProducer};
use manager_metadata::access::Operation;

use super::call::Call;
use crate::authorizer::Authorizer;
use crate::late::{Late, Step};

/// The sender of a request, if the client may write with its transactional id.
///
/// # Errors
/// [`TransactionError::Denied`].
pub(super) fn producer(
    authorizer: &Authorizer<'_>,
    id: &str,
    (producer_id, epoch): (i64, i16),
    is_v2: bool,
) -> Result<TxnProducer, TransactionError> {
    authorizer.transactional_id(Operation::Write, id)?;
    let protocol = if is_v2 { Protocol::V2 } else { Protocol::V1 };
    Ok(TxnProducer {
        id: TransactionalId::new(id),
        identity: ProducerIdentity { id: producer_id, epoch },
        protocol,
    })
}

/// Does the work of a request for its sender.
///
/// # Errors
/// If the request is [late](crate::late).
pub(super) async fn unless_late<F: Future>(
    call: &Call<'_>,
    sender: TxnProducer,
    step: Step,
    work: impl FnOnce(TxnProducer) -> F,
) -> Result<F::Output, Late> {
    call.context.newest.unless_late(&call.session.standing, &sender.clone(), step, work(sender)).await
}
