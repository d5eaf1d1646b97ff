"""Many groups, and two large ones."""

import random
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, suppress

from prometheus_client.parser import text_string_to_metric_families

from cluster import Cluster
from raw_client import WITHIN, Client, Refused, batch
from raw_members import MEMBERSHIP_LOST, UNKNOWN_MEMBER, ClassicMember, ConsumerMember, subscription
from stage import http_get
from until import TimedOut, until


def settled(look) -> list[str]:
    """What `look` still complains about after a while."""
    problems: list[str] = []

    def is_clean() -> bool:
        problems[:] = look()
        return not problems

    with suppress(TimedOut):
        until("no problems", is_clean, 60, every=2)
    return problems


class ManyGroups:
    COUNT, RECORDS, TOPIC = 5_000, 100, "lagging"
    THREADS = 25
    title = f"{COUNT:,} groups, each with its lag in the metrics"

    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        self._lags = {f"application-{number}": 1 + number % self.RECORDS for number in range(self.COUNT)}

    def build(self) -> None:
        with closing(Client(self._cluster)) as client:
            client.create_topics([self.TOPIC], 1)
            client.produce(self.TOPIC, 0, batch([(None, b"unread")] * self.RECORDS))
        groups = list(self._lags)
        with ThreadPoolExecutor(self.THREADS) as pool:
            list(pool.map(self._commit, (groups[first :: self.THREADS] for first in range(self.THREADS))))

    def _commit(self, groups: list[str]) -> None:
        with closing(Client(self._cluster)) as client:
            for group in groups:
                client.commit(group, {self.TOPIC: self.RECORDS - self._lags[group]})

    def problems(self) -> list[str]:
        return settled(self._missing)

    def _missing(self) -> list[str]:
        reported = {}
        for broker, process in self._cluster.brokers.items():
            if process.alive:
                _, page = http_get(f"http://{self._cluster.queue(broker)}/metrics", within=30)
                lines = (line for line in page.splitlines() if line.startswith("flotilla_consumer_group_lag{"))
                for family in text_string_to_metric_families("\n".join(lines)):
                    reported |= {sample.labels["group"]: sample.value for sample in family.samples}
        wrong = [group for group, lag in self._lags.items() if reported.get(group) != lag]
        return [f"{len(wrong)} groups have no lag or a wrong one, such as {wrong[0]}"] if wrong else []

    def close(self) -> None:
        pass


class WideGroup:
    GROUP, MEMBERS = "wide", 100
    TOPICS = [f"tenant-{number:04}.billing.invoice-events.v1" for number in range(1_000)]
    title = f"{MEMBERS} members that subscribe to {len(TOPICS):,} topics"

    def __init__(self, cluster: Cluster) -> None:
        self._cluster, self._beats = cluster, Client(cluster)
        self._members: list[ConsumerMember] = []
        self._errors: list[str] = []
        self._closed = threading.Event()
        self._beating = threading.Thread(target=self._beat, daemon=True)

    def build(self) -> None:
        for first in range(0, len(self.TOPICS), 100):
            self._beats.create_topics(self.TOPICS[first : first + 100], 1)
        # Sessions must not run out while the others join.
        self._beating.start()
        with closing(Client(self._cluster)) as joining:
            for _ in range(self.MEMBERS):
                member = ConsumerMember(joining, self.GROUP, self.TOPICS)
                member.heartbeat()
                member.client = self._beats
                self._members.append(member)

    def _beat(self) -> None:
        try:
            while not self._closed.wait(2):
                for member in self._members:
                    member.heartbeat()
        except (Refused, TimedOut) as error:
            self._errors.append(str(error))

    def problems(self) -> list[str]:
        return settled(self._unassigned) + self._errors

    def _unassigned(self) -> list[str]:
        shares = [member.partitions() for member in self._members]
        owned = [partition for share in shares for partition in share]
        if all(shares) and len(owned) == len(set(owned)) == len(self.TOPICS):
            return []
        return [f"{sum(map(bool, shares))} members own {len(owned)} partitions, {len(set(owned))} different ones"]

    def close(self) -> None:
        self._closed.set()


class HeavyGroup:
    GROUP, MEMBERS, BYTES = "heavy", 10, 1_000_000
    SESSION_MS = 30 * 60_000
    title = f"a classic group with {MEMBERS * BYTES // 10**6} MB of metadata"

    def __init__(self, cluster: Cluster) -> None:
        self._client = Client(cluster)
        self._metadata = [subscription("any", random.Random(it).randbytes(self.BYTES)) for it in range(self.MEMBERS)]
        self._members = [ClassicMember(Client(cluster), self.GROUP, it, self.SESSION_MS) for it in self._metadata]
        self._whole_generation: int | None = None

    def build(self) -> None:
        with ThreadPoolExecutor(self.MEMBERS) as pool:
            list(pool.map(self._take_part, self._members))

    def _take_part(self, member: ClassicMember) -> None:
        """Follows each rebalance, until the leader has assigned all members."""
        has_joined = False

        def is_settled() -> bool:
            nonlocal has_joined
            try:
                if not has_joined:
                    member.join()
                    member.sync()
                    has_joined = True
                    if len(member.members) == self.MEMBERS:
                        self._whole_generation = member.generation
                member.heartbeat()
            except Refused as error:
                if not error.codes <= MEMBERSHIP_LOST:
                    raise
                has_joined, member.id = False, "" if UNKNOWN_MEMBER in error.codes else member.id
            return has_joined and member.generation == self._whole_generation

        until("the group has all its members", is_settled, WITHIN, every=0.2)

    def problems(self) -> list[str]:
        """A heartbeat fails if the group has rebalanced, or has forgotten the member."""
        for member in self._members:
            member.heartbeat()
        stored = [member["MemberMetadata"] for member in self._describe()["Members"]]
        return [] if sorted(stored) == sorted(self._metadata) else [f"it has {sum(map(len, stored))} other bytes"]

    def _describe(self):
        def coordinator() -> int:
            return self._client.coordinator(self.GROUP)

        return self._client.send(coordinator, "DescribeGroups", 5, Groups=[self.GROUP])["Groups"][0]

    def close(self) -> None:
        pass
