//! Marks and demotions, from the syncs of each broker to the commands of the managers.

use raft_core::NodeId;

use super::*;
use crate::reassign::disk_health::{DiskHealth, Syncs};
use crate::state::Fitness;
use crate::testing::{apply, create, newest_cluster};

const ONE: BrokerId = NodeId::new(1);
const SECOND: Duration = Duration::from_secs(1);

/// What a broker's disk does.
#[derive(Clone, Copy)]
enum Disk {
    /// Each sync takes so many milliseconds.
    Takes(u64),
    Idle,
    Hangs,
    /// The broker sends no report.
    Down,
}
use Disk::{Down, Hangs, Idle, Takes};

const FAST: Disk = Takes(2);

/// Brokers 1 to 3 share a partition. Broker 4 has no replica.
struct Cluster {
    metadata: Metadata,
    demotions: Demotions,
    disks: [DiskHealth; 4],
    now_ms: i64,
    commands: Vec<Command>,
}

impl Cluster {
    fn new() -> Self {
        Self {
            metadata: newest_cluster(4, &[create("lines", 7, &[&[1, 2, 3]])]),
            demotions: Demotions::default(),
            disks: Default::default(),
            now_ms: 0,
            commands: Vec::new(),
        }
    }

    fn run(&mut self, seconds: u32, disks: [Disk; 4]) {
        for _ in 0..seconds {
            self.now_ms += 1_000;
            let alerts = self.reports(disks);
            self.demotions.look(&self.metadata, &alerts, SECOND);

            for command in self.demotions.due(&self.metadata, &alerts, self.now_ms) {
                self.commands.push(command.clone());
                apply(&mut self.metadata, command);
            }
        }
    }

    fn reports(&mut self, disks: [Disk; 4]) -> BTreeMap<BrokerId, Alerts> {
        let mut alerts = BTreeMap::new();
        for ((id, health), disk) in (1..).zip(&mut self.disks).zip(disks) {
            let syncs = match disk {
                Takes(millis) => {
                    let ended = 1_000_u64.div_ceil(millis);
                    Syncs { ended, time: Duration::from_millis(ended * millis), is_stalled: false }
                }
                Idle => Syncs::default(),
                Hangs => Syncs { is_stalled: true, ..Syncs::default() },
                Down => continue,
            };
            health.observe(SECOND, syncs);
            alerts.insert(NodeId::new(id), health.add_to(Alerts::default()));
        }
        alerts
    }

    fn has_demoted(&self) -> bool {
        self.commands.iter().any(|command| matches!(command, Command::Demote { .. }))
    }

    /// Lets broker 1 be demoted, and returns after how many seconds of fast syncs the demotion ends.
    fn relapse(&mut self) -> u32 {
        self.run(12, [Takes(800), FAST, FAST, FAST]);
        let mut seconds = 0;
        while self.metadata.demotion(ONE).is_some() {
            self.run(1, [FAST; 4]);
            seconds += 1;
        }
        self.run(1, [FAST; 4]);
        seconds
    }
}

#[test]
fn a_disk_that_delays_no_commit_is_marked_but_its_broker_is_not_demoted() {
    for millis in [300, 450, 600] {
        let mut cluster = Cluster::new();
        cluster.run(3, [Takes(millis), FAST, FAST, FAST]);
        assert_eq!(cluster.metadata.fitness(ONE), Fitness::UnfitToReceive);

        cluster.run(100, [Takes(millis), FAST, FAST, FAST]);
        cluster.run(60, [FAST; 4]);
        let marks = [true, false].map(|is_slow| Command::MarkSlowDisk { broker: ONE, is_slow });
        assert_eq!(cluster.commands, marks);
    }
}

