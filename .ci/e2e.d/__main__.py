"""Runs the end-to-end tests against real processes. Start it with .ci/e2e."""

import argparse
import importlib
import multiprocessing
import os
import shutil
import signal
import sys
import tempfile
import traceback

sys.dont_write_bytecode = True

from report import Failed, Report  # noqa: E402
from stage import Stage  # noqa: E402

POINTS = {
    "dev": "dev",
    "dev-broken": "dev_broken",
    "leaders": "leaders_killed",
    "restart": "all_killed",
    "atms": "atms",
    "durability": "durability",
    "abuse": "abuse",
    "cut": "cut_off",
    "kills": "killed_often",
    "damage": "damaged",
    "full-disk": "disk_full",
    "disk-space": "disk_space",
    "file-systems": "file_systems",
    "links": "links_broken",
    "lasting-cuts": "lasting_cuts",
    "lost-logs": "lost_logs",
    "wiped": "wiped",
    "lost-majority": "lost_majority",
    "broker-lost": "broker_lost",
    "maintained": "maintained",
    "old-disks": "old_disks",
    "old-bucket": "old_bucket",
    "upgrade": "upgraded",
    "managers": "managers_killed",
    "manager-stalled": "manager_stalled",
    "behind": "managers_behind",
    "greedy": "greedy",
    "small-memory": "small_memory",
    "connection-limits": "connection_limits",
    "malformed": "malformed",
    "groups": "groups",
    "consumer-protocol": "consumer_protocol",
    "share-groups": "share_groups",
    "group-expiry": "group_expiry",
    "job-queue-http": "job_queue_http",
    "example-workers": "example_workers",
    "job-faults": "job_faults",
    "follower-fetch": "follower_fetch",
    "faults": "faults",
    "retention": "retention",
    "compaction": "compaction",
    "transactions": "transactions",
    "transactional-ids": "transactional_ids",
    "admin": "admin",
    "differential": "differential",
    "interface": "interface",
    "clients": "clients",
    "frameworks": "frameworks",
    "restored": "restored",
    "exactly-once": "exactly_once",
    "flink": "flink",
    "connect-source": "connect_source",
    "debezium": "debezium",
    "mirror": "mirrored",
    "move-in": "move_in",
    "standby": "standby",
    "link-kafka2": "link_kafka2",
    "link-sources": "link_sources",
    "link-clients": "link_clients",
    "link-buckets": "link_buckets",
    "copy-back": "copy_back",
    "link-drill": "link_drill",
    "link-drill-short": "link_drill_short",
    "s3": "s3",
    "clouds": "clouds",
    "backup": "backup",
    "tiered": "tiered",
    "backup-faults": "backup_faults",
    "backup-drill": "backup_drill",
    "backup-timelines": "backup_timelines",
    "backup-restores": "backup_restores",
    "backup-undo": "backup_undo",
    "backup-status": "backup_status",
    "cold-copy": "cold_copy",
    "own-client": "own_client",
    "verify": "checked",
    "outside": "outside",
    "secured": "secured",
    "http": "over_http",
    "monitored": "monitored",
    "unwell": "unwell",
    "console": "console",
    "console-data": "console_data",
    "schemas": "with_schemas",
    "random-schemas": "random_schemas",
    "apicurio": "apicurio",
    "dashboard": "dashboard",
    "serve": "served",
    "standalone": "standalone",
    "settings": "settings",
    "habits": "habits",
    "scarce-cpu": "scarce_cpu",
    "aging": "aging",
    "large": "large",
    "power-cuts": "power_cuts",
}
# Points that take much time. .ci/long runs them.
ONLY_BY_NAME = ["frameworks", "restored", "exactly-once", "flink", "connect-source", "scarce-cpu", "mirror", "upgrade"]
ONLY_BY_NAME += ["transactional-ids", "consumer-protocol", "share-groups", "job-faults", "follower-fetch"]
ONLY_BY_NAME += ["job-queue-http", "disk-space", "group-expiry", "own-client", "move-in", "standby", "clouds"]
ONLY_BY_NAME += ["aging", "large", "power-cuts", "lasting-cuts", "s3", "backup", "tiered", "backup-faults"]
ONLY_BY_NAME += ["backup-drill", "backup-timelines", "backup-restores", "backup-undo", "backup-status"]
ONLY_BY_NAME += ["link-drill", "link-kafka2", "link-sources", "link-clients", "link-buckets", "copy-back", "debezium"]
ONLY_BY_NAME += ["apicurio"]


