//! The pages of a state, their comparison, and their download.

use manager_metadata::groups::{ShareStart, StartAt};
use proptest::prelude::*;

use super::*;
use crate::record::Offset;
use crate::share::{Change, Delay, Ledger, Outcome, Subscription, Transition};

/// Scheduled jobs at the even offsets, with a settled job after each.
fn scheduled(jobs: i64, due_ms: impl Fn(i64) -> i64) -> QueueState {
    let mut state = Builder::new(1, 0);
    for job in 0..jobs {
        state.push(2 * job + 1, Stage::Delayed(0, 1_800_000_000_000 + due_ms(job)));
        state.push(2 * job + 2, Stage::Settled);
    }
    state.finish()
}

/// Returns the state, and the size of each answer.
fn download(mut download: QueueDownload, mut source: impl FnMut() -> QueueState) -> (QueueState, Vec<usize>) {
    let mut sizes = Vec::new();
    loop {
        let answer = source().answer(&download.request()).expect("a valid request");
        sizes.push(answer.len());
        if let Some(state) = download.take(&answer).expect("a valid answer") {
            return (state, sizes);
        }
    }
}

#[test]
fn a_download_takes_several_answers_at_first_and_then_only_the_changed_pages() {
    let first = scheduled(120_000, |job| job);
    assert!(first.bytes() < 12 * 120_000, "{} bytes", first.bytes());

    let (copy, sizes) = download(QueueDownload::default(), || first.clone());
    assert_eq!((copy.to_bytes(), sizes.len()), (first.to_bytes(), 2));

    let later = scheduled(120_001, |job| if job == 60_000 { 0 } else { job }).within(2..i64::MAX);
    let (copy, sizes) = download(QueueDownload::after(&copy), || later.clone());
    assert_eq!(copy.to_bytes(), later.to_bytes());
    assert!(matches!(sizes[..], [bytes] if bytes < 50_000), "{sizes:?}");
    assert_eq!(later.parts_beyond(&first).count(), 1);
}

#[test]
fn a_download_catches_up_with_a_state_whose_pages_all_change() {
    let versions = [0, 1].map(|version| scheduled(120_000, |_| version));
    let mut answers = versions.iter().cycle().cloned();

    let (copy, sizes) = download(QueueDownload::default(), || answers.next().expect("an endless cycle"));

    assert_eq!((copy.to_bytes(), sizes.len()), (versions[0].to_bytes(), 3));
}

#[test]
fn an_installation_has_small_parts_that_ascend() {
    let state = scheduled(10_000, |job| job);
    let parts: Vec<_> = state.parts_beyond(&QueueState::at(0)).collect();

    assert_eq!(parts.iter().map(QueueState::end).collect::<Vec<_>>(), [8_192, 16_384, 20_000]);
    assert_eq!(parts[1].runs().next(), Some((0..8_192, Stage::UNTOUCHED)));
    assert_eq!(state.parts_beyond(&state).count(), 0);
}

#[test]
fn the_encodings_keep_their_bytes() {
    let json = concat!(
        r#"{"reset":1,"start":7,"runs":[[1,{"open":2}],[1,{"delayed":[0,5]}],[3,"settled"],"#,
        r#"[1,{"deferred":[1,6]}],[1,{"held":{"Explained":[3,"no"]}}],[1,"cancelled"]]}"#
    );
    let state: QueueState = serde_json::from_str(json).expect("a state");
    assert_eq!(serde_json::to_string(&state).expect("JSON"), json);

    let page = [14, 1, 0, 2, 1, 1, 0, 10, 3, 2, 1, 4, 1, 12, 1, 5, 2, 3, 2, b'n', b'o', 1, 3];
    let bytes = [&[1, 14, 1, 23], &page[..]].concat();
    assert_eq!(state.to_bytes(), bytes);
    assert_eq!(QueueState::from_bytes(&bytes).as_ref(), Some(&state));
}

