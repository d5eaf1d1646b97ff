"""Records are browsed, filtered, tailed and sent."""

import json
import time
from datetime import UTC, datetime

from confluent_kafka import Producer

from console.visitor import MARKUP, WITHIN
from until import until

JSON = '{"id":12345678901234567890,"b":[1.50,{}],"2":"' + MARKUP + '"}'
PRETTY = '{\n  "id": 12345678901234567890,\n  "b": [\n    1.50,\n    {}\n  ],\n  "2": "' + MARKUP + '"\n}'
NUMBERED = 130
HAYSTACK = 60_000


def play(visitor, api, bootstrap, downloads):
    producer = Producer({"bootstrap.servers": bootstrap, "enable.idempotence": True})

    def fill(topic, partitions, records):
        if partitions:
            api("POST", "/topics", name=topic, partitions=partitions)
        for record in records:
            producer.produce(topic, **record)
        assert producer.flush(WITHIN) == 0

    _contents(visitor, fill, downloads)
    _fields(visitor, fill)
    _order(visitor, fill)
    _send_and_tail(visitor, api, fill)
    _progress(visitor, fill)
    producer.close()


def search(visitor, **fields):
    visitor.fill(".search", **fields)
    visitor.click("Search")


def _contents(visitor, fill, downloads):
    browser = visitor.browser
    records = [
        {"key": MARKUP, "value": JSON, "headers": [(MARKUP, MARKUP), ("raw", b"\xff\x00"), ("none", None)]},
        {"key": b"\0\0\0\7", "value": b"\xde\xad\xbe\xefAB"},
        {"key": "gone", "value": None},
        {"value": "left\u202eright"},
        {"value": "x" * 100_000},
    ]
    fill("kinds", 1, records)
    visitor.visit("#/topics/kinds/records?from=oldest")
    lines = [JSON, "de ad be ef 41 42", "null", "left\\u202eright", "x" * 200]
    visitor.sees("JSON, binary, null and reversed text in lines", visitor.values, lines)
    visitor.sees("their keys", lambda: browser.texts("summary .key")[:2], [MARKUP, "7"])
    for place in (1, 2, 5):
        browser.click(f".records details:nth-child({place}) summary")
    dump = "0000  de ad be ef 41 42  ....AB"
    visitor.sees("JSON as it was written, and a hex dump", lambda: browser.texts(".value pre")[:2], [PRETTY, dump])
    headers = [MARKUP, MARKUP, "raw", "ff 00", "none", "null"]
    visitor.sees("the headers", lambda: browser.texts(".headers :is(dt, dd)"), headers)
    visitor.reads("that a large record is cut", ".record .warning", "100.0 kB")
    visitor.click("Text")
    visitor.sees("JSON as plain text", lambda: browser.text(".value pre"), JSON)
    visitor.check_no_markup("keys, values and headers")
    browser.devtools("Browser.setDownloadBehavior", behavior="allow", downloadPath=str(downloads))
    visitor.click("Download")
    text = until("a download", (downloads / "kinds.jsonl").read_text, WITHIN, ignoring=OSError)
    saved = [json.loads(line) for line in text.splitlines()]
    visitor.report.check("a download has the records", len(saved) == 5 and saved[0]["value"] == JSON, text[:100])

    browser.click(".records details:nth-child(2) a")
    visitor.sees("the address of a record", lambda: "offset=1" in visitor.address())
    visitor.visit(visitor.address())
    visitor.sees("that record, open, from a shared link", lambda: browser.texts(".value pre"), [dump])
    search(visitor, **{"from": "newest", "filter": "<IMG SRC"})
    visitor.sees("what a filter with markup has matched", lambda: browser.texts("mark"), ["<img src"] * 2)
    visitor.check_no_markup("matches")
    search(visitor, filter="", partition=9)
    visitor.reads("that a partition does not exist", ".panel .notice", "no partition 9")


def _fields(visitor, fill):
    paid, framed = f'{{"status": "PAID", "note": "{MARKUP}"}}', '{"status":"paid","total":7}'
    values = [paid, '{"status": "UNPAID"}', b"\0\0\0\1\2" + framed.encode(), (2**60 + 1).to_bytes(8)]
    fill("fields", 1, [{"value": value} for value in values])
    visitor.visit("#/topics/fields/records?from=oldest")
    visitor.sees("JSON behind a schema's id, and a count", lambda: visitor.values()[2:], [framed, str(2**60 + 1)])
    visitor.browser.click(".records details:nth-child(3) summary")
    visitor.reads("that id", ".record h3", "Value, schema 258")
    search(visitor, filter="status = PAID")
    visitor.sees("the records with a field", visitor.values, [paid, framed])
    search(visitor, filter=f"status = UNPAID or not (total = 7 or note = '{MARKUP}') and status = x")
    visitor.sees("the records that meet one of two conditions", visitor.values, [values[1]])
    visitor.reads("how the filter was read", ".panel .hint", 'status = "UNPAID" or (not (total = 7 or note')
    visitor.check_no_markup("fields")
    search(visitor, filter="status = PAID or NEW")
    visitor.reads("that a filter is not understood", ".panel .notice", "parse the filter at character 21")


