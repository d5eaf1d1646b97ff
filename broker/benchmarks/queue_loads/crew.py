"""A queue with its workers, as a load of a benchmark."""

import re
import subprocess
from collections.abc import Sequence

import flow
from jobs import groups
from jobs.program import program
from paired import loads
from paired.side import WITHIN, Servers, Side, settle
from stage import Stage
from until import until

# A sample begins with this many times the jobs that it would take at the last rate.
HEADROOM = 1.3
# The slowest rate, in jobs a second, at which a queue may be filled.
SLOWEST_FILL = 1000
# Flotilla and RabbitMQ compile nothing while they run. Their samples only open files and find the rate.
SHORT_WARM_UP = (0.5, 1)


class Crew:
    """`workers` connections that each hold `held` jobs at a time. `client` is one of README.md. Close it after use.

    `command` replaces the Go program with another that takes the same arguments and commands.
    """

    def __init__(
        self,
        stage: Stage,
        side: Servers,
        client: str,
        queue: str,
        workers: int,
        held: int,
        command: Sequence[object] = (),
    ) -> None:
        self.side, self.queue = side, queue
        self.name = f"{workers} worker{'s' * (workers > 1)} with {held} job{'s' * (held > 1)}{' each' * (workers > 1)}"
        self.name += " over HTTP" * client.startswith("http")
        self.failures = 0
        argv = [*(command or (program(), "bench")), client, side.bootstrap, queue, workers, held]
        self._process = stage.process(f"{side.name}-{queue}", argv, stdin=subprocess.PIPE).start()
        # No worker may run out of jobs, because it would wait for more.
        self._reserve = 4 * workers * held
        self._waiting = 0
        self._rate = 1000.0

    def __str__(self) -> str:
        return f"{self.side.name}, {self.name}"

    def shape(self, keys: int, job_ms: int = 0) -> None:
        """Gives later jobs one of `keys` equally frequent keys, and a duration."""
        self._ask(f"shape {keys} {job_ms}ms")

    def fill(self, jobs: float) -> None:
        """Adds jobs until so many wait."""
        if (missing := int(jobs) - self._waiting) > 0:
            self._ask(f"fill {missing}", missing / SLOWEST_FILL)

    def join(self) -> None:
        """Starts the workers, and waits until each has got a job."""
        self.fill(3 * self._reserve)
        self._ask("join")

    def prepare(self, seconds: float) -> None:
        self.fill(HEADROOM * self._rate * seconds + 2 * self._reserve)

    def sample(self, seconds: float) -> loads.Sample:
        self.prepare(seconds)
        return self.drain(seconds)

    def drain(self, seconds: float) -> loads.Sample:
        """Works without adding jobs. It ends early if they run out."""
        if self._waiting < 2 * self._reserve:
            raise RuntimeError(f"{self} has too few jobs: {self._waiting}")

        def work() -> flow.Load:
            jobs, lasted, failures = self._ask(f"work {seconds} {self._reserve}", seconds)
            self.failures += int(failures)
            return flow.Load(int(jobs), float(lasted), [])

        sample = loads.timed(self.side, work)
        self._rate = sample.rate
        return sample

    def trickle(self) -> None:
        """Lets a worker take up to 1,000 jobs a second, until `resumed` returns."""
        self._ask("trickle")

    def resumed(self) -> float:
        """Call it when the leader has died. Returns the seconds until the worker gets a job from the next one."""
        return float(self._ask("resumed")[0])

    def release(self) -> None:
        """`warm_up` calls it. Jobs are small, so there is nothing to free."""

    def close(self) -> None:
        self._process.kill()

    def _ask(self, command: str, seconds: float = 0) -> list[str]:
        process, position = self._process, self._process.log_size()
        process.child.stdin.write(f"{command}\n".encode())
        process.child.stdin.flush()

        def answer() -> re.Match[str] | None:
            if not process.alive:
                raise RuntimeError(f"{self} has failed: {process.log_since()[-2000:]}")
            return re.search(r"(?m)^done (.*)\n", process.log_since(position))

        waiting, *rest = until(f"{self}: {command}", answer, seconds + WITHIN)[1].split()
        self._waiting = int(waiting)
        return rest


def share_crew(
    stage: Stage,
    side: Side,
    workers: int,
    held: int,
    client: str = "default",
    configs: dict[str, object] | None = None,
    partitions: int = 1,
) -> Crew:
    """The workers of a new topic, in a share group with these configs. Workers over HTTP connect to the leader."""
    topic = side.create_topic(partitions)
    groups.configure(side.admin, topic.name, configs or {})
    if client == "http":
        (leader,) = topic.leaders
        client = f"http://{side.http[leader]}"
    return Crew(stage, side, client, topic.name, workers, held)


def warm_briefly(crew: Crew) -> None:
    crew.join()
    for seconds in SHORT_WARM_UP:
        crew.sample(seconds)


def alternate(crews: Sequence[Crew], seconds: float, rounds: int) -> list[list[loads.Sample]]:
    """Returns the samples of each crew. The crews take turns, and each round reverses their order."""
    samples: dict[Crew, list[loads.Sample]] = {crew: [] for crew in crews}
    for turn in range(rounds):
        for crew in crews[::-1] if turn % 2 else crews:
            crew.prepare(seconds)
            settle([one.side for one in crews])
            samples[crew].append(crew.drain(seconds))
    return list(samples.values())
