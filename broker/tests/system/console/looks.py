"""Each page fits a phone, and follows the dark theme."""

LONG = "a-long-name-" * 20
PAGES = {
    "": "#cluster:has(#topics tr) #queues td",
    "#/topics": "#page td",
    f"#/topics/{LONG}/records?from=offset&offset=0&partition=0": ".record",
    f"#/topics/{LONG}/partitions": "#page td",
    f"#/topics/{LONG}/configs": "#page td",
    "#/groups": "#page td",
    f"#/groups/{LONG}": "#page td",
    f"#/groups/{LONG}-shared": "#page td",
    "#/queues": "#page td",
    "#/failed": "#page td",
    "#/brokers": "#page td",
    "#/brokers/1": "#page td",
    "#/users": ".warning:not([hidden])",
}


def play(visitor, api):
    browser = visitor.browser
    api("POST", "/topics", name=LONG, partitions=1)
    api("POST", f"/topics/{LONG}/messages?key={LONG}&header={LONG}={LONG}", text=LONG)
    api("POST", "/consumers", topic=LONG, consumer=LONG)
    api("POST", "/consumers", topic=LONG, consumer=f"{LONG}-shared", shared=True)
    api("POST", "/queues", name=LONG[:200])
    browser.emulate(375, 812, "dark")
    for address, content in PAGES.items():
        page = address.replace(LONG, "NAME") or "the overview"
        visitor.visit(address)
        visitor.sees(f"{page} on a phone", lambda content=content: browser.count(content) > 0)
        excess = browser.run("return document.documentElement.scrollWidth - document.documentElement.clientWidth")
        visitor.report.check("it does not scroll sideways", excess <= 0, excess)
    colours = "const { color, backgroundColor } = getComputedStyle(document.body); return [color, backgroundColor]"
    dark = browser.run(colours)
    browser.emulate(1280, 800)
    visitor.report.check("the dark theme has other colours", not set(dark) & set(browser.run(colours)), dark)
