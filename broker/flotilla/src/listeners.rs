//! What `config check` says about the listeners of a broker.

use broker::cli::ServeArgs;
use broker_kafka::listener::{Encryption, Login};
use broker_server::ListenerConfig;
use flotilla_ops::listen::is_on_network;
use raft_core::NodeId;
use serde_json::{Value, json};

/// One listener, in words.
pub(crate) struct Described {
    config: ListenerConfig,
    advertised: String,
}

impl Described {
    pub(crate) fn new(config: ListenerConfig, broker: &ServeArgs) -> Self {
        let advertised =
            broker.advertise.as_ref().map(|kafka| config.advertised(NodeId::new(broker.id), kafka));
        Self { advertised: advertised.map(|address| address.to_string()).unwrap_or_default(), config }
    }

    /// A comment for the TOML output.
    pub(crate) fn comment(&self) -> String {
        let ListenerConfig { name, address, .. } = &self.config;
        format!("# listener {name}: {address}, advertised as {}; {}\n", self.advertised, self.protection())
    }

    pub(crate) fn to_json(&self) -> Value {
        json!({
            "name": self.config.name,
            "address": self.config.address.to_string(),
            "advertise": self.advertised,
            "tls": self.config.encryption.is_on(),
            "protection": self.protection(),
        })
    }

    /// The warning for a listener that other machines reach without TLS.
    pub(crate) fn warning(&self) -> Option<String> {
        let ListenerConfig { name, address, encryption, .. } = &self.config;

        (!encryption.is_on() && is_on_network(*address)).then(|| {
            format!(
                "Warning: the listener {name} accepts connections on {address} without TLS, so anyone on the network \
                 can read and change its traffic."
            )
        })
    }

    fn protection(&self) -> String {
        let encryption = match &self.config.encryption {
            Encryption::Off => "no TLS".to_owned(),
            Encryption::Node(_) => {
                "TLS with the node's certificate; client certificates from the cluster's CA".to_owned()
            }
            Encryption::Own(tls) => {
                let files = tls.files();
                let own = files.identity.as_ref().map(|(certificate, _)| format!("{certificate:?}"));
                let clients = files
                    .client_authorities
                    .as_ref()
                    .map(|file| format!("client certificates from {file:?}"));
                format!(
                    "TLS with {}; {}",
                    own.as_deref().unwrap_or("the node's certificate"),
                    clients.as_deref().unwrap_or("no client certificates")
                )
            }
        };
        let login = match self.config.login {
            Login::Cluster => "login required while access control is on",
            Login::Optional => "login optional",
            Login::Required => "login required",
            Login::Certificate => "client certificate required",
        };

        format!("{encryption}; {login}")
    }
}

#[cfg(test)]
mod tests {
    use crate::layers::tests::layers;
    use crate::plan::Plan;

    fn comments(file: &str, variables: &[(&str, &str)], flags: &str) -> Result<Vec<String>, String> {
        let plan = Plan::new(layers(file, variables, flags)?.settings()?)?;
        Ok(plan.listeners.iter().map(|listener| listener.comment()).collect())
    }

    #[test]
    fn each_layer_can_set_a_part_of_a_listener() {
        let file = "id = 4\r\nlistener.b.address = 9095\r\n[listener.My_Apps]\r\naddress = 9094\r\nlogin = 'required'";
        let variables = [("listener-my-apps-advertise", "kafka-{id}.example")];
        let found = comments(file, &variables, "--listener my-apps.login=Optional").unwrap();

        assert_eq!(found.len(), 3);
        assert!(
            found[1]
                .contains("b: 127.0.0.1:9095, advertised as 127.0.0.1:9095; no TLS; login required while")
        );
        assert_eq!(
            found[2],
            "# listener my-apps: 127.0.0.1:9094, advertised as kafka-4.example:9094; no TLS; login optional\n"
        );
    }

    #[test]
    fn a_misspelt_variable_of_a_listener_is_an_error() {
        let with = |key| comments("", &[("listener-a-address", "9094"), (key, "required")], "");

        for (key, expected) in [
            ("listener-a-logn", "FLOTILLA_LISTENER_A_LOGN is not a setting of a listener: use NAME.KEY"),
            ("listener-service-logn", "one of the keys"),
            ("listener-login", "one of the keys"),
            ("listner-a-login", "did you mean listener.a.login?"),
            ("listeners-a-login", "did you mean listener.a.login?"),
        ] {
            assert!(with(key).unwrap_err().contains(expected), "{key}: {:?}", with(key));
        }

        let of_kubernetes = ["listener-a-port", "listener-a-service-host", "listener-a-port-9094-tcp-addr"];
        let of_kafka = ["listeners", "listener-security-protocol-map", "listener-name-a-ssl-client-auth"];
        for key in of_kubernetes.into_iter().chain(of_kafka) {
            assert!(with(key).is_ok(), "{key}");
        }
    }

    #[test]
    fn a_listener_never_opens_with_less_protection_than_its_settings_ask_for() {
        for (file, expected) in [
            ("listener.a.login = 'required'", "listener.a.address: each listener needs this setting"),
            (
                "listener.a.address = 1\nlistener.a.logn = 'required'",
                "line 2: unknown key 'listener.a.logn' of a listener",
            ),
            ("listener.a.address = 1\nlistener.a.login = 'yes'", "listener.a.login: invalid value \"yes\""),
            ("listener.a.address = 1\nlistener.a.tls = true", "listener a: TLS needs a certificate"),
            ("listener.a.address = 1\nlistener.a.cert = 'c'", "set both cert and key"),
            ("listener.a.address = 1\nlistener.a.login = 'certificate'", "set client-ca"),
            ("[listener.a]\naddress = 1\ntls = false\nclient-ca = 'c'", "the listener has tls=false"),
            ("[listener.a]\naddress = 1\ncert = 'c'\nkey = 'k'", "listener a: cannot read /"),
            ("listener.kafka.client-ca = 'c'", "add another listener"),
            ("listener.kafka.login = 'required'", "other brokers cannot log in"),
            ("listener.kafka.address = 1", "use the settings kafka and advertise"),
        ] {
            let error = comments(file, &[], "").unwrap_err();
            assert!(error.contains(expected), "{file}: {error}");
        }
    }
}
