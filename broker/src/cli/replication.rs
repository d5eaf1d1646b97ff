//! `topic alter --replicas`: changes the replication factor with a reassignment of each partition.

use std::collections::BTreeMap;
use std::io::Write;

use broker_client::{Client, text};
use flotilla_ops::note;
use flotilla_ops::table::count;
use kafka_protocol::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use kafka_protocol::messages::metadata_response::MetadataResponsePartition;
use kafka_protocol::messages::{AlterPartitionReassignmentsRequest, BrokerId, DescribeLogDirsRequest};
use manager_metadata::disks::{COPY_LIMIT, DiskUse};
use serde_json::json;

use super::args::Bootstrap;
use super::connect::{TIMEOUT, Wait, check_topic_name, client};
use super::failure::Failure;
use super::topic::refusal;

/// The live brokers with their locations.
type Locations<'a> = BTreeMap<BrokerId, Location<'a>>;

/// Where a broker runs.
struct Location<'a> {
    rack: Option<&'a str>,
    host: &'a str,
}

pub(super) fn set_factor(
    name: &str,
    factor: usize,
    at: &Bootstrap,
    out: &mut impl Write,
) -> Result<(), Failure> {
    check_topic_name(name)?;
    let client = client(at);
    let known = client.metadata(Some(&[name])).wait()?;
    let check =
        |code, message| refusal(&format!("cannot alter topic '{name}'"), code, message).map_or(Ok(()), Err);
    known.topics.iter().try_for_each(|topic| check(topic.error_code, None))?;
    let locations: Locations<'_> = known
        .brokers
        .iter()
        .map(|broker| (broker.node_id, Location { rack: broker.rack.as_deref(), host: broker.host.as_str() }))
        .collect();
    if locations.len() < factor {
        let (replicas, live) = (count(factor, "replica"), locations.len());
        return Err(Failure::new(format!(
            "cannot place {replicas}: each replica needs its own live broker, and the cluster has {live}"
        )));
    }
    let partitions: Vec<_> = known.topics.iter().flat_map(|topic| topic.partitions.clone()).collect();
    let planned = plan(&partitions, factor, &locations);
    warn_of_full_disks(&client, name, &planned, &locations);

    let changed = planned.into_iter().map(|(partition, replicas)| {
        ReassignablePartition::default().with_partition_index(partition).with_replicas(Some(replicas))
    });
    let topic = ReassignableTopic::default().with_name(text(name).into()).with_partitions(changed.collect());
    let request = AlterPartitionReassignmentsRequest::default().with_timeout_ms(TIMEOUT.as_millis() as i32);
    let response = client.call_any(&request.with_topics(vec![topic])).wait()?;
    check(response.error_code, response.error_message.as_deref())?;
    for partition in response.responses.iter().flat_map(|topic| &topic.partitions) {
        check(partition.error_code, partition.error_message.as_deref())?;
    }
    if at.json {
        writeln!(out, "{}", json!({"topic": name, "replicas": factor}))?;
    } else {
        writeln!(
            out,
            "altered topic {name}: {}. `topic describe` shows when the replicas are in sync",
            count(factor, "replica")
        )?;
    }
    Ok(())
}

/// Warns about each broker whose new replicas do not fit. Skips a broker that does not describe its disk to this user.
fn warn_of_full_disks(
    client: &Client,
    name: &str,
    planned: &[(i32, Vec<BrokerId>)],
    locations: &Locations<'_>,
) {
    let request = DescribeLogDirsRequest::default().with_topics(None);
    let mut disks = BTreeMap::new();
    let mut sizes = BTreeMap::<i32, BTreeMap<BrokerId, u64>>::new();
    for &broker in locations.keys() {
        let dirs = client.call(broker, &request).wait().into_iter().flat_map(|response| response.results);
        for dir in dirs.filter(|dir| dir.total_bytes > 0) {
            let disk: &mut DiskUse = disks.entry(broker).or_default();
            disk.total_bytes = dir.total_bytes.unsigned_abs();
            disk.free_bytes = dir.usable_bytes.unsigned_abs();

            for (topic, replica) in
                dir.topics.iter().flat_map(|it| it.partitions.iter().map(move |one| (it, one)))
            {
                let bytes = replica.partition_size.unsigned_abs();
                disk.replica_bytes = disk.replica_bytes.saturating_add(bytes);
                if topic.name.as_str() == name {
                    sizes.entry(replica.partition_index).or_default().insert(broker, bytes);
                }
            }
        }
    }

    for (broker, disk) in disks {
        let assigned = planned.iter().filter(|(_, replicas)| replicas.contains(&broker));
        let added =
            assigned.filter_map(|(partition, _)| sizes.get(partition)).filter(|it| !it.contains_key(&broker));
        let needed: i128 =
            added.filter_map(|sizes| sizes.values().max()).map(|bytes| i128::from(*bytes)).sum();

        let missing = needed - disk.spare(COPY_LIMIT);
        if needed > 0 && missing > 0 {
            note!(
                "warning: topic {name} does not fit on broker {}, whose disk would be more than {COPY_LIMIT} % full: \
                 {missing} bytes are missing. A full disk rejects writes, so enlarge the disk, or lower --replicas",
                broker.0
            );
        }
    }
}

