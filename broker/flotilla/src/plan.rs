//! The broker and the manager that the settings describe.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::{Path, PathBuf};

use broker::cli::ServeArgs;
use broker::dev::InitialTopic;
use broker_gateway_sqs::InitialQueues;
use broker_server::{DEFAULT_REPLICAS, Exposure};
use flotilla_ops::flags::data_dir::{self, BROKER, MANAGER};
use flotilla_ops::http::guard::AllowedHost;
use flotilla_ops::input::address::{
    BROKER_HTTP_PORT, BROKER_PEER_PORT, KAFKA_PORT, MANAGER_HTTP_PORT, MANAGER_PEER_PORT,
};
use flotilla_ops::listen::is_on_network;
use flotilla_ops::log_level::LogLevel;
use flotilla_ops::note;
use flotilla_ops::private;
use flotilla_ops::process::LogFormat;
use manager::serve::ManagerConfig;
use raft_core::NodeId;
use raft_net::security::AUTHORITY_KEY_FILE;
use raft_net::{Founders, HostPort};

use crate::elasticmq::ElasticMq;
use crate::listeners::Described;
use crate::settings::{Listen, Role, Settings};

/// In a process with both nodes, the manager's id is this much higher than the broker's.
const MANAGER_OFFSET: u64 = 100;
/// The journal of a broker that starts as a cluster of its own. It keeps the node's files below 100 MB.
const SINGLE_NODE_JOURNAL_BYTES: u64 = 8 << 20;

/// What `serve` starts.
pub(crate) struct Plan {
    pub(crate) data: PathBuf,
    pub(crate) broker: Option<(ServeArgs, raft_wal::Options)>,
    pub(crate) manager: Option<ManagerConfig>,
    pub(crate) listeners: Vec<Described>,
    /// That of the broker, if there is one.
    exposure: Exposure,
    /// The CA's key, if it is in the folder of the node's certificates.
    misplaced_key: Option<PathBuf>,
    allowed_hosts: Vec<AllowedHost>,
    pub(crate) log: (LogFormat, Option<LogLevel>),
    pub(crate) machine: Machine,
    managers: Founders,
    /// Whether the process ends with the test that has started it.
    pub(crate) is_ephemeral: bool,
    pub(crate) topics: Vec<InitialTopic>,
    pub(crate) queues: InitialQueues,
}

/// The names and addresses of this machine.
pub(crate) struct Machine {
    pub(crate) host: String,
    pub(crate) bind: IpAddr,
}

impl Machine {
    pub(crate) fn new(settings: &Settings) -> Result<Self, String> {
        let (role, manager_id) = role(settings)?;
        let host = host(settings, role, manager_id)?;

        let all =
            if host.contains(':') { Ipv6Addr::UNSPECIFIED.into() } else { Ipv4Addr::UNSPECIFIED.into() };
        let bind = settings.bind.or_else(|| loopback(&host)).unwrap_or(all);
        Ok(Self { host, bind })
    }

    fn listen(&self, chosen: Option<Listen>, port: u16) -> SocketAddr {
        match chosen.unwrap_or(Listen::Port(port)) {
            Listen::Port(port) => SocketAddr::new(self.bind, port),
            Listen::Address(address) => address,
        }
    }

    /// The address at which others reach a listener.
    pub(crate) fn reach(&self, listener: SocketAddr) -> HostPort {
        let is_elsewhere =
            listener.ip() != self.bind && !listener.ip().is_unspecified() && loopback(&self.host).is_some();
        let host = if is_elsewhere { listener.ip().to_string() } else { self.host.clone() };
        HostPort::new(host, listener.port()).expect("the settings hold only valid hosts and ports")
    }
}

