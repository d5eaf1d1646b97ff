//! The settings from the config file, the environment and the flags. Each layer overrides the ones before.
//!
//! All values stay text until clap parses them together, as if they had been flags.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::error::Error;
use std::fmt::{self, Write};
use std::path::{Path, PathBuf};

use broker::cli::ListenerSetting;
use broker::dev::InitialTopic;
use clap::builder::Resettable;
use clap::error::{ContextKind, ErrorKind};
use clap::parser::ValueSource;
use clap::{Arg, ArgMatches, Args, Command, FromArgMatches};
use flotilla_ops::confirm::say_in_words;
use flotilla_ops::input::boolean;
use flotilla_ops::memory::Memory;
use flotilla_ops::{input, note};
use manager::admin::configs::parse_value;
use manager_metadata::configs::cluster::defaults::batch_limit_warning;
use manager_metadata::configs::deleting::can_delete_records;
use manager_metadata::configs::kafka_keys;
use manager_metadata::configs::{ClusterConfigs, ConfigChange, ConfigDef, cluster};
use serde_json::{Map, Value, json};

use crate::file::{self, Dots, Place};
use crate::kafka_variables::{self, KafkaVariables, OwnSettings, Variable};
use crate::listeners::Described;
use crate::settings::Settings;
use crate::{profile, unknown};

/// The flag that stands for all keys `listener.NAME.KEY`.
const LISTENER: &str = "listener";

/// The `FLOTILLA_*` variables that are not empty, under the names of their flags.
pub(crate) type Environment = BTreeMap<String, String>;

pub(crate) fn environment() -> Environment {
    let own = variables().filter_map(|(name, value)| {
        Some((name.strip_prefix("FLOTILLA_")?.to_ascii_lowercase().replace('_', "-"), value))
    });
    own.collect()
}

/// All variables of the process that are not empty.
pub(crate) fn variables() -> impl Iterator<Item = (String, String)> {
    let variables = std::env::vars_os().filter_map(|(name, value)| {
        Some((name.into_string().ok()?, unquoted(input::trim(&value.to_string_lossy())).to_owned()))
    });
    variables.filter(|(_, value)| !value.is_empty())
}

/// Docker's env files leave quotes in a value. They stay only in the name of a file that exists.
fn unquoted(value: &str) -> &str {
    let inner = ['"', '\''].iter().find_map(|quote| value.strip_prefix(*quote)?.strip_suffix(*quote));
    inner.filter(|_| !Path::new(value).exists()).unwrap_or(value)
}

pub(crate) fn variable(key: &str) -> String {
    format!("FLOTILLA_{}", key.to_ascii_uppercase().replace(['-', '.'], "_"))
}

/// `--config` and all settings. Their rules are checked only once all layers are known, because a flag may need a key of the file.
pub(crate) struct ConfigArgs {
    file: Option<PathBuf>,
}

impl FromArgMatches for ConfigArgs {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        Ok(Self { file: matches.get_one::<PathBuf>("config").cloned() })
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        Self::from_arg_matches(matches).map(|new| *self = new)
    }
}

impl Args for ConfigArgs {
    fn augment_args(command: Command) -> Command {
        let file = Arg::new("config").long("config").short('c').value_name("FILE");
        let file = file
            .value_parser(clap::value_parser!(PathBuf))
            .help("The config file, in TOML. Default: FLOTILLA_CONFIG");
        command
            .arg(file)
            .args(definition().get_arguments().map(|arg| arg.clone().requires(Resettable::Reset)))
    }

    fn augment_args_for_update(command: Command) -> Command {
        Self::augment_args(command)
    }
}

fn definition() -> Command {
    Settings::augment_args(Command::new("settings").no_binary_name(true))
}

/// Where a value comes from.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Source {
    Default,
    /// A default that the system has told.
    System(String),
    /// The full name of a variable of Kafka's images.
    Kafka(String),
    File(Place),
    Variable(String),
    Flag(String),
}

impl fmt::Display for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Default => f.write_str("default"),
            Self::System(origin) => write!(f, "default: {origin}"),
            Self::Kafka(name) => f.write_str(name),
            Self::File(place) => place.fmt(f),
            Self::Variable(key) => f.write_str(&variable(key)),
            Self::Flag(key) => write!(f, "--{key}"),
        }
    }
}

