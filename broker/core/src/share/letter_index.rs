//! Which dead letters are at which offsets, so that no client must read a dead-letter topic to count a queue's letters
//! or to find the letter of a job. A broker reads each letter once, when a client first asks about its offset.
//!
//! The indexes are only a cache. An answer may cover just the first offsets of a query, and a client reads the letters
//! itself if an answer covers none.

use std::collections::{BTreeMap, HashMap};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use manager_metadata::TopicId;
use parking_lot::Mutex;
use rangemap::RangeSet;
use serde::{Deserialize, Serialize};
use tokio::sync::{Mutex as AsyncMutex, Semaphore};
use tokio::time::Instant;

use super::letter::{Envelope, PLAIN_BYTES_MAX};
use crate::record::{Batch, Batches, Compression, Offset, Visibility, contents};
use crate::search::{examine, is_quick};
use crate::service::{PartitionRead, ReadLimit};

/// The most ranges in a query or an answer.
pub const LETTER_RANGES_MAX: usize = 10_000;

/// Once all indexes take this much memory, only small ones grow. It suffices for about 7 million letters.
const ALL_BYTES_MAX: usize = 32 << 20;
const SMALL_BYTES: usize = 4 << 10;
/// While the memory is full, an index is dropped after this time without a query.
const IDLE: Duration = Duration::from_secs(5 * 60);
/// How long one query reads letters, and how many bytes at once.
const READ_WITHIN: Duration = Duration::from_millis(200);
const READ_BYTES: usize = 1 << 20;
/// The offsets of a page of job hashes.
const PAGE: usize = 64;
/// The memory of an entry in a tree, and of an owner without its ranges, about.
const ENTRY_BYTES: usize = 32;
const OWNER_BYTES: usize = 256;

/// Asks about the dead letters of one share group and one of its topics. Clients send it as JSON.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LetterQuery {
    /// The share group.
    pub group: String,
    /// The topic of the jobs.
    pub topic: String,
    /// Where to look in the partition of the dead-letter topic.
    pub offsets: Vec<Range<i64>>,
    /// What to answer.
    pub wanted: WantedLetters,
}

/// What a [`LetterQuery`] asks for.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum WantedLetters {
    /// Only the number of letters.
    Count,
    /// Their offsets too.
    Offsets,
    /// The letters of the jobs with these partitions and offsets. A few letters of other jobs may be among them.
    Jobs(Vec<(i32, i64)>),
}

/// The answer to a [`LetterQuery`]. Brokers send it as JSON.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FoundLetters {
    /// The number of letters.
    pub count: u64,
    /// Their ascending offsets, unless only the number was wanted.
    pub offsets: Vec<Range<i64>>,
    /// The answer covers only the offsets before this one.
    pub end: i64,
}

/// The indexes of all partitions of a broker, within one limit on their memory.
#[derive(Default)]
pub struct LetterIndexes {
    /// Each with the time of its last query.
    indexes: Mutex<HashMap<Place, (SharedIndex, Instant)>>,
    all_bytes: Arc<AtomicUsize>,
}

type Place = (TopicId, i32);
/// Locked while a query reads letters, so that the queries of other queues do not read them too.
type SharedIndex = Arc<AsyncMutex<Index>>;

impl LetterIndexes {
    /// Answers a query about a partition. `turns` limits the number of threads that decompress batches.
    pub async fn find(
        &self,
        place: Place,
        partition: &dyn PartitionRead,
        turns: &Arc<Semaphore>,
        query: &LetterQuery,
    ) -> FoundLetters {
        let deadline = Instant::now() + READ_WITHIN;
        let shared = self.index_of(place);
        let mut index = shared.lock().await;

        let view = *partition.watch().borrow();
        index.forget_before(view.log_start.as_i64());
        let asked = query.offsets.iter().take(LETTER_RANGES_MAX);
        let asked: RangeSet<i64> =
            asked.map(|it| it.start.max(0)..it.end).filter(|it| !it.is_empty()).collect();

        while let Some(from) = index.first_unknown(&asked).filter(|_| index.may_grow()) {
            // The client's own read reports a failure.
            let Some((end, letters)) = read_letters(partition, from, turns).await else { break };
            index.add(from..end, letters);
            if Instant::now() >= deadline {
                break;
            }
        }
        index.answer(query, &asked)
    }

    fn index_of(&self, place: Place) -> SharedIndex {
        let mut indexes = self.indexes.lock();
        if self.all_bytes.load(Ordering::Relaxed) >= ALL_BYTES_MAX {
            indexes.retain(|_, (_, used_at)| used_at.elapsed() < IDLE);
        }

        let new = || (Arc::new(AsyncMutex::new(Index::new(self.all_bytes.clone()))), Instant::now());
        let (index, used_at) = indexes.entry(place).or_insert_with(new);
        *used_at = Instant::now();
        index.clone()
    }
}

