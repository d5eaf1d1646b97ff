//! The requests of the older protocol: a form, in which a name such as `Attribute.1.Name` is a path into a structure.
//!
//! A form is translated into the value that the JSON protocol has for the same request.

use std::collections::BTreeMap;

use axum::http::Uri;
use percent_encoding::percent_decode;
use serde_json::{Map, Value};

use super::model::{self, NUMBERS};
use super::{MAX_DEPTH, MAX_VALUES, too_deep, too_many_values};
use crate::error::{Code, SqsError};

/// A name and its value, both still encoded.
type Pair<'a> = (&'a [u8], &'a [u8]);

/// The parameters in the query and in the body of a request.
pub(super) fn pairs<'a>(uri: &'a Uri, body: &'a [u8]) -> impl Iterator<Item = Pair<'a>> {
    let query = uri.query().unwrap_or_default().as_bytes();
    let pairs = [query, body].into_iter().flat_map(|form| form.split(|byte| *byte == b'&'));

    pairs.filter(|pair| !pair.is_empty()).map(|pair| match memchr::memchr(b'=', pair) {
        Some(at) => (&pair[..at], &pair[at + 1..]),
        None => (pair, &[][..]),
    })
}

/// The value of the parameter `Action`, or as much of it as any action's name needs.
pub(crate) fn action(uri: &Uri, body: &[u8]) -> Option<String> {
    const LONGEST: usize = 100;
    let (_, action) = pairs(uri, body).find(|(name, _)| *name == b"Action")?;
    Some(percent_decode(&action[..action.len().min(LONGEST)]).decode_utf8_lossy().into_owned())
}

/// The parameters of `action`, as in the JSON protocol.
pub(super) fn decode<'a>(action: &str, pairs: impl Iterator<Item = Pair<'a>>) -> Result<Value, SqsError> {
    let mut root = Node::default();
    for (count, (name, value)) in pairs.enumerate() {
        if count == MAX_VALUES {
            return Err(too_many_values());
        }

        let name = text(name).ok_or_else(|| malformed("the name of a parameter is not UTF-8"))?;
        let value = text(value).ok_or_else(|| malformed(format!("the parameter {name} is not UTF-8")))?;
        root.insert(&name, value)?;
    }

    // A form can express an empty batch by omitting it.
    let mut parameters = root.structure(action)?;
    if action.ends_with("Batch") {
        parameters.entry("Entries").or_insert(Value::Array(Vec::new()));
    }
    Ok(parameters.into())
}

fn text(encoded: &[u8]) -> Option<String> {
    let mut bytes = Vec::new();
    for word in encoded.split(|byte| *byte == b'+') {
        bytes.extend(percent_decode(word));
        bytes.push(b' ');
    }

    bytes.pop();
    String::from_utf8(bytes).ok()
}

fn malformed(message: impl ToString) -> SqsError {
    SqsError::new(Code::MalformedQueryString, message)
}

/// The parameters whose names begin with the same path.
#[derive(Default)]
struct Node {
    /// The value of the parameter whose name is exactly this path.
    text: Option<String>,
    children: BTreeMap<String, Node>,
}

impl Node {
    fn insert(&mut self, name: &str, value: String) -> Result<(), SqsError> {
        let mut node = self;
        for (depth, part) in name.split('.').enumerate() {
            if depth == MAX_DEPTH {
                return Err(too_deep());
            }
            node = node.children.entry(part.to_owned()).or_default();
        }

        match node.text.replace(value) {
            Some(_) => Err(malformed(format!("the parameter {name} appears twice: send it once"))),
            None => Ok(()),
        }
    }

    /// A structure if the path continues, and text otherwise.
    fn value(self, action: &str) -> Result<Value, SqsError> {
        if self.children.is_empty() {
            return Ok(self.text.unwrap_or_default().into());
        }
        self.structure(action).map(Value::from)
    }

