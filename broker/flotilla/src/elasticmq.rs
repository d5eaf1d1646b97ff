//! Reads the queues and the port from a config file of ElasticMQ, which is in HOCON.

use std::error::Error;
use std::path::Path;

use broker_gateway_sqs::DeclaredQueue;
use flotilla_ops::http::guard::AllowedHost;
use flotilla_ops::input;
use hocon::{Config, HoconValue, ParseOptions};

/// Where ElasticMQ's images expect the file.
pub(crate) const USUAL_FILE: &str = "/opt/elasticmq.conf";

const DEFAULT_PORT: u16 = 9324;
const PORT: &str = "rest-sqs.bind-port";
const MAX_BYTES: u64 = 1 << 20;
const FIFO_SUFFIX: &str = ".fifo";
/// The usual first line. It includes ElasticMQ's defaults from that program's archive.
const DEFAULTS: &str = r#"include classpath("application.conf")"#;

/// What a node takes from the file.
#[derive(Debug)]
pub(crate) struct ElasticMq {
    pub(crate) port: u16,
    /// The name by which clients know the server.
    pub(crate) host: Option<AllowedHost>,
    pub(crate) queues: Vec<DeclaredQueue>,
    /// The keys that ask for something, and have no effect.
    pub(crate) ignored: Vec<String>,
}

impl ElasticMq {
    pub(crate) fn read(file: &Path) -> Result<Self, String> {
        let text = input::read_text(file, MAX_BYTES)
            .map_err(|why| format!("cannot read {}: {why}", file.display()))?;
        let options = ParseOptions::defaults().with_base_dir(file.parent().unwrap_or(file).to_owned());
        Self::parse(&text, options).map_err(|why| format!("{}: {why}", file.display()))
    }

    fn parse(text: &str, options: ParseOptions) -> Result<Self, Box<dyn Error>> {
        let file = hocon::parse_string_with_options(&text.replace(DEFAULTS, ""), options)?;
        let port = if file.has(PORT) { file.get_string(PORT)?.parse().unwrap_or(0) } else { DEFAULT_PORT };
        if port == 0 {
            return Err(format!("invalid {PORT}: use 1 to 65535").into());
        }

        let host = file.get_string_option("node-address.host").and_then(|host| host.parse().ok());
        let mut read = Self { port, host, queues: Vec::new(), ignored: Vec::new() };
        if file.get_bool_option("auto-create-queues.enabled") == Some(true) {
            read.ignored.push("auto-create-queues".to_owned());
        }

        if file.has("queues") {
            let queues = file.get_config("queues")?;
            for name in queues.keys() {
                read.add_queue(name, &queues).map_err(|why| format!("invalid queue '{name}': {why}"))?;
            }
        }
        read.add_dead_letter_queues();
        Ok(read)
    }

    fn add_queue(&mut self, name: &str, queues: &Config) -> Result<(), Box<dyn Error>> {
        let keys = queues.get_config(&quoted(name))?;
        let mut queue = named(name);
        let mut set = |attribute: &str, value: String| queue.attributes.insert(attribute.to_owned(), value);
        let mut is_fifo = false;
        let mut has_content_ids = false;

        for key in keys.keys() {
            let path = quoted(key);
            let seconds = || keys.get_duration(&path).map(|duration| duration.as_secs().to_string());

            match spelling(key).as_str() {
                _ if keys.get(&path).is_some_and(HoconValue::is_null) => {}
                "defaultvisibilitytimeout" => _ = set("VisibilityTimeout", seconds()?),
                "delay" => _ = set("DelaySeconds", seconds()?),
                "receivemessagewait" => _ = set("ReceiveMessageWaitTimeSeconds", seconds()?),
                "messageretentionperiod" => _ = set("MessageRetentionPeriod", seconds()?),
                "maximummessagesize" => _ = set("MaximumMessageSize", keys.get_bytes(&path)?.to_string()),
                "contentbaseddeduplication" => has_content_ids = keys.get_bool(&path)?,
                "fifo" if keys.get(&path).is_some_and(HoconValue::is_object) => {
                    return Err(format!("put a name with a dot in quotes: \"{name}.fifo\"").into());
                }
                "fifo" => is_fifo = keys.get_bool(&path)?,
                "deadlettersqueue" => {
                    let letters = keys.get_config(&path)?;
                    let count = letters.keys().into_iter().find(|key| spelling(key) == "maxreceivecount");
                    set(DeclaredQueue::DEAD_LETTER_QUEUE, letters.get_string("name")?);
                    set(
                        DeclaredQueue::MAX_RECEIVE_COUNT,
                        letters.get_string(count.unwrap_or("maxReceiveCount"))?,
                    );
                }
                "tags" => {
                    let tags = keys.get_config(&path)?;
                    for tag in tags.keys() {
                        queue.tags.insert(tag.to_owned(), tags.get_string(&quoted(tag))?);
                    }
                }
                "copyto" | "moveto" if !keys.get_string(&path)?.is_empty() => {
                    return Err(format!(
                        "Flotilla does not forward messages, and neither does SQS: remove {key}"
                    )
                    .into());
                }
                _ => self.ignored.push(format!("queues.{name}.{key}")),
            }
        }

        if is_fifo && !name.ends_with(FIFO_SUFFIX) {
            queue.name.push_str(FIFO_SUFFIX);
        }
        if has_content_ids && queue.name.ends_with(FIFO_SUFFIX) {
            queue.attributes.insert("ContentBasedDeduplication".to_owned(), "true".to_owned());
        }
        self.queues.push(queue);
        Ok(())
    }

