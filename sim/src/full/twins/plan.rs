//! What a seed draws for both twins: the partitions, their clients, and the times at which disks are slow.

use std::ops::Range;

use crate::full::mutant::Mutant;
use crate::full::plan::Micros;
use crate::full::workload::Feature;
use crate::rng::{Rng, Stream, mix};

pub(super) const MS: Micros = 1_000;
pub(super) const SECOND: Micros = 1_000_000;

/// By this time, all partitions have leaders and all workers have jobs.
const TROUBLE_BEGINS: Micros = 4 * SECOND;
const USUAL_SYNC: Micros = 2 * MS;
/// The times of a slow sync lie on both sides of the limits for a notice, for a demotion and for a stalled disk.
const SLOW_SYNCS: [Micros; 6] = [100 * MS, 400 * MS, 600 * MS, 800 * MS, 900 * MS, 1_500 * MS];
/// Slow enough for a demotion, and fast enough that leaders outlast it on all disks at once.
const HARMFUL_SYNC: Micros = 800 * MS;
// The times from one spell to the next. Partitions return after 70 to 80 s, and no spell begins then: the managers need
// 3 s to mark a slow disk, so a handover could still go to that disk.
const BEFORE_RETURN: Range<Micros> = 62 * SECOND..64 * SECOND;
const AFTER_RETURN: Range<Micros> = 85 * SECOND..95 * SECOND;
/// Enough for the end of a first demotion, and for the return of the leaders.
const RECOVERY: Micros = 90 * SECOND;
/// Enough for the first reports of the traffic, and for the swaps of leaders.
const BALANCING: Micros = 130 * SECOND;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Trouble {
    OneSlowDisk,
    AllSlowAtOnce,
    /// As on shared storage, where each broker uses up its burst credits at its own time.
    AllSlowInTurn,
    /// One disk becomes slow again, shortly before or after its broker leads again.
    Recurring,
    /// One disk is slow. All disks become slow after its demotion, but before its broker leads again.
    SlowBeforeReturn,
    Hanging,
    /// No disk is slow, but one broker leads both busy partitions.
    SkewedTraffic,
}

/// A time in which a host's syncs are slow.
#[derive(Clone, Debug)]
pub(super) struct Spell {
    pub(super) host: usize,
    pub(super) during: Range<Micros>,
    /// `None` if no sync ends before the spell does.
    pub(super) sync: Option<Micros>,
}

/// A topic with one partition.
#[derive(Clone, Debug)]
pub(super) struct Topic {
    /// The preferred leader comes first.
    pub(super) hosts: Vec<usize>,
    /// The traffic that its leader counts. The simulated records stay small.
    pub(super) bytes_per_second: u64,
    /// The longest job, if a share group reads the topic.
    pub(super) longest_job: Option<Micros>,
}

#[derive(Clone, Debug)]
pub(super) struct Plan {
    pub(super) seed: u64,
    pub(super) brokers: usize,
    pub(super) trouble: Trouble,
    pub(super) spells: Vec<Spell>,
    pub(super) topics: Vec<Topic>,
    pub(super) end: Micros,
}

impl Plan {
    pub(super) fn draw(seed: u64, brokers: usize, mutant: Option<Mutant>) -> Self {
        let rng = &mut Rng::new(mix(seed), Stream::Plan);
        let trouble = Trouble::draw(rng, mutant);
        let victim = rng.below(brokers as u64) as usize;
        let drawn = rng.pick(&SLOW_SYNCS).copied();
        let is_fixed = mutant.is_some() || trouble == Trouble::SlowBeforeReturn;
        let sync = if is_fixed { Some(HARMFUL_SYNC) } else { drawn };
        let spells = trouble.spells(victim, brokers, sync, rng);

        // The managers swap a queue only if they have no other choice.
        let has_many_queues = trouble == Trouble::SkewedTraffic && (rng.chance(700) || mutant.is_some());
        let topic = |number: usize| {
            let is_busy = trouble == Trouble::SkewedTraffic && number % brokers == victim;
            let is_queue = !is_busy && (number < brokers || has_many_queues);
            Topic {
                hosts: (0..3).map(|at| (number + at) % brokers).collect(),
                bytes_per_second: if is_busy { rng.between(700_000, 1_000_000) } else { 1_000 },
                longest_job: is_queue.then(|| rng.between(2, 8) * SECOND),
            }
        };
        let topics = (0..2 * brokers).map(topic).collect();

        let end = spells.iter().map(|spell| spell.during.end + RECOVERY).max().unwrap_or(BALANCING);
        Self { seed, brokers, trouble, spells, topics, end }
    }

    /// The spell that a host is in.
    pub(super) fn spell(&self, host: usize, now: Micros) -> Option<&Spell> {
        self.spells.iter().find(|spell| spell.host == host && spell.during.contains(&now))
    }

    pub(super) fn end_of_sync(&self, host: usize, began: Micros) -> Micros {
        match self.spell(host, began) {
            Some(Spell { sync: Some(sync), .. }) => began + sync,
            Some(Spell { during, .. }) => during.end,
            None => began + USUAL_SYNC,
        }
    }
}

impl Trouble {
    fn draw(rng: &mut Rng, mutant: Option<Mutant>) -> Self {
        let all = [
            Self::OneSlowDisk,
            Self::AllSlowAtOnce,
            Self::AllSlowInTurn,
            Self::Recurring,
            Self::SlowBeforeReturn,
            Self::Hanging,
            Self::SkewedTraffic,
        ];
        let drawn = all[rng.below(all.len() as u64) as usize];

        match mutant {
            Some(mutant) if mutant.needs(Feature::SlowStorage) => Self::AllSlowInTurn,
            Some(mutant) if mutant.needs(Feature::HarmfulDisk) => Self::OneSlowDisk,
            Some(mutant) if mutant.needs(Feature::SlowReturn) => Self::SlowBeforeReturn,
            Some(mutant) if mutant.needs(Feature::HangingDisk) => Self::Hanging,
            Some(mutant) if mutant.needs(Feature::SkewedTraffic) => Self::SkewedTraffic,
            _ => drawn,
        }
    }

    fn spells(self, victim: usize, brokers: usize, sync: Option<Micros>, rng: &mut Rng) -> Vec<Spell> {
        let begin = TROUBLE_BEGINS + rng.below(SECOND);
        let lasts = rng.between(25 * SECOND, 45 * SECOND);
        let spell = |nth: usize, begin: Micros| Spell {
            host: (victim + nth) % brokers,
            during: begin..begin + lasts,
            sync,
        };

        match self {
            Self::OneSlowDisk => vec![spell(0, begin)],
            Self::AllSlowAtOnce => (0..brokers).map(|nth| spell(nth, begin)).collect(),
            Self::AllSlowInTurn => {
                let gap = rng.between(SECOND, 4 * SECOND);
                (0..brokers).map(|nth| spell(nth, begin + nth as u64 * gap)).collect()
            }
            Self::Recurring => {
                let rest = if rng.chance(500) { BEFORE_RETURN } else { AFTER_RETURN };
                vec![spell(0, begin), spell(0, begin + lasts + rng.between(rest.start, rest.end))]
            }
            Self::SlowBeforeReturn => {
                let again = begin + lasts + rng.between(BEFORE_RETURN.start, BEFORE_RETURN.end);
                [spell(0, begin)].into_iter().chain((0..brokers).map(|nth| spell(nth, again))).collect()
            }
            Self::Hanging => vec![Spell { sync: None, ..spell(0, begin) }],
            Self::SkewedTraffic => Vec::new(),
        }
    }
}
