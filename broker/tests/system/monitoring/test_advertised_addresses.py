"""The status reports a broker whose advertised address does not lead to that broker."""

from system.operations.single_node import SingleNode


def test_a_wrong_address_of_a_new_broker_is_reported_until_it_is_corrected(stage):
    first = SingleNode(stage, "first")
    first.start()
    second = SingleNode(stage, "second")
    joining = ("--id", 2, "--managers", f"101={first.host}")
    closed = f"127.0.0.1:{stage.port()}"

    second.start(*joining, "--advertise", closed)
    first.wait_for("notices", f"cannot connect to broker 2 at the advertised address {closed}")

    second.restart(*joining, "--advertise", f"{first.host}:9092")
    first.wait_for("problems", "broker 2 advertises the same address as broker 1")

    second.restart(*joining)
    first.wait_for_no("problems", "advertise")
    first.wait_for_no("notices", "advertise")


def test_a_single_node_checks_its_own_address(stage):
    node = SingleNode(stage)
    node.start("--advertise", f"127.0.0.1:{stage.port()}")

    node.wait_for("notices", "broker 1 cannot connect to itself")
