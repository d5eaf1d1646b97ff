//! Managers, brokers, and the feature level that all of them must know.

use std::sync::Arc;

use raft_core::{DiskId, LogIndex, NodeId, ReplicaId};

use crate::state::MAX_BROKER_ID;
use crate::state::command::{BrokerRegistration, Registration};
use crate::state::configs::ConfigValues;
use crate::state::level::FeatureLevel;
use crate::state::metadata::Metadata;
use crate::state::model::{Broker, BrokerState};
use crate::state::names::BrokerId;
use crate::state::refused::{
    BrokerRefused, RaiseLevelRefused, RegisterBrokerRefused, ReplaceDiskRefused, TooOld,
};

impl Metadata {
    pub(super) fn register_manager(
        &mut self,
        at: LogIndex,
        manager: NodeId,
        knows: FeatureLevel,
    ) -> Result<(), TooOld> {
        self.check_level(manager, knows)?;
        if self.managers.get(&manager) != Some(&knows) {
            Arc::make_mut(&mut self.managers).insert(manager, knows);
            self.changed_at = at;
        }
        Ok(())
    }

    fn check_level(&self, node: NodeId, knows: FeatureLevel) -> Result<(), TooOld> {
        let level = self.level;
        if knows < level { Err(TooOld { node, knows, level }) } else { Ok(()) }
    }

    pub(super) fn register_broker(
        &mut self,
        at: LogIndex,
        registration: BrokerRegistration,
    ) -> Result<Registration, RegisterBrokerRefused> {
        let BrokerRegistration { replica, kafka, peer, rack, knows } = registration;
        let ReplicaId { node: broker, disk } = replica;
        if broker.as_u64() > MAX_BROKER_ID {
            return Err(RegisterBrokerRefused::IdTooHigh { broker });
        }
        self.check_level(broker, knows).map_err(RegisterBrokerRefused::TooOld)?;
        if self.retired.contains(&replica) {
            return Err(RegisterBrokerRefused::Retired { broker, disk });
        }
        let known = self.broker(broker);
        if let Some(registered) = known.map(|known| known.replica.disk).filter(|known| *known != disk) {
            return Err(RegisterBrokerRefused::OtherDisk { broker, registered, offered: disk });
        }
        let (state, registered_at) =
            known.map_or((BrokerState::InService, at), |known| (known.state, known.registered_at));
        let offered = Broker { replica, kafka, peer, rack, knows, state, registered_at };
        let registration = match known {
            Some(known) if **known == offered => return Ok(Registration::Unchanged),
            Some(_) => Registration::Changed,
            None => Registration::New,
        };
        self.put_broker(at, offered);
        Ok(registration)
    }

    fn put_broker(&mut self, at: LogIndex, broker: Broker) {
        Arc::make_mut(&mut self.brokers).insert(broker.id(), Arc::new(broker));
        self.changed_at = at;
    }

    pub(super) fn replace_disk(
        &mut self,
        at: LogIndex,
        broker: BrokerId,
        old: DiskId,
        new: DiskId,
    ) -> Result<(), ReplaceDiskRefused> {
        let Some(known) = self.broker(broker) else {
            return Err(ReplaceDiskRefused::UnknownBroker { broker });
        };
        let registered = known.replica.disk;
        if registered == new {
            return Ok(()); // The command was repeated.
        }
        if registered != old {
            return Err(ReplaceDiskRefused::OtherDisk { broker, registered });
        }
        let replica = ReplicaId::new(broker, new);
        if self.retired.contains(&replica) {
            return Err(ReplaceDiskRefused::Retired { disk: new });
        }
        let renewed = Broker { replica, ..Broker::clone(known) };
        Arc::make_mut(&mut self.retired).insert(ReplicaId::new(broker, old));
        self.put_broker(at, renewed);
        self.stop_waiting_for(at, broker);
        Ok(())
    }

    pub(super) fn set_broker_state(
        &mut self,
        at: LogIndex,
        broker: BrokerId,
        state: BrokerState,
    ) -> Result<(), BrokerRefused> {
        let known = self.broker(broker).ok_or(BrokerRefused::Unknown { broker })?;
        if known.state != state {
            let changed = Broker { state, ..Broker::clone(known) };
            self.put_broker(at, changed);
        }
        Ok(())
    }

    pub(super) fn decommission_broker(
        &mut self,
        at: LogIndex,
        broker: BrokerId,
    ) -> Result<(), BrokerRefused> {
        let replica = self.broker(broker).ok_or(BrokerRefused::Unknown { broker })?.replica;
        let partitions = self.partitions_on(replica).count() as u64;
        if partitions > 0 {
            return Err(BrokerRefused::HoldsPartitions { broker, partitions });
        }
        self.put_cluster_configs(at, self.cluster_configs.with_file(broker, ConfigValues::new()));
        Arc::make_mut(&mut self.brokers).remove(&broker);
        Arc::make_mut(&mut self.demotions).remove(&broker);
        Arc::make_mut(&mut self.slow_disks).remove(&broker);
        Arc::make_mut(&mut self.listeners).remove(&broker);
        Arc::make_mut(&mut self.retired).insert(replica);
        self.stop_waiting_for(at, broker);
        self.changed_at = at;
        Ok(())
    }

    pub(super) fn raise_level(
        &mut self,
        at: LogIndex,
        to: FeatureLevel,
        managers: &[NodeId],
    ) -> Result<(), RaiseLevelRefused> {
        let level = self.level;
        if to <= level {
            return if to == level { Ok(()) } else { Err(RaiseLevelRefused::Lower { level }) };
        }
        if managers.is_empty() {
            return Err(RaiseLevelRefused::NoManagers);
        }
        for &manager in managers {
            let knows = self.managers.get(&manager).copied();
            let knows = knows.ok_or(RaiseLevelRefused::UnknownManager { manager })?;
            if knows < to {
                return Err(RaiseLevelRefused::Behind { node: manager, knows });
            }
        }
        if let Some(broker) = self.brokers().find(|broker| broker.knows < to) {
            return Err(RaiseLevelRefused::Behind { node: broker.id(), knows: broker.knows });
        }
        Arc::make_mut(&mut self.managers).retain(|manager, _| managers.contains(manager));
        if level < FeatureLevel::COMPACTION && to >= FeatureLevel::COMPACTION {
            self.hold_compact_topics();
        }
        self.level = to;
        self.changed_at = at;
        Ok(())
    }
}
