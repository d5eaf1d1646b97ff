//! Share groups, and the configs of groups.

use std::time::Duration;

use proptest::collection::vec;
use proptest::prelude::*;

use super::*;
use crate::state::configs::group_table::GROUP_CONFIGS;
use crate::state::configs::{ConfigChange, DeliveryLimits};
use crate::state::groups::*;

/// Topic 1 with two partitions, topic 2 with one, and the internal topic 3.
fn cluster(level: FeatureLevel) -> Metadata {
    let mut metadata = cluster_at(level);
    apply(&mut metadata, create("jobs", 1, &[&[1], &[2]]));
    apply(&mut metadata, create("mails", 2, &[&[1]]));
    apply(&mut metadata, create_with(CONSUMER_OFFSETS, 3, TopicKind::ConsumerOffsets, &[&[1]]));
    metadata
}

fn after(commands: impl IntoIterator<Item = Command>) -> Metadata {
    let mut metadata = cluster(FeatureLevel::SHARE_GROUPS);
    commands.into_iter().for_each(|command| accept(&mut metadata, command));
    metadata
}

fn accept(metadata: &mut Metadata, command: Command) {
    let response = metadata.apply(metadata.changed_at().next(), command);
    assert!(!properties::is_refusal(&response), "{response:?}");
}

fn refusal(metadata: &Metadata, command: Command) -> GroupRefused {
    match refuse(metadata, command) {
        Response::ChangeGroup(Err(refused)) => refused,
        response => panic!("{response:?}"),
    }
}

fn change(name: &str, change: GroupChange) -> Command {
    Command::ChangeGroup { name: name.to_owned(), change }
}

fn subscribe(name: &str, topics: &[u128]) -> Command {
    change(name, GroupChange::Subscribe(topics.iter().copied().map(topic_id).collect()))
}

fn reset(name: &str, resets: &[(u128, u32, i64)]) -> Command {
    let reset = |&(topic, partition, offset): &(u128, u32, i64)| OffsetReset {
        topic: topic_id(topic),
        partition: PartitionId::new(partition),
        offset,
    };
    change(name, GroupChange::Reset(resets.iter().map(reset).collect()))
}

fn delete_offsets(name: &str, topic: u128) -> Command {
    change(name, GroupChange::DeleteOffsets(vec![topic_id(topic)]))
}

fn configure(name: &str, values: &[(&str, &str)]) -> Command {
    change(
        name,
        GroupChange::Configs(values.iter().map(|(name, value)| ConfigChange::set(name, value)).collect()),
    )
}

fn add_partition(topic: u128, first: u32) -> Command {
    let (first, partitions) = (PartitionId::new(first), vec![replicas(&[1])]);
    Command::AddPartitions { topic: topic_id(topic), first, partitions }
}

fn start(metadata: &Metadata, topic: u128, partition: u32) -> Option<ShareStart> {
    metadata.share_group("g")?.start(topic_id(topic), PartitionId::new(partition))
}

fn start_at(metadata: &Metadata, topic: u128, partition: u32) -> Option<StartAt> {
    start(metadata, topic, partition).map(|start| start.at)
}

#[test]
fn a_subscription_creates_the_group_and_skips_what_it_cannot_read() {
    let metadata = after([subscribe("g", &[1, 3, 99])]);
    let group = metadata.share_group("g").unwrap();
    assert_eq!(group.topics().collect::<Vec<_>>(), [topic_id(1)]);
    assert_eq!(metadata.share_group_by_number(group.number), Some(group));
    assert_eq!(metadata.share_groups_of(topic_id(1)).collect::<Vec<_>>(), [group]);
    assert_eq!((start_at(&metadata, 1, 1), start_at(&metadata, 2, 0)), (Some(StartAt::Configured), None));
    assert_eq!(refuse(&metadata, subscribe("g", &[1])), Response::ChangeGroup(Ok(())), "repeated");
}

#[test]
fn a_subscription_from_earliest_moves_no_existing_start_and_sets_no_config() {
    let both = GroupChange::SubscribeFromEarliest(vec![topic_id(1), topic_id(2)]);
    let metadata = after([subscribe("g", &[1]), change("g", both)]);
    assert_eq!(start_at(&metadata, 1, 0), Some(StartAt::Configured));
    assert_eq!(start_at(&metadata, 2, 0), Some(StartAt::Earliest));
    assert_eq!(metadata.group_settings("g"), None);
}

