"""Senders and workers whose HTTP requests each carry one message, as a load of a benchmark."""

import os
from collections.abc import Sequence
from dataclasses import dataclass

import flow
from paired import loads
from paired.side import WITHIN, Servers, settle
from stage import Stage
from system.sqs import clients
from until import until

from .crew import SLOWEST_FILL, Crew

# The number of senders, and of workers.
CLIENTS = 50
# No message may become visible again during a benchmark.
VISIBILITY_SECONDS = 3600


class Endpoint(Servers):
    """Servers that speak SQS at the address `bootstrap`."""

    def __init__(self, name: str, stage: Stage, bootstrap: str) -> None:
        super().__init__(name, stage)
        self.bootstrap = bootstrap
        os.environ.update(clients.ISOLATED)
        self._sqs = clients.client(f"http://{bootstrap}")

    def create_queue(self, name: str) -> None:
        self._sqs.create_queue(QueueName=name, Attributes={"VisibilityTimeout": str(VISIBILITY_SECONDS)})

    def counts(self, queue: str) -> tuple[int, int, int]:
        """The numbers of available, hidden and delayed messages."""
        return clients.counts(self._sqs, self._sqs.get_queue_url(QueueName=queue)["QueueUrl"])


@dataclass(frozen=True)
class Cycle(loads.Sample):
    """The figures for a message from its send to its deletion, and those of the two phases."""

    sending: loads.Sample
    working: loads.Sample


class MessageCrew(Crew):
    """The senders and workers of an existing queue. `client` is `sqs`, `http-separate` or `http-combined`."""

    def __init__(self, stage: Stage, side: Endpoint, client: str, queue: str) -> None:
        super().__init__(stage, side, client, queue, CLIENTS, 1)
        self.name = client
        self._held = 0
        self._cycle_rate = 1000.0

    def sample(self, seconds: float) -> Cycle:
        """Sends messages, and then receives and deletes them. Both phases together last about `seconds`."""
        messages = max(2 * self._reserve, round(self._cycle_rate * seconds))
        client_before = self._process.cpu_seconds()

        def send() -> flow.Load:
            (lasted,) = self._ask(f"fill {messages}", messages / SLOWEST_FILL)
            return flow.Load(messages, float(lasted), [])

        sending = loads.timed(self.side, send)
        working = self.drain(WITHIN)
        self._cycle_rate = 1 / (1 / sending.rate + 1 / working.rate)

        return Cycle(
            rate=self._cycle_rate,
            server_us=sending.server_us + working.server_us,
            compiler_us=sending.compiler_us + working.compiler_us,
            client_us=(self._process.cpu_seconds() - client_before) * 1e6 / messages,
            latencies=[],
            sending=sending,
            working=working,
        )

    def hold(self, messages: int) -> None:
        """Leaves so many messages in flight, beside those of the workers."""
        self.fill(2 * messages + self._reserve)
        self._ask(f"hold {messages}", 2 * messages / SLOWEST_FILL)
        self._held += messages

    def receive_us(self, seconds: float) -> float:
        """The CPU time for a receive without its delete. The side must be a single process."""
        (server,) = self.side.stage.processes
        steps = max(1, round(self._cycle_rate * seconds / CLIENTS))
        self.fill(steps * CLIENTS + self._reserve)
        settle([self.side])

        messages, used = self._ask(f"lockstep {steps} {server.pid}", seconds)
        return float(used) * 1e6 / int(messages)

    def check(self) -> None:
        """Fails unless all requests have succeeded, and the server reports the messages that the clients have left."""
        if self.failures:
            raise RuntimeError(f"{self}: {self.failures} requests have failed: {self._process.log_since()[-2000:]}")

        left = (self._waiting, self._held, 0)
        until(f"{self}: the queue's counts are {left}", lambda: self.side.counts(self.queue) == left, WITHIN)


def take_turns(crews: Sequence[MessageCrew], seconds: float, rounds: int) -> list[list[Cycle]]:
    """Returns the cycles of each crew. Each round reverses the order of the crews."""
    cycles: dict[MessageCrew, list[Cycle]] = {crew: [] for crew in crews}
    for turn in range(rounds):
        for crew in crews[::-1] if turn % 2 else crews:
            settle([one.side for one in crews])
            cycles[crew].append(crew.sample(seconds))

    for crew in crews:
        crew.check()
    return list(cycles.values())
