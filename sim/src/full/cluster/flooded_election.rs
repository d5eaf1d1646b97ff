//! The check that an election ends although another group fills the slow links (X46).
//!
//! The leader of the fourth group gets large commands without a pause. Then the leader of the first group dies, so each
//! vote of the flooding host waits behind a large frame. With more than three hosts, others die too, until the election
//! needs that vote.

use super::{Cluster, What};
use crate::full::plan::{Death, Micros, SlowLinksPlan};
use crate::invariant::{Checked, Invariant, Violation};

const SECOND: Micros = 1_000_000;
/// The position of a group whose first leader is not that of the first group.
const FLOODED_GROUP: usize = 3;
/// So many commands of the flood wait at any time.
const FLOOD_COMMANDS: usize = 4;
/// An election needs three messages in a row from the flooding host, and may need a second attempt.
const MESSAGES: u64 = 8;

pub(super) struct FloodedElection {
    command_bytes: usize,
    kill_at: Micros,
    /// How long the election may take.
    allowed: Micros,
    /// The commands of the flood that are not done.
    flood: Vec<u64>,
    killed: Vec<usize>,
}

impl FloodedElection {
    pub(super) fn new(plan: &SlowLinksPlan, now: Micros) -> Self {
        let buffer_bytes = plan.uplinks.iter().map(|uplink| uplink.buffer_bytes).max().unwrap_or(0);
        let delay = (buffer_bytes + 2 * plan.largest) as u64 * SECOND / plan.rate + plan.round_trip;

        Self {
            command_bytes: plan.largest,
            kill_at: now + SECOND,
            allowed: 3 * SECOND + MESSAGES * delay,
            flood: Vec::new(),
            killed: Vec::new(),
        }
    }

    /// Returns whether the check has ended.
    pub(super) fn step(&mut self, cluster: &mut Cluster) -> Checked<bool> {
        let flooder = self.keep_flooding(cluster)?;
        if cluster.now < self.kill_at {
            return Ok(false);
        }

        let leader = cluster.leading(0).map(|(host, _)| host);
        match (leader, self.killed.is_empty()) {
            (Some(leader), true) if flooder.is_some_and(|flooder| flooder != leader) => {
                let others =
                    (0..cluster.hosts.len()).filter(|host| ![Some(leader), flooder].contains(&Some(*host)));
                self.killed =
                    [leader].into_iter().chain(others).take((cluster.hosts.len() - 1) / 2).collect();
                self.killed.iter().try_for_each(|host| cluster.kill(*host, Death::Kill))?;
                Ok(self.killed.is_empty())
            }
            (None, false) if cluster.now <= self.kill_at + self.allowed => Ok(false),
            (None, false) => {
                let seen = format!("has no leader {} ms after its leader has died", self.allowed / 1_000);
                Err(Violation::new(Invariant::X46, seen).within(cluster.plan.groups[0].group))
            }
            _ => {
                self.killed.iter().try_for_each(|host| cluster.boot(*host, None, Death::Kill))?;
                Ok(true)
            }
        }
    }

    /// Returns the flooding host.
    fn keep_flooding(&mut self, cluster: &mut Cluster) -> Checked<Option<usize>> {
        let group = cluster.plan.groups[FLOODED_GROUP].group;
        let Some((leader, _)) = cluster.leading(FLOODED_GROUP) else { return Ok(None) };

        self.flood.retain(|operation| !cluster.oracle.clients.is_done(group, *operation));
        while self.flood.len() < FLOOD_COMMANDS {
            self.flood.push(cluster.ask(leader, group, What::Submit, self.command_bytes, self.allowed)?);
        }
        Ok(Some(leader))
    }
}
