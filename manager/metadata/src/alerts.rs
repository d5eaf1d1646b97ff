//! What only a broker knows, and reports to the managers for the status.
//!
//! The report is JSON. A reader ignores unknown fields and takes defaults for missing ones, so versions can mix.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use raft_core::GroupId;
use raft_net::NodeHandle;
use serde::{Deserialize, Serialize};

use crate::client_load::ClientLoad;
use crate::disks::DiskReport;
use crate::finding::{Finding, Subject};
use crate::state::configs::ConfigValues;
use crate::state::{BrokerId, Metadata};

/// Managers ignore a larger report.
const MAX_REPORT_BYTES: usize = 64 << 10;
/// With these bounds, a report is smaller than the 64 KiB that managers accept.
const MAX_OFFENDERS: usize = 16;
const MAX_CLIENT_BYTES: usize = 260;
const MAX_STOPPED_REPLICAS: usize = 800;
const MAX_DAMAGED: usize = 32;
const MAX_UNCLEANABLE: usize = 200;
const MAX_PEERS: usize = 256;
const MAX_TEXT_BYTES: usize = 5 << 10;

/// The problems that one broker reports.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Alerts {
    /// The clients that have used up a share.
    pub offenders: Vec<Offender>,
    /// The clients that cause the most load, the busiest first.
    pub busiest_clients: Vec<ClientLoad>,
    /// The partitions whose replica on this broker is fenced.
    pub stopped_replicas: BTreeSet<GroupId>,
    /// The partitions in which its cleaner has stopped.
    pub uncleanable: BTreeSet<GroupId>,
    /// One of its partitions that hold repeated elections, if there are any.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub repeated_elections: Option<GroupId>,
    /// The records that it cannot read in partitions without another replica.
    pub damaged: Vec<DamagedRecords>,
    /// Its disk. `None` from a manager.
    pub disk: Option<DiskReport>,
    /// Other work that it stops or drops, and what to do. Each text continues "broker 1 ".
    pub problems: Vec<String>,
    /// What an operator should know about it, although no work has stopped. Each text continues "broker 1 ".
    pub notices: Vec<String>,
    /// What each of the problems reveals. Empty from a node of an earlier version.
    pub problem_subjects: Vec<Vec<Subject>>,
    /// The same for the notices.
    pub notice_subjects: Vec<Vec<Subject>>,
    /// Whether its certificate has expired, so that no node can connect to it again.
    pub has_expired_certificate: bool,
    /// Whether it has a certificate, listens on a network, and requires a login only while access control is on.
    pub relies_on_access_control: bool,
    /// Whether its syncs have been slow for a while.
    pub has_slow_disk: bool,
    /// Whether its present sync, its last one, or a running read has taken 10 seconds or more.
    pub has_hanging_disk: bool,
    /// How long its syncs took in the last second, including a sync that has not ended. `None` if the disk was idle.
    pub sync_ms: Option<u64>,
    /// Whether it must hand partitions over, and waits for their running jobs. `None` from an earlier version.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub waits_for_jobs: Option<bool>,
    /// The bytes per second of the busiest partitions that it leads.
    pub traffic: Vec<(GroupId, u64)>,
    /// The first brokers that it is connected to. Empty unless all its partitions have leaders.
    pub reached: BTreeSet<BrokerId>,
    /// Whether it refuses its new certificate files, so that it must not restart.
    pub has_refused_certificate: bool,
    /// The time up to which the bucket has all that it leads, in milliseconds since 1970. `None` if it cannot say.
    pub recovery_point_ms: Option<i64>,
    /// What that recovery point covers.
    pub backup_coverage: Option<Coverage>,
    /// The size of the other timelines and clusters in the bucket. Only the broker that writes the catalog measures it.
    pub other_backup_bytes: Option<u64>,
    /// While its config file waits for a confirmation: the values of that file that can delete records.
    pub unconfirmed_configs: Option<ConfigValues>,
}

