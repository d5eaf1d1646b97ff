//! The variables of common Compose files, through all layers of the settings.

use super::*;
use crate::layers::Layers;
use crate::layers::tests::layers;

const APACHE: &str = "KAFKA_NODE_ID=4 KAFKA_PROCESS_ROLES=broker,controller
    KAFKA_LISTENERS=CONTROLLER://:29093,PLAINTEXT_HOST://:9092,PLAINTEXT://:19092
    KAFKA_ADVERTISED_LISTENERS=PLAINTEXT_HOST://localhost:29092,PLAINTEXT://broker:19092
    KAFKA_LISTENER_SECURITY_PROTOCOL_MAP=CONTROLLER:PLAINTEXT,PLAINTEXT_HOST:PLAINTEXT,SSL:SSL
    KAFKA_CONTROLLER_QUORUM_VOTERS=4@broker:29093 KAFKA_LOG_DIRS=/logs/a,/logs/b KAFKA_NUM_PARTITIONS=3";

const THREE_LISTENERS: &str = "KAFKA_LISTENERS=PLAINTEXT://:9092,BROKER://:9093,TC-0://:19092
    KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://localhost:32768,BROKER://abc:9093,TC-0://kafka:19092
    KAFKA_LISTENER_SECURITY_PROTOCOL_MAP=BROKER:PLAINTEXT,TC-0:PLAINTEXT";

fn variables(text: &str) -> KafkaVariables {
    let pairs = text.split_whitespace().map(|pair| pair.split_once('=').unwrap());
    KafkaVariables::new(pairs.map(|(name, value)| (name.to_owned(), value.to_owned())))
}

fn translated(text: &str, file: &str) -> Result<Layers, String> {
    let mut layers = layers(file, &[], "--kafka-variables")?;
    layers.add_kafka_variables(variables(text))?;
    layers.settings()?;
    Ok(layers)
}

/// The values of `keys` as `config check` shows them, with `null` for a missing value.
fn shown(layers: &Layers, keys: &str) -> String {
    let all: serde_json::Value = serde_json::from_str(&layers.to_json(&[])).unwrap();
    let values: Vec<_> = keys.split(' ').map(|key| all[key]["value"].to_string()).collect();
    values.join(" ").replace(['"', '[', ']'], "")
}

#[test]
fn the_usual_listeners_become_kafka_and_outside() {
    let confluent = "KAFKA_BROKER_ID=-1 KAFKA_ZOOKEEPER_CONNECT=zookeeper:2181
        KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://kafka:29092,host://localhost:9092,
        KAFKA_LISTENER_SECURITY_PROTOCOL_MAP=Host:plaintext";
    let bitnami =
        "HOSTNAME=abc KAFKA_CFG_LISTENERS=PLAINTEXT://:9092,RAFT://:9093 KAFKA_LISTENERS=PLAINTEXT://:1
        KAFKA_CFG_CONTROLLER_LISTENER_NAMES=RAFT KAFKA_CFG_ADVERTISED_LISTENERS=PLAINTEXT://:9092";
    let testcontainers = format!("{THREE_LISTENERS} KAFKA_INTER_BROKER_LISTENER_NAME=BROKER");

    for (text, expected) in [
        ("", "0.0.0.0:9092 null null null"),
        ("KAFKA_LISTENERS=PLAINTEXT://127.0.0.1:9", "127.0.0.1:9 127.0.0.1:9 null null"),
        (APACHE, "0.0.0.0:19092 broker:19092 0.0.0.0:9092 4=localhost:29092"),
        (confluent, "0.0.0.0:29092 kafka:29092 0.0.0.0:9092 1=localhost:9092"),
        (bitnami, "0.0.0.0:9092 abc:9092 null null"),
        (&testcontainers, "0.0.0.0:9093 abc:9093 0.0.0.0:19092 1=kafka:19092"),
    ] {
        let layers = translated(text, "").unwrap();
        assert_eq!(shown(&layers, "kafka advertise outside outside-brokers"), expected, "{text}");
    }
}

