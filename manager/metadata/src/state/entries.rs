//! The kinds of entries that clients add to the metadata, and the bound on each.

use super::configs::cluster::limits::MAX_METADATA_ENTRIES;
use super::level::FeatureLevel;
use super::metadata::Metadata;

/// A kind of entry that `max.metadata.entries` bounds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Entries {
    /// Passwords and superusers.
    Users,
    Acls,
    Quotas,
    ShareGroups,
    /// The subscriptions of share groups, and the partitions whose offsets were reset.
    ShareStarts,
    ConfiguredGroups,
}

impl Entries {
    pub(crate) const ALL: [Self; 6] =
        [Self::Users, Self::Acls, Self::Quotas, Self::ShareGroups, Self::ShareStarts, Self::ConfiguredGroups];
}

impl Metadata {
    pub(crate) fn count(&self, entries: Entries) -> usize {
        match entries {
            Entries::Users => self.access.user_count(),
            Entries::Acls => self.access.rules.len(),
            Entries::Quotas => self.access.quotas.size(),
            Entries::ShareGroups => self.groups.by_name.size(),
            Entries::ShareStarts => self.groups.starts,
            Entries::ConfiguredGroups => self.groups.settings.size(),
        }
    }

    /// Older programs apply the same log with fixed bounds.
    pub(crate) fn limit(&self, entries: Entries) -> usize {
        match entries {
            _ if self.level >= FeatureLevel::CLUSTER_CONFIGS => {
                usize::try_from(self.cluster_number(&MAX_METADATA_ENTRIES)).unwrap_or(usize::MAX)
            }
            Entries::ShareStarts => 100_000,
            _ => 10_000,
        }
    }

    /// Whether a change may take the count from `before` to `after`. Beyond a limit that was lowered, only growth is refused.
    pub(super) fn has_room(&self, entries: Entries, before: usize, after: usize) -> bool {
        after <= before || after <= self.limit(entries)
    }

    /// Whether the counts are possible at this feature level.
    pub(super) fn is_within_limits(&self) -> bool {
        self.level >= FeatureLevel::CLUSTER_CONFIGS
            || Entries::ALL.into_iter().all(|entries| self.count(entries) <= self.limit(entries))
    }
}
