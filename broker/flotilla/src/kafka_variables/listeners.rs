//! Maps Kafka's named listeners to those of a broker. The first two become `kafka` and `outside`.

use broker::cli::ListenerSetting;
use flotilla_ops::input::address::BROKER_HTTP_PORT;

use super::{KafkaVariables, OwnSettings, Translation, Variable};

pub(super) const NO_PROTECTION: &str = "Flotilla cannot take certificates, users or ACLs from Kafka's variables, and \
    does not start without the requested protection. To configure Flotilla's own, see docs/operate/security.md";

const PROTOCOLS: [&str; 4] = ["PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL"];
const ALL_INTERFACES: &str = "0.0.0.0";

/// The listener of a Kafka broker without settings.
const DEFAULT_NAME: &str = "PLAINTEXT";
const DEFAULT_PORT: u16 = 9092;
/// The image `confluentinc/confluent-local` supplies this map if a file has none.
const DEFAULT_PROTOCOLS: &str = "PLAINTEXT_HOST:PLAINTEXT";
/// That image's listener for the host, which takes the default port. Its listener `PLAINTEXT` has another port.
const CONFLUENT_LOCAL_NAME: &str = "PLAINTEXT_HOST";
const CONFLUENT_LOCAL_PORT: u16 = 29092;

/// An item of `listeners` or `advertised.listeners`.
#[derive(Clone)]
struct Endpoint {
    name: String,
    /// Empty for all interfaces.
    host: String,
    port: u16,
    source: Variable,
}

impl Endpoint {
    fn parse(item: &str, source: &Variable) -> Option<Self> {
        let (name, address) = item.split_once("://")?;
        let (host, port) = address.rsplit_once(':')?;
        let host = if host == ALL_INTERFACES { "" } else { host };

        Some(Self {
            name: name.to_ascii_uppercase(),
            host: host.to_owned(),
            port: port.parse().ok().filter(|port| *port != 0)?,
            source: source.clone(),
        })
    }

    /// The default listener, on all interfaces.
    fn default_on(port: u16) -> Self {
        Self { name: DEFAULT_NAME.to_owned(), host: String::new(), port, source: Variable::default_of("") }
    }

    fn is_loopback(&self) -> bool {
        matches!(&*self.host, "localhost" | "127.0.0.1" | "[::1]")
    }

    fn address(&self, default_host: &str) -> Variable {
        let host = if self.host.is_empty() { default_host } else { &self.host };
        self.source.with_value(format!("{host}:{}", self.port))
    }

    /// Where to listen. Flotilla's own setting `bind` overrides the host.
    fn socket(&self, own: &OwnSettings<'_>) -> Variable {
        let host = match own.get("bind") {
            Some(ip) if ip.contains(':') => format!("[{}]", ip.trim_matches(['[', ']'])),
            Some(ip) => (*ip).to_owned(),
            None => return self.address(ALL_INTERFACES),
        };
        self.source.with_value(format!("{host}:{}", self.port))
    }

    fn error(&self, what: &str) -> String {
        format!("{}: the listener {} {what}", self.source.name, self.name.escape_debug())
    }
}

