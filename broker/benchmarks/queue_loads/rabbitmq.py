"""Three nodes of Debian's RabbitMQ with their default settings. They listen only on the loopback address."""

import json
import os
import sys
from pathlib import Path

import debian
from paired.side import WITHIN, Servers
from stage import Process, Stage, run
from until import until

NODES = ("rabbit-1@localhost", "rabbit-2@localhost", "rabbit-3@localhost")
ERLANG = "asn1 base crypto eldap inets mnesia os-mon parsetools public-key runtime-tools ssl syntax-tools tools xmerl"
PACKAGES = ["rabbitmq-server", *(f"erlang-{name}" for name in ERLANG.split())]
# Debian's `erl` looks for Erlang in /usr/lib.
ERL = """\
#!/bin/sh
export ROOTDIR="{root}" BINDIR="{programs}" EMU=beam PROGNAME=erl
exec "$BINDIR/erlexec" "$@"
"""


def install() -> Path:
    """Returns the directory with the unpacked packages."""
    home = debian.unpacked("rabbitmq", PACKAGES)
    if home is None:
        sys.exit("missing: apt-get, which gets Debian's rabbitmq-server\nHint: leave the part out with --parts")
    return home


class RabbitMq(Servers):
    """`bootstrap` is the first node. It leads the queues that are declared there."""

    def __init__(self, stage: Stage) -> None:
        home = install()
        (erlang,) = home.glob("usr/lib/erlang/erts-*/bin")
        (self._scripts,) = home.glob("usr/lib/rabbitmq/lib/rabbitmq_server-*/sbin")
        super().__init__("RabbitMQ", stage)
        self.version = self._scripts.parent.name.rpartition("-")[2]
        erl = stage.dir / "erl"
        erl.write_text(ERL.format(root=erlang.parent.parent, programs=erlang))
        erl.chmod(0o755)
        # Otherwise the nodes race to create it, and one may read it while it is empty.
        cookie = stage.dir / ".erlang.cookie"
        cookie.write_text(os.urandom(16).hex())
        cookie.chmod(0o400)
        epmd, command_line = stage.port(), str(stage.port())
        self._env = {
            "PATH": f"{stage.dir}:{os.environ['PATH']}",
            "HOME": str(stage.dir),
            "ERL_EPMD_ADDRESS": "127.0.0.1",
            "ERL_EPMD_PORT": str(epmd),
            "ERL_AFLAGS": "-start_epmd false -kernel inet_dist_use_interface {127,0,0,1}",
            "RABBITMQ_CTL_DIST_PORT_MIN": command_line,
            "RABBITMQ_CTL_DIST_PORT_MAX": command_line,
            "RABBITMQ_CONF_ENV_FILE": str(stage.dir / "none.conf"),
            "RABBITMQ_ADVANCED_CONFIG_FILE": str(stage.dir / "none.config"),
            "RABBITMQ_ENABLED_PLUGINS_FILE": str(stage.dir / "no-plugins"),
            "RABBITMQ_MNESIA_BASE": str(stage.dir / "data"),
            "RABBITMQ_LOG_BASE": str(stage.dir / "logs"),
            "RABBITMQ_LOGS": "-",
        }
        stage.process("epmd", [erlang / "epmd"], env=self._env).start()
        until("epmd listens", lambda: not stage.is_free(epmd), WITHIN)
        ports = [stage.port() for _ in NODES]
        for process in [self._start(node, port) for node, port in zip(NODES, ports, strict=True)]:
            self._wait_ready(process)
        self.bootstrap = f"127.0.0.1:{ports[0]}"

    def check_replicated(self, queue: str) -> None:
        listing = ["list_queues", "name", "leader", "online", "--formatter", "json"]
        answer = run([self._scripts / "rabbitmqctl", "-n", NODES[0], *listing], WITHIN, self._env, check=True)
        (found,) = (it for it in json.loads(answer.stdout) if it["name"] == queue)
        if found["leader"] != NODES[0] or sorted(found["online"]) != list(NODES):
            raise RuntimeError(f"the queue should have three replicas, and its leader on {NODES[0]}: {found}")

    def _start(self, node: str, port: int) -> Process:
        name = node.partition("@")[0]
        settings = [f"listeners.tcp.1 = 127.0.0.1:{port}", "cluster_formation.peer_discovery_backend = classic_config"]
        settings += [f"cluster_formation.classic_config.nodes.{number} = {it}" for number, it in enumerate(NODES, 1)]
        config = self.stage.dir / f"{name}.conf"
        config.write_text("\n".join(settings) + "\n")
        env = {
            **self._env,
            "RABBITMQ_NODENAME": node,
            "RABBITMQ_DIST_PORT": str(self.stage.port()),
            "RABBITMQ_CONFIG_FILE": str(config),
            # The script then replaces itself with the server, whose CPU time we measure.
            "RABBITMQ_ALLOW_INPUT": "1",
        }
        argv = [self._scripts / "rabbitmq-server", "-noinput"]
        return self.stage.process(name, argv, env=env, cwd=self.stage.dir).start()

    @staticmethod
    def _wait_ready(process: Process) -> None:
        def is_ready() -> bool:
            if not process.alive:
                raise RuntimeError(f"{process.name} has ended: {process.log_since()[-2000:]}")
            return "Server startup complete" in process.log_since()

        until(f"{process.name} has started", is_ready, 2 * WITHIN, every=0.2)
