//! What has become of each acknowledgement of a request. No I/O.
//!
//! A leader takes the acknowledgements of one holder together or not at all. So they are sent as one batch, and singly only if
//! one of their locks is lost.

use std::collections::BTreeMap;

use axum::http::StatusCode;
use broker_core::service::share::{POSTPONE_TYPE, RETURN_TYPE};
use serde::Serialize;

use super::receipt::{Holder, Receipt};
use crate::error::HttpError;
use crate::failed::{Failed, unavailable};

/// What a worker says about a message, with Kafka's numbers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(i8)]
pub enum AcknowledgeType {
    /// The job is finished.
    Accept = 1,
    /// The attempt has failed, and another may follow.
    Release = 2,
    /// The job has failed for good.
    Reject = 3,
    /// The lock's timer restarts.
    Renew = 4,
    /// The broker says this itself, of a message that it has locked and not handed out.
    Return = RETURN_TYPE,
    /// The job waits, and this attempt does not count.
    Postpone = POSTPONE_TYPE,
}

/// What has become of an acknowledgement.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Outcome {
    /// It is committed.
    Done,
    /// The lock has expired, or was not stored before an election. Nothing has changed.
    Lost,
    /// Nothing has changed, for another reason.
    Refused,
    /// It may have taken effect.
    Unknown,
}

/// The outcome of each acknowledgement of a request.
pub type Outcomes = BTreeMap<Receipt, Outcome>;

/// Acknowledgements that go to a leader together.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct AckBatch {
    pub(super) holder: Holder,
    /// In the order of their offsets.
    pub(super) acks: Vec<(Receipt, AcknowledgeType)>,
    /// Whether an earlier attempt may have taken effect.
    is_in_doubt: bool,
}

/// A leader's answer to a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Answer {
    Taken,
    LockLost,
}

/// The acknowledgements of a request.
#[derive(Debug, Default)]
pub(super) struct Acknowledgements {
    unsent: Vec<AckBatch>,
    outcomes: Vec<(Receipt, Outcome)>,
    /// The last reason why a batch was neither taken nor lost.
    trouble: Option<HttpError>,
}

impl Acknowledgements {
    /// `acks` are sorted by their receipts, which all differ.
    pub(super) fn new(acks: Vec<(Receipt, AcknowledgeType)>) -> Self {
        let batches = acks.chunk_by(|(one, _), (next, _)| one.holder == next.holder);
        let batch = |it: &[(Receipt, AcknowledgeType)]| AckBatch {
            holder: it[0].0.holder,
            acks: it.to_vec(),
            is_in_doubt: false,
        };
        Self { unsent: batches.map(batch).collect(), ..Self::default() }
    }

    /// The batches to send now. Each must come back through [`Acknowledgements::answered`].
    pub(super) fn take_unsent(&mut self) -> Vec<AckBatch> {
        std::mem::take(&mut self.unsent)
    }

    /// The same if there is exactly one batch.
    pub(super) fn take_only(&mut self) -> Option<AckBatch> {
        if self.unsent.len() == 1 { self.unsent.pop() } else { None }
    }

    /// Notes the result of one attempt.
    pub(super) fn answered(&mut self, mut batch: AckBatch, answer: Result<Answer, Failed>) {
        match answer {
            Ok(Answer::Taken) => self.decide(&batch, |_| Outcome::Done),
            Ok(Answer::LockLost) if batch.acks.len() > 1 => {
                let AckBatch { holder, acks, is_in_doubt } = batch;
                self.unsent.extend(acks.into_iter().map(|it| AckBatch {
                    holder,
                    acks: vec![it],
                    is_in_doubt,
                }));
            }
            // The earlier attempt may itself have ended the lock. But an accept that took effect succeeds again.
            Ok(Answer::LockLost) => self.decide(&batch, |ack_type| match ack_type {
                AcknowledgeType::Release | AcknowledgeType::Reject | AcknowledgeType::Postpone
                    if batch.is_in_doubt =>
                {
                    Outcome::Unknown
                }
                _ => Outcome::Lost,
            }),
            Err(Failed::Refused(error)) => {
                self.trouble = Some(error);
                self.give_up(&batch);
            }
            Err(Failed::Again(why)) => {
                self.trouble = Some(unavailable(&why));
                self.unsent.push(batch);
            }
            Err(Failed::Unknown(why)) => {
                self.trouble = Some(unavailable(&why));
                batch.is_in_doubt = true;
                self.unsent.push(batch);
            }
        }
    }

