"""Runs the Compose file and the `docker run` of the manual, on a Docker engine of its own that needs no registry.

The argument is the directory with the image archives.
"""

import json

from engine import play_with_engine
from network import sh
from stage import CommandFailed, Stage, http_get, repository
from story import DEPLOY, INSTALL, blocks, report
from tls_store import tls_store
from until import until

FILE = repository() / "docs/deploy/compose.yaml"


def compose(command):
    return sh(f"docker compose -f '{FILE}' {command}")


def health():
    return sh("docker inspect --format '{{.State.Health.Status}}' flotilla-flotilla-{1,2,3}-1").split()


def wait_until_healthy():
    until("the cluster is healthy", lambda: sh("flotilla cluster status"), 180, every=1, ignoring=CommandFailed)


def up(stage):
    sh(*blocks(DEPLOY, "Compose"), repository())
    report.check("each container is healthy", health() == ["healthy"] * 3, health())
    report.check("the record comes back", sh("flotilla consume orders --from-beginning") == "hello\n")
    wait_until_healthy()


def clients(stage):
    """The host cannot resolve the names of the containers."""
    sh("flotilla topic create spread --partitions 3 --replicas 3")
    for partition in range(3):
        sh(f"echo {partition} | kcat -P -b 127.0.0.1:9092 -t spread -p {partition}")
    listed = json.loads(sh("kcat -L -J -b 127.0.0.1:9092"))["brokers"]
    names = sorted(broker["name"] for broker in listed)
    report.check("kcat on the host gets the published ports", names == [f"127.0.0.1:909{n}" for n in "234"], names)
    for number, name in enumerate(names, 1):
        report.check(f"it reads through {name}", sorted(sh(f"kcat -C -b {name} -t spread -e").split()) == list("012"))
        for url in f"http://127.0.0.1:800{number}/healthz", f"http://127.0.0.1:810{number}/v1/data/topics/spread":
            report.check(f"{url} answers", http_get(url, within=30)[0] == 200)
    beside = "docker run --rm --network flotilla_default flotilla"
    read = sh(f"{beside} flotilla consume spread --from-beginning -b flotilla-1")
    report.check("another container reads through the names", sorted(read.split()) == list("012"))
    for number in 1, 2, 3:
        said = compose(f"exec -T flotilla-{number} flotilla cluster superuser ann-{number}")
        report.check(f"a command in container {number} finds the admin token", f"ann-{number}" in said, said.strip())


def schemas(stage):
    """Only the step before Karapace, whose image is in no archive."""
    compose("run --rm -T schemas-topic")
    described = sh("flotilla topic describe _schemas")
    report.check("the topic of the schema registry is compacted", "compact" in described, described)


def link(stage: Stage) -> None:
    """The source is a single node in the network of the Compose file."""
    services = compose("ps --all --services").split()
    report.check("the link does not start by default", "link" not in services, services)
    nodes = compose("ps --quiet flotilla-{1,2,3}")

    sh("docker run --detach --name old --network flotilla_default flotilla flotilla serve --host old --insecure-listen")
    producing = "docker exec old flotilla produce moved copied -b old; echo"
    until("the source serves", lambda: sh(producing), 180, every=0.5, ignoring=CommandFailed)
    sh("""install -d /run/link; echo a-long-password | install -m 400 -o 900 /dev/stdin /run/link/password
        docker exec --interactive old flotilla user create link -b old < /run/link/password""")

    flags = "--from old:9092 --from-user link --from-password-file /source/password"
    sh(f"LINK_FILES=/run/link LINK_FLAGS='{flags}' docker compose -f '{FILE}' up --detach link")
    reading = "flotilla consume moved --from-beginning"
    until("the link copies", lambda: sh(reading) == "copied\n", 180, every=0.5, ignoring=CommandFailed)
    report.check("the link replaces no node", compose("ps --quiet flotilla-{1,2,3}") == nodes)

    compose("stop link")
    code = sh("docker inspect --format '{{.State.ExitCode}}' flotilla-link-1").strip()
    report.check("the link stops cleanly", code == "0", code)

    sh("docker rm --force old flotilla-link-1")


def restarts(stage):
    compose("kill flotilla-1")
    sh("flotilla produce spread 3 --bootstrap 127.0.0.1:9093")
    compose("stop")
    codes = sh("docker inspect --format '{{.State.ExitCode}}' flotilla-flotilla-{2,3}-1").split()
    report.check("the others take records, and stop cleanly", codes == ["0", "0"], codes)
    compose("down")
    compose("up --wait")
    wait_until_healthy()
    read = sorted(sh("flotilla consume spread --from-beginning").split())
    report.check("the volumes keep all records", read == list("0123"), read)
    compose("down -v")


def docker_run(stage):
    """The single node of docs/install.md, without the first line, which builds the image."""
    container = sh(blocks(INSTALL, "A container image")[0].partition("\n")[2]).strip()
    until("it serves", lambda: sh("flotilla topic list; echo"), 180, every=0.5, ignoring=CommandFailed)
    read = sh("echo alone | kcat -P -b 127.0.0.1:9092 -t orders; kcat -C -b 127.0.0.1:9092 -t orders -e")
    report.check("kcat on the host writes and reads", read == "alone\n", read.strip())
    report.check("the console shows the topic", http_get("http://127.0.0.1:8101/v1/data/topics/orders", 30)[0] == 200)
    code = sh(f"docker stop --time 60 {container} > /dev/null; docker wait {container}").strip()
    report.check("it stops cleanly", code == "0", code)


if __name__ == "__main__":
    play_with_engine(up, clients, schemas, link, restarts, docker_run, tls_store)
