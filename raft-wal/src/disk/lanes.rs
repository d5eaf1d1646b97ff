//! Which requests of a flush may run at the same time.

use std::collections::{BTreeMap, VecDeque};
use std::path::PathBuf;

use crate::disk::fs::DiskRequest;
use crate::disk::layout;

/// The requests of a [`Flush`](crate::Flush), for a host with several threads. A network volume takes milliseconds for each
/// request, and reaches its rate only with many in flight.
///
/// Execute `before`, then all `lanes` at the same time, and `after` once all of them have succeeded. Each list keeps its order.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Lanes {
    /// Creates files. It has all requests if there are no lanes.
    pub before: Vec<DiskRequest>,
    /// Each writes and syncs the segments of one group, or a round of the journal that does not count on them. There are none,
    /// or at least two.
    pub lanes: Vec<Vec<DiskRequest>>,
    /// Syncs directories, in any order or at once, and then writes a round of the journal that counts on all lanes.
    pub after: Vec<DiskRequest>,
}

impl Lanes {
    /// Splits the requests of one flush.
    pub fn of(mut requests: Vec<DiskRequest>) -> Self {
        let first = requests.iter().position(is_for_segment).unwrap_or(requests.len());
        let count = requests[first..].iter().take_while(|request| is_for_segment(request)).count();
        let segments = &requests[first..first + count];
        let has_round = first > 0 && count > 0 && layout::is_overwritten(requests[0].path());
        if !has_round && segments.iter().all(|request| request.path().parent() == segments[0].path().parent())
        {
            return Self { before: requests, ..Self::default() };
        }
        let after = requests.split_off(first + count);
        let mut by_group = BTreeMap::<Option<PathBuf>, Vec<_>>::new();
        for request in requests.drain(first..) {
            by_group.entry(request.path().parent().map(PathBuf::from)).or_default().push(request);
        }
        let round = has_round.then(|| std::mem::take(&mut requests));
        Self { before: requests, lanes: round.into_iter().chain(by_group.into_values()).collect(), after }
    }

    /// One of the orders in which a disk can finish the requests, for simulators. `below(n)` draws a number below `n`.
    pub fn interleave(self, mut below: impl FnMut(u64) -> u64) -> Vec<DiskRequest> {
        let mut order = self.before;
        let mut lanes: Vec<VecDeque<_>> = self.lanes.into_iter().map(VecDeque::from).collect();
        while !lanes.is_empty() {
            let next = below(lanes.len() as u64) as usize % lanes.len();
            order.extend(lanes[next].pop_front());
            lanes.retain(|lane| !lane.is_empty());
        }
        order.extend(self.after);
        order
    }
}

fn is_for_segment(request: &DiskRequest) -> bool {
    matches!(request, DiskRequest::Write { path, .. } | DiskRequest::SyncData { path } if layout::is_segment(path))
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;

    fn requests(words: &str) -> Vec<DiskRequest> {
        let request = |word: &str| {
            let path = Path::new(&word[1..]).into();
            match &word[..1] {
                "+" => DiskRequest::Create { path },
                ">" => DiskRequest::Write { path, offset: 0, data: Vec::new() },
                _ => DiskRequest::SyncData { path },
            }
        };
        words.split_whitespace().map(request).collect()
    }

    #[test]
    fn each_group_has_a_lane_and_the_journal_follows_all() {
        let flush = "+a/2.seg >a/1.seg >a/2.seg >b/1.seg !a/1.seg !a/2.seg !b/1.seg >journal/0 !journal/0";
        let Lanes { before, lanes, after } = Lanes::of(requests(flush));
        assert_eq!((before, after), (requests("+a/2.seg"), requests(">journal/0 !journal/0")));
        assert_eq!(lanes, [">a/1.seg >a/2.seg !a/1.seg !a/2.seg", ">b/1.seg !b/1.seg"].map(requests));
    }

    #[test]
    fn a_round_that_comes_first_is_a_lane() {
        let [round, group] = [">journal/0 !journal/0 >last-round", ">a/1.seg !a/1.seg"];
        let lanes = Lanes::of(requests(&format!("{round} {group}")));
        assert_eq!(lanes, Lanes { lanes: vec![requests(round), requests(group)], ..Lanes::default() });
    }

    #[test]
    fn a_flush_of_one_group_or_of_the_journal_alone_has_no_lanes() {
        for flush in ["", ">journal/0 !journal/0", ">a/1.seg >a/2.seg !a/1.seg !a/2.seg >journal/0"] {
            assert_eq!(Lanes::of(requests(flush)), Lanes { before: requests(flush), ..Lanes::default() });
        }
    }
}
