//! The topic config `flotilla.origin` of a linked topic. It outlasts the promotion, unlike `flotilla.link.source`.
//!
//! The offsets at which the copy ended are not in the config: each partition keeps its last [`LinkState`](broker_core::link::LinkState).

use std::collections::BTreeSet;
use std::fmt;

use manager_metadata::configs::table::ORIGIN;
use uuid::Uuid;

use crate::inventory::Topic;

/// How many addresses of the source an origin records.
const MAX_ADDRESSES: usize = 16;

/// How far a copy has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Stage {
    /// No promotion is recorded.
    Linked,
    /// The promotion has found no difference.
    Promoted,
    /// It was promoted by force, or with differences that the user has accepted.
    Forced,
}

/// What a link cannot copy of the share groups that read a topic.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Lacks {
    pub(crate) jobs: bool,
    pub(crate) configs: bool,
}

/// As text, such as `link=CLUSTER,topic=ID,address=kafka-1:9092,state=promoted`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Origin {
    pub(crate) cluster: String,
    /// Nil if the source had no topic ids.
    pub(crate) topic: Uuid,
    /// What `--from` was. A forced promotion uses it to recognise a source that no longer answers.
    pub(crate) addresses: Vec<String>,
    pub(crate) stage: Stage,
    /// The fingerprint of the topic filter of each link that copies the topic. Earlier releases record none.
    pub(crate) selections: BTreeSet<String>,
    pub(crate) lacks: Lacks,
    /// Whether other copies may still lack the output for records that the source had deleted before this copy began.
    pub(crate) is_first_copy: bool,
}

impl Origin {
    pub(crate) fn new(cluster: &str, topic: Uuid, addresses: &[String]) -> Self {
        let addresses = addresses.iter().take(MAX_ADDRESSES).cloned().collect();
        Self {
            cluster: cluster.to_owned(),
            topic,
            addresses,
            stage: Stage::Linked,
            selections: BTreeSet::new(),
            lacks: Lacks::default(),
            is_first_copy: false,
        }
    }

    /// The origin in the config. `None` unless a link has created or adopted the topic at feature level 11.
    pub(crate) fn recorded(topic: &Topic) -> Option<Self> {
        let text = topic.config(&ORIGIN)?;
        let values = |key| text.split(',').filter_map(move |item: &str| item.strip_prefix(key));
        let stage = match values("state=").next() {
            None => Stage::Linked,
            Some("promoted") => Stage::Promoted,
            Some(_) => Stage::Forced,
        };

        Some(Self {
            cluster: values("link=").next()?.to_owned(),
            topic: values("topic=").next()?.parse().ok()?,
            addresses: values("address=").map(str::to_owned).collect(),
            stage,
            selections: values("selection=").map(str::to_owned).collect(),
            lacks: Lacks {
                jobs: values("lacks=").any(|it| it == "jobs"),
                configs: values("lacks=").any(|it| it == "configs"),
            },
            is_first_copy: values("copy=").any(|it| it == "first"),
        })
    }

    /// Whether the config belongs to a restore, which a link must not overwrite.
    pub(crate) fn is_of_restore(topic: &Topic) -> bool {
        topic.config(&ORIGIN).is_some() && Self::recorded(topic).is_none()
    }

    /// The recorded origin, or else what `flotilla.link.source` says.
    pub(crate) fn of(topic: &Topic) -> Option<Self> {
        let Some((cluster, id)) = topic.source() else { return Self::recorded(topic) };
        let linked = Self::new(cluster, id.parse().unwrap_or(Uuid::max()), &[]);

        // A tool that copies all configs of a topic also copies its origin.
        let recorded = Self::recorded(topic).filter(|recorded| recorded.is_of(cluster, linked.topic));
        Some(recorded.map_or(linked, |recorded| Self { stage: Stage::Linked, ..recorded }))
    }

    /// Whether it is this topic. A source can gain topic ids in an upgrade, so a nil id matches every id.
    pub(crate) fn is_of(&self, cluster: &str, topic: Uuid) -> bool {
        self.cluster == cluster && (self.topic == topic || self.topic.is_nil() || topic.is_nil())
    }
}

impl fmt::Display for Origin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "link={},topic={}", self.cluster, self.topic)?;
        for address in &self.addresses {
            write!(f, ",address={address}")?;
        }
        match self.stage {
            Stage::Linked => {
                self.selections.iter().try_for_each(|selection| write!(f, ",selection={selection}"))?;
                f.write_str(if self.is_first_copy { ",copy=first" } else { "" })?;
                f.write_str(if self.lacks.jobs { ",lacks=jobs" } else { "" })?;
                f.write_str(if self.lacks.configs { ",lacks=configs" } else { "" })
            }
            Stage::Promoted => f.write_str(",state=promoted"),
            Stage::Forced => f.write_str(",state=forced"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::inventory::Config;

    fn topic(configs: &[(&str, String)]) -> Topic {
        let configs = configs
            .iter()
            .map(|(name, value)| ((*name).to_owned(), Config { value: value.clone(), is_set: true }));
        Topic { id: Uuid::nil(), partitions: 1, configs: configs.collect() }
    }

    #[test]
    fn a_copy_without_a_topic_id_follows_the_first_id_that_its_source_gets_and_no_other() {
        let [first, second] = [1, 2].map(Uuid::from_u128);
        let source = ("flotilla.link.source", format!("old,{}", Uuid::nil()));
        assert!(Origin::of(&topic(std::slice::from_ref(&source))).unwrap().is_of("old", first));

        let adopted = Origin::new("old", first, &["[::1]:9092".to_owned()]);
        let origin = Origin::of(&topic(&[source, ("flotilla.origin", adopted.to_string())])).unwrap();

        assert_eq!(origin, adopted);
        assert!(!origin.is_of("old", second) && !origin.is_of("other", first));
    }
}