    /// A file may omit a dead-letter queue, or name a FIFO queue without the suffix that `fifo = true` adds.
    fn add_dead_letter_queues(&mut self) {
        let mut names: Vec<_> = self.queues.iter().map(|queue| queue.name.clone()).collect();
        let declared = names.len();

        for queue in &mut self.queues {
            match queue.attributes.get_mut(DeclaredQueue::DEAD_LETTER_QUEUE) {
                Some(target) if names.contains(target) => {}
                Some(target) if names.contains(&format!("{target}{FIFO_SUFFIX}")) => {
                    target.push_str(FIFO_SUFFIX)
                }
                Some(target) => names.push(target.clone()),
                None => {}
            }
        }
        self.queues.extend(names[declared..].iter().map(|name| named(name)));
    }
}

fn named(name: &str) -> DeclaredQueue {
    DeclaredQueue { name: name.to_owned(), is_of_elasticmq: true, ..DeclaredQueue::default() }
}

/// ElasticMQ 1 writes a key as `receiveMessageWait`, and ElasticMQ 2 as `receive-message-wait`.
fn spelling(key: &str) -> String {
    key.replace('-', "").to_ascii_lowercase()
}

/// The path of a key that may contain dots.
fn quoted(key: &str) -> String {
    format!("\"{}\"", key.replace('\\', "\\\\").replace('"', "\\\""))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parsed(text: &str) -> Result<ElasticMq, String> {
        ElasticMq::parse(&format!("{DEFAULTS}\r\n{text}"), ParseOptions::defaults())
            .map_err(|why| why.to_string())
    }

    /// The queues in the syntax of `--queue`.
    fn listed(text: &str) -> String {
        let flag = |queue: &DeclaredQueue| {
            let pairs = queue.attributes.iter().chain(&queue.tags);
            pairs.fold(queue.name.clone(), |flag, (name, value)| format!("{flag}:{name}={value}"))
        };
        parsed(&format!("queues {{ {text} }}")).unwrap().queues.iter().map(flag).collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn both_spellings_and_all_units_give_the_attributes_of_sqs() {
        for (text, expected) in [
            (
                "a { defaultVisibilityTimeout = 2 minutes, delay = 5000 }",
                "a:DelaySeconds=5:VisibilityTimeout=120",
            ),
            ("a.receive-message-wait: 3s", "a:ReceiveMessageWaitTimeSeconds=3"),
            ("a { maximum-message-size = 2 KiB, delay = null }", "a:MaximumMessageSize=2048"),
            ("a { fifo = on, contentBasedDeduplication = yes }", "a.fifo:ContentBasedDeduplication=true"),
            ("a { fifo = false, contentBasedDeduplication = true }", "a"),
            (r#""a.fifo" { fifo = true, tags { "b.c" = 1 } }"#, "a.fifo:b.c=1"),
            (
                "a.deadLettersQueue { name = b, maxReceiveCount = 3 }",
                "a:DeadLetterQueue=b:MaxReceiveCount=3 b",
            ),
            (
                "a.dead-letters-queue { name = b, max-receive-count = 3 }, b.fifo = true",
                "a:DeadLetterQueue=b.fifo:MaxReceiveCount=3 b.fifo",
            ),
        ] {
            assert_eq!(listed(text), expected);
        }
    }

    #[test]
    fn a_file_without_queues_still_chooses_the_port() {
        assert_eq!(parsed("").unwrap().port, 9324);
        assert_eq!(parsed("rest-sqs { bind-port = 4100 }").unwrap().port, 4100);
        assert_eq!(parsed("queues.a.colour = red").unwrap().ignored, ["queues.a.colour"]);
    }

    #[test]
    fn an_error_names_the_line_or_the_key() {
        for (text, words) in [
            ("queues { a = }", "at 2:"),
            ("include url(\"http://127.0.0.1:1/\")", "at 2:"),
            ("queues = [a]", "queues"),
            ("queues.a.delay = soon", "delay"),
            ("queues { a.fifo { delay = 1s } }", "in quotes: \"a.fifo\""),
            ("queues.a.copyTo = b", "remove copyTo"),
            ("queues.a.deadLettersQueue.name = b", "maxReceiveCount"),
            ("rest-sqs.bind-port = 70000", "rest-sqs.bind-port"),
        ] {
            let error = parsed(text).unwrap_err();
            assert!(error.contains(words), "{text}: {error}");
        }
    }
}
