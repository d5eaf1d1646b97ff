"""With 10,000 partitions, every page stays small. large.js pretends a busy cluster; one topic of that size is real."""


from console.visitor import Visitor
from system.harness.node import Node

MAX_ELEMENTS = 2_000


def play(visitor):
    browser = visitor.browser

    def check_small(page):
        elements = browser.count("main > :not([hidden]) *")
        visitor.report.check(f"{page} has fewer than {MAX_ELEMENTS} elements", elements < MAX_ELEMENTS, elements)

    visitor.visit("", "large.js")
    visitor.reads("numbers in place of the map", "#note", "the first 100 of 2,000 topics")
    visitor.sees("the last 200 events", lambda: browser.texts("#events span")[::199], ["event 4999", "event 4800"])
    worst = [f"group-{number}" for number in range(590, 600)]
    visitor.sees("the groups with the greatest lag", lambda: browser.texts("#group-list a"), worst)
    height = browser.run("return document.querySelector('aside section:last-child').offsetHeight")
    visitor.report.check("the events fit on a screen", height < 800, height)
    check_small("the overview")

    visitor.click("Topics")
    visitor.reads("one page of topics", ".pager", "1\u201350 of 2,000")
    visitor.click("Next")
    visitor.sees("the next one", lambda: visitor.column(0)[:1], ["small-50"])
    visitor.fill("#page", q="l-1999")
    visitor.sees("a topic of the last page", lambda: visitor.column(0), ["small-1999"])
    visitor.click("Groups")
    visitor.reads("that groups may be missing", ".gap", "may be incomplete. Broker 1 has too many groups")
    check_small("the list of groups")

    browser.run("location.hash = '#/topics/wide'")
    newest = [f"{partition}/{offset}" for partition in range(9999, 9994, -1) for offset in range(9, -1, -1)]
    visitor.sees("the newest records of 10,000 partitions", visitor.values, newest)
    check_small("a topic")
    visitor.click("Partitions")
    visitor.reads("one page of partitions", ".pager", "1\u201350 of 10,000")
    visitor.click("Size")
    visitor.sees("the largest one first", lambda: visitor.column(0)[:1], ["9999"])
    check_small("the list of partitions")

    browser.run("location.hash = '#/groups/group-0'")
    visitor.click("Lag")
    visitor.sees("the partition with the greatest lag", lambda: visitor.rows(1, 5)[:1], [["9999", "9,999"]])
    check_small("a group")
    visitor.click("Members")
    visitor.sees("an assignment as a range", lambda: visitor.column(2), ["wide 0\u20139999"])


def play_on_a_real_topic(stage, browser, report):
    node = Node(stage, name="wide", default_ports=True).start()
    node.run("topic", "create", "wide", "-p", 10_000)
    node.run("produce", "wide", "needle", "-p", 7777)

    visitor = Visitor(browser, report, node.url("manager-http"))
    visitor.visit("#/topics/wide")
    visitor.sees("the one record of 10,000 real partitions", visitor.values, ["needle"])
    visitor.sees("their total", lambda: (visitor.figure("Records"), visitor.figure("Partitions")), ("1", "10,000"))
    browser.open("about:blank")
    node.process.kill()
