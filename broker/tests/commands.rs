//! The commands of `broker` against a cluster in this process, typed as users of Kafka type them.

use crate::support;
use crate::support::{Cluster, Shell, client, delete_records, text};
use kafka_protocol::messages::create_acls_request::AclCreation;
use kafka_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use kafka_protocol::messages::{CreateAclsRequest, OffsetCommitRequest};
use kafka_protocol::protocol::StrBytes;
use serde_json::{Value, json};

impl Shell {
    /// Each ACL as `user/operation/name`.
    fn acls(&self) -> Vec<String> {
        let line =
            |acl: &Value| ["user", "operation", "name"].map(|key| acl[key].as_str().unwrap_or("-")).join("/");
        self.json("acl list").as_array().expect("a list").iter().map(line).collect()
    }

    /// Stores an ACL that denies reading a topic, with exactly these names.
    fn store_acl(&self, principal: &'static str, topic: &'static str) {
        let acl = AclCreation::default()
            .with_resource_type(2)
            .with_resource_name(StrBytes::from_static_str(topic))
            .with_resource_pattern_type(3)
            .with_principal(StrBytes::from_static_str(principal))
            .with_host(StrBytes::from_static_str("*"))
            .with_operation(3)
            .with_permission_type(2);
        let request = CreateAclsRequest::default().with_creations(vec![acl]);
        assert_eq!(client(&self.0.kafka(1)).call(&request, 3).expect("a response").results[0].error_code, 0);
    }
}

#[test]
fn an_acl_matches_what_was_meant_or_is_refused() {
    let shell = Shell::start();
    shell.ok("acl deny User:ann READ,~DescribeConfigs --topic fat,~pay-* --from [0:0::01]");
    let expected =
        ["ann/read/fat", "ann/describe-configs/fat", "ann/read/pay-*", "ann/describe-configs/pay-*"];
    assert_eq!(shell.acls(), expected);
    shell.ok("acl remove ann~ read,DESCRIBE_CONFIGS --topic fat,pay-* --from ::1");
    for (line, reason) in [
        ("ann read --topic fat --topic *-secret", "no topic can match '*-secret'"),
        ("ann read --topic pay.*.eu*", "no topic can match"),
        ("ann read --topic ,", "no topic can match"),
        ("ann,bob read --topic fat", "looks like a list"),
        ("ann* read --topic fat", "looks like a pattern"),
        ("User:CN=ann read --topic fat", "common name"),
        ("ann read --group a,b", "looks like a list"),
        ("ann read --group *-prod", "looks like a pattern"),
        ("ann write --cluster", "would deny nothing"),
        ("ann read --topic fat --from 0.0.0.0", "leave out --from"),
    ] {
        shell.fails(&format!("acl deny {line}"), reason);
    }
    shell.fails("acl remove ann read --topic fat", "nothing was removed");
    shell.ok("acl deny * read --group a,b --literal");
    shell.ok("acl deny User:* read --group c");
    assert_eq!(shell.acls(), ["*/read/a,b", "*/read/c"]);
    shell.warns("acl remove * read,delete --group c", "there was no ACL for * and delete on group 'c'");
}

#[test]
fn an_acl_that_matches_nothing_is_reported_and_can_be_removed() {
    let shell = Shell::start();
    shell.ok("acl deny ann read --topic fat,small");
    shell.store_acl("User:User:ann", "fat");
    for topic in ["fat,small", "*-secret", "pay-*"] {
        shell.store_acl("User:ann", topic);
    }
    shell.warns("acl list", "no topic can have the name \"*-secret\"");
    shell.ok("acl remove User:ann read --topic fat");
    shell.ok("acl remove ann read --topic fat,small --topic *-secret --topic pay-*");
    assert_eq!(shell.acls(), ["ann/read/fat", "ann/read/small"], "those that match stay in force");
}

