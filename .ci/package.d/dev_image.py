"""Runs the development image as users of Kafka's images do, and the examples of docs/test-with-flotilla.md.

The argument is the directory with the image archives.
"""

import json
import re
import shlex
from itertools import permutations

import pages
from engine import DEV_IMAGE, play_with_engine
from network import bash, sh
from stage import CommandFailed, Stage, repository, run
from story import READY, blocks, report
from until import until

PAGE = "docs/test-with-flotilla.md"
EXAMPLES = repository() / "docs/deploy/testing"

# For each image: the volume, a usual health check, and the variables. The host's port 29092 leads to port 9094.
SETUPS = {
    "apache": (
        "/tmp/kraft-combined-logs",
        "/opt/kafka/bin/kafka-broker-api-versions.sh --bootstrap-server localhost:9094",
        """KAFKA_NODE_ID=1 KAFKA_PROCESS_ROLES=broker,controller KAFKA_CONTROLLER_QUORUM_VOTERS=1@kafka:9093
        KAFKA_LISTENERS=CONTROLLER://:9093,PLAINTEXT_HOST://:9094,PLAINTEXT://kafka:9092
        KAFKA_ADVERTISED_LISTENERS=PLAINTEXT_HOST://localhost:29092,PLAINTEXT://kafka:9092
        KAFKA_LISTENER_SECURITY_PROTOCOL_MAP=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,PLAINTEXT_HOST:PLAINTEXT
        KAFKA_LOG_DIRS=/tmp/kraft-combined-logs KAFKA_GROUP_INITIAL_REBALANCE_DELAY_MS=0""",
    ),
    "confluent": (
        "/var/lib/kafka/data",
        "nc -z localhost 9092 && bash -c '</dev/tcp/localhost/9092'",
        """KAFKA_BROKER_ID=1 KAFKA_ZOOKEEPER_CONNECT=zookeeper:2181 KAFKA_LISTENERS=PLAINTEXT://:9092,HOST://:9094
        KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://kafka:9092,HOST://localhost:29092
        KAFKA_LISTENER_SECURITY_PROTOCOL_MAP=PLAINTEXT:PLAINTEXT,HOST:PLAINTEXT KAFKA_JMX_PORT=9101
        KAFKA_DEFAULT_REPLICATION_FACTOR=3 KAFKA_MIN_INSYNC_REPLICAS=2 KAFKA_LOG_RETENTION_HOURS=24""",
    ),
    "bitnami": (
        "/bitnami",
        "kafka-topics.sh --bootstrap-server=localhost:9092 --list",
        """KAFKA_CFG_NODE_ID=0 KAFKA_CFG_PROCESS_ROLES=controller,broker KAFKA_CFG_CONTROLLER_LISTENER_NAMES=CONTROLLER
        KAFKA_CFG_LISTENERS=PLAINTEXT://:9092,CONTROLLER://:9093,EXTERNAL://:9094
        KAFKA_CFG_ADVERTISED_LISTENERS=PLAINTEXT://:9092,EXTERNAL://localhost:29092
        KAFKA_CFG_LISTENER_SECURITY_PROTOCOL_MAP=CONTROLLER:PLAINTEXT,EXTERNAL:PLAINTEXT,PLAINTEXT:PLAINTEXT""",
    ),
    "wurstmeister": (
        "/kafka",
        "kafka-topics.sh --bootstrap-server localhost:9092 --list | grep orders",
        """KAFKA_ZOOKEEPER_CONNECT=zookeeper:2181 KAFKA_LISTENERS=INSIDE://:9092,OUTSIDE://:9094
        KAFKA_ADVERTISED_LISTENERS=INSIDE://:9092,OUTSIDE://localhost:29092 KAFKA_CREATE_TOPICS=orders:1:1
        KAFKA_LISTENER_SECURITY_PROTOCOL_MAP=INSIDE:PLAINTEXT,OUTSIDE:PLAINTEXT""",
    ),
}

# Files that leave the listeners to their image.
DEFAULTS = {
    "bitnami": "ALLOW_PLAINTEXT_LISTENER=yes",
    "wurstmeister": "KAFKA_ADVERTISED_HOST_NAME=kafka",
    "confluent-local": "KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://localhost:29092,PLAINTEXT_HOST://kafka:9092",
}


def wait_until_healthy() -> None:
    status = "docker inspect --format '{{.State.Health.Status}}' kafka"
    until("the container is healthy", lambda: sh(status) == "healthy\n", 120, every=0.5)


def remove() -> None:
    sh("docker rm --force --volumes kafka")


def page(stage: Stage) -> None:
    shown = [code for _, code in pages.blocks(pages.read(PAGE))]
    for name in "test_with_fixture.py", "test_with_cluster.py", "compose.yaml", "workflow.yml":
        report.check(f"the page shows {name}", (EXAMPLES / name).read_text() in shown)


