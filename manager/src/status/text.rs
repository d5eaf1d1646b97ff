//! The status as text for a terminal.

use std::fmt;

use flotilla_ops::table::{self, Table};

use super::{PartitionStatus, Status};

impl fmt::Display for Status {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.problems[..] {
            [] => writeln!(f, "The cluster is healthy.")?,
            problems => problems.iter().try_for_each(|problem| writeln!(f, "- {problem}"))?,
        }
        self.notices.iter().try_for_each(|notice| writeln!(f, "Note: {notice}"))?;
        let list = |ids: &[u64]| ids.iter().map(u64::to_string).collect::<Vec<_>>().join(", ");
        let leader = self.leader.map_or("no leader".to_owned(), |leader| format!("{leader} leads"));
        let moving = match self.moving {
            Some(moving @ 1..) => format!(", {moving} of them moving"),
            _ => String::new(),
        };
        let backup = self.backup.as_ref().map(|backup| format!("\n{backup}")).unwrap_or_default();
        writeln!(
            f,
            "\nManagers {} ({leader}), {}{moving}{backup}\n",
            list(&self.managers_up),
            table::count(self.partition_count, "partition")
        )?;
        let mut table = Table::new(["BROKER", "STATE", "PARTITIONS", "LEADS", "DISK", "MAY STOP"]);
        for broker in &self.brokers {
            let state =
                broker.away_seconds.map_or(broker.shown_state(), |seconds| format!("away for {seconds} s"));
            let may_stop = match broker.state.as_str() {
                "away" => "-",
                _ if broker.may_stop => "yes",
                _ => "no",
            };
            table.row([
                broker.id.to_string(),
                state,
                broker.partitions.to_string(),
                broker.leads.to_string(),
                broker.disk.map_or("-".to_owned(), |disk| format!("{}%", disk.percent())),
                may_stop.to_owned(),
            ]);
        }
        write!(f, "{table}")
    }
}

/// Partitions as a table.
pub struct Partitions<'a>(pub &'a [PartitionStatus]);

impl fmt::Display for Partitions<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut table = Table::new(["TOPIC", "PARTITION", "LEADER", "REPLICAS", "IN SYNC", "PROBLEM"]);
        let list = |ids: &[u64]| ids.iter().map(u64::to_string).collect::<Vec<_>>().join(",");
        for partition in self.0 {
            let voters = partition.replicas.len() + partition.removing.len();
            let problem = match partition {
                _ if partition.is_stopped => "no majority",
                PartitionStatus { leader: None, .. } => "no leader",
                _ if partition.in_sync.len() + partition.adding.len() == voters => "-",
                _ => "under-replicated",
            };

            let mut replicas = list(&partition.replicas);
            for (name, brokers) in [("adding", &partition.adding), ("removing", &partition.removing)] {
                if !brokers.is_empty() {
                    replicas += &format!(" ({name} {})", list(brokers));
                }
            }
            if partition.is_pinned {
                replicas += " (pinned)";
            }

            table.row([
                partition.topic.clone(),
                partition.partition.to_string(),
                partition.leader.map_or("-".to_owned(), |leader| leader.to_string()),
                replicas,
                partition.leader.map_or("?".to_owned(), |_| list(&partition.in_sync)),
                problem.to_owned(),
            ]);
        }
        write!(f, "{table}")
    }
}
