//! The responses of the older protocol. A result is translated from the value that it has in the JSON protocol.

use quick_xml::escape::partial_escape;
use serde_json::Value;
use uuid::Uuid;

use super::model::{self, Collection};
use crate::error::SqsError;

const NAMESPACE: &str = "http://queue.amazonaws.com/doc/2012-11-05/";

/// The response of `action`, which must be one that SQS has. A `result` of null stands for an action without one.
pub(super) fn result(action: &str, result: &Value, request_id: Uuid) -> Vec<u8> {
    document(&format!("{action}Response"), |xml| {
        xml.value(action, &format!("{action}Result"), result);
        xml.element("ResponseMetadata", |xml| xml.text("RequestId", &request_id.to_string()));
    })
}

pub(super) fn error(SqsError { code, message }: &SqsError, request_id: Uuid) -> Vec<u8> {
    document("ErrorResponse", |xml| {
        xml.element("Error", |xml| {
            xml.text("Type", code.fault());
            xml.text("Code", code.query_code());
            xml.text("Message", message);
            xml.text("Detail", "");
        });
        xml.text("RequestId", &request_id.to_string());
    })
}

fn document(root: &str, content: impl FnOnce(&mut Xml)) -> Vec<u8> {
    let mut xml = Xml(format!(r#"<?xml version="1.0" encoding="UTF-8"?><{root} xmlns="{NAMESPACE}">"#));
    content(&mut xml);
    xml.0.extend(["</", root, ">"]);
    xml.0.into_bytes()
}

struct Xml(String);

impl Xml {
    fn element(&mut self, name: &str, content: impl FnOnce(&mut Self)) {
        self.0.extend(["<", name, ">"]);
        let start = self.0.len();
        content(self);

        // Like AWS, write an empty element as one tag.
        if self.0.len() == start {
            self.0.insert(start - 1, '/');
        } else {
            self.0.extend(["</", name, ">"]);
        }
    }

    fn text(&mut self, name: &str, text: &str) {
        // XML has no way to write the other characters. A message never contains them, but an error may quote them.
        let is_allowed = |it| matches!(it, '\t' | '\n' | '\r' | ' '..='\u{fffd}' | '\u{10000}'..);
        let text = partial_escape(text.replace(|it| !is_allowed(it), "\u{fffd}"));

        // A parser would read a literal carriage return as a line feed, and the message's checksum would differ.
        self.element(name, |Self(xml)| xml.push_str(&text.replace('\r', "&#xD;")));
    }

    fn value(&mut self, action: &str, name: &str, value: &Value) {
        match value {
            Value::Null => {}
            Value::String(text) => self.text(name, text),
            Value::Bool(_) | Value::Number(_) => self.text(name, &value.to_string()),
            Value::Array(elements) => elements.iter().for_each(|element| self.value(action, name, element)),
            Value::Object(fields) => {
                self.element(name, |xml| {
                    fields.iter().for_each(|(name, value)| xml.field(action, name, value))
                });
            }
        }
    }

    fn field(&mut self, action: &str, name: &str, value: &Value) {
        match (model::collection(name), value) {
            (Some(Collection { element, key: Some(key), .. }), Value::Object(entries)) => {
                for (name, value) in entries {
                    self.element(element, |xml| {
                        xml.text(key, name);
                        xml.value(action, "Value", value);
                    });
                }
            }
            (Some(Collection { element, .. }), _) => self.value(action, element, value),
            (None, _) if name == "Successful" => self.value(action, &format!("{action}ResultEntry"), value),
            (None, _) => self.value(action, name, value),
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// The part of a response between its root and its metadata.
    fn content(action: &str, value: Value) -> String {
        let xml = String::from_utf8(result(action, &value, Uuid::nil())).unwrap();
        let start =
            format!(r#"<?xml version="1.0" encoding="UTF-8"?><{action}Response xmlns="{NAMESPACE}">"#);
        let end = format!(
            "<ResponseMetadata><RequestId>{}</RequestId></ResponseMetadata></{action}Response>",
            Uuid::nil()
        );
        xml.strip_prefix(&start).unwrap().strip_suffix(&end).unwrap().to_owned()
    }

    #[test]
    fn an_empty_result_has_an_element_and_an_absent_one_has_none() {
        assert_eq!(content("ReceiveMessage", json!({})), "<ReceiveMessageResult/>");
        assert_eq!(content("DeleteMessage", Value::Null), "");
    }

    #[test]
    fn lists_and_maps_repeat_their_elements() {
        let message = json!({"MessageAttributes": {"Messages": {"DataType": "String"}}});
        assert_eq!(
            content("ReceiveMessage", json!({"Messages": [message, {"Attributes": {"a": "1"}}]})),
            "<ReceiveMessageResult><Message><MessageAttribute><Name>Messages</Name><Value><DataType>String\
             </DataType></Value></MessageAttribute></Message><Message><Attribute><Name>a</Name><Value>1</Value>\
             </Attribute></Message></ReceiveMessageResult>"
        );
        assert_eq!(
            content(
                "DeleteMessageBatch",
                json!({"Failed": [{"SenderFault": true}], "Successful": [{"Id": "a"}]})
            ),
            "<DeleteMessageBatchResult><BatchResultErrorEntry><SenderFault>true</SenderFault></BatchResultErrorEntry>\
             <DeleteMessageBatchResultEntry><Id>a</Id></DeleteMessageBatchResultEntry></DeleteMessageBatchResult>"
        );
        assert_eq!(
            content("ListQueueTags", json!({"Tags": {"a": ""}})),
            "<ListQueueTagsResult><Tag><Key>a</Key><Value/></Tag></ListQueueTagsResult>"
        );
    }

    #[test]
    fn a_carriage_return_is_a_reference_and_text_is_never_markup() {
        let mut xml = Xml(String::new());
        xml.text("Body", "a\r\n\t<b>&amp;]]>\0\u{ffff}🚢");
        assert_eq!(xml.0, "<Body>a&#xD;\n\t&lt;b&gt;&amp;amp;]]&gt;\u{fffd}\u{fffd}🚢</Body>");
    }
}
