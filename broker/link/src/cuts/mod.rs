//! Keeps the transactions of a copy whole. [`CopyCuts`](broker_core::link::CopyCuts) explains the protocol.
//!
//! - `follow`: the loop of a running link, which stores each cut that all copies have reached.
//! - `end`: what a promotion does with the cuts.

mod end;
mod follow;

use std::sync::Arc;

use broker_client::retry::RetryPolicy;
use broker_client::{Client, Error, TopicPartition};
use broker_core::link::CutCommand;
pub(crate) use end::{Ending, end_at_cut, keep_all};
use uuid::Uuid;

use crate::requests::{self, LinkedTopic, Partition};

/// A partition of the destination, with the id of its topic.
pub(crate) type Copy = (TopicPartition, Uuid);

/// Sends a command to each copy, and waits until all are committed. Every command can be repeated.
async fn send(
    destination: &Client,
    retry: &RetryPolicy,
    commands: Vec<(Copy, CutCommand)>,
) -> Result<(), Error> {
    let encoded = commands.into_iter().map(|(((name, number), id), command)| {
        let topic = Arc::new(LinkedTopic::by_id(&name, id, number + 1));
        (Partition { topic, number, leader_epoch: -1 }, command.encode())
    });
    let mut unsent: Vec<_> = encoded.collect();
    let mut attempts = retry.begin();

    loop {
        let requests = unsent.iter().map(|(partition, command)| (partition, command.clone()));
        let answers = requests::produce(destination, requests.collect()).await;
        let Some(error) = answers.iter().find_map(|answer| answer.clone().err()) else { return Ok(()) };
        if requests::is_late(&error) || !attempts.again_after(None).await {
            return Err(error);
        }

        let failed = unsent.into_iter().zip(answers).filter(|(_, answer)| answer.is_err());
        unsent = failed.map(|(command, _)| command).collect();
        // If no broker answers, the next attempt says so.
        let _ = destination.metadata(None).await;
    }
}
