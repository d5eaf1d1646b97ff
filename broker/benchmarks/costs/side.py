"""A single node that runs steps, and measures their CPU time."""

import json
import os
import re
import resource
import shlex
import ssl
import subprocess
import time
import uuid
from collections.abc import Iterator
from contextlib import closing
from dataclasses import dataclass
from http.client import HTTPConnection, HTTPSConnection
from pathlib import Path
from string import Template
from typing import Any

from botocore.auth import SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials
from confluent_kafka import Producer

from stage import binary
from system.harness.nodes import Nodes
from system.security.https import HttpsClient, require_logins
from system.sqs.signing import create_key
from until import until

from .steps import Step, parse

WITHIN = 120
USER = "app"
JOB = "x" * 100
# The most messages of one batch or lease, and the most ACLs of one change.
MAX_MESSAGES = 1_000
MAX_ACLS = 100
# A node is quiet if it uses less than a tenth of a core for this many seconds.
QUIET = 0.002
# These variables hold the first match in the latest answer that has a match.
CAPTURES = {
    "receipt": r'"(?:receipt|ReceiptHandle)": ?"([^"]+)"',
    "key": r'"access_key_id": ?"([^"]+)"',
    "task": r'"TaskHandle": ?"([^"]+)"',
}


class StepFailed(Exception):
    """A command has exited with an error, or a response has an unexpected status."""


@dataclass(frozen=True, order=True)
class Cost:
    cpu_ms: float
    answer_bytes: int


