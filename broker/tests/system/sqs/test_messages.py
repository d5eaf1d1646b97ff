"""Sends, receives and deletes on a single node: what SQS refuses, and what a receipt handle can do."""

import hashlib
import http.client
import json
import uuid
from concurrent.futures import ThreadPoolExecutor

import pytest
from confluent_kafka import Producer
from system.queues.http_queue import HttpQueue
from until import until

from .clients import client, counts, refused
from .steps import WITHIN, arn, bodies, create, delete, receive, release, send

INVALID = "InvalidParameterValue"
LARGEST = 1_048_576


def _text(value, data_type="String"):
    return {"DataType": data_type, "StringValue": value}


def _hide(sqs, url, message, seconds):
    sqs.change_message_visibility(QueueUrl=url, ReceiptHandle=message["ReceiptHandle"], VisibilityTimeout=seconds)


def _wait_counts(sqs, url, *expected):
    until(f"the counts are {expected}", lambda: counts(sqs, url) == expected, WITHIN)


def _waiting_workers(node):
    return node.metric('flotilla_limit_used{limit="http_waiting"}')


def test_a_message_arrives_as_it_was_sent_and_bad_input_changes_nothing(node, sqs):
    url = create(sqs, "jobs")
    assert "Messages" not in sqs.receive_message(QueueUrl=url, AttributeNames=[], MessageAttributeNames=[])

    attributes = {
        "timestamp": _text("1493147359900", "Number.java.lang.Long"),
        "photo": {"DataType": "Binary", "BinaryValue": b"\x00\xff"},
    }
    trace = {"AWSTraceHeader": _text("Root=1-5759e988")}
    body = "größe\r\n<&>"
    sent = sqs.send_message(QueueUrl=url, MessageBody=body, MessageAttributes=attributes, MessageSystemAttributes=trace)
    (message,) = receive(sqs, url)
    assert (message["Body"], message["MessageAttributes"]) == (body, attributes)
    assert message["MD5OfBody"] == sent["MD5OfMessageBody"] == hashlib.md5(body.encode()).hexdigest()
    assert message["MD5OfMessageAttributes"] == sent["MD5OfMessageAttributes"]
    assert message["MessageId"] == str(uuid.UUID(sent["MessageId"]))
    assert message["Attributes"]["AWSTraceHeader"] == "Root=1-5759e988"

    release(sqs, url, [message])
    selection = {"AttributeNames": ["ApproximateReceiveCount"], "MessageAttributeNames": ["timestamp"]}
    (message,) = sqs.receive_message(QueueUrl=url, WaitTimeSeconds=20, **selection)["Messages"]
    assert message["Attributes"] == {"ApproximateReceiveCount": "2"}
    assert message["MD5OfMessageAttributes"] == "2e2e4876d8e0bd6b8c2c8f556831c349"
    delete(sqs, url, message)

    send(sqs, url, "x" * LARGEST)
    (message,) = receive(sqs, url)
    assert message["Body"] == "x" * LARGEST
    delete(sqs, url, message)

    for code, request in [
        (INVALID, {"MessageBody": "x" * LARGEST, "MessageAttributes": {"a": _text("b")}}),
        ("MissingParameter", {"MessageBody": ""}),
        ("InvalidMessageContents", {"MessageBody": "\x00"}),
        (INVALID, {"DelaySeconds": 901}),
        (INVALID, {"MessageDeduplicationId": "1"}),
        (INVALID, {"MessageGroupId": "a b"}),
        (INVALID, {"MessageSystemAttributes": {"SenderId": _text("me")}}),
        (INVALID, {"MessageAttributes": {f"a{number}": _text("b") for number in range(11)}}),
        *((INVALID, {"MessageAttributes": {name: _text("b")}}) for name in ("__job.id", "__dlq.a", "__sqs.id")),
    ]:
        with refused(code):
            sqs.send_message(**{"QueueUrl": url, "MessageBody": "job", **request})
    for request in [{"MaxNumberOfMessages": 11}, {"WaitTimeSeconds": 21}, {"VisibilityTimeout": 43_201}]:
        with refused(INVALID):
            sqs.receive_message(QueueUrl=url, **request)
    with refused("AWS.SimpleQueueService.NonExistentQueue"):
        send(sqs, "absent", "job")
    assert "absent" not in node.run("topic", "list").stdout
    _wait_counts(sqs, url, 0, 0, 0)

    # A failed entry leaves the others alone.
    entries = [{"Id": name, "MessageBody": name, "DelaySeconds": 901 if name == "b" else 0} for name in "abc"]
    result = sqs.send_message_batch(QueueUrl=url, Entries=entries)
    assert [entry["Id"] for entry in result["Successful"]] == ["a", "c"]
    assert [(entry["Id"], entry["Code"], entry["SenderFault"]) for entry in result["Failed"]] == [("b", INVALID, True)]
    with refused("AWS.SimpleQueueService.BatchRequestTooLong"):
        sqs.send_message_batch(QueueUrl=url, Entries=[{"Id": name, "MessageBody": "x" * 600_000} for name in "ab"])

    first, second = (message["ReceiptHandle"] for message in receive(sqs, url, 2))
    timeouts = [(first, 0), (second, 900), ("nonsense", 0), (second, 43_201)]
    entries = [{"Id": f"{at}", "ReceiptHandle": it[0], "VisibilityTimeout": it[1]} for at, it in enumerate(timeouts)]
    result = sqs.change_message_visibility_batch(QueueUrl=url, Entries=entries)
    assert [entry["Code"] for entry in result["Failed"]] == ["ReceiptHandleIsInvalid", INVALID]
    _wait_counts(sqs, url, 1, 1, 0)

    entries = [{"Id": f"{at}", "ReceiptHandle": handle} for at, (handle, _) in enumerate(timeouts)]
    result = sqs.delete_message_batch(QueueUrl=url, Entries=entries)
    assert [entry["Id"] for entry in result["Successful"]] == ["0", "1", "3"]
    _wait_counts(sqs, url, 0, 0, 0)