def _order(visitor, fill):
    """Partition 0 has most records, so the newest ones are not the last few of each partition."""
    start = int(time.time()) - NUMBERED
    names = [f"n{number:03}" for number in range(NUMBERED)]
    places = [number % 3 if number < 30 else 0 for number in range(NUMBERED)]
    records = [
        {"value": names[at], "partition": places[at], "timestamp": (start + at) * 1000} for at in range(NUMBERED)
    ]
    fill("numbered", 3, records)
    visitor.visit("#/topics/numbered")
    for shown in (50, 100, NUMBERED):
        visitor.sees(f"the newest {shown} records of all partitions in order", visitor.values, names[::-1][:shown])
        if shown < NUMBERED:
            visitor.click("Show more")
    visitor.reads("that there are no more", ".progress", "The search is complete")
    visitor.reads("the past throughput, one record a second", ".chart svg[aria-label$='at most 1/s']", "")
    visitor.sees("the scale of the chart", lambda: visitor.browser.texts(".chart .level")[:2], ["0", "1"])

    search(visitor, **{"from": "oldest", "partition": 1})
    visitor.sees("one partition from its start", visitor.values, names[1:30:3])
    search(visitor, **{"from": "offset", "offset": 8})
    visitor.sees("the records from an offset", visitor.values, ["n025", "n028"])
    since = datetime.fromtimestamp(start + 127, UTC).strftime("%FT%TZ")
    visitor.visit(f"#/topics/numbered/records?from=time&time={since}")
    visitor.sees("the records from a time", visitor.values, names[127:])
    visitor.visit("#/topics/numbered/records?from=oldest")
    visitor.click("Show more")
    visitor.sees("a second page from the start", visitor.values, names[:100])
    visitor.click("Show more")
    visitor.sees("each record once", visitor.values, names)


def _send_and_tail(visitor, api, fill):
    fill("live", 2, [{"value": "before"}])
    visitor.visit("#/topics/live")
    visitor.click("Send a record")
    visitor.is_refused("that a value is not JSON", "not JSON", format="json", value="{")
    fields = {"key": "a&b +" + MARKUP, "partition": 1, "value": JSON, "headers": f"h={MARKUP}\nsum = 1+1=2"}
    visitor.completes("where a record was stored", "to partition 1", **fields)
    visitor.sees("the record that it has sent", visitor.values, [JSON, "before"])
    visitor.click("Send a record")
    visitor.completes("that bytes were sent", "to partition 1", partition=1, format="hex", value="00 ff")
    text, binary = api("POST", "/topics/live/search", partition=1, **{"from": "-2"})["messages"]
    headers = [{"key": "h", "value": MARKUP}, {"key": "sum", "value": "1+1=2"}]
    stored = [text["key"], text["value"], text["headers"], binary["key"], binary["value_base64"]]
    visitor.report.check("both are stored as typed", stored == [fields["key"], JSON, headers, None, "AP8="], stored)

    api("POST", "/topics", name="delayed", partitions=1, configs={"share.delivery.delay.ms": 0})
    visitor.visit("#/topics/delayed")
    visitor.click("Send a record")
    visitor.is_refused("that a delay is too long", "at most 1 hour ahead", value="job", delay=90)
    visitor.completes("that a job was delayed", "Its delay is 10", delay=10)
    (job,) = api("POST", "/topics/delayed/search", max=1)["messages"]
    visitor.report.check("the job is due later", 300 < job["timestamp_ms"] / 1000 - time.time() < 601, job)
    api("DELETE", "/topics/delayed")

    visitor.visit("#/topics/live/records?from=live&filter=keep", "watch.js")
    visitor.sees("a tail that has begun", lambda: visitor.browser.run("return watch.answered > 0"))
    fill("live", 0, [{"value": "drop"}, {"value": "keep 1"}])
    visitor.sees("a new record that matches", visitor.values, ["keep 1"])
    visitor.click("Pause")
    fill("live", 0, [{"value": "keep 2"}])
    visitor.sees("that the topic has grown", lambda: visitor.figure("Records"), "6")
    visitor.report.check("a paused tail stands still", visitor.values() == ["keep 1"], visitor.values())
    visitor.click("Continue")
    visitor.sees("what came during the pause", visitor.values, ["keep 2", "keep 1"])
    fill("live", 0, [{"value": f"keep many {number}", "partition": 0} for number in range(500)])
    newest = [f"keep many {number}" for number in range(499, 299, -1)]
    visitor.sees("only the last 200 records of a tail", visitor.values, newest)


def _progress(visitor, fill):
    browser = visitor.browser
    fill("haystack", 2, [{"value": "a needle" if number == 0 else f"straw {number}"} for number in range(HAYSTACK)])
    visitor.visit("#/topics/haystack", "watch.js")
    visitor.sees("the end of a large topic", lambda: len(visitor.values()), 50)
    browser.run("watch.allowed = 3")
    search(visitor, filter="NEEDLE")
    visitor.sees("a search that waits for the broker", lambda: browser.run("return watch.held"), 1)
    visitor.reads("how far it is", ".progress", f"of {HAYSTACK:,} offsets read")
    share = browser.run("return document.querySelector('.progress progress:not([hidden])').value")
    visitor.report.check("its bar is neither empty nor full", 0 < share < 1, share)
    visitor.click("Cancel")
    visitor.reads("that it is cancelled", ".progress", "Cancelled")
    fill("haystack", 0, [{"value": "one more"}])
    visitor.sees("that the page goes on", lambda: visitor.figure("Records"), f"{HAYSTACK + 1:,}")
    requests = browser.run("return [watch.held, watch.aborted]")
    visitor.report.check("its request is aborted, and no other follows", requests == [1, 1], requests)
    browser.run("watch.allowed = Infinity")
    visitor.click("Continue")
    visitor.sees("the first record of the topic when it goes on", visitor.values, ["a needle"])
    visitor.reads("that it has read everything", ".progress", "The search is complete")

    browser.run("watch.allowed = 0")
    visitor.click("Search")
    visitor.sees("another search", lambda: browser.run("return watch.held"), 2)
    visitor.click("Brokers")
    visitor.sees("that leaving the page cancels it", lambda: browser.run("return watch.aborted"), 2)
