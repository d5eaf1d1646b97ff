//! Attributes, tags and pages, from a request to the configs and back.

use std::collections::BTreeMap;
use std::time::Duration;

use manager_metadata::configs::{ClusterConfigs, ConfigChange};
use manager_metadata::groups::{GroupConfigs, GroupSettings};
use manager_metadata::{FeatureLevel, TopicSettings};
use proptest::prelude::*;

use super::attributes::{self, Wanted};
use super::configs;
use super::create::parse_name;
use super::list::Page;
use super::queue::Settings;
use super::redrive_policy::RedrivePolicy;
use super::tags::Tags;
use crate::error::{Code, SqsError};

const POLICY: &str = r#"{"maxReceiveCount": 3, "deadLetterTargetArn": "arn:aws:sqs:eu-west-1:1:dead"}"#;

fn map(pairs: &[(&str, &str)]) -> BTreeMap<String, String> {
    pairs.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect()
}

fn wanted(pairs: &[(&str, &str)]) -> Result<Wanted, SqsError> {
    let mut wanted = Wanted::parse(&map(pairs), false)?;
    wanted.fit_to_type(wanted.is_fifo() == Some(true))?;
    Ok(wanted)
}

fn changes(pairs: &[(&str, &str)]) -> Vec<ConfigChange> {
    pairs.iter().map(|(name, value)| ConfigChange::set(name, value)).collect()
}

fn config_changes(changes: &[(&str, Option<String>)]) -> Vec<ConfigChange> {
    changes.iter().map(ConfigChange::from).collect()
}

fn created_in(cluster: &ClusterConfigs, pairs: &[(&str, &str)]) -> Settings {
    let wanted = wanted(pairs).unwrap();
    let topic = configs::new_topic(&wanted, cluster).unwrap().inheriting(cluster);
    let mut changes = configs::new_group(&topic, RedrivePolicy::stored(&topic).as_ref(), cluster);
    changes.push(("share.delivery.order", (wanted.is_fifo() == Some(true)).then(|| "key".to_owned())));

    let group = GroupSettings::default().altered(&config_changes(&changes)).unwrap();
    group.check_bounds(&config_changes(&changes), cluster).unwrap();
    Settings { topic, group: group.configs(cluster) }
}

fn created(pairs: &[(&str, &str)]) -> Settings {
    created_in(&ClusterConfigs::default(), pairs)
}

