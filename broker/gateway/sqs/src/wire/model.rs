//! The parameters and results of SQS's service model that are not plain text, by their names in the JSON protocol.
//!
//! The older protocol repeats an element under a name in the singular, where JSON has a list or a map.

/// The parameters that are numbers.
pub(super) const NUMBERS: [&str; 6] = [
    "DelaySeconds",
    "MaxNumberOfMessages",
    "MaxNumberOfMessagesPerSecond",
    "MaxResults",
    "VisibilityTimeout",
    "WaitTimeSeconds",
];

/// A list or a map.
#[derive(Debug)]
pub(super) struct Collection {
    /// Its name in JSON.
    pub(super) name: &'static str,
    /// The name of each element in the older protocol.
    pub(super) element: &'static str,
    /// The name of an element's key in the older protocol, if this is a map.
    pub(super) key: Option<&'static str>,
}

const fn list(name: &'static str, element: &'static str) -> Collection {
    Collection { name, element, key: None }
}

const fn map(name: &'static str, element: &'static str, key: &'static str) -> Collection {
    Collection { name, element, key: Some(key) }
}

/// Only CreateQueue spells its tags in lower case.
pub(super) const TAGS_OF_NEW_QUEUE: Collection = map("tags", "Tag", "Key");

/// The first match of an element's name is the one for requests. `Successful` is missing, because the name of its
/// elements depends on the action.
pub(super) const COLLECTIONS: [Collection; 21] = [
    list("Actions", "ActionName"),
    list("AWSAccountIds", "AWSAccountId"),
    list("AttributeNames", "AttributeName"),
    list("BinaryListValues", "BinaryListValue"),
    list("Entries", "ChangeMessageVisibilityBatchRequestEntry"),
    list("Entries", "DeleteMessageBatchRequestEntry"),
    list("Entries", "SendMessageBatchRequestEntry"),
    list("Failed", "BatchResultErrorEntry"),
    list("MessageAttributeNames", "MessageAttributeName"),
    list("MessageSystemAttributeNames", "MessageSystemAttributeName"),
    list("Messages", "Message"),
    list("QueueUrls", "QueueUrl"),
    list("queueUrls", "QueueUrl"),
    list("Results", "ListMessageMoveTasksResultEntry"),
    list("StringListValues", "StringListValue"),
    list("TagKeys", "TagKey"),
    map("Attributes", "Attribute", "Name"),
    map("MessageAttributes", "MessageAttribute", "Name"),
    map("MessageSystemAttributes", "MessageSystemAttribute", "Name"),
    map("Tags", "Tag", "Key"),
    TAGS_OF_NEW_QUEUE,
];

/// The collection with this name in JSON.
pub(super) fn collection(name: &str) -> Option<&'static Collection> {
    COLLECTIONS.iter().find(|collection| collection.name == name)
}

/// The collection that a parameter of a form belongs to. Clients write an empty list under its name in JSON.
pub(super) fn collection_in_form(action: &str, parameter: &str) -> Option<&'static Collection> {
    match parameter {
        // Only results have a list of URLs.
        "QueueUrl" => None,
        "Tag" | "Tags" if action == "CreateQueue" => Some(&TAGS_OF_NEW_QUEUE),
        _ => COLLECTIONS.iter().find(|collection| [collection.element, collection.name].contains(&parameter)),
    }
}
