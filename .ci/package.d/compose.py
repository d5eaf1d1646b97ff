"""Runs the services of docs/deploy/compose.yaml without Docker.

Each one gets the image's files as a read-only root, its user and command, a network namespace, and its variables,
volume and published ports. The arguments are the output of `docker compose config --format json`, and an image archive.
"""

import json
import shlex
import sys
from pathlib import Path

from network import Network, isolate, sh
from stage import CommandFailed, http_get, run
from story import INSTALL, blocks, play, report, start, stop
from until import until

SERVICES = json.loads(Path(sys.argv[1]).read_text())["services"]
containers = []


class Container:
    def __init__(self, stage, name, service):
        self.service = service
        root = Path("/run/roots", name)
        image = unpack(sys.argv[2], root)
        (root / "etc").mkdir(exist_ok=True)
        network.write_hosts(root / "etc/hosts")
        sh(f"mkdir -p '{root}/proc'; mount --bind -o ro '{root}' '{root}'; mount -t proc proc '{root}/proc'")
        for volume in service["volumes"]:
            # A new volume gets the owner of the image's directory.
            source, target = stage.dir / volume["source"], f"{root}{volume['target']}"
            sh(f"[ -e '{source}' ] || cp -a '{target}' '{source}'; mount --bind '{source}' '{target}'")
        variables = [*image["Env"], *(f"{key}={value}" for key, value in service["environment"].items())]
        chroot = [sh("command -v chroot").strip(), f"--userspec={image['User']}", root]
        self.inside = [*network.enter(name), "env", "-i", *variables, *chroot]
        self.process = stage.process(name, [*self.inside, *image["Cmd"]])

    def is_healthy(self):
        kind, *command = self.service["healthcheck"]["test"]
        assert kind == "CMD", "the image has no shell"
        return run([*self.inside, *command]).returncode == 0


def unpack(archive, root):
    """Returns the settings of the image."""
    (manifest,) = json.loads(sh(f"tar -xOf '{archive}' manifest.json"))
    root.mkdir(parents=True)
    for layer in manifest["Layers"]:
        sh(f"tar -xOf '{archive}' {layer} | tar -x --numeric-owner", root)
    return json.loads(sh(f"tar -xOf '{archive}' {manifest['Config']}"))["config"]


def publish(address, port):
    sh(f"""iptables -t nat -A OUTPUT -p tcp -d {port["host_ip"]} --dport {port["published"]} \\
        -j DNAT --to-destination {address}:{port["target"]}""")


def wait_until_healthy():
    until("the cluster is healthy", lambda: sh("flotilla cluster status"), 180, every=1, ignoring=CommandFailed)


def up(stage):
    sh("""echo 1 > /proc/sys/net/ipv4/conf/switch/route_localnet
        iptables -t nat -A POSTROUTING -s 127.0.0.0/8 -o switch -j MASQUERADE""")
    for name, service in SERVICES.items():
        containers.append(Container(stage, name, service))
        for port in service["ports"]:
            publish(network.addresses[name], port)
    report.check("a container that has not started is not healthy", not containers[0].is_healthy())
    start(*(container.process for container in containers))
    report.check("each container is healthy", [container.is_healthy() for container in containers] == [True] * 3)
    wait_until_healthy()


def clients(stage):
    """The host cannot resolve the names of the containers."""
    sh("flotilla topic create orders --partitions 3 --replicas 3")
    for partition in range(3):
        sh(f"echo {partition} | kcat -P -b 127.0.0.1:9092 -t orders -p {partition}")
    listed = json.loads(sh("kcat -L -J -b 127.0.0.1:9092"))["brokers"]
    names = sorted(broker["name"] for broker in listed)
    report.check("kcat on the host gets the published ports", names == [f"127.0.0.1:909{n}" for n in "234"], names)
    for number, name in enumerate(names, 1):
        report.check(f"it reads through {name}", sorted(sh(f"kcat -C -b {name} -t orders -e").split()) == list("012"))
        for url in f"http://127.0.0.1:800{number}/healthz", f"http://127.0.0.1:810{number}/v1/data/topics/orders":
            report.check(f"{url} answers", http_get(url, within=30)[0] == 200)
    read = sh(shlex.join(map(str, containers[0].inside)) + " flotilla consume orders --from-beginning -b flotilla-2")
    report.check("a container reads through the name of another", sorted(read.split()) == list("012"))


def restarts(stage):
    containers[0].process.kill()
    health = [container.is_healthy() for container in containers]
    report.check("only a killed container is not healthy", health == [False, True, True], health)
    sh("flotilla produce orders 3 --bootstrap 127.0.0.1:9093")
    stop(*(container.process for container in containers[1:]))
    start(*(container.process for container in containers))
    wait_until_healthy()
    read = sorted(sh("flotilla consume orders --from-beginning").split())
    report.check("the volumes keep all records", read == list("0123"), read)
    stop(*(container.process for container in containers))


def docker_run(stage):
    """The single node of docs/install.md."""
    line = blocks(INSTALL, "A container image")[0].splitlines()[-1].split()
    flags = {flag: line[line.index(flag) + 1] for flag in ("-v", "-p", "-e")}
    service = {
        "volumes": [dict(zip(("source", "target"), flags["-v"].split(":"), strict=True))],
        "environment": dict([flags["-e"].split("=")]),
    }
    sh("iptables -t nat -F OUTPUT")
    port = dict(zip(("host_ip", "published", "target"), flags["-p"].split(":"), strict=True))
    publish(network.addresses["lone"], port)
    node = Container(stage, "lone", service).process
    start(node)
    read = sh("echo alone | kcat -P -b 127.0.0.1:9092 -t orders; kcat -C -b 127.0.0.1:9092 -t orders -e")
    report.check("kcat on the host writes and reads", read == "alone\n", read.strip())
    stop(node)


if __name__ == "__main__":
    isolate()
    network = Network([*SERVICES, "lone"])
    play(up, clients, restarts, docker_run)