def test_a_receipt_of_a_standard_queue_names_its_message(node, sqs):
    url = create(sqs, "jobs", VisibilityTimeout="600")

    # The job outlasts its timeout, and a second worker has it by the time that the first one finishes.
    send(sqs, url, "slow")
    (first,) = receive(sqs, url, seconds=1)
    (second,) = receive(sqs, url)
    for message in (first, first, second):
        delete(sqs, url, message)
        _wait_counts(sqs, url, 0, 0, 0)
    with refused(INVALID):
        _hide(sqs, url, second, 0)

    # A late heartbeat hides the message again.
    send(sqs, url, "late")
    (late,) = receive(sqs, url, seconds=0)
    _wait_counts(sqs, url, 1, 0, 0)
    _hide(sqs, url, late, 600)
    assert "Messages" not in sqs.receive_message(QueueUrl=url)

    # No handle can finish another message.
    parts = first["ReceiptHandle"].split(".")
    for handle in ("nonsense", ".".join([*parts[:2], "1", *parts[3:]])):
        with refused("ReceiptHandleIsInvalid"):
            sqs.delete_message(QueueUrl=url, ReceiptHandle=handle)
    sqs.delete_queue(QueueUrl=url)
    send(sqs, create(sqs, "jobs"), "new")
    with refused("ReceiptHandleIsInvalid"):
        delete(sqs, url, first)
    assert bodies(receive(sqs, url)) == ["new"]

    # Heartbeats in the last attempt make no dead letter.
    failed = create(sqs, "failed")
    url = create(sqs, "once", dead_letters="failed")
    send(sqs, url, "long")
    (message,) = receive(sqs, url)
    for seconds in (900, 300):
        _hide(sqs, url, message, seconds)
    _wait_counts(sqs, url, 0, 1, 0)
    delete(sqs, url, message)
    _wait_counts(sqs, url, 0, 0, 0)
    assert counts(sqs, failed) == (0, 0, 0)

    # Workers that ask at the same time each get their own timeout, and a message's delay replaces its queue's.
    url = create(sqs, "mixed", DelaySeconds="900")
    sqs.send_message(QueueUrl=url, MessageBody="later")
    for number in range(8):
        sqs.send_message(QueueUrl=url, MessageBody=f"{number}", DelaySeconds=number % 2)
    _wait_counts(sqs, url, 8, 0, 1)
    with ThreadPoolExecutor(8) as workers:
        list(workers.map(lambda seconds: receive(sqs, url, seconds=seconds), [1, 600] * 4))
    _wait_counts(sqs, url, 4, 4, 1)

    # A worker that has left takes no message.
    url = create(sqs, "left", VisibilityTimeout="1800")
    leaving = http.client.HTTPConnection(node.address("http"))
    head = {"X-Amz-Target": "AmazonSQS.ReceiveMessage", "Content-Type": "application/x-amz-json-1.0"}
    leaving.request("POST", "/", json.dumps({"QueueUrl": url, "WaitTimeSeconds": 20}), head)
    until("the worker waits", lambda: _waiting_workers(node) == 1, WITHIN)
    leaving.close()
    send(sqs, url, "job")
    assert receive(sqs, url)[0]["Attributes"]["ApproximateReceiveCount"] == "1"