    /// Ends all attempts.
    pub(super) fn finish(mut self) -> (BTreeMap<Receipt, Outcome>, Option<HttpError>) {
        self.take_unsent().iter().for_each(|batch| self.give_up(batch));
        (self.outcomes.into_iter().collect(), self.trouble)
    }

    fn give_up(&mut self, batch: &AckBatch) {
        self.decide(batch, |_| if batch.is_in_doubt { Outcome::Unknown } else { Outcome::Refused });
    }

    fn decide(&mut self, batch: &AckBatch, outcome: impl Fn(AcknowledgeType) -> Outcome) {
        self.outcomes.extend(batch.acks.iter().map(|(receipt, ack_type)| (*receipt, outcome(*ack_type))));
    }
}

/// The error of a request with these outcomes, unless all are done. Status 503 promises that nothing has changed.
pub(super) fn error_of(outcomes: &[Outcome], trouble: Option<HttpError>) -> Option<HttpError> {
    let has = |outcome| outcomes.contains(&outcome);
    let trouble = || trouble.unwrap_or_else(|| unavailable("the leaders did not respond in time"));
    if has(Outcome::Unknown) || has(Outcome::Refused) && has(Outcome::Done) {
        let why = format!(
            "some acknowledgements may not have been applied, so check each result: {}",
            trouble().message
        );
        Some(HttpError::new(StatusCode::GATEWAY_TIMEOUT, why))
    } else if has(Outcome::Refused) {
        Some(trouble())
    } else {
        let why = "a lock is lost, because it expired or ended, or the partition's leader changed: the message will be \
                   delivered again unless it is already settled";
        has(Outcome::Lost).then(|| HttpError::new(StatusCode::CONFLICT, why))
    }
}

#[cfg(test)]
mod tests {
    use manager_metadata::TopicId;
    use uuid::Uuid;

    use super::Outcome::{Done, Lost, Refused, Unknown};
    use super::*;

    /// Sends these acks, for offsets from 0 on, in at most three rounds. Returns their outcomes and the status.
    fn settle(
        acks: &[AcknowledgeType],
        leader: impl Fn(usize, &AckBatch) -> Result<Answer, Failed>,
    ) -> (Vec<Outcome>, u16) {
        let (topic, holder) = (TopicId::random(), Holder { partition: 0, term: 1, owner: Uuid::nil() });
        let receipts = (0..).map(|offset| Receipt::new(topic, holder, offset));
        let mut acks = Acknowledgements::new(receipts.zip(acks.iter().copied()).collect());
        for round in 0..3 {
            for batch in acks.take_unsent() {
                let answer = leader(round, &batch);
                acks.answered(batch, answer);
            }
        }
        let (outcomes, trouble) = acks.finish();
        let outcomes: Vec<_> = outcomes.into_values().collect();
        let status = error_of(&outcomes, trouble).map_or(200, |error| error.status.as_u16());
        (outcomes, status)
    }

    #[test]
    fn one_lost_lock_does_not_spoil_the_others() {
        let leader = |_, batch: &AckBatch| match batch.acks.iter().any(|(it, _)| it.offset == 1) {
            true => Ok(Answer::LockLost),
            false => Ok(Answer::Taken),
        };
        assert_eq!(settle(&[AcknowledgeType::Accept; 3], leader), (vec![Done, Lost, Done], 409));
        assert_eq!(settle(&[AcknowledgeType::Accept], leader), (vec![Done], 200));
    }

    #[test]
    fn a_lock_that_an_unanswered_attempt_may_have_ended_is_not_called_lost() {
        let leader = |round, _: &AckBatch| match round {
            0 => Err(Failed::Unknown("timed out".to_owned())),
            _ => Ok(Answer::LockLost),
        };
        let all = [
            AcknowledgeType::Accept,
            AcknowledgeType::Release,
            AcknowledgeType::Reject,
            AcknowledgeType::Renew,
        ];
        assert_eq!(settle(&all, leader), (vec![Lost, Unknown, Unknown, Lost], 504));
    }

    #[test]
    fn status_503_comes_only_if_nothing_has_changed() {
        let no_leader = || Err(Failed::Again("no leader".to_owned()));
        assert_eq!(settle(&[AcknowledgeType::Accept], |_, _| no_leader()), (vec![Refused], 503));
        let times_out = |round, _: &AckBatch| match round {
            0 => Err(Failed::Unknown("timed out".to_owned())),
            _ => no_leader(),
        };
        assert_eq!(settle(&[AcknowledgeType::Accept], times_out), (vec![Unknown], 504));
        assert_eq!(error_of(&[Done, Refused], None).map(|it| it.status), Some(StatusCode::GATEWAY_TIMEOUT));
    }
}
