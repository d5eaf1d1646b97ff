//! Divides a list into pages. A cursor contains the place of the next page, so every broker can continue a list, and
//! jobs that arrive or finish meanwhile shift nothing.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;
use std::str::FromStr;

use async_trait::async_trait;
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use crate::error::QueueError;

/// The most jobs of one read from a partition.
const SPAN_MAX: usize = 8_192;

/// The order of a list.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Order {
    /// By partition and offset.
    #[default]
    Id,
    /// The jobs that are due or have failed, oldest first, and then the delayed jobs by their due times.
    Due,
    /// Each partition from its last job to its first. The timestamps decide between partitions.
    Newest,
}

impl FromStr for Order {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        match text {
            "id" => Ok(Self::Id),
            "due" => Ok(Self::Due),
            "newest" => Ok(Self::Newest),
            _ => Err("use id, due or newest"),
        }
    }
}

/// Selects a page of a list.
#[derive(Clone, Copy, Debug)]
pub struct Paging<'a> {
    /// The order of the whole list.
    pub order: Order,
    /// The `next_cursor` of the previous page.
    pub cursor: Option<&'a str>,
    /// The most jobs on the page.
    pub most: usize,
    /// When to end a search. The page can then be short or empty although the list continues.
    pub deadline: Option<Instant>,
}

/// Where a list continues.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Cursor {
    /// The delayed jobs follow the due jobs, and the dead letters follow the held jobs.
    pub(crate) is_in_second_part: bool,
    /// By partition, the offset at which the listed jobs end. -1 is a short form of `i64::MAX`. [`Order::Id`] needs
    /// only the current partition.
    pub(crate) offsets: BTreeMap<i32, i64>,
    /// The due time, the partition and the offset of the next delayed job.
    pub(crate) delayed: (i64, i32, i64),
}

impl Paging<'_> {
    /// The first jobs in the default order.
    pub fn first(most: usize) -> Self {
        Self { order: Order::Id, cursor: None, most, deadline: None }
    }

    pub(crate) fn is_late(&self) -> bool {
        self.deadline.is_some_and(|deadline| Instant::now() >= deadline)
    }

    /// Where the page begins. `list` identifies the list and its filters.
    pub(crate) fn start(&self, list: &str) -> Result<Cursor, QueueError> {
        let Some(text) = self.cursor else { return Ok(Cursor::default()) };
        let bytes = URL_SAFE_NO_PAD.decode(text).unwrap_or_default();

        let checked = bytes.split_last_chunk::<4>().filter(|(body, sum)| **sum == self.checksum(list, body));
        checked.and_then(|(body, _)| postcard::from_bytes(body).ok()).ok_or_else(|| {
            let why = "invalid cursor: pass the cursor of the previous page, with the same queue, filters and order";
            QueueError::Invalid(why.to_owned())
        })
    }

    /// The text from which [`Paging::start`] gets this cursor.
    pub(crate) fn encode(&self, list: &str, cursor: &Cursor) -> String {
        let mut bytes = postcard::to_allocvec(cursor).unwrap_or_default();
        bytes.extend(self.checksum(list, &bytes));
        URL_SAFE_NO_PAD.encode(bytes)
    }

    fn checksum(&self, list: &str, body: &[u8]) -> [u8; 4] {
        crc32c::crc32c(&[list.as_bytes(), &[self.order as u8], body].concat()).to_be_bytes()
    }
}

/// Partitions that can only be read forwards.
#[async_trait]
pub(crate) trait Source<T, E>: Sync {
    /// The offset and the timestamp of a job.
    fn place(&self, job: &T) -> (i64, i64);

    /// Up to `most` of the first jobs among these offsets, and the offset before which there are no others.
    async fn read(&self, partition: i32, offsets: Range<i64>, most: usize) -> Result<(Vec<T>, i64), E>;

    /// The last offsets before `end` that may have jobs: at most `most`, and the gaps between them.
    async fn last(&self, partition: i32, end: i64, most: usize) -> Result<Range<i64>, E>;
}

