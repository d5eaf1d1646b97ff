//! Pins the tags and the bytes, which peers of other releases send and read.

use std::time::Duration;

use super::*;

const PAGE: &str = include_str!("../../../../../docs/internals/formats/leases.md");

/// Checks that the bytes are valid, and that their value has the same encoding.
#[track_caller]
fn round_trip<C: Codec>(bytes: impl AsRef<[u8]>) {
    let bytes = Bytes::copy_from_slice(bytes.as_ref());
    assert_eq!(C::decode(&bytes).map(|value| C::encode(&value)), Some(bytes));
}

#[track_caller]
fn check<Q: Codec, A: Codec>(
    it: Extension<Q, A>,
    tag: i32,
    request: impl AsRef<[u8]>,
    response: impl AsRef<[u8]>,
) {
    assert_eq!(it.tag, tag);
    assert!(PAGE.contains(&format!("10,{:03}", tag - 10_000)), "leases.md lacks the tag");
    round_trip::<Q>(request);
    round_trip::<A>(response);
}

#[test]
fn every_extension_keeps_its_tag_and_its_bytes() {
    let seven = [0, 0, 0, 0, 0, 0, 0, 7];
    let state = r#"{"reset":1,"start":7,"runs":[[1,{"delayed":[0,1798600000000]}],[100,"settled"]]}"#;
    let repeats = concat!(
        r#"[{"position":0,"offset":7,"is_same":true,"has_other_time":false,"state":"scheduled","due_ms":5,"#,
        r#""timestamp_ms":4}]"#,
    );
    let progress = concat!(
        r#"{"start-offset":1,"lag":1,"locked":1,"retried":1,"archived":1,"dead-lettered":1,"archiving":1,"#,
        r#""delayed":1,"next-due-ms":1,"is-at-delay-bound":true,"oldest-waiting-ms":1,"held-back":1,"#,
        r#""is-stalled":true,"is-paused":true,"awaits-promotion":true,"dropped":1,"last-dropped-ms":1,"clock-ms":1,"#,
        r#""is-ordered":true,"holds-failed":true,"blocked":1,"blocked-ranges":1,"is-at-blocked-limit":true,"#,
        r#""oldest-blocked-ms":1,"held":1,"in-backoff":1,"is-at-backoff-limit":true,"is-at-memory-limit":true,"#,
        r#""behind-transaction":1,"is-at-lock-limit":true,"limits":{"rate":"unlimited","max-running":null},"#,
        r#""is-at-rate-limit":false,"is-at-running-limit":false}"#,
    );
    let jobs = concat!(
        r#"{"ranges":[{"offsets":{"start":7,"end":9},"state":"running","attempts":1,"due-ms":null,"#,
        r#""locked-until-ms":5,"blocked-by":6}],"has-more":true,"delay-ms":0,"wall-ms":4,"reads-committed":true,"#,
        r#""keys":[{"key":"k","blocked":2,"first":null}],"reasons":[[{"start":7,"end":8},"why"]],"#,
        r#""transaction-start":9}"#
    );
    let page = concat!(
        r#"{"state":null,"key":null,"includes_unstable":true,"is_delayed":true,"#,
        r#""earliest":{"due_ms":5,"offset":7,"records":2},"most_ranges":3}"#,
    );
    let compaction = concat!(
        r#"{"dirty-bytes":1,"clean-bytes":2,"passes":3,"last-pass-ms":4,"saved-bytes":5,"written-bytes":6,"#,
        r#""is-running":true}"#,
    );
    let link = concat!(
        r#"{"start":1,"end":2,"source_epoch":3,"source_crc":4,"source_version":5,"source_end":6,"caught_up_ms":7,"#,
        r#""stop":{"Diverged":{"from":8}},"missed":9}"#,
    );
    let key = r#"{"access_key_id":"K","created_ms":5,"user":"ann"}"#;

    check(MERGED_LEASES, 10_009, "", "");
    check(FOLLOWERS, 10_120, "", "");
    check(LEASE_EPOCH, 10_002, [0, 0, 0, 3], "");
    check(FIRST_DELIVERIES, 10_130, "", r#"[[{"start":7,"end":9},5]]"#);
    check(LOCK_OWNER, 10_052, "ann", "");
    check(RENEWAL_FORBIDDEN, 10_053, "", "");
    check(PREFER_EARLIEST, 10_008, "", "");
    check(ON_TIME, 10_030, "", "");
    check(REPEATS, 10_040, "", repeats);
    check(FIND_ID, 10_041, "0123456789abcdef", r#"{"offset":7,"state":"held"}"#);
    check(SHARE_PROGRESS, 10_001, "", progress);
    check(LIST_JOBS, 10_010, seven, jobs);
    check(JOB_QUERY, 10_035, r#"{"state":"held","key":7,"includes_unstable":true}"#, "");
    check(JOB_QUERY, 10_035, page, "");
    check(PURGE, 10_011, "running", seven);
    check(MAKE_DUE, 10_013, r#"{"offsets":{"start":7,"end":9},"includes_scheduled":true}"#, seven);
    check(END_LOCKS, 10_058, r#"[{"start":7,"end":9},"retry"]"#, seven);
    check(
        CHANGE_JOBS,
        10_100,
        r#"{"offsets":[{"start":7,"end":9}],"action":"cancel","includes_running":true}"#,
        r#"[[8,"why"]]"#,
    );
    check(
        FIND_LETTERS,
        10_101,
        r#"{"group":"g","topic":"t","offsets":[{"start":7,"end":9}],"wanted":{"jobs":[[0,5]]}}"#,
        r#"{"count":1,"offsets":[{"start":8,"end":9}],"end":9}"#,
    );
    check(READ_STATE, 10_012, "", format!("[0,{state}]"));
    check(STATE_PAGES, 10_045, seven, seven);
    check(INSTALL_STATE, 10_012, state, "");
    check(USERS_OF, 10_090, r#"["mail","mail.dead"]"#, "");
    check(COMPACTION, 10_000, "", compaction);
    check(INTERNAL_TOPICS, 10_110, "", "");
    check(PINNED, 10_015, "", "");
    check(UNPIN, 10_015, "", "3");
    check(SET_REPLICAS, 10_014, [3], "[[1,2,3]]");
    check(KEEP_BYTES, 10_003, seven, "");
    check(BACK_UP, 10_065, "mail", "");
    check(VERSION, 10_007, "", "0.1.0");
    check(LINK_STATE, 10_006, "", link);
    check(LINK_EPOCHS, 10_006, "", "");
    check(TAKE_CUT, 10_080, "mail", r#"{"Ok":{"id":{"epochs":1,"commits":2},"topics":[]}}"#);
    check(CUT_STATUS, 10_080, "", r#"{"end":7,"cleaned_end":5,"cuts":null}"#);
    check(
        CREATE_KEY,
        10_060,
        "ann",
        r#"{"access_key_id":"K","created_ms":5,"secret_access_key":"S","user":"ann"}"#,
    );
    check(DELETE_KEY, 10_061, "K", key);
    check(LIST_KEYS, 10_062, "", format!("[{key}]"));
    check(ACL_SOURCE, 10_070, "cluster", "");
    check(ANONYMOUS, 10_071, "", [1]);

    assert_eq!(KEEP_BYTES.request(&7).1[..], seven);
    assert_eq!(LIST_JOBS.request(&7).1[..], seven);
    assert_eq!(LEASE_EPOCH.request(&7).1[..], seven[4..]);
    assert_eq!([Purge::Waiting, Purge::WithRunning].map(|it| PURGE.request(&it).1), ["", "running"]);
}

#[test]
fn remarks_keep_their_bytes_and_their_limits() {
    let field = |tag, bytes: &[u8]| (tag, Bytes::copy_from_slice(bytes));
    let remarks = Remarks {
        delay: Some(Duration::from_millis(256)),
        reason: Some("why".to_owned()),
        lock: Some(Duration::from_millis(7)),
        names_record: true,
    };
    let tags = Tags::from([
        field(10_004, &[0, 0, 1, 0]),
        field(10_005, b"why"),
        field(10_050, &[0, 0, 0, 7]),
        field(10_051, b""),
    ]);
    assert_eq!(remarks.tags().collect::<Tags>(), tags);
    assert_eq!(Remarks::from_tags(&tags), Some(remarks));

    for invalid in
        [field(10_004, &[255; 4]), field(10_005, &[b'x'; 513]), field(10_050, &[127; 4]), field(10_050, &[0])]
    {
        assert_eq!(Remarks::from_tags(&[invalid].into()), None);
    }
}
