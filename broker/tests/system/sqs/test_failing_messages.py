"""Messages that keep failing take turns with the other messages of a standard queue."""

import pytest

from .steps import create, delete, receive, release, send


@pytest.mark.parametrize("seconds", [0, 600], ids=["expired", "released"])
def test_failing_messages_let_the_later_messages_pass(sqs, seconds):
    url = create(sqs, "jobs")
    failing = {f"bad-{number}" for number in range(12)}
    send(sqs, url, *sorted(failing), "good-1", "good-2")

    def work() -> str:
        (message,) = receive(sqs, url, seconds=seconds)
        if message["Body"] not in failing:
            delete(sqs, url, message)
        elif seconds:
            release(sqs, url, [message])
        return message["Body"]

    # Each message goes first three times, and meanwhile every other receive is for the earlier failing messages.
    received = [work() for _ in range(6 * len(failing) + 4)]
    assert [body for body in received if body not in failing] == ["good-1", "good-2"]
    assert {work() for _ in range(2 * len(failing))} == failing
