"""Types the commands of README.md and of the guides into an empty clone, as a newcomer would, and compares what they print.

A `console` block shows a terminal: "$ " begins a command, "atm 1 ...> " a line typed at ATM 1, the rest is output.
shown_output.py lists the values in the output that may vary. An `sh` block is pasted as a whole, and its output is not
compared. `text`, `json`, `rust`, `java` and `python` blocks, and those without a language, are not run.

A server keeps its terminal, so the next command goes to a new one. At the end of a guide, and of each section of the
README, Ctrl-C stops the servers. Every terminal finds `flotilla` on the PATH. In a cold run, that is the program
from `cargo install`, until the quick start's `export` puts the README's build in front.

Only --cold compiles. Otherwise the programs come from the directory E2E_BIN, by default target/release, whichever
profile a page uses. These commands build the programs and the examples:
cargo build --workspace --exclude test-features --release; cargo build --workspace --examples
"""

import argparse
import os
import re
import shutil
import signal
import subprocess
import sys
import time
from pathlib import Path

sys.dont_write_bytecode = True

import pages  # noqa: E402
from report import Failed, Report  # noqa: E402
from shown_output import begins_with, matches  # noqa: E402
from stage import Stage, repository, target_directory  # noqa: E402
from until import TimedOut, until  # noqa: E402

GUIDES = (
    "docs/start.md",
    "docs/http.md",
    "docs/job-queue.md",
    "docs/job-delays.md",
    "docs/job-duplicates.md",
    "docs/job-http.md",
    "docs/ordered-jobs.md",
    "docs/operate/move-in.md",
    "docs/operate/standby.md",
    "docs/operate/backup.md",
    "docs/embedding.md",
    "docs/embedding-core.md",
    "docs/atm.md",
    "docs/internals/testing.md",
)
# Before these headings, a guide tells its reader to stop the servers.
FRESH_STARTS = re.compile(r"^## Run a cluster on one machine$", re.MULTILINE)
NOT_RUN = ("text", "json", "toml", "rust", "java", "python", "")
# The end of each command that starts a server, and what the server prints once it is ready.
SERVERS = {
    " dev": "Ctrl-C stops everything",
    " --backup-interval 1s": "Ctrl-C stops everything",
    " serve": "Flotilla is ready",
    " --id 9 --host 127.0.1.9": "Flotilla is ready",
    " link run --from 127.0.1.9:9092": "The copy has caught up",
    " --bin atm -- 1": "listens on",
    " --bin atm -- 2": "listens on",
    " --bin atm -- 3": "leads in term",
}
# These take minutes, and a step of .ci/run or .ci/long runs each of them.
STEPS = {
    "cargo test --workspace": "cargo test --workspace",
    "cargo run --release --bin sim -- swarm --seeds 0..1000": "sim: seeds 0..1000, ",
    "cargo run --release --bin sim -- swarm --seeds 0..1000 --mutant m06": "sim: m06, ",
    "cargo run --release --bin sim -- swarm --seeds 0..1000 --tier bucket": "sim, bucket tier: seeds 0..1000",
    "cargo run --release --bin sim -- check": "model checker",
    "cargo run --release --bin sim -- mutants --quick": "mutants whose median",
    "cargo run -p raft-net --example seats": "examples",
    "cargo test -p raft-net --example seats": "the slow examples",
}
# A link in the clone to the directory of the programs, so that commands need not quote its path.
PROGRAMS = "prebuilt"
COMMAND_SECONDS = 400
STOP_SECONDS = 20
COLD_BUILD_GOAL_SECONDS = 480
PROMPT = re.compile(r"(?:\$|atm (\d).*?>) ")
END = "--- the command has ended ---"


