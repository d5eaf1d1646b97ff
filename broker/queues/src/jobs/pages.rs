//! Lists the unfinished or the failed jobs of a share group, in pages and in each [`Order`].

use std::collections::BTreeMap;
use std::ops::{ControlFlow, Range};

use async_trait::async_trait;
use broker_client::offsets::partitions;
use broker_core::record::Isolation;
use broker_core::service::share::{Earliest, JobQuery, JobRange, JobState, UnfinishedJobs};
use serde::Serialize;

use super::Jobs;
use super::keys::Backlog;
use super::list::{Job, JobSearch, Scan, continuation};
use crate::error::QueueError;
use crate::id::JobId;
use crate::paging::{Cursor, Order, Paging, Source, last_of, merge};
use crate::redrive::{FailedJob, RedriveError};

/// How many of the first waiting jobs [`Jobs::is_waiting`] examines.
const FIRST_WAITING: usize = 1_000;

/// A page of unfinished jobs. The field names are those in JSON.
#[derive(Debug, Serialize)]
pub struct JobList {
    /// The jobs.
    pub jobs: Vec<Job>,
    /// Whether the list continues.
    pub more: bool,
    /// Selects the next page, if the list continues.
    pub next_cursor: Option<String>,
    /// On the first page of an ordered group, the held keys and the keys with the most blocked jobs.
    pub keys: Vec<Backlog>,
}

/// A page of failed jobs. The held jobs come first in every order, because they stop other jobs.
#[derive(Debug, Default)]
pub struct FailedList {
    /// The jobs that hold their keys.
    pub held: Vec<Job>,
    /// The jobs whose dead letters await a redrive.
    pub letters: Vec<FailedJob>,
    /// Selects the next page, if the list continues.
    pub next_cursor: Option<String>,
}

type Page = (Vec<Job>, Option<Cursor>);
/// The due time, the partition and the offset of a delayed job.
type DuePlace = (i64, i32, i64);

impl Jobs {
    /// Lists unfinished jobs. It locks nothing.
    ///
    /// # Errors
    /// If the cursor is invalid, the group does not read the topic, or a partition has no leader.
    pub async fn list(&self, wanted: &JobSearch<'_>, paging: &Paging<'_>) -> Result<JobList, QueueError> {
        let list = self.list_name(wanted);
        let from = paging.start(&list)?;
        self.check_group().await?;

        let (jobs, next) = match paging.order {
            Order::Due => self.by_due_time(wanted, from, paging).await?,
            Order::Id | Order::Newest => self.by_offset(wanted, &from, paging).await?,
        };
        let keys = if paging.cursor.is_none() { self.backlogs().await? } else { Vec::new() };

        let next_cursor = next.map(|next| paging.encode(&list, &next));
        Ok(JobList { jobs, more: next_cursor.is_some(), next_cursor, keys })
    }

    /// Lists the failed jobs, or only those with a key. Without `with_held`, it asks no leader of the topic for jobs.
    ///
    /// # Errors
    /// If the cursor is invalid, a partition has no leader, or the group drops its failed jobs.
    pub async fn list_failed(
        &self,
        key: Option<&[u8]>,
        with_held: bool,
        paging: &Paging<'_>,
    ) -> Result<FailedList, QueueError> {
        let list = self.list_name(&JobSearch { key, ..JobSearch::in_state(JobState::Failed) });
        let mut from = paging.start(&list)?;
        let mut page = FailedList::default();

        if with_held && !from.is_in_second_part {
            let wanted = JobSearch { key, ..JobSearch::in_state(JobState::Held) };
            let (held, next) = self.by_offset(&wanted, &from, paging).await?;
            page.held = held;
            if let Some(next) = next {
                return Ok(FailedList { next_cursor: Some(paging.encode(&list, &next)), ..page });
            }
        }
        if !from.is_in_second_part {
            from = Cursor { is_in_second_part: true, ..Cursor::default() };
        }

        let has_listed = !page.held.is_empty() || paging.cursor.is_some();
        let mailbox = match self.queues.mailbox(&self.group, self.topic.name()).await {
            Err(RedriveError::NoDeadLetters { .. }) if has_listed || self.never_fail().await => {
                return Ok(page);
            }
            Err(RedriveError::DeadLettersDeleted { .. }) if has_listed => return Ok(page),
            mailbox => mailbox?,
        };
        let rest = Paging { most: paging.most - page.held.len(), ..*paging };
        let (letters, next) = mailbox.merged(key, &from, &rest).await?;
        Ok(FailedList { letters, next_cursor: next.map(|next| paging.encode(&list, &next)), ..page })
    }