/// A dead letter. Hashes stand for the names, so that long names take no memory.
struct Letter {
    offset: i64,
    owner: u64,
    job: u32,
}

fn hash(value: impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}

/// Reads the next committed batches. Also returns the offset after them.
async fn read_letters(
    partition: &dyn PartitionRead,
    from: i64,
    turns: &Arc<Semaphore>,
) -> Option<(i64, Vec<Letter>)> {
    let read =
        partition.read_committed(Offset::new(from), ReadLimit::AtLeastOneBatch(READ_BYTES)).await.ok()?;
    let mut visibility = Visibility::new(read.aborted.iter().map(|it| (it.first_offset, it.producer)));
    let mut batches: Vec<Batch> =
        read.batches.into_iter().flat_map(Batches::new).collect::<Result<_, _>>().ok()?;

    // A small batch may decompress to many megabytes, so a compressed batch ends the read.
    let plain = batches.iter().take_while(|it| it.header().compression() == Ok(Compression::None)).count();
    batches.truncate(plain + 1);
    let end = batches.last()?.end_offset().as_i64();
    batches.retain(|batch| visibility.shows(batch));

    let letters = examine(turns, batches.iter().all(is_quick), move || {
        let mut letters = Vec::new();
        for batch in &batches {
            for record in contents(batch, PLAIN_BYTES_MAX).ok()? {
                let record = record.ok()?;
                letters.extend(Envelope::of(&record).map(|it| Letter {
                    offset: record.offset.as_i64(),
                    owner: hash((it.group, it.topic)),
                    job: hash((it.partition, it.offset)) as u32,
                }));
            }
        }
        Some(letters)
    });
    Some((end, letters.await.ok()??)).filter(|_| end > from)
}

/// The letters of one partition.
struct Index {
    /// The offsets that were read, or are deleted.
    known: RangeSet<i64>,
    start: i64,
    /// The offsets of each owner's letters.
    owners: HashMap<u64, RangeSet<i64>>,
    /// The job of each letter, by the first offset of its page.
    jobs: BTreeMap<i64, Box<[u32; PAGE]>>,
    bytes: usize,
    all_bytes: Arc<AtomicUsize>,
}

impl Index {
    fn new(all_bytes: Arc<AtomicUsize>) -> Self {
        Self {
            known: RangeSet::new(),
            start: 0,
            owners: HashMap::new(),
            jobs: BTreeMap::new(),
            bytes: 0,
            all_bytes,
        }
    }

    /// Records that `offsets` were read, and that these are their letters.
    fn add(&mut self, offsets: Range<i64>, letters: Vec<Letter>) {
        self.known.insert(offsets);

        for run in letters.chunk_by(|one, next| one.owner == next.owner && one.offset + 1 == next.offset) {
            let offsets = run[0].offset..run[0].offset + run.len() as i64;
            self.owners.entry(run[0].owner).or_default().insert(offsets);
        }
        for Letter { offset, job, .. } in letters {
            let slot = offset.rem_euclid(PAGE as i64);
            self.jobs.entry(offset - slot).or_insert_with(|| Box::new([0; PAGE]))[slot as usize] = job;
        }
        self.measure();
    }

    /// Frees the memory of letters that retention has deleted.
    fn forget_before(&mut self, start: i64) {
        if start <= self.start {
            return;
        }

        self.start = start;
        self.known.insert(0..start);
        self.jobs = self.jobs.split_off(&(start - PAGE as i64 + 1));
        self.owners.retain(|_, offsets| {
            offsets.remove(0..start);
            !offsets.is_empty()
        });
        self.measure();
    }

    fn first_unknown(&self, asked: &RangeSet<i64>) -> Option<i64> {
        asked.iter().find_map(|offsets| self.known.gaps(offsets).next()).map(|gap| gap.start)
    }

