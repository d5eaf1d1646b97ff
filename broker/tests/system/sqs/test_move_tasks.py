"""Message move tasks: what they move and report, what they refuse, and how they survive the loss of a broker."""

from concurrent.futures import ThreadPoolExecutor

import pytest
from botocore.exceptions import ClientError

from system.security.https import require_logins
from until import until

from .clients import client, counts, refused
from .signing import create_key
from .steps import WITHIN, arn, bodies, create, delete, fail, receive, send
from .test_access_keys import login, tls_client

INVALID = "InvalidParameterValue"
NOT_FOUND = "ResourceNotFoundException"
MOVED = "ApproximateNumberOfMessagesMoved"
TO_MOVE = "ApproximateNumberOfMessagesToMove"


def _start(sqs, source="failed", destination=None, rate=None):
    request = {"DestinationArn": destination and arn(destination), "MaxNumberOfMessagesPerSecond": rate}
    given = {name: value for name, value in request.items() if value is not None}
    return sqs.start_message_move_task(SourceArn=arn(source), **given)["TaskHandle"]


def _wait_task(sqs, what, holds, source="failed"):
    def check():
        (task,) = sqs.list_message_move_tasks(SourceArn=arn(source))["Results"]
        return holds(task) and task

    return until(f"the last task {what}", check, WITHIN, ignoring=ClientError)


def _ended(sqs, source="failed"):
    return _wait_task(sqs, "has ended", lambda task: task["Status"] not in ("RUNNING", "CANCELLING"), source)


def _outcome(sqs, source="failed"):
    task = _ended(sqs, source)
    return task["Status"], task[MOVED], task[TO_MOVE], task.get("FailureReason")


def _dead_letter(sqs, url, letters, *texts):
    """Returns the ids of the messages."""
    waiting = counts(sqs, letters)[0]
    ids = send(sqs, url, *texts)
    receive(sqs, url, len(texts), seconds=0)
    until("the dead letters arrive", lambda: counts(sqs, letters)[0] == waiting + len(texts), WITHIN)
    return ids


def test_a_task_returns_each_message_to_its_source(sqs):
    for suffix in ("", ".fifo"):
        name = f"failed{suffix}"
        letters = create(sqs, name)
        mail = create(sqs, f"mail{suffix}", name)
        sms = create(sqs, f"sms{suffix}", name)
        assert not sqs.list_message_move_tasks(SourceArn=arn(name))["Results"]

        _dead_letter(sqs, mail, letters, "held")
        (held,) = receive(sqs, letters)
        ids = _dead_letter(sqs, mail, letters, "a")
        _dead_letter(sqs, sms, letters, "x")
        ids += _dead_letter(sqs, mail, letters, "b")

        _start(sqs, name)
        task = _ended(sqs, name)
        assert task.pop("StartedTimestamp") >= int(held["Attributes"]["SentTimestamp"])
        assert task == {"Status": "COMPLETED", "SourceArn": arn(name), MOVED: 3, TO_MOVE: 4}

        returned = receive(sqs, mail, 2)
        assert [(it["MessageId"], it["Body"]) for it in returned] == list(zip(ids, "ab", strict=True))
        assert {it["Attributes"]["ApproximateReceiveCount"] for it in returned} == {"1"}
        assert bodies(receive(sqs, sms)) == ["x"]
        assert counts(sqs, letters) == (0, 1, 0)
        delete(sqs, letters, held)


def test_a_message_without_a_source_needs_a_destination(node, sqs):
    letters = create(sqs, "failed")
    mail = create(sqs, "mail", "failed")
    other = create(sqs, "other")

    _dead_letter(sqs, mail, letters, "a")
    colour = {"colour": {"DataType": "Number", "StringValue": "7"}}
    sqs.send_message(QueueUrl=letters, MessageBody="direct", MessageAttributes=colour)
    _dead_letter(sqs, mail, letters, "b")

    _start(sqs)
    assert _outcome(sqs) == ("FAILED", 1, 3, "CouldNotDetermineMessageSource")
    assert bodies(receive(sqs, mail)) == ["a"]

    _start(sqs, destination="other")
    assert _outcome(sqs) == ("COMPLETED", 2, 2, None)
    moved = [(it["Body"], it.get("MessageAttributes")) for it in receive(sqs, other, 2)]
    assert moved == [("direct", colour), ("b", None)]

    # A message cannot choose its target by naming a source.
    envelope = {"topic": "other", "group": "other", "partition": 0, "offset": 0}
    node.run("queue", "send", "failed", "forged", *(f"--header=__dlq.errors.{k}={v}" for k, v in envelope.items()))
    _start(sqs)
    assert _outcome(sqs) == ("FAILED", 0, 1, "CouldNotDetermineMessageSource")

    tasks = sqs.list_message_move_tasks(SourceArn=arn("failed"), MaxResults=10)["Results"]
    assert [it.get("DestinationArn") for it in tasks] == [None, arn("other"), None]
    assert [counts(sqs, url) for url in (letters, other)] == [(1, 0, 0), (0, 2, 0)]