impl Plan {
    /// Derives the defaults, and checks all that can be checked without a start. Reads certificates and keys.
    pub(crate) fn new(settings: Settings) -> Result<Self, String> {
        let (role, manager_id) = role(&settings)?;
        let machine = Machine::new(&settings)?;
        let listed = settings.managers.as_ref().and_then(|managers| managers.address(manager_id));
        let manager_listen =
            machine.listen(settings.manager_listen, listed.map_or(MANAGER_PEER_PORT, HostPort::port));
        let managers = match settings.managers.clone() {
            Some(managers) => managers,
            None => {
                Founders::new([(manager_id, machine.reach(manager_listen))]).map_err(|why| why.to_string())?
            }
        };
        let mut allowed_hosts = settings.broker.allow_host.clone();
        allowed_hosts.extend(machine.host.parse::<AllowedHost>());
        let log = (settings.broker.log_format, settings.broker.log_level);
        let authority_key = settings.trust.certs.as_ref().map(|dir| dir.join(AUTHORITY_KEY_FILE));
        let mut plan = Self {
            data: settings.data.clone(),
            broker: None,
            manager: None,
            listeners: Vec::new(),
            exposure: Exposure::default(),
            misplaced_key: authority_key.filter(|file| file.exists()),
            allowed_hosts,
            log,
            machine,
            managers,
            is_ephemeral: settings.is_ephemeral,
            topics: Vec::new(),
            queues: InitialQueues::default(),
        };
        if role != Role::Manager {
            let local_manager = (role == Role::Both).then(|| (manager_id, from_here(manager_listen)));
            let manager_ports =
                [manager_listen, plan.machine.listen(settings.manager_http, MANAGER_HTTP_PORT)];
            let is_manager_on_network = role == Role::Both && manager_ports.into_iter().any(is_on_network);
            plan.broker = Some(plan.plan_broker(&settings, role, local_manager, is_manager_on_network)?);
        } else if !settings.cluster_configs.is_empty() {
            note!(
                "This process runs no broker, so it ignores the cluster configs in its config file and environment."
            );
        }
        if role != Role::Broker {
            plan.manager = Some(plan.plan_manager(&settings, role, manager_id, manager_listen)?);
        }
        Ok(plan)
    }

    /// The directories of the nodes whose data other accounts can read now.
    pub(crate) fn open_directories(&self) -> impl Iterator<Item = &PathBuf> {
        self.directories()
            .filter(|dir| private::is_open(&self.data) && !private::exposing_data(dir).is_empty())
    }

    fn directories(&self) -> impl Iterator<Item = &PathBuf> {
        let broker = self.broker.iter().map(|(args, _)| &args.data);
        broker.chain(self.manager.iter().map(|config| &config.dir))
    }

