//! Turns the settings `kafka`, `outside`, `plain-kafka` and `listener` into the listeners of a broker, and decides
//! who may reach the broker's ports.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;

use broker_kafka::listener::{Encryption, ListenerFiles, ListenerTls, Login, OUTSIDE_LISTENER};
use broker_server::{Exposure, KAFKA_LISTENER, ListenerConfig};
use flotilla_ops::input::address::{self, KAFKA_PORT};
use flotilla_ops::input::boolean;
use flotilla_ops::listen::is_on_network;
use raft_net::Certificates;

use super::args::{BrokerOptions, ServeArgs};

/// The settings of one listener. A later value of a key replaces an earlier value.
struct Written<'a> {
    name: &'a str,
    values: BTreeMap<&'static str, &'a str>,
}

impl BrokerOptions {
    /// Whether the listener `kafka` always requires a login. All other ports then do so too, unless a listener has its
    /// own setting `login`.
    pub fn requires_login(&self) -> bool {
        let written =
            self.listener.iter().rfind(|setting| setting.name == KAFKA_LISTENER && setting.key == "login");
        match written.and_then(|setting| login(&setting.value).ok()) {
            Some(login) => login.is_always_required(),
            None => self.tokens.token_keys.is_some(),
        }
    }
}

impl ServeArgs {
    /// The listeners, beginning with `kafka`. `node` is the broker's certificate. Blocks on the disk.
    ///
    /// # Errors
    /// A message that names the setting and the cause.
    pub fn listeners(&self, node: Option<&Arc<Certificates>>) -> Result<Vec<ListenerConfig>, String> {
        let mut names = vec![KAFKA_LISTENER];
        names.extend(self.options.outside.map(|_| OUTSIDE_LISTENER));
        for setting in &self.options.listener {
            if !names.contains(&setting.name.as_str()) {
                names.push(&setting.name);
            }
        }

        let written = names.into_iter().map(|name| {
            let settings = self.options.listener.iter().filter(|setting| setting.name == name);
            let mut values: BTreeMap<_, _> =
                settings.map(|setting| (setting.key, setting.value.as_str())).collect();
            values.retain(|_, value| !value.is_empty());
            Written { name, values }
        });
        let listeners =
            written.map(|written| self.listener(&written, node)).collect::<Result<Vec<_>, _>>()?;

        self.check_consent(&listeners)?;
        Ok(listeners)
    }

    /// What follows from these listeners and from the other ports of the process.
    pub fn exposure(&self, listeners: &[ListenerConfig]) -> Exposure {
        let on_network: Vec<_> =
            listeners.iter().filter(|listener| is_on_network(listener.address)).collect();
        let is_http_on_network = self.http.is_some_and(is_on_network) || self.is_manager_on_network;
        let has_network_port = !on_network.is_empty() || is_http_on_network || is_on_network(self.listen);

        // HTTP must not be the only way in that needs no login.
        let all_require_login =
            !on_network.is_empty() && on_network.iter().all(|listener| listener.login.is_always_required());
        Exposure {
            is_secured_on_network: self.trust.certs.is_some() && has_network_port,
            requires_login: self.options.requires_login() || is_http_on_network && all_require_login,
        }
    }

    /// Refuses a client port beyond loopback that no certificate protects, unless the operator trusts the network.
    fn check_consent(&self, listeners: &[ListenerConfig]) -> Result<(), String> {
        if self.trust.certs.is_some() || self.trust.insecure_listen || self.replaces_kafka_image {
            return Ok(());
        }

        let unprotected =
            listeners.iter().filter(|it| !(it.encryption.is_on() && it.login.is_always_required()));
        let listeners =
            unprotected.map(|listener| (format!("the listener {}", listener.name), listener.address));
        let http = self.http.map(|address| ("the HTTP port".to_owned(), address));
        match listeners.chain(http).find(|(_, address)| is_on_network(*address)) {
            Some((port, address)) => Err(format!(
                "anyone who can reach {port} on {address} could read or change the cluster's data: set certs (see \
                 `flotilla certs --help`). On a network that you trust, set insecure-listen instead"
            )),
            None => Ok(()),
        }
    }

