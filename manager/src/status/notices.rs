//! What an operator should know, although the cluster is healthy.

use std::collections::BTreeMap;

use manager_metadata::alerts::Alerts;
use manager_metadata::usage::Usage;
use manager_metadata::{BrokerId, Metadata};

use super::view::ClusterView;

/// How many topics a notice names.
const MAX_NAMED: usize = 100;

pub(super) fn notices(view: &ClusterView, alerts: &BTreeMap<BrokerId, Alerts>) -> Vec<String> {
    let mut notices = held_topics(&view.metadata);
    notices.extend(disputed_configs(&view.metadata));
    notices
        .extend(view.metadata.usage().iter().filter_map(Usage::notice).map(|it| format!("the cluster {it}")));
    for (broker, alerts) in alerts.iter().filter(|(broker, _)| view.live.contains(broker)) {
        notices.extend(alerts.notices.iter().map(|notice| format!("broker {broker} {notice}")));
    }
    notices
}

fn held_topics(metadata: &Metadata) -> Vec<String> {
    let mut held = metadata.topics().filter(|topic| metadata.is_held(topic.id));
    let names: Vec<&str> = held.by_ref().take(MAX_NAMED).map(|topic| topic.name.as_str()).collect();
    if names.is_empty() {
        return Vec::new();
    }
    let others = match held.count() {
        0 => String::new(),
        count => format!(" and {count} more"),
    };
    vec![format!(
        "these topics were `compact` before the upgrade, and still keep every record: {}{others}. To compact one, set its \
         policy again: flotilla topic alter NAME --config cleanup.policy=compact (or compact,delete, if it has that)",
        names.join(", ")
    )]
}

fn disputed_configs(metadata: &Metadata) -> impl Iterator<Item = String> {
    let configs = metadata.cluster_configs();
    configs.disputed().into_iter().map(|(name, values)| {
        let values = values.iter().map(|(value, brokers)| {
            let brokers: Vec<_> = brokers.iter().map(BrokerId::to_string).collect();
            format!("{} on broker {}", value.escape_debug(), brokers.join(" and "))
        });
        format!(
            "the config files disagree on {name} ({}), so it stays {}: give all brokers the same value, and send them SIGHUP",
            values.collect::<Vec<_>>().join(", "),
            configs.get(name).unwrap_or("the default").escape_debug()
        )
    })
}