    fn structure(self, action: &str) -> Result<Map<String, Value>, SqsError> {
        let mut fields = Map::new();
        for (parameter, node) in self.children {
            let (name, value) = match model::collection_in_form(action, &parameter) {
                Some(collection) => {
                    let elements = node.elements(&parameter)?;
                    let value = match collection.key {
                        Some(key) => map(action, &parameter, key, elements)?,
                        None => {
                            elements.into_iter().map(|node| node.value(action)).collect::<Result<_, _>>()?
                        }
                    };
                    (collection.name, value)
                }
                None if NUMBERS.contains(&parameter.as_str()) => {
                    (parameter.as_str(), node.number(&parameter)?)
                }
                None => (parameter.as_str(), node.value(action)?),
            };

            if fields.insert(name.to_owned(), value).is_some() {
                return Err(malformed(format!(
                    "the parameter {name} appears under two names: use one of them"
                )));
            }
        }
        Ok(fields)
    }

    fn number(self, parameter: &str) -> Result<Value, SqsError> {
        let text = self.text.unwrap_or_default();
        let number = text.parse::<i64>().map_err(|_| {
            SqsError::invalid(format!("the parameter {parameter} must be a whole number, but is '{text}'"))
        })?;
        Ok(number.into())
    }

    /// The elements of a list or a map, in the order of their numbers. A single element needs no number.
    fn elements(self, parameter: &str) -> Result<Vec<Self>, SqsError> {
        if self.children.is_empty() && self.text.as_deref().is_none_or(str::is_empty) {
            return Ok(Vec::new());
        }
        if !self.children.keys().any(|part| part.parse::<u32>().is_ok()) {
            return Ok(vec![self]);
        }

        let misnumbered =
            || malformed(format!("give each element of {parameter} its own number, as in {parameter}.1"));
        if self.text.is_some_and(|text| !text.is_empty()) {
            return Err(misnumbered());
        }

        let mut numbered = BTreeMap::new();
        for (part, element) in self.children {
            let number: u32 = part.parse().map_err(|_| misnumbered())?;
            if numbered.insert(number, element).is_some() {
                return Err(misnumbered());
            }
        }
        Ok(numbered.into_values().collect())
    }
}

