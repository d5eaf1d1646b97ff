//! The rules by which a copy stores its cuts, and by which a promotion chooses among them.

use super::*;
use crate::record::Batches;
use crate::testing::sample::{self, Sample};

const END: Offset = Offset::new(1_000);

fn id(commits: u64) -> CutId {
    CutId { epochs: 1, commits }
}

fn part(commits: u64, end: i64) -> CopyCut {
    let records = PartitionCut { end: Offset::new(end), ..PartitionCut::default() };
    CopyCut { id: id(commits), selection: "all".to_owned(), records, ..CopyCut::default() }
}

struct Copy(Option<CopyCuts>);

impl Copy {
    fn new() -> Self {
        let mut cuts = None;
        assert!(CopyCuts::apply(&mut cuts, CutCommand::Begin, Offset::ZERO));
        Self(cuts)
    }

    fn accepts(&mut self, command: CutCommand) -> bool {
        let command = CutCommand::decode(&command.encode()).unwrap();
        CopyCuts::apply(&mut self.0, command, END)
    }

    fn store(&mut self, cut: CopyCut) {
        let id = cut.id;
        assert!(self.accepts(CutCommand::Prepare(cut)) && self.accepts(CutCommand::Confirm(id)));
    }

    fn copy_transactions(&mut self, from: i64, to: i64) {
        self.cuts().note_span(Span {
            from: Offset::new(from),
            transactions_end: Offset::new(to),
            since_ms: 0,
        });
    }

    fn cuts(&mut self) -> &mut CopyCuts {
        self.0.as_mut().unwrap()
    }

    fn stable(&mut self) -> Option<i64> {
        self.cuts().first_unstable().map(Offset::as_i64)
    }
}

fn chosen(copies: &[Copy]) -> Vec<Option<u64>> {
    let all = copies.iter().filter_map(|copy| copy.0.as_ref());
    all.clone().map(|cuts| Some(cuts.choose(all.clone())?.id.commits)).collect()
}

#[test]
fn a_cut_excludes_later_and_open_transactions_and_no_other_batch() {
    let cut = PartitionCut { end: Offset::new(20), open: [(7, Offset::new(10))].into() };
    let is_excluded = |base_offset, producer, attributes| {
        let bytes = sample::batch(&Sample {
            base_offset,
            producer: (producer, 0, 0),
            attributes,
            ..Sample::default()
        });
        let batch = Batches::new(bytes).next().unwrap().unwrap();
        let shown = Batches::new(cut.filter(&batch)).next().unwrap().unwrap();

        assert_eq!(shown.end_offset(), batch.end_offset());
        shown.header().is_control()
    };
    let transactional = 1 << 4;

    assert_eq!([7, 10, 20].map(|offset| is_excluded(offset, 7, transactional)), [false, true, true]);
    assert_eq!([7, 10, 20].map(|offset| is_excluded(offset, 8, transactional)), [false, false, true]);
    assert!(is_excluded(20, -1, transactional), "the cleaner has rewritten this batch");
    assert!(!is_excluded(20, 7, 0));
}

#[test]
fn copied_transactions_become_stable_at_the_step_before_a_confirmed_cut() {
    let mut copy = Copy::new();
    copy.copy_transactions(5, 10);
    copy.copy_transactions(10, 20);
    assert!(copy.accepts(CutCommand::Prepare(part(1, 15))));
    assert_eq!(copy.stable(), Some(5));

    assert!(copy.accepts(CutCommand::Confirm(id(1))));
    assert_eq!(copy.stable(), Some(10));
    copy.store(part(2, 21));
    assert_eq!(copy.stable(), None);
}

#[test]
fn a_copy_that_lags_keeps_few_spans_and_all_its_transactions_unstable() {
    let mut copy = Copy::new();
    (0..999).for_each(|offset| copy.copy_transactions(offset, offset + 1));

    assert!(copy.cuts().unstable.len() <= SPANS_MAX);
    assert_eq!(copy.stable(), Some(0));
    copy.store(part(1, 998));
    assert_eq!(copy.stable(), Some(998));
}

#[test]
fn a_promotion_takes_a_prepared_cut_only_if_a_copy_of_the_same_link_has_confirmed_it() {
    let mut copies = [Copy::new(), Copy::new(), Copy::new()];
    copies.iter_mut().for_each(|copy| copy.store(part(1, 10)));
    assert!(copies[0].accepts(CutCommand::Prepare(part(2, 20))));
    copies[2].store(CopyCut { selection: "other".to_owned(), ..part(9, 90) });
    assert_eq!(chosen(&copies), [Some(1), Some(1), Some(9)]);

    copies[1].store(part(2, 30));
    assert_eq!(chosen(&copies), [Some(2), Some(2), Some(9)]);
}

#[test]
fn a_frozen_copy_takes_no_further_cut_and_a_repeated_promotion_chooses_the_same() {
    let mut copies = [Copy::new(), Copy::new()];
    for copy in &mut copies {
        copy.store(part(1, 10));
        assert!(copy.accepts(CutCommand::Prepare(part(2, 20))));
        assert!(!copy.accepts(CutCommand::EndAt(id(1))), "the copy is not frozen");
        assert!(copy.accepts(CutCommand::Freeze));
    }
    assert!(!copies[0].accepts(CutCommand::Confirm(id(2))));
    assert!(!copies[0].accepts(CutCommand::Prepare(part(3, 30))));

    assert!(copies[0].accepts(CutCommand::EndAt(id(1))));
    assert!(copies[0].accepts(CutCommand::Freeze) && copies[0].accepts(CutCommand::KeepAll));
    assert_eq!(chosen(&copies), [Some(1), Some(1)]);
    assert_eq!(copies[0].cuts().ended_at().map(|cut| cut.end.as_i64()), Some(10));
}

#[test]
fn a_late_cut_of_a_second_link_changes_nothing() {
    let mut copy = Copy::new();
    copy.store(part(5, 50));
    copy.store(part(4, 40));

    assert_eq!(copy.cuts().current(), Some(&part(5, 50)));
}

#[test]
fn a_copy_from_before_cuts_has_none_until_one_is_confirmed() {
    let mut copies = [Copy(None)];
    assert!(copies[0].accepts(CutCommand::Begin));
    assert!(copies[0].accepts(CutCommand::Prepare(part(1, 900))));
    assert_eq!(chosen(&copies), [None]);

    copies[0].store(part(1, 900));
    assert!(copies[0].cuts().current().is_none(), "the records after 900 may be transactional");
    copies[0].store(part(2, 1_000));
    assert!(copies[0].cuts().current().is_some());
}
