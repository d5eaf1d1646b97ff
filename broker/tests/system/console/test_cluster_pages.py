"""A browser shows the console of a manager, while a broker and that manager are killed and return."""

import json

import pytest

from browser import Browser
from cluster import Cluster
from dev_cluster import Broken
from http_client import Http
from until import until

TITLE = "the console in a browser: brokers, a topic, a broker that is killed, and the buttons of `broker dev`"
SECONDS = 180
TOPIC = "lines"
PARTITIONS = 6


def play(stage, report):
    cluster = Cluster(stage, over_http=True).start().wait_ready()
    manager, *_ = cluster.managers
    browser = Browser(stage)
    console = Console(browser, report)
    browser.open(f"http://127.0.0.1:{cluster.http_port[manager]}/")
    console.sees("three brokers that are up", lambda: browser.count("#brokers [data-state=up]") == 3)
    cluster.create_topic(TOPIC, PARTITIONS)
    cluster.wait_led(TOPIC, PARTITIONS)
    console.sees("a new topic with a leader for each partition", lambda: console.squares("leads") == PARTITIONS)
    console.sees("two more copies of each", lambda: console.squares("copy") == 2 * PARTITIONS)
    console.sees("an event for it", lambda: f"topic {TOPIC} was created" in browser.text("#events"))
    console.sees("that all is well", lambda: browser.text("#verdict") == "The cluster is healthy.")

    _write_and_register(cluster)
    console.sees("how far a consumer group is", lambda: "3 behind" in browser.text("#group-list"))

    old = cluster.leaders(TOPIC)[0]
    browser.click(f"#topics a[href='#{TOPIC}/0'][data-state=leads]")
    console.sees("the replicas of a partition", lambda: browser.count("#replicas progress") == 3)
    console.sees("which one leads", lambda: f"Broker {old}leader" in browser.text("#replicas"))
    browser.press(":focus", "Escape")
    console.sees("all events again when Escape is pressed", lambda: browser.count("#partition[hidden]") == 1)
    browser.press(":focus", "ArrowRight")
    browser.press(":focus", "Enter")
    console.sees("the next partition when the arrow and Enter are pressed", lambda: "/1" in browser.text("#partition-name"))
    browser.run(f"location.hash = '#{TOPIC}/0'")
    cluster.brokers[old].kill()
    console.sees("that a broker is away", lambda: f"broker {old} is unavailable" in browser.text("#problems"))
    console.sees("the next leaders", lambda: console.squares("leads") == PARTITIONS)
    console.sees("the election as an event", lambda: f"previously broker {old}" in browser.text("#events"))
    console.sees("the terms of both leaders", lambda: browser.count("#terms i") >= 2)
    cluster.brokers[old].start()
    console.sees("that all is well again", lambda: browser.text("#verdict") == "The cluster is healthy.")

    browser.run("location.hash = '#late/0'")
    console.sees("that a partition does not exist", lambda: "not exist" in browser.text("#partition-facts"))
    cluster.create_topic("late", 1)
    console.sees("its replicas when it does", lambda: browser.count("#group:not([hidden]) progress") == 3)
    # From now on, each look at the clock is on another day.
    browser.run("let day = 0; Date.prototype.toDateString = () => String(day++)")
    console.sees("the day of older events", lambda: any(map(str.isalpha, browser.text("#events time"))))

    cluster.broker("topic", "create", "single", "--partitions", 1, "--replicas", 1)
    console.sees("a notice", lambda: "one replica" in browser.text("#notices"))
    console.sees("that it is no problem", lambda: browser.text("#pulse") == "Healthy, 1 notice")
    others = [process for node, process in cluster.managers.items() if node != manager]
    for process in others:
        process.kill()
    console.sees("the problem without most managers", lambda: "managers have no majority" in browser.text("#problems"))
    console.sees("that the map is old", lambda: "last known state" in browser.text("#note"))
    for process in others:
        process.start()

    cluster.managers[manager].kill()
    console.sees("that the manager does not answer", lambda: "does not respond" in browser.text("#verdict"))
    cluster.managers[manager].start()
    console.sees("that it answers again", lambda: browser.text("#verdict") == "The cluster is healthy.")
    # It also logs each request that failed, such as those to the manager that was away.
    complaints = [line for line in browser.complaints() if "/v1/" not in line]
    report.check_none("the browser has no complaint about the page", complaints)

    dev = Broken(stage, report, "dev-console", "--verify")
    dev.start()
    browser.open(f"http://127.0.0.1:{dev.manager_http[101]}/")
    console.sees("the buttons of `broker dev`", lambda: browser.count("#brokers button") == 9)
    console.sees("what --verify has found", lambda: browser.text("#verify dd") not in ("", "0"))
    browser.click("[data-node='2'] button[title='Kill broker 2']")
    console.sees("that a button kills a broker", lambda: browser.count("#brokers [data-node='2'][data-state=away]") == 1)
    browser.click("[data-node='2'] button[title='Start broker 2']")
    console.sees("that a button starts it", lambda: browser.count("#brokers [data-node='2'][data-state=up]") == 1)
    report.check("its manager is killed", dev.act(101, "kill")[0] == 200)
    console.sees("the other managers", lambda: browser.count("#others a") == 2)
    browser.click("#others a:last-child")
    console.sees("that another manager answers", lambda: "served by manager 103" in browser.text("#source"))
    dev.interrupt()


def _write_and_register(cluster):
    http = Http(cluster)
    http.send("POST", "/consumers", json.dumps({"topic": TOPIC, "consumer": "reader"}))
    for line in ("a", "b", "c"):
        http.send("POST", f"/topics/{TOPIC}/messages", line.encode())


class Console:
    def __init__(self, browser, report):
        self.browser = browser
        self.report = report

    def sees(self, what, condition):
        until(f"the console shows {what}", condition, within=40, every=0.1)
        self.report.note("seen", f"the console shows {what}")

    def squares(self, state):
        return self.browser.count(f"#topics a[href^='#{TOPIC}/'][data-state={state}]")


@pytest.mark.timeout(SECONDS)
def test_the_console_shows_brokers_and_their_failures(stage, report):
    play(stage, report)
