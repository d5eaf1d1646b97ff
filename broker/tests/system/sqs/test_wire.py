"""Both protocols of SQS in raw HTTP, and how they share a port with the HTTP API."""

import hashlib
import json
from dataclasses import dataclass
from email.message import Message
from http.client import HTTPConnection
from urllib.parse import urlencode
from xml.etree import ElementTree

from until import until

MIB = 1 << 20
NAMESPACES = {"": "http://queue.amazonaws.com/doc/2012-11-05/"}
QUEUE = "/000000000000/jobs"

# The codes of the common errors that have their own names in JSON.
COMMON_CODES = {
    "InvalidParameterValueException": "InvalidParameterValue",
    "MissingRequiredParameterException": "MissingParameter",
}


@dataclass
class Response:
    status: int
    headers: Message
    body: bytes

    def texts(self, path: str) -> list[str]:
        """The texts of all XML elements whose path ends with `path`."""
        return [found.text or "" for found in ElementTree.fromstring(self.body).iterfind(f".//{path}", NAMESPACES)]

    def error(self) -> tuple[int, str]:
        """The status and the code of an error in either protocol."""
        if self.headers["Content-Type"] == "text/xml":
            return self.status, self.texts("Error/Code")[0]
        name = json.loads(self.body)["__type"].removeprefix("com.amazonaws.sqs#")
        return self.status, COMMON_CODES.get(name, name)


def _request(node, method, path, body=None, **headers):
    connection = HTTPConnection(node.address("http"), timeout=30)
    try:
        connection.request(method, path, body, {name.replace("_", "-"): value for name, value in headers.items()})
        response = connection.getresponse()
        return Response(response.status, response.headers, response.read())
    finally:
        connection.close()


def _json(node, action, parameters, path="/", **headers):
    body = parameters if isinstance(parameters, str) else json.dumps(parameters)
    return _request(node, "POST", path, body, X_Amz_Target=f"AmazonSQS.{action}", **headers)


def _form(node, action, parameters, path="/", **headers):
    body = urlencode({"Action": action, "Version": "2012-11-05", **parameters})
    return _request(node, "POST", path, body, Content_Type="application/x-www-form-urlencoded", **headers)


def _entries(action, entries):
    return {
        f"{action}RequestEntry.{number}.{name}": value
        for number, entry in enumerate(entries, 1)
        for name, value in entry.items()
    }