def docker_run(stage: Stage) -> None:
    """The page's first line builds the image, and the workflow's first step installs kcat."""
    sh(blocks(PAGE, "The development image")[0].partition("\n")[2])
    wait_until_healthy()

    steps = re.findall(r"- run: (.*)", (EXAMPLES / "workflow.yml").read_text())[1:]
    report.check("the steps of the workflow write and read", sh("\n".join(steps)) == "paid\n")

    sockets = [line.split()[3] for line in sh("docker exec kafka netstat -ltn").splitlines()[2:]]
    opened = sorted(socket for socket in sockets if not socket.startswith("127."))
    report.check("only the ports for Kafka and SQS are open", opened == ["0.0.0.0:8001", "0.0.0.0:9092"], opened)

    sh("docker exec --detach kafka zookeeper-server-start")
    probe = "docker exec kafka nc -z localhost 2181; echo"
    until("ZooKeeper's port accepts connections", lambda: sh(probe), 60, ignoring=CommandFailed)

    code = sh("docker stop --time 60 kafka > /dev/null; docker wait kafka").strip()
    report.check("the node stops cleanly", code == "0", code)
    remove()

    for check in (
        f"{DEV_IMAGE} sh -c '/etc/kafka/docker/healthcheck && /etc/kafka/docker/run --help'",
        f"-e KAFKA_LISTENERS=PLAINTEXT://:9092 {DEV_IMAGE} /etc/kafka/docker/healthcheck",
        f"{DEV_IMAGE} cub kafka-ready -b localhost:9092 1 1",
    ):
        code = run(bash(f"docker run --rm {check}", "/"), 120).returncode
        report.check(f"{check} fails without a node", 0 < code < 125, code)

    sh(f"docker run --detach --name kafka {DEV_IMAGE} sleep infinity")
    wait_until_healthy()
    remove()


def compose(stage: Stage) -> None:
    sh("docker compose up --wait; echo paid | kcat -P -b localhost:29092 -t orders", EXAMPLES)
    (topic,) = json.loads(sh("kcat -L -J -b localhost:29092 -t orders"))["topics"]
    report.check("KAFKA_NUM_PARTITIONS applies", len(topic["partitions"]) == 3)

    beside = f"docker run --rm --network testing_default {DEV_IMAGE}"
    read = sh(f"{beside} flotilla consume orders --from-beginning -b kafka:19092")
    report.check("another container reads the host's record", read == "paid\n", read.strip())

    tool = f"{beside} kafka-topics --bootstrap-server kafka:19092"
    sh(f"{tool} --create --if-not-exists --topic jobs --partitions 2 --replication-factor 1 --config retention.ms=1")
    report.check("a setup container creates a topic", sh(f"{tool} --list") == "jobs\norders\n")
    report.check("and describes the topic", "retention.ms" in sh(f"{tool} --topic jobs --describe"))
    sh("docker compose down --volumes", EXAMPLES)


def other_images(stage: Stage) -> None:
    sh("docker network create shop")

    for name, (volume, check, variables) in SETUPS.items():
        flags = " ".join(f"-e {pair}" for pair in variables.split())
        start = f"""docker run --detach --name kafka --network shop -p 29092:9094 -v {name}:{volume} {flags} \
            --health-cmd {shlex.quote(check)} {DEV_IMAGE}"""
        sh(start)
        wait_until_healthy()
        sh("echo host | kcat -P -b localhost:29092 -t orders")
        remove()

        sh(start)
        wait_until_healthy()
        sh("docker run --rm --network shop flotilla flotilla produce orders container -b kafka")
        read = sh("kcat -C -b localhost:29092 -t orders -e").split()
        report.check(f"{name}: both listeners work, and the volume keeps records", read == ["host", "container"], read)
        remove()


def defaults(stage: Stage) -> None:
    client = "docker run --rm --network defaults flotilla flotilla"
    sh("docker network create defaults")

    for name, variable in DEFAULTS.items():
        sh(f"docker run --detach --name kafka --network defaults -e {variable} {DEV_IMAGE}")
        wait_until_healthy()
        sh(f"{client} produce orders paid -b kafka")
        read = sh(f"{client} consume orders --from-beginning -b kafka")
        report.check(f"{name}: another container writes and reads", read == "paid\n", read)
        remove()


def scripts_of_the_user(stage: Stage) -> None:
    sh("mkdir /run/scripts; echo true > /run/scripts/topics.sh")
    mounts = "-v /run/scripts:/docker-entrypoint-initdb.d:ro -v /run/scripts:/kafka:ro"
    sh(f"docker run --detach --name kafka {mounts} {DEV_IMAGE} start-kafka.sh")
    wait_until_healthy()

    log = sh("docker logs kafka 2>&1")
    report.check("the log says that the scripts are not run", "initdb.d are not run" in log)
    report.check("scripts at /kafka do not move the data", "in /var/lib/kafka/data" in log)
    remove()


def empty_folder_of_the_host(stage: Stage) -> None:
    sh("install -d -m 777 /run/empty")
    sh(f"docker run --detach --name kafka -v /run/empty:/kafka {DEV_IMAGE}")
    wait_until_healthy()

    report.check("an empty folder at /kafka gets the data", "broker" in sh("ls /run/empty/kafka-logs"))
    remove()


