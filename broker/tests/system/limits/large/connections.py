"""Many connections, all from one address to one broker."""

from collections import Counter
from contextlib import closing

from cluster import Cluster
from raw_client import Client, error_codes
from system.differential.codec import decode_response, encode_request
from system.differential.connection import Connection


class Connections:
    """Each asks for a fetch session, as a consumer does. Together they want more of them than a broker grants."""

    COUNT, TOPIC, PARTITIONS = 10_000, "popular", 39
    title = f"{COUNT:,} connections of one user to a broker"

    def __init__(self, cluster: Cluster, broker: int) -> None:
        self._cluster, self._broker = cluster, broker
        self._held: list[Connection] = []

    def build(self) -> None:
        with closing(Client(self._cluster)) as client:
            client.create_topics([self.TOPIC], self.PARTITIONS)
            led = [index for index in range(self.PARTITIONS) if client.leader(self.TOPIC, index) == self._broker]
        wanted = [{"Topic": self.TOPIC, "Partitions": [{"Partition": it, "PartitionMaxBytes": 1 << 20} for it in led]}]
        request = encode_request("Fetch", 11, 0, "crowd", {"SessionEpoch": 0, "Topics": wanted})
        for _ in range(self.COUNT):
            connection = Connection(self._cluster.kafka_port[self._broker])
            connection.send_frame(request)
            if connection.receive_frame() is None:
                return
            self._held.append(connection)

    def problems(self) -> list[str]:
        request = encode_request("Metadata", 1, 0, "crowd", {"Topics": []})
        for connection in self._held:
            connection.send_frame(request)
        responses = Counter(connection.receive_frame() for connection in self._held)
        served = sum(count for frame, count in responses.items() if frame and _is_metadata(frame))
        return [] if served == self.COUNT else [f"{served} are served"]

    def close(self) -> None:
        for connection in self._held:
            connection.close()


def _is_metadata(frame: bytes) -> bool:
    _, response = decode_response("Metadata", 1, frame)
    return bool(response["Brokers"]) and not any(error_codes(response))