def test_a_fifo_queue_keeps_its_order_and_stores_an_id_once(node, sqs):
    url = create(sqs, "jobs.fifo")

    def send_one(body, group, id_, url=url):
        ids = {"MessageGroupId": group, "MessageDeduplicationId": id_}
        result = sqs.send_message(QueueUrl=url, MessageBody=body, DelaySeconds=0, **ids)
        return result["MessageId"], result["SequenceNumber"]

    first = send_one("0", "g", "0")
    assert send_one("another body", "another-group", "0") == first
    entries = [
        {"Id": f"{at}", "MessageBody": name, "MessageGroupId": "g", "MessageDeduplicationId": name}
        for at, name in enumerate("10213")
    ]
    results = sqs.send_message_batch(QueueUrl=url, Entries=entries)["Successful"]
    assert [int(it["SequenceNumber"]) - int(first[1]) for it in results] == [1, 0, 2, 1, 3]
    with refused(INVALID):
        sqs.send_message_batch(QueueUrl=url, Entries=[*entries, {"Id": "no-group", "MessageBody": "job"}])

    # A receipt names the lock.
    (expired,) = receive(sqs, url, seconds=0)
    for body in "0123":
        (message,) = receive(sqs, url)
        assert (message["Body"], message["Attributes"]["MessageDeduplicationId"]) == (body, body)
        if body == "0":
            assert (message["MessageId"], message["Attributes"]["SequenceNumber"]) == first
            with refused(INVALID):
                delete(sqs, url, expired)
        delete(sqs, url, message)
        delete(sqs, url, message)

    # Concurrent senders share batches, in which some ids repeat.
    with ThreadPoolExecutor(10) as senders:
        results = list(senders.map(lambda number: send_one("job", f"g{number}", f"id{number // 2}"), range(60)))
    assert results[::2] == results[1::2] and len(set(results)) == 30
    _wait_counts(sqs, url, 30, 0, 0)

    # An id can be used again after its window, even while its first message waits.
    node.run("topic", "alter", "jobs.fifo", "--config=job.id.window.ms=1000")
    again = until("the id is forgotten", lambda: {send_one("job", "g0", "id0")} - set(results), WITHIN, every=0.3)
    assert again.pop()[0] != results[0][0]

    scope = {"DeduplicationScope": "messageGroup", "ContentBasedDeduplication": "true"}
    url = create(sqs, "scoped.fifo", **scope)
    for group in "aab":
        sqs.send_message(QueueUrl=url, MessageBody="same", MessageGroupId=group)
    ids = [message["Attributes"]["MessageDeduplicationId"] for message in receive(sqs, url, 2)]
    assert ids == [hashlib.sha256(b"same").hexdigest()] * 2
    _wait_counts(sqs, url, 0, 2, 0)


def test_every_entrance_reaches_the_same_queue(node, sqs):
    failed = create(sqs, "failed")
    url = create(sqs, "jobs", dead_letters="failed")
    producer = Producer({"bootstrap.servers": node.bootstrap, "compression.type": "zstd"})
    for value in (b"text", b"\xff\x00", b"", None):
        producer.produce("jobs", value, key=b"\xff", headers=[("kind", b"mail"), ("not valid", b"x"), ("null", None)])
    assert producer.flush(WITHIN) == 0

    messages = receive(sqs, url, 4)
    assert [message["Body"] for message in messages] == ["text", "/wA=", "(empty)", "(null)"]
    marks = [{"Flotilla.BodyEncoding": _text(mark)} for mark in ("base64", "empty", "null")]
    assert [it["MessageAttributes"] for it in messages] == [{"kind": _text("mail"), **mark} for mark in [{}, *marks]]

    release(sqs, url, messages)
    letters = receive(sqs, failed, 4)
    assert [letter["MessageId"] for letter in letters] == [message["MessageId"] for message in messages]
    assert letters[0]["Attributes"]["DeadLetterQueueSourceArn"] == arn("jobs")
    assert letters[0]["Attributes"]["ApproximateReceiveCount"] == "2"

    node.run("queue", "create", "mail", "--partitions=3")
    url = sqs.get_queue_url(QueueName="mail")["QueueUrl"]
    send(sqs, url, "from SQS")
    assert "from SQS" in node.run("queue", "work", "mail", "--count=1", "--", "cat").stdout

    send(sqs, url, "a", "b", "c")
    HttpQueue([node], "mail").send(*({"value": f"{number}", "partition": number} for number in range(3)))
    messages = receive(sqs, url, 6)
    assert bodies(messages) == list("012abc")
    entries = [{"Id": message["Body"], "ReceiptHandle": message["ReceiptHandle"]} for message in messages]
    assert len(sqs.delete_message_batch(QueueUrl=url, Entries=entries)["Successful"]) == 6
    _wait_counts(sqs, url, 0, 0, 0)