#[test]
fn users_and_quotas_are_for_the_user_that_was_meant() {
    let shell = Shell::start();
    assert_eq!(shell.ok_with("user create ann~", "\u{feff}secret\r\n".as_bytes()).0, "created user ann\n");
    let password = shell.0.dir().join("password");
    std::fs::write(&password, "secret").expect("written");
    for user in ["ann", "User:ann~"] {
        shell.ok(&format!("topic list --user {user} --password-file {}", password.display()));
    }
    assert_eq!(shell.json("quota set User:ann --write 1MB")[0]["user"], "ann");
    shell.fails("quota set ann,bob --write 1M", "looks like a list");
    shell.fails("quota set --client-id app-* --write 1M", "looks like a pattern");
    shell.ok("quota set User:ann --write 2M --literal");
    shell.ok("quota remove User:ann");
    assert_eq!(
        shell.json("quota list"),
        json!([{"user": "ann", "client_id": null, "write": 1_000_000, "read": null}])
    );

    shell.ok_with("user create Doe,Jo", b"secret");
    shell.ok("acl allow Doe,Jo read --topic fat");
    shell.ok("acl allow ann read,write --topic fat");
    let (deleted, notes) = shell.ok_with("user delete User:ann", b"");
    assert_eq!(deleted, "deleted user ann\n");
    assert!(notes.contains("still has 2 ACLs") && notes.contains("still has a quota"), "{notes}");
}

#[test]
fn a_group_continues_at_its_offset_and_lags_only_by_records_that_exist() {
    let shell = Shell::shared();
    shell.ok("topic create continued --partitions 1");
    shell.ok("produce continued a b c d");
    assert_eq!(shell.ok("consume continued --group continuing --from-beginning --count 2"), "a\nb\n");
    assert_eq!(shell.ok("consume continued --group continuing --from-beginning --count 1"), "c\n");
    assert_eq!(shell.json("group describe continuing")["lag"], 1);
    assert_eq!(delete_records(&shell.0.kafka(1), "continued", 0), Ok(4));
    shell.ok("produce continued e f");
    assert_eq!(shell.json("group describe continuing")["lag"], 2);

    assert_eq!(shell.json("group describe continuing")["partitions"][0]["committed"], 3);
    shell.warns("topic delete __consumer_offsets", "offsets of all consumer groups");
}

#[test]
fn partitions_without_a_commit_count_as_lag() {
    let shell = Shell::start();
    shell.ok("topic create lines --partitions 3");
    shell.ok("produce lines -p 0 a b");
    shell.ok("produce lines -p 1 c d e");
    assert_eq!(shell.ok("consume lines --group g --count 1").len(), 2);
    let group = shell.json("group describe g");
    assert_eq!((&group["lag"], group["partitions"].as_array().map(Vec::len)), (&json!(4), Some(3)));
    assert_eq!(shell.json("group list")[0]["lag"], 4);
    shell.warns("group describe g", "has no committed offset in 1 partition,");
}

#[test]
fn a_shorter_retention_says_what_it_means_and_what_it_deletes() {
    let shell = Shell::shared();
    shell.warns("topic create audit -p 1 -c retention.ms=1y", "retention.ms=31536000000 means 365 days.");
    for (days, bytes) in [(40, 100_000), (40, 100_000), (10, 100_000), (0, 10), (0, 10)] {
        let timestamp = broker_core::record::now_ms() - days * 86_400_000;
        let line = json!({"value": "x".repeat(bytes), "timestamp": timestamp});
        shell.ok_with("produce audit --json-lines", line.to_string().as_bytes());
    }
    let deletes = |change| shell.json(&format!("topic alter audit --dry-run {change}"))["deletes"].clone();
    let of_five = |records| json!({"records": records, "of": 5, "uncounted": 0});
    assert_eq!(deletes("-c retention.ms=1mo"), of_five(2));
    assert_eq!(deletes("--reset retention.ms"), of_five(3));
    assert_eq!(deletes("-c retention.bytes=150k"), of_five(1));
    assert_eq!(deletes("-c retention.bytes=1G"), of_five(0));
    assert_eq!(deletes("-c retention.ms=2y"), Value::Null);
    assert_eq!(shell.json("topic describe audit")["settings"], json!({"retention.ms": "31536000000"}));

    for line in ["topic alter audit -c retention.ms=6M", "group alter g -c share.session.timeout.ms=1M"] {
        let refused = shell.run(line);
        assert!(
            refused.status.code() == Some(2) && text(&refused.stderr).contains("write min or mo"),
            "{line}"
        );
    }
    for line in
        ["consume audit --since 6M", "consume audit -o @6M", "group reset-offsets g --topic audit --to 6M"]
    {
        assert_eq!(shell.run(line).status.code(), Some(2), "{line}");
    }
    // Without a terminal, nothing is asked.
    shell.warns("topic alter audit -c retention.ms=1mo", "deletes up to 2 of 5 records.");
    assert_eq!(shell.json("topic describe audit")["settings"], json!({"retention.ms": "2592000000"}));
}

