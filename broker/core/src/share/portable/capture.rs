//! Takes the state of a group from the ledger: a cheap copy under the partition's lock, and the encoding afterwards.
//!
//! Links and backups ask for a state again and again. So the last encoding of a large state is remembered, and the next
//! one reuses every page whose records have not changed.

use std::ops::Range;

use manager_metadata::groups::{ShareStart, StartAt};
use tokio::sync::Semaphore;
use tokio::task::{JoinError, spawn_blocking};

use super::pages::Builder;
use super::{Endings, QueueState, Stage};
use crate::record::Offset;
use crate::share::ledger::{GroupLedger, Ledger};
use crate::share::states::{RecordState, States};

/// A state with more delayed ranges takes about a millisecond to encode, and so needs another thread.
const INLINE_RANGES_MAX: u64 = 5_000;

/// A process encodes one large state at a time, so that requests for states can occupy only one core.
static ENCODING: Semaphore = Semaphore::const_new(1);

/// The state of a group at one moment, before it is encoded.
#[derive(Clone, Debug)]
pub struct CapturedQueue(GroupLedger, Endings);

/// A state with the records from which it was made.
#[derive(Debug)]
struct Encoding {
    state: QueueState,
    records: States,
    read_position: Offset,
}

impl Ledger {
    /// The state of a group whose start in the metadata is `chosen`. `None` if it has not begun, and was not reset.
    pub fn capture(&self, group: u64, chosen: ShareStart) -> Option<CapturedQueue> {
        if let Some(ledger) = self.group(group).filter(|ledger| ledger.reset() >= chosen.reset) {
            return Some(CapturedQueue(ledger.clone(), Endings::default()));
        }

        let start = match chosen.at {
            StartAt::Configured => return None,
            StartAt::Earliest => Offset::ZERO,
            StartAt::Offset(offset) => Offset::new(offset.max(0)),
        };
        Some(CapturedQueue(GroupLedger::new(chosen.reset, start), Endings::default()))
    }

    /// [Captures](Self::capture) a state, and encodes all of it on this thread.
    pub fn queue_state(&self, group: u64, chosen: ShareStart) -> Option<QueueState> {
        Some(self.capture(group, chosen)?.encode_after(None))
    }
}

impl CapturedQueue {
    /// The first offset that is not settled.
    pub fn start(&self) -> Offset {
        self.0.start()
    }

    pub(crate) fn ledger(&self) -> &GroupLedger {
        &self.0
    }

    pub(crate) fn with_endings(self, endings: Endings) -> Self {
        Self(self.0, endings)
    }

    /// Encodes the state without blocking this thread for long.
    ///
    /// # Errors
    /// If the process is stopping.
    pub async fn encode(self) -> Result<QueueState, JoinError> {
        if self.0.delay_ranges() <= INLINE_RANGES_MAX {
            return Ok(self.encode_after(None));
        }

        // The work continues if the caller gives up, and its next attempt finds the result.
        let permit = ENCODING.acquire().await;
        let encode = move || {
            let _permit = permit;
            let last = &self.0.last_encoding;
            let earlier = last.get::<Encoding>();

            let state = self.encode_after(earlier.as_deref());
            last.remember(Encoding {
                state: state.clone(),
                records: self.0.parts().clone(),
                read_position: self.0.end(),
            });
            state
        };
        spawn_blocking(encode).await
    }

    fn encode_after(&self, earlier: Option<&Encoding>) -> QueueState {
        let Self(ledger, endings) = self;
        let read_position = ledger.end();
        let mut state = Builder::new(ledger.reset(), ledger.start().as_i64());

        if let Some(earlier) = earlier {
            // The read position decides the stage of a cancelled record, and the last page may have grown.
            let end = earlier.read_position.min(read_position).as_i64();
            let inner = earlier
                .state
                .pages
                .iter()
                .filter(|page| ledger.start().as_i64() < page.offsets.start && page.offsets.end < end);

            for page in
                inner.filter(|page| ledger.parts().shares(&earlier.records, &with_neighbours(&page.offsets)))
            {
                self.encode_until(page.offsets.start, read_position, &mut state);
                state.push(page.offsets.start, Stage::UNTOUCHED);
                state.push_page(page.clone());
            }
        }

        self.encode_until(i64::MAX, read_position, &mut state);
        QueueState { endings: endings.clone(), ..state.finish() }
    }

    /// Adds the records from the end of `state` up to `end`.
    fn encode_until(&self, end: i64, read_position: Offset, state: &mut Builder) {
        let records = self.0.states_from(Offset::new(state.end()));

        for (offsets, known) in records.take_while(|(offsets, _)| offsets.start.as_i64() < end) {
            let stage = match known {
                RecordState::Available(failures) => Stage::Open(failures),
                // A standby cannot write the dead letter, so the job gets another delivery.
                RecordState::Archiving(cause) => Stage::Open(cause.deliveries()),
                RecordState::Delayed(delay) => Stage::Delayed(delay.failures, delay.due_ms),
                RecordState::Deferred(delay) => Stage::Deferred(delay.failures, delay.due_ms),
                RecordState::Held(cause) => Stage::Held(cause),
                RecordState::Cancelled if offsets.start >= read_position => Stage::Cancelled,
                RecordState::Settled | RecordState::Cancelled => Stage::Settled,
            };
            state.push_run((offsets.start.as_i64()..offsets.end.as_i64().min(end), stage));
        }
    }
}

/// The first or the last run of a page may have merged with a changed neighbour.
fn with_neighbours(offsets: &Range<i64>) -> Range<Offset> {
    Offset::new(offsets.start - 1)..Offset::new(offsets.end + 1)
}
