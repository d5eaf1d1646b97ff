"""A topic is created, found, changed and deleted."""

from console.visitor import MARKUP
from stage import binary, run

NAME = "shop-orders"


def play(visitor, api):
    browser, check = visitor.browser, visitor.report.check

    def configs():
        return {it["name"]: it["value"] for it in api("GET", f"/topics/{NAME}")["configs"] if not it["is_default"]}

    api("POST", "/topics", name="other", partitions=1)
    visitor.visit("")
    visitor.click("Topics")
    visitor.click("Create topic")
    visitor.is_refused("why a name is refused", "name", name=MARKUP)
    visitor.check_no_markup("an error")
    visitor.is_refused("that a retention needs a unit", "a unit, such as 30s", name=NAME, retention="30")
    visitor.is_refused("that M is ambiguous", "write min or mo", retention="6M")
    fields = {"name": NAME, "partitions": 2, "retention": "12h", "configs": "max.message.bytes = 2MiB"}
    visitor.completes("that a topic is created", "retention.ms is 12 hours", **fields)
    visitor.sees("its page", lambda: [visitor.figure(it) for it in ("Partitions", "Retention")], ["2", "12 h"])
    check("it has the configs", configs() == {"retention.ms": "43200000", "max.message.bytes": "2097152"}, configs())

    for _ in range(3):
        api("POST", f"/topics/{NAME}/messages?partition=1", n=1)
    visitor.click("Partitions")
    visitor.sees("the offsets", lambda: visitor.rows(0, 2, 3, 4), [["0", "0", "0", "0"], ["1", "0", "3", "3"]])
    size = f"{api('GET', f'/topics/{NAME}')['partitions'][1]['bytes']} B"
    visitor.sees("the records and their size", lambda: [visitor.figure("Records"), visitor.rows(5)[1]], ["3", [size]])
    visitor.click("Add partitions")
    visitor.completes("that partitions are added", "has 3 partitions", partitions=3)
    visitor.sees("the new one", lambda: visitor.column(0), ["0", "1", "2"])
    visitor.click("2", "td a")
    visitor.reads("the Raft group of a partition", "#partition-name", f"{NAME}/2")
    browser.run("history.back()")
    visitor.sees("the tab again after Back", lambda: visitor.column(0), ["0", "1", "2"])

    visitor.visit(f"#/topics/{NAME}/configs?q=retention.ms")
    visitor.sees("a config from a shared link", lambda: visitor.rows(1, 2)[:1], [["4320000012 h", "set"]])
    browser.click("[aria-label='Change retention.ms']")
    visitor.reads("that a change can delete records", "dialog .warning", "cannot be undone")
    visitor.is_refused("why a value is refused", "retention.ms", value="soon")
    visitor.is_refused("that a number needs a unit", "a unit", value="30")
    visitor.submit(value="1ms")
    visitor.reads("what a retention deletes", ".outcome", "is 1 millisecond. This deletes up to 3 of 3 records")
    check("a preview changes nothing", configs()["retention.ms"] == "43200000", configs())
    visitor.submit(value="2d")
    visitor.reads("a new preview for a new value", ".outcome", "is 2 days. This does not shorten the retention")
    visitor.completes("that a config is changed", "was changed")
    visitor.sees("its new value", lambda: visitor.rows(1)[0], ["1728000002 d"])
    browser.click("[aria-label='Change retention.ms']")
    visitor.submit(value="")
    visitor.reads("a preview of the default", ".outcome", "does not shorten the retention")
    visitor.completes("that a default is restored", "was changed")
    visitor.sees("the default", lambda: visitor.figure("Retention"), "7 d")
    check("the other config stays", list(configs()) == ["max.message.bytes"], configs())

    visitor.click("Overview")
    visitor.fill("#overview", filter="P-ORD")
    visitor.sees("the topics with a part of a name in the map", lambda: browser.texts("#topics th a"), [NAME])
    visitor.click("Topics")
    visitor.sees("all topics", lambda: visitor.column(0), ["other", NAME])
    visitor.sees("their records and policies", lambda: visitor.rows(2, 4), [["0", "delete"], ["3", "delete"]])

    def is_busy(look):
        api("POST", "/topics/other/messages", n=1)
        return look()

    visitor.sees("a rate", lambda: is_busy(lambda: visitor.column(3)[0] not in ("\u2013", "0/s")))
    visitor.click("Overview")
    visitor.sees("the busy topic in the overview", lambda: is_busy(lambda: browser.texts("#busiest a")[:1]), ["other"])
    api("DELETE", "/topics/other")
    api("POST", "/topics", name="other", partitions=1)
    visitor.click("Topics", "nav a")
    visitor.fill("#page", q="P-ORD")
    visitor.sees("those with a part of a name", lambda: visitor.column(0), [NAME])
    check("the address has the search", visitor.address() == "#/topics?q=P-ORD", visitor.address())

    visitor.click("Brokers")
    visitor.sees("three brokers with their disks", lambda: ["% used" in it for it in visitor.column(7)], [True] * 3)
    visitor.click("Broker\u00a02")
    visitor.sees("the largest topic of a broker first", lambda: visitor.column(0)[:1], [NAME])
    version = run([binary("flotilla"), "--version"]).stdout.split()[1]
    visitor.sees("its version", lambda: visitor.figure("Version"), version)
    visitor.fill("#page", setting="broker.id")
    visitor.sees("its settings", lambda: visitor.rows(0, 1, within="[aria-label=Settings]"), [["broker.id", "2"]])

    visitor.click(NAME, "#page a")
    visitor.click("Delete topic")
    visitor.reads("what a deletion destroys", "dialog .warning", "3 records")
    visitor.is_refused("that a deletion needs the name", f"Type {NAME}", name="other")
    visitor.click("Cancel", "dialog button")
    check("no topic is deleted before that", len(api("GET", "/topics")["topics"]) == 2)
    visitor.click("Delete topic")
    visitor.completes("that a topic is deleted", "was deleted", name=NAME)
    visitor.sees("the list without it", lambda: visitor.column(0), ["other"])
    visitor.visit(f"#/topics/{NAME}")
    visitor.reads("that an old link leads to no topic", ".notice", "does not exist")
    visitor.visit("#/nothing/100%")
    visitor.reads("that a mistyped link leads to no page", "#page h2", "No such page")
    visitor.visit(f"#/topics/{MARKUP}")
    visitor.reads("markup in a link", "#page h2", MARKUP)
    visitor.check_no_markup("a link")
