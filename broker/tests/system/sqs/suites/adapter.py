"""A pytest plugin for the process that runs another project's suite. `AWS_ENDPOINT_URL` is the node's URL."""

import os
import sys
from contextlib import suppress
from typing import Any
from urllib.parse import urlsplit

import boto3
import moto.core
import pytest
from botocore.exceptions import ClientError
from moto.core.models import ServerModeMockAWS

ACCOUNT = "000000000000"
NODE = urlsplit(os.environ["AWS_ENDPOINT_URL"])
SQS = boto3.client("sqs")


def allow_only_the_node(event: str, arguments: tuple[Any, ...]) -> None:
    address = {"socket.getaddrinfo": lambda: arguments[:2], "socket.connect": lambda: arguments[1][:2]}.get(event)
    if address and address() != (NODE.hostname, NODE.port):
        raise RuntimeError(f"a test tries to reach {address()}, which is not the node")


def delete_all_queues(_mock: ServerModeMockAWS) -> None:
    """Stands in for moto's request that resets its server. A dead-letter queue can be deleted only after its source."""
    while urls := SQS.list_queues().get("QueueUrls"):
        for url in urls:
            with suppress(ClientError):
                SQS.delete_queue(QueueUrl=url)
        assert SQS.list_queues().get("QueueUrls") != urls, f"cannot delete {urls}"


def pytest_configure() -> None:
    sys.addaudithook(allow_only_the_node)
    pytest.MonkeyPatch().setattr(ServerModeMockAWS, "reset", delete_all_queues)
    pytest.MonkeyPatch().setattr(moto.core, "DEFAULT_ACCOUNT_ID", ACCOUNT)


@pytest.fixture
def account_id() -> str:
    """Replaces moto's fixture, which asks the service STS."""
    return ACCOUNT


def pytest_collection_modifyitems(items: list[pytest.Function]) -> None:
    """Omits kombu's tests of a failed connection, which use a fixed port instead of the node."""
    items[:] = [item for item in items if "invalid_connection" not in item.fixturenames]
