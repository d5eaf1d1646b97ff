//! The addresses at which clients reach the named listeners of each broker.

use std::collections::BTreeMap;
use std::sync::Arc;

use raft_core::LogIndex;
use raft_net::HostPort;

use super::metadata::Metadata;
use super::names::BrokerId;
use super::refused::BrokerRefused;

/// The advertised addresses of one broker, by the name of the listener. The broker's registration has the address of
/// the listener `kafka`.
pub type ListenerAddresses = BTreeMap<String, HostPort>;

impl Metadata {
    /// What a broker has last advertised.
    pub fn listeners(&self, broker: BrokerId) -> &ListenerAddresses {
        static NONE: ListenerAddresses = ListenerAddresses::new();
        self.listeners.get(&broker).unwrap_or(&NONE)
    }

    pub(super) fn advertise_listeners(
        &mut self,
        at: LogIndex,
        broker: BrokerId,
        listeners: ListenerAddresses,
    ) -> Result<(), BrokerRefused> {
        self.broker(broker).ok_or(BrokerRefused::Unknown { broker })?;
        if *self.listeners(broker) == listeners {
            return Ok(());
        }

        let all = Arc::make_mut(&mut self.listeners);
        all.insert(broker, listeners);
        all.retain(|_, listeners| !listeners.is_empty());
        self.changed_at = at;
        Ok(())
    }
}