#[test]
fn a_change_to_compaction_counts_the_records_without_a_key_and_the_replaced_ones() {
    let shell = Shell::shared();
    shell.ok("topic create prices -p 2");
    shell.ok("produce prices -p 0 -K : tea:1 coffee:2");
    shell.ok("produce prices -p 1 -K : tea:3");
    let alter = "topic alter prices --dry-run -c cleanup.policy=compact";
    shell.warns(alter, "Compaction deletes no record now.");

    shell.ok("produce prices -p 0 -K : tea:4 tea:5");
    shell.ok("produce prices -p 1 keyless");
    assert_eq!(
        shell.json(alter)["deletes"],
        json!({"records": 3, "of": 6, "uncounted": 0, "compacts": true})
    );
    shell.warns(&format!("{alter},delete -c retention.ms=0"), "deletes up to 6 of 6 records.");
    shell.warns(&format!("{alter} -c retention.ms=1s"), "retention.ms has no effect while");

    // The local start is a lookup of its own.
    let dropped = shell.json("topic alter prices --dry-run -c remote.log.delete.on.disable=true");
    assert_eq!(dropped["deletes"], json!({"records": 0, "of": 6, "uncounted": 0}));
}

#[test]
fn an_error_repeats_a_name_unchanged() {
    Shell::shared().fails("group describe following~node~7", "'following node 7'");
}

#[test]
fn a_negative_committed_offset_is_no_position() {
    let shell = Shell::start();
    shell.ok("topic create lines --partitions 1");
    shell.ok("produce lines a b");
    shell.ok("group reset-offsets g --topic lines --to latest");
    for offset in [-1, -2, i64::MIN] {
        let partition = OffsetCommitRequestPartition::default().with_committed_offset(offset);
        let topic = OffsetCommitRequestTopic::default()
            .with_name(StrBytes::from_static_str("lines").into())
            .with_partitions(vec![partition]);
        let request = OffsetCommitRequest::default()
            .with_group_id(StrBytes::from_static_str("g").into())
            .with_topics(vec![topic]);
        let response = client(&shell.0.kafka(1)).call(&request, 7).expect("a response");
        assert_eq!(response.topics[0].partitions[0].error_code, 0);
        let group = shell.json("group describe g");
        let expected = json!([{"topic": "lines", "partition": 0, "committed": null, "end": 2, "lag": 2, "member": null,
            "members": [], "records": null, "next-due-ms": null, "at-delay-bound": null, "oldest-waiting-ms": null}]);
        assert_eq!((&group["lag"], &group["partitions"]), (&json!(2), &expected));
        assert_eq!(shell.json("group list")[0]["lag"], 2);
        assert_eq!(shell.ok("consume lines --group g"), "a\nb\n");
    }
}

#[test]
fn produce_follows_the_size_limit_of_the_topic() {
    let shell = Shell::shared();
    shell.ok("topic create large --partitions 1 --config max.message.bytes=4000000");
    let line = "x".repeat(3_000_000) + "\n";
    shell.ok_with("produce large", format!("a\n{line}b\n").as_bytes());
    assert!(shell.ok("consume large --from-beginning") == format!("a\n{line}b\n"));
    for length in [5_000_000, 20_000_000] {
        let input = format!("a\n{}", "x".repeat(length));
        let expected = "line 2 is too long: topic 'large' has max.message.bytes=4000000";
        shell.fails_with("produce large", input.as_bytes(), expected);
    }

    shell.ok("topic create small --partitions 1 --config max.message.bytes=1000");
    let lines: String = (0..300).map(|number| format!("{number}\n")).collect();
    shell.ok_with("produce small", lines.as_bytes());
    assert_eq!(shell.ok("consume small --from-beginning"), lines);
    shell.fails("produce Orders~2024 x", "must not contain ' '");
}

#[test]
fn a_topic_that_does_less_than_it_seems_gets_a_warning() {
    let shell = Shell(Cluster::start().into());
    shell.warns("topic create pair --replicas 2", "survives no failure");
    assert_eq!(shell.ok_with("topic create plain", b"").1, "");
}

#[test]
fn closed_pipes_do_not_change_the_exit_code() {
    let shell = Shell::start();
    for (line, code) in [
        ("topic list", 0),
        ("topic create lines --config cleanup.policy=compact,delete", 0),
        ("produce lines --key k a", 0),
        ("consume lines --group g", 0),
        ("acl list", 0),
        ("topic describe absent", 1),
    ] {
        let closed = || std::io::pipe().expect("a pipe").1;
        let status = support::spawn(shell.command(line, b"").stdout(closed()).stderr(closed())).wait();
        assert_eq!(status.expect("it runs").code(), Some(code), "{line}");
    }
    assert_eq!(shell.ok("consume lines --group g"), "a\n", "what no one has read is not committed");
}