    fn listener(
        &self,
        written: &Written<'_>,
        node: Option<&Arc<Certificates>>,
    ) -> Result<ListenerConfig, String> {
        let usual_login = if self.options.requires_login() { Login::Required } else { Login::Cluster };
        let login = written.parse("login", login)?.unwrap_or(usual_login);
        let is_plain = self.options.plain_kafka && [KAFKA_LISTENER, OUTSIDE_LISTENER].contains(&written.name);
        let encryption = written.encryption(login, node, node.is_some() && !is_plain)?;

        let (address, advertise, brokers) = match (written.name, self.options.outside) {
            (KAFKA_LISTENER, _) => {
                written.refuse(&["address", "advertise"], "use the settings kafka and advertise")?;
                if login == Login::Required && !encryption.is_on() {
                    let why = "without TLS, other brokers cannot log in: set the value cluster, and add another \
                        listener that requires a login";
                    return Err(written.error("login", why));
                }
                (self.kafka, self.advertise.clone(), None)
            }
            (OUTSIDE_LISTENER, Some(address)) => {
                written.refuse(
                    &["address", "advertise"],
                    "the settings outside and outside-brokers already set it",
                )?;
                (address, None, self.options.outside_brokers.clone())
            }
            _ => {
                let address = written.parse("address", |text| self.socket(text))?;
                let address =
                    address.ok_or_else(|| written.error("address", "each listener needs this setting"))?;
                let advertise = written.parse("advertise", |text| {
                    let text = text.replace("{id}", &self.id.to_string());
                    address::advertised_with_port(&text, address.port()).map_err(|why| why.to_string())
                })?;
                (address, advertise, None)
            }
        };

        Ok(ListenerConfig { name: written.name.to_owned(), address, advertise, brokers, encryption, login })
    }

    /// A port alone is on the interface of the listener `kafka`.
    fn socket(&self, text: &str) -> Result<SocketAddr, String> {
        let address = match text.parse() {
            Ok(port) => SocketAddr::new(self.kafka.ip(), port),
            Err(_) => address::listen::<KAFKA_PORT>(text).map_err(|why| why.to_string())?,
        };
        if address.port() == 0 { Err("use a port from 1 to 65535".to_owned()) } else { Ok(address) }
    }
}

impl Written<'_> {
    fn encryption(
        &self,
        login: Login,
        node: Option<&Arc<Certificates>>,
        is_usual: bool,
    ) -> Result<Encryption, String> {
        const FILES: [&str; 3] = ["cert", "key", "client-ca"];
        if self.name == KAFKA_LISTENER {
            self.refuse(
                &FILES,
                "other brokers connect to this listener with their certificates: add another listener",
            )?;
        }

        let [certificate, key, client_authorities] = FILES.map(|key| self.values.get(key).map(PathBuf::from));
        if certificate.is_some() != key.is_some() {
            return Err(self.error(if key.is_some() { "key" } else { "cert" }, "set both cert and key"));
        }
        let requires_certificate = login == Login::Certificate;
        if requires_certificate && client_authorities.is_none() {
            return Err(self.error("login", "set client-ca to the authorities that vouch for the clients"));
        }

        let has_files = certificate.is_some() || client_authorities.is_some();
        let files =
            ListenerFiles { identity: certificate.zip(key), client_authorities, requires_certificate };
        match (self.parse("tls", boolean)?.unwrap_or(has_files || is_usual), node) {
            (false, _) => self.refuse(&FILES, "the listener has tls=false").map(|()| Encryption::Off),
            (true, Some(node)) if !has_files => Ok(Encryption::Node(node.clone())),
            (true, _) => match ListenerTls::load(files, node.cloned()) {
                Ok(tls) => Ok(Encryption::Own(Arc::new(tls))),
                Err(why) => Err(format!("listener {}: {why}", self.name)),
            },
        }
    }

    fn parse<T, E: ToString>(
        &self,
        key: &str,
        parser: impl Fn(&str) -> Result<T, E>,
    ) -> Result<Option<T>, String> {
        let Some(text) = self.values.get(key) else { return Ok(None) };
        parser(text)
            .map(Some)
            .map_err(|why| self.error(key, &format!("invalid value {text:?}: {}", why.to_string())))
    }

    fn refuse(&self, keys: &[&str], why: &str) -> Result<(), String> {
        keys.iter()
            .find(|key| self.values.contains_key(**key))
            .map_or(Ok(()), |key| Err(self.error(key, why)))
    }

    fn error(&self, key: &str, why: &str) -> String {
        format!("listener.{}.{key}: {why}", self.name)
    }
}

fn login(text: &str) -> Result<Login, &'static str> {
    match text.to_ascii_lowercase().as_str() {
        "cluster" => Ok(Login::Cluster),
        "optional" => Ok(Login::Optional),
        "required" => Ok(Login::Required),
        "certificate" => Ok(Login::Certificate),
        _ => Err("use cluster, optional, required or certificate"),
    }
}
