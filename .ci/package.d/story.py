"""What the tests of installations share: the blocks of the manual, the wait for a server, and the report."""

import sys

import pages
from report import Failed, Report
from stage import Stage
from until import until

INSTALL, DEPLOY = "docs/install.md", "docs/operate/deploy.md"
READY = "Flotilla is ready"
report = Report()


def blocks(page, heading, language="sh"):
    """The blocks of code between a heading and the next one."""
    section = pages.read(page).partition(f"# {heading}\n")[2].partition("\n##")[0]
    return [code for kind, code in pages.blocks(section) if kind == language]


def start(*servers, says=READY):
    """Starts all servers, and waits until each has printed the text."""
    begins = [server.log_size() if server.log.exists() else 0 for server in servers]
    for server in servers:
        server.start()
    for server, begin in zip(servers, begins, strict=True):
        until(f"{server.name} starts", lambda s=server, b=begin: says in s.log_since(b) or not s.alive, within=180)
        report.require(f"{server.name} starts", server.alive)


def stop(*servers):
    for server in servers:
        status = server.terminate(within=120)
        report.check(f"{server.name} stops on SIGTERM", status == 0, f"exit code {status}")


def play(*stories):
    """Calls each story with a stage, until one cannot continue. Then exits."""
    with Stage("package") as stage:
        try:
            for story in stories:
                report.point = story.__name__
                story(stage)
        except BaseException as error:
            print("\n".join(stage.logs()), flush=True)
            if not isinstance(error, Failed):
                raise
    report.summary()
    sys.exit(bool(report.failed))