    fn plan_broker(
        &mut self,
        settings: &Settings,
        role: Role,
        local_manager: Option<(NodeId, HostPort)>,
        is_manager_on_network: bool,
    ) -> Result<(ServeArgs, raft_wal::Options), String> {
        let is_alone = role == Role::Both && self.managers.len() == 1;
        if settings.accept_any_replicas && !is_alone {
            return Err(
                "accept-any-replicas is only for a single node, because it creates topics that survive no \
                failure: remove the setting"
                    .to_owned(),
            );
        }

        let kafka = self.machine.listen(settings.kafka, KAFKA_PORT);
        let listen = self.machine.listen(settings.listen, BROKER_PEER_PORT);
        let trust = check_trust(settings, NodeId::new(settings.id), &[listen])?;
        settings.broker.schemas.load()?;
        let mut options = settings.broker.clone();
        options.allow_host.clone_from(&self.allowed_hosts);

        let is_emulator = settings.is_ephemeral || settings.kafka_variables;
        let mut queues: Vec<_> = settings.queues.iter().flat_map(|list| list.queues.clone()).collect();
        let mut second_http_port = None;
        if let Some(file) = &settings.elasticmq_conf {
            let read = ElasticMq::read(file)?;
            if !read.ignored.is_empty() {
                note!(
                    "Warning: these keys of {} have no effect: {}",
                    file.display(),
                    read.ignored.join(", ")
                );
            }
            queues.extend(read.queues);
            options.allow_host.extend(read.host);
            // Tests that run side by side cannot share a port.
            second_http_port = Some(read.port).filter(|_| !settings.is_ephemeral);
        }
        self.queues = InitialQueues::new(&queues, is_emulator)?;

        let args = ServeArgs {
            id: settings.id,
            listen,
            kafka,
            http: Some(self.machine.listen(settings.http, BROKER_HTTP_PORT)),
            advertise: Some(settings.advertise.clone().unwrap_or_else(|| self.machine.reach(kafka))),
            advertise_peer: Some(
                settings.advertise_peer.clone().unwrap_or_else(|| self.machine.reach(listen)),
            ),
            managers: self.managers.clone(),
            data: node_dir(&settings.data, role, BROKER)?,
            moved: settings.moved,
            auto_create_topics: settings.auto_create_topics,
            default_replicas: settings.default_replicas.unwrap_or(if is_alone {
                1
            } else {
                DEFAULT_REPLICAS
            }),
            accepts_any_replicas: settings.accept_any_replicas,
            trust: settings.trust.clone(),
            local_manager,
            cluster_configs: settings.cluster_configs.clone(),
            is_manager_on_network,
            replaces_kafka_image: settings.kafka_variables,
            second_http_port,
            is_emulator,
            options,
        };
        args.options.tokens.load(&args.data)?;
        let listeners = args.listeners(trust.certificates())?;
        self.exposure = args.exposure(&listeners);
        self.listeners = listeners.into_iter().map(|listener| Described::new(listener, &args)).collect();

        let usual = raft_wal::Options::default();
        let journal_bytes = if is_alone { SINGLE_NODE_JOURNAL_BYTES } else { usual.journal_bytes };
        Ok((args, raft_wal::Options { journal_bytes, ..usual }))
    }

    fn plan_manager(
        &self,
        settings: &Settings,
        role: Role,
        id: NodeId,
        listen: SocketAddr,
    ) -> Result<ManagerConfig, String> {
        let http = self.machine.listen(settings.manager_http, MANAGER_HTTP_PORT);
        let mut broker_http = settings.broker_http.clone();
        if let Some(own) =
            self.broker.as_ref().and_then(|(args, _)| args.http).filter(|_| broker_http.is_empty())
        {
            let others = self.managers.iter().filter(|(_, address)| address.host() != self.machine.host);
            // A certificate has the loopback addresses, but perhaps not that of `bind`.
            let is_named = settings.trust.certs.is_none() || own.ip().is_unspecified();
            broker_http.push(if is_named { from_here(own) } else { self.machine.reach(own) });
            broker_http
                .extend(others.filter_map(|(_, address)| HostPort::new(address.host(), own.port()).ok()));
        }
        Ok(ManagerConfig {
            id,
            listen,
            http,
            managers: self.managers.clone(),
            dir: node_dir(&settings.data, role, MANAGER)?,
            moved: settings.moved,
            restore_after: settings.restore_after,
            token_file: settings.token_file.clone(),
            broker_http,
            console_data: settings.console_data,
            // Without TLS, only the admin token gets in, so a console on loopback stays usable.
            requires_login: (settings.trust.certs.is_some() || is_on_network(http))
                && (self.exposure.requires_login || settings.broker.requires_login()),
            max_feature_level: settings.broker.max_feature_level,
            allowed_hosts: self.allowed_hosts.clone(),
            trust: check_trust(settings, id, &[listen, http])?,
            raft: raft_core::Options::default(),
        })
    }

    /// The warning for a node that can read the key of its certificate authority.
    pub(crate) fn key_warning(&self) -> Option<String> {
        Some(format!(
            "Warning: {} is the key of the CA, with which anyone can pose as any node or user: move the file \
             off the node.",
            self.misplaced_key.as_ref()?.display()
        ))
    }