def test_the_older_protocol_serves_every_action(node):
    def call(action, parameters, path=QUEUE):
        response = _form(node, action, parameters, path)
        assert response.status == 200, response.body
        assert response.texts("ResponseMetadata/RequestId") == [response.headers["x-amzn-RequestId"]]
        return response

    url = node.url() + QUEUE
    created = call("CreateQueue", {"QueueName": "jobs", "Tag.1.Key": "team", "Tag.1.Value": "a&b"}, "/")
    assert created.texts("CreateQueueResult/QueueUrl") == [url]
    assert call("GetQueueUrl", {"QueueName": "jobs"}, "/").texts("GetQueueUrlResult/QueueUrl") == [url]
    assert call("ListQueues", {"MaxResults": 5}, "/").texts("ListQueuesResult/QueueUrl") == [url]
    assert _request(node, "GET", "/?Action=ListQueues").texts("QueueUrl") == [url]

    call("TagQueue", {"Tag.1.Key": "old", "Tag.1.Value": ""})
    call("UntagQueue", {"TagKey.1": "old"})
    tags = call("ListQueueTags", {"QueueUrl": url}, "/")
    assert (tags.texts("Tag/Key"), tags.texts("Tag/Value")) == (["team"], ["a&b"])

    call("CreateQueue", {"QueueName": "dead"}, "/")
    policy = '{"deadLetterTargetArn": "arn:aws:sqs:us-east-1:000000000000:dead", "maxReceiveCount": "5"}'
    call("SetQueueAttributes", {"Attribute.1.Name": "RedrivePolicy", "Attribute.1.Value": policy})
    assert call("GetQueueAttributes", {"AttributeName.1": "VisibilityTimeout"}).texts("Attribute/Value") == ["30"]
    assert call("ListDeadLetterSourceQueues", {}, "/000000000000/dead").texts("QueueUrl") == [url]

    body = "a+b <&>\r\n🚢"
    attribute = {"Name": "raw", "Value.DataType": "Binary", "Value.BinaryValue": "AP8="}
    attribute = {f"MessageAttribute.1.{name}": value for name, value in attribute.items()}
    sent = call("SendMessage", {"MessageBody": body, **attribute})
    assert sent.texts("MD5OfMessageBody") == [hashlib.md5(body.encode()).hexdigest()]

    wanted = {"AttributeName.1": "ApproximateReceiveCount", "MessageAttributeName.1": "All", "WaitTimeSeconds": 10}
    received = call("ReceiveMessage", wanted)
    assert received.texts("Message/Body") == [body]
    assert received.texts("Message/Attribute/Value") == ["1"]
    assert received.texts("Message/MessageAttribute/Value/BinaryValue") == ["AP8="]
    [receipt] = received.texts("ReceiptHandle")
    call("ChangeMessageVisibility", {"ReceiptHandle": receipt, "VisibilityTimeout": 60})
    call("DeleteMessage", {"ReceiptHandle": receipt})

    # In the order of the alphabet, entry 10 would follow entry 1.
    ids = [str(number) for number in range(1, 11)]
    batch = _entries("SendMessageBatch", [{"Id": id, "MessageBody": id} for id in ids])
    assert call("SendMessageBatch", dict(sorted(batch.items()))).texts("SendMessageBatchResultEntry/Id") == ids
    received = call("ReceiveMessage", {"MaxNumberOfMessages": 10, "WaitTimeSeconds": 10})
    assert received.texts("Body") == ids

    entries = [{"Id": "a", "ReceiptHandle": received.texts("ReceiptHandle")[0]}, {"Id": "b", "ReceiptHandle": "?"}]
    for action, more in [("ChangeMessageVisibilityBatch", {"VisibilityTimeout": 60}), ("DeleteMessageBatch", {})]:
        outcomes = call(action, _entries(action, [entry | more for entry in entries]))
        assert outcomes.texts(f"{action}ResultEntry/Id") == ["a"]
        assert outcomes.texts("BatchResultErrorEntry/Code") == ["ReceiptHandleIsInvalid"]

    source = {"SourceArn": "arn:aws:sqs:us-east-1:000000000000:dead"}
    node.run("queue", "send", "dead", *range(100))
    started = call("StartMessageMoveTask", source | {"DestinationArn": "arn:jobs", "MaxNumberOfMessagesPerSecond": 1})
    [handle] = started.texts("StartMessageMoveTaskResult/TaskHandle")
    tasks = call("ListMessageMoveTasks", source | {"MaxResults": 10})
    assert tasks.texts("ListMessageMoveTasksResult/ListMessageMoveTasksResultEntry/TaskHandle") == [handle]
    assert (tasks.texts("Status"), tasks.texts("ApproximateNumberOfMessagesToMove")) == (["RUNNING"], ["100"])
    assert call("CancelMessageMoveTask", {"TaskHandle": handle}).texts("ApproximateNumberOfMessagesMoved")
    until("the task has ended", lambda: call("ListMessageMoveTasks", source).texts("Status") == ["CANCELLED"], 60)

    call("PurgeQueue", {})
    empty = call("ReceiveMessage", {})
    assert (empty.texts("ReceiveMessageResult"), empty.texts("Message")) == ([""], [])
    call("DeleteQueue", {})
    assert _form(node, "PurgeQueue", {}, QUEUE).error() == (400, "AWS.SimpleQueueService.NonExistentQueue")


