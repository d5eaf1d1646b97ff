"""Runs `flotilla dev` of an installed program outside the checkout, and sends a record through it.

The argument is the program. All ports are free, because .ci/package gives the test a network namespace of its own.
"""

import sys
import tempfile
from urllib.request import Request, urlopen

from network import isolate, sh
from story import play, report, start, stop


def first_record(stage, program=None):
    program = program or sys.argv[1]
    with tempfile.TemporaryDirectory() as elsewhere:
        dev = stage.process("dev", [program, "dev"], cwd=elsewhere)
        start(dev, says="Ctrl-C stops everything")
        sh(f"'{program}' produce greetings hello", elsewhere)
        read = sh(f"'{program}' consume greetings --from-beginning", elsewhere)
        report.check("the record comes back", read == "hello\n", read.strip())
        with urlopen(Request("http://127.0.0.1:8101/", headers={"Accept": "text/html"}), timeout=30) as page:
            report.check("the console is in the program", b"<title>" in page.read())
        stop(dev)


if __name__ == "__main__":
    isolate()
    play(first_record)