    /// What `config check` says about the deny ACLs of an open cluster. Each node stores all ACLs.
    pub(crate) fn denials_note(&self) -> Option<String> {
        let dir = self.directories().filter(|dir| data_dir::holds_node(dir)).last()?;

        match broker::cli::stored_denials(dir) {
            Ok(denials) => Some(format!(
                "Note: these deny ACLs apply although access control is off. To lift one, run \
                 `flotilla acl remove`.\n{}",
                denials?.to_string().trim_end()
            )),
            Err(why) => Some(format!(
                "Warning: cannot read the ACLs in {}: {why}. Deny ACLs apply even while access control is off, so \
                 check them with `flotilla acl list`.",
                dir.display()
            )),
        }
    }

    /// What `config check` says about access control, which no single setting shows.
    pub(crate) fn access_notes(&self) -> Vec<&'static str> {
        let manager = self.manager.as_ref().filter(|manager| manager.trust.certificates().is_some());
        let starts_closed = self.exposure.is_secured_on_network
            || manager.is_some_and(|manager| is_on_network(manager.listen) || is_on_network(manager.http));
        let requires_login =
            self.exposure.requires_login || manager.is_some_and(|manager| manager.requires_login);

        let mut notes = Vec::new();
        if starts_closed {
            notes.push(
                "Note: with certificates on a network, a new cluster starts with access control on. An existing \
                 cluster keeps its state. Even in an open cluster, deny ACLs apply, other machines need a login or \
                 the admin token to change users and ACLs, and security configs need a superuser or the admin token.",
            );
        }
        if requires_login {
            notes.push(
                "Note: Kafka clients must log in, because of token-keys or a listener's login. So HTTP, SQS and the \
                 console require a login too, even while access control is off.",
            );
        }
        notes
    }

    /// The values of the settings whose defaults depend on others.
    pub(crate) fn derived(&self) -> Vec<(&'static str, String)> {
        let role = match (&self.broker, &self.manager) {
            (Some(_), Some(_)) => "both",
            (Some(_), None) => BROKER,
            (None, _) => MANAGER,
        };
        let mut values = vec![
            ("role", role.to_owned()),
            ("managers", self.managers.to_string()),
            ("host", self.machine.host.clone()),
            ("bind", self.machine.bind.to_string()),
        ];
        if let Some((broker, _)) = &self.broker {
            values.extend([("kafka", broker.kafka.to_string()), ("listen", broker.listen.to_string())]);
            values.extend(broker.http.map(|address| ("http", address.to_string())));
            values.extend(broker.advertise.as_ref().map(|address| ("advertise", address.to_string())));
            values.extend(
                broker.advertise_peer.as_ref().map(|address| ("advertise-peer", address.to_string())),
            );
            values.push(("default-replicas", broker.default_replicas.to_string()));
        }
        if let Some(manager) = &self.manager {
            let brokers: Vec<String> = manager.broker_http.iter().map(HostPort::to_string).collect();
            values.extend([
                ("manager-listen", manager.listen.to_string()),
                ("manager-http", manager.http.to_string()),
            ]);
            values.push(("broker-http", brokers.join(",")));
        }
        values
    }
}

/// The role, and the id that the manager has if there is one.
fn role(settings: &Settings) -> Result<(Role, NodeId), String> {
    let (id, beside) = (NodeId::new(settings.id), NodeId::new(settings.id + MANAGER_OFFSET));
    let Some(managers) = &settings.managers else {
        return match settings.role.unwrap_or(Role::Both) {
            Role::Broker => {
                Err("a broker needs the addresses of its cluster's managers: set managers".to_owned())
            }
            Role::Manager => Ok((Role::Manager, id)),
            Role::Both => Ok((Role::Both, beside)),
        };
    };
    match (settings.role, managers.contains(id), managers.contains(beside)) {
        (None | Some(Role::Manager), true, _) => Ok((Role::Manager, id)),
        (None | Some(Role::Both), false, true) => Ok((Role::Both, beside)),
        (None | Some(Role::Broker), false, _) => Ok((Role::Broker, beside)),
        (Some(Role::Manager), false, _) => {
            Err(format!("the setting managers does not list this manager: add {id}=HOST"))
        }
        (Some(Role::Both), false, false) => {
            Err(format!("the setting managers does not list the manager of node {id}: add {beside}=HOST"))
        }
        (Some(Role::Broker | Role::Both), true, _) => Err(format!(
            "the setting managers lists {id}, which is the id of this broker. A manager needs an id of its own: use {beside} \
             for the manager in this process"
        )),
    }
}