/// A map from elements that each have a `key` and a `Value`.
fn map(action: &str, parameter: &str, key: &str, elements: Vec<Node>) -> Result<Value, SqsError> {
    let mut entries = Map::new();
    for Node { mut children, .. } in elements {
        let missing = |part| SqsError::missing(&format!("{parameter}.N.{part}"));
        let name = children.remove(key).and_then(|node| node.text).ok_or_else(|| missing(key))?;
        let value = children.remove("Value").ok_or_else(|| missing("Value"))?;

        if entries.contains_key(&name) {
            return Err(SqsError::invalid(format!("the {parameter} '{name}' appears twice: send it once")));
        }
        entries.insert(name, value.value(action)?);
    }
    Ok(entries.into())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn decoded(action: &str, form: &str) -> Result<Value, SqsError> {
        decode(action, pairs(&Uri::default(), form.as_bytes()))
    }

    #[test]
    fn a_form_becomes_the_request_of_the_json_protocol() {
        let entry = "SendMessageBatchRequestEntry.1";
        let batch = format!(
            "{entry}.Id=a&{entry}.MessageBody=1+%2B%0D%C3%A9=%&{entry}.DelaySeconds=0\
             &{entry}.MessageAttribute.1.Name=DelaySeconds&{entry}.MessageAttribute.1.Value.DataType=String\
             &{entry}.MessageAttribute.1.Value.StringListValue.1=7&QueueUrl=http%3A%2F%2Fh%2F0%2Fq"
        );
        let attributes = json!({"DelaySeconds": {"DataType": "String", "StringListValues": ["7"]}});
        let entry =
            json!({"Id": "a", "MessageBody": "1 +\ré=%", "DelaySeconds": 0, "MessageAttributes": attributes});

        for (action, form, expected) in [
            ("SendMessageBatch", batch.as_str(), json!({"QueueUrl": "http://h/0/q", "Entries": [entry]})),
            ("CreateQueue", "Tag.1.Key=a.b&Tag.1.Value=", json!({"tags": {"a.b": ""}})),
            ("TagQueue", "Tag.1.Key=a&Tag.1.Value=1", json!({"Tags": {"a": "1"}})),
            ("UntagQueue", "TagKey.1=a&TagKey.2=b", json!({"TagKeys": ["a", "b"]})),
            (
                "ReceiveMessage",
                "AttributeName.1=All&MessageSystemAttributeName.1=SenderId&WaitTimeSeconds=20",
                json!({"AttributeNames": ["All"], "MessageSystemAttributeNames": ["SenderId"], "WaitTimeSeconds": 20}),
            ),
        ] {
            assert_eq!(decoded(action, form), Ok(expected), "{form}");
        }
    }

    #[test]
    fn entry_10_follows_entry_9() {
        let form = [10, 2, 9, 1].map(|number| format!("DeleteMessageBatchRequestEntry.{number}.Id={number}"));
        let entries = ["1", "2", "9", "10"].map(|id| json!({"Id": id}));
        assert_eq!(decoded("DeleteMessageBatch", &form.join("&")), Ok(json!({"Entries": entries})));
    }

    #[test]
    fn collections_can_be_empty_or_have_one_element_without_a_number() {
        for (action, form, expected) in [
            (
                "ReceiveMessage",
                "AttributeNames=&MessageAttributeName",
                json!({"AttributeNames": [], "MessageAttributeNames": []}),
            ),
            ("SendMessage", "MessageAttribute=", json!({"MessageAttributes": {}})),
            ("SendMessageBatch", "SendMessageBatchRequestEntry=", json!({"Entries": []})),
            ("SendMessageBatch", "", json!({"Entries": []})),
            ("ReceiveMessage", "AttributeName=All", json!({"AttributeNames": ["All"]})),
            ("SetQueueAttributes", "Attribute.Name=a&Attribute.Value=1", json!({"Attributes": {"a": "1"}})),
        ] {
            assert_eq!(decoded(action, form), Ok(expected), "{form}");
        }
    }

    #[test]
    fn an_ambiguous_or_incomplete_form_is_refused() {
        for (form, code) in [
            ("QueueName=a&QueueName=b", Code::MalformedQueryString),
            ("QueueName=%FF", Code::MalformedQueryString),
            ("%FF=a", Code::MalformedQueryString),
            ("TagKey.1=a&TagKey.01=b", Code::MalformedQueryString),
            ("TagKey.1=a&TagKey.x=b", Code::MalformedQueryString),
            ("TagKey.1=a&TagKey=b", Code::MalformedQueryString),
            ("TagKey.1=a&TagKeys.1=b", Code::MalformedQueryString),
            ("DelaySeconds=soon", Code::InvalidParameterValue),
            ("Tag.1.Key=a&Tag.1.Value=1&Tag.2.Key=a&Tag.2.Value=2", Code::InvalidParameterValue),
            ("Attribute.1.Name=a", Code::MissingParameter),
            ("Attribute.1.Value=a", Code::MissingParameter),
        ] {
            assert_eq!(decoded("CreateQueue", form).map_err(|error| error.code), Err(code), "{form}");
        }
    }

    #[test]
    fn values_and_nesting_are_limited() {
        let nested = |depth| vec!["a"; depth].join(".");
        let listed = |count| (0..count).map(|number| format!("TagKey.{number}=a&")).collect::<String>();

        assert!(decoded("UntagQueue", &nested(MAX_DEPTH)).is_ok());
        assert!(decoded("UntagQueue", &listed(MAX_VALUES)).is_ok());
        assert_eq!(decoded("UntagQueue", &nested(MAX_DEPTH + 1)), Err(too_deep()));
        assert_eq!(decoded("UntagQueue", &listed(MAX_VALUES + 1)), Err(too_many_values()));
    }

    #[test]
    fn the_action_is_in_the_query_or_in_the_body() {
        let uri = Uri::from_static("/?Action=ListQueues");
        assert_eq!(action(&uri, b"").as_deref(), Some("ListQueues"));
        assert_eq!(action(&Uri::default(), b"Version=1&Action=PurgeQueue").as_deref(), Some("PurgeQueue"));
        assert_eq!(action(&Uri::default(), b"NoAction=1&a=Action"), None);
    }
}