/// The new replicas of each partition that changes. It keeps its in-sync replicas first, and gets new ones on the brokers with
/// the fewest of its replicas in their racks, then on their hosts, and then with the fewest of the topic's.
fn plan(
    partitions: &[MetadataResponsePartition],
    factor: usize,
    locations: &Locations<'_>,
) -> Vec<(i32, Vec<BrokerId>)> {
    let mut loads = BTreeMap::<BrokerId, usize>::new();
    partitions
        .iter()
        .flat_map(|it| &it.replica_nodes)
        .for_each(|broker| *loads.entry(*broker).or_default() += 1);
    let changing = partitions.iter().filter(|partition| partition.replica_nodes.len() != factor);
    let planned = changing.map(|partition| {
        let mut replicas = partition.replica_nodes.clone();
        replicas
            .sort_by_key(|broker| (*broker != partition.leader_id, !partition.isr_nodes.contains(broker)));
        replicas.truncate(factor);
        while replicas.len() < factor {
            let free = locations.iter().filter(|(broker, _)| !replicas.contains(broker));
            let best = free.min_by_key(|(broker, location)| {
                let others = || replicas.iter().filter_map(|other| locations.get(other));
                let in_rack = others().filter(|other| other.rack.is_some() && other.rack == location.rack);
                let on_host = others().filter(|other| other.host.eq_ignore_ascii_case(location.host));
                (in_rack.count(), on_host.count(), loads.get(*broker))
            });
            let Some((&broker, _)) = best else { break };
            *loads.entry(broker).or_default() += 1;
            replicas.push(broker);
        }
        // A topic that grows from one broker would leave that one with all its leaders.
        let turn = if partition.replica_nodes.len() == 1 { partition.partition_index as usize } else { 0 };
        let count = replicas.len().max(1);
        replicas.rotate_left(turn % count);
        (partition.partition_index, replicas)
    });
    planned.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn planned(replicas: &[&[i32]], factor: usize) -> Vec<Vec<i32>> {
        planned_on(["localhost"; 4], replicas, factor)
    }

    /// Brokers 1 and 2 are in one rack, and brokers 3 and 4 in another.
    fn planned_on(hosts: [&str; 4], replicas: &[&[i32]], factor: usize) -> Vec<Vec<i32>> {
        let partition = |(number, brokers): (i32, &&[i32])| {
            let brokers: Vec<_> = brokers.iter().copied().map(BrokerId).collect();
            MetadataResponsePartition::default()
                .with_partition_index(number)
                .with_leader_id(*brokers.last().unwrap())
                .with_isr_nodes(brokers.clone())
                .with_replica_nodes(brokers)
        };
        let partitions: Vec<_> = (0..).zip(replicas).map(partition).collect();
        let places = ["a", "a", "b", "b"].into_iter().zip(hosts);
        let locations: Locations<'_> = (1..)
            .zip(places)
            .map(|(id, (rack, host))| (BrokerId(id), Location { rack: Some(rack), host }))
            .collect();
        let ids = |(_, brokers): (i32, Vec<BrokerId>)| brokers.iter().map(|broker| broker.0).collect();
        plan(&partitions, factor, &locations).into_iter().map(ids).collect()
    }

    #[test]
    fn new_replicas_spread_over_racks_and_brokers() {
        assert_eq!(planned(&[&[1], &[1], &[2, 3]], 2), [[1, 4], [3, 1]]);
    }

    #[test]
    fn a_new_replica_avoids_the_hosts_of_the_others() {
        assert_eq!(planned_on(["x", "x", "y", "z"], &[&[1, 3]], 3), [[3, 1, 4]]);
    }

    #[test]
    fn a_partition_that_shrinks_keeps_its_leader() {
        assert_eq!(planned(&[&[1, 2, 3]], 1), [[3]]);
    }
}