/// Adds the settings for the listeners of the broker `id`.
pub(super) fn translate(
    variables: &mut KafkaVariables,
    own: &OwnSettings<'_>,
    id: &str,
    translation: &mut Translation,
) -> Result<(), String> {
    let protocols = variables.take("listener.security.protocol.map");
    let (mut listening, advertised) = client_endpoints(variables, protocols.is_some())?;
    if variables.has_hostname_command && advertised.is_empty() {
        let warning =
            "Warning: HOSTNAME_COMMAND is not run. Set KAFKA_ADVERTISED_HOST_NAME to this broker's host";
        translation.notes.push(warning.to_owned());
    }

    // Without any listener, Apache's image advertises a loopback address, and Bitnami's the container's host name.
    let is_default = listening.is_empty() && !variables.is_for_bitnami;
    if listening.is_empty() {
        listening.push(Endpoint::default_on(DEFAULT_PORT));
    }

    let protocols = protocols.unwrap_or_else(|| Variable::default_of(DEFAULT_PROTOCOLS));
    for endpoint in &listening {
        check_plaintext(endpoint, &protocols)?;
    }

    let internal = variables.take("inter.broker.listener.name").map(|name| name.value.to_ascii_uppercase());

    // The listener for other containers comes first. The host's address may be unreachable inside the container.
    let public = |endpoint: &Endpoint| {
        advertised.iter().find(|other| other.name == endpoint.name).unwrap_or(endpoint).clone()
    };
    listening.sort_by_key(|endpoint| {
        let is_for_host = public(endpoint).is_loopback();
        (is_for_host, internal.as_ref() != Some(&endpoint.name))
    });

    // SQS and the HTTP API allow as much as a plain Kafka port, so they listen on an interface that has such a port.
    let settings = &mut translation.settings;
    let widest =
        listening.iter().filter(|endpoint| !endpoint.is_loopback()).min_by_key(|it| !it.host.is_empty());
    if let Some(widest) = widest.filter(|_| !own.contains_key("bind")) {
        let http = Endpoint { host: widest.host.clone(), ..Endpoint::default_on(BROKER_HTTP_PORT) };
        settings.insert("http", http.address(ALL_INTERFACES));
    }

    if let Some(inside) = listening.first() {
        settings.insert("kafka", inside.socket(own));
        if !is_default && !own.contains_key("host") {
            settings.insert("advertise", public(inside).address(&variables.hostname));
        }
    }
    if let Some(outside) = listening.get(1) {
        let address = public(outside).address(&variables.hostname);
        settings.insert("outside", outside.socket(own));
        settings.insert("outside-brokers", address.with_value(format!("{id}={}", address.value)));
    }

    for endpoint in listening.iter().skip(2) {
        // These two names are taken.
        let prefix = if ["KAFKA", "OUTSIDE"].contains(&endpoint.name.as_str()) { "other-" } else { "" };
        let advertised = public(endpoint).address(&variables.hostname);

        for (key, Variable { name, value }) in [("address", endpoint.socket(own)), ("advertise", advertised)]
        {
            let setting = ListenerSetting::new(&format!("{prefix}{}.{key}", endpoint.name), &value);
            translation
                .listeners
                .push((setting.map_err(|why| endpoint.error(&format!("is invalid: {why}")))?, name));
        }
    }
    Ok(())
}

/// The endpoints to listen on and the advertised endpoints, without those of the controller.
fn client_endpoints(
    variables: &mut KafkaVariables,
    has_protocol_map: bool,
) -> Result<(Vec<Endpoint>, Vec<Endpoint>), String> {
    let controllers =
        variables.take("controller.listener.names").unwrap_or_else(|| Variable::default_of("CONTROLLER"));
    let is_for_clients =
        |endpoint: &Endpoint| !controllers.items().any(|name| name.eq_ignore_ascii_case(&endpoint.name));

    let mut advertised = parse_list(variables.take("advertised.listeners"))?;
    let mut listening = parse_list(variables.take("listeners"))?;
    if advertised.is_empty() {
        advertised.extend(advertise_old_settings(variables, &mut listening)?);
    }
    if listening.is_empty() {
        listening = derive_listeners(&advertised, variables.is_for_bitnami, has_protocol_map);
    }

    if let Some(first) = listening.first().filter(|_| !listening.iter().any(is_for_clients)) {
        return Err(first.error("is for controllers: add a listener for clients"));
    }
    listening.retain(is_for_clients);
    advertised.retain(is_for_clients);

    match advertised.iter().find(|endpoint| listening.iter().all(|other| other.name != endpoint.name)) {
        Some(missing) => Err(missing.error("is advertised, but is missing from the list of listeners")),
        None => Ok((listening, advertised)),
    }
}

