"""A headless Chromium or Firefox, driven over the WebDriver protocol."""

import base64
import json
import os
import tempfile
import urllib.error
import urllib.request

from stage import target_directory
from until import until

FLAGS = (
    "--headless",
    "--disable-gpu",
    "--disable-quic",
    "--no-first-run",
    "--disable-background-networking",
    "--disable-component-update",
    "--disable-sync",
)
# As WebDriver encodes them.
KEYS = {"Enter": "\ue007", "Escape": "\ue00c", "ArrowRight": "\ue014"}
SELECT_ALL_AND_DELETE = "\ue009a\ue000\ue003"


class ScriptFailed(Exception):
    """The browser refused a command, or a script in the page threw an error."""


class Browser:
    """Closes with its stage, where it has its profile."""

    def __init__(self, stage, width=1280, height=800, flags=()):
        port = stage.port()
        self.url = f"http://127.0.0.1:{port}"
        name = f"browser-{port}"
        profile = stage.dir / name
        # Chromium has a socket here, whose path may take 107 bytes. In a deep checkout, the stage's directory is too long.
        self.sockets = tempfile.TemporaryDirectory(prefix="browser-", ignore_cleanup_errors=True)
        environment = {"TMPDIR": self.sockets.name}
        stage.process(name, ["chromedriver", f"--port={port}"], env=environment).start()
        flags = [*FLAGS, f"--window-size={width},{height}", f"--user-data-dir={profile}", *flags]
        if os.geteuid() == 0:
            flags.append("--no-sandbox")
        self._begin_session({"goog:chromeOptions": {"args": flags}, "goog:loggingPrefs": {"browser": "ALL"}})

    def _begin_session(self, capabilities):
        until("the browser's driver is ready", lambda: self._call("GET", "/status")["ready"], 30, ignoring=OSError)
        session = self._call("POST", "/session", {"capabilities": {"alwaysMatch": capabilities}})
        self.url += f"/session/{session['sessionId']}"

    def tab(self):
        """The tab in which the commands act."""
        return self._call("GET", "/window")

    def new_tab(self):
        return self._call("POST", "/window/new", {"type": "tab"})["handle"]

    def switch_to(self, tab):
        self._call("POST", "/window", {"handle": tab})

    def open(self, url):
        self._call("POST", "/url", {"url": url})

    def run(self, script, *arguments):
        """Runs the body of a function in the page, and returns its result."""
        return self._call("POST", "/execute/sync", {"script": script, "args": arguments})

    def text(self, selector):
        """The text of the first element, or an empty one."""
        return self.run("return document.querySelector(arguments[0])?.textContent ?? ''", selector)

    def count(self, selector):
        return self.run("return document.querySelectorAll(arguments[0]).length", selector)

    def click(self, selector):
        self._call("POST", f"/element/{self._element(selector)}/click", {})

    def press(self, selector, key):
        """Presses a key of `KEYS` in the first element."""
        self._call("POST", f"/element/{self._element(selector)}/value", {"text": KEYS[key]})

    def texts(self, selector):
        """The texts of all elements. Firefox returns nothing from a page that is being left."""
        script = "return [...document.querySelectorAll(arguments[0])].map((it) => it.textContent)"
        return self.run(script, selector) or []

    def click_text(self, selector, text):
        """Clicks on the first visible element that has this text."""
        script = """return [...document.querySelectorAll(arguments[0])]
            .find((it) => it.textContent === arguments[1] && it.checkVisibility())"""
        found = self.run(script, selector, text)
        if found is None:
            raise ScriptFailed(f"no visible {selector} has the text {text!r}")
        self._call("POST", f"/element/{next(iter(found.values()))}/click", {})

    def type(self, selector, text):
        """Types over the content of the first element."""
        self._call("POST", f"/element/{self._element(selector)}/value", {"text": SELECT_ALL_AND_DELETE + text})

    def emulate(self, width, height, scheme="light"):
        """Sets the size of the page, and the colours that the person prefers."""
        size = {"width": width, "height": height, "deviceScaleFactor": 1, "mobile": False}
        self.devtools("Emulation.setDeviceMetricsOverride", **size)
        self.devtools("Emulation.setEmulatedMedia", features=[{"name": "prefers-color-scheme", "value": scheme}])

    def devtools(self, command, **parameters):
        return self._call("POST", "/goog/cdp/execute", {"cmd": command, "params": parameters})

    def _element(self, selector):
        found = self._call("POST", "/element", {"using": "css selector", "value": selector})
        return next(iter(found.values()))

    def complaints(self):
        """What the browser has logged since the last call: errors of scripts, and what the page's policy forbids."""
        logged = [entry["message"] for entry in self._call("POST", "/se/log", {"type": "browser"})]
        # On a busy machine, the browser's own start page complains of its fonts.
        return [message for message in logged if not message.startswith("chrome://")]

    def screenshot(self, path):
        path.write_bytes(base64.b64decode(self._call("GET", "/screenshot")))

    def _call(self, method, path, body=None):
        data = None if body is None else json.dumps(body).encode()
        request = urllib.request.Request(self.url + path, data, {"Content-Type": "application/json"}, method=method)
        try:
            with urllib.request.urlopen(request, timeout=60) as answer:
                return json.load(answer)["value"]
        except urllib.error.HTTPError as error:
            raise ScriptFailed(json.load(error)["value"]["message"][:500]) from None


class Firefox(Browser):
    """Accepts any certificate. It lacks `emulate`, `devtools` and `complaints`."""

    def __init__(self, stage):
        port = stage.port()
        self.url = f"http://127.0.0.1:{port}"
        driver = target_directory() / "e2e/geckodriver/bin/geckodriver"
        ports = [f"--port={port}", f"--marionette-port={stage.port()}", f"--websocket-port={stage.port()}"]
        stage.process(f"firefox-{port}", [driver, *ports, f"--profile-root={stage.dir}"]).start()

        # Firefox calls its maker's servers by itself. Only loopback addresses bypass this proxy, which does not exist.
        nowhere = f"127.0.0.1:{stage.port()}"
        proxy = {"proxyType": "manual", "httpProxy": nowhere, "sslProxy": nowhere}
        options = {"args": ["-headless"], "prefs": {"network.proxy.failover_direct": False}}
        self._begin_session({"acceptInsecureCerts": True, "proxy": proxy, "moz:firefoxOptions": options})
