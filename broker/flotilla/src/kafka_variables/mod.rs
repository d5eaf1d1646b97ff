//! Translates the variables of the Kafka images from Apache, Confluent, Bitnami and wurstmeister into settings of a
//! single node.
//!
//! Only the setting `kafka-variables` turns the translation on, because developers set `KAFKA_*` for clients too.

mod listeners;
#[cfg(test)]
mod tests;
mod topics;
mod wurstmeister;

use std::collections::BTreeMap;
use std::path::Path;

use broker::cli::ListenerSetting;
use broker::dev::InitialTopic;
use manager_metadata::configs::{ConfigDef, cluster};

use crate::elasticmq;

/// Where Compose files mount a volume without setting `log.dirs`.
const MOUNTED_DIRECTORIES: [&str; 4] =
    ["/bitnami/kafka/data", "/tmp/kraft-combined-logs", "/tmp/kafka-logs", "/data"];

/// The development image declares this directory as a volume, like the images from Apache and Confluent.
const DEFAULT_DIRECTORY: &str = "/var/lib/kafka/data";

/// Cluster configs, each with the node setting that the config would override.
const OVERRIDING: [(&str, &str); 4] = [
    ("auto.create.topics.enable", "auto-create-topics"),
    ("log.level", "log-level"),
    ("num.partitions", "default-partitions"),
    ("transaction.max.timeout.ms", "transaction-max-timeout"),
];

/// The settings from the config file, the `FLOTILLA_*` variables and the flags. They override Kafka's variables.
pub(crate) type OwnSettings<'a> = BTreeMap<&'a str, &'a str>;

/// A value, and the variable that it comes from.
#[derive(Clone, Debug)]
pub(crate) struct Variable {
    pub(crate) name: String,
    pub(crate) value: String,
}

impl Variable {
    fn default_of(value: &str) -> Self {
        Self { name: "default with kafka-variables".to_owned(), value: value.to_owned() }
    }

    fn with_value(&self, value: impl Into<String>) -> Self {
        Self { name: self.name.clone(), value: value.into() }
    }

    fn items(&self) -> impl Iterator<Item = &str> {
        self.value.split(',').map(str::trim).filter(|item| !item.is_empty())
    }
}

#[derive(Default)]
pub(crate) struct Translation {
    pub(crate) settings: BTreeMap<&'static str, Variable>,
    /// The settings of named listeners, each with its variable.
    pub(crate) listeners: Vec<(ListenerSetting, String)>,
    pub(crate) cluster_configs: Vec<(&'static ConfigDef, Variable)>,
    pub(crate) topics: Vec<InitialTopic>,
    pub(crate) notes: Vec<String>,
}

pub(crate) struct KafkaVariables {
    /// By Kafka's key, such as `log.dirs`. The translation removes each variable that it has used.
    unused: BTreeMap<String, Variable>,
    hostname: String,
    /// Whether a variable is peculiar to Bitnami's image, which has its own default listener.
    is_for_bitnami: bool,
    /// Whether the file expects wurstmeister's image to run a command that finds the advertised host.
    has_hostname_command: bool,
}

impl KafkaVariables {
    pub(crate) fn new(environment: impl IntoIterator<Item = (String, String)>) -> Self {
        let mut unused = BTreeMap::new();
        let mut hostname = "localhost".to_owned();
        let mut is_for_bitnami = false;
        let mut has_hostname_command = false;

        for (name, value) in environment {
            let of_bitnami = name.strip_prefix("KAFKA_CFG_");
            is_for_bitnami |= of_bitnami.is_some() || name == "ALLOW_PLAINTEXT_LISTENER";
            has_hostname_command |= name == "HOSTNAME_COMMAND";

            if let Some(key) = of_bitnami.or(name.strip_prefix("KAFKA_")) {
                let key = key.to_ascii_lowercase().replace('_', ".");
                if of_bitnami.is_some() || !unused.contains_key(&key) {
                    unused.insert(key, Variable { name, value });
                }
            } else if name == "HOSTNAME" {
                hostname = value;
            }
        }

        Self { unused, hostname, is_for_bitnami, has_hostname_command }
    }

    /// The warning of a node that does not translate. Clients have no listeners, so their variables cause no warning.
    pub(crate) fn warning_if_ignored(&self) -> Option<String> {
        let found = ["listeners", "advertised.listeners"].into_iter().filter_map(|key| self.unused.get(key));
        let names = names(found)?;

        Some(format!(
            "Warning: Flotilla ignores {names} and all other KAFKA_* variables. Set FLOTILLA_KAFKA and \
             FLOTILLA_ADVERTISE instead, or use the development image: see docs/test-with-flotilla.md"
        ))
    }