/// The value of each key that has one.
pub(crate) struct Layers {
    definition: Command,
    values: BTreeMap<String, (String, Source)>,
    /// By their keys in the config file.
    listeners: BTreeMap<String, (ListenerSetting, Source)>,
    cluster_configs: BTreeMap<&'static str, (String, Source)>,
    /// The topics that Kafka's variables ask for.
    pub(crate) topics: Vec<InitialTopic>,
    /// Messages to print at the start, and not again for a reload.
    pub(crate) notes: Vec<String>,
}

impl Layers {
    /// `flags` are the matches of a command with [`ConfigArgs`].
    pub(crate) fn read(
        args: &ConfigArgs,
        flags: &ArgMatches,
        environment: &Environment,
    ) -> Result<Self, String> {
        let (definition, mut values, mut cluster_configs) = (definition(), BTreeMap::new(), BTreeMap::new());
        let mut keys: BTreeMap<&str, &Arg> =
            definition.get_arguments().map(|arg| (key_of(arg), arg)).collect();
        keys.remove(LISTENER);
        let mut listeners = BTreeMap::new();
        let mut add_listener = |setting: ListenerSetting, source| {
            listeners
                .insert(setting.full_key(), (setting, source))
                .map(|(earlier, source)| (earlier.value, source))
        };

        let file = args.file.clone().or_else(|| environment.get("config").map(PathBuf::from));
        let entries = file.map(|file| file::read(&file, Dots::Literal)).transpose()?.unwrap_or_default();
        for entry in entries.into_iter().flat_map(|entry| entry.flatten_if_named(LISTENER)) {
            let (key, source) = (entry.name(), Source::File(entry.place.clone()));
            let earlier = if let Some(arg) = keys.get(key.as_str()) {
                let text = entry.text()?;
                let is_path =
                    arg.get_value_names().is_some_and(|names| ["DIR", "FILE"].contains(&names[0].as_str()));
                let text = if is_path && !text.is_empty() && !is_url(text) {
                    entry.place.resolve(text)
                } else {
                    text.to_owned()
                };
                values.insert(key.clone(), (text, source))
            } else if let Some(mut setting) = listener_setting(&key, entry.text().unwrap_or_default()) {
                if setting.is_file() && !entry.text()?.is_empty() {
                    setting.value = entry.place.resolve(&setting.value);
                }
                add_listener(setting, source)
            } else if let Some(config) = cluster::find_typed(&key) {
                cluster_configs.insert(config.name, parsed(config, entry.text()?, source)?)
            } else if let Some(why) = unknown::listener_mistake(&key) {
                return Err(format!(
                    "{}: unknown key '{}' of a listener: {why}",
                    entry.place,
                    entry.key.escape_debug()
                ));
            } else if let Some(explained) = kafka_keys::explain(&entry.key) {
                return Err(format!("{}: unknown key: {explained}", entry.place));
            } else {
                return Err(entry.unknown(unknown::nearest(&key, keys.keys().copied())));
            };
            if let Some((_, first)) = earlier {
                return Err(format!("{}: '{key}' is also set in {first}", entry.place));
            }
        }
        for (key, text) in environment {
            let source = Source::Variable(key.clone());
            if keys.contains_key(key.as_str()) {
                values.insert(key.clone(), (text.clone(), source));
            } else if let Some(setting) = listener_setting(key, text) {
                add_listener(setting, source);
            } else if let Some(config) = cluster::find_typed(key) {
                cluster_configs.insert(config.name, parsed(config, text, source)?);
            } else if let Some(why) =
                unknown::listener_mistake(key).filter(|_| !unknown::has_form_of_service(key))
            {
                // After a mere warning, the listener could open with less protection than was intended.
                return Err(format!(
                    "{} is not a setting of a listener: {why}",
                    variable(key).escape_debug()
                ));
            } else if !profile::is_key(key) && key != "config" && !unknown::is_of_service(key) {
                let nearest =
                    unknown::nearest(key, keys.keys().copied()).filter(|(_, distance)| *distance <= 2);
                let hint = nearest.map(|(nearest, _)| format!(" Did you mean {}?", variable(nearest)));
                let hint = kafka_keys::explain(&key.replace('-', ".")).map(|why| format!(" {why}.")).or(hint);
                note!(
                    "Warning: {} is not a known setting.{}",
                    variable(key).escape_debug(),
                    hint.unwrap_or_default()
                );
            }
        }
        for (key, arg) in keys {
            let id = arg.get_id().as_str();
            let raw: Vec<_> =
                flags.get_raw(id).into_iter().flatten().map(|value| value.to_string_lossy()).collect();
            match flags.value_source(id) {
                Some(ValueSource::CommandLine) => {
                    values.insert(key.to_owned(), (raw.join(","), Source::Flag(key.to_owned())));
                }
                Some(_) => drop(values.entry(key.to_owned()).or_insert((raw.join(","), Source::Default))),
                None => {}
            }
        }
        for setting in flags.get_many::<ListenerSetting>(LISTENER).into_iter().flatten() {
            add_listener(setting.clone(), Source::Flag(LISTENER.to_owned()));
        }

        Ok(Self { definition, values, listeners, cluster_configs, topics: Vec::new(), notes: Vec::new() })
    }