class Side:
    """`$n` is the round, and `$size` the node's size. Each use of `$failed` or `$scheduled` takes another job's id."""

    def __init__(self, nodes: Nodes, **variables: object) -> None:
        self.node = nodes[1]
        self.variables = {"n": 0, "dir": self.node.data.parent, "data": self.node.data, "access": "off", **variables}
        self._job_ids: dict[str, Iterator[str]] = {}

        self._credentials = Credentials(*create_key(nodes, USER))
        self.variables["password_file"] = nodes.stage.dir / "password"

        # Only `flotilla cluster` and the manager's routes use the admin token.
        self._admin_env = {"PATH": os.environ["PATH"], "HOME": str(nodes.stage.dir), **nodes.client_env()}
        self._user_env = dict(self._admin_env)
        self._token = Path(self._user_env.pop("FLOTILLA_TOKEN_FILE")).read_text()

        self._kafka_config = {"bootstrap.servers": self.node.bootstrap}
        self._tls: ssl.SSLContext | None = None
        if nodes.certs:
            self._log_in(nodes)

    def _log_in(self, nodes: Nodes) -> None:
        """Turns access control on. The client is no superuser, so that every step pays for its ACL checks."""
        nodes.run("acl", "allow", USER, "all", "--topic=*", "--group=*", "--transactional-id=*", "--cluster")
        require_logins(nodes)
        self.variables["access"] = "on"

        self._kafka_config = HttpsClient(nodes, USER).kafka_config()
        certificate = self._kafka_config["ssl.certificate.location"]
        self._user_env["FLOTILLA_CLIENT_CERT"] = certificate
        self._tls = ssl.create_default_context(cafile=self._kafka_config["ssl.ca.location"])
        self._tls.load_cert_chain(certificate)

    def __getitem__(self, variable: str) -> object:
        return next(self._job_ids[variable]) if variable in self._job_ids else self.variables[variable]

    def run(self, step: Step) -> Cost:
        """The cost includes the command, and the work that the node does right after its answer."""
        text = Template(step.text).substitute(self)  # type: ignore[arg-type]
        kind, _, rest = text.partition(" ")
        if not step.is_timed and hasattr(self, kind):
            getattr(self, kind)(*(int(word) if word.isdecimal() else word for word in rest.split()))
            return Cost(0, 0)

        with closing(self._connect(kind)) as connection:
            # Connecting would hide the cost of a cheap request.
            if kind != "flotilla":
                connection.connect()
            self._settle()
            before = self._cpu_seconds()
            answer = self._command(rest) if kind == "flotilla" else self._request(connection, text, step.status)
            self._settle()
            cost = Cost(1e3 * (self._cpu_seconds() - before), len(answer))

        for name, pattern in CAPTURES.items():
            if found := re.search(pattern, answer):
                self.variables[name] = found[1]
        return cost

    def prepare(self, script: str) -> None:
        for step in parse(script):
            self.run(Step("-", step.text, step.status))

    def disk_mib(self) -> float:
        return sum(path.stat().st_blocks for path in self.node.data.rglob("*")) * 512 / 2**20

    def _cpu_seconds(self) -> float:
        commands = resource.getrusage(resource.RUSAGE_CHILDREN)
        # The clock that clock_getcpuclockid(3) returns. The ticks in /proc are too coarse.
        return time.clock_gettime(~self.node.process.pid << 3 | 2) + commands.ru_utime + commands.ru_stime

    def _settle(self) -> None:
        for _ in range(100):
            before = self._cpu_seconds()
            time.sleep(QUIET)
            if self._cpu_seconds() - before < QUIET / 10:
                return

    def _command(self, words: str, lines: str = "") -> str:
        env = self._admin_env if words.startswith("cluster ") else self._user_env
        argv = [binary("flotilla"), *shlex.split(words)]
        done = subprocess.run(argv, input=lines, env=env, capture_output=True, text=True, timeout=WITHIN)
        if done.returncode:
            raise StepFailed(f"exit status {done.returncode}: {done.stderr or done.stdout}")
        return done.stdout

    def _connect(self, kind: str) -> HTTPConnection:
        address = self.node.address("manager-http" if kind == "manager" else "http")
        if self._tls:
            return HTTPSConnection(address, timeout=WITHIN, context=self._tls)
        return HTTPConnection(address, timeout=WITHIN)

    def _request(self, connection: HTTPConnection, text: str, status: int | None = None) -> str:
        kind, verb, rest = text.split(" ", 2)
        if kind == "sqs":
            headers = {"Content-Type": "application/x-amz-json-1.0", "X-Amz-Target": f"AmazonSQS.{verb}"}
            signed = AWSRequest("POST", self.node.url(), headers, rest.encode())
            SigV4Auth(self._credentials, "sqs", "us-east-1").add_auth(signed)
            connection.request("POST", "/", rest, dict(signed.headers.items()))
        else:
            target, _, body = rest.partition(" ")
            headers = {"Authorization": f"Bearer {self._token}"} if kind == "manager" else {}
            connection.request(verb, target, body, headers)

        response = connection.getresponse()
        answer = response.read().decode()
        is_expected = response.status == status if status else response.status < 300
        # A batch of SQS reports its failed entries with status 200.
        if not is_expected or '"SenderFault"' in answer:
            raise StepFailed(f"status {response.status}: {answer}")
        return answer

    def _ask(self, request: str, body: object = None) -> Any:
        with closing(self._connect("broker")) as connection:
            return json.loads(self._request(connection, f"broker {request} {json.dumps(body) if body else ''}"))

    # Scripts call the following methods.

    def repeat(self, count: int, *words: object) -> None:
        """Sends a request `count` times. Each `#` in the request stands for the number of the repetition."""
        with closing(self._connect("broker")) as connection:
            for number in range(count):
                self._request(connection, " ".join(map(str, words)).replace("#", str(number)))

    def send(self, topic: str, count: int, *flags: str) -> None:
        self._command(" ".join(["produce", topic, *flags]), f"{JOB}\n" * count)

    def schedule(self, queue: str, count: int) -> None:
        self.send(queue, count, "--delay=1h")
        self._job_ids["scheduled"] = self._newest_ids(queue)

    def fail(self, queue: str, count: int) -> None:
        """Sends jobs to a queue without waiting jobs, rejects them, and waits for their dead letters."""
        self.send(queue, count)
        while count:
            leased = self._ask(f"POST /topics/{queue}/leases?consumer={queue}&max={MAX_MESSAGES}&wait_ms=20000")
            receipts = [message["receipt"] for message in leased["messages"]]
            self._ask(f"POST /topics/{queue}/acks?consumer={queue}", {"reject": receipts})
            count -= len(receipts)

        unfinished = f"GET /topics/{queue}/jobs?consumer={queue}&max=1"
        until(f"the dead letters of {queue} are written", lambda: not self._ask(unfinished)["jobs"], WITHIN, 0.01)
        self._job_ids.setdefault("failed", self._newest_ids(queue))

    def _newest_ids(self, queue: str) -> Iterator[str]:
        end = self._ask(f"GET /topics/{queue}")["partitions"][0]["end"]
        return (f"0:{offset}" for offset in reversed(range(end)))

    def name_jobs(self, count: int) -> None:
        """Defines `$new_jobs`, a batch of scheduled jobs with new ids, and `$replacements` for the same jobs."""
        ids = [uuid.uuid4().hex for _ in range(min(count, MAX_MESSAGES))]
        for name, fields in ("new_jobs", {"delay_ms": 10**6}), ("replacements", {"delay_ms": 10**7, "replace": True}):
            self.variables[name] = json.dumps({"messages": [{"id": it, "value": JOB, **fields} for it in ids]})

    def add_acls(self, count: int) -> None:
        """Half of the ACLs belong to the client's user, and each of the others to a different user."""
        rule = {"effect": "allow", "operation": "read", "resource": "topic"}
        acls = [{"user": USER if it % 2 else f"user-{it}", "name": f"topic-{it}", **rule} for it in range(count)]
        for first in range(0, count, MAX_ACLS):
            self._ask("PATCH /acls", {"add": acls[first : first + MAX_ACLS]})

    def open_transaction(self, name: str, topic: str) -> None:
        producer = Producer(self._kafka_config | {"transactional.id": name, "log_level": 0})
        producer.list_topics(topic, WITHIN)

        producer.init_transactions(WITHIN)
        producer.begin_transaction()
        producer.produce(topic, JOB)
        assert producer.flush(WITHIN) == 0
