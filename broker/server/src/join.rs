//! Registers this broker with the managers.
//!
//! If they know it with another disk, it waits until an operator has replaced that. If they refuse it for any other
//! reason, it gives up. After a recovery of the managers, it tells them that it follows them.

use manager_metadata::join::{level_for_retry, until_decided};
use manager_metadata::{BrokerRegistration, ManagerClient, Metadata, RegisterBrokerRefused, Registration};

/// Registers the broker, and again if the metadata later has another disk for it. Returns when the node stops.
///
/// # Errors
/// When the managers refuse the broker. Another try would be refused too.
pub(super) async fn register(
    client: &ManagerClient,
    registration: &BrokerRegistration,
) -> Result<(), RegisterBrokerRefused> {
    let BrokerRegistration { replica, kafka, peer, .. } = registration;
    let mut knows = registration.knows;

    loop {
        let request = move |client: ManagerClient| {
            let registration = BrokerRegistration { knows, ..registration.clone() };
            async move { client.register_broker(registration).await }
        };
        let how = match until_decided(client, request).await {
            None => return Ok(()),
            Some(Ok(Registration::New)) => "new",
            Some(Ok(Registration::Changed)) => "changed",
            Some(Ok(Registration::Unchanged)) => "unchanged",
            Some(Err(reason @ RegisterBrokerRefused::OtherDisk { .. })) => {
                tracing::error!(%reason, "join: waiting for an operator");
                let is_mine = |metadata: &Metadata| {
                    metadata.broker(replica.node).is_some_and(|known| known.replica == *replica)
                };
                match client.view().clone().wait_for(is_mine).await {
                    Ok(_) => continue,
                    Err(_) => return Ok(()),
                }
            }
            Some(Err(RegisterBrokerRefused::TooOld(refused))) => {
                knows = level_for_retry(&refused).ok_or(RegisterBrokerRefused::TooOld(refused))?;
                continue;
            }
            Some(Err(reason)) => return Err(reason),
        };
        tracing::info!(broker = %replica, %kafka, %peer, how, "join: registered");
        let is_replaced = |metadata: &Metadata| {
            metadata.broker(replica.node).is_some_and(|known| known.replica != *replica)
        };
        if client.view().clone().wait_for(is_replaced).await.is_err() {
            return Ok(());
        }
    }
}

/// Confirms each recovery of the managers, until the node stops. A broker that had newer metadata never applies one.
pub(super) async fn confirm_recoveries(client: ManagerClient) {
    let (me, mut view) = (client.handle().replica(), client.view().clone());
    let is_awaited = |metadata: &Metadata| {
        metadata.last_recovery().unconfirmed.contains(&me.node)
            && metadata.broker(me.node).is_some_and(|known| known.replica == me)
    };
    while let Ok(metadata) = view.wait_for(is_awaited).await {
        let term = metadata.last_recovery().term;
        let confirm = |client: ManagerClient| async move { client.confirm_recovery(term).await };
        if until_decided(&client, confirm).await.is_none() {
            return;
        }
        tracing::info!(%term, "join: this broker follows the recovered managers");
    }
}
