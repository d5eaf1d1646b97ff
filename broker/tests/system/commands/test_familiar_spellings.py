"""Commands as users of Kafka's tools and rpk type them, and files as people save them. kcat checks the results."""

import json
import os
import pty
import subprocess

import pytest

from stage import binary, run
from system.harness.node import Node, own_address

BOM = b"\xef\xbb\xbf"
HOUR_MS = 3_600_000
# 2024-03-01T00:00 UTC
MARCH_MS = 1_709_251_200_000


class Queue:
    def __init__(self, stage):
        self.dir = stage.dir
        self.host = own_address()
        settings = {"FLOTILLA_HOST": self.host, "FLOTILLA_DEFAULT_PARTITIONS": "2"}
        Node(stage, env=settings, default_ports=True, bare=True).start()

    def run(self, *words, typed=b"", **variables):
        environment = {**os.environ, "FLOTILLA_BOOTSTRAP": self.host, "XDG_CONFIG_HOME": str(self.dir), **variables}
        argv = [binary("flotilla"), *map(str, words)]
        return subprocess.run(argv, input=typed, capture_output=True, timeout=90, env=environment, check=False)

    def out(self, *words, **options):
        done = self.run(*words, **options)
        return done.stdout.decode() if done.returncode == 0 else f"exit {done.returncode}: {done.stderr.decode()}"

    def json(self, *words):
        return json.loads(self.out(*words, "--json"))

    def kcat(self, topic, form):
        return run(
            ["kcat", "-C", "-b", f"{self.host}:9092", "-t", topic, "-e", "-q", "-Z", "-f", form], check=True
        ).stdout


@pytest.mark.timeout(180)
def test_commands_accept_the_spellings_of_kafkas_tools(stage, report):
    def same(law, got, wanted):
        report.check(law, got == wanted, "" if got == wanted else f"{got!r}, not {wanted!r}")

    queue = Queue(stage)
    for part in (producing, consuming, resetting, shortening, settings):
        part(queue, same)


def producing(queue, same):
    queue.out("topic", "create", "keyed", "-p", 1, "-r", 1, "--bootstrap-server", f"http://{queue.host}")
    queue.out("produce", "keyed", "-K", ":", "-H", "trace=1", typed=BOM + b"ann:paid:50\r\n\r\nbob:owes")
    same(
        "keys and headers, from a Windows file",
        queue.kcat("keyed", "%k|%s|%h\n"),
        "ann|paid:50|trace=1\nbob|owes|trace=1\n",
    )
    queue.out("topic", "produce", "raw", "--raw", "-p", 1, typed=b"a\r\n\n")
    same("--raw keeps every byte", queue.kcat("raw", "%p %S\n"), "1 2\n1 0\n")

    lines = b'{"key": "k", "value": {"a": 1.10}, "headers": {"h": "x"}}\r\n{"key": "gone", "value": null}\r\n'
    queue.out("produce", "objects", "--json-lines", "-p", 0, typed=BOM + lines)
    form, wanted = "%k|%s|%h\n", 'k|{"a": 1.10}|h=x\ngone|NULL|\n'
    same("JSON lines", queue.kcat("objects", form), wanted)
    queue.out("produce", "copy", "--json-lines", typed=queue.run("consume", "objects", "-o", "start", "--json").stdout)
    same("what consume --json prints can be sent again", queue.kcat("copy", form), wanted)
    refused = queue.out("produce", "objects", "--json-lines", typed=b'{"value": "ok"}\n{"vaule": 1}\n')
    same("a wrong line is named", ("exit 1" in refused, "line 2" in refused), (True, True))

    queue.out("topic", "create", "large", "-p", 1, "-c", "max.message.bytes=8MB")
    queue.out("produce", "large", typed=b"x" * 3_000_000)
    same("a line may be as long as its topic allows", queue.kcat("large", "%S"), "3000000")