#[test]
fn a_file_gets_the_defaults_of_its_image() {
    for (text, expected) in [
        ("ALLOW_PLAINTEXT_LISTENER=yes", "0.0.0.0:9092 abc:9092"),
        ("KAFKA_CFG_ZOOKEEPER_CONNECT=z", "0.0.0.0:9092 abc:9092"),
        ("KAFKA_CFG_ADVERTISED_LISTENERS=PLAINTEXT://localhost:29092", "0.0.0.0:9092 localhost:29092"),
        ("ALLOW_PLAINTEXT_LISTENER=yes KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://a:1", "0.0.0.0:9092 a:1"),
        ("KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://localhost:29092", "0.0.0.0:29092 localhost:29092"),
        ("KAFKA_ADVERTISED_LISTENERS=PLAINTEXT_HOST://a:1", "0.0.0.0:9092 a:1"),
        ("KAFKA_ADVERTISED_LISTENERS=PLAINTEXT_HOST://localhost:1,PLAINTEXT://a:2", "0.0.0.0:29092 a:2"),
        (
            "KAFKA_ADVERTISED_LISTENERS=PLAINTEXT_HOST://a:1
             KAFKA_LISTENER_SECURITY_PROTOCOL_MAP=PLAINTEXT_HOST:PLAINTEXT",
            "0.0.0.0:1 a:1",
        ),
        ("KAFKA_ADVERTISED_HOST_NAME=kafka", "0.0.0.0:9092 kafka:9092"),
        ("KAFKA_ADVERTISED_PORT=7", "0.0.0.0:9092 abc:7"),
        ("KAFKA_ADVERTISED_HOST_NAME=kafka KAFKA_ADVERTISED_PORT=7", "0.0.0.0:9092 kafka:7"),
        ("KAFKA_ADVERTISED_HOST_NAME=kafka KAFKA_PORT=7", "0.0.0.0:7 kafka:7"),
        ("KAFKA_ADVERTISED_HOST_NAME=kafka KAFKA_PORT=tcp://192.0.2.1:7", "0.0.0.0:9092 kafka:9092"),
        ("KAFKA_ADVERTISED_HOST_NAME=kafka KAFKA_LISTENERS=PLAINTEXT://:7", "0.0.0.0:7 kafka:7"),
        ("KAFKA_ADVERTISED_HOST_NAME=kafka KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://a:1", "0.0.0.0:1 a:1"),
    ] {
        let layers = translated(&format!("HOSTNAME=abc {text}"), "").unwrap();
        assert_eq!(shown(&layers, "kafka advertise"), expected, "{text}");
    }

    let notes = translated("HOSTNAME_COMMAND=hostname", "").unwrap().notes;
    assert!(matches!(&notes[..], [note] if note.contains("HOSTNAME_COMMAND is not run")), "{notes:?}");
}

#[test]
fn the_topics_to_create_may_have_any_separator() {
    let expected = ["a:3", "b:1:cleanup.policy=compact"].map(|text| text.parse::<InitialTopic>().unwrap());

    for (list, separator) in [
        ("a:3:1,b:1:1:compact", None),
        ("a:3:3, b:1:1:compact,", None),
        ("a:3;b:1:1:compact", Some(";")),
        ("a:3:1\r\nb:1:1:compact\n", Some(r"$'\n'")),
    ] {
        let pairs = [("KAFKA_CREATE_TOPICS", Some(list)), ("KAFKA_CREATE_TOPICS_SEPARATOR", separator)];
        let pairs = pairs.into_iter().filter_map(|(name, value)| Some((name.to_owned(), value?.to_owned())));
        let found = topics::translate(&mut KafkaVariables::new(pairs)).unwrap();
        assert_eq!(format!("{found:?}"), format!("{expected:?}"), "{list}");
    }
}

