//! The order of a restore, and its rehearsal without a cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use broker_bucket::restore::Backup;
use broker_bucket::state::{CatalogTopic, Configs, CoordinatorEntry};
use broker_client::{Client, Error};
use broker_core::protocol::ConfigResource;
use flotilla_ops::table::count;
use futures_util::future::LocalBoxFuture;
use manager_metadata::configs::table::{LINK_SOURCE, ORIGIN};

use super::exposure;
use super::groups::Groups;
use super::members;
use super::origin::Origin;
use super::records::{self, Outcomes, Progress};
use super::report::Report;
use super::settings;
use super::target::{RETRY, Target, inventory};
use super::topics::{self, Copies, Creator, Existing, Wanted};
use super::verify::{self, Ranges};
use crate::inventory::Topic;
use crate::report::named;
use crate::unlink::await_unlinked;

/// How often a compacted topic may begin again.
const ROUNDS: usize = 3;

/// What to restore, and where.
pub struct Restore {
    /// What the bucket contains.
    pub backup: Backup,
    /// The last offsets in the bucket. They only show which groups were still reading.
    pub newest_offsets: CoordinatorEntry,
    /// A client of the target cluster.
    pub client: Client,
    /// What that cluster contains.
    pub target: Target,
    /// Whether the user wants the whole cluster, and not one topic.
    pub is_whole: bool,
    /// Whether the user has named the cluster of the backup.
    pub is_named: bool,
    /// Whether the user has left the choice of the timeline to the command.
    pub is_default_timeline: bool,
    /// Whether to apply the ACLs, quotas and configs even if the target has had them before.
    pub repeats_settings: bool,
    /// Whether to continue past gaps.
    pub allows_gaps: bool,
    /// Whether to restore protected records into a cluster in which anonymous clients can read them.
    pub allows_anonymous: bool,
    /// Another name for the only topic. It then gets no groups, except that of a queue.
    pub new_name: Option<String>,
    /// Topic configs that replace those in the backup.
    pub overrides: Configs,
    /// How far it has come.
    pub progress: Arc<Progress>,
    /// Shows a warning at once, because the user may want to stop the restore.
    pub warn: fn(&str),
}

/// The topics whose records are complete.
#[derive(Default)]
struct Copied<'a> {
    copies: Copies<'a>,
    outcomes: BTreeMap<String, Outcomes>,
    /// Whether a topic could not be created.
    lacks_topics: bool,
}

