"""A client of the brokers' HTTP ports that outlasts a failover."""

import http.client
import itertools
import json
import time


class Http:
    """Sends requests to one broker after the other until one answers."""

    def __init__(self, cluster):
        self.brokers = itertools.cycle(cluster.queue_port.values())
        self.repeated = 0

    def send(self, method, path, body=None, within=60):
        """Returns the status and the JSON. Repeats the request if no broker answers, or one asks for that."""
        deadline = time.monotonic() + within
        while True:
            try:
                status, answer = self.once(method, path, body)
            except (OSError, http.client.HTTPException) as error:
                status, answer = 503, str(error)
            if status not in (503, 504):
                return status, answer
            if time.monotonic() > deadline:
                raise TimeoutError(f"{method} {path}: {answer}")
            self.repeated += 1
            time.sleep(0.02)

    def once(self, method, path, body):
        connection = http.client.HTTPConnection("127.0.0.1", next(self.brokers), timeout=30)
        try:
            connection.request(method, path, body)
            answer = connection.getresponse()
            return answer.status, json.loads(answer.read())
        finally:
            connection.close()
