//! How much of a limit is in use. A limit that a growing deployment can reach has a metric, and the status warns before it is
//! reached.

use crate::state::Metadata;
use crate::state::configs::cluster::limits::MAX_REPLICAS_PER_BROKER;
use crate::state::entries::Entries;

/// From this share of a limit on, the status has a notice.
const WARNING_PERCENT: u128 = 80;

/// The use of one limit.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Usage {
    /// The label `limit` of the metrics, such as `replicas_per_broker`.
    pub name: &'static str,
    /// What is counted, in the plural: "replicas on one broker".
    pub what: &'static str,
    /// What an operator can do: "raise max.replicas.per.broker".
    pub remedy: &'static str,
    /// How much is in use. If the limit applies to each of several things, that of the fullest.
    pub used: u64,
    /// The limit.
    pub max: u64,
}

impl Usage {
    /// What the status says while the limit is near. The text continues "broker 1 " or "the cluster ".
    pub fn notice(&self) -> Option<String> {
        let Self { what, remedy, used, max, .. } = self;
        let is_near = used < max && u128::from(*used) * 100 >= u128::from(*max) * WARNING_PERCENT;
        is_near.then(|| format!("has {used} of at most {max} {what}: {remedy}"))
    }

    /// What the status says once the limit is reached. The text continues "broker 1 " or "the cluster ".
    pub fn problem(&self) -> Option<String> {
        let Self { what, remedy, used, max, .. } = self;
        (used >= max).then(|| format!("has reached its limit of {max} {what}: {remedy}"))
    }
}

impl Metadata {
    /// The use of each limit on the metadata.
    pub fn usage(&self) -> Vec<Usage> {
        let replicas = Usage {
            name: "replicas_per_broker",
            what: "replicas on one broker",
            remedy: "add brokers, or raise max.replicas.per.broker",
            used: self.candidates(&[]).iter().map(|it| it.load.replicas).max().unwrap_or(0),
            max: self.cluster_number(&MAX_REPLICAS_PER_BROKER).unsigned_abs(),
        };
        Entries::ALL.into_iter().map(|entries| self.usage_of(entries)).chain([replicas]).collect()
    }

    fn usage_of(&self, entries: Entries) -> Usage {
        const RAISE: &str = "raise max.metadata.entries";
        const EXPIRE: &str = "set group.share.expiration.ms, or raise max.metadata.entries";
        let (name, what, remedy) = match entries {
            Entries::Users => ("users", "passwords and superusers", RAISE),
            Entries::Acls => ("acls", "ACLs", RAISE),
            Entries::Quotas => ("quotas", "quotas", RAISE),
            Entries::ShareGroups => ("share_groups", "share groups", EXPIRE),
            Entries::ShareStarts => {
                ("share_group_starts", "subscriptions and reset partitions of share groups", EXPIRE)
            }
            Entries::ConfiguredGroups => ("configured_groups", "groups with configs", EXPIRE),
        };
        Usage { name, what, remedy, used: self.count(entries) as u64, max: self.limit(entries) as u64 }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_limit_is_a_notice_from_four_fifths_on_and_a_problem_once_it_is_reached() {
        let said = |used| {
            let usage = Usage { name: "seats", what: "seats", remedy: "raise max.seats", used, max: 10 };
            (usage.notice(), usage.problem())
        };
        assert_eq!(said(7), (None, None));
        assert_eq!(said(8), (Some("has 8 of at most 10 seats: raise max.seats".to_owned()), None));
        let problem = "has reached its limit of 10 seats: raise max.seats";
        assert_eq!(said(10), (None, Some(problem.to_owned())));
    }
}