fn host(settings: &Settings, role: Role, manager: NodeId) -> Result<String, String> {
    let listed = || settings.managers.iter().flat_map(Founders::iter);
    let own = listed().find(|(id, _)| *id == manager && role != Role::Broker).map(|(_, address)| address);
    let named = own.or(settings.advertise_peer.as_ref()).map(|address| address.host().to_owned());
    let is_local = listed().all(|(_, address)| loopback(address.host()).is_some());
    let local = is_local.then(|| Ipv4Addr::LOCALHOST.to_string());
    settings.host.clone().or(named).or(local).ok_or_else(|| {
        format!(
            "node {} runs no manager, so its address is unknown: set host to the name at which clients and other nodes reach \
             this machine. To run a manager, add {manager}=HOST to managers",
            settings.id
        )
    })
}

/// The address at which this process reaches one of its own listeners. `host` may work only for others, as behind NAT.
fn from_here(listener: SocketAddr) -> HostPort {
    let ip = match listener.ip() {
        IpAddr::V4(Ipv4Addr::UNSPECIFIED) => Ipv4Addr::LOCALHOST.into(),
        IpAddr::V6(Ipv6Addr::UNSPECIFIED) => Ipv6Addr::LOCALHOST.into(),
        ip => ip,
    };
    HostPort::new(ip.to_string(), listener.port()).expect("the settings hold only valid ports")
}

fn loopback(host: &str) -> Option<IpAddr> {
    let ip = if host.eq_ignore_ascii_case("localhost") {
        Some(Ipv4Addr::LOCALHOST.into())
    } else {
        host.parse().ok()
    };
    ip.filter(IpAddr::is_loopback)
}

/// Loads a node's certificate, and checks that the node may listen on these addresses.
fn check_trust(settings: &Settings, id: NodeId, listeners: &[SocketAddr]) -> Result<raft_net::Trust, String> {
    let trust = settings.trust.load(id)?;
    match listeners.iter().find(|address| !trust.allows(**address)) {
        Some(address) => Err(format!(
            "anyone who can reach {address} would have full control of the cluster: set certs (see `flotilla certs --help`). \
             On a network that you trust, set insecure-listen instead"
        )),
        None => Ok(trust),
    }
}

