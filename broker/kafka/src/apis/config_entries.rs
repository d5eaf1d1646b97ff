//! Configs as clients see them: each with its value, where that comes from, and the values that it overrides.

use broker_core::protocol::ConfigSource;
use broker_core::service::{BrokerSettings, Listener, TopicConfigs};
use manager_metadata::configs::cluster::{self, nodes};
use manager_metadata::configs::{
    Assigned, BrokerConfigs, ClusterConfigs, ConfigDef, Origin, Syntax, group_table, sqs, table,
};
use manager_metadata::groups::GroupSettings;

/// More than the entries of any topic or group. A request describes only one broker.
pub(super) const ENTRIES_MAX: usize = table::TOPIC_CONFIGS.len() + 16;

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
    pub(super) source: ConfigSource,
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
    pub(super) source: ConfigSource,
    /// In order of precedence.
    pub(super) synonyms: Vec<Synonym>,
}

impl Entry {
    /// A config with these synonyms. Without any, it has its default.
    fn new(config: &'static ConfigDef, synonyms: Vec<Synonym>) -> Self {
        let kind = match config.syntax {
            Syntax::Boolean | Syntax::Enabled => Kind::Boolean,
            Syntax::Int { .. } | Syntax::Limit { .. } => Kind::Int,
            Syntax::Long { .. } => Kind::Long,
            Syntax::Ratio => Kind::Double,
            _ if config.syntax.is_list() => Kind::List,
            _ => Kind::String,
        };
        let (source, value) = match synonyms.first() {
            Some(first) => (first.source, first.value.clone()),
            None => (ConfigSource::Default, config.default_value()),
        };
        let ConfigDef { name, documentation, .. } = *config;
        Self { name, kind, documentation, is_read_only: false, value, source, synonyms }
    }
}

impl From<Assigned<'_>> for Synonym {
    fn from(Assigned { origin, name, value }: Assigned<'_>) -> Self {
        let source = match origin {
            Origin::Broker => ConfigSource::DynamicBroker,
            Origin::Cluster => ConfigSource::DynamicDefaultBroker,
            Origin::File => ConfigSource::StaticBroker,
        };
        Self { source, name, value: value.to_owned() }
    }
}

/// The wanted configs of a topic. The configs of its provenance are listed only if they are set, and as read-only, so
/// that no tool copies them. The configs of SQS are also listed only if they are set.
pub(super) fn of_topic(
    configs: &TopicConfigs,
    cluster: &ClusterConfigs,
    is_wanted: impl Fn(&str) -> bool,
) -> Vec<Entry> {
    let none = ClusterConfigs::default();
    let cluster = if configs.is_internal { &none } else { cluster };
    let entry = |config: &'static ConfigDef| {
        let own = configs.set.own(config);
        let in_force = own.map(str::to_owned).or_else(|| cluster.default_of(config));
        let default = configs.default_value(config);
        let synonyms =
            synonyms(config, own.map(|value| (ConfigSource::DynamicTopic, value)), cluster, &default);
        let is_read_only = table::PROVENANCE.contains(config);
        Entry { value: in_force.unwrap_or(default), is_read_only, ..Entry::new(config, synonyms) }
    };
    let is_rare = |config: &ConfigDef| table::PROVENANCE.contains(config) || sqs::is_of_sqs(config.name);
    let is_listed = |config: &&ConfigDef| !is_rare(config) || configs.set.own(config).is_some();
    table::TOPIC_CONFIGS.iter().filter(|config| is_wanted(config.name)).filter(is_listed).map(entry).collect()
}

/// The wanted configs of a group.
pub(super) fn of_group(
    settings: &GroupSettings,
    cluster: &ClusterConfigs,
    is_wanted: impl Fn(&str) -> bool,
) -> Vec<Entry> {
    let entry = |config: &'static ConfigDef| {
        let own = settings.get(config).map(|value| (ConfigSource::DynamicGroup, value));
        let default = config.default_value();
        let synonyms = synonyms(config, own, cluster, &default);
        Entry { value: settings.in_force(config, cluster).unwrap_or(default), ..Entry::new(config, synonyms) }
    };
    group_table::GROUP_CONFIGS.iter().filter(|config| is_wanted(config.name)).map(entry).collect()
}

/// The sources of a topic or group config: its `own` value, the defaults of the cluster, and the built-in `default`.
fn synonyms(
    config: &ConfigDef,
    own: Option<(ConfigSource, &str)>,
    cluster: &ClusterConfigs,
    default: &str,
) -> Vec<Synonym> {
    let own = own.map(|(source, value)| Synonym { source, name: config.name, value: value.to_owned() });
    let inherited = cluster.assigned_defaults(config).into_iter().map(Synonym::from);
    let default = config.broker_synonym.map(|name| Synonym {
        source: ConfigSource::Default,
        name,
        value: default.to_owned(),
    });
    own.into_iter().chain(inherited).chain(default).collect()
}

