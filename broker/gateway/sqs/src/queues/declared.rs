//! Queues as a user declares them in the settings of a node. `initial` checks and creates them.

use std::collections::BTreeMap;
use std::str::FromStr;

use serde::de::IgnoredAny;

/// A queue to create at the start. Nothing is checked yet.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DeclaredQueue {
    /// Its name.
    pub name: String,
    /// The attributes of SQS, and the two shorthands for a RedrivePolicy. The case of their names does not matter.
    pub attributes: BTreeMap<String, String>,
    /// Its tags.
    pub tags: BTreeMap<String, String>,
    /// ElasticMQ also accepts dots in a name, and a dead-letter queue of the other type.
    pub is_of_elasticmq: bool,
}

impl DeclaredQueue {
    /// The attribute with the name of the dead-letter queue.
    pub const DEAD_LETTER_QUEUE: &str = "DeadLetterQueue";
    /// The attribute with the number of receives before a message moves there.
    pub const MAX_RECEIVE_COUNT: &str = "MaxReceiveCount";
}

/// Queues in the form `NAME[:ATTRIBUTE=VALUE]...`, separated by commas or white space.
#[derive(Clone, Debug)]
pub struct QueueList {
    /// In the order of the text.
    pub queues: Vec<DeclaredQueue>,
    /// The text.
    pub typed: String,
}

impl FromStr for QueueList {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let mut queues = Vec::new();
        let mut rest = text.trim_start_matches(ends_queue);
        while !rest.is_empty() {
            queues.push(take_queue(&mut rest)?);
            rest = rest.trim_start_matches(ends_queue);
        }
        Ok(Self { queues, typed: text.to_owned() })
    }
}

fn ends_queue(letter: char) -> bool {
    letter == ',' || letter.is_whitespace()
}

fn take_queue(rest: &mut &str) -> Result<DeclaredQueue, String> {
    let name = take_word(rest);
    if name.is_empty() || name.contains('=') {
        return Err("write NAME:ATTRIBUTE=VALUE, with a colon before each attribute and no spaces".to_owned());
    }

    let mut queue = DeclaredQueue { name: name.to_owned(), ..DeclaredQueue::default() };
    while let Some(after) = rest.strip_prefix(':') {
        let is_attribute =
            |text: &str| !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_alphabetic());
        let Some((attribute, value)) = after.split_once('=').filter(|(text, _)| is_attribute(text)) else {
            return Err(format!(
                "queue '{name}': write ATTRIBUTE=VALUE after each colon, such as DelaySeconds=5"
            ));
        };

        *rest = value;
        let value = if value.starts_with('{') { take_json(rest) } else { Ok(take_word(rest)) };
        let value = value.map_err(|why| format!("queue '{name}': {attribute} is not valid JSON: {why}"))?;
        if queue.attributes.insert(attribute.to_owned(), value.to_owned()).is_some() {
            return Err(format!("queue '{name}': {attribute} is set twice"));
        }
    }
    Ok(queue)
}

fn take_word<'a>(rest: &mut &'a str) -> &'a str {
    let end = rest.find(|letter| letter == ':' || ends_queue(letter));
    let (word, after) = rest.split_at(end.unwrap_or(rest.len()));
    *rest = after;
    word
}

/// A JSON object contains colons and commas, so only a parser finds its end.
fn take_json<'a>(rest: &mut &'a str) -> Result<&'a str, serde_json::Error> {
    let text = *rest;
    let mut values = serde_json::Deserializer::from_str(text).into_iter::<IgnoredAny>();
    values.next().transpose()?;

    let (json, after) = text.split_at(values.byte_offset());
    *rest = after;
    Ok(json)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_in_json_keeps_its_separators() {
        let policy = r#"{"Id": "a:b, }", "Statement": [{}]}"#;
        let text = format!(" a,\r\nb.fifo:Policy={policy}:DelaySeconds=5 c:Policy=,");
        let queues = text.parse::<QueueList>().unwrap().queues;

        let names: Vec<_> = queues.iter().map(|queue| queue.name.as_str()).collect();
        assert_eq!(names, ["a", "b.fifo", "c"]);
        assert_eq!(Vec::from_iter(queues[1].attributes.values()), ["5", policy]);
        assert_eq!(queues[2].attributes["Policy"], "");
    }

    #[test]
    fn an_error_says_which_part_is_wrong() {
        for (text, words) in [
            ("a:3", "queue 'a': write ATTRIBUTE=VALUE"),
            ("a:,b:DelaySeconds=1", "queue 'a': write ATTRIBUTE=VALUE"),
            ("a:DelaySeconds=1,VisibilityTimeout=2", "a colon before each attribute"),
            (":DelaySeconds=1", "write NAME"),
            ("a:DelaySeconds=1:DelaySeconds=2", "DelaySeconds is set twice"),
            ("a:Policy={", "Policy is not valid JSON"),
        ] {
            let error = text.parse::<QueueList>().unwrap_err();
            assert!(error.contains(words), "{text}: {error}");
        }
    }
}