/// With `latest`, the records that a new partition got before its first fetch would be lost (KAFKA-20742).
#[test]
fn a_partition_that_is_added_later_is_read_from_its_start() {
    let metadata =
        after([subscribe("g", &[1]), add_partition(1, 2), subscribe("g", &[1]), subscribe("h", &[1])]);
    assert_eq!(start_at(&metadata, 1, 1), Some(StartAt::Configured));
    assert_eq!(start_at(&metadata, 1, 2), Some(StartAt::Earliest));
    let later = metadata.share_group("h").unwrap().start(topic_id(1), PartitionId::new(2));
    assert_eq!(later.unwrap().at, StartAt::Configured);
}

/// Kafka once refused that (KAFKA-19662).
#[test]
fn a_reset_creates_the_group_and_touches_only_its_partition() {
    let mut metadata = after([reset("g", &[(1, 0, 7)])]);
    let (first, other) = (start(&metadata, 1, 0).unwrap(), start(&metadata, 1, 1).unwrap());
    assert_eq!((first.at, other.at), (StartAt::Offset(7), StartAt::Configured));
    accept(&mut metadata, reset("g", &[(1, 0, 7)]));
    assert!(start(&metadata, 1, 0).unwrap().reset > first.reset, "the same offset is a new beginning");
    assert_eq!(start(&metadata, 1, 1), Some(other));
    accept(&mut metadata, reset("g", &[(1, 0, OffsetReset::CONFIGURED)]));
    assert_eq!(start_at(&metadata, 1, 0), Some(StartAt::Configured));
}

#[test]
fn a_refused_change_creates_no_group() {
    let metadata = after([]);
    for (topic, partition) in [(1, 2), (3, 0), (99, 0)] {
        let unknown =
            GroupRefused::UnknownPartition { topic: topic_id(topic), partition: PartitionId::new(partition) };
        assert_eq!(refusal(&metadata, reset("g", &[(1, 0, 0), (topic, partition, 0)])), unknown);
    }
    assert_eq!(refusal(&metadata, reset("g", &[(1, 0, -2)])), GroupRefused::BadOffset { offset: -2 });
    assert_eq!(refusal(&metadata, delete_offsets("g", 1)), GroupRefused::Unknown);
    assert_eq!(refusal(&metadata, change("g", GroupChange::Delete)), GroupRefused::Unknown);
    for name in [String::new(), "x".repeat(MAX_GROUP_NAME_BYTES + 1)] {
        assert_eq!(refusal(&metadata, subscribe(&name, &[1])), GroupRefused::BadName);
    }
}

#[test]
fn a_group_or_a_topic_that_is_created_again_starts_anew() {
    let mut metadata =
        after([configure("g", &[("share.delivery.count.limit", "3")]), reset("g", &[(1, 0, 7)])]);
    let (number, before) = (metadata.share_group("g").unwrap().number, start(&metadata, 1, 0).unwrap());
    accept(&mut metadata, change("g", GroupChange::Delete));
    accept(&mut metadata, subscribe("g", &[1]));
    let again = start(&metadata, 1, 0).unwrap();
    assert!(again.reset > before.reset && again.at == StartAt::Configured);
    assert_eq!(metadata.share_group_by_number(number), None);
    assert_eq!(metadata.group_configs("g").delivery_count_limit, 3, "configs outlive their group");

    accept(&mut metadata, delete("jobs"));
    accept(&mut metadata, create("jobs", 4, &[&[1]]));
    assert_eq!(metadata.share_group("g").unwrap().topics().len(), 0);
}

#[test]
fn a_recovery_skips_the_numbers_that_it_may_have_forgotten() {
    let mut metadata = after([]);
    apply_noop(&mut metadata, RECOVERY_TERM.as_u64());
    accept(&mut metadata, subscribe("g", &[1]));
    assert!(metadata.share_group("g").unwrap().number > 1_000_000_000_000);
}

#[test]
fn below_level_9_nothing_about_groups_is_written() {
    let mut metadata = cluster(FeatureLevel::CONSUMER_GROUPS);
    let (needs, level) = (FeatureLevel::SHARE_GROUPS, metadata.level());
    for command in [subscribe("g", &[1]), configure("g", &[])] {
        let response = metadata.apply_encoded(metadata.changed_at().next(), &command.encode());
        assert_eq!(response, Ok(Response::TooNew { needs, level }));
    }
    apply_noop(&mut metadata, RECOVERY_TERM.as_u64());
    let mut bytes = metadata.encode().to_vec();
    assert_eq!(Metadata::decode(&bytes), Ok(metadata));
    bytes[0] = 7;
    assert!(Metadata::decode(&bytes).is_ok(), "level 7 has the same parts");
}