#[test]
fn the_http_port_listens_where_a_kafka_port_does() {
    for (text, file, expected) in [
        ("", "", "0.0.0.0:8001"),
        ("KAFKA_LISTENERS=PLAINTEXT://192.0.2.1:9", "", "192.0.2.1:8001"),
        ("KAFKA_LISTENERS=PLAINTEXT://192.0.2.1:9,PLAINTEXT_HOST://:7", "", "0.0.0.0:8001"),
        ("KAFKA_LISTENERS=PLAINTEXT://127.0.0.1:9", "", "null"),
        ("", "bind = '127.0.0.1'", "null"),
        ("", "http = '127.0.0.1:9'", "127.0.0.1:9"),
        ("", "http = 4566", "0.0.0.0:4566"),
        ("KAFKA_LISTENERS=PLAINTEXT://192.0.2.1:9", "http = 4566", "192.0.2.1:4566"),
        ("KAFKA_LISTENERS=PLAINTEXT://127.0.0.1:9", "http = 4566", "4566"),
    ] {
        assert_eq!(shown(&translated(text, file).unwrap(), "http"), expected, "{text} {file}");
    }
}

#[test]
fn further_listeners_keep_their_names() {
    let layers =
        translated(&format!("{THREE_LISTENERS} KAFKA_INTER_BROKER_LISTENER_NAME=BROKER"), "").unwrap();
    let keys = "listener.plaintext.address listener.plaintext.advertise";
    assert_eq!(shown(&layers, keys), "0.0.0.0:9092 localhost:32768");
}

#[test]
fn an_authorizer_that_admits_everyone_causes_a_warning() {
    for admitting in ["KAFKA_ALLOW_EVERYONE_IF_NO_ACL_FOUND=True", "KAFKA_SUPER_USERS=User:a;User:ANONYMOUS"]
    {
        let layers =
            translated(&format!("KAFKA_AUTHORIZER_CLASS_NAME=StandardAuthorizer {admitting}"), "").unwrap();
        assert!(
            matches!(&layers.notes[..], [note] if note.ends_with("only deny ACLs are enforced")),
            "{:?}",
            layers.notes
        );
    }
}

#[test]
fn own_settings_override_the_variables() {
    for (file, keys, expected) in [
        ("", "id data num.partitions", "4 /logs/a 3"),
        ("id = 7\ndata = '/own'", "id data outside-brokers", "7 /own 7=localhost:29092"),
        ("num.partitions = 5", "num.partitions", "5"),
        ("default-partitions = 5", "num.partitions", "null"),
        ("bind = '127.0.0.1'", "kafka outside", "127.0.0.1:19092 127.0.0.1:9092"),
        ("host = 'a.example'", "advertise", "null"),
    ] {
        assert_eq!(shown(&translated(APACHE, file).unwrap(), keys), expected, "{file}");
    }
}