/// The directory of one node. That of `broker serve` or `manager serve` stays in use as it is.
fn node_dir(data: &Path, role: Role, folder: &str) -> Result<PathBuf, String> {
    match (data_dir::holds_node(data), role) {
        (false, _) => Ok(data.join(folder)),
        (true, Role::Both) => Err(format!(
            "{} contains the data of a single broker or manager, but this process runs both: set role. Alternatively, move \
             the directory into a new directory under the name broker or manager, and set data to the new directory",
            data.display()
        )),
        (true, _) => Ok(data.to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;
    use crate::layers::tests::layers;

    const CLUSTER: &str =
        "insecure-listen = true\nmanagers = ['101=a.example', '102=b.example', '103=c.example']";

    fn derived(file: &str, flags: &str) -> Result<BTreeMap<&'static str, String>, String> {
        Ok(Plan::new(layers(file, &[], flags)?.settings()?)?.derived().into_iter().collect())
    }

    #[test]
    fn without_settings_it_is_a_single_node_on_loopback() {
        let values = derived("", "").unwrap();
        let chosen =
            ["role", "managers", "kafka", "manager-http", "default-replicas"].map(|key| values[key].as_str());
        assert_eq!(chosen, ["both", "101=127.0.0.1:7101", "127.0.0.1:9092", "127.0.0.1:8101", "1"]);
    }

    #[test]
    fn the_id_alone_tells_the_machines_of_a_cluster_apart() {
        let values = derived(CLUSTER, "--id 2 --kafka 9093").unwrap();
        let chosen = ["role", "kafka", "advertise", "advertise-peer", "default-replicas"]
            .map(|key| values[key].as_str());
        assert_eq!(chosen, ["both", "0.0.0.0:9093", "b.example:9093", "b.example:7001", "3"]);
        assert_eq!(values["broker-http"], "127.0.0.1:8001,a.example:8001,c.example:8001");
        assert_eq!(derived(CLUSTER, "--id 103").unwrap()["role"], "manager");
        assert_eq!(derived(CLUSTER, "--id 4 --host d.example").unwrap()["role"], "broker");
    }

    #[test]
    fn a_broker_dials_the_manager_beside_it_where_that_listens() {
        let plan = Plan::new(layers(CLUSTER, &[], "--id 2").unwrap().settings().unwrap()).unwrap();
        let (id, address) = plan.broker.unwrap().0.local_manager.unwrap();
        assert_eq!((id.as_u64(), address.to_string().as_str()), (102, "127.0.0.1:7101"));
    }

    #[test]
    fn settings_that_cannot_work_are_refused() {
        for (file, flags, expected) in [
            (CLUSTER, "--id 4", "set host"),
            (CLUSTER, "--id 4 --role both", "add 104=HOST"),
            (CLUSTER, "--id 101 --role both", "an id of its own"),
            ("", "--role broker", "set managers"),
            ("", "--host a.example", "set certs"),
            ("", "--kafka 0.0.0.0:9092", "the listener kafka on 0.0.0.0:9092"),
            ("", "--http [::]:8001", "the HTTP port on [::]:8001"),
            ("", "--outside 192.0.2.1:1 --outside-brokers 1=a:1", "the listener outside on"),
            ("[listener.a]\naddress = '0.0.0.0:1'\nlogin = 'required'", "", "set insecure-listen"),
            ("", "--manager-http 0.0.0.0:8101", "set insecure-listen"),
            ("", "--host a.example:9092", "without a port"),
            ("", "--host 0.0.0.0", "cannot connect"),
        ] {
            let error = derived(file, flags).unwrap_err();
            assert!(error.contains(expected), "{flags}: {error}");
        }
    }

    #[test]
    fn http_is_never_the_only_port_on_the_network_that_needs_no_login() {
        let file = "insecure-listen = true\n[listener.a]\naddress = '0.0.0.0:1'\nlogin = 'required'";

        for (flags, expected) in [
            ("", false),
            ("--http 0.0.0.0:2", true),
            ("--manager-http 0.0.0.0:2", true),
            ("--http 0.0.0.0:2 --kafka 0.0.0.0:3", false),
        ] {
            let plan = Plan::new(layers(file, &[], flags).unwrap().settings().unwrap()).unwrap();
            assert_eq!(plan.exposure.requires_login, expected, "{flags}");
        }
    }

    #[test]
    fn the_output_of_check_is_a_config_file_with_the_same_effect() {
        let effective = |file: &str, flags| {
            let mut layers = layers(file, &[], flags).unwrap();
            layers.add_defaults(Plan::new(layers.settings().unwrap()).unwrap().derived());
            let toml = layers.to_toml(&[]);
            toml.lines().map(|line| line.split('#').next().unwrap().to_owned() + "\n").collect::<String>()
        };
        let file = format!(
            "{CLUSTER}\nlog.retention.ms = '1d'\nlistener.a.address = 9094\nlog-cleanup-policy = ['compact', 'delete']"
        );
        let first =
            effective(&file, "--id 2 --auto-create-topics false --allow-host a.b,c.d --restore-after 1m");
        assert!(
            first.contains("auto-create-topics = false") && first.contains(r#"["a.b","c.d"]"#),
            "{first}"
        );
        assert_eq!(effective(&first, ""), first);
    }
}