#[test]
fn below_level_10_a_topic_has_at_most_100_share_groups() {
    let mut metadata = after((0..100).map(|n| subscribe(&n.to_string(), &[1])));
    let full = GroupRefused::TooManyReaders { topic: name("jobs") };
    assert_eq!(refusal(&metadata, subscribe("g", &[2, 1])), full);
    assert_eq!(refusal(&metadata, reset("g", &[(1, 0, 0)])), full);
    accept(&mut metadata, reset("0", &[(1, 0, 0)]));
    accept(&mut metadata, delete_offsets("0", 1));
    accept(&mut metadata, subscribe("g", &[1]));
}

#[test]
fn below_level_10_groups_and_their_configs_have_a_bound() {
    let limit = [("share.delivery.count.limit", "3")];
    let groups = (0..10_000).map(|n| subscribe(&n.to_string(), &[]));
    let mut metadata = after(groups.chain((0..10_000).map(|n| configure(&n.to_string(), &limit))));
    assert_eq!(refusal(&metadata, subscribe("g", &[])), GroupRefused::TooManyGroups);
    assert_eq!(refusal(&metadata, configure("g", &limit)), GroupRefused::TooManyConfigured);
    accept(&mut metadata, subscribe("0", &[1]));
    accept(&mut metadata, change("0", GroupChange::Configs(vec![ConfigChange::delete(limit[0].0)])));
    accept(&mut metadata, configure("g", &limit));
}

#[test]
fn below_level_10_resets_have_a_bound() {
    let all: Vec<_> = (0..999).map(|partition| (4, partition, 0)).collect();
    let groups = (0..100).map(|n| reset(&n.to_string(), &all));
    let mut metadata = after([create("wide", 4, &[&[1][..]; 999])].into_iter().chain(groups));
    assert_eq!(refusal(&metadata, subscribe("g", &[1])), GroupRefused::TooManyStarts);
    accept(&mut metadata, reset("0", &all));
    accept(&mut metadata, delete("wide"));
    accept(&mut metadata, subscribe("g", &[1]));
}

#[test]
fn idle_share_groups_lock_no_new_one_out() {
    let mut metadata = cluster(FeatureLevel::CLUSTER_CONFIGS);
    (0..10_001).for_each(|n| accept(&mut metadata, subscribe(&n.to_string(), &[1])));
    assert_eq!(metadata.share_groups_of(topic_id(1)).count(), 10_001);
    assert_eq!(metadata.check_invariants(), Ok(()));
}

#[test]
fn expiry_takes_a_group_with_its_configs_but_not_a_later_one_of_its_name() {
    let mut metadata = cluster(FeatureLevel::CLUSTER_CONFIGS);
    let configs = || configure("g", &[("share.delivery.count.limit", "3")]);
    accept(&mut metadata, configs());
    accept(&mut metadata, subscribe("g", &[1]));
    let expire = change("g", GroupChange::Expire(metadata.share_group("g").map(|group| group.number)));
    assert_eq!(expire.level(), FeatureLevel::CLUSTER_CONFIGS);
    assert_eq!(refusal(&metadata, change("g", GroupChange::Expire(None))), GroupRefused::Unknown);
    accept(&mut metadata, expire.clone());
    assert_eq!((metadata.share_groups().len(), metadata.configured_groups().len()), (0, 0));

    accept(&mut metadata, configs());
    accept(&mut metadata, change("g", GroupChange::Expire(None)));
    assert_eq!(metadata.configured_groups().len(), 0);
    accept(&mut metadata, subscribe("g", &[1]));
    assert_eq!(refusal(&metadata, expire), GroupRefused::Unknown);
}

