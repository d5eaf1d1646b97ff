//! The uploader, the tiered read and `restore` that ship, with a directory as the bucket.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use broker_bucket::store::BucketUrl;
use broker_core::record::now_ms;
use broker_server::{BackupConfig, Broker};
use manager_metadata::alerts::Alerts;
use serde_json::{Value, json};

use crate::support::{self, Cluster, Shell, copy_folder, fetch, until};

/// Kafka's error number for a record that cannot be read.
const STORAGE_ERROR: i16 = 56;

/// One broker that backs up to a directory.
struct BackedUp {
    broker: Broker,
    shell: Shell,
    bucket: PathBuf,
}

impl BackedUp {
    fn start() -> Self {
        let cluster = Cluster::start_without_brokers();
        let bucket = cluster.dir().join("bucket");
        let url: BucketUrl = format!("file://{}", bucket.display()).parse().expect("a URL");
        let store = url.open(None, |_| None, |_| unreachable!()).expect("a directory");

        let mut config = cluster.broker_config(1);
        config.defaults.replicas = 1;
        config.backup = Some(BackupConfig { store, interval: Duration::from_secs(1) });
        // With this interval, the default window lasts 12 seconds, which a test on a busy machine can exceed.
        config.cluster_configs.insert("bucket.undo.window.ms".to_owned(), "3600000".to_owned());
        let broker = cluster.start_with_config(config);

        until("the cluster has a bucket", || broker.metadata().current().bucket_id());
        Self { broker, shell: Shell::ready(cluster), bucket }
    }

    fn restore(&self, flags: &str) -> String {
        format!("restore --bucket file://{} {flags}", self.bucket.display())
    }

    /// Waits until the recovery point has passed the present, and returns the time then.
    fn wait_backed_up(&self) -> i64 {
        let wanted_ms = now_ms() + 1_000;
        let manager = self.shell.0.manager();
        until("the recovery point passes", || {
            let point_ms = Alerts::received(manager.handle()).into_values().next()?.recovery_point_ms?;
            (point_ms > wanted_ms).then(now_ms)
        })
    }

    /// The objects of a topic's first partition, in the order of their upload.
    fn objects(&self, topic: &str) -> Vec<PathBuf> {
        let metadata = self.broker.metadata().current();
        let group = metadata.topic(topic).expect("the topic").partitions[0].group;
        let cluster = self.broker.handle().cluster().expect("an id");

        let files = fs::read_dir(self.bucket.join(format!("{cluster}/partitions/{group}")))
            .into_iter()
            .flatten()
            .flatten();
        let mut objects: Vec<_> =
            files.map(|file| file.path()).filter(|path| name(path).starts_with('0')).collect();
        objects.sort();
        objects
    }

    /// Writes each record into an object of its own.
    fn upload_each(&self, topic: &str, records: &[&str]) {
        for record in records {
            let before = self.objects(topic).len();
            self.shell.ok(&format!("produce {topic} {record}"));
            until("the record is uploaded", || (self.objects(topic).len() > before).then_some(()));
        }
    }

    fn local_start(&self, topic: &str) -> i64 {
        let group = self.broker.metadata().current().topic(topic).expect("the topic").partitions[0].group;
        self.broker.registry().get(group).expect("a replica").state().local_start().as_i64()
    }

    fn records(&self, topic: &str) -> String {
        self.shell.ok(&format!("consume {topic} --from-beginning")).replace('\n', " ").trim_end().to_owned()
    }
}

fn name(path: &Path) -> &str {
    path.file_name().and_then(|name| name.to_str()).unwrap_or_default()
}

#[test]
fn a_fetch_below_the_local_start_reads_the_bucket_and_never_skips_a_missing_object() {
    let node = BackedUp::start();
    node.shell.ok("topic create events -p 1 -c remote.storage.enable=true -c local.retention.bytes=0");
    node.upload_each("events", &["first", "second"]);
    until("the disk drops the records", || (node.local_start("events") == 2).then_some(()));

    let object = node.objects("events").remove(0);
    let content = fs::read(&object).unwrap();
    fs::remove_file(&object).unwrap();
    let kafka = node.shell.0.kafka(1);
    until("the fetch fails", || {
        let fetched = fetch(&kafka, "events", 0, 0);
        assert!(!fetched.as_ref().is_ok_and(|records| !records.is_empty()), "{fetched:?}");
        fetched.err().filter(|code| *code == STORAGE_ERROR)
    });

    fs::write(&object, content).unwrap();
    assert_eq!(node.records("events"), "first second");
}

