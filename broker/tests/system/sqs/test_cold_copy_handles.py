"""A restored node reuses offsets, so the receipt handles of the lost history must not work."""

import shutil

import pytest
from botocore.exceptions import ClientError

from .steps import create, delete, receive, send


def test_a_handle_survives_a_restart_but_not_a_restore_from_a_cold_copy(stage, node, sqs):
    mail = create(sqs, "mail")
    node.stop()
    shutil.copytree(node.data, stage.dir / "copy")

    node.start()
    send(sqs, mail, "lost")
    [lost] = receive(sqs, mail)
    node.restart("--moved")
    delete(sqs, mail, lost)
    node.stop()

    shutil.rmtree(node.data)
    (stage.dir / "copy").rename(node.data)
    node.start("--moved")
    send(sqs, mail, "new")
    with pytest.raises(ClientError, match="ReceiptHandleIsInvalid"):
        delete(sqs, mail, lost)

    [new] = receive(sqs, mail)
    assert new["Body"] == "new"
    node.restart()
    delete(sqs, mail, new)