/// The throttles that clients have set, from these sources in order of precedence.
pub(super) fn throttles(sources: &[(ConfigSource, BrokerConfigs)]) -> Vec<Entry> {
    let entry = |config: &'static ConfigDef| {
        let synonym = |(source, configs): &(ConfigSource, BrokerConfigs)| {
            Some(Synonym { source: *source, name: config.name, value: configs.get(config)?.to_owned() })
        };
        Entry::new(config, sources.iter().filter_map(synonym).collect())
    };
    table::BROKER_CONFIGS.iter().map(entry).filter(|entry| !entry.synonyms.is_empty()).collect()
}

/// The cluster configs that were set at run time as the default of all brokers.
pub(super) fn of_all_brokers(configs: &ClusterConfigs) -> Vec<Entry> {
    let entry = |config: &'static ConfigDef| {
        let set = configs.assigned(config).into_iter().find(|it| it.origin == Origin::Cluster)?;
        Some(Entry::new(config, vec![set.into()]))
    };
    cluster::all().filter_map(entry).collect()
}

/// All cluster configs, as they count for a broker.
pub(super) fn of_cluster(configs: &ClusterConfigs, settings: &BrokerSettings) -> Vec<Entry> {
    let entry = |config: &'static ConfigDef| {
        let (source, value) = match config.name {
            name if name == nodes::NUM_PARTITIONS.name => {
                (ConfigSource::StaticBroker, settings.partitions.to_string())
            }
            name if name == nodes::DEFAULT_REPLICATION_FACTOR.name => {
                (ConfigSource::StaticBroker, settings.replicas.to_string())
            }
            name if name == nodes::AUTO_CREATE_TOPICS_ENABLE.name => {
                (ConfigSource::StaticBroker, settings.create_on_first_use.to_string())
            }
            name if name == table::MIN_INSYNC_REPLICAS.name => {
                (ConfigSource::Default, (settings.replicas / 2 + 1).to_string())
            }
            _ => (ConfigSource::Default, config.default_value()),
        };
        // A default may have been set in another unit.
        let of_topics = table::TOPIC_CONFIGS.iter().find(|it| it.broker_synonym == Some(config.name));
        let set = of_topics.map_or_else(|| configs.assigned(config), |it| configs.assigned_defaults(it));
        let last = Synonym { source, name: config.name, value };
        let entry = Entry::new(config, set.into_iter().map(Synonym::from).chain([last]).collect());
        Entry { value: of_topics.and_then(|it| configs.default_of(it)).unwrap_or(entry.value), ..entry }
    };
    cluster::all().map(entry).collect()
}

/// Kafka's name for the protection of a listener.
fn protocol(listener: &Listener, is_access_on: bool) -> &'static str {
    match (listener.needs_sasl.unwrap_or(is_access_on), listener.is_encrypted) {
        (false, false) => "PLAINTEXT",
        (false, true) => "SSL",
        (true, false) => "SASL_PLAINTEXT",
        (true, true) => "SASL_SSL",
    }
}

/// The settings that a broker was started with.
pub(super) fn of_broker(settings: &BrokerSettings, is_access_on: bool) -> Vec<Entry> {
    let mut names: Vec<String> =
        settings.listeners.iter().map(|it| it.name.to_ascii_uppercase().replace('-', "_")).collect();
    // Like Kafka's default listener, the first listener has the name of its protocol.
    let usual = settings.listeners.first().map(|first| protocol(first, is_access_on).to_owned());
    if let Some(usual) = usual.filter(|usual| !names.contains(usual)) {
        names[0] = usual;
    }

    let listeners = |show: &dyn Fn(&str, &Listener) -> String| {
        let named = names.iter().zip(&settings.listeners);
        named.map(|(name, listener)| show(name, listener)).collect::<Vec<_>>().join(",")
    };
    let own = [
        ("broker.id", Kind::Int, "The id of the broker.", settings.id.to_string()),
        ("node.id", Kind::Int, "The id of the broker.", settings.id.to_string()),
        ("process.roles", Kind::List, "Always `broker`: managers are separate nodes.", "broker".to_owned()),
        ("log.dirs", Kind::List, "The data directory.", settings.data.clone()),
        (
            "listeners",
            Kind::List,
            "The addresses on which the broker accepts client connections.",
            listeners(&|name, it| format!("{name}://{}", it.bound)),
        ),
        (
            "advertised.listeners",
            Kind::List,
            "The addresses that the broker advertises to clients.",
            listeners(&|name, it| format!("{name}://{}", it.advertised)),
        ),
        (
            "listener.security.protocol.map",
            Kind::String,
            "The security protocol of each listener.",
            listeners(&|name, it| format!("{name}:{}", protocol(it, is_access_on))),
        ),
    ];
    let rack = settings.rack.as_ref().map(|rack| {
        ("broker.rack", Kind::String, "The rack or availability zone of the broker.", rack.to_string())
    });
    let own = own.into_iter().chain(rack).map(|(name, kind, documentation, value)| {
        let source = ConfigSource::StaticBroker;
        let synonyms = vec![Synonym { source, name, value: value.clone() }];
        Entry { name, kind, documentation, is_read_only: true, value, source, synonyms }
    });
    own.collect()
}