    /// Whether the leader lists a job among the first that wait for a worker.
    pub async fn is_waiting(&self, id: JobId) -> bool {
        let wanted = JobSearch { offsets: 0..id.offset + 1, ..JobSearch::in_state(JobState::Waiting) };
        let listed = self.only(id.partition).list(&wanted, &Paging::first(FIRST_WAITING)).await;
        listed.is_ok_and(|list| list.jobs.iter().any(|job| job.id == id))
    }

    fn list_name(&self, wanted: &JobSearch<'_>) -> String {
        format!("{} {} {:?}", self.topic.id(), self.group, (wanted.state, wanted.is_delayed, wanted.key))
    }

    async fn by_offset(
        &self,
        wanted: &JobSearch<'_>,
        from: &Cursor,
        paging: &Paging<'_>,
    ) -> Result<Page, QueueError> {
        let source = Matching { jobs: self, wanted, paging };
        let partitions = self.topic.partitions().collect();
        merge(&source, partitions, from, paging).await
    }

    async fn by_due_time(
        &self,
        wanted: &JobSearch<'_>,
        from: Cursor,
        paging: &Paging<'_>,
    ) -> Result<Page, QueueError> {
        let mut jobs = Vec::new();
        if !from.is_in_second_part && wanted.query().admits_due() {
            let due = JobSearch { is_delayed: Some(false), ..wanted.clone() };
            match self.by_offset(&due, &from, paging).await? {
                (due, None) => jobs = due,
                page => return Ok(page),
            }
        }

        let mut next = wanted.query().admits_delayed().then_some(from.delayed);
        while let Some(from) = next {
            // The job after the last one tells where the list continues.
            let most = (paging.most - jobs.len()).min(Earliest::RECORDS_MAX - 1);
            let Some(mut earliest) = self.earliest(wanted, from, most + 1, paging).await? else {
                if jobs.is_empty() {
                    let why =
                        "there are too many jobs to sort in time: use another order, or the command line";
                    return Err(QueueError::Conflict(why.to_owned()));
                }
                break;
            };

            next = if earliest.len() > most { earliest.pop_last().map(|(place, _)| place) } else { None };
            jobs.extend(earliest.into_values().flatten());
            if jobs.len() >= paging.most || paging.is_late() {
                break;
            }
        }
        Ok((jobs, next.map(|delayed| Cursor { is_in_second_part: true, delayed, ..Cursor::default() })))
    }

    /// The first `most` delayed jobs from a place on. A place has no job if its record is deleted. `None` if the
    /// deadline has ended the search.
    async fn earliest(
        &self,
        wanted: &JobSearch<'_>,
        from: DuePlace,
        most: usize,
        paging: &Paging<'_>,
    ) -> Result<Option<BTreeMap<DuePlace, Option<Job>>>, QueueError> {
        let wanted = &JobSearch { is_delayed: Some(true), ..wanted.clone() };
        let place = |job: &Job| (job.due_ms.unwrap_or(0), job.partition, job.offset);
        let mut earliest = BTreeMap::new();
        let mut keep = |place: DuePlace, job: Option<Job>| {
            if place >= from {
                earliest.insert(place, job);
            }
            if earliest.len() > most {
                earliest.pop_last();
            }
            ControlFlow::Continue(())
        };

        // A leader knows the times of the jobs that its group has read. The times of the others are in their records,
        // as are the keys.
        let mut dated = Vec::new();
        for partition in self.topic.partitions() {
            let (due_ms, offset) = match from {
                (due_ms, first, _) if partition < first => (due_ms.saturating_add(1), 0),
                (due_ms, first, offset) => (due_ms, if partition == first { offset } else { 0 }),
            };
            let first = wanted.key.is_none().then_some(Earliest { due_ms, offset, records: most });
            let query = JobQuery { earliest: first, ..wanted.query() };

            let mut next = Some(wanted.offsets.start);
            while let Some(start) = next {
                let mut known = self.unfinished(JobId { partition, offset: start }, &query).await?;
                next = continuation(&known);
                wanted.narrow(&mut known.ranges);

                let ranges: Vec<_> =
                    known.ranges.extract_if(.., |range| first.is_some() && range.due_ms.is_some()).collect();
                for range in &ranges {
                    let skipped = if range.due_ms == Some(due_ms) { offset } else { 0 };
                    for offset in (range.offsets.start.max(skipped)..range.offsets.end).take(most) {
                        let _ = keep((range.due_ms.unwrap_or(0), partition, offset), None);
                    }
                }

                let visit = |job: Job| keep(place(&job), Some(job));
                let mut scan = Scan { wanted, deadline: paging.deadline, visit };
                if self.read_jobs(partition, &known, &mut scan).await?.is_break()
                    || next.is_some() && paging.is_late()
                {
                    return Ok(None);
                }
                dated.push((partition, UnfinishedJobs { ranges, ..known }));
            }
        }

        // Of the dated jobs, only the earliest of all partitions are read.
        for (partition, mut known) in dated {
            for range in std::mem::take(&mut known.ranges) {
                let at = |offset| (range.due_ms.unwrap_or(0), partition, offset);
                for (&(_, _, offset), _) in earliest.range(at(range.offsets.start)..at(range.offsets.end)) {
                    known.ranges.push(JobRange { offsets: offset..offset + 1, ..range.clone() });
                }
            }

            let visit = |job: Job| {
                earliest.insert(place(&job), Some(job));
                ControlFlow::Continue(())
            };
            let _ = self.read_jobs(partition, &known, &mut Scan { wanted, deadline: None, visit }).await?;
        }
        Ok(Some(earliest))
    }
}