    fn answer(&self, query: &LetterQuery, asked: &RangeSet<i64>) -> FoundLetters {
        let end = self.first_unknown(asked).or(asked.last().map(|last| last.end)).unwrap_or(0);
        let mut found = FoundLetters { end, ..FoundLetters::default() };
        let Some(owned) = self.owners.get(&hash((&query.group, &query.topic))) else { return found };

        let letters: Box<dyn Iterator<Item = Range<i64>>> = match &query.wanted {
            WantedLetters::Jobs(jobs) => {
                let offsets =
                    self.offsets_of(jobs).into_iter().filter(|it| owned.contains(it) && asked.contains(it));
                Box::new(offsets.map(|offset| offset..offset + 1))
            }
            _ => Box::new(asked.iter().flat_map(|asked| {
                owned.overlapping(asked).map(move |it| it.start.max(asked.start)..it.end.min(asked.end))
            })),
        };
        for offsets in letters.map(|it| it.start..it.end.min(end)).take_while(|it| !it.is_empty()) {
            if found.offsets.len() == LETTER_RANGES_MAX {
                found.end = offsets.start;
                break;
            }
            found.count += offsets.end.abs_diff(offsets.start);
            found.offsets.extend((query.wanted != WantedLetters::Count).then_some(offsets));
        }
        found
    }

    /// The ascending offsets that have the hash of one of these jobs.
    fn offsets_of(&self, jobs: &[(i32, i64)]) -> Vec<i64> {
        let mut wanted: Vec<_> = jobs.iter().map(|job| hash(job) as u32).collect();
        wanted.sort_unstable();

        let mut offsets = Vec::new();
        for (first, page) in &self.jobs {
            let slots = (*first..).zip(page.iter()).filter(|(_, job)| wanted.binary_search(job).is_ok());
            offsets.extend(slots.map(|(offset, _)| offset));
        }
        offsets
    }

    fn may_grow(&self) -> bool {
        self.bytes < SMALL_BYTES || self.all_bytes.load(Ordering::Relaxed) < ALL_BYTES_MAX
    }

    fn measure(&mut self) {
        let owners: usize =
            self.owners.values().map(|offsets| OWNER_BYTES + offsets.len() * ENTRY_BYTES).sum();
        let pages = self.jobs.len() * (size_of::<[u32; PAGE]>() + ENTRY_BYTES);
        let bytes = OWNER_BYTES + owners + pages + self.known.len() * ENTRY_BYTES;

        self.all_bytes.fetch_add(bytes, Ordering::Relaxed);
        self.all_bytes.fetch_sub(std::mem::replace(&mut self.bytes, bytes), Ordering::Relaxed);
    }
}

impl Drop for Index {
    fn drop(&mut self) {
        self.all_bytes.fetch_sub(self.bytes, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The letter at each offset stands for the job 1,000 offsets later.
    fn index(offsets: Range<i64>, group_of: impl Fn(i64) -> String, all_bytes: &Arc<AtomicUsize>) -> Index {
        let letter = |offset: i64| Letter {
            offset,
            owner: hash((group_of(offset), "jobs")),
            job: hash((0i32, offset + 1_000)) as u32,
        };
        let mut index = Index::new(all_bytes.clone());
        index.add(offsets.clone(), offsets.map(letter).collect());
        index
    }

    /// The count, the first offset of each range, and the end.
    fn ask(index: &Index, group: &str, wanted: WantedLetters) -> (u64, Vec<i64>, i64) {
        let offsets = vec![0..4, 90..110];
        let asked = offsets.iter().cloned().collect();
        let query = LetterQuery { group: group.to_owned(), topic: "jobs".to_owned(), offsets, wanted };

        let found = index.answer(&query, &asked);
        (found.count, found.offsets.iter().map(|it| it.start).collect(), found.end)
    }

    #[test]
    fn each_queue_finds_only_its_own_letters_among_the_known_offsets() {
        let group_of = |offset: i64| if offset % 3 == 0 { "mail" } else { "images" }.to_owned();
        let mut index = index(0..100, group_of, &Arc::default());

        assert_eq!(ask(&index, "images", WantedLetters::Count), (8, vec![], 100));
        assert_eq!(ask(&index, "other", WantedLetters::Count), (0, vec![], 100));
        assert_eq!(ask(&index, "mail", WantedLetters::Offsets), (6, vec![0, 3, 90, 93, 96, 99], 100));
        let jobs = vec![(0, 1_003), (0, 1_006), (0, 1_091), (0, 1_093), (1, 1_096)];
        assert_eq!(ask(&index, "mail", WantedLetters::Jobs(jobs)), (2, vec![3, 93], 100));

        index.forget_before(97);
        assert_eq!(ask(&index, "mail", WantedLetters::Offsets), (1, vec![99], 100));
        assert_eq!(index.jobs.len(), 1);
    }

    #[test]
    fn forged_letters_of_endless_groups_stop_only_large_indexes() {
        let all_bytes = Arc::default();
        let flooded = index(0..120_000, |offset| offset.to_string(), &all_bytes);
        assert!(!flooded.may_grow() && Index::new(all_bytes.clone()).may_grow());

        drop(flooded);
        assert_eq!(all_bytes.load(Ordering::Relaxed), 0);
    }
}
