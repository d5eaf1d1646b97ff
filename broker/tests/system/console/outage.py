"""The broker through which the console gets its data is killed, while a person tails a topic."""

from confluent_kafka import Producer

from console.visitor import WITHIN


def play(visitor, api, dev):
    api("POST", "/topics", name="copied", partitions=3)
    api("POST", "/topics", name="single", partitions=3, replicas=1)
    lost = [it["partition"] for it in api("GET", "/topics/single")["partitions"] if it["replicas"] == [1]]
    visitor.visit("#/topics/copied/records?from=live&filter=after", "watch.js")
    visitor.sees("a tail before the outage", lambda: visitor.browser.run("return watch.answered > 0"))
    visitor.report.require("a broker is killed", dev.act(1, "kill")[0] == 200)
    producer = Producer(
        {"bootstrap.servers": dev.bootstrap.split(",", 1)[1], "log_level": 0, "enable.idempotence": True}
    )
    values = [f"after {partition}" for partition in range(3)]
    for partition, value in enumerate(values):
        producer.produce("copied", value, partition=partition)
    producer.flush(WITHIN)
    visitor.sees("that the tail goes on in all partitions", lambda: sorted(visitor.values()), values)
    visitor.reads("the problems on every page", "#pulse", "problem")
    visitor.click("Partitions")
    visitor.sees("the replicas that are missing", lambda: visitor.browser.texts(".badge.warn"), ["1 out of sync"] * 3)
    visitor.click("Brokers")
    visitor.sees("the broker that is away", lambda: visitor.column(1), ["away", "up", "up"])
    visitor.visit("#/topics/single")
    visitor.reads("which partition it cannot search", ".progress", f"No leader responds for partition {lost[0]}")
    visitor.fill(".search", **{"from": "live"})
    visitor.reads("a tail that waits for it", ".progress", "waiting for records. No leader responds")
    visitor.report.require("the broker is started", dev.act(1, "start")[0] == 200)
    visitor.sees("that it is back", lambda: visitor.browser.text(".progress span"), "Live: waiting for records.")
    producer.produce("single", "back", partition=lost[0])
    producer.flush(WITHIN)
    producer.close()
    visitor.sees("its new records in the tail", visitor.values, ["back"])