def consuming(queue, same):
    queue.out("topic", "create", "hours", "-c", "retention.ms=-1", "-c", "retention.bytes=1GiB", "-c", "segment.ms=7d")
    records = [
        {"value": f"h{hour}", "partition": hour % 2, "timestamp": MARCH_MS + hour * HOUR_MS} for hour in range(10)
    ]
    queue.out("produce", "hours", "--json-lines", typed="\n".join(map(json.dumps, records)).encode())

    def read(*flags):
        return " ".join(sorted(queue.out("consume", "hours", *flags).split()))

    same("from an offset", read("-o", 4), "h8 h9")
    same("from before the end, in one partition", read("-o", -2, "-p", 1), "h7 h9")
    same("from a time", read("--since", "2024-03-01T06:30"), "h7 h8 h9")
    same("the last three", read("--last", 3), "h7 h8 h9")
    printed = queue.out("consume", "--topic", "hours", "-p", 0, "-o", 1, "-n", 1, "-f", r"%t/%p@%o %T %v\n")
    same("a format string", printed, f"hours/0@1 {MARCH_MS + 2 * HOUR_MS} h2\n")

    described = queue.json("topic", "describe", "hours")
    extents = [(part["start"], part["end"], part["bytes"] > 0) for part in described["partitions"]]
    same("topic describe has offsets and sizes", extents, [(0, 5, True)] * 2)
    text = queue.out("topic", "describe", "hours")
    same("durations and sizes become Kafka's numbers", ("604800000" in text, "1073741824" in text), (True, True))


def resetting(queue, same):
    def lag(*flags):
        queue.out("group", "reset-offsets", "readers", "--topic", "hours", *flags)
        return {group["group"]: group["lag"] for group in queue.json("group", "list")}.get("readers")

    same("group list has the lag", lag("--to", "earliest"), 10)
    same("a dry run changes nothing", lag("--to", "latest", "--dry-run"), 10)
    same("nor does Kafka's spelling without --execute", lag("--to-latest"), 10)
    same("a reset to a time", lag("--to", "2024-03-01T06:30"), 3)
    same("a shift", lag("--shift-by", -2, "--execute"), 7)
    same("a shift ends at the first record", lag("--shift-by", -100, "--execute"), 10)


def shortening(queue, same):
    def answer(typed, *flags):
        """Runs the command in a terminal."""
        ours, theirs = pty.openpty()
        os.write(ours, typed)
        argv = [binary("flotilla"), "topic", "alter", "hours", "-c", "retention.ms=6mo", "-b", queue.host, *flags]
        done = subprocess.run(argv, stdin=theirs, capture_output=True, text=True, timeout=90, check=False)
        os.close(ours)
        os.close(theirs)
        told = "means 180 days" in done.stderr and "deletes up to 10 of 10 records" in done.stderr
        return done.returncode, told, queue.json("topic", "describe", "hours")["settings"]["retention.ms"]

    same("a shorter retention asks in a terminal", answer(b"n\n"), (1, True, "-1"))
    same("a dry run does not", answer(b"", "--dry-run"), (0, True, "-1"))
    same("after a yes it takes effect", answer(b"y\n"), (0, True, "15552000000"))


def settings(queue, same):
    file = queue.dir / "flotilla.toml"
    file.write_bytes(BOM + b'id = 2\r\ndefault-partitions = 3\r\nrestore-after = "5m"\r\nrack = "a"')
    checked = queue.out(
        "config", "check", "--config", file, "--rack", "c", FLOTILLA_DEFAULT_PARTITIONS="4", FLOTILLA_RACK="b"
    )
    values = dict(line.partition("#")[0].replace(" ", "").partition("=")[::2] for line in checked.splitlines())
    got = [values.get(key, checked).strip('"') for key in ("id", "default-partitions", "rack")]
    same("a variable overrides the file, and a flag both", got, ["2", "4", "c"])
    file.write_text(checked)
    same("what config check prints is a valid file", queue.run("config", "check", "--config", file).returncode, 0)

    file.write_text("id = 1\n\ndefault-replica = 3\n")
    refused = queue.out("config", "check", "--config", file)
    same(
        "an unknown key",
        [word in refused for word in ("exit 2", "flotilla.toml, line 3", "default-replicas")],
        [True] * 3,
    )
    file.write_text('restore-after = "6M"')
    same("6M in a file is refused", "write min or mo" in queue.out("config", "check", "--config", file), True)
    for flags in (("--restore-after", "6M"), ("--data", "d1,d2"), ("--advertise", "0.0.0.0:9092")):
        same(f"{' '.join(flags)} is refused", queue.run("config", "check", *flags).returncode, 2)