#[test]
fn what_cannot_be_reproduced_is_refused() {
    for (text, expected) in [
        ("KAFKA_LISTENERS=PLAINTEXT://:1,SSL://:2", "KAFKA_LISTENERS: the listener SSL uses SSL"),
        ("KAFKA_CFG_ADVERTISED_LISTENERS=sasl_ssl://a:1", "uses SASL_SSL"),
        ("KAFKA_LISTENER_SECURITY_PROTOCOL_MAP=PLAINTEXT:SASL_PLAINTEXT", "uses SASL_PLAINTEXT"),
        ("KAFKA_LISTENER_SECURITY_PROTOCOL_MAP=PLAINTEXT=SSL", "use NAME:PROTOCOL"),
        ("KAFKA_LISTENERS=SECURE://:1", "SECURE has no known protocol"),
        ("KAFKA_LISTENERS=PLAINTEXT://:1 KAFKA_ADVERTISED_LISTENERS=SSL://a:1", "SSL is advertised, but"),
        ("KAFKA_AUTHORIZER_CLASS_NAME=StandardAuthorizer", "asks for ACLs"),
        ("KAFKA_AUTHORIZER_CLASS_NAME=A KAFKA_ALLOW_EVERYONE_IF_NO_ACL_FOUND=false", "asks for ACLs"),
        ("KAFKA_AUTHORIZER_CLASS_NAME=A KAFKA_SUPER_USERS=User:admin", "asks for ACLs"),
        ("KAFKA_CONTROLLER_QUORUM_VOTERS=1@a:1,2@b:1", "several nodes"),
        ("KAFKA_PROCESS_ROLES=broker", "several nodes"),
        ("KAFKA_ZOOKEEPER_CONNECT=z KAFKA_BROKER_ID=2", "KAFKA_BROKER_ID=2 suggests"),
        ("KAFKA_LISTENERS=CONTROLLER://:1", "add a listener for clients"),
        ("KAFKA_LISTENERS=PLAINTEXT://:1,PLAINTEXT://:2", "listed twice"),
        ("KAFKA_LISTENERS=a:9092", "use NAME://HOST:PORT"),
        (
            "KAFKA_ADVERTISED_LISTENERS=PLAINTEXT_HOST://a:1 KAFKA_LISTENER_SECURITY_PROTOCOL_MAP=A:SSL",
            "no known",
        ),
        ("KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://_{HOSTNAME_COMMAND}:1", "has a placeholder"),
        ("KAFKA_ADVERTISED_PORT=0", "KAFKA_ADVERTISED_PORT: invalid port"),
        (
            "KAFKA_CREATE_TOPICS=a:0:1",
            r#"KAFKA_CREATE_TOPICS: invalid topic "a:0:1": the number of partitions"#,
        ),
        ("KAFKA_CREATE_TOPICS=a:1:compact", "write NAME:PARTITIONS:REPLICAS"),
        ("KAFKA_CREATE_TOPICS=a:1:1:squash", "cleanup.policy"),
        ("KAFKA_NODE_ID=one", "KAFKA_NODE_ID: invalid id"),
        ("KAFKA_NUM_PARTITIONS=0", "KAFKA_NUM_PARTITIONS: invalid value"),
    ] {
        let error = translated(text, "").err().expect(text);
        assert!(error.contains(expected), "{text}: {error}");
    }
}

#[test]
fn unused_variables_are_listed_without_their_values() {
    let text = format!("{APACHE} KAFKA_DEFAULT_REPLICATION_FACTOR=3 KAFKA_CLIENT_PASSWORDS=secret");
    let layers = translated(&text, "").unwrap();

    let expected = "These variables have no effect: KAFKA_CLIENT_PASSWORDS, KAFKA_DEFAULT_REPLICATION_FACTOR";
    assert_eq!(layers.notes, [expected]);
}

#[test]
fn the_data_goes_to_the_mounted_volume() {
    for (point, expected) in [
        ("/tmp", DEFAULT_DIRECTORY),
        ("/bitnami", "/bitnami/kafka/data"),
        ("/bitnami/kafka/config", DEFAULT_DIRECTORY),
        ("/tmp/kafka-logs", "/tmp/kafka-logs"),
    ] {
        let mounts = format!("overlay / overlay rw 0 0\n/dev/sda {point} ext4 rw 0 0\n");
        assert_eq!(variables("").data_directory(&mounts).value, expected);
    }
}

#[test]
fn a_read_only_volume_gets_no_data() {
    let mounts = "/dev/sda /data ext4 ro,relatime 0 0\n";

    assert_eq!(variables("").data_directory(mounts).value, DEFAULT_DIRECTORY);
}

#[test]
fn without_the_setting_only_listeners_cause_a_warning() {
    for (text, warnings) in [(APACHE, 1), ("KAFKA_BOOTSTRAP_SERVERS=a:1 KAFKA_NUM_PARTITIONS=0", 0)] {
        let mut layers = layers("", &[], "").unwrap();
        let before = layers.to_json(&[]);

        layers.add_kafka_variables(variables(text)).unwrap();
        assert_eq!(layers.to_json(&[]), before);
        assert_eq!(layers.notes.len(), warnings);
    }
}