    /// `mounts` is the text of `/proc/mounts`.
    ///
    /// # Errors
    /// If the variables ask for protection, or for several nodes.
    pub(crate) fn translate(mut self, own: &OwnSettings<'_>, mounts: &str) -> Result<Translation, String> {
        let mut translation = Translation::default();

        // With ZooKeeper, -1 asks for a generated id.
        let id = self.take("node.id").or(self.take("broker.id")).filter(|id| id.value != "-1");
        let id = id.unwrap_or_else(|| Variable::default_of("1"));
        self.check_single_node(&id)?;

        listeners::translate(&mut self, own, own.get("id").copied().unwrap_or(&id.value), &mut translation)?;
        translation.notes.extend(self.check_authorizer()?);
        translation.topics = topics::translate(&mut self)?;

        translation.settings.insert("id", id);
        translation.settings.insert("data", self.data_directory(mounts));
        translation.settings.extend(self.take("broker.rack").map(|rack| ("rack", rack)));
        if Path::new(elasticmq::USUAL_FILE).exists() {
            translation.settings.insert("elasticmq-conf", Variable::default_of(elasticmq::USUAL_FILE));
        }

        translation.settings.retain(|key, setting| {
            // A bare port listens on the interface of the port that it replaces.
            let port =
                own.get(key).filter(|text| ["http", "kafka"].contains(key) && text.parse::<u16>().is_ok());
            if let Some((port, (host, _))) = port.zip(setting.value.rsplit_once(':')) {
                *setting = Variable { name: format!("the port in {key}"), value: format!("{host}:{port}") };
            }
            port.is_some() || !own.contains_key(key)
        });

        let mut ignored = Vec::new();
        for (key, variable) in self.unused {
            let is_overridden =
                OVERRIDING.iter().any(|(config, setting)| *config == key && own.contains_key(setting));

            // A single node holds one replica, so a higher default would make every new topic fail.
            match cluster::find(&key).filter(|_| !is_overridden && key != "default.replication.factor") {
                Some(config) => translation.cluster_configs.push((config, variable)),
                None => ignored.push(variable),
            }
        }

        let note = names(ignored.iter()).map(|names| format!("These variables have no effect: {names}"));
        translation.notes.extend(note);
        Ok(translation)
    }

    fn take(&mut self, key: &str) -> Option<Variable> {
        self.unused.remove(key)
    }

    /// Accepts an authorizer only if it admits every client, and then returns a warning.
    fn check_authorizer(&mut self) -> Result<Option<String>, String> {
        let Some(Variable { name, .. }) = self.take("authorizer.class.name") else { return Ok(None) };
        let everyone = self.take("allow.everyone.if.no.acl.found");
        let admits_everyone =
            everyone.is_some_and(|everyone| everyone.value.trim().eq_ignore_ascii_case("true"));

        // All listeners are plain, so every client is this user.
        let superusers = self.take("super.users").map(|users| users.value).unwrap_or_default();
        let is_superuser = superusers.split(';').any(|user| user.trim() == "User:ANONYMOUS");

        if !admits_everyone && !is_superuser {
            return Err(format!("{name} asks for ACLs. {}", listeners::NO_PROTECTION));
        }
        Ok(Some(format!(
            "Warning: despite {name}, this node admits every client. ACLs are stored, but only deny ACLs are enforced"
        )))
    }

    /// Without this check, each container of a Kafka cluster would become a separate cluster.
    fn check_single_node(&mut self, id: &Variable) -> Result<(), String> {
        let signs = [
            self.take("controller.quorum.voters").filter(|voters| voters.items().count() > 1),
            self.take("controller.quorum.bootstrap.servers").filter(|servers| servers.items().count() > 1),
            self.take("process.roles").filter(|roles| roles.items().count() == 1),
            // With ZooKeeper, only a broker's id suggests that there are other brokers.
            self.unused
                .get("zookeeper.connect")
                .filter(|_| !matches!(&*id.value, "0" | "1"))
                .map(|_| id.clone()),
        ];

        let Some(Variable { name, value }) = signs.into_iter().flatten().next() else { return Ok(()) };
        Err(format!(
            "{name}={} suggests a cluster of several nodes, but Kafka's variables can configure only a single \
             Flotilla node. Keep one container and remove {name}, or run a cluster with docs/deploy/compose.yaml",
            value.escape_debug()
        ))
    }

    fn data_directory(&mut self, mounts: &str) -> Variable {
        if let Some(list) = self.take("log.dirs").or(self.take("log.dir"))
            && let Some(first) = list.items().next()
        {
            return list.with_value(first);
        }

        let volumes: Vec<_> = mounts.lines().filter_map(writable_volume).collect();
        let is_mounted =
            |directory: &&str| volumes.iter().any(|volume| Path::new(directory).starts_with(volume));
        let wurstmeister = Some(wurstmeister::DIRECTORY).filter(|directory| {
            wurstmeister::is_for_data(Path::new(directory), Path::new(DEFAULT_DIRECTORY))
        });
        let mounted = MOUNTED_DIRECTORIES.into_iter().chain(wurstmeister).find(is_mounted);
        Variable::default_of(mounted.unwrap_or(DEFAULT_DIRECTORY))
    }
}

/// The mount point in a line of `/proc/mounts`, if it can keep data.
fn writable_volume(line: &str) -> Option<&str> {
    let [_, point, _, options, ..] = line.split(' ').collect::<Vec<_>>()[..] else { return None };
    let is_read_only = options.split(',').any(|option| option == "ro");

    (!is_read_only && !matches!(point, "/" | "/tmp")).then_some(point)
}

/// A list for a message, or `None` without variables. The list omits the values, which may be passwords.
fn names<'a>(variables: impl Iterator<Item = &'a Variable>) -> Option<String> {
    let names: Vec<_> = variables.map(|variable| variable.name.escape_debug().to_string()).collect();
    (!names.is_empty()).then(|| names.join(", "))
}

/// Refuses a volume that Kafka has used. The node would look empty, and would leave foreign files among Kafka's logs.
pub(crate) fn check_no_kafka_data(directory: &Path) -> Result<(), String> {
    if !directory.join("meta.properties").exists() {
        return Ok(());
    }

    Err(format!(
        "{} contains the files of Apache Kafka, which Flotilla cannot read. Mount an empty volume instead. If you no \
         longer need the data of any service, `docker compose down --volumes` deletes the old volumes",
        directory.display()
    ))
}

/// Testcontainers and many scripts wait for one of these phrases.
pub(crate) fn ready_line(id: u64) -> String {
    format!(
        "For tools that read Kafka's log: Transitioning from RECOVERY to RUNNING, [KafkaServer id={id}] started, \
         Kafka Server started\n"
    )
}
