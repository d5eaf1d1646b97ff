"""Most disks of a group are lost for good, first those of two brokers, then those of two managers, then all managers'.

The last copy cannot elect a leader, so the groups used to stay stopped. Now an operator lets that copy go on.
"""

import json
import re
import shutil
import time

import pytest

import text
import verify
from clients import PythonProducer, read_all
from cluster import NOT_YET, Cluster
from stage import binary, run
from until import until

TITLE = "two of three disks are lost for good, and the last copy goes on"
SECONDS = 400
TOPIC = "kept"
PARTITIONS = 3
LEFT, LOST = 1, (2, 3)
# A topic whose retention becomes short, and a time in which brokers look for old records twice.
SHORT, RETENTION_RUNS = "short", 11


def play(stage, report):
    cluster = Cluster(stage).start().wait_ready()
    cluster.create_topic(TOPIC, PARTITIONS)
    _lose_brokers(cluster, report)
    _lose_managers(cluster, report)
    _lose_all_managers(cluster, report)


def _lose_brokers(cluster, report):
    lines = text.numbered("first", 100_000)
    client = PythonProducer(cluster.bootstrap, TOPIC, lines, 2_000)
    client.start()
    until("some records are acknowledged", lambda: len(client.acknowledged) > 2_000, 60)
    for node in LOST:
        cluster.brokers[node].kill()
        cluster.data(node).rename(_old(cluster, node))
    client.stop()
    broker = cluster.brokers[LEFT]
    busy = _recover("broker", cluster.data(LEFT), LOST)
    report.check("a broker that runs is not touched", busy.returncode == 2, busy.stderr.strip())
    said = until("the status names the command", lambda: _advice(cluster, "flotilla log recover"), 60)
    report.check("`manager status` names the command", bool(said), said)
    broker.terminate(30)
    before = [cluster.dump(LEFT, TOPIC, part) for part in range(PARTITIONS)]

    shown = _recover("broker", cluster.data(LEFT), LOST)
    report.check("without --yes it only shows the copies", "No group has changed yet" in shown.stdout, shown.stdout)
    report.check("no log has changed", before == [cluster.dump(LEFT, TOPIC, part) for part in range(PARTITIONS)])
    done = _recover("broker", cluster.data(LEFT), LOST, "--yes")
    report.require("the partitions go on with this copy", done.returncode == 0, done.stdout + done.stderr)

    broker.start()
    cluster.wait_led(TOPIC, PARTITIONS)
    read = read_all(cluster.kafka(LEFT), TOPIC, PARTITIONS)
    # The producer may have sent the rest in the meantime.
    short = [part for part, log in enumerate(before) if len(read[part]) < _end(log)]
    report.check_none("every record of the copy can be read", [f"partition {part}" for part in short])
    report.check_none("they are the records that were sent", verify.problems(read, [], sent=lines))
    found = {line for records in read.values() for _, line in records}
    gone = sum(ack.line not in found for ack in list(client.acknowledged))
    report.note("acknowledged records that only the lost disks had", str(gone))

    for node in LOST:
        _old(cluster, node).rename(cluster.data(node))
        cluster.brokers[node].start().expect_exit(74)
    for node in LOST:
        until("a disk that was given up ends its broker", lambda node=node: not cluster.brokers[node].alive, 60)
        said = cluster.brokers[node].log_since().strip().splitlines()[-1]
        refused = cluster.brokers[node].child.returncode == 74 and "declared this disk lost" in said
        report.check(f"the old disk of broker {node} cannot return", refused, said[:300])
        shutil.rmtree(cluster.data(node))
    for node in LOST:
        cluster.brokers[node].start()
        _replace(cluster, report, node)
    cluster.wait_ready()
    logs = [cluster.wait_same_logs(TOPIC, part) for part in range(PARTITIONS)]
    kept = [log.startswith(old) for log, old in zip(logs, before)]
    report.check("all three copies are the same, and begin with the one that was left", all(kept))
    _send(cluster, report, "second")


