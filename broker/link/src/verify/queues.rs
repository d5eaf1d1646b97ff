//! Compares the configs and the settled jobs of share groups.

use broker_client::TopicPartition;
use broker_core::protocol::ConfigResource;
use flotilla_ops::table::count;

use super::groups::{Findings, GroupCheck};
use crate::groups::{Groups, Queue, configs_warning, is_denied, repeats_warning};
use crate::link::Link;
use crate::report::{Difference, Kind};

impl Link {
    pub(super) async fn compare_queues(
        &self,
        check: &GroupCheck<'_>,
        present: &Groups,
        findings: &mut Findings,
    ) {
        for (name, queue) in &check.source.queues {
            // A group that is missing in the destination differs in its positions.
            let Some(copy) = present.queues.get(name) else { continue };
            let is_promoted = |at: &TopicPartition| check.copies.get(at).is_some_and(|it| it.is_promoted);
            let has_moved = present.all[name].has_members;

            findings.warnings.extend(repeats_warning(name, &check.source.all[name], |at| {
                let is_unknown = !is_promoted(at) && (queue.is_unsupported(at) || copy.is_unsupported(at));
                check.copies.get(at).filter(|_| is_unknown).map(|it| it.source_end)
            }));
            if check.expects_copy {
                continue;
            }

            compare_jobs(check, name, copy, has_moved, findings);
            if !queue.states.keys().any(is_promoted) {
                findings.warnings.extend(self.queue_warnings(name, queue));
                match self.config_difference(name, queue, copy).await {
                    Ok(None) => {}
                    Ok(Some(text)) => findings.add(Difference::new(Kind::Configs, name, text), has_moved),
                    Err(warning) => findings.warnings.push(warning),
                }
            }
        }
    }

    /// The configs of the source that would stop a queue in the destination.
    pub(crate) fn queue_warnings(&self, name: &str, queue: &Queue) -> Vec<String> {
        let mut warnings = Vec::new();
        if queue.config("share.delivery.paused") == Some("true") {
            warnings.push(format!(
                "share group '{name}' is paused at the source. Resume the group in the destination cluster after the \
                 promotion"
            ));
        }
        if let Some(topic) = queue.config("errors.deadletterqueue.topic.name")
            && !topic.is_empty()
            && !self.topics.takes(topic)
        {
            warnings.push(format!(
                "share group '{name}' needs its dead-letter topic '{topic}', which is not among the chosen topics"
            ));
        }
        warnings
    }

    /// How the configs differ. Fails with a warning if the link's user may not copy them.
    pub(crate) async fn config_difference(
        &self,
        name: &str,
        queue: &Queue,
        copy: &Queue,
    ) -> Result<Option<String>, String> {
        let changes = match queue.config_changes(copy) {
            Ok(changes) if changes.is_empty() => return Ok(None),
            Ok(changes) => changes,
            Err(error) if is_denied(&error) => return Err(configs_warning(name)),
            Err(error) => {
                return Ok(Some(format!("cannot read the configs of share group '{name}': {error}")));
            }
        };

        let allowed = self.destination.validate_configs(ConfigResource::Group, name, &changes).await;
        if allowed.is_err_and(|error| is_denied(&error)) {
            return Err(configs_warning(name));
        }
        let names: Vec<&str> = changes.iter().map(|(name, _)| *name).collect();
        Ok(Some(format!("share group '{name}' differs in the configs {}", names.join(", "))))
    }
}

fn compare_jobs(check: &GroupCheck<'_>, name: &str, copy: &Queue, has_moved: bool, findings: &mut Findings) {
    let mut repeated = 0_u64;
    let mut skipped = 0_u64;
    for at in copy.states.keys() {
        let Some(partition) = check.copies.get(at).filter(|it| !it.is_promoted) else { continue };
        let Some((source, present)) = check.source.queue_state(name, at).zip(copy.state(at)) else {
            continue;
        };
        let earlier = check.earlier.queue_state(name, at).unwrap_or(source);
        let [earlier, source, present] =
            [earlier, source, present].map(|it| it.within(partition.shared.start..partition.shared.end));

        repeated =
            repeated.saturating_add(earlier.settled_beyond(&present).min(source.settled_beyond(&present)));
        // The comparison of the positions reports a start offset that is ahead.
        if present.start() <= source.start() {
            skipped = skipped.saturating_add(present.settled_beyond(&source));
        }
    }

    if repeated > 0 {
        let text = format!(
            "share group '{name}' has settled {} at the source that may run again in the destination cluster. The \
             link and the promotion copy settled jobs while the group has no members in the destination cluster",
            count(repeated, "job")
        );
        findings.add(Difference::new(Kind::Group, name, text), has_moved);
    }
    if skipped > 0 {
        findings.warnings.push(format!(
            "share group '{name}' has settled {} only in the destination cluster. If the group was reset at the \
             source while the link was down, delete the group in the destination cluster",
            count(skipped, "job")
        ));
    }
}

impl Findings {
    /// A group that has moved belongs to the destination, so its differences are only warnings.
    fn add(&mut self, difference: Difference, has_moved: bool) {
        if has_moved {
            self.warnings.push(difference.text);
        } else {
            self.differences.push(difference);
            self.is_pending = true;
        }
    }
}