/// Damage in the only replica of a partition, which continues to serve its other records.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DamagedRecords {
    /// The group of the partition.
    pub group: GroupId,
    /// The first and the last lost offset. `None` if the damage is not known to cost a record.
    pub offsets: Option<(i64, i64)>,
}

/// A checksum of a set of Raft groups. The coverages of all brokers add up to that of the cluster only if exactly one broker
/// reports each partition. [`GroupId::ROOT`] stands for the catalog.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Coverage(u64);

impl Coverage {
    /// The coverage of one group.
    pub fn of(group: GroupId) -> Self {
        // Neighbouring numbers must not add up to each other.
        let spread = group.as_u64().wrapping_add(1).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        Self((spread ^ (spread >> 29)).wrapping_mul(0xbf58_476d_1ce4_e5b9).rotate_left(31))
    }

    /// The coverage of the catalog and of all partitions that are backed up.
    pub fn of_cluster(metadata: &Metadata) -> Self {
        let topics = metadata.topics().filter(|topic| metadata.is_backed_up(topic));
        let groups = topics.flat_map(|topic| &topic.partitions).map(|partition| partition.group);
        groups.chain([GroupId::ROOT]).map(Self::of).sum()
    }
}

impl std::iter::Sum for Coverage {
    fn sum<I: Iterator<Item = Self>>(parts: I) -> Self {
        Self(parts.fold(0, |sum, part| sum.wrapping_add(part.0)))
    }
}

/// A client that has used up its share of one of a broker's resources.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Offender {
    /// A principal such as `User:ann`, or an address.
    pub client: String,
    /// [`Offender::CONNECTIONS`], or the name of a memory pool such as `kafka_fetched`.
    pub resource: String,
    /// The connections or bytes that the client holds.
    pub used: u64,
}

impl Offender {
    /// The only resource that is not memory.
    pub const CONNECTIONS: &'static str = "connections";

    /// Describes a client that holds `used` of `resource`. Keeps only the first 260 bytes of a long name.
    pub fn new(mut client: String, resource: &str, used: u64) -> Self {
        while client.len() > MAX_CLIENT_BYTES {
            client.pop();
        }

        Self { client, resource: resource.to_owned(), used }
    }
}

impl Alerts {
    /// Keeps the first 16 offenders, 800 stopped replicas and 200 uncleanable partitions.
    pub fn new(
        mut offenders: Vec<Offender>,
        stopped_replicas: Vec<GroupId>,
        uncleanable: Vec<GroupId>,
    ) -> Self {
        offenders.truncate(MAX_OFFENDERS);
        Self {
            offenders,
            stopped_replicas: stopped_replicas.into_iter().take(MAX_STOPPED_REPLICAS).collect(),
            uncleanable: uncleanable.into_iter().take(MAX_UNCLEANABLE).collect(),
            ..Self::default()
        }
    }

    /// Adds the disk, and the first 32 damaged ranges.
    pub fn with_storage(self, disk: Option<DiskReport>, mut damaged: Vec<DamagedRecords>) -> Self {
        damaged.truncate(MAX_DAMAGED);
        Self { disk, damaged, ..self }
    }

    /// Adds the first 256 of the brokers that it is connected to. Call this only if all its partitions have leaders.
    #[must_use]
    pub fn with_reached(self, brokers: impl Iterator<Item = BrokerId>) -> Self {
        Self { reached: brokers.take(MAX_PEERS).collect(), ..self }
    }

    /// Adds the first problems and notices, about 5 KiB of each.
    pub fn with_texts(self, problems: Vec<Finding>, notices: Vec<Finding>) -> Self {
        let first = |findings: Vec<Finding>| -> (Vec<String>, Vec<Vec<Subject>>) {
            let mut bytes = 0;
            let fits = move |finding: &(String, Vec<Subject>)| {
                bytes += serde_json::to_vec(finding).map_or(0, |json| json.len());
                bytes <= MAX_TEXT_BYTES
            };
            findings.into_iter().map(|it| (it.text, it.subjects)).take_while(fits).unzip()
        };

        let (problems, problem_subjects) = first(problems);
        let (notices, notice_subjects) = first(notices);
        Self { problems, notices, problem_subjects, notice_subjects, ..self }
    }