impl Restore {
    /// Restores all topics that it can. A topic that fails stays linked, so that no producer writes behind its gap.
    ///
    /// # Errors
    /// If the cluster does not answer.
    pub fn run(&self) -> LocalBoxFuture<'_, Result<Report, Error>> {
        Box::pin(self.restore_all())
    }

    async fn restore_all(&self) -> Result<Report, Error> {
        let mut report = Report::default();
        report.add_backup(&self.backup, self.allows_gaps);
        report.warnings.iter().for_each(|warning| (self.warn)(warning));
        let (wanted, unusable) = self.sort_out(&mut report).await?;
        report.failures.extend(exposure::refusal(self, &wanted).await?);
        report.failures.extend(members::refusals(self, &wanted).await?);
        if !report.failures.is_empty() {
            return Ok(Report { is_refused: true, ..report });
        }

        report.add_left_behind(&self.backup, self.is_whole);
        let has_settings = self.applies_settings(&wanted, &mut report);
        if has_settings
            && let Err(error) = settings::restore_configs(&self.client, &self.backup.catalog).await
        {
            report.failures.push(format!("cannot set the cluster configs: {error}"));
            if settings::needs_superuser(&self.client, &error).await {
                let remedy = "run `flotilla cluster superuser NAME`, and restore as that user";
                report.failures.push(remedy.to_owned());
                return Ok(Report { is_refused: true, ..report });
            }
        }

        let is_configured = report.failures.is_empty();
        for name in &unusable {
            topics::delete(&self.client, name).await?;
        }
        let copied = self.copy(wanted, &mut report).await?;
        for warning in report.cautions.warnings() {
            self.add_warning(&mut report, warning);
        }

        let ranges = ranges_of(&copied);
        let mut failures = verify::differences(&self.client, &ranges).await?;
        if failures.is_empty() {
            let groups = Groups { restore: self, copies: &copied.copies, ranges: &ranges, has_settings };
            failures = groups.restore(&mut report).await;
        }
        if has_settings {
            failures.extend(settings::restore_access(&self.client, &self.backup.catalog).await);
        }

        // Once a topic is writable, the cluster counts as in use, and no later run adds what this run has missed.
        if failures.is_empty() && is_configured && !copied.lacks_topics {
            self.warn_of_retention(&copied, &ranges, &mut report).await?;
            let (source, catalog) = (&self.backup.folder.cluster, &self.backup.catalog);
            let has_late_acls = has_settings && settings::may_lock_out(catalog);
            if has_settings && !has_late_acls {
                settings::note_source(&self.client, &self.target, source).await?;
            }
            self.promote(&copied, &mut report).await?;
            if has_late_acls {
                failures = settings::finish_with_acls(&self.client, &self.target, source, catalog).await?;
            }
        }
        report.failures.extend(failures);
        Ok(report)
    }

    /// Returns the topics to copy, and the unusable copies that are in their way. Changes nothing.
    async fn sort_out(&self, report: &mut Report) -> Result<(Wanted<'_>, Vec<String>), Error> {
        let mut wanted = Wanted::new();
        let mut unusable = Vec::new();
        let mut absent = Vec::new();

        for topic in &self.backup.catalog.topics {
            let name = self.new_name.as_ref().unwrap_or(&topic.name);
            let existing = match self.target.topics.get(name) {
                Some(present) if self.is_own_result(topic, present) => {
                    Origin::of(present).map(|origin| Existing::Restored { has_gaps: origin.has_gaps })
                }
                Some(present) => Some(
                    Existing::of(&self.client, &self.backup, (name, topic), present, &self.overrides).await?,
                ),
                None => None,
            };
            match existing {
                None => absent.push(name.clone()),
                Some(Existing::Unfinished) => {}
                Some(Existing::Unusable) => unusable.push(name.clone()),
                Some(Existing::Restored { has_gaps }) => {
                    if has_gaps {
                        report.add_gap(
                            format!("topic '{name}' was restored earlier, with gaps"),
                            self.allows_gaps,
                        );
                    }
                    report.skipped.push(name.clone());
                    continue;
                }
                Some(Existing::Conflict(why)) => {
                    report.failures.push(format!(
                        "topic '{name}' {why}: restore it with --topic and --as, or delete it"
                    ));
                }
            }
            wanted.insert(name.clone(), topic);
        }

        if self.is_whole && report.failures.is_empty() {
            report.failures.extend(self.refusal_of_cluster_in_use(&absent, report));
        }
        Ok((wanted, unusable))
    }

    /// A cluster backs up a topic that was restored into it. A repeated command then finds that very topic in the backup.
    fn is_own_result(&self, wanted: &CatalogTopic, present: &Topic) -> bool {
        let is_latest = self.is_default_timeline && self.backup.past_ms.or(self.backup.until_ms).is_none();
        let is_itself = self.backup.folder.cluster == self.target.cluster && present.id == wanted.id;
        let is_restored = Origin::of(present).is_some_and(|origin| origin.is_complete);
        is_latest && is_itself && is_restored && topics::has_configs(present, &self.overrides)
    }

    fn refusal_of_cluster_in_use(&self, absent: &[String], report: &Report) -> Option<String> {
        let source = &self.backup.folder.cluster;
        if self.target.restored_from.contains(source) && !report.skipped.is_empty() && !absent.is_empty() {
            return Some(format!(
                "this cluster was restored from cluster {source} before, and is in use. It lacks {}: restore each with --topic, \
                 and choose the backup with --cluster",
                named(absent, "topic")
            ));
        }

        let has_other_topics = self.target.origins().iter().any(|origin| origin.as_ref() != Some(source));
        let has_single_restores = !report.skipped.is_empty() && !self.target.restored_from.contains(source);
        ((has_other_topics || has_single_restores) && !self.is_named && *source != self.target.cluster).then(|| {
            format!(
                "this cluster is in use, and a full restore also applies the ACLs, quotas and configs of the backup. \
                 Restore individual topics with --topic, or confirm with --cluster {source}"
            )
        })
    }

    /// The settings are applied once. A second time could bring back an ACL that was revoked since.
    fn applies_settings(&self, wanted: &Wanted<'_>, report: &mut Report) -> bool {
        let source = &self.backup.folder.cluster;
        let has_had_them = *source == self.target.cluster || self.target.restored_from.contains(source);
        if self.is_whole && has_had_them && !self.repeats_settings && !wanted.is_empty() {
            let text = "the ACLs, quotas and configs of the backup, because they were applied to this cluster before. \
                --with-settings applies them";
            report.left_behind.push(text.to_owned());
        }
        self.is_whole && (self.repeats_settings || !has_had_them)
    }

    async fn copy<'a>(&'a self, mut wanted: Wanted<'a>, report: &mut Report) -> Result<Copied<'a>, Error> {
        let creator = Creator {
            client: &self.client,
            backup: &self.backup,
            overrides: &self.overrides,
            allows_gaps: self.allows_gaps,
        };
        let mut copied = Copied::default();

        for round in 1..=ROUNDS {
            if wanted.is_empty() {
                break;
            }
            let mut warnings = Vec::new();
            let copies = creator.create(&wanted, &mut warnings, &mut report.failures).await?;
            warnings.into_iter().for_each(|warning| self.add_warning(report, warning));
            copied.lacks_topics |= copies.len() < wanted.len();

            let mut all =
                records::copy(&self.client, &self.backup, &copies, self.allows_gaps, &self.progress).await;
            wanted.clear();
            for (name, copy) in copies {
                let outcomes = all.remove(&name).unwrap_or_default();
                let is_overtaken =
                    outcomes.values().any(|it| it.as_ref().is_err_and(records::Failure::is_overtaken));
                if round < ROUNDS && is_overtaken {
                    topics::delete(&self.client, &name).await?;
                    wanted.insert(name, copy.topic);
                } else if report.add_topic(&name, &self.backup, copy.topic, &outcomes, self.allows_gaps) {
                    copied.outcomes.insert(name.clone(), outcomes);
                    copied.copies.insert(name, copy);
                }
            }
        }
        Ok(copied)
    }

    pub(super) fn add_warning(&self, report: &mut Report, warning: String) {
        (self.warn)(&warning);
        report.warnings.push(warning);
    }

    async fn warn_of_retention(
        &self,
        copied: &Copied<'_>,
        ranges: &Ranges,
        report: &mut Report,
    ) -> Result<(), Error> {
        for (name, topic) in inventory(&self.client, |_| true).await?.topics {
            if copied.copies.contains_key(&name)
                && let due @ 1.. = verify::due(&self.client, &name, &topic, ranges).await?
            {
                let warning = format!(
                    "the retention of topic '{name}' deletes up to {} as soon as the restore ends. To keep them, restore the \
                     topic with --config retention.ms=-1 --config retention.bytes=-1",
                    count(due, "record")
                );
                self.add_warning(report, warning);
                report.due.insert(name, due);
            }
        }
        Ok(())
    }

    /// One change makes a topic writable, and marks its origin as complete.
    async fn promote(&self, copied: &Copied<'_>, report: &mut Report) -> Result<(), Error> {
        for (name, copy) in &copied.copies {
            let outcomes = &copied.outcomes[name];
            let mut origin = Origin::new(&self.backup, copy.topic);
            origin.is_complete = true;
            origin.has_gaps = self.backup.point_of(copy.topic).is_none()
                || outcomes.values().flatten().any(|it| !it.gaps.is_empty());
            if outcomes.values().flatten().any(|it| it.findings.has_left_out) {
                origin.cut = self.backup.cut_of(copy.topic).map(|id| id.to_string());
            }

            let origin = origin.to_string();
            let changes = [(LINK_SOURCE.name, None), (ORIGIN.name, Some(origin.as_str()))];
            RETRY.run_idempotent(|| self.client.alter_configs(ConfigResource::Topic, name, &changes)).await?;
            report.add_complete(name, outcomes);
        }

        await_unlinked(&self.client, &report.topics).await;
        Ok(())
    }
}

fn ranges_of(copied: &Copied<'_>) -> Ranges {
    let mut ranges = Ranges::new();
    for (name, outcomes) in &copied.outcomes {
        for (number, outcome) in outcomes {
            ranges.extend(outcome.iter().map(|it| ((name.clone(), *number), it.offsets.clone())));
        }
    }
    ranges
}

/// Reads every record that a restore would copy, and checks it.
pub async fn check(backup: &Backup, is_whole: bool, allows_gaps: bool, progress: &Progress) -> Report {
    let share_groups = backup.positions.partitions.values().flat_map(|entry| entry.share_starts.keys());
    let groups: BTreeSet<_> = backup.positions.committed.keys().chain(share_groups).collect();

    let mut report = Report { groups: groups.len(), ..Report::default() };
    report.add_backup(backup, allows_gaps);
    report.add_left_behind(backup, is_whole);

    let mut all = records::check(backup, allows_gaps, progress).await;
    for topic in &backup.catalog.topics {
        let outcomes = all.remove(&topic.name).unwrap_or_default();
        if report.add_topic(&topic.name, backup, topic, &outcomes, allows_gaps) {
            report.add_complete(&topic.name, &outcomes);
        }
    }
    report.warnings.extend(report.cautions.warnings());
    report
}
