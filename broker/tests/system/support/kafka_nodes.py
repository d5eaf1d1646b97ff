"""Three nodes of Apache Kafka, each broker and controller, with Kafka's default settings. They never sync a record."""

import base64
import shutil
import sys
from concurrent.futures import ThreadPoolExecutor

from stage import installing, repository, run, target_directory

NODES = (1, 2, 3)
CLUSTER = base64.urlsafe_b64encode(b"kafka for a race").decode().rstrip("=")
# Those of Kafka's own start script.
JAVA = ["java", "-Xms1G", "-Xmx1G", "-server", "-XX:+UseG1GC", "-XX:MaxGCPauseMillis=20"]
JAVA += ["-XX:InitiatingHeapOccupancyPercent=35", "-XX:+ExplicitGCInvokesConcurrent", "-Djava.awt.headless=true"]
SETTINGS = """\
process.roles=broker,controller
node.id={node}
controller.quorum.voters={voters}
controller.listener.names=CONTROLLER
listeners=PLAINTEXT://{host}:{port},CONTROLLER://{host}:{controller}
log.dirs={data}
"""
# Of two lines with the same key, Kafka uses the later one.
TLS_SETTINGS = """
listeners=PLAINTEXT://{host}:{port},SSL://{host}:{tls},CONTROLLER://{host}:{controller}
listener.security.protocol.map=PLAINTEXT:PLAINTEXT,SSL:SSL,CONTROLLER:PLAINTEXT
ssl.keystore.type=PEM
ssl.keystore.location={keystore}
"""


@installing("maven")
def install(source="kafka"):
    """Copies Kafka from Maven's repository, unless that was done before. Returns the directory."""
    if missing := [tool for tool in ("java", "mvn") if shutil.which(tool) is None]:
        sys.exit(f"missing: {' '.join(missing)}\nHint: apt-get install default-jre-headless maven")
    pom, jars = repository() / f"broker/tests/system/support/{source}/pom.xml", target_directory() / f"e2e/{source}"
    done = jars / "pom.xml"
    if not done.exists() or done.read_bytes() != pom.read_bytes():
        shutil.rmtree(jars, ignore_errors=True)
        copy = ["mvn", "-q", "-B", "-f", pom, "dependency:copy-dependencies", f"-DoutputDirectory={jars}"]
        run(copy, within=900, check=True)
        shutil.copy(pom, done)
    return jars


class KafkaNodes:
    """Formats the disks of three nodes and starts them. `settings` are further lines of their properties.

    `source` is the directory whose pom.xml names the version. With `keystore`, a PEM file with a key and its
    certificate, clients can also connect with TLS, at `tls_bootstrap`.

    With `machines` (soak/machine.py), each node runs on the machine with its number.
    """

    def __init__(self, stage, settings="", java_flags=(), source="kafka", keystore=None, machines=None):
        hosts = {node: machines[node].address if machines else "127.0.0.1" for node in NODES}
        enter = {node: machines[node].enter if machines else () for node in NODES}
        java = [*JAVA, *java_flags, "-cp", f"{install(source)}/*"]
        ports = {node: (stage.port(), stage.port()) for node in NODES}
        voters = ",".join(f"{node}@{hosts[node]}:{controller}" for node, (_, controller) in ports.items())
        tls_ports = {node: stage.port() for node in NODES if keystore}
        self.tls_bootstrap = ",".join(f"{hosts[node]}:{port}" for node, port in tls_ports.items())
        files = []
        for node, (port, controller) in ports.items():
            files.append(stage.dir / f"kafka-{node}.properties")
            data = stage.dir / f"kafka-{node}"
            tls = TLS_SETTINGS.format(host=hosts[node], port=port, tls=tls_ports[node], controller=controller, keystore=keystore) if keystore else ""
            files[-1].write_text(
                SETTINGS.format(node=node, voters=voters, host=hosts[node], port=port, controller=controller, data=data) + settings + tls,
                encoding="ascii",
            )
        with ThreadPoolExecutor() as all_at_once:
            formats = ([*java, "kafka.tools.StorageTool", "format", "-t", CLUSTER, "-c", file] for file in files)
            list(all_at_once.map(lambda command: run(command, within=120, check=True), formats))
        self.processes = [
            stage.process(f"kafka-{node}", [*enter[node], *java, "kafka.Kafka", file]).start() for node, file in zip(NODES, files)
        ]
        self.bootstrap = ",".join(f"{hosts[node]}:{port}" for node, (port, _) in ports.items())