/// The part of sorted ranges that contains their last `most` offsets. `None` if there are no ranges.
pub(crate) fn last_of(ranges: &[Range<i64>], most: usize) -> Option<Range<i64>> {
    let start = ranges.iter().cloned().flatten().rev().take(most).last()?;
    Some(start..ranges.last()?.end)
}

/// The jobs of one partition that the page does not have yet.
struct Lane<T> {
    partition: i32,
    /// In the order of the list.
    jobs: VecDeque<T>,
    unread: Range<i64>,
    /// How many jobs to read next.
    span: usize,
}

impl<T> Lane<T> {
    async fn refill<E>(&mut self, source: &dyn Source<T, E>, paging: &Paging<'_>) -> Result<(), E> {
        let most = self.span.clamp(1, SPAN_MAX);

        if paging.order == Order::Newest {
            let mut last = source.last(self.partition, self.unread.end, most).await?;
            self.unread.end = last.start;
            while !last.is_empty() {
                let (jobs, next) = source.read(self.partition, last.clone(), most).await?;
                jobs.into_iter().for_each(|job| self.jobs.push_front(job));
                last.start = next;
            }
        } else {
            let (jobs, next) = source.read(self.partition, self.unread.clone(), most).await?;
            self.jobs.extend(jobs);
            self.unread.start = next;
        }

        self.span = if self.jobs.is_empty() { 2 * most } else { (2 * most).min(paging.most.max(1)) };
        Ok(())
    }

    /// The partition's entry in [`Cursor::offsets`].
    fn position<E>(&self, source: &dyn Source<T, E>, order: Order) -> (i32, i64) {
        let next = self.jobs.front().map(|job| source.place(job).0);
        let offset = match order {
            Order::Newest => next.map_or(self.unread.end, |next| next + 1),
            Order::Id | Order::Due => next.unwrap_or(self.unread.start),
        };
        (self.partition, if offset == i64::MAX { -1 } else { offset })
    }
}

/// Merges sorted partitions into a page. Also returns where the list continues, unless it has ended.
pub(crate) async fn merge<T, E>(
    source: &dyn Source<T, E>,
    partitions: Vec<i32>,
    from: &Cursor,
    paging: &Paging<'_>,
) -> Result<(Vec<T>, Option<Cursor>), E> {
    let order = paging.order;
    let share = if order == Order::Id { paging.most } else { paging.most / partitions.len().max(1) };
    let first = from.offsets.keys().next().copied().unwrap_or(0);

    let mut lanes = Vec::new();
    for partition in partitions.into_iter().filter(|partition| *partition >= first) {
        let offset = from.offsets.get(&partition).map(|&offset| if offset < 0 { i64::MAX } else { offset });
        let unread = if order == Order::Newest {
            0..offset.unwrap_or(i64::MAX)
        } else {
            offset.unwrap_or(0)..i64::MAX
        };
        lanes.push(Lane { partition, jobs: VecDeque::new(), unread, span: share.saturating_add(1) });
    }

    let mut page = Vec::new();
    // A page that ends late must still advance the cursor.
    let mut has_advanced = false;
    'page: loop {
        for lane in &mut lanes {
            while lane.jobs.is_empty() && !lane.unread.is_empty() {
                if has_advanced && paging.is_late() {
                    break 'page;
                }
                lane.refill(source, paging).await?;
                has_advanced |= lane.jobs.is_empty();
            }
            if order == Order::Id && !lane.jobs.is_empty() {
                break;
            }
        }

        let ranks = lanes.iter().enumerate().filter_map(|(nth, lane)| {
            let (_, timestamp_ms) = source.place(lane.jobs.front()?);
            Some((if order == Order::Newest { timestamp_ms.saturating_neg() } else { timestamp_ms }, nth))
        });
        let Some((_, next)) = ranks.min() else { return Ok((page, None)) };
        if page.len() >= paging.most {
            break;
        }
        page.extend(lanes[next].jobs.pop_front());
        has_advanced = true;
    }

    if order == Order::Id {
        lanes.retain(|lane| !lane.jobs.is_empty() || !lane.unread.is_empty());
        lanes.truncate(1);
    }
    let offsets = lanes.iter().map(|lane| lane.position(source, order)).collect();
    Ok((page, Some(Cursor { offsets, ..*from })))
}