def test_a_slow_task_excludes_others_and_ends_with_a_cancellation_or_its_destination(node, sqs):
    letters = create(sqs, "failed")
    create(sqs, "mail", "failed")
    other = create(sqs, "other")
    node.run("queue", "send", "failed", *range(500))

    def attempt(_):
        try:
            return _start(sqs, destination="other", rate=1)
        except ClientError as error:
            return None if "already a task running" in str(error) else error

    with ThreadPoolExecutor(4) as pool:
        (handle,) = filter(None, pool.map(attempt, range(4)))
    task = _wait_task(sqs, "has moved a message", lambda task: task[MOVED])
    assert (task["Status"], task["TaskHandle"], task["MaxNumberOfMessagesPerSecond"]) == ("RUNNING", handle, 1)
    for name in ("mail", "failed"):
        assert "a message move task is emptying" in node.run("queue", "redrive", name, check=False).stderr

    assert sqs.cancel_message_move_task(TaskHandle=handle)[MOVED] >= task[MOVED]
    task = _ended(sqs)
    assert task["Status"] == "CANCELLED" and "TaskHandle" not in task
    assert [counts(sqs, url)[0] for url in (letters, other)] == [500 - task[MOVED], task[MOVED]]
    with refused(NOT_FOUND, 404):
        sqs.cancel_message_move_task(TaskHandle=handle)

    _start(sqs, destination="other", rate=1)
    sqs.delete_queue(QueueUrl=other)
    status, moved, to_move, reason = _outcome(sqs)
    assert (status, reason) == ("FAILED", "AWS.SimpleQueueService.NonExistentQueue")
    assert counts(sqs, letters)[0] == to_move - moved

    # A new queue of the same name inherits no task.
    handle = _start(sqs, destination="mail", rate=1)
    sqs.delete_queue(QueueUrl=letters)
    create(sqs, "failed")
    assert not sqs.list_message_move_tasks(SourceArn=arn("failed"))["Results"]
    with refused(NOT_FOUND, 404):
        sqs.cancel_message_move_task(TaskHandle=handle)


def test_a_bad_request_starts_no_task(node, sqs):
    create(sqs, "failed")
    create(sqs, "mail", "failed")
    create(sqs, "orders.fifo")

    for request in [
        {"source": "mail"},
        {"destination": "failed"},
        {"destination": "orders.fifo"},
        {"rate": 0},
        {"rate": 501},
    ]:
        with refused(INVALID):
            _start(sqs, **request)
    for request in [{"source": "absent"}, {"destination": "absent"}]:
        with refused(NOT_FOUND, 404):
            _start(sqs, **request)

    with refused(INVALID):
        sqs.start_message_move_task(SourceArn="failed")
    with refused(INVALID):
        sqs.list_message_move_tasks(SourceArn=arn("failed"), MaxResults=11)
    with refused(INVALID):
        sqs.cancel_message_move_task(TaskHandle="?")

    # A task in the configs would escape the ACLs of its destination.
    altered = node.run("topic", "alter", "failed", "--config", "sqs.move.tasks=x", check=False)
    assert "StartMessageMoveTask" in altered.stderr
    assert not sqs.list_message_move_tasks(SourceArn=arn("failed"))["Results"]


def test_a_task_needs_write_on_each_queue_that_it_may_fill(start_nodes):
    nodes = start_nodes(1, with_tls=True)
    keys = {user: create_key(nodes, user) for user in ("root", "team")}
    nodes.run("acl", "allow", "team", "read", "--topic", "failed", "--group", "failed")
    nodes.run("acl", "allow", "team", "write", "--topic", "mail")
    require_logins(nodes)
    root, team = (tls_client(nodes, key) for key in keys.values())

    create(root, "failed")
    for name in ("mail", "secret"):
        create(root, name, "failed")
    for destination in (None, "secret"):
        with refused("AccessDenied", 403) as caught:
            _start(team, destination=destination)
        assert destination or "secret" not in str(caught.value)

    nodes.run("queue", "send", "failed", "a", *login(nodes, "root"))
    _start(team, destination="mail")
    assert _outcome(team) == ("COMPLETED", 1, 1, None)


def _check_survival(cluster, sqs, interrupt):
    """The messages that fail again, or arrive after the start, must stay in the dead-letter queue."""
    letters = create(sqs, "failed")
    mail = create(sqs, "mail", "failed")
    cluster.run("queue", "send", "mail", *range(120))
    receive(sqs, mail, 120, seconds=0)
    until("the dead letters arrive", lambda: counts(sqs, letters) == (120, 0, 0), WITHIN)

    _start(sqs, rate=10)
    send(sqs, letters, "late")
    (again,) = fail(sqs, mail)
    until("it fails again", lambda: not cluster.run("queue", "show", "failed", "0:121", check=False).returncode, WITHIN)
    interrupt()

    assert _outcome(sqs) == ("COMPLETED", 120, 120, None)
    assert bodies(receive(sqs, letters, 2)) == [again["Body"], "late"] and counts(sqs, letters) == (0, 2, 0)

    # The step that was under way may have been repeated.
    returned = bodies(receive(sqs, mail, counts(sqs, mail)[0]))
    assert {again["Body"], *returned} == {str(number) for number in range(120)}
    assert len(returned) <= 119 + 2


def _is_running(sqs):
    return sqs.list_message_move_tasks(SourceArn=arn("failed"))["Results"][0]["Status"] == "RUNNING"


def test_a_task_survives_a_crash_of_the_only_node(node, sqs):
    def crash():
        assert _is_running(sqs)
        node.process.kill()
        node.start()

    _check_survival(node, sqs, crash)


@pytest.mark.long
def test_another_broker_continues_the_task_of_a_lost_broker(nodes):
    create(client(nodes[1]), "failed")
    (partition,) = nodes.json("topic", "describe", "failed")["partitions"]
    leader = partition["leader"]
    sqs = client(nodes[leader % 3 + 1])

    def lose_leader():
        assert _is_running(sqs)
        nodes[leader].process.kill()

    _check_survival(nodes, sqs, lose_leader)
