"""A Docker engine that belongs to one test, and needs no registry."""

import os
import sys
from collections.abc import Callable

from network import fake_sysctls, isolate, overlay, sh
from stage import CommandFailed, Stage
from story import play, report
from until import until

SOCKET = "unix:///run/engine.sock"
DEV_IMAGE = "flotilla:0.1.0-dev"


def start(stage: Stage) -> None:
    """Loads both images from the directory that is the test's first argument."""
    overlay("/etc")
    overlay("/opt")
    fake_sysctls("kernel/keys/root_maxkeys", "kernel/keys/root_maxbytes")

    os.environ.update(DOCKER_HOST=SOCKET, DOCKER_CONFIG="/run/client")
    os.environ.pop("DOCKER_CONTEXT", None)
    sh("""mkdir -p /run/client/cli-plugins /etc/docker; ln -s "$(command -v docker-compose)" /run/client/cli-plugins
        echo {} > /etc/docker/daemon.json""")

    # With this parent, the containers stay within our cgroups.
    flags = [f"--host={SOCKET}", "--data-root=/run/engine", "--storage-driver=vfs", "--cgroup-parent=."]
    stage.process("dockerd", ["dockerd", *flags]).start()
    until("Docker answers", lambda: sh("docker version"), 180, every=0.5, ignoring=CommandFailed)

    sh("docker load --input flotilla.tar; docker tag localhost/flotilla:0.1.0 flotilla", sys.argv[1])
    sh(f"docker load --input flotilla-dev.tar; docker tag localhost/{DEV_IMAGE} {DEV_IMAGE}", sys.argv[1])


def play_with_engine(*stories: Callable[[Stage], None]) -> None:
    def engine(stage: Stage) -> None:
        start(stage)
        try:
            for story in stories:
                report.point = story.__name__
                story(stage)
        except Exception:
            print(sh("docker ps --all --quiet | xargs -r -n 1 docker logs --tail 25 2>&1"), flush=True)
            raise
        finally:
            # The cgroups of containers would outlive the namespaces.
            sh("docker ps --all --quiet | xargs -r docker rm --force")

    isolate()
    play(engine)
