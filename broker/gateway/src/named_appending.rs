//! Lets single messages with deduplication ids share a named batch, as `appending` does for other messages.

use std::collections::HashSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use broker_core::record::builder::NewRecord;
use broker_core::record::named::{self, DeduplicationId, NAMED_RECORDS_MAX, Repeat, Repeats};
use broker_core::service::TopicInfo;
use futures_util::future::BoxFuture;

use crate::appending::{SHARED_BYTES, Target};
use crate::coalescing::Part;
use crate::error::HttpError;
use crate::failed::{Failed, retry_idempotent};
use crate::gateway::{Gateway, SMALL_BYTES};
use crate::naming::{Answer, Naming, Stored};

/// A message with an id that waits for a batch.
pub(crate) struct NamedAppend {
    id: DeduplicationId,
    record: NewRecord,
}

/// What a leader has done with one message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fate {
    Appended(i64),
    Repeated(Repeat),
}

/// `None` if the message must go alone: its batch was refused, or had the same id already.
type Outcome = Option<Result<Fate, Failed>>;

impl Part for NamedAppend {
    type Key = Target;
    type Outcome = Outcome;
    const IN_FLIGHT: usize = 2;
    const GATHERS: bool = true;

    /// A small record counts for more, so that a batch never has too many.
    fn size(&self) -> usize {
        self.record.size().max(SHARED_BYTES.div_ceil(NAMED_RECORDS_MAX))
    }

    fn room(gateway: &Gateway, target: &Target) -> usize {
        gateway.batch_room(&target.topic)
    }

    fn call<'a>(
        gateway: &'a Arc<Gateway>,
        target: &'a Target,
        parts: Vec<Self>,
    ) -> BoxFuture<'a, Vec<Outcome>> {
        Box::pin(append_new(parts, |records| {
            gateway.append_named_once(&target.topic, target.partition, named::encode(records))
        }))
    }
}

/// Sends the messages as one batch. A leader refuses a batch with a known id, so the others are then sent again.
async fn append_new<F: Future<Output = Result<Answer, Failed>>>(
    parts: Vec<NamedAppend>,
    send: impl Fn(&[NewRecord]) -> F,
) -> Vec<Outcome> {
    let mut outcomes = vec![None; parts.len()];
    let mut ids = HashSet::new();
    let distinct = parts
        .into_iter()
        .enumerate()
        .filter_map(|(index, NamedAppend { id, record })| ids.insert(id).then_some((index, record)));
    let (mut indexes, mut records): (Vec<_>, Vec<_>) = distinct.unzip();

    while !records.is_empty() {
        let repeats = match send(&records).await {
            Ok(Answer::Repeated(Repeats(repeats))) => repeats,
            Ok(Answer::Appended(first, _)) => {
                (first..)
                    .zip(indexes)
                    .for_each(|(offset, index)| outcomes[index] = Some(Ok(Fate::Appended(offset))));
                break;
            }
            Err(Failed::Refused(_)) if records.len() > 1 => break,
            Err(failed) => {
                indexes.into_iter().for_each(|index| outcomes[index] = Some(Err(failed.clone())));
                break;
            }
        };

        for first in repeats {
            // A message that goes alone reports an invalid response.
            let Some(index) = indexes.get(first.position) else { return outcomes };
            outcomes[*index] = Some(Ok(Fate::Repeated(first)));
        }
        (indexes, records) =
            indexes.into_iter().zip(records).filter(|(index, _)| outcomes[*index].is_none()).unzip();
    }
    outcomes
}

impl Gateway {
    /// Appends a message without a sequence, unless the partition knows its id. Retries while that is safe.
    pub(crate) async fn append_one(
        self: &Arc<Self>,
        topic: &TopicInfo,
        partition: i32,
        record: NewRecord,
        naming: Option<Naming>,
    ) -> Result<Stored, HttpError> {
        let Some(naming) = naming else {
            return self.append_message(topic, partition, &record).await.map(Stored::at);
        };

        // A large message stays with its request, which holds the permit for its memory.
        let may_share = !naming.replaces && record.size() <= SMALL_BYTES;
        let is_in_doubt = AtomicBool::new(false);
        if may_share {
            let is_first = AtomicBool::new(true);
            let fate = retry_idempotent(|| async {
                let known = Target::of(topic, partition).filter(|_| is_first.swap(false, Ordering::Relaxed));
                let target = known.map_or_else(|| self.target(&topic.name, partition), Ok)?;
                let part = NamedAppend { id: naming.id.clone(), record: record.clone() };

                let lost =
                    || Some(Err(Failed::Unknown("the batch that contained the message failed".to_owned())));
                let outcome = self.named_appends.run(self, target, part).await.unwrap_or_else(lost);
                is_in_doubt.fetch_or(matches!(outcome, Some(Err(Failed::Unknown(_)))), Ordering::Relaxed);
                outcome.transpose()
            });
            match fate.await? {
                Some(Fate::Appended(offset)) => return Ok(Stored::new(offset, None, partition)),
                Some(Fate::Repeated(first)) => return naming.repeated(first, partition),
                None => {}
            }
        }

        match self.append_named(&topic.name, partition, &[naming], &[record]).await {
            Ok(mut results) => results.swap_remove(0),
            Err(error) if is_in_doubt.into_inner() => Err(Failed::Unknown(error.message).into()),
            Err(error) => Err(error),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::future::ready;

    use super::*;

    /// The outcomes of one message for each letter, at a leader that knows the id `k` and refuses the message `x`.
    async fn outcomes(letters: &str) -> Vec<Outcome> {
        let part = |letter: char| NamedAppend {
            id: letter.to_string().parse().expect("an id"),
            record: NewRecord::of(letter.to_string()),
        };
        let leader = |records: &[NewRecord]| {
            let position = |letter: &'static str| records.iter().position(|it| *it == NewRecord::of(letter));
            ready(match (position("x"), position("k")) {
                (Some(_), _) => Err(Failed::Refused(HttpError::invalid("x"))),
                (_, Some(position)) => {
                    Ok(Answer::Repeated(Repeats([Repeat { position, ..Repeat::default() }].into())))
                }
                _ => Ok(Answer::Appended(10, None)),
            })
        };
        append_new(letters.chars().map(part).collect(), leader).await
    }

    #[tokio::test]
    async fn a_repeated_or_refused_message_does_not_fail_its_neighbours() {
        let appended = |offset| Some(Ok(Fate::Appended(offset)));
        let repeated = Some(Ok(Fate::Repeated(Repeat { position: 1, ..Repeat::default() })));

        assert_eq!(outcomes("aakb").await, [appended(10), None, repeated, appended(11)]);
        assert_eq!(outcomes("ax").await, [None, None]);
        assert_eq!(outcomes("x").await, [Some(Err(Failed::Refused(HttpError::invalid("x"))))]);
    }
}