#[test]
fn a_start_script_can_run_twice_with_several_topics() {
    let shell = Shell::start();
    shell.ok("topic create a -p 2");
    shell.fails("topic create a b", "1 of 2 topics failed: a");
    let again = shell.ok("topic create a b c c -p 3 --if-not-exists");
    let kept =
        "topic a already exists, and was left unchanged\ntopic b already exists, and was left unchanged";
    assert_eq!(again, format!("{kept}\ncreated topic c: 3 partitions of 1 replica\n"));
    assert_eq!(shell.json("topic list")[0]["partitions"], 2);
    shell.ok("topic alter a b -c retention.ms=1h");
    assert_eq!(shell.ok("topic describe a b c --json").matches(r#""retention.ms":"3600000""#).count(), 2);
    shell.fails("topic delete absent a", "1 of 2 topics failed: absent");
    assert_eq!(
        shell.ok("topic delete a b c --if-exists"),
        "there is no topic a\ndeleted topic b\ndeleted topic c\n"
    );
}

#[test]
fn a_topic_is_trimmed_to_an_offset_or_a_time() {
    let shell = Shell::shared();
    shell.ok("topic create t -p 2");
    for (partition, hours) in [(0, 9), (0, 7), (0, 5), (0, 1), (1, 5), (1, 1)] {
        let timestamp = broker_core::record::now_ms() - hours * 3_600_000;
        let line =
            json!({"value": format!("{partition}:{hours}"), "partition": partition, "timestamp": timestamp});
        shell.ok_with("produce t --json-lines", line.to_string().as_bytes());
    }
    let left = || {
        let mut values: Vec<String> = shell.ok("consume t -o start").lines().map(str::to_owned).collect();
        values.sort();
        values.join(" ")
    };
    shell.fails("topic trim t --to 3", "partition 1 of topic 't' ends at offset 2");
    assert_eq!(shell.ok("topic trim t --to end --dry-run"), "would delete 6 of 6 records of topic t\n");
    assert_eq!(
        shell.json("topic trim t --to 1 -p 0")["partitions"],
        json!([{"partition": 0, "start": 1, "records": 1}])
    );
    assert_eq!(left(), "0:1 0:5 0:7 1:1 1:5");
    assert_eq!(shell.ok("topic trim t --to 2h"), "deleted 3 of 5 records of topic t\n");
    assert_eq!(left(), "0:1 1:1");
    shell.ok("topic trim t --to end");
    assert_eq!(left(), "");
    shell.ok("topic create table -c cleanup.policy=compact");
    shell.fails("topic trim table --to end", "its cleanup.policy does not include delete");
}

#[test]
fn records_survive_a_pipe() {
    let shell = Shell::shared();
    let places = |topic: &str| {
        let printed = shell.ok(&format!("consume {topic} -o start -f %k@%p\\n"));
        printed.lines().map(str::to_owned).collect::<std::collections::BTreeSet<_>>()
    };
    let keys: String = (0..60).map(|key| format!("{key}:value\n")).collect();
    for (topic, partitions) in [("wide", 12), ("narrow", 1), ("keyed", 12)] {
        shell.ok(&format!("topic create {topic} -p {partitions}"));
    }
    for topic in ["wide", "narrow"] {
        shell.ok_with(&format!("produce {topic} -K :"), keys.as_bytes());
    }
    let [wide, narrow] =
        ["wide", "narrow"].map(|topic| shell.ok(&format!("consume {topic} -o start --json")));
    assert_eq!(shell.ok_with("produce new --json-lines", wide.as_bytes()).1, "");
    assert_eq!(places("new"), places("wide"));
    shell.fails_with("produce narrow --json-lines", wide.as_bytes(), "--by-key");
    shell.ok_with("produce keyed --json-lines --by-key", narrow.as_bytes());
    assert_eq!(places("keyed"), places("wide"));

    let line = json!({"value": "v", "timestamp": broker_core::record::now_ms() / 1000});
    let (_, warnings) = shell.ok_with("produce old --json-lines", format!("{line}\n{line}").as_bytes());
    assert_eq!(warnings.lines().count(), 1);
    assert!(
        warnings.contains("looks like seconds") && warnings.contains("about to delete this record"),
        "{warnings}"
    );
}