def main():
    options = argparse.ArgumentParser(
        prog=".ci/readme", description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    options.add_argument("--cold", action="store_true", help="build everything anew, and print how long that takes")
    options.add_argument("pages", nargs="*", metavar="GUIDE", help="type only these guides, such as docs/start.md")
    arguments = options.parse_args()
    is_cold = arguments.cold
    signal.signal(signal.SIGTERM, lambda *_: sys.exit("stopped by SIGTERM"))

    report = Report()
    report.point = "build"
    with Stage("readme") as stage:
        clone = stage.dir / "flotilla"
        make_clone(clone)
        if is_cold:
            build(report, clone)
        else:
            (clone / "target").symlink_to(target_directory())
            (clone / PROGRAMS).symlink_to(Path(os.environ.get("E2E_BIN") or target_directory() / "release").resolve())
        guides = [
            (guide, pages.blocks(part))
            for guide in arguments.pages or GUIDES
            for part in FRESH_STARTS.split(pages.read(guide))
        ]
        readme = [] if arguments.pages else sections(pages.read("README.md"))
        for title, blocks in [*readme, *guides]:
            report.point = title
            Section(stage, report, clone, is_cold).play(blocks)
        if report.failed:
            print("\n".join(stage.logs()), flush=True)
    report.summary()
    return 1 if report.failed else 0


def make_clone(clone):
    """Clones the repository, with the changes that are not committed yet."""
    subprocess.run(["git", "clone", "--quiet", repository(), clone], check=True)
    tracked = subprocess.run(["git", "ls-files", "-z"], cwd=repository(), check=True, capture_output=True, text=True)
    for name in filter(None, tracked.stdout.split("\0")):
        (clone / name).parent.mkdir(parents=True, exist_ok=True)
        shutil.copy2(repository() / name, clone / name)


def build(report, clone):
    begin = time.monotonic()
    environment = {name: value for name, value in os.environ.items() if name != "CARGO_TARGET_DIR"}
    first = ["cargo", "build", "--bin", "flotilla"]
    subprocess.run(first, cwd=clone, env=environment, check=True)
    report.figure("the build for the README's first command", time.monotonic() - begin, COLD_BUILD_GOAL_SECONDS)
    for rest in (["--bin", "atm"], ["--release", "--bin", "sim"]):
        subprocess.run(["cargo", "build", *rest], cwd=clone, env=environment, check=True)

    # The first command of docs/install.md. The guides show the timing of an optimised program.
    install = ["cargo", "install", "--locked", "--path", "broker/flotilla", "--root", clone.parent / "installed"]
    subprocess.run(install, cwd=clone, env=environment, check=True)


def sections(readme):
    """Yields the title and the blocks of each section that has any."""
    for section in re.split(r"^#+ ", readme, flags=re.MULTILINE):
        if blocks := pages.blocks(section):
            yield section.partition("\n")[0], blocks


def transcript(block):
    """Yields the commands of a `console` block, each with the ATM where it is typed, or None, and its output."""
    commands = []
    for line in block.splitlines():
        if prompt := PROMPT.match(line):
            commands.append([prompt[1], line[prompt.end() :], []])
        elif commands[-1][1].endswith("\\"):
            commands[-1][1] += "\n" + line
        else:
            commands[-1][2].append(line)
    return [(atm, command, "\n".join(output)) for atm, command, output in commands]


def prebuilt(command: str) -> str:
    """Replaces each call of cargo by the program that it would run, or by a check that its programs exist."""

    def exist(build: re.Match[str]) -> str:
        return "; ".join(f"ls {PROGRAMS}/{name} > /dev/null" for name in build[1].split()[1::2])

    command = re.sub(r"\btarget/(?:debug|release)\b(?!/examples)", PROGRAMS, command)
    command = command.replace("cargo install --locked --path broker/flotilla", f"ls {PROGRAMS}/flotilla > /dev/null")
    command = re.sub(r"cargo build(?: --release)?((?: --bin \w+)+)", exist, command)
    command = re.sub(r"cargo run(?: --release)? --bin (\w+) --(?!\S)", rf"{PROGRAMS}/\1", command)
    command = re.sub(r"cargo run(?: --release)? --(?!\S)", f"{PROGRAMS}/flotilla", command)
    command = re.sub(r"cargo run -p [\w-]+ --example (\w+)(?: --)?", r"target/debug/examples/\1", command)
    if re.search(r"\bcargo ", command):
        raise ValueError(f"`{command}` would compile: add it to STEPS, or to prebuilt()")
    return command


def ready_line(command: str) -> str | None:
    """What the server that `command` starts prints once it is ready, or None if the command ends by itself."""
    return next((line for end, line in SERVERS.items() if command.endswith(end)), None)


class Section:
    """The terminals that the commands of one section need."""

    matches = staticmethod(matches)

    def __init__(self, stage, report, clone, is_cold):
        self.is_cold = is_cold
        self.stage = stage
        self.report = report
        self.clone = clone
        self.terminals = []

    def play(self, blocks):
        try:
            for language, block in blocks:
                if language == "console":
                    for atm, command, shown in transcript(block):
                        self.run(command, shown, atm)
                elif language not in NOT_RUN:
                    self.run(block.strip(), None)
            statuses = [terminal.close() for terminal in self.terminals]
            self.report.check("its terminals close without an error", not any(statuses), f"exit statuses {statuses}")
        except Failed:
            pass  # It is counted already. The next section has new terminals.
        finally:
            for terminal in self.terminals:
                terminal.process.kill()

    def run(self, command, shown, atm=None):
        """Types one command and checks its output, unless `shown` is None."""
        name = command.partition("\n")[0].partition("  #")[0].strip()
        if name in STEPS:
            steps = "".join(pages.read(f".ci/{script}") for script in ("run", "sim", "long"))
            return self.report.check(f"{name}: CI has a step for it", f' "{STEPS[name]}' in steps, STEPS[name])
        typed = command if self.is_cold else prebuilt(command)
        begin = time.monotonic()
        try:
            if atm:
                printed = self.terminals[int(atm) - 1].converse(command, shown)
                is_as_shown = matches(shown, printed)
            elif ready := ready_line(command):
                printed = self.free_terminal().serve(typed, ready)
                is_as_shown = ready in printed and begins_with(printed, shown or "")
            else:
                printed, has_succeeded = self.free_terminal().run(typed)
                is_as_shown = has_succeeded and (shown is None or self.matches(shown, printed))
        except TimedOut as error:
            printed = str(error)
            is_as_shown = False

        detail = f"{time.monotonic() - begin:.1f} s"
        if not is_as_shown:
            detail = f"the page shows:\n{shown}\n          but this came:\n{printed}"
        self.report.require(name, is_as_shown, detail)

    def free_terminal(self):
        if not self.terminals or self.terminals[-1].serves:
            self.terminals.append(Terminal(self.stage, self.clone))
        return self.terminals[-1]


class Terminal:
    """A shell that reads typed lines. It ends at the first command that fails."""

    def __init__(self, stage, clone):
        installed = stage.dir / "installed"
        path = f"{installed / 'bin'}:{clone / PROGRAMS}:{os.environ['PATH']}"
        self.serves = False
        self.process = stage.process(
            f"terminal-{len(stage.processes) + 1}",
            ["env", "--unset=CARGO_TARGET_DIR", "bash", "-e", "-o", "pipefail"],
            env={"CARGO_TERM_QUIET": "true", "RUST_LOG": "warn", "CARGO_INSTALL_ROOT": str(installed), "PATH": path},
            cwd=clone,
            stdin=subprocess.PIPE,
        ).start()

    def type(self, text):
        """Returns a function that returns what was printed since."""
        begin = self.process.log_size()
        self.process.child.stdin.write(f"{text}\n".encode())
        self.process.child.stdin.flush()
        return lambda: self.process.log_since(begin)

    def run(self, command):
        """Returns the output of a command that ends, and whether the command has succeeded."""
        printed = self.type(f"{command}\necho '{END}'")
        until(f"`{command}` ends", lambda: END in printed() or not self.process.alive, COMMAND_SECONDS)
        output, ended, _ = printed().partition(END)
        return (output, True) if ended else (f"{output}\nexit status {self.process.child.returncode}", False)

    def serve(self, command, ready):
        """Starts a server, and returns its output once it contains `ready`."""
        self.serves = True
        printed = self.type(command)
        until(f"`{command}` is ready", lambda: ready in printed() or not self.process.alive, COMMAND_SECONDS)
        return printed()

    def converse(self, line, shown):
        """Types a line for a server, and returns its output once it is as shown."""
        printed = self.type(line)
        if not shown:
            return ""
        until(f"the output of `{line}`", lambda: matches(shown, printed()) or not self.process.alive, COMMAND_SECONDS)
        return printed()

    def close(self):
        """Ctrl-C, then Ctrl-D. Returns the exit status."""
        if self.serves:
            self.process.signal(signal.SIGINT)
        self.process.child.stdin.close()
        return self.process.child.wait(STOP_SECONDS)


if __name__ == "__main__":
    sys.exit(main())