#[test]
fn a_short_stall_marks_a_disk_for_10_seconds_and_a_shorter_one_changes_nothing() {
    let mut cluster = Cluster::new();
    cluster.run(2, [Hangs, FAST, FAST, FAST]);
    cluster.run(1, [FAST; 4]);
    assert_eq!(cluster.commands, []);

    cluster.run(3, [Hangs, FAST, FAST, FAST]);
    cluster.run(9, [Idle; 4]);
    assert!(cluster.metadata.has_slow_disk(ONE));
    cluster.run(1, [Idle; 4]);
    assert_eq!(cluster.metadata.fitness(ONE), Fitness::Fit);
}

#[test]
fn a_broker_is_demoted_only_while_the_brokers_of_its_partitions_are_fast() {
    let slow = Takes(800);
    for (disks, is_demoted) in [
        ([slow, FAST, FAST, FAST], true),
        ([slow, FAST, Idle, Down], true),
        ([slow, FAST, FAST, Takes(400)], true),
        ([slow, FAST, Takes(150), FAST], false),
        ([slow, FAST, Down, FAST], false),
        ([slow, Idle, Idle, FAST], false),
        ([slow; 4], false),
    ] {
        let mut cluster = Cluster::new();
        cluster.run(30, disks);
        assert_eq!(cluster.has_demoted(), is_demoted, "{:?}", cluster.commands);
    }
}

#[test]
fn no_broker_is_demoted_if_the_disks_become_slow_and_well_one_after_the_other() {
    for slow in [Takes(400), Takes(800)] {
        let mut cluster = Cluster::new();
        cluster.run(4, [slow, FAST, FAST, FAST]);
        cluster.run(4, [slow, slow, FAST, FAST]);
        cluster.run(60, [slow; 4]);
        cluster.run(20, [slow, FAST, FAST, FAST]);
        cluster.run(100, [FAST; 4]);

        assert!(!cluster.has_demoted(), "{:?}", cluster.commands);
        assert_eq!(cluster.metadata.slow_disks().count(), 0);
    }
}

#[test]
fn a_demotion_outlasts_missing_reports_and_slow_partners() {
    let mut cluster = Cluster::new();
    cluster.run(12, [Takes(800), FAST, FAST, FAST]);
    cluster.run(100, [Down, FAST, FAST, FAST]);
    cluster.run(100, [Takes(400); 4]);
    assert_eq!(cluster.metadata.demotion(ONE), Some(Demotion::SlowDisk));
}

#[test]
fn repeated_demotions_last_twice_as_long_until_an_hour_passes_without_one() {
    let mut cluster = Cluster::new();
    let minutes = [(); 7].map(|()| cluster.relapse().div_ceil(60));
    assert_eq!(minutes, [1, 2, 4, 8, 16, 32, 32]);

    cluster.run(3_600, [FAST; 4]);
    assert_eq!(cluster.relapse(), 60);
}

#[test]
fn a_hanging_disk_counts_as_away_until_it_syncs_again() {
    let mut cluster = Cluster::new();
    cluster.run(11, [Hangs, FAST, Down, FAST]);
    assert_eq!(cluster.metadata.fitness(ONE), Fitness::Hanging);

    cluster.run(1, [FAST; 4]);
    assert_eq!(cluster.metadata.fitness(ONE), Fitness::UnfitToReceive);
    cluster.run(60, [FAST; 4]);
    assert_eq!(cluster.metadata.fitness(ONE), Fitness::Fit);
}

#[test]
fn maintenance_outranks_a_hanging_disk_and_ends_at_its_time_even_if_the_broker_is_down() {
    let mut cluster = Cluster::new();
    let maintenance = Some(Demotion::Maintenance { until_ms: 21_000 });
    apply(&mut cluster.metadata, Command::Demote { broker: ONE, before: None, after: maintenance });

    cluster.run(20, [Hangs, FAST, FAST, FAST]);
    assert_eq!(cluster.metadata.demotion(ONE), maintenance);
    cluster.run(1, [Down, FAST, FAST, FAST]);
    assert_eq!(cluster.metadata.demotion(ONE), None);
}