def two_volumes(stage: Stage) -> None:
    for index, (used, other) in enumerate(permutations(["/kafka", "/var/lib/kafka/data"])):
        start = f"docker run --detach --name kafka -v used-{index}:{used}"
        sh(f"{start} -e KAFKA_CREATE_TOPICS=orders:1:1 {DEV_IMAGE}")
        wait_until_healthy()
        remove()

        files = f"{other}/notes.txt /kafka/kafka-logs/notes.txt"
        sh(f"docker run --rm -v other-{index}:{other} {DEV_IMAGE} touch {files}")
        sh(f"{start} -v other-{index}:{other} {DEV_IMAGE}")
        wait_until_healthy()
        topics = sh("docker exec kafka kafka-topics --list")
        report.check(f"a file in {other} does not hide the data in {used}", topics == "orders\n", topics)
        remove()


def start_scripts(stage: Stage) -> None:
    """Each container also finds every tool, and starts from a copy of the previous container's volume."""
    script = """kafka-storage format; cub kafka-ready -b :9092 1 5; ./opt/kafka/bin/kafka-broker-api-versions.sh
        kafka-cluster.sh cluster-id; kafka-configs --alter --broker-defaults --add-config num.partitions=1
        echo key:paid | kafka-console-producer --topic orders --property parse.key=true --property key.separator=:
        kafka-consumer-groups --list; kafka-topics --describe
        /opt/bitnami/kafka/bin/kafka-console-consumer.sh --topic orders --from-beginning --timeout-ms 3000"""
    bitnami = "/opt/bitnami/scripts/kafka"
    starts = f"{bitnami}/entrypoint.sh {bitnami}/run.sh", "/entrypoint.sh /run.sh"

    sh("mkdir -m 777 /run/seeded")
    for count, start in enumerate(starts, 1):
        sh("cp -a /run/seeded /run/copy; rm -r /run/seeded; mv /run/copy /run/seeded")
        sh(f"docker run --detach --name kafka -v /run/seeded:/bitnami/kafka/data {DEV_IMAGE} {start}")
        wait_until_healthy()
        printed = sh(f"docker exec kafka sh -ec {shlex.quote(script)}")
        report.check(f"{start} starts a node, and the tools work", printed.endswith("\n" + "paid\n" * count), printed)
        remove()


def console(stage: Stage) -> None:
    variables = re.findall(r"`(FLOTILLA_(?:MANAGER_HTTP|INSECURE_LISTEN)=.*?)`", pages.read(PAGE))
    sh(f"docker run --detach --name kafka -p 127.0.0.1:8101:8101 -e {' -e '.join(variables)} {DEV_IMAGE}")
    wait_until_healthy()
    report.check("the page's variables open the console", "healthy" in sh("flotilla cluster status --http 8101"))
    remove()


def sqs(stage: Stage) -> None:
    sh(f"docker run --detach --name kafka -p 127.0.0.1:8001:8001 {DEV_IMAGE}")
    wait_until_healthy()
    created = sh("curl --silent --data Action=CreateQueue --data QueueName=jobs http://127.0.0.1:8001/")
    report.check("the image serves SQS without a setting", "/000000000000/jobs</QueueUrl>" in created, created)
    remove()


def users(stage: Stage) -> None:
    for user in "root:root", "1001":
        sh(f"docker run --detach --name kafka --user {user} --read-only {DEV_IMAGE}")
        wait_until_healthy()
        report.check(f"user {user} runs an empty node", sh("docker exec kafka kafka-topics --list") == "")
        remove()


def refusals(stage: Stage) -> None:
    sh("mkdir /run/kafka; touch /run/kafka/{meta,server}.properties")

    for flags, reason in {
        "-e KAFKA_LISTENERS=SASL_SSL://:9092": "uses SASL_SSL",
        "-e KAFKA_CONTROLLER_QUORUM_VOTERS=1@a:9093,2@b:9093": "several nodes",
        "-v /run/kafka:/var/lib/kafka/data": "the files of Apache Kafka",
        "-v /run/kafka:/mnt/shared/config": "cannot read /mnt/shared/config/server.properties",
    }.items():
        done = run(bash(f"docker run --rm {flags} {DEV_IMAGE}", "/"))
        report.check(f"{flags} is refused", done.returncode == 2 and reason in done.stderr, done.stderr.strip())


def production_image(stage: Stage) -> None:
    def log() -> str:
        return sh("docker logs kafka 2>&1")

    sh("docker run --detach --name kafka -e KAFKA_LISTENERS=PLAINTEXT://:19092 flotilla")
    until("the node starts", lambda: READY in log(), 120, every=0.5)
    sh("docker kill --signal HUP kafka")
    until("the node reloads", lambda: "Reloaded" in log(), 120, every=0.5)

    report.check("the node keeps its defaults", "Kafka on 127.0.0.1:9092" in log())
    report.check("the node warns once", log().count("ignores KAFKA_LISTENERS") == 1)


if __name__ == "__main__":
    play_with_engine(
        page,
        docker_run,
        compose,
        other_images,
        defaults,
        scripts_of_the_user,
        empty_folder_of_the_host,
        two_volumes,
        start_scripts,
        console,
        sqs,
        users,
        refusals,
        production_image,
    )