    /// Adds Kafka's variables below all other layers, if the setting `kafka-variables` is on.
    pub(crate) fn add_kafka_variables(&mut self, variables: KafkaVariables) -> Result<(), String> {
        let chosen = self.iter().filter(|(.., source)| **source != Source::Default);
        let own: OwnSettings<'_> = chosen.map(|(arg, text, _)| (key_of(arg), text)).collect();
        if own.get("kafka-variables").is_none_or(|text| boolean(text) != Ok(true)) {
            self.notes.extend(variables.warning_if_ignored());
            return Ok(());
        }

        let mounts = std::fs::read_to_string("/proc/mounts").unwrap_or_default();
        let translation = variables.translate(&own, &mounts)?;
        if let Some(data) = translation.settings.get("data") {
            kafka_variables::check_no_kafka_data(Path::new(&data.value))?;
        }

        for (key, Variable { name, value }) in translation.settings {
            self.values.insert(key.to_owned(), (value, Source::Kafka(name)));
        }
        for (setting, name) in translation.listeners {
            self.listeners.entry(setting.full_key()).or_insert((setting, Source::Kafka(name)));
        }
        for (config, Variable { name, value }) in translation.cluster_configs {
            if let Entry::Vacant(entry) = self.cluster_configs.entry(config.name) {
                entry.insert(parsed(config, &value, Source::Kafka(name))?);
            }
        }

        self.topics = translation.topics;
        self.notes.extend(translation.notes);
        Ok(())
    }

    pub(crate) fn print_notes(&self) {
        for text in &self.notes {
            note!("{text}");
        }
    }

    /// Parses all values. An error names the line, the variable or the flag.
    pub(crate) fn settings(&self) -> Result<Settings, String> {
        let mut flags = Vec::new();
        for (arg, text, source) in self.iter().filter(|(.., source)| **source != Source::Default) {
            let key = key_of(arg);
            if is_switch(arg) {
                let is_on =
                    boolean(text).map_err(|why| format!("{source}: invalid {key} {text:?}: {why}"))?;
                flags.extend(is_on.then(|| format!("--{key}")));
            } else if arg.get_value_delimiter().is_some() {
                let items = text.split(',').map(input::trim).filter(|item| !item.is_empty());
                flags.extend(items.map(|item| format!("--{key}={item}")));
            } else {
                flags.push(format!("--{key}={text}"));
            }
        }
        flags.extend(self.listeners.values().map(|(setting, _)| format!("--{LISTENER}={setting}")));

        let matches = self.definition.clone().try_get_matches_from(&flags);
        let settings = matches.and_then(|matches| Settings::from_arg_matches(&matches));
        let values = self.cluster_configs.iter().map(|(name, (value, _))| (name.to_string(), value.clone()));
        let cluster_configs = ClusterConfigs::check_file(&values.collect()).map_err(|why| why.to_string())?;
        Ok(Settings { cluster_configs, ..settings.map_err(|error| self.explain(&error, &flags))? })
    }

    /// The settings that have another value in `other`.
    pub(crate) fn differences(&self, other: &Self) -> Vec<String> {
        let value = |layers: &Self, key: &str| {
            let of_listener = || layers.listeners.get(key).map(|(setting, _)| setting.value.clone());
            layers.values.get(key).map(|(text, _)| text.clone()).or_else(of_listener)
        };

        let of_listeners: BTreeSet<&str> =
            self.listeners.keys().chain(other.listeners.keys()).map(String::as_str).collect();
        let keys = self.definition.get_arguments().map(key_of).chain(of_listeners);
        keys.filter(|key| value(self, key) != value(other, key)).map(str::to_owned).collect()
    }

