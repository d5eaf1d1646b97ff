//! Sends the copies of jobs with deduplication ids. A copy takes the id over, unless a later job has the id.

use broker_client::producer::Outcome;
use broker_core::record::Isolation;
use broker_core::record::builder::NewRecord;
use broker_core::record::named::{DeduplicationId, Repeat, original_offset};
use broker_core::service::share::JobState;
use kafka_protocol::ResponseError;

use super::RedriveError;
use super::outbox::Outbox;
use super::read::read;

/// The copy of a job with a deduplication id.
pub(super) struct NamedCopy {
    pub(super) id: DeduplicationId,
    /// The offset of the failed job, or -1 if that job is in another partition.
    pub(super) original: i64,
    pub(super) job: NewRecord,
}

/// The errors for jobs that can return only without their ids: a Kafka producer has set
/// the header in a compressed batch.
const NO_NAMED: [ResponseError; 2] = [ResponseError::InvalidRequest, ResponseError::MessageTooLarge];

impl Outbox {
    /// Sends copies with different ids to one partition, in their order.
    pub(super) async fn send_named(
        &mut self,
        partition: i32,
        mut copies: Vec<NamedCopy>,
    ) -> Result<(), RedriveError> {
        // A refusal lists the repeated ids, so each round has fewer copies.
        while !copies.is_empty() {
            let jobs = copies.iter().map(|copy| copy.job.clone()).collect();
            let deliveries = self.producer.send_named([(partition, jobs)].into()).await;
            if deliveries
                .iter()
                .all(|it| matches!(it.outcome, Outcome::Refused(why) if NO_NAMED.contains(&why)))
            {
                return self.send_unnamed(partition, copies).await;
            }

            let is_repeat =
                deliveries.iter().all(|it| it.outcome == Outcome::Refused(ResponseError::DuplicateResource));
            let repeats = self.producer.repeats().filter(|_| is_repeat).map_or(&[][..], |it| &it.0).to_vec();
            if repeats.is_empty() || repeats.iter().any(|repeat| repeat.position >= copies.len()) {
                return self.check(deliveries);
            }

            let mut rest: Vec<_> = copies.into_iter().map(Some).collect();
            for holder in repeats {
                if let Some(copy) = rest[holder.position].take() {
                    self.resolve(partition, copy, holder).await?;
                }
            }
            copies = rest.into_iter().flatten().collect();
        }
        Ok(())
    }

    /// Deals with a copy that was refused, because `holder` has its id.
    async fn resolve(&mut self, partition: i32, copy: NamedCopy, holder: Repeat) -> Result<(), RedriveError> {
        let has_ended = holder.state.is_none_or(JobState::has_ended);

        if holder.offset <= copy.original && has_ended {
            // A leader of an earlier release lets no copy take an id over.
            return self.send_unnamed(partition, vec![copy]).await;
        }
        if !holder.is_same && self.is_copy_of_earlier_job(partition, holder.offset, copy.original).await? {
            // The queue had forgotten the id, so an outdated version of the job was redriven first.
            let deliveries = self.producer.send_replacement([(partition, copy.job)].into()).await;
            return self.check(deliveries);
        }

        self.superseded += 1;
        Ok(())
    }

    async fn send_unnamed(&mut self, partition: i32, copies: Vec<NamedCopy>) -> Result<(), RedriveError> {
        self.send([(partition, copies.into_iter().map(|copy| copy.job).collect())].into()).await
    }

    /// Whether the job at `offset` is the copy of a job that was sent before the job at `original`.
    async fn is_copy_of_earlier_job(
        &self,
        partition: i32,
        offset: i64,
        original: i64,
    ) -> Result<bool, RedriveError> {
        let (records, _) =
            read(self.producer.topic(), partition, Isolation::ReadUncommitted, vec![offset]).await?;
        Ok(records.first().and_then(original_offset).is_some_and(|earlier| (0..original).contains(&earlier)))
    }
}