/// The unfinished jobs that match a search.
struct Matching<'a> {
    jobs: &'a Jobs,
    wanted: &'a JobSearch<'a>,
    paging: &'a Paging<'a>,
}

impl Matching<'_> {
    /// The first `most` ranges among these offsets that may match, and the offset at which further ranges may follow.
    async fn ranges(
        &self,
        partition: i32,
        offsets: Range<i64>,
        most: usize,
    ) -> Result<(UnfinishedJobs, Option<i64>), QueueError> {
        let limits = &self.wanted.offsets;
        let offsets = offsets.start.max(limits.start)..offsets.end.min(limits.end);
        let start = JobId { partition, offset: offsets.start };
        let wanted = JobSearch { offsets, ..self.wanted.clone() };

        let query = JobQuery { most_ranges: Some(most), ..wanted.query() };
        let mut known = self.jobs.unfinished(start, &query).await?;
        let next = continuation(&known).filter(|next| *next < wanted.offsets.end);
        wanted.narrow(&mut known.ranges);
        Ok((known, next))
    }
}

#[async_trait]
impl Source<Job, QueueError> for Matching<'_> {
    fn place(&self, job: &Job) -> (i64, i64) {
        (job.offset, job.timestamp_ms)
    }

    async fn read(
        &self,
        partition: i32,
        offsets: Range<i64>,
        most: usize,
    ) -> Result<(Vec<Job>, i64), QueueError> {
        let (known, next) = self.ranges(partition, offsets.clone(), most).await?;

        let mut jobs = Vec::new();
        let visit = |job: Job| {
            jobs.push(job);
            if jobs.len() < most { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
        };
        let mut scan = Scan { wanted: self.wanted, deadline: self.paging.deadline, visit };
        let stopped = self.jobs.read_jobs(partition, &known, &mut scan).await?;
        Ok((jobs, stopped.break_value().or(next).unwrap_or(offsets.end)))
    }

    /// A leader lists only forwards, so this bisects until a list reaches the end.
    async fn last(&self, partition: i32, end: i64, most: usize) -> Result<Range<i64>, QueueError> {
        let mut searched = 0..end;
        if end == i64::MAX {
            let own = partitions(self.jobs.topic.name(), [partition]);
            let bounds =
                self.jobs.topic.client().bounds(&own, Isolation::ReadUncommitted).await.complete()?;
            searched.end = bounds.into_values().next().map_or(0, |bounds| bounds.end);
        }

        // Most lists have few ranges, or no gaps at their ends.
        let mut guesses = [0, searched.end - most as i64].into_iter();
        loop {
            let from = guesses.next().unwrap_or(searched.start.midpoint(searched.end)).max(searched.start);
            let (known, next) = self.ranges(partition, from..searched.end, most).await?;
            let ranges: Vec<_> = known.ranges.into_iter().map(|range| range.offsets).collect();

            match (next, last_of(&ranges, most)) {
                (Some(next), _) => searched.start = next,
                (None, Some(last)) => return Ok(last),
                (None, None) if from == searched.start => return Ok(from..from),
                (None, None) => searched.end = from,
            }
        }
    }
}