def test_the_largest_message_fits_in_its_longest_spelling(node):
    assert _json(node, "CreateQueue", {"QueueName": "jobs"}).status == 200
    checksum = hashlib.md5(b"<" * MIB).hexdigest()

    escaped = '{"MessageBody": "' + "\\u003c" * MIB + '"}'
    assert json.loads(_json(node, "SendMessage", escaped, QUEUE).body)["MD5OfMessageBody"] == checksum
    assert _form(node, "SendMessage", {"MessageBody": "<" * MIB}, QUEUE).texts("MD5OfMessageBody") == [checksum]
    assert _form(node, "ReceiveMessage", {"WaitTimeSeconds": 10}, QUEUE).texts("Body") == ["<" * MIB]

    too_long = {"MessageBody": "a" * 7 * MIB}
    signed = {"Authorization": "AWS4-HMAC-SHA256 Credential=dummy"}
    assert _json(node, "SendMessage", too_long, QUEUE).error() == (400, "InvalidParameterValue")
    assert _form(node, "SendMessage", too_long, QUEUE, **signed).error() == (400, "InvalidParameterValue")


def test_a_refusal_has_the_protocol_of_its_request(start_node):
    node = start_node("--allow-host", "sqs.example.com")

    for call in (_json, _form):
        created = call(node, "CreateQueue", {"QueueName": "jobs"}, Host="sqs.example.com", X_Forwarded_Proto="https")
        assert b"https://sqs.example.com/000000000000/jobs" in created.body

        foreign = call(node, "DeleteQueue", {}, QUEUE, Host="other.example.com")
        assert foreign.error() == (403, "AccessDenied") and b"--allow-host" in foreign.body
        assert call(node, "DeleteQueue", {}, QUEUE, Origin="http://other.example.com").error() == (403, "AccessDenied")

        assert call(node, "Publish", {}).error() == (400, "InvalidAction")
        assert call(node, "PurgeQueue", {}).error() == (400, "MissingParameter")
        assert call(node, "CreateQueue", {}).error() == (400, "MissingParameter")
        assert call(node, "ReceiveMessage", {"WaitTimeSeconds": "x"}, QUEUE).error() == (400, "InvalidParameterValue")
        refusal = call(node, "AddPermission", {}, QUEUE)
        assert refusal.error()[1].endswith("UnsupportedOperation") and b"flotilla acl" in refusal.body

    exists = _json(node, "CreateQueue", {"QueueName": "jobs", "Attributes": {"DelaySeconds": "5"}})
    assert exists.error() == (400, "QueueNameExists")
    assert exists.headers["x-amzn-query-error"] == "QueueAlreadyExists;Sender"
    to_fifo = _json(node, "SetQueueAttributes", {"Attributes": {"FifoQueue": "true"}}, QUEUE)
    assert to_fifo.error() == (400, "InvalidAttributeName")
    assert _json(node, "ListQueues", "{").error() == (400, "SerializationException")
    assert _json(node, "ListQueues", '{"a":' + "[" * 100_000).error() == (400, "InvalidParameterValue")

    loose = {"AttributeNames": [], "MessageSystemAttributeNames": None, "WaitTimeSeconds": "0"}
    assert _json(node, "ReceiveMessage", loose, QUEUE).body == b"{}"
    assert node.metric('flotilla_sqs_requests_total{action="CreateQueue"}') == 5
    assert node.metric('flotilla_sqs_request_errors_total{action="CreateQueue"}') == 3

    # Requests without an action belong to the HTTP API.
    assert _request(node, "GET", "/").body.startswith(b"The queue over HTTP.")
    wrong_method = _request(node, "POST", "/", "a=b")
    assert (wrong_method.status, wrong_method.headers["Allow"]) == (405, "GET,HEAD")
    assert json.loads(_request(node, "POST", QUEUE, "a=b").body) == {"error": "no such endpoint: GET / lists them all"}
    assert _request(node, "POST", "/topics/jobs/messages", "Action=DeleteQueue").status == 201