#[test]
fn every_attribute_reads_back_as_written() {
    for pair in [
        ("ContentBasedDeduplication", "true"),
        ("DeduplicationScope", "messageGroup"),
        ("DelaySeconds", "900"),
        ("FifoThroughputLimit", "perMessageGroupId"),
        ("MaximumMessageSize", "1024"),
        ("MaximumMessageSize", "1048576"),
        ("MessageRetentionPeriod", "60"),
        ("MessageRetentionPeriod", "1209600"),
        ("ReceiveMessageWaitTimeSeconds", "20"),
        ("RedriveAllowPolicy", r#"{"redrivePermission":"allowAll"}"#),
        ("RedrivePolicy", POLICY),
        ("SqsManagedSseEnabled", "false"),
        ("VisibilityTimeout", "0"),
        ("VisibilityTimeout", "1"),
        ("VisibilityTimeout", "43200"),
    ] {
        let pairs = [("FifoQueue", "True"), pair];
        let settings = created(&pairs);

        assert_eq!(attributes::read(&settings, false)[pair.0], pair.1);
        assert_eq!(wanted(&pairs).unwrap().difference(&settings), None, "{pair:?}");
    }
}

#[test]
fn a_block_of_messages_spans_a_twentieth_of_the_retention_period() {
    let standard = created(&[]);
    assert_eq!(attributes::read(&standard, false)["MessageRetentionPeriod"], "345600");
    assert_eq!(standard.topic.segment_ms(), 17_280_000);

    let short = [("MessageRetentionPeriod", "60")];
    assert_eq!(created(&short).topic.segment_ms(), 3_000);
    let changes = configs::topic_changes(&wanted(&short).unwrap(), &standard.topic);
    assert_eq!(standard.topic.altered(&config_changes(&changes)).unwrap().segment_ms(), 3_000);
}

#[test]
fn only_the_given_attributes_are_compared_and_a_policy_by_its_effect() {
    let settings = created(&[("VisibilityTimeout", "10"), ("RedrivePolicy", POLICY)]);
    let same = r#"{"deadLetterTargetArn":"arn:aws:sqs:us-east-1:2:dead","maxReceiveCount":"3"}"#;

    for (pair, difference) in [
        (("DelaySeconds", "0"), None),
        (("FifoQueue", "false"), None),
        (("RedriveAllowPolicy", ""), None),
        (("RedrivePolicy", same), None),
        (("RedrivePolicy", ""), Some("RedrivePolicy")),
        (("VisibilityTimeout", "30"), Some("VisibilityTimeout")),
    ] {
        assert_eq!(wanted(&[pair]).unwrap().difference(&settings), difference, "{pair:?}");
    }
    assert!(RedrivePolicy::parse(same).unwrap().unwrap().text.contains(r#""maxReceiveCount":3"#));
}

#[test]
fn an_invalid_attribute_or_a_promise_of_protection_is_refused() {
    let too_often = POLICY.replace('3', "1001");
    for (name, value, code, words) in [
        ("QueueArn", "a", Code::InvalidAttributeName, "Unknown Attribute QueueArn."),
        ("ContentBasedDeduplication", "true", Code::InvalidAttributeName, "ContentBasedDeduplication"),
        ("DeduplicationScope", "queue", Code::InvalidAttributeName, "only when FifoQueue is set to true"),
        ("DelaySeconds", "901", Code::InvalidAttributeValue, "0 to 900"),
        ("FifoQueue", "yes", Code::InvalidAttributeValue, "true or false"),
        ("MaximumMessageSize", "1023", Code::InvalidAttributeValue, "1024 to 1048576"),
        ("MessageRetentionPeriod", "59", Code::InvalidAttributeValue, "60 to 1209600"),
        ("VisibilityTimeout", "-1", Code::InvalidAttributeValue, "0 to 43200"),
        ("KmsMasterKeyId", "alias/key", Code::InvalidAttributeValue, "disks"),
        ("SqsManagedSseEnabled", "true", Code::InvalidAttributeValue, "disks"),
        ("Policy", r#"{"Statement": [{}]}"#, Code::InvalidAttributeValue, "flotilla acl"),
        ("Policy", "[", Code::InvalidAttributeValue, "flotilla acl"),
        (
            "RedriveAllowPolicy",
            r#"{"redrivePermission":"denyAll"}"#,
            Code::InvalidAttributeValue,
            "flotilla acl",
        ),
        ("RedrivePolicy", "[]", Code::InvalidParameterValue, "not a valid JSON map"),
        ("RedrivePolicy", r#"{"maxReceiveCount":1}"#, Code::InvalidParameterValue, "attribute: deadLetter"),
        ("RedrivePolicy", &too_often, Code::InvalidParameterValue, "from 1 to 1000"),
    ] {
        let error = wanted(&[(name, value)]).unwrap_err();
        assert!(error.code == code && error.message.contains(words), "{name}={value}: {error:?}");
    }

    let harmless = [
        ("ContentBasedDeduplication", "false"),
        ("KmsDataKeyReusePeriodSeconds", "300"),
        ("KmsMasterKeyId", ""),
        ("Policy", ""),
    ];
    assert_eq!(wanted(&harmless), Ok(Wanted::default()));
}

#[test]
fn only_an_emulator_reads_a_protection_back() {
    for (name, value, removal) in [
        ("KmsDataKeyReusePeriodSeconds", "60", "300"),
        ("KmsMasterKeyId", "alias/key", ""),
        ("Policy", r#"{"Statement": [{}]}"#, r#"{"Statement": []}"#),
        ("RedriveAllowPolicy", r#"{"redrivePermission": "denyAll"}"#, ""),
        ("SqsManagedSseEnabled", "true", "false"),
    ] {
        let mut settings = created(&[]);
        let plain = attributes::read(&settings, true);

        for (written, is_stored) in [(value, true), (removal, false)] {
            let wanted = Wanted::parse(&map(&[(name, written)]), true).unwrap();
            let changes = config_changes(&configs::topic_changes(&wanted, &settings.topic));
            settings.topic = settings.topic.altered(&changes).unwrap();

            let mut expected = plain.clone();
            expected.extend(is_stored.then(|| (name, value.to_owned())));
            if is_stored && name == "KmsMasterKeyId" {
                expected.insert("KmsDataKeyReusePeriodSeconds", "300".to_owned());
            }
            assert_eq!(attributes::read(&settings, true), expected);
            assert_eq!(attributes::read(&settings, false), plain);
            assert_eq!(wanted.difference(&settings), None, "{name}={written}");
            assert_eq!(settings.topic.level() == FeatureLevel::SAFE_QUEUES, is_stored);
        }
    }
}

#[test]
fn a_new_queue_inherits_nothing_from_the_cluster() {
    let defaults = changes(&[
        ("group.share.delivery.count.limit", "3"),
        ("group.share.renew.acknowledge.enable", "false"),
        ("group.share.retry.backoff.ms", "9000"),
        ("log.retention.bytes", "1000"),
        ("message.max.bytes", "1000"),
    ]);
    let cluster = ClusterConfigs::default().altered(None, &defaults).unwrap();
    let settings = created_in(&cluster, &[]);

    assert_eq!(settings.group, created(&[]).group);
    assert_eq!(settings.group.delivery_count_limit, GroupConfigs::UNLIMITED);
    assert_eq!(settings.group.max_record_locks, 50_000);
    assert_eq!(settings.visibility_timeout(), Duration::from_secs(30));
    assert_eq!(settings.topic.retention_bytes(), None);
    assert_eq!(settings.max_message_bytes(), 1 << 20);
}

#[test]
fn a_new_queue_gets_as_many_locks_as_the_cluster_allows() {
    let bound = changes(&[("group.share.max.partition.max.record.locks", "4000")]);
    let cluster = ClusterConfigs::default().altered(None, &bound).unwrap();
    assert_eq!(created_in(&cluster, &[]).group.max_record_locks, 4000);
}

#[test]
fn a_fifo_queue_remembers_ids_for_five_minutes_at_a_high_rate() {
    let topic = created(&[("FifoQueue", "true")]).topic;

    assert_eq!(topic.deduplication_window_ms(), 300_000);
    assert_eq!(topic.deduplication_max_count(), 1_000_000);
    assert_eq!(topic.deduplication_max_unfinished(), 0);
}

#[test]
fn the_group_decides_once_its_configs_contradict_the_attributes() {
    let mut settings = created(&[("VisibilityTimeout", "0"), ("RedrivePolicy", POLICY)]);
    settings.group.lock_duration = Duration::from_secs(7);
    settings.group.delivery_count_limit = 9;

    let values = attributes::read(&settings, false);
    assert_eq!(values["VisibilityTimeout"], "7");
    assert_eq!(RedrivePolicy::parse(&values["RedrivePolicy"]).unwrap().unwrap().max_receives, 9);
}

#[test]
fn names_follow_the_rules_of_sqs() {
    let stem = "a".repeat(75);
    for (name, is_fifo, is_valid) in [
        ("Jobs-1_a", false, true),
        (&"a".repeat(80), false, true),
        (&"a".repeat(81), false, false),
        (&format!("{stem}.fifo"), true, true),
        (&format!("{stem}a.fifo"), true, false),
        ("", false, false),
        (".fifo", true, false),
        ("a.b", false, false),
        ("jobs", true, false),
        ("jobs.fifo", false, false),
    ] {
        assert_eq!(parse_name(name, is_fifo).is_ok(), is_valid, "{name}");
    }
}

#[test]
fn pages_continue_after_the_last_name_even_if_that_queue_is_deleted() {
    let page = |size, token: Option<&str>, names: &'static str| {
        Page::parse(size, token).unwrap().of(names.split(' '), |name| name != "hidden")
    };
    let (first, token) = page(Some(2), None, "a b c d hidden");

    assert_eq!(first, ["a", "b"]);
    assert_eq!(page(Some(2), token.as_deref(), "c d hidden"), (vec!["c", "d"], None));
    assert_eq!(
        Page::parse(None, None).unwrap().of(["a"; 1001].into_iter(), |_| true),
        (vec!["a"; 1000], None)
    );
    for (size, token) in [(Some(0), None), (Some(1001), None), (None, Some("no token"))] {
        assert_eq!(Page::parse(size, token).unwrap_err().code, Code::InvalidParameterValue);
    }
}

#[test]
fn concurrent_changes_of_different_tags_keep_each_other() {
    let tagged = |tags: &Tags, pairs| tags.changes_to(&tags.adding("q", &map(pairs)).unwrap());
    let topic =
        TopicSettings::default().altered(&tagged(&Tags::default(), &[("a", "1"), ("b", "1")])).unwrap();
    let seen = Tags::of(&topic);

    let concurrent = [
        tagged(&seen, &[("a", "2")]),
        tagged(&seen, &[("c", "")]),
        seen.changes_to(&seen.without(|key| key == "b")),
    ];
    let topic = topic.altered(&concurrent.concat()).unwrap();
    assert_eq!(Tags::of(&topic).by_key(), map(&[("a", "2"), ("c", "")]));
}

#[test]
fn a_queue_has_at_most_50_tags_of_the_greatest_length() {
    let most = (0..50).map(|number| (format!("{number:0128}"), "v".repeat(256))).collect();
    let tags = Tags::default().adding("q", &most).unwrap();

    assert!(tags.adding("q", &most).is_ok());
    assert_eq!(tags.adding("q", &map(&[("k", "")])).unwrap_err().message, "Too many tags added for queue q.");
    for pair in [("", ""), (&*"k".repeat(129), ""), ("k", &*"v".repeat(257))] {
        assert!(Tags::default().adding("q", &map(&[pair])).is_err());
    }
}

proptest! {
    #[test]
    fn any_tags_read_back(added in prop::collection::btree_map("(?s)[ ,=%a]{1,3}|.{1,9}", "(?s).{0,9}", 1..5)) {
        let changes = Tags::default().changes_to(&Tags::default().adding("q", &added).unwrap());
        prop_assert_eq!(Tags::of(&TopicSettings::default().altered(&changes).unwrap()).by_key(), added);
    }
}
