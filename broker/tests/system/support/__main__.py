"""Runs the end-to-end tests against real processes. Start it with .ci/e2e."""

import argparse
import os
import sys

sys.dont_write_bytecode = True

from stage import repository  # noqa: E402

TESTS = repository() / "broker/tests/system"
# The short names that scripts and documents use. A new test needs no entry.
POINTS = {
    "leaders": "replication/test_killed_leaders.py",
    "restart": "replication/test_whole_cluster_killed.py",
    "kills": "replication/test_random_kills.py",
    "cut": "replication/test_isolated_leader.py",
    "links": "replication/test_broken_connections.py",
    "lasting-cuts": "replication/test_lasting_partitions.py",
    "managers": "replication/test_killed_managers.py",
    "manager-stalled": "replication/test_stalled_manager.py",
    "behind": "replication/test_metadata_catch_up.py",
    "follower-fetch": "replication/test_follower_fetch.py",
    "atms": "replication/test_atms.py",
    "durability": "storage/test_durability.py",
    "damage": "storage/test_damaged_record.py",
    "full-disk": "storage/test_full_disk.py",
    "copies-fit": "storage/test_copies_fit.py",
    "only-copy": "storage/test_only_copy.py",
    "fault-drill": "storage/test_fault_drill.py",
    "fault-drill-short": "storage/test_short_fault_drill.py",
    "disk-space": "storage/test_disk_space.py",
    "file-systems": "storage/test_file_systems.py",
    "lost-logs": "storage/test_lost_logs.py",
    "power-cuts": "storage/test_power_cuts.py",
    "retention": "storage/test_retention.py",
    "compaction": "storage/test_compaction.py",
    "wiped": "operations/test_wiped_broker.py",
    "lost-majority": "operations/test_lost_majority.py",
    "broker-lost": "operations/test_dead_broker.py",
    "maintained": "operations/test_rolling_restart_and_drain.py",
    "cold-copy": "operations/test_cold_copy.py",
    "serve": "operations/test_growing_cluster.py",
    "settings": "operations/test_runtime_settings.py",
    "outside": "operations/test_external_clients.py",
    "monitored": "monitoring/test_metrics.py",
    "unwell": "monitoring/test_hidden_problems.py",
    "dashboard": "monitoring/test_dashboard.py",
    "old-disks": "upgrades/test_old_disks.py",
    "old-bucket": "upgrades/test_old_bucket.py",
    "upgrade": "upgrades/test_rolling_upgrade.py",
    "interface": "upgrades/test_recorded_interface.py",
    "dev": "commands/test_dev_cluster.py",
    "ephemeral": "commands/test_ephemeral_nodes.py",
    "dev-broken": "commands/test_dev_faults.py",
    "standalone": "commands/test_separate_programs.py",
    "habits": "commands/test_familiar_spellings.py",
    "verify": "commands/test_commands_during_kills.py",
    "own-client": "commands/test_against_apache_kafka.py",
    "greedy": "limits/test_greedy_clients.py",
    "small-memory": "limits/test_small_memory.py",
    "connection-limits": "limits/test_connection_limits.py",
    "scarce-cpu": "limits/test_scarce_cpu.py",
    "aging": "limits/test_aging.py",
    "large": "limits/test_large_deployment.py",
    "sqs-suites": "sqs/suites/test_public_suites.py",
    "abuse": "security/test_abused_ports.py",
    "malformed": "security/test_malformed_requests.py",
    "secured": "security/test_tls_sasl_and_acls.py",
    "groups": "groups/test_classic_groups.py",
    "faults": "groups/test_random_faults.py",
    "consumer-protocol": "groups/test_consumer_protocol.py",
    "share-groups": "groups/test_share_groups.py",
    "group-expiry": "groups/test_expiry.py",
    "job-queue-http": "queues/test_http_workers.py",
    "example-workers": "queues/test_example_workers.py",
    "job-faults": "queues/test_job_faults.py",
    "worker-commands": "queues/test_worker_commands.py",
    "worker-drill": "queues/test_worker_drill.py",
    "http": "queues/test_http_gateway.py",
    "transactions": "transactions/test_clients_and_operators.py",
    "transactional-ids": "transactions/test_many_transactional_ids.py",
    "exactly-once": "transactions/test_exactly_once.py",
    "admin": "compatibility/test_admin_tools.py",
    "differential": "compatibility/test_kafka_responses.py",
    "clients": "compatibility/test_client_libraries.py",
    "frameworks": "compatibility/test_streams_connect_and_spring.py",
    "restored": "compatibility/test_framework_state.py",
    "flink": "compatibility/test_flink.py",
    "connect-source": "compatibility/test_connect_source.py",
    "debezium": "compatibility/test_debezium.py",
    "mirror": "compatibility/test_mirror_maker.py",
    "move-in": "link/test_move_in.py",
    "standby": "link/test_standby.py",
    "link-kafka2": "link/test_kafka2_source.py",
    "link-sources": "link/test_difficult_sources.py",
    "link-clients": "link/test_clients_during_cutover.py",
    "link-buckets": "link/test_tiered_topics.py",
    "copy-back": "link/test_copy_back.py",
    "link-drill": "link/test_drill.py",
    "link-drill-short": "link/test_short_drill.py",
    "s3": "backup/test_s3_servers.py",
    "clouds": "backup/test_clouds.py",
    "backup": "backup/test_whole_restore.py",
    "tiered": "backup/test_tiered_storage.py",
    "backup-faults": "backup/test_faults.py",
    "backup-drill": "backup/test_drill.py",
    "backup-streams": "backup/test_kafka_streams.py",
    "backup-timelines": "backup/test_timelines.py",
    "backup-restores": "backup/test_incomplete_restores.py",
    "backup-undo": "backup/test_undo.py",
    "backup-status": "backup/test_status.py",
    "disasters": "cuts/test_streams.py",
    "console": "console/test_cluster_pages.py",
    "console-data": "console/test_data_pages.py",
    "schemas": "schemas/test_registry.py",
    "random-schemas": "schemas/test_random_schemas.py",
    "apicurio": "schemas/test_apicurio.py",
}


