"""OpenTofu applies and destroys the module of the guide, with Terraform's AWS provider.

The provider polls for 25 seconds after each change, and for about 155 seconds after a queue is gone.
"""

import json
import os
import shutil

import pytest

from stage import installing, repository, run, target_directory
from system.harness.node import Node

from .clients import client

MODULE = repository() / "docs/deploy/testing/terraform"
PACKAGES = ["opentofu=1.11.5", "terraform-provider-aws=6.46.0"]

pytestmark = [pytest.mark.long, pytest.mark.needs("micromamba"), pytest.mark.timeout(1800)]


@pytest.fixture
def home():
    """A folder with OpenTofu in `bin`, and the provider in `plugins`."""
    home = target_directory() / "e2e/opentofu"
    with installing("micromamba"):
        if not (home / "plugins").exists():
            wanted = ["--override-channels", "-c", "conda-forge", *PACKAGES]
            run(["micromamba", "create", "-q", "-y", "-p", home, *wanted], within=900, check=True)
    return home


def test_a_usual_module_is_applied_without_drift_and_destroyed(stage, home):
    node = Node(stage, env={"FLOTILLA_KAFKA_VARIABLES": "true"}).start()
    module = shutil.copytree(MODULE, stage.dir / "module")
    variables = {
        # Every service is this node, and OpenTofu reads no settings and checks for no update.
        "AWS_ENDPOINT_URL": node.url(),
        "CHECKPOINT_DISABLE": "1",
        "TF_CLI_CONFIG_FILE": os.devnull,
        "TF_VAR_endpoint": node.url(),
    }

    def tofu(*words):
        return run([home / "bin/tofu", f"-chdir={module}", *words, "-no-color"], 600, variables, check=True)

    tofu("init", f"-plugin-dir={home / 'plugins'}")
    tofu("apply", "-auto-approve")
    tofu("plan", "-detailed-exitcode")

    sqs = client(node)
    attributes = sqs.get_queue_attributes(QueueUrl="mail", AttributeNames=["All"])["Attributes"]
    assert len(sqs.list_queues()["QueueUrls"]) == 3
    assert json.loads(attributes["RedrivePolicy"])["maxReceiveCount"] == 3
    assert attributes["SqsManagedSseEnabled"] == "true" and "sqs:SendMessage" in attributes["Policy"]

    tofu("destroy", "-auto-approve")
    assert "QueueUrls" not in sqs.list_queues()
