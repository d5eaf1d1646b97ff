"""Each client runs a job, a retry, a delayed job, a long job and a dead letter.

The queue's own timeout is shorter than the long job, so the timeout that the client asks for must apply. A second
worker or thread is always free to receive a job whose lock ends too early.
"""

import shutil

import pytest

import jars

from . import guide
from .application import SOURCES, Application, create_queues, installed, run_each_kind_of_job, wait_empty

pytestmark = pytest.mark.long
SHORT_TIMEOUT = 2


@pytest.mark.needs("java")
def test_spring_cloud_aws(stage, node, sqs):
    settings = guide.settings("Spring Cloud AWS", "properties", node.address("http"))
    (stage.dir / "application.properties").write_text(settings)
    classpath = jars.compiled(f"{installed('spring')}/*", SOURCES / "spring/Jobs.java", stage.dir / "classes")
    application = Application(stage, jars.short_lived(classpath, "jobs.Jobs"))
    create_queues(sqs, SHORT_TIMEOUT)

    application.start_worker()
    assert run_each_kind_of_job(application, sqs) == "doomed"

    ordered = [f"ordered-{number}" for number in range(5)]
    application.send(*ordered)
    application.wait_finished(*ordered)
    wait_empty(sqs, "ordered.fifo")
    assert [job for job, _ in application.times("finished") if job in ordered] == ordered


@pytest.mark.needs("php")
def test_symfony_messenger(stage, node, sqs):
    (stage.dir / "messenger.yaml").write_text(guide.settings("Symfony Messenger", "yaml", node.address("http")))
    failed = f"sqs://dummy:dummy@{node.address('http')}/failed?sslmode=disable"
    application = Application(stage, ["php", SOURCES / "symfony/jobs.php"], {"FAILED_DSN": failed})
    # Symfony creates the queue for its dead letters.
    sqs.create_queue(QueueName="jobs", Attributes={"VisibilityTimeout": str(SHORT_TIMEOUT)})

    application.start_worker()
    application.start_worker()
    assert "doomed" in run_each_kind_of_job(application, sqs)


@pytest.fixture
def sqs_consumer(stage, node):
    (stage.dir / "options.js").write_text(guide.settings("sqs-consumer", "js", node.address("http")))
    (stage.dir / "node_modules").symlink_to(installed("node") / "node_modules")
    for name in ("jobs.js", "package.json"):
        shutil.copy(SOURCES / "node" / name, stage.dir)
    return Application(stage, ["node", "jobs.js"])


def test_sqs_consumer(sqs_consumer, sqs):
    create_queues(sqs, SHORT_TIMEOUT)

    sqs_consumer.start_worker()
    sqs_consumer.start_worker()
    assert run_each_kind_of_job(sqs_consumer, sqs) == "doomed"


def test_sqs_consumer_on_a_queue_of_the_command(sqs_consumer, node, sqs):
    node.run("queue", "create", "jobs")
    sqs_consumer.start_worker()

    sqs_consumer.send("plain", "flaky", "delayed")
    sqs_consumer.wait_finished("plain", "flaky", "delayed")
    wait_empty(sqs, "jobs")

    assert sqs_consumer.count("started") == {"plain": 1, "flaky": 2, "delayed": 1}


def test_the_sdk_for_go(stage, node, sqs):
    settings = guide.settings("Other clients", "ini", node.address("http"))
    env = dict(line.split("=") for line in settings.splitlines())
    application = Application(stage, [installed("go") / "sqs-jobs"], env)
    create_queues(sqs, SHORT_TIMEOUT)

    application.start_worker()
    assert run_each_kind_of_job(application, sqs) == "doomed"


def test_a_boto3_with_forms_and_xml(stage, node, sqs):
    command = [installed("boto3-1.26") / "bin/python", SOURCES / "python/boto3_jobs.py"]
    application = Application(stage, command, {"ENDPOINT": node.url()})
    create_queues(sqs, SHORT_TIMEOUT)

    application.start_worker()
    application.start_worker()
    assert run_each_kind_of_job(application, sqs) == "doomed"
