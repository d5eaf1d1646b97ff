//! Warns about the jobs that may run again, because only a share group's start offset goes back.

use std::collections::BTreeMap;

use broker_client::TopicPartition;
use broker_client::groups::ReportedState;
use broker_core::service::group::GroupType;
use broker_core::share::QueueState;
use flotilla_ops::table::count;

use super::records::Matched;
use super::topics::Returning;
use crate::groups::Groups;
use crate::link::Link;
use crate::report::Report;

impl Link {
    pub(super) async fn warn_of_repeated_jobs(
        &self,
        groups: &Groups,
        partitions: &[Returning],
        matched: &BTreeMap<TopicPartition, Matched>,
        report: &mut Report,
    ) {
        for (name, group) in groups.all.iter().filter(|(_, group)| group.group_type == GroupType::Share) {
            let mut jobs = 0;
            for it in partitions {
                let Ok(Some(position)) = group.position(&it.partition) else { continue };
                let has_foreign = matched.get(&it.partition).is_some_and(|found| found.foreign.is_some());
                let start = if has_foreign { position.offset.min(it.cutover) } else { position.offset };

                let state = match self.destination.queue_state(name, &it.partition).await {
                    Ok(ReportedState::Known(state)) => state,
                    Ok(ReportedState::NotStarted) => continue,
                    // Any job may be settled.
                    Ok(ReportedState::Unsupported) | Err(_) => QueueState::at(it.offsets.end),
                };
                jobs += state.settled_beyond(&QueueState::at(start));
            }

            if jobs > 0 {
                report.warnings.push(format!(
                    "up to {} of share group '{name}' may run again at the source, because only the offset of the \
                     first unsettled job of each partition is copied back",
                    count(jobs, "settled job")
                ));
            }
        }
    }
}
