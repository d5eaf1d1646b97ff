"""Clients of the SQS endpoint. They send only to the given node, and never use the machine's own AWS settings."""

import os
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

import boto3
import pytest
from botocore.config import Config
from botocore.exceptions import ClientError

from system.harness.node import Node

REGION = "us-east-1"
# The id and the secret of an access key. Without access control, a broker accepts any key.
DUMMY_KEY = ("dummy", "dummy")
# Variables that keep every AWS SDK away from the metadata service and from the user's files.
ISOLATED = {
    "AWS_EC2_METADATA_DISABLED": "true",
    "AWS_ACCESS_KEY_ID": DUMMY_KEY[0],
    "AWS_SECRET_ACCESS_KEY": DUMMY_KEY[1],
    "AWS_REGION": REGION,
    "AWS_DEFAULT_REGION": REGION,
    "AWS_CONFIG_FILE": os.devnull,
    "AWS_SHARED_CREDENTIALS_FILE": os.devnull,
}


def client(target: Node | str, key: tuple[str, str] = DUMMY_KEY, verify: str | None = None, **config: Any) -> Any:
    """A boto3 client for a node or a URL. `verify` is a CA's file, and `config` has options of botocore's `Config`.

    By default the client does not retry, so that a test sees every error.
    """
    options = {"retries": {"total_max_attempts": 1}, "proxies": {}, **config}
    return boto3.client(
        "sqs",
        endpoint_url=target if isinstance(target, str) else target.url(),
        region_name=REGION,
        aws_access_key_id=key[0],
        aws_secret_access_key=key[1],
        verify=verify,
        config=Config(**options),
    )


@contextmanager
def refused(code: str, status: int = 400) -> Iterator[Any]:
    """Expects an error of boto3 with this code, and yields the result of `pytest.raises`."""
    with pytest.raises(ClientError) as caught:
        yield caught

    response = caught.value.response
    assert (response["Error"]["Code"], response["ResponseMetadata"]["HTTPStatusCode"]) == (code, status), response


def counts(sqs: Any, url: str) -> tuple[int, int, int]:
    """The numbers of a queue's available, hidden and delayed messages."""
    names = [f"ApproximateNumberOfMessages{kind}" for kind in ("", "NotVisible", "Delayed")]
    attributes = sqs.get_queue_attributes(QueueUrl=url, AttributeNames=names)["Attributes"]
    available, hidden, delayed = (int(attributes[name]) for name in names)
    return available, hidden, delayed
