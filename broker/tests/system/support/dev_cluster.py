"""Starts `broker dev`, and breaks its nodes."""

import json
import signal
import time
import urllib.error
import urllib.request
from pathlib import Path

from cluster import NOT_YET
from stage import binary, http_get, run
from until import until

READY_PROMISED = 2.0
STOP_WITHIN = 20
TOPIC = "watched"


class Dev:
    """`broker dev` on fifteen free ports in a row."""

    def __init__(self, stage, report, name, *flags):
        self.base = _fifteen_in_a_row(stage)
        self.bootstrap = ",".join(f"127.0.0.1:{self.base + offset}" for offset in range(3))
        self.temporary = stage.dir / f"{name}-tmp"
        self.temporary.mkdir()
        self.process = stage.process(
            name,
            [binary("broker"), "dev", "--base-port", self.base, *flags],
            env={"TMPDIR": str(self.temporary)},
        )
        self.report = report

    def start(self):
        """Waits until it prints the lines to copy. From then on kcat must find the cluster at the first try."""
        begin = time.monotonic()
        self.process.start()
        until("the lines to copy are printed", lambda: "topic describe" in self.printed(), 60, every=0.005)
        self.report.figure("from `broker dev` to the lines to copy", time.monotonic() - begin, READY_PROMISED)
        listed = run(["kcat", "-b", f"127.0.0.1:{self.base}", "-L"], within=20)
        self.report.check(
            "kcat -L lists three brokers at once",
            " 3 brokers:" in listed.stdout,
            f"{len(listed.stdout.splitlines())} lines {listed.stderr}",
        )
        return self

    def printed(self):
        return self.process.log_since()

    def interrupt(self):
        """Ctrl-C."""
        self.process.signal(signal.SIGINT)
        status = self.process.child.wait(STOP_WITHIN)
        self.report.check("Ctrl-C ends it cleanly", status == 0, f"exit status {status}")


def _fifteen_in_a_row(stage):
    return stage.consecutive_ports(15)


class Broken(Dev):
    """`broker dev` with the requests that break and repair its nodes."""

    def __init__(self, stage, report, name, *flags):
        super().__init__(stage, report, name, *flags)
        self.manager_http = {101 + offset: self.base + 9 + offset for offset in range(3)}
        self.last_nodes = {}

    def act(self, node, action, via=102, headers=None):
        """Returns the status and the sentence."""
        self.nodes()
        url = f"http://127.0.0.1:{self.manager_http[via]}/v1/dev/nodes/{node}/{action}"
        try:
            with urllib.request.urlopen(urllib.request.Request(url, b"", headers or {}), timeout=10) as answer:
                return answer.status, answer.read().decode().strip()
        except urllib.error.HTTPError as error:
            return error.code, error.read().decode().strip()

    def status(self, via=102):
        return json.loads(http_get(f"http://127.0.0.1:{self.manager_http[via]}/v1/dev")[1])

    def shown(self, node, via=102):
        return next(shown for shown in self.status(via)["nodes"] if shown["id"] == node)

    def leader(self):
        """The broker that leads partition 0. `None` while they elect one, or move the lead."""
        listed = json.loads(run(["kcat", "-b", self.bootstrap, "-L", "-J", "-t", TOPIC], within=20, check=True).stdout)
        leader = next(part["leader"] for part in listed["topics"][0]["partitions"] if part["partition"] == 0)
        return None if leader == -1 else leader

    def wait_leader(self):
        return until("partition 0 has a leader", self.leader, 30, ignoring=NOT_YET)

    def wait_healthy(self, when):
        def healthy():
            status = json.loads(http_get(f"http://127.0.0.1:{self.manager_http[102]}/v1/status")[1])
            return status["problems"] == [] and status["partitions"] == []

        until(f"the cluster is healthy {when}", healthy, 60, ignoring=NOT_YET)

    def nodes(self):
        """The process id of each node that runs."""
        children = Path(f"/proc/{self.process.pid}/task/{self.process.pid}/children").read_text().split()
        words = {int(pid): Path(f"/proc/{pid}/cmdline").read_text().split("\0") for pid in children}
        self.last_nodes = {int(argv[3]): pid for pid, argv in words.items() if len(argv) > 3}
        return self.last_nodes