#[test]
fn configs_count_before_their_group_exists() {
    let seconds = Duration::from_secs;
    let defaults = GroupConfigs {
        lock_duration: seconds(30),
        delivery_count_limit: 5,
        is_ordered: false,
        holds_failed: false,
        max_blocked_ranges: 100_000,
        is_paused: false,
        limits: DeliveryLimits::default(),
        delivers_before_promotion: None,
        max_record_locks: 2000,
        max_fetch_records: None,
        retry_jitter_percent: 0,
        max_delayed_records: 1_000_000,
        max_backoff_records: 10_000,
        retry_backoff: seconds(0),
        retry_backoff_max: seconds(900),
        is_renew_enabled: true,
        reads_committed: false,
        auto_offset_reset: AutoOffsetReset::Latest,
        dead_letter_topic: None,
        copies_dead_letters: false,
        share_session_timeout: seconds(45),
        share_heartbeat_interval: seconds(1),
        consumer_session_timeout: seconds(45),
        consumer_heartbeat_interval: seconds(1),
    };
    let values = [
        ("share.record.lock.duration.ms", " 1000 "),
        ("share.delivery.count.limit", "10"),
        ("share.partition.max.record.locks", "100"),
        ("share.partition.max.delayed.records", "7"),
        ("share.retry.backoff.ms", "2000"),
        ("share.retry.backoff.max.ms", "3000"),
        ("share.renew.acknowledge.enable", "FALSE"),
        ("share.isolation.level", "read_committed"),
        ("share.auto.offset.reset", "by_duration:PT1M"),
        ("errors.deadletterqueue.topic.name", "dlq.jobs"),
        ("errors.deadletterqueue.copy.record.enable", "true"),
        ("share.session.timeout.ms", "2000"),
        ("share.heartbeat.interval.ms", "100"),
        ("consumer.session.timeout.ms", "60000"),
        ("consumer.heartbeat.interval.ms", "15000"),
        ("share.fetch.max.records", "4"),
        ("share.retry.backoff.jitter.percent", "20"),
    ];
    let set = GroupConfigs {
        lock_duration: seconds(1),
        delivery_count_limit: 10,
        is_ordered: false,
        holds_failed: false,
        max_blocked_ranges: 100_000,
        is_paused: false,
        limits: DeliveryLimits::default(),
        delivers_before_promotion: None,
        max_record_locks: 100,
        max_fetch_records: Some(4),
        retry_jitter_percent: 20,
        max_delayed_records: 7,
        max_backoff_records: 7,
        retry_backoff: seconds(2),
        retry_backoff_max: seconds(3),
        is_renew_enabled: false,
        reads_committed: true,
        auto_offset_reset: AutoOffsetReset::ByDuration(seconds(60)),
        dead_letter_topic: Some(name("dlq.jobs")),
        copies_dead_letters: true,
        share_session_timeout: seconds(2),
        share_heartbeat_interval: Duration::from_millis(100),
        consumer_session_timeout: seconds(60),
        consumer_heartbeat_interval: seconds(15),
    };
    let metadata = after([configure("g", &values)]);
    assert_eq!((metadata.group_configs("g"), metadata.group_configs("other")), (set, defaults));
    assert_eq!((metadata.share_group("g"), metadata.configured_groups().collect()), (None, vec!["g"]));
}

#[test]
fn an_invalid_config_changes_nothing() {
    let (metadata, long) = (after([]), "x".repeat(256));
    let invalid: [&[(&str, &str)]; 9] = [
        &[("share.delivery.count.limit", "3"), ("unknown", "1")],
        &[("share.record.lock.duration.ms", "999")],
        &[("share.delivery.count.limit", "1001")],
        &[("share.auto.offset.reset", "EARLIEST")],
        &[("errors.deadletterqueue.topic.name", "__mine")],
        &[("errors.deadletterqueue.topic.name", "a b")],
        &[("share.session.timeout.ms", "5000"), ("share.heartbeat.interval.ms", "5000")],
        &[("consumer.session.timeout.ms", "2000"), ("consumer.heartbeat.interval.ms", "3000")],
        &[("streams.rack.aware.assignment.tags", &long)],
    ];
    for values in invalid {
        assert!(matches!(refusal(&metadata, configure("g", values)), GroupRefused::Setting(_)), "{values:?}");
    }
}

#[test]
fn limits_need_level_15_and_one_job_for_each_partition() {
    for (config, one, two) in
        [("share.delivery.rate.limit", "1/s", "2/h"), ("share.max.running.records", "1", "2")]
    {
        assert_eq!(configure("g", &[(config, two)]).level(), FeatureLevel::SAFE_QUEUES);
        assert!(cluster(FeatureLevel::HELD_JOBS).check_config_level(config, two).is_err());

        let why = format!(
            "invalid value '{one}' for {config}: use at least 2 jobs, because the limit is divided among 2 partitions"
        );
        let mut metadata = cluster(FeatureLevel::SAFE_QUEUES);
        accept(&mut metadata, configure("g", &[(config, one)]));
        assert_eq!(refusal(&metadata, subscribe("g", &[1])).to_string(), why);

        accept(&mut metadata, configure("g", &[(config, two)]));
        accept(&mut metadata, subscribe("g", &[1, 2]));
        assert_eq!(refusal(&metadata, configure("g", &[(config, one)])).to_string(), why);

        accept(&mut metadata, add_partition(2, 1));
        refuse(&metadata, add_partition(2, 2));
    }
}

#[test]
fn the_table_is_sorted_and_takes_its_own_defaults() {
    assert!(GROUP_CONFIGS.is_sorted_by(|one, next| one.name < next.name));
    let defaults: Vec<_> =
        GROUP_CONFIGS.iter().map(|it| ConfigChange::set(it.name, &it.default_value())).collect();
    assert_eq!(
        GroupSettings::default().altered(&defaults).unwrap().configs(&Default::default()),
        GroupConfigs::default()
    );
}

