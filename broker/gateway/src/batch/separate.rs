//! Writes the messages of a request in which an invalid message does not stop the others, as in SQS.

use std::collections::BTreeMap;
use std::sync::Arc;

use broker_core::record::Content;
use broker_core::service::TopicInfo;
use manager_metadata::access::{Operation, Resource};
use tokio::time::timeout;

use super::placing::{NewMessage, Placing};
use super::sending::{self, Placed};
use crate::auth::Principal;
use crate::error::HttpError;
use crate::gateway::{DISPLAY_TIMEOUT, Gateway};
use crate::naming::Stored;

/// A message that is committed.
#[derive(Clone, Copy, Debug)]
pub struct Sent {
    /// The number of its partition.
    pub partition: i32,
    /// Its offset, and whether it is a duplicate.
    pub stored: Stored,
}

impl Gateway {
    /// Appends the messages in their order within each partition, and returns each result. Never creates a topic.
    ///
    /// # Errors
    /// If the principal may not send these messages. Nothing has changed then.
    pub async fn send_each(
        self: &Arc<Self>,
        principal: &Principal,
        topic: &TopicInfo,
        messages: Vec<NewMessage>,
    ) -> Result<Vec<Result<Sent, HttpError>>, HttpError> {
        self.check(principal, Operation::Write, Resource::Topic(&topic.name))?;
        for naming in messages.iter().filter_map(|message| message.naming.as_ref()) {
            self.check_naming(principal, &topic.name, naming)?;
        }

        let mut placed: Vec<_> = {
            let placing = Placing::new(self, topic);
            messages.into_iter().enumerate().map(|(index, message)| placing.place(index, message)).collect()
        };

        // A single message shares a batch with those of other requests.
        if placed.len() == 1 {
            let sent = async {
                let (partition, Placed { record, naming, .. }) = placed.swap_remove(0)?;
                Ok(Sent { partition, stored: self.append_one(topic, partition, record, naming).await? })
            };
            return Ok(vec![sent.await]);
        }

        let mut by_partition = BTreeMap::<_, Vec<_>>::new();
        let mut refusals = Vec::new();
        for (index, message) in placed.into_iter().enumerate() {
            match message {
                Ok((partition, message)) => by_partition.entry(partition).or_default().push(message),
                Err(error) => refusals.push((index, error)),
            }
        }

        let outcomes = Box::pin(sending::send(self, &topic.name, by_partition)).await.into_iter();
        let mut results: Vec<_> =
            outcomes.map(|it| it.stored.map(|stored| Sent { partition: it.partition, stored })).collect();
        refusals.into_iter().for_each(|(index, error)| results.insert(index, Err(error)));
        Ok(results)
    }

    /// The record of which a message is a duplicate, if that can be read at once. The principal need not have the right
    /// to read, so show it nothing of the record's content.
    pub async fn original_of(&self, principal: &Principal, topic: &TopicInfo, sent: Sent) -> Option<Content> {
        let client = principal.client();
        let reading = self.read_one(&client, topic, sent.partition, sent.stored.offset);
        timeout(DISPLAY_TIMEOUT, Box::pin(reading)).await.ok()?
    }
}