    /// The problems as whole sentences, which begin with `node`.
    pub fn problems_of<'a>(&'a self, node: &'a str) -> impl Iterator<Item = Finding> {
        findings(node, &self.problems, &self.problem_subjects)
    }

    /// The same for the notices.
    pub fn notices_of<'a>(&'a self, node: &'a str) -> impl Iterator<Item = Finding> {
        findings(node, &self.notices, &self.notice_subjects)
    }

    /// The bytes for [`Placement::report_to_founders`](raft_net::log_machine::Placement::report_to_founders).
    pub fn encode(&self) -> Bytes {
        let report = serde_json::to_vec(self).unwrap_or_default();

        // Long client ids must not keep problems out of the status.
        if report.len() > MAX_REPORT_BYTES && !self.busiest_clients.is_empty() {
            return Self { busiest_clients: Vec::new(), ..self.clone() }.encode();
        }
        if report.len() > MAX_REPORT_BYTES && !(self.traffic.is_empty() && self.reached.is_empty()) {
            return Self { traffic: Vec::new(), reached: BTreeSet::new(), ..self.clone() }.encode();
        }
        report.into()
    }

    /// The alerts that brokers have sent to this manager lately. Skips reports that it cannot read.
    pub fn received(handle: &NodeHandle) -> BTreeMap<BrokerId, Self> {
        let decode =
            |(broker, report): (BrokerId, Bytes)| Some((broker, serde_json::from_slice(&report).ok()?));
        handle.placement().peer_reports().into_iter().filter_map(decode).collect()
    }
}

fn findings<'a>(
    node: &'a str,
    texts: &'a [String],
    subjects: &'a [Vec<Subject>],
) -> impl Iterator<Item = Finding> {
    texts.iter().enumerate().map(move |(at, text)| Finding {
        text: format!("{node} {text}"),
        subjects: subjects.get(at).cloned().unwrap_or_else(|| vec![Subject::Any]),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::state::access::MAX_USER_NAME_BYTES;

    #[test]
    fn the_largest_report_fits_and_one_of_another_version_is_read() {
        let client = format!("User:{}", "\"".repeat(MAX_USER_NAME_BYTES));
        let offenders = vec![Offender::new(client, "kafka_lists_waiting", u64::MAX); 100];
        let groups: Vec<_> = (0..5_000).map(|n| GroupId::from_u64(u64::MAX - n)).collect();
        let texts = vec![Finding::of_group("\0\0", "\0".repeat(100)); 100];
        let broker = BrokerId::new(crate::MAX_BROKER_ID);
        let copies = vec![
            crate::disks::UnfinishedCopy {
                group: groups[0],
                from: broker,
                to: broker,
                can_return: false
            };
            500
        ];
        let sizes = groups.iter().map(|group| (*group, u64::MAX)).collect();
        let disk =
            DiskReport::new(raft_net::storage::Space { free: u64::MAX, total: u64::MAX }, sizes, copies);
        let damaged = vec![DamagedRecords { group: groups[0], offsets: Some((i64::MAX, i64::MAX)) }; 100];
        let alerts = Alerts::new(offenders, groups.clone(), groups).with_texts(texts.clone(), texts);
        let alerts = alerts.with_storage(Some(disk), damaged);
        assert!(alerts.encode().len() <= 64 << 10);
        assert_eq!(serde_json::from_slice::<Alerts>(&alerts.encode()).unwrap(), alerts);
        assert_eq!(serde_json::from_str::<Alerts>(r#"{"later": 1}"#).unwrap(), Alerts::default());
    }

    #[test]
    fn a_text_of_an_earlier_version_may_be_about_anything() {
        let alerts: Alerts = serde_json::from_str(r#"{"notices": ["old"]}"#).unwrap();
        assert_eq!(
            Vec::from_iter(alerts.notices_of("broker 1")),
            [Finding::of(Subject::Any, "broker 1 old".to_owned())]
        );
    }
}