def test_timeouts_survive_an_election_and_a_stopping_broker_answers_its_workers(start_nodes):
    nodes = start_nodes(3, restore_after=600)
    url = create(client(nodes[1]), "jobs", VisibilityTimeout="1")
    leader = nodes.json("topic", "describe", "jobs")["partitions"][0]["leader"]
    stopping, last = (nodes[node] for node in nodes.running() if node != leader)
    sqs = client(last)

    send(sqs, url, "long", "shortened")
    long, shortened = receive(client(nodes[leader]), url, 2, seconds=600)
    # Meanwhile the leader stores the locks.
    assert "Messages" not in sqs.receive_message(QueueUrl=url, WaitTimeSeconds=2)
    _hide(sqs, url, shortened, 3)
    nodes[leader].process.kill()

    # The queue's own timeout has passed by the time that the shortened one ends.
    assert bodies(receive(sqs, url)) == ["shortened"]
    assert "Messages" not in sqs.receive_message(QueueUrl=url)
    delete(client(stopping), url, long)
    _wait_counts(sqs, url, 0, 1, 0)

    with ThreadPoolExecutor(1) as requests:
        waiting = requests.submit(client(stopping).receive_message, QueueUrl=url, WaitTimeSeconds=20)
        until("the worker waits", lambda: _waiting_workers(stopping) == 1, WITHIN)
        stopping.stop()
        assert "Messages" not in waiting.result()


@pytest.mark.long
def test_without_a_majority_a_receive_is_empty_and_changes_get_status_503(start_nodes):
    nodes = start_nodes(3, restore_after=600)
    # kombu gives a receive 30 seconds.
    sqs = client(nodes[1], read_timeout=30)
    url = create(sqs, "jobs")
    send(sqs, url, "job")
    (message,) = receive(sqs, url)
    for node in (2, 3):
        nodes[node].process.kill()

    with ThreadPoolExecutor(4) as requests:
        receives = [requests.submit(sqs.receive_message, QueueUrl=url, WaitTimeSeconds=wait) for wait in (0, 20)]
        changes = [requests.submit(send, sqs, url, "job"), requests.submit(delete, sqs, url, message)]

    assert not any("Messages" in response.result() for response in receives)
    for change in changes:
        with refused("ServiceUnavailable", 503):
            change.result()


def test_a_message_keeps_the_time_of_its_first_receive(sqs):
    for name in ("jobs", "jobs.fifo"):
        url = create(sqs, name)
        first_times = {}

        # Each round receives a new message together with the earlier ones.
        for count, body in enumerate("abc", 1):
            send(sqs, url, body)
            messages = receive(sqs, url, count)
            for message in messages:
                time_ms = int(message["Attributes"]["ApproximateFirstReceiveTimestamp"])
                assert first_times.setdefault(message["Body"], time_ms) == time_ms
                assert time_ms >= int(message["Attributes"]["SentTimestamp"])
            release(sqs, url, messages)

        assert first_times["a"] < first_times["c"]


def test_the_trace_of_a_request_reaches_the_worker_unless_the_message_has_its_own(sqs):
    url = create(sqs, "jobs")
    trace = "Root=1-67000000-0123456789abcdef01234567;Sampled=1"

    def add_trace(request, **_):
        request.headers["X-Amzn-Trace-Id"] = trace

    sqs.meta.events.register("before-sign.sqs", add_trace)

    assert "MD5OfMessageSystemAttributes" not in sqs.send_message(QueueUrl=url, MessageBody="single")
    own = {"Id": "b", "MessageBody": "own", "MessageSystemAttributes": {"AWSTraceHeader": _text("Root=own")}}
    sqs.send_message_batch(QueueUrl=url, Entries=[{"Id": "a", "MessageBody": "entry"}, own])

    traces = {message["Body"]: message["Attributes"]["AWSTraceHeader"] for message in receive(sqs, url, 3)}
    assert traces == {"single": trace, "entry": trace, "own": "Root=own"}