/// Before version 3.0, Kafka advertised its default listener under `advertised.host.name` and `advertised.port`. Files
/// for `wurstmeister/kafka` rely on that. Adds the listener if the file has none.
fn advertise_old_settings(
    variables: &mut KafkaVariables,
    listening: &mut Vec<Endpoint>,
) -> Result<Option<Endpoint>, String> {
    let listener = listening.iter().find(|endpoint| endpoint.name == DEFAULT_NAME);
    if listener.is_none() && !listening.is_empty() {
        return Ok(None);
    }

    let host = variables.take("advertised.host.name");
    let port = variables.take("advertised.port");
    let Some(source) = port.as_ref().or(host.as_ref()) else { return Ok(None) };

    let own_port = listener.map(|listener| listener.port).unwrap_or_else(|| {
        // Kubernetes sets KAFKA_PORT to a URL if a service is named kafka.
        let chosen = variables.take("port").and_then(|port| port.value.parse().ok());
        chosen.filter(|port| *port != 0).unwrap_or(DEFAULT_PORT)
    });
    if listening.is_empty() {
        listening.push(Endpoint::default_on(own_port));
    }

    let host = host.as_ref().map_or("", |host| &host.value);
    let port = port.as_ref().map_or_else(|| own_port.to_string(), |port| port.value.clone());
    let endpoint = Endpoint::parse(&format!("{DEFAULT_NAME}://{host}:{port}"), source);
    endpoint.map(Some).ok_or_else(|| format!("{}: invalid port {port:?}: use 1 to 65535", source.name))
}

/// Bitnami's image and `confluent-local` listen on fixed ports, whatever they advertise. Confluent's other images
/// listen on the advertised ports, but need a protocol map for `PLAINTEXT_HOST`.
fn derive_listeners(advertised: &[Endpoint], is_for_bitnami: bool, has_protocol_map: bool) -> Vec<Endpoint> {
    let is_for_confluent_local =
        !has_protocol_map && advertised.iter().any(|it| it.name == CONFLUENT_LOCAL_NAME);
    let port = |endpoint: &Endpoint| match endpoint.name.as_str() {
        CONFLUENT_LOCAL_NAME if is_for_confluent_local => DEFAULT_PORT,
        DEFAULT_NAME if is_for_confluent_local => CONFLUENT_LOCAL_PORT,
        DEFAULT_NAME if is_for_bitnami && advertised.len() == 1 => DEFAULT_PORT,
        _ => endpoint.port,
    };

    let listener =
        |endpoint: &Endpoint| Endpoint { host: String::new(), port: port(endpoint), ..endpoint.clone() };
    advertised.iter().map(listener).collect()
}

fn parse_list(variable: Option<Variable>) -> Result<Vec<Endpoint>, String> {
    let Some(variable) = variable else { return Ok(Vec::new()) };
    let mut endpoints: Vec<Endpoint> = Vec::new();

    for item in variable.items() {
        if item.contains("_{") {
            return Err(format!(
                "{}: {item:?} has a placeholder, but HOSTNAME_COMMAND and PORT_COMMAND are not run: write the address",
                variable.name
            ));
        }

        let endpoint = Endpoint::parse(item, &variable).ok_or_else(|| {
            format!(
                "{}: invalid listener {item:?}: use NAME://HOST:PORT, with a port from 1 to 65535",
                variable.name
            )
        })?;
        if endpoints.iter().any(|other| other.name == endpoint.name) {
            return Err(endpoint.error("is listed twice"));
        }
        endpoints.push(endpoint);
    }

    Ok(endpoints)
}

/// The map decides, so a listener with the name PLAINTEXT can require a login.
fn check_plaintext(endpoint: &Endpoint, protocols: &Variable) -> Result<(), String> {
    let pairs = protocols.items().map(|item| item.split_once(':').ok_or(item));
    let pairs: Vec<_> = pairs
        .collect::<Result<_, _>>()
        .map_err(|item| format!("invalid item {item:?} in the listeners' protocol map: use NAME:PROTOCOL"))?;

    // As in Kafka, the last pair for a name applies.
    let mapped = pairs.iter().rfind(|(name, _)| name.trim().eq_ignore_ascii_case(&endpoint.name));
    let protocol = mapped.map_or(endpoint.name.as_str(), |(_, protocol)| protocol.trim());

    match PROTOCOLS.into_iter().find(|known| known.eq_ignore_ascii_case(protocol)) {
        Some("PLAINTEXT") => Ok(()),
        Some(secured) => Err(endpoint.error(&format!("uses {secured}. {NO_PROTECTION}"))),
        None => Err(endpoint.error("has no known protocol: check KAFKA_LISTENER_SECURITY_PROTOCOL_MAP")),
    }
}