def _lose_managers(cluster, report):
    left, *lost = reversed(cluster.managers)
    cluster.create_topic(SHORT, 1)
    cluster.wait_led(SHORT, 1)
    client = PythonProducer(cluster.bootstrap, SHORT, text.numbered(SHORT, 10), 1_000)
    client.start()
    client.finish(within=60)
    stale = LOST[0]
    for process in (cluster.managers[left], cluster.brokers[stale]):
        process.terminate(30)
    cluster.create_topic("unknown-to-the-last", 1)
    for via in map(cluster.kafka, set(cluster.brokers) - {stale}):
        until("each broker that runs knows it", lambda via=via: cluster.leaders("unknown-to-the-last", via), 60, ignoring=NOT_YET)
    for node in lost:
        cluster.managers[node].kill()
        shutil.rmtree(cluster.data(node))
    refused = _recover("manager", cluster.data(left), lost, "--yes")
    report.check("the command asks for the metadata of a broker", "--metadata-of" in refused.stderr, refused.stderr.strip())

    # An operator goes on without one all the same, sees that the brokers refuse that, and tries again.
    done = _recover("manager", cluster.data(left), lost, "--no-broker", "--yes")
    report.require("the metadata goes on with the copy of one manager", done.returncode == 0, done.stdout + done.stderr)
    cluster.managers[left].start()
    cluster.brokers[stale].start()
    until("two brokers refuse it", lambda: _advice(cluster, "no longer follows the metadata"), 60)
    until("the third one follows", lambda: "follows the recovered managers" in cluster.brokers[stale].log_since(), 60)
    for process in (cluster.managers[left], *cluster.brokers.values()):
        process.terminate(30)
    newest = _newest_metadata(cluster, set(cluster.brokers) - {stale}, left, lost)
    done = _recover("manager", cluster.data(left), lost, "--metadata-of", newest, "--yes")
    report.require("a second recovery takes over what the first has left out", "omitted that metadata" in done.stdout, done.stdout)
    # Its metadata is outdated now. An empty disk was once the only way out, and its partitions were lost with it.
    for copy in (cluster.data(stale) / "groups").glob("0000000000000000.*"):
        shutil.rmtree(copy)
    for process in (cluster.managers[left], cluster.brokers[LEFT], cluster.brokers[stale]):
        process.start()
    until("it leads alone", lambda: cluster.cluster_page(left).get("leader") == left, 60, ignoring=NOT_YET)
    for node in lost:
        cluster.managers[node].start()
        _replace(cluster, report, node, ask=left)
    report.check("a topic that only the brokers knew is there", bool(cluster.wait_led("unknown-to-the-last", 1)))
    _wait_for_a_stopped_broker(cluster, report, LOST[-1])
    cluster.managers[left].kill()
    until("the new disks elect a leader", lambda: cluster.leading_manager(other_than=left), 60, ignoring=NOT_YET)
    cluster.create_topic("without-the-last", 1)
    cluster.managers[left].start()
    cluster.wait_ready()
    _send(cluster, report, "third")


def _wait_for_a_stopped_broker(cluster, report, stopped):
    """It may know more than the recovered managers. New topics once got its logs, and an old retention deleted records."""

    def waits_for_it_alone():
        said = _advice(cluster, "may have newer metadata")
        return said if said and f"broker {stopped} " in said else None

    def has_deleted():
        describe = ["topic", "describe", SHORT, "--json", "--bootstrap", cluster.kafka(LEFT)]
        (partition,) = json.loads(run([binary("broker"), *describe], within=60).stdout)["partitions"]
        return partition["start"] > 0

    said = until("the other brokers confirm the recovery", waits_for_it_alone, 60)
    report.check("`manager status` names the broker that has not confirmed it", bool(said), said)
    tried = run([binary("broker"), "topic", "create", "too-early", "--bootstrap", cluster.kafka(LEFT)], within=60)
    report.check("no topic is created without that broker", "may have newer metadata" in tried.stderr, tried.stderr.strip())
    alter = ["topic", "alter", SHORT, "--config", "retention.ms=1000", "--bootstrap", cluster.kafka(LEFT)]
    run([binary("broker"), *alter], within=60, check=True)
    time.sleep(RETENTION_RUNS)
    report.check("retention waits for it, too", not has_deleted())
    cluster.brokers[stopped].start()
    report.check("retention goes on when it follows", until("the records are deleted", has_deleted, 60, ignoring=TypeError))


def _lose_all_managers(cluster, report):
    """The backup is older than the newest topic. A broker has the rest."""
    saved, *others = cluster.managers
    cluster.managers[saved].terminate(30)
    backup = cluster.stage.dir / "backup"
    shutil.copytree(cluster.data(saved), backup)
    cluster.managers[saved].start()
    cluster.wait_ready()
    before = {node: _groups(cluster, node) for node in cluster.brokers}
    cluster.create_topic("after-the-backup", 1)
    # Two brokers are enough for a leader. The third can be later.
    until("each broker has its directory", lambda: all(_groups(cluster, n) - old for n, old in before.items()), 60)
    for node in cluster.managers:
        cluster.managers[node].kill()
        shutil.rmtree(cluster.data(node))

    _restore_without_a_broker(cluster, report, backup, saved, others)
    backup.rename(cluster.data(saved))
    for broker in cluster.brokers.values():
        broker.terminate(30)
    newest = _newest_metadata(cluster, cluster.brokers, saved, others, "--moved")
    done = _recover("manager", cluster.data(saved), others, "--moved", "--metadata-of", newest, "--yes")
    report.require("a backup goes on with the metadata of a broker", done.returncode == 0, done.stdout + done.stderr)
    cluster.managers[saved].start()
    for broker in cluster.brokers.values():
        broker.start()
    until("it leads alone", lambda: cluster.cluster_page(saved).get("leader") == saved, 60, ignoring=NOT_YET)
    for node in others:
        cluster.managers[node].start()
        _replace(cluster, report, node, ask=saved)
    cluster.wait_ready()
    report.check("a topic that is newer than the backup is there", bool(cluster.wait_led("after-the-backup", 1)))
    cluster.create_topic("afterwards", PARTITIONS)
    cluster.wait_led("afterwards", PARTITIONS)
    # A recovery skips many numbers of groups. `broker log dump` did not, and said that the broker held no replica.
    report.check("a topic that is newer than a recovery can be dumped", bool(cluster.wait_same_logs("afterwards", 0)))
    _send(cluster, report, "fourth")


