"""The command and the console list the clients that cause the most load."""


from browser import Browser
from stage import run
from system.harness.commands import WITHIN
from until import until

CLIENT_ID = "<i>billing</i>\x1b[31m"
RECORD_BYTES = 500_000
RUNS = 3


def test_short_lived_clients_are_listed_and_their_ids_stay_text(stage, start_node):
    node = start_node(default_ports=True)
    node.run("topic", "create", "orders")
    browser = Browser(stage)
    browser.open(f"{node.url('manager-http')}/#/clients")

    record = stage.dir / "record"
    record.write_bytes(b"x" * RECORD_BYTES)
    for _ in range(RUNS):
        run(["kcat", "-P", "-b", node.host, "-t", "orders", "-X", f"client.id={CLIENT_ID}", record], check=True)

    def busiest():
        clients = node.json("cluster", "clients")["clients"]
        return clients and clients[0]["bytes_in"] >= RUNS * RECORD_BYTES and clients[0]

    client = until("all runs are counted", busiest, WITHIN, 0.2)
    assert (client["broker"], client["user"], client["client_id"]) == (1, None, CLIENT_ID)
    assert client["address"].startswith("127.")
    assert client["requests"] >= RUNS
    assert 0 < client["bytes_out"] < RECORD_BYTES

    assert "<i>billing</i>?[31m" in node.run("cluster", "clients").stdout

    until("the console lists the client", lambda: "<i>billing</i>" in browser.text("#page tbody"), WITHIN)
    assert browser.count("#page tbody i") == 0
