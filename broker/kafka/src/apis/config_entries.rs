//! Configs as clients see them: each with its value, where that comes from, and the values that it overrides.

use broker_core::service::{BrokerSettings, Listener, TopicConfigs};
use manager_metadata::configs::{BrokerConfigs, ConfigDef, Syntax, group_table, table};
use manager_metadata::groups::GroupSettings;

/// More than the entries of any topic, broker or group.
pub(super) const ENTRIES_MAX: usize = table::TOPIC_CONFIGS.len() + 16;

/// Where a value comes from, with the numbers of Kafka's `ConfigSource`.
#[derive(Clone, Copy)]
pub(super) enum Source {
    DynamicTopic = 1,
    DynamicBroker = 2,
    DynamicDefaultBroker = 3,
    StaticBroker = 4,
    Default = 5,
    DynamicGroup = 8,
}

/// The type of a value, with the numbers of Kafka's `ConfigType`.
#[derive(Clone, Copy)]
pub(super) enum Kind {
    Boolean = 1,
    String = 2,
    Int = 3,
    Long = 5,
    Double = 6,
    List = 7,
}

/// One source of a config, under the name that it has there.
#[derive(Clone)]
pub(super) struct Synonym {
    pub(super) source: Source,
    pub(super) name: &'static str,
    pub(super) value: String,
}

/// One config.
pub(super) struct Entry {
    pub(super) name: &'static str,
    pub(super) kind: Kind,
    pub(super) documentation: &'static str,
    pub(super) is_read_only: bool,
    /// The value that counts.
    pub(super) value: String,
    pub(super) source: Source,
    /// In order of precedence.
    pub(super) synonyms: Vec<Synonym>,
}

impl Entry {
    /// A config with these synonyms. Without any, it has its default.
    fn new(config: &'static ConfigDef, synonyms: Vec<Synonym>) -> Self {
        let kind = match config.syntax {
            Syntax::Boolean | Syntax::Enabled => Kind::Boolean,
            Syntax::Int { .. } => Kind::Int,
            Syntax::Long { .. } => Kind::Long,
            Syntax::Ratio => Kind::Double,
            _ if config.syntax.is_list() => Kind::List,
            _ => Kind::String,
        };
        let (source, value) = match synonyms.first() {
            Some(first) => (first.source, first.value.clone()),
            None => (Source::Default, config.default_value()),
        };
        let ConfigDef { name, documentation, .. } = *config;
        Self { name, kind, documentation, is_read_only: false, value, source, synonyms }
    }
}

/// All configs of a topic.
pub(super) fn of_topic(configs: &TopicConfigs) -> Vec<Entry> {
    let entry = |config: &'static ConfigDef| {
        let set = configs.set.get(config).map(|value| (Source::DynamicTopic, config.name, value.to_owned()));
        let default =
            config.broker_synonym.map(|name| (Source::Default, name, configs.default_value(config)));
        let synonyms =
            set.into_iter().chain(default).map(|(source, name, value)| Synonym { source, name, value });
        Entry::new(config, synonyms.collect())
    };
    table::TOPIC_CONFIGS.iter().map(entry).collect()
}

/// All configs of a group.
pub(super) fn of_group(settings: &GroupSettings) -> Vec<Entry> {
    let entry = |config: &'static ConfigDef| {
        let set = settings.get(config).map(|value| (Source::DynamicGroup, config.name, value.to_owned()));
        let default = config.broker_synonym.map(|name| (Source::Default, name, config.default_value()));
        let synonyms =
            set.into_iter().chain(default).map(|(source, name, value)| Synonym { source, name, value });
        Entry::new(config, synonyms.collect())
    };
    group_table::GROUP_CONFIGS.iter().map(entry).collect()
}

/// The broker configs that clients have set, from these sources in order of precedence.
pub(super) fn dynamic(sources: &[(Source, BrokerConfigs)]) -> Vec<Entry> {
    let entry = |config: &'static ConfigDef| {
        let synonym = |(source, configs): &(Source, BrokerConfigs)| {
            Some(Synonym { source: *source, name: config.name, value: configs.get(config)?.to_owned() })
        };
        Entry::new(config, sources.iter().filter_map(synonym).collect())
    };
    table::BROKER_CONFIGS.iter().map(entry).filter(|entry| !entry.synonyms.is_empty()).collect()
}

/// The configs that a broker was started with, and its defaults for topics. `needs_sasl` says whether clients must
/// authenticate.
pub(super) fn of_broker(settings: &BrokerSettings, needs_sasl: bool) -> Vec<Entry> {
    let protocol = match (needs_sasl, settings.is_encrypted) {
        (false, false) => "PLAINTEXT",
        (false, true) => "SSL",
        (true, false) => "SASL_PLAINTEXT",
        (true, true) => "SASL_SSL",
    };
    let listeners = |show: &dyn Fn(&str, &Listener) -> String| {
        let named = [protocol, "OUTSIDE"].into_iter().zip(&settings.listeners);
        named.map(|(name, listener)| show(name, listener)).collect::<Vec<_>>().join(",")
    };
    let own = [
        ("broker.id", Kind::Int, "The id of the broker.", settings.id.to_string()),
        ("node.id", Kind::Int, "The id of the broker.", settings.id.to_string()),
        ("process.roles", Kind::List, "The managers are other processes.", "broker".to_owned()),
        ("log.dirs", Kind::List, "The data directory.", settings.data.clone()),
        (
            "listeners",
            Kind::List,
            "Where the broker accepts clients.",
            listeners(&|name, it| format!("{name}://{}", it.bound)),
        ),
        (
            "advertised.listeners",
            Kind::List,
            "The addresses that clients are given.",
            listeners(&|name, it| format!("{name}://{}", it.advertised)),
        ),
        (
            "listener.security.protocol.map",
            Kind::String,
            "The security protocol of each listener.",
            listeners(&|name, _| format!("{name}:{protocol}")),
        ),
        ("num.partitions", Kind::Int, "Partitions of a new topic.", settings.partitions.to_string()),
        (
            "default.replication.factor",
            Kind::Int,
            "Replicas of each partition of a new topic.",
            settings.replicas.to_string(),
        ),
        (
            "auto.create.topics.enable",
            Kind::Boolean,
            "Whether a topic is created when a client first asks for it.",
            settings.create_on_first_use.to_string(),
        ),
        ("delete.topic.enable", Kind::Boolean, "Whether clients can delete topics.", "true".to_owned()),
    ];
    let rack = settings
        .rack
        .as_ref()
        .map(|rack| ("broker.rack", Kind::String, "Where the broker runs.", rack.to_string()));
    let own = own.into_iter().chain(rack).map(|(name, kind, documentation, value)| {
        let source = Source::StaticBroker;
        let synonyms = vec![Synonym { source, name, value: value.clone() }];
        Entry { name, kind, documentation, is_read_only: true, value, source, synonyms }
    });
    let new_topic =
        TopicConfigs { set: Default::default(), replicas: settings.replicas.into(), is_internal: false };
    let defaults = of_topic(&new_topic).into_iter();
    own.chain(
        defaults.filter_map(|entry| {
            Some(Entry { name: entry.synonyms.first()?.name, is_read_only: true, ..entry })
        }),
    )
    .collect()
}