def _restore_without_a_broker(cluster, report, backup, saved, others):
    """The brokers know a topic that the managers do not. Its numbers would be given to the next one."""
    shutil.copytree(backup, cluster.data(saved))
    held = {node: _groups(cluster, node) for node in cluster.brokers}
    sizes = {node: broker.log_size() for node, broker in cluster.brokers.items()}
    done = _recover("manager", cluster.data(saved), others, "--moved", "--no-broker", "--yes")
    report.require("a backup alone can be recovered, too", done.returncode == 0, done.stdout + done.stderr)
    cluster.managers[saved].start()
    for node, broker in cluster.brokers.items():
        said = until(
            f"broker {node} refuses the older metadata",
            lambda broker=broker, node=node: [
                line for line in broker.log_since(sizes[node]).splitlines() if "this replica stops" in line
            ],
            60,
        )
        report.check(f"broker {node} does not follow managers that know less", "group=0.0" in said[0], said[0])
    said = until("the status names them", lambda: _advice(cluster, "no longer follows the metadata"), 60)
    report.check("`manager status` names a broker that has stopped there", bool(said), said)
    # A new topic once got the logs of the newest one, and its retention deleted their records.
    tried = run([binary("broker"), "topic", "create", "too-early", "--bootstrap", cluster.bootstrap], within=60)
    report.check("no topic is created meanwhile", tried.returncode != 0, tried.stderr.strip())
    gone = [f"broker {node}: {group}" for node in held for group in sorted(held[node] - _groups(cluster, node))]
    report.check_none("no broker has deleted a partition", gone)
    cluster.managers[saved].kill()
    shutil.rmtree(cluster.data(saved))


def _newest_metadata(cluster, brokers, manager, lost, *more):
    """Compares dry runs, as the manual says. The last entries before a kill may have reached only some brokers."""

    def last_entry(data):
        shown = _recover("manager", cluster.data(manager), lost, *more, "--metadata-of", data)
        found = re.search(r"has the metadata up to entry (\d+) of term (\d+)", shown.stdout)
        assert found, shown.stdout + shown.stderr
        return int(found[2]), int(found[1])

    return max(map(cluster.data, brokers), key=last_entry)


def _groups(cluster, node):
    return {path.name for path in (cluster.data(node) / "groups").iterdir()}


def _old(cluster, node):
    return cluster.stage.dir / f"old-{node}"


def _recover(program, data, lost, *more):
    return run([binary(program), "log", "recover", data, "--lost", ",".join(map(str, lost)), *more])


def _end(log):
    """The offset after the last record in the text of a log."""
    return max((int(last) + 1 for last in re.findall(r"offsets=\d+\.\.(\d+)", log)), default=0)


def _advice(cluster, words):
    ask = ",".join(f"127.0.0.1:{port}" for port in cluster.http_port.values())
    said = run([binary("manager"), "status", "--http", ask]).stdout
    return next((line for line in said.splitlines() if words in line), None)


def _replace(cluster, report, node, ask=None):
    port = cluster.http_port[ask or next(iter(cluster.managers))]
    command = [binary("manager"), "replace", node, "--http", f"127.0.0.1:{port}"]
    last = []

    def done():
        last[:] = [run(command)]
        return last[0].returncode == 0

    until(f"node {node} gets a new disk", done, 60, every=0.5)
    report.check(f"node {node} has a new disk", "new disk" in last[0].stdout, last[0].stdout.strip())


def _send(cluster, report, name):
    lines = text.numbered(name, 1_000)
    client = PythonProducer(cluster.bootstrap, TOPIC, lines, 20_000)
    client.start()
    client.finish(within=60)
    read = read_all(cluster.bootstrap, TOPIC, PARTITIONS)
    found = {line for records in read.values() for _, line in records}
    report.check_none(f"the cluster takes records again: {name}", [line for line in lines if line not in found])


@pytest.mark.timeout(SECONDS)
def test_the_last_replica_recovers_from_a_lost_majority(stage, report):
    play(stage, report)