    /// Says what clap has found in the terms of the file.
    fn explain(&self, error: &clap::Error, flags: &[String]) -> String {
        let context = |kind| error.get(kind).map(ToString::to_string).unwrap_or_default();
        let invalid = keys_in(error, ContextKind::InvalidArg);
        let prior = keys_in(error, ContextKind::PriorArg);
        let set = invalid.first().and_then(|key| Some((key, self.values.get(key)?)));
        match (error.kind(), set) {
            (ErrorKind::MissingRequiredArgument, _) => {
                let key = invalid.iter().find_map(|missing| self.find_requiring(missing, flags));
                format!("{} requires that you also set {}", key.unwrap_or("a setting"), invalid.join(" and "))
            }
            (ErrorKind::ArgumentConflict, Some((key, (_, source)))) => {
                format!("{source}: {key} cannot be used with {}", prior.join(" or "))
            }
            (_, Some((key, (text, source)))) => {
                let valid = || format!("use one of: {}", context(ContextKind::ValidValue));
                format!(
                    "{source}: invalid {key} {text:?}: {}",
                    error.source().map_or_else(valid, ToString::to_string)
                )
            }
            (_, None) => error.to_string(),
        }
    }

    /// The key of a flag that requires the key `missing`. Clap does not name that flag, so this parses each flag alone.
    fn find_requiring<'a>(&self, missing: &str, flags: &'a [String]) -> Option<&'a str> {
        let requires_it = |flag: &&String| {
            let Err(error) = self.definition.clone().try_get_matches_from([flag]) else { return false };
            keys_in(&error, ContextKind::InvalidArg).iter().any(|key| key == missing)
        };

        flags.iter().find(requires_it)?.trim_start_matches('-').split('=').next()
    }

    /// Adds the defaults that depend on other settings.
    pub(crate) fn add_defaults(&mut self, derived: Vec<(&str, String)>) {
        for (key, text) in derived {
            self.values.entry(key.to_owned()).or_insert((text, Source::Default));
        }
    }

    /// Adds the memory that counts unless it is set.
    pub(crate) fn add_memory(&mut self, memory: Memory) {
        let source = Source::System(memory.source.to_string());
        self.values.entry("memory".to_owned()).or_insert((memory.as_setting(), source));
    }

    /// Says on standard error what the cluster configs mean, which have no effect, and which can delete records.
    pub(crate) fn explain_cluster_configs(&self) {
        let values = self.cluster_configs.iter().map(|(name, (value, _))| (name.to_string(), value.clone()));
        let values: Vec<_> = values.collect();
        say_in_words(&values);
        for warning in values.iter().filter_map(|(name, value)| batch_limit_warning(name, value)) {
            note!("Warning: {warning}.");
        }

        let changes: Vec<_> = values.iter().map(|(name, value)| ConfigChange::set(name, value)).collect();
        let configs = ClusterConfigs::default().altered(None, &changes).unwrap_or_default();
        for (name, _) in &values {
            if let Some(other) = cluster::find(name).and_then(|config| configs.overriding(config)) {
                note!("Warning: {name} has no effect while {}={} is set.", other.name, other.value);
            }
        }

        let deleting = values.iter().filter(|(name, value)| can_delete_records(name) && value != "-1");
        let deleting: Vec<_> = deleting.map(|(name, value)| format!("{name}={value}")).collect();
        if !deleting.is_empty() {
            note!(
                "Existing topics inherit {0} too. To count the records that a running cluster would delete: flotilla cluster \
                 config set {0} --dry-run",
                deleting.join(" ")
            );
        }
    }

    /// A config file with the same effect, and the source of each value as a comment.
    pub(crate) fn to_toml(&self, listeners: &[Described]) -> String {
        let settings = self.shown().fold(String::new(), |mut toml, (key, value, source)| {
            let key = if key.contains('.') { format!("\"{key}\"") } else { key.to_owned() };
            let _ = writeln!(toml, "{:<47} # {source}", format!("{key} = {value}"));
            toml
        });
        listeners.iter().fold(settings, |toml, listener| toml + &listener.comment())
    }

    pub(crate) fn to_json(&self, listeners: &[Described]) -> String {
        let entry = |(key, value, source): (&str, Value, &Source)| {
            (key.to_owned(), json!({"value": value, "source": source.to_string()}))
        };
        let mut all: Map<_, _> = self.shown().map(entry).collect();

        let listeners: Value = listeners.iter().map(Described::to_json).collect();
        all.insert("listeners".to_owned(), json!({"value": listeners, "source": "derived"}));
        format!("{}\n", Value::Object(all))
    }

    /// The settings and then the cluster configs, each value with its type.
    fn shown(&self) -> impl Iterator<Item = (&str, Value, &Source)> {
        let configs = self.cluster_configs.iter().map(|(name, (text, source))| {
            let plain =
                serde_json::from_str(text).ok().filter(|value: &Value| value.is_i64() || value.is_boolean());
            (*name, plain.unwrap_or_else(|| json!(text)), source)
        });
        let listeners = self.listeners.iter().map(|(key, (setting, source))| {
            let value = if setting.is_file() { absolute(&setting.value) } else { json!(setting.value) };
            (key.as_str(), value, source)
        });

        self.iter()
            .map(|(arg, text, source)| (key_of(arg), typed(arg, text), source))
            .chain(listeners)
            .chain(configs)
    }

    /// In the order of the definition.
    fn iter(&self) -> impl Iterator<Item = (&Arg, &str, &Source)> {
        let set = |arg| self.values.get(key_of(arg)).map(|(text, source)| (arg, text.as_str(), source));
        self.definition.get_arguments().filter_map(set)
    }
}

