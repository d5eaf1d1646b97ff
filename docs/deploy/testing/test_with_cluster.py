import json
import subprocess
from urllib.request import urlopen

from confluent_kafka import Producer


def test_the_producer_survives_its_leader():
    with subprocess.Popen(["flotilla", "dev", "--ephemeral", "--topic", "orders:1"], stdout=subprocess.PIPE) as dev:
        cluster = json.loads(dev.stdout.readline())
        producer = Producer({"bootstrap.servers": cluster["kafka"], "enable.idempotence": True})
        leader = producer.list_topics("orders", 30).topics["orders"].partitions[0].leader

        offsets = []
        for number in range(100):
            producer.produce("orders", "paid", on_delivery=lambda _, record: offsets.append(record.offset()))
            if number == 50:
                urlopen(f"{cluster['control']}/v1/dev/nodes/{leader}/kill", b"").close()

        producer.flush(60)
        assert offsets == list(range(100))
