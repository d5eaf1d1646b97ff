"""A person at the console, and a look behind it through a broker's own HTTP API."""

import http.client
import json
from pathlib import Path

from browser import ScriptFailed
from until import until

WITHIN = 60
# It would be an element, and load a file, if a page took it for HTML.
MARKUP = "<img src=x onerror=alert(1)>"

SUBMIT = "dialog form:not([aria-busy]) .actions > :enabled:not([type=button], :has(+ :enabled))"


class Visitor:
    def __init__(self, browser, report, url):
        self.browser = browser
        self.report = report
        self.url = url

    def visit(self, address, script=None):
        """Opens a shared link in a new page, in which a script of this folder runs first."""
        self.browser.open("about:blank")
        if script:
            source = Path(__file__).with_name(script).read_text()
            added = self.browser.devtools("Page.addScriptToEvaluateOnNewDocument", source=source)
        self.browser.open(f"{self.url}/{address}")
        if script:
            self.browser.devtools("Page.removeScriptToEvaluateOnNewDocument", **added)

    def address(self):
        return self.browser.run("return location.hash")

    def sees(self, what, look, wanted=True):
        """Checks that `look` comes to return `wanted`."""

        def matches():
            if (found := look()) != wanted:
                raise ValueError(found)
            return True

        until(f"the console shows {what}: {wanted!r:.200}", matches, WITHIN, every=0.1, ignoring=ValueError)
        self.report.note("seen", f"the console shows {what}")

    def reads(self, what, selector, text):
        """Checks that one of the elements comes to contain the text."""

        def look():
            found = self.browser.texts(selector)
            return any(text in one for one in found) or found

        self.sees(what, look)

    def click(self, text, selector="button, a"):
        """Waits for a button or a link, and clicks on it."""
        self._when_there(f"a click on {text}", lambda: self.browser.click_text(selector, text))

    def fill(self, form, **fields):
        """Types into fields, chooses options, and ticks the boxes whose value is True."""
        for name, value in fields.items():
            self._when_there(f"the field {name}", lambda name=name, value=value: self._set(form, name, value))

    def submit(self, **fields):
        """Fills the dialog in, and makes its change. If the change needs a preview first, asks for that instead."""
        self.fill("dialog", **fields)
        self._when_there("a button that submits", lambda: self.browser.click(SUBMIT))

    def completes(self, what, said, **fields):
        """Submits the dialog, which must close and say what it has done."""
        self.submit(**fields)

        def look():
            toast = self.browser.text("#toast")
            return self.browser.texts("dialog .notice") or said in toast or toast

        self.sees(what, look)

    def is_refused(self, what, why, **fields):
        self.submit(**fields)
        self.reads(what, "dialog .notice", why)

    def rows(self, *columns, within="#page"):
        """The texts in these columns of the table."""
        script = "return [...document.querySelectorAll(arguments[0])].map(r => [...r.cells].map(c => c.textContent))"
        return [[row[at] for at in columns] for row in self.browser.run(script, f"{within} tbody tr")]

    def column(self, at):
        return [text for (text,) in self.rows(at)]

    def figure(self, label):
        figures = self.browser.texts(".figures :is(dt, dd)")
        return dict(zip(figures[::2], figures[1::2], strict=True)).get(label)

    def values(self):
        """The values of the records that are listed."""
        return self.browser.texts(".records summary .value")

    def jobs(self):
        """The ids of the jobs that are listed."""
        return [text.removeprefix("job ") for text in self.browser.texts("#page .job-id")]

    def visible_text(self, selector="body"):
        return self.browser.run("return document.querySelector(arguments[0]).innerText", selector)

    def check_no_markup(self, where):
        self.report.check(f"markup stays text in {where}", self.browser.count("body img:not(header > img)") == 0)

    def check_no_complaints(self):
        # It also logs each request that was refused.
        complaints = [line for line in self.browser.complaints() if "Failed to load resource" not in line]
        self.report.check_none("the browser has no complaint about scripts or the policy", complaints)

    def _set(self, form, name, value):
        selector = f"{form} [name='{name}']"
        # A dialog may still be loading its fields.
        if not self.browser.count(selector):
            raise ScriptFailed(f"there is no {selector}")

        if value is True:
            self.browser.click(selector)
        elif self.browser.count(f"{form} select[name='{name}']"):
            self.browser.click(f"{selector} [value='{value}']")
        else:
            self.browser.type(selector, str(value))

    @staticmethod
    def _when_there(what, action):
        until(what, lambda: action() or True, WITHIN, every=0.1, ignoring=ScriptFailed)


class Api:
    def __init__(self, port, host="127.0.0.1"):
        self.port = port
        self.host = host

    def __call__(self, method, path, **body):
        """Returns the JSON, or None for status 404."""

        def ask():
            connection = http.client.HTTPConnection(self.host, self.port, timeout=WITHIN)
            try:
                connection.request(method, path, json.dumps(body) if body else None)
                response = connection.getresponse()
                answer = response.status, json.loads(response.read())
            finally:
                connection.close()
            return response.status != 503 and answer

        status, answer = until(f"{method} {path}", ask, WITHIN)
        assert status < 300 or status == 404, f"{method} {path}: {answer}"
        return None if status == 404 else answer
