"""The status reports a broker whose advertised address does not lead to that broker."""

from confluent_kafka.admin import AdminClient

from system.harness.node import Node
from system.harness.status import find_notice, find_problem
from until import until


def test_a_wrong_address_of_a_new_broker_is_reported_until_it_is_corrected(stage, start_node):
    first = start_node(name="first", default_ports=True)
    second = Node(stage, "--id", 2, "--managers", f"101={first.host}", name="second", default_ports=True)
    closed = f"127.0.0.1:{stage.port()}"

    second.start("--advertise", closed)
    first.wait_notice(f"cannot connect to broker 2 at the advertised address {closed}")

    second.restart("--advertise", f"{first.host}:9092")
    first.wait_problem("broker 2 advertises the same address as broker 1")

    second.restart()
    first.wait_status("the problem ends", lambda status: not find_problem(status, "advertise"))
    first.wait_status("the notice ends", lambda status: not find_notice(status, "advertise"))


def test_a_single_node_checks_its_own_address(stage, start_node):
    node = start_node("--advertise", f"127.0.0.1:{stage.port()}", default_ports=True)

    node.wait_notice("broker 1 cannot connect to itself")


def test_the_addresses_of_a_named_listener_are_checked_too(stage, start_node):
    closed = f"127.0.0.1:{stage.port()}"

    def listener():
        return f"--listener=apps.address={stage.port()}", f"--listener=apps.advertise={closed}"

    first = start_node(*listener(), name="first", default_ports=True)
    Node(stage, "--id", 2, "--managers", f"101={first.host}", *listener(), name="second", default_ports=True).start()

    first.wait_problem(f"broker 2 advertises the same address as broker 1 ({closed}) for the listener apps")
    first.wait_notice(f"cannot connect to broker 2 at the advertised address {closed} for the listener apps")


def test_an_address_that_leads_to_the_http_port_is_a_problem(stage):
    node = Node(stage)
    node.start(f"--listener=apps.address={stage.port()}", f"--listener=apps.advertise={node.address('http')}")

    node.wait_problem("for the listener apps, but that address leads to the broker's HTTP port")


def test_a_broker_that_the_outside_list_lacks_is_advertised_with_its_own_address(stage, start_node):
    one, two = stage.port(), stage.port()
    listed = f"1=127.0.0.1:{one}"
    first = start_node(f"--outside=127.0.0.1:{one}", f"--outside-brokers={listed}", name="first", default_ports=True)

    outside = f"--outside=127.0.0.1:{two}", f"--outside-brokers={listed},2=127.0.0.1:{two}"
    Node(stage, "--id", 2, "--managers", f"101={first.host}", *outside, name="second", default_ports=True).start()

    def ports():
        brokers = AdminClient({"bootstrap.servers": f"127.0.0.1:{one}"}).list_topics(timeout=30).brokers
        return {node: broker.port for node, broker in brokers.items()}

    until("broker 1 advertises both outside addresses", lambda: ports() == {1: one, 2: two}, 60)