/// What level 9 adds: commands with their responses, and the state after them. Never change this file.
const VERSION_9: &str = include_str!("version-9-groups.txt");

#[test]
fn the_groups_of_level_9_are_read_and_written_alike() {
    let history = [
        configure("g", &[("share.auto.offset.reset", "earliest"), ("share.delivery.count.limit", "3")]),
        configure("g", &[("unknown", "")]),
        subscribe("g", &[1, 2]),
        reset("g", &[(1, 1, 300)]),
        reset("h", &[(2, 0, -1)]),
        reset("h", &[(2, 1, 0)]),
        delete_offsets("g", 2),
        subscribe("gone", &[]),
        change("gone", GroupChange::Delete),
        change("gone", GroupChange::Delete),
    ];
    let (mut metadata, mut written) = (after([]), String::new());
    for command in history {
        assert_eq!(Command::decode(&command.encode(), metadata.level()), Ok(command.clone()));
        written += &format!("{} {}\n", hex(&command.encode()), hex(&apply(&mut metadata, command).encode()));
    }
    written += &format!("{}\n", hex(&metadata.encode()));
    assert_eq!(written, VERSION_9);
    assert_eq!(Metadata::decode(&metadata.encode()), Ok(metadata));
}

fn any_command() -> impl Strategy<Value = Command> {
    let (name, topic) = (|| prop_oneof![3 => Just("g"), 1 => Just("h")], || 1u128..5);
    prop_oneof![
        4 => (name(), vec(topic(), 0..3)).prop_map(|(name, topics)| subscribe(name, &topics)),
        4 => (name(), vec((topic(), 0u32..3, -2i64..9), 0..3)).prop_map(|(name, all)| reset(name, &all)),
        2 => (name(), topic()).prop_map(|(name, topic)| delete_offsets(name, topic)),
        1 => name().prop_map(|name| change(name, GroupChange::Delete)),
        1 => (name(), 1u8..4).prop_map(|(name, n)| configure(name, &[("share.delivery.count.limit", &n.to_string())])),
        2 => (topic(), 1u32..3).prop_map(|(topic, first)| add_partition(topic, first)),
        1 => Just(delete("mails")),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn a_start_changes_only_with_a_higher_number(commands in vec(any_command(), 0..40)) {
        let mut metadata = after([]);
        let mut highest = [[0; 3]; 2];
        for command in commands {
            let before = metadata.clone();
            if properties::is_refusal(&apply(&mut metadata, command)) {
                prop_assert_eq!(&metadata, &before);
            }
            prop_assert_eq!(metadata == before, metadata.changed_at() == before.changed_at());
            for (topic, partition) in [(1, 0), (1, 1), (1, 2), (2, 0), (2, 1)] {
                let now = start(&metadata, topic, partition);
                if let Some(now) = now.filter(|_| now != start(&before, topic, partition)) {
                    let highest = &mut highest[topic as usize - 1][partition as usize];
                    prop_assert!(now.reset > std::mem::replace(highest, now.reset));
                }
            }
        }
        prop_assert_eq!(Metadata::decode(&metadata.encode()), Ok(metadata));
    }

    #[test]
    fn damaged_groups_decode_to_valid_ones_or_not_at_all(
        commands in vec(any_command(), 10..20), from_end in 1usize..60, byte: u8,
    ) {
        let mut metadata = after([]);
        commands.into_iter().for_each(|command| drop(apply(&mut metadata, command)));
        let mut bytes = metadata.encode().to_vec();
        let place = bytes.len() - from_end;
        bytes[place] = byte;
        if let Ok(decoded) = Metadata::decode(&bytes) {
            prop_assert_eq!(decoded.check_invariants(), Ok(()));
        }
    }
}

#[test]
fn the_sources_of_a_dead_letter_topic_follow_the_configs() {
    let mut metadata = cluster(FeatureLevel::CLUSTER_CONFIGS);
    for (group, letters) in [("b", "dead"), ("a", "dead"), ("c", "dead"), ("d", "dead"), ("c", "dead2")] {
        accept(&mut metadata, configure(group, &[("errors.deadletterqueue.topic.name", letters)]));
    }
    accept(&mut metadata, change("d", GroupChange::Expire(None)));

    assert_eq!(metadata.dead_letter_sources("dead").collect::<Vec<_>>(), ["a", "b"]);
    assert_eq!(metadata.dead_letter_sources("dead2").collect::<Vec<_>>(), ["c"]);
}