fn parsed(config: &ConfigDef, text: &str, source: Source) -> Result<(String, Source), String> {
    let value = parse_value(config, text).map_err(|why| format!("{source}: {why}"))?;
    Ok((value, source))
}

/// The setting of a listener, if `key` names one. `key` has `-` between its words.
fn listener_setting(key: &str, value: &str) -> Option<ListenerSetting> {
    ListenerSetting::new(key.strip_prefix(LISTENER)?.strip_prefix('-')?, value).ok()
}

fn is_url(text: &str) -> bool {
    text.contains("://")
}

fn absolute(path: &str) -> Value {
    json!(std::path::absolute(path).map_or(path.to_owned(), |path| path.display().to_string()))
}

/// The keys of the flags that this part of the error names.
fn keys_in(error: &clap::Error, kind: ContextKind) -> Vec<String> {
    let flags = error.get(kind).map(ToString::to_string).unwrap_or_default();
    flags.split([' ', ',', '[']).filter_map(|word| word.strip_prefix("--")).map(str::to_owned).collect()
}

fn key_of(arg: &Arg) -> &str {
    arg.get_long().unwrap_or_default()
}

fn is_switch(arg: &Arg) -> bool {
    !arg.get_action().takes_values()
}

/// The value with its type. For these types, JSON is valid TOML.
fn typed(arg: &Arg, text: &str) -> Value {
    match arg.get_value_names().map_or("", |names| names[0].as_str()) {
        name if is_switch(arg) || name == "BOOL" => json!(boolean(text) == Ok(true)),
        name if name.ends_with(",...") => {
            text.split(',').map(input::trim).filter(|item| !item.is_empty()).collect()
        }
        "DIR" | "FILE" if !is_url(text) => absolute(text),
        "ID" | "N" | "SECONDS" | "MIB" => text.parse::<u64>().map_or_else(|_| json!(text), Value::from),
        _ => json!(text),
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    pub(crate) fn layers(
        file: impl AsRef<[u8]>,
        variables: &[(&str, &str)],
        flags: &str,
    ) -> Result<Layers, String> {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("f.toml");
        std::fs::write(&path, file).unwrap();
        let command = ConfigArgs::augment_args(Command::new("serve").no_binary_name(true));
        let matches =
            command.try_get_matches_from(flags.split_whitespace()).map_err(|error| error.to_string())?;
        let environment = variables.iter().map(|(key, value)| (key.to_string(), value.to_string())).collect();
        Layers::read(&ConfigArgs { file: Some(path) }, &matches, &environment)
    }

    fn error(file: &str) -> String {
        layers(file, &[], "").and_then(|layers| layers.settings()).unwrap_err()
    }

    #[test]
    fn a_flag_overrides_a_variable_and_that_overrides_the_file() {
        let file = "id = 1\nrack = 'a'\ndefault-partitions = 4\ninsecure-listen = true";
        let variables =
            [("id", "2"), ("rack", "b"), ("insecure-listen", "no"), ("port", "tcp://10.0.0.1:9092")];
        let settings = layers(file, &variables, "--id 3").unwrap().settings().unwrap();
        let rack = settings.broker.rack.unwrap().to_string();
        assert_eq!((settings.id, rack.as_str(), settings.broker.default_partitions), (3, "b", 4));
        assert!(!settings.trust.insecure_listen);
    }

    #[test]
    fn a_file_is_read_as_people_save_it() {
        let text = "\u{feff}# note\r\nRestore_After = '5m'\r\nmanagers = [\r\n'101=a',\r\n'102=b:7',\r\n]\r\ndata = 'd'";
        let utf16: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
        for bytes in [text.as_bytes(), &utf16] {
            let settings = layers(bytes, &[], "").unwrap().settings().unwrap();
            assert_eq!(settings.restore_after.as_secs(), 300);
            assert_eq!(settings.managers.unwrap().to_string(), "101=a:7101,102=b:7");
            assert!(settings.data.is_absolute() && settings.data.ends_with("d"), "relative to the file");
        }
    }

    #[test]
    fn an_error_names_its_line() {
        for (file, expected) in [
            ("id = 1\n\nmangers = []", "line 3: unknown key 'mangers'. The closest known key is 'managers'"),
            ("\nrestore-after = '5x'", "line 2: invalid restore-after \"5x\": use a duration"),
            ("role = 'all'", "line 1: invalid role \"all\": use one of: broker, manager, both"),
            ("moved = 'perhaps'", "line 1: invalid moved \"perhaps\": use true or false"),
            ("certs = 'c'\ninsecure-listen = true", "line 1: certs cannot be used with insecure-listen"),
            ("id = 1\n[kafka]\nport = 1", "line 2: 'kafka' is a table"),
            ("id = 1\nID = 2", "line 2: 'id' is also set in"),
            ("id = 1\nhost = a.example", "line 2: "),
            (
                "log.retension.ms = 1",
                "line 1: unknown key 'log.retension.ms'. The closest known key is 'log.retention.ms'",
            ),
            ("advertised.listeners = 'a'", "the node setting 'advertise'"),
            (
                "num.network.threads = 3",
                "line 1: unknown key: 'num.network.threads' is an Apache Kafka config, and",
            ),
            ("\nlog.dirs=kafka-logs", "The closest equivalent in Flotilla is the node setting 'data'"),
            ("\nnum.partitions = 0", "line 2: invalid value '0' for num.partitions: use 1 to 10000"),
            ("num.partitions = 2\nNUM_PARTITIONS = 3", "line 2: 'num-partitions' is also set in"),
            ("id = 2\nplain-kafka = true", "plain-kafka requires that you also set certs"),
        ] {
            assert!(error(file).contains(expected), "{file}: {}", error(file));
        }
    }

    #[test]
    fn cluster_configs_come_from_the_file_and_from_variables() {
        let file = "log.retention.ms = '2d'\r\n'log.retention.bytes' = 5\r\nnum-partitions = 3\r\nlog.level = 'debug'";
        let settings = layers(file, &[("num-partitions", "4")], "").unwrap().settings().unwrap();
        let found: Vec<_> =
            settings.cluster_configs.iter().map(|(name, value)| format!("{name}={value}")).collect();
        assert_eq!(found, ["log.retention.bytes=5", "log.retention.ms=172800000", "num.partitions=4"]);
        assert_eq!(settings.broker.log_level, Some(flotilla_ops::log_level::LogLevel::Debug));
    }

    #[test]
    fn the_quotes_of_an_env_file_are_no_part_of_a_value() {
        assert_eq!([r#""/var/a""#, "'b'", r#""c"#, "d'e'"].map(unquoted), ["/var/a", "b", r#""c"#, "d'e'"]);
    }

    #[test]
    fn a_flag_may_need_a_key_of_the_file() {
        assert!(layers("certs = 'c'", &[], "--plain-kafka").unwrap().settings().unwrap().broker.plain_kafka);
    }
}
