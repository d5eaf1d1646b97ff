"""Records with schemas are shown as JSON, and filtered by their fields."""

import json

from console.visitor import MARKUP
from schemas.orders import record
from schemas.registry import framed

from .records import HAYSTACK, search


def play(visitor, flotilla, formats):
    browser = visitor.browser
    for form in formats:
        visitor.visit(f"#/topics/{form.topic}/records?from=oldest&filter=to.name ~ IMG and id > {2**60}")
        visitor.sees(f"the orders in {form.topic}", lambda: len(visitor.values()), 2)
        browser.click(".records summary")
        visitor.sees("one as JSON", lambda: json.loads(browser.text(".value pre") or "null"), form.shown)
        visitor.check_no_markup(f"the fields and the schema of {form.topic}")
        search(visitor, filter="status = NEW")
        visitor.sees("none with another status", visitor.values, [])
    _failures(visitor, flotilla)
    _progress(visitor, flotilla)


def _failures(visitor, flotilla):
    browser = visitor.browser
    visitor.visit("#/topics/broken/records?from=oldest")
    visitor.sees("the bytes behind an unknown id", lambda: visitor.values()[:1], ["00 00 01 86 9f 61"])
    visitor.reads("that a filter would miss some", ".progress", "because the schema registry has no schema 99999.")
    browser.click(".records details:nth-child(2) summary")
    visitor.reads("why a damaged record is bytes", ".value .warning", "it has fewer bytes than its schema describes.")
    visitor.sees("its hex dump", lambda: browser.count(".value pre.hex"), 1)

    note = flotilla.registry.register("notes-value", "AVRO", record("Note", text="string"))
    long = framed(note, b"\xc0\x9a\x0c" + b"x" * 100_000)
    flotilla.send("notes", long, key=framed(flotilla.registry.register("notes-key", "AVRO", "string"), b"\x06ann"))
    visitor.visit("#/topics/notes/records?from=offset&offset=0&partition=0")
    visitor.sees("a decoded key", lambda: browser.text(".key pre"), '"ann"')
    visitor.reads("that long JSON is cut", ".value .warning", "The decoded JSON is 100011 bytes long")


def _progress(visitor, flotilla):
    browser = visitor.browser
    schema = flotilla.registry.register("straws-value", "AVRO", record("Straw", is_needle="boolean"))
    flotilla.send("straws", *(framed(schema, bytes([number == 0])) for number in range(HAYSTACK)))
    visitor.visit("#/topics/straws", "watch.js")
    visitor.sees("the end of a large topic", lambda: len(visitor.values()), 50)
    browser.run("watch.allowed = 3")
    search(visitor, filter="is_needle = true")
    visitor.reads("the progress of a filter", ".progress", f"of {HAYSTACK:,} offsets read")
    visitor.click("Cancel")
    visitor.reads("that it is cancelled", ".progress", "Cancelled")
    browser.run("watch.allowed = Infinity")
    visitor.click("Continue")
    visitor.sees("the first record when it goes on", visitor.values, ['{"is_needle":true}'])


def check_reason(visitor, topic, reason):
    visitor.visit(f"#/topics/{topic}/records?from=offset&offset=0&partition=0")
    visitor.reads("why a record is bytes", ".value .warning", reason)


def markup_in_a_reason(visitor, flotilla):
    """Only a registry that does not validate takes this schema."""
    flotilla.send("invalid", framed(flotilla.registry.register("invalid-value", "AVRO", {"type": MARKUP}), b""))
    check_reason(visitor, "invalid", MARKUP)
    visitor.check_no_markup("the reason for an invalid schema")