#[test]
fn a_disk_keeps_its_records_while_the_directory_is_not_mounted() {
    let node = BackedUp::start();
    node.shell.ok("topic create events -p 1 -c remote.storage.enable=true -c local.retention.bytes=0");
    node.upload_each("events", &["before"]);
    until("the disk drops the record", || (node.local_start("events") == 1).then_some(()));

    let share = node.bucket.with_file_name("share");
    fs::rename(&node.bucket, &share).unwrap();
    fs::create_dir(&node.bucket).unwrap();
    node.shell.ok("produce events during");
    let manager = node.shell.0.manager();
    until("the broker reports the missing directory", || {
        let alerts = Alerts::received(manager.handle());
        alerts.values().flat_map(|it| &it.problems).any(|it| it.contains("not mounted")).then_some(())
    });
    assert_eq!(node.local_start("events"), 1);

    fs::remove_dir_all(&node.bucket).unwrap();
    fs::rename(&share, &node.bucket).unwrap();
    until("the disk drops the second record", || (node.local_start("events") == 2).then_some(()));
    assert_eq!(node.records("events"), "before during");
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn a_restore_continues_after_a_failure_and_skips_only_what_came_from_the_same_backup() {
    let node = BackedUp::start();
    let shell = &node.shell;
    shell.ok("topic create orders -p 1");
    node.upload_each("orders", &["a", "b", "c"]);
    node.wait_backed_up();

    // The broker would upload a lost object again, so these restores read a copy of the bucket. Its heads may be too new.
    let copy = node.bucket.with_file_name("copy");
    copy_folder(&node.bucket, &copy);
    fs::remove_dir_all(copy.join(format!("{}/heads", node.broker.handle().cluster().unwrap()))).unwrap();
    let restore = |flags: &str| format!("restore --bucket file://{} {flags}", copy.display());

    let object = copy.join(node.objects("orders")[1].strip_prefix(&node.bucket).unwrap());
    let hidden = node.bucket.with_file_name("hidden");
    fs::rename(&object, &hidden).unwrap();
    for name in ["resumed", "forced", "gappy"] {
        shell.fails(&restore(&format!("--topic orders --as {name}")), "contains the offsets 1 to 1");
    }
    shell.fails("produce resumed x", "link");
    let report = shell.json(&restore("--topic orders --as gappy --allow-gaps"));
    assert_eq!((report["gaps"].as_array().unwrap().len(), node.records("gappy").as_str()), (1, "a c"));
    shell.fails(&restore("--topic orders --as gappy"), "was restored earlier");

    fs::rename(&hidden, &object).unwrap();
    shell.ok("link promote --force --topics forced");
    shell.fails(&restore("--topic orders --as forced"), "promoted before its restore was complete");
    let report = shell.json(&restore("--topic orders --as resumed"));
    assert_eq!(report["partitions"], json!([{"topic": "resumed", "partition": 0, "start": 0, "end": 3}]));
    assert_eq!(node.records("resumed"), "a b c");
    assert_eq!(shell.json(&restore("--topic orders --as resumed"))["skipped"], json!(["resumed"]));

    node.upload_each("orders", &["d"]);
    shell.fails(&node.restore("--topic orders --as resumed"), "has received more records since");
    shell.fails(&node.restore("--topic gappy --as resumed --allow-gaps"), "restored from another topic");
}

#[test]
fn a_restore_undoes_a_trim_and_says_what_retention_will_delete() {
    let node = BackedUp::start();
    let shell = &node.shell;
    shell.ok("topic create orders -p 1");
    node.upload_each("orders", &["a", "b"]);
    let then_ms = node.wait_backed_up();
    node.upload_each("orders", &["garbage"]);
    shell.ok("topic trim orders --to end --yes");

    shell.ok(&node.restore(&format!("--topic orders --as undone --at {then_ms}")));
    let report = shell
        .json(&node.restore(&format!("--topic orders --as cut --until {then_ms} --config retention.ms=1h")));
    assert_eq!([node.records("undone"), node.records("cut")], ["a b garbage", "a b"]);
    assert_eq!(report["due"], json!({}));

    let report =
        shell.json(&node.restore(&format!("--topic orders --as due --at {then_ms} --config retention.ms=1")));
    assert_eq!(report["due"], json!({"due": 3}));
    shell.fails(&node.restore("--topic orders --as bad --config retention=1"), "retention");
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn a_repeated_restore_skips_its_own_result_after_the_cluster_has_backed_that_up() {
    let node = BackedUp::start();
    let shell = &node.shell;
    shell.ok("topic create orders -p 1");
    node.upload_each("orders", &["a"]);
    node.wait_backed_up();
    shell.fails(&node.restore("--topic orders"), "already exists");

    shell.ok("topic delete orders --yes");
    shell.ok(&node.restore("--topic orders"));
    node.wait_backed_up();

    assert_eq!(shell.json(&node.restore("--topic orders"))["skipped"], json!(["orders"]));
    shell.fails(&node.restore("--topic orders --timeline first"), "already exists");
    assert_eq!(node.records("orders"), "a");
}

#[test]
fn a_prune_refuses_the_backup_of_a_running_cluster() {
    let node = BackedUp::start();
    node.shell.ok("topic create orders -p 1");
    node.upload_each("orders", &["a"]);
    let backup = |words: &[&str]| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_broker"));
        support::output(
            command
                .stdin(Stdio::null())
                .arg("backup")
                .args(words)
                .arg(format!("--bucket=file://{}", node.bucket.display())),
        )
    };

    let listed = until("the topic is listed", || {
        let listed: Value = serde_json::from_slice(&backup(&["list", "--json"]).stdout).ok()?;
        (listed["backups"][0]["timelines"][0]["topics"][0]["bytes"].as_u64()? > 0).then_some(listed)
    });
    let cluster = listed["backups"][0]["cluster"].as_str().unwrap();
    for (flags, refusal) in [(&[][..], "--yes"), (&["--yes"], "is still writing to timeline first")] {
        let refused = backup(&[&["prune", "--cluster", cluster], flags].concat());
        assert!(String::from_utf8_lossy(&refused.stderr).contains(refusal), "{refused:?}");
        assert_eq!((refused.status.code(), node.objects("orders").len()), (Some(1), 1));
    }
}