#[test]
fn invalid_pages_are_refused() {
    let with_page = |page: &[u8]| QueueState::from_bytes(&[&[1, 14, 1, page.len() as u8], page].concat());
    let endless = [&[14][..], &[0xff; 9], &[1, 2]].concat();

    assert!(with_page(&[14, 1, 0, 2]).is_some());
    for page in [&[14][..], &[16, 1, 0, 2], &[14, 0, 0, 2], &[14, 1, 9], &[14, 1, 0, 2, 1], &endless] {
        assert_eq!(with_page(page), None, "{page:?}");
    }
}

#[tokio::test]
async fn an_encoding_reuses_the_pages_of_the_last_one_and_has_the_same_bytes_as_a_new_one() {
    let change = |transition| Change { of: Subscription { group: 7, reset: 1 }, transition };
    let record =
        |at: i64, outcome| change(Transition::Records(Offset::new(at)..Offset::new(at + 1), outcome));
    let chosen = ShareStart { reset: 1, at: StartAt::Earliest };

    let mut ledger = Ledger::default();
    ledger.apply(&change(Transition::Begin(Offset::ZERO)));
    for job in 0..8_000 {
        ledger.apply(&record(3 * job, Outcome::Delayed(Delay { failures: 0, due_ms: job + 1 })));
        ledger.apply(&record(3 * job + 1, Outcome::Settled));
    }
    let mut earlier = ledger.capture(7, chosen).expect("a start").encode().await.expect("a thread");

    let borders = earlier.pages[3..6].iter().flat_map(|page| [page.offsets.start, page.offsets.start - 1]);
    let mut changes: Vec<_> = borders.map(|offset| record(offset, Outcome::Settled)).collect();
    changes.extend([
        record(0, Outcome::Settled),
        record(20_000, Outcome::Held(Cause::Rejected(1))),
        record(21_000, Outcome::Postponed(Delay { failures: 0, due_ms: 99_000 })),
        record(30_000, Outcome::Cancelled),
        record(30_005, Outcome::Settled),
    ]);

    for change in changes {
        ledger.apply(&change);
        let state = ledger.capture(7, chosen).expect("a start").encode().await.expect("a thread");
        assert!(state.to_bytes() == ledger.queue_state(7, chosen).expect("a start").to_bytes(), "{change:?}");

        let encoded = state.pages.iter().filter(|page| !earlier.pages.iter().any(|it| it.is_clone_of(page)));
        assert!(encoded.count() <= 5 && state.pages.len() > 20, "{change:?}");
        earlier = state;
    }
}

/// The stage of each offset.
fn stages() -> impl Strategy<Value = Vec<Stage>> {
    let stage =
        prop_oneof![Just(Stage::Settled), (0..2_u16).prop_map(Stage::Open), Just(Stage::Delayed(0, 9))];
    prop::collection::vec(stage, 0..3_000)
}

fn state_of(stages: &[Stage]) -> QueueState {
    let mut state = Builder::new(1, 0);
    (1..).zip(stages).for_each(|(end, stage)| state.push(end, stage.clone()));
    state.finish()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(32))]

    #[test]
    fn states_with_common_pages_compare_like_lists(earlier in stages(), other in stages(), at in 0..3_000_usize) {
        let mut later = earlier.clone();
        let at = at.min(later.len());
        later.splice(at..(at + 50).min(later.len()), other.into_iter().take(50));
        let [earlier_state, later_state] = [&earlier, &later].map(|stages| state_of(stages));

        let is_news = |(offset, stage): &(usize, &Stage)| stage.is_final() && earlier.get(*offset) != Some(stage);
        let settled = later.iter().enumerate().filter(is_news).count() as u64;
        prop_assert_eq!(later_state.settled_beyond(&earlier_state), settled);

        let changes = later_state.changes_since(&earlier_state, usize::MAX).expect("no limit");
        prop_assert_eq!(earlier_state.with(&changes), later_state.clone());

        let mut clamped = later[..at.min(later.len())].to_vec();
        clamped[..at / 3].fill(Stage::Settled);
        let within = later_state.within(at as i64 / 3..at as i64);
        prop_assert_eq!(within.to_bytes(), state_of(&clamped).to_bytes());
    }
}
