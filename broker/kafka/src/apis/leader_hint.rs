//! Names the leader of a partition to a client that asked another broker (KIP-951).
//!
//! The client then goes there at once. Without the hint it would ask for Metadata first. Produce and Fetch have hints,
//! in tagged fields of the same form.

use std::collections::BTreeSet;

use broker_core::record::LeaderEpoch;
use broker_core::service::{Backend, BrokerAddress, TopicKey};
use kafka_protocol::ResponseError;
use raft_core::NodeId;

use crate::broker_id::broker_id;
use crate::wire::ReplyWriter;

/// The leader of a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct LeaderHint {
    /// The broker.
    pub(crate) leader: NodeId,
    /// Its epoch. Clients ignore a hint that is older than what they know.
    pub(crate) epoch: LeaderEpoch,
}

impl LeaderHint {
    /// The leader of a partition, if the client got an error because this broker does not lead it.
    pub(super) fn find(
        backend: &dyn Backend,
        topic: TopicKey<'_>,
        partition: i32,
        error: ResponseError,
    ) -> Option<Self> {
        let is_elsewhere =
            matches!(error, ResponseError::NotLeaderOrFollower | ResponseError::FencedLeaderEpoch);
        let (leader, epoch) = is_elsewhere.then(|| backend.leader_elsewhere(topic, partition))??;
        Some(Self { leader, epoch })
    }

    /// Writes the tagged fields of a partition.
    pub(super) fn write(hint: Option<Self>, out: &mut ReplyWriter, tag: u32) {
        let Some(Self { leader, epoch }) = hint else { return out.no_tags() };
        out.one_tag(tag, |out| {
            out.i32(broker_id(leader).0);
            out.i32(epoch.as_i32());
            out.no_tags();
        });
    }

    /// Writes the tagged fields of a response: the addresses of the leaders that its hints name.
    pub(super) fn write_addresses(
        hints: impl Iterator<Item = Self>,
        brokers: &[BrokerAddress],
        out: &mut ReplyWriter,
    ) {
        let named: BTreeSet<NodeId> = hints.map(|hint| hint.leader).collect();
        let named: Vec<_> = brokers.iter().filter(|broker| named.contains(&broker.id)).collect();
        if named.is_empty() {
            return out.no_tags();
        }
        out.one_tag(0, |out| {
            out.count(Some(named.len()));
            for broker in named {
                out.i32(broker_id(broker.id).0);
                out.text(Some(&broker.host));
                out.i32(broker.port.into());
                out.text(broker.rack.as_ref().map(|rack| rack.as_str()));
                out.no_tags();
            }
        });
    }
}
