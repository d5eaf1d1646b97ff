//! The stored formats. Each later version must read these fixtures.

use broker_core::testing::edits::{edited, edits};
use proptest::prelude::*;

use super::*;
use crate::state::{BrokerState, Catalog};
use crate::store::BucketUrl;
use crate::testing::{fixture, fuzz_object};

#[test]
fn an_object_of_format_1_is_written_and_read() {
    let (mut leader, (bytes, group, name)) = (Leader::new(), fixture());
    // The fixture has this timestamp, and the first counter.
    let started_ms = std::mem::replace(&mut leader.now, 1_000_000);
    leader.write("a=1 b=2 a c=3");
    leader.now = started_ms;
    leader.wait(101);
    leader.run_next();
    leader.attempts = 0;
    leader.work();

    let key = leader.folder.object(group, name);
    let written = leader.store.objects().insert(key.clone(), bytes.clone().into()).unwrap();
    assert!(written == bytes, "{written:x}");
    assert!(key.ends_with("/partitions/7.1/0000000001-000000000001-0-4"));
    assert_eq!(leader.restored(leader.entry()).unwrap(), "0:a=1 1:b=2 2:a 3:c=3");
}

#[test]
fn state_files_keep_their_fields() {
    fn rewritten<T: serde::Serialize + serde::de::DeserializeOwned>(json: &str) {
        let written = serde_json::to_value(serde_json::from_str::<T>(json).unwrap()).unwrap();
        assert_eq!(written, serde_json::from_str::<serde_json::Value>(json).unwrap());
    }
    rewritten::<BrokerState>(include_str!("broker-1.json"));
    rewritten::<Catalog>(include_str!("catalog-1.json"));
    rewritten::<BrokerState>(include_str!("broker-2.json"));
    rewritten::<Catalog>(include_str!("catalog-2.json"));
}

#[test]
fn only_the_name_that_a_broker_writes_is_that_of_an_object() {
    let names =
        ["0000000001-000000000001-4-4", "1-1-0-4", "0000000001-000000000001-0-4 (copy)", "deleted-5", ""];
    assert_eq!(names.map(|name| ObjectName::parse(name, TimelineId::FIRST)), [None; 5]);
}

#[tokio::test]
async fn a_directory_behaves_like_a_bucket() {
    let dir = tempfile::tempdir().unwrap();
    let url: BucketUrl = format!("file://{}/new", dir.path().display()).parse().unwrap();
    for store in [url.open(None, |_| None, |_| unreachable!()).unwrap(), Arc::new(MemoryStore::default())] {
        assert_eq!(store.list("a/").await, Ok(Vec::new()));
        store.put("a/marker", vec!["1".into()]).await.unwrap();
        store.put("a/b/c", vec!["12".into(), "345".into()]).await.unwrap();
        store.delete("a/marker").await.unwrap();
        assert_eq!(
            (store.get("a/b/c", 1..4).await.unwrap(), store.get("a/b/c", 4..99).await.unwrap()),
            ("234".into(), "5".into())
        );
        assert_eq!(
            (store.list("a/").await.unwrap()[0].name.as_str(), store.list("a/b/").await.unwrap()[0].bytes),
            ("b/", 5)
        );
        for _ in 0..2 {
            store.delete("a/b/c").await.unwrap();
        }
        assert_eq!(
            (store.get("a/b/c", 0..1).await, store.list("a/").await),
            (Err(crate::store::StoreError::Absent), Ok(Vec::new()))
        );
    }
}

#[tokio::test]
async fn only_a_marker_creates_the_folder_of_a_cluster_in_a_directory() {
    let mount_point = tempfile::tempdir().unwrap();
    let url: BucketUrl = format!("file://{}", mount_point.path().display()).parse().unwrap();
    let store = url.open(None, |_| None, |_| unreachable!()).unwrap();

    let error = store.put("cluster/partitions/7.1/object", vec!["1".into()]).await.unwrap_err();
    assert!(error.to_string().ends_with("is missing. Is the directory mounted?"), "{error}");
    assert_eq!(std::fs::read_dir(mount_point.path()).unwrap().count(), 0);
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::with_cases(1_000) })]

    #[test]
    fn an_object_can_hold_anything(edits in edits()) {
        let mut bytes = fixture().0;
        edited(&mut bytes, &edits);
        fuzz_object(bytes);
    }
}
