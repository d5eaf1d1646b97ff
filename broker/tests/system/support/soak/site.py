"""The cluster of a soak test, with its machines and disks."""

import secrets

from cluster import Cluster
from stage import binary, run
from until import until

from .disk import Disk
from .machine import Machine, make_bridge

MANAGERS, BROKERS = (101, 102, 103), (1, 2, 3, 4)
# These processes live through the whole run, because a restart would hide a leak.
LONG_LIVED = (1, 101)
# This setting limits the log's cache to 8 MiB. A drain empties the cache, so the default of 64 MiB would hide a leak.
LONG_LIVED_BROKER_MEMORY = "256MiB"
# By default, mimalloc keeps freed memory for some seconds, so a sample would include the peak of the last fault.
WITHOUT_ALLOCATOR_CACHE = {"MIMALLOC_PURGE_DELAY": "0"}
RESTORE_AFTER = 30  # seconds
HEALED_WITHIN = 300  # seconds


class Site(Cluster):
    def __init__(self, stage):
        make_bridge()
        self.machines = {node: Machine(stage, node) for node in (*MANAGERS, *BROKERS)}
        super().__init__(stage, MANAGERS, BROKERS, machines=self.machines)
        self.brokers[LONG_LIVED[0]].argv += ["--memory", LONG_LIVED_BROKER_MEMORY]
        for node in LONG_LIVED:
            self.nodes[node].env |= WITHOUT_ALLOCATOR_CACHE
        self.disks = {node: Disk(self.data(node)) for node in self.nodes}
        for node, disk in self.disks.items():
            disk.hold(self.nodes[node])
        self.token = stage.dir / "admin-token"
        self.token.write_text(secrets.token_hex(32))
        for process in self.managers.values():
            process.argv += ["--token-file", str(self.token), "--restore-after", str(RESTORE_AFTER)]

    def reboot(self, node):
        self.disks[node].unmount()
        self.disks[node].mount()
        self.nodes[node].start()

    def order(self, *words):
        """Repeats a command of `manager` until it succeeds, as an operator would."""

        def done():
            result = self.manager(*words, "--token-file", self.token)
            if result.returncode:
                raise ValueError(result.stderr)
            return True

        until(f"manager {words}", done, HEALED_WITHIN, every=1, ignoring=ValueError)

    def wait_sound(self, node):
        """Waits until `log verify` finds no damage on the node's disk."""

        def sound():
            result = run([binary("broker"), "log", "verify", self.data(node)], within=120)
            if result.returncode:
                raise ValueError(result.stdout + result.stderr)
            return True

        until(f"the files of node {node} are sound", sound, HEALED_WITHIN, every=5, ignoring=ValueError)

    def close(self):
        self.kill_all()
        for disk in self.disks.values():
            disk.unmount()
