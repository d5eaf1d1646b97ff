"""`broker serve` and `manager serve` work, and they and `flotilla serve` take over each other's directories."""

from cluster import Cluster
from report import Report
from stage import Stage

TITLE = "`broker serve` and `manager serve`"
SECONDS = 180
TOPIC = "lines"


def play(stage: Stage, report: Report) -> None:
    cluster = Cluster(stage, managers=(101,), brokers=(1,))
    written: list[str] = []
    for turn, standalone in enumerate((True, False, True)):
        name = "`broker serve` and `manager serve`" if standalone else "`flotilla serve`"
        for node in cluster.nodes:
            cluster.install(node, standalone=standalone)
        cluster.start().wait_ready()
        if not written:
            cluster.create_topic(TOPIC, 1, replicas=1)
        cluster.wait_led(TOPIC, 1)
        written.append(f"line-{turn}")
        cluster.broker("produce", TOPIC, written[-1])
        read = cluster.broker("consume", TOPIC, "--from-beginning", "--count", len(written)).split()
        report.check(f"{name}: all records are there", read == written, str(read))
        codes = [cluster.nodes[node].terminate(60) for node in (1, 101)]
        report.check(f"{name}: SIGTERM ends both with 0", codes == [0, 0], str(codes))