class OutOfTime(Exception):
    """The point exceeded its time limit."""


def main():
    points = {name: importlib.import_module(f"points.{module}") for name, module in POINTS.items()}
    words = argparse.ArgumentParser(
        prog=".ci/e2e",
        formatter_class=argparse.RawDescriptionHelpFormatter,
        description="End-to-end tests with real processes. Without a name, it runs all points"
        f" but {', '.join(ONLY_BY_NAME)}:\n\n"
        + "\n".join(f"  {name:10} {point.TITLE}" for name, point in points.items()),
        epilog="Environment: E2E_BIN=DIR takes the programs from DIR. E2E_KEEP=1 keeps data and logs.",
    )
    words.add_argument("points", nargs="*", metavar="POINT", choices=[[], *points], help="the points to run")
    words.add_argument("--no-build", action="store_true", help="use the programs that are already built")
    words.add_argument("--jobs", type=int, default=1, metavar="N", help="run N points at the same time")
    flags = words.parse_args()
    chosen = flags.points or [name for name in points if name not in ONLY_BY_NAME]

    packages = {"kcat": "kcat", "strace": "strace", "chromedriver": "chromium-driver"}
    lacking = [package for tool, package in packages.items() if shutil.which(tool) is None]
    if lacking:
        sys.exit(f"missing: {', '.join(lacking)}\nHint: apt-get install {' '.join(lacking)}")
    signal.signal(signal.SIGTERM, _stopped)
    signal.signal(signal.SIGALRM, _out_of_time)
    report = Report()
    for part in play_all([(name, points[name].__name__) for name in chosen], flags.jobs):
        report.add(part)
    report.summary()
    return 1 if report.failed else 0


def play_all(chosen, jobs):
    """Plays the points, and yields a report of each."""
    if jobs == 1:
        for name, module in chosen:
            report = Report()
            play(report, name, sys.modules[module])
            yield report
        return
    # Each gets a process, because it has a time limit of its own.
    with multiprocessing.get_context("fork").Pool(jobs, maxtasksperchild=1) as pool:
        played = pool.imap_unordered(play_apart, chosen)
        pool.close()
        for text, report in played:
            print(text, end="", flush=True)
            yield report
        pool.join()


def play_apart(point):
    """Plays a point in a process of its own. Returns what it has printed, and its results."""
    name, module = point
    report = Report()
    with tempfile.TemporaryFile("w+") as output:
        # Also what libraries and the tests' own programs print.
        os.dup2(output.fileno(), 1)
        os.dup2(output.fileno(), 2)
        play(report, name, sys.modules[module])
        sys.stdout.flush()
        output.seek(0)
        return output.read(), report


def play(report, name, point):
    report.point = name
    report.say(f"====  {name}: {point.TITLE}")
    Stage.count_failures = lambda: report.failed
    with Stage(f"point-{name}") as stage:
        signal.alarm(point.SECONDS)
        try:
            point.play(stage, report)
        except Failed:
            pass  # `Report` has counted it.
        except Exception as error:
            report.check("the test completes", False, f"{type(error).__name__}: {error}")
            traceback.print_exc(file=sys.stdout)
        finally:
            signal.alarm(0)


def _stopped(*_):
    sys.exit("stopped by SIGTERM")


def _out_of_time(*_):
    raise OutOfTime("the point exceeded its time limit")


if __name__ == "__main__":
    sys.exit(main())