def main():
    words = argparse.ArgumentParser(
        prog=".ci/e2e",
        allow_abbrev=False,
        formatter_class=argparse.RawDescriptionHelpFormatter,
        description="Runs pytest on the end-to-end tests in broker/tests/system. Without TEST, -k or -m, it runs all\n"
        "tests that are not marked as long. Other options go to pytest: write those as --option=VALUE.\n\n"
        "Short names:\n" + "\n".join(f"  {name:18} {file}" for name, file in POINTS.items()),
        epilog="Environment: E2E_BIN=DIR takes the programs from DIR. E2E_KEEP=1 keeps data and logs.\n"
        "E2E_CASES=clone,quota runs only test_clone and test_quota of the given files.",
    )
    words.add_argument("points", nargs="*", metavar="TEST", type=locate, help="a short name, or a path such as backup/")
    words.add_argument("--no-build", action="store_true", help="use the programs that are already built")
    words.add_argument("--jobs", type=int, default=1, metavar="N", help="run N tests at the same time")
    words.add_argument("--allow-skips", action="store_true", help="do not fail a test that this machine cannot run")
    words.add_argument("-k", default="", metavar="EXPRESSION", help="select tests by name, as pytest does")
    words.add_argument("-m", default="", metavar="EXPRESSION", help="select tests by marker, as pytest does")
    flags, options = words.parse_known_intermixed_args()

    chosen = flags.points or [str(TESTS)]
    if cases := os.environ.get("E2E_CASES"):
        chosen = []
        for case in cases.split(","):
            found = find_case(case, flags.points)
            if not found:
                words.error(f"E2E_CASES contains '{case}', but none of the given files has a function test_{case}")
            chosen += found

    markers = flags.m or ("" if flags.points or flags.k else "not long")
    options += ["-k", flags.k, "-m", markers]
    if flags.jobs != 1:
        options.append(f"--numprocesses={flags.jobs}")
    if flags.allow_skips:
        options.append("--allow-skips")
    os.execv(sys.executable, [sys.executable, "-B", "-m", "pytest", "--verbose", *chosen, *options])


def locate(name: str) -> str:
    """The argument for pytest that selects a short name, or a path such as `link/test_copy_back.py::test_killed`."""
    path, separator, function = POINTS.get(name, name).partition("::")
    for found in (TESTS / path, repository() / path):
        if found.exists() and found.is_relative_to(TESTS):
            return f"{found}{separator}{function}"
    raise argparse.ArgumentTypeError(f"'{name}' is neither a short name nor a path in broker/tests/system")


def find_case(case: str, paths: list[str]) -> list[str]:
    files = [TESTS / path for path in paths if path.endswith(".py")]
    return [f"{file}::test_{case}" for file in files if f"\ndef test_{case}(" in file.read_text(encoding="utf-8")]


if __name__ == "__main__":
    sys.exit(main())
