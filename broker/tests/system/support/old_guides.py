"""Checks that a program which follows the user docs of 95f263d1 works with this commit: see docs/compatibility.md.

The pages and examples come from git, so the clone needs its history. By default, it checks the following:

- The command lines of all user docs fit today's --help, and today's reference lists their metrics and routes.
- The libraries' examples compile against today's crates. Each block of Rust in the guides is a part of an example.

--run runs the examples with their tests instead, and types the README and the guides as .ci/readme does.

The programs come from the directory E2E_BIN, by default target/release.
"""

import argparse
import os
import re
import shutil
import signal
import subprocess
import sys
from pathlib import Path

import pages
import readme
import usage
from report import Report
from shown_output import includes
from stage import Stage, repository, target_directory

RELEASE = "95f263d1d037b36d1914637a69f4e0a629433d0a"
# The guides whose commands run on one machine.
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
)
# The steps that are broken on purpose: the beginning of the command, and words from its upgrade step in the changelog.
# Such a command still runs, but may fail and may print anything.
BROKEN: dict[str, str] = {}
# The beginnings of the commands that print other words for people. Such a command must still succeed.
REWORDED = ("flotilla link promote --force",)

# A project that depends on a clone, as docs/embedding.md describes.
MANIFEST = """\
[workspace]

[package]
name = "old-guides"
edition = "2024"

[dependencies]
raft-core = {{ path = "{clone}/raft-core", features = ["conformance", "serde"] }}
raft-net = {{ path = "{clone}/raft-net", features = ["testing"] }}
raft-wal = {{ path = "{clone}/raft-wal", features = ["memory-disk"] }}
bytes = "1"
crc32fast = "1"
postcard = {{ version = "1", default-features = false, features = ["use-std"] }}
proptest = {{ version = "1", default-features = false, features = ["std"] }}
redb = "2.6"
rusqlite = {{ version = "0.37", features = ["backup", "modern_sqlite"] }}
serde = {{ version = "1", features = ["derive"] }}
serde_json = "1"
tempfile = "3"
tokio = {{ version = "1", features = ["macros", "rt-multi-thread"] }}

[features]
# Only a build needs SQLite itself.
run = ["rusqlite/bundled"]

[profile.dev]
debug = false
package.raft-core.opt-level = 1
package.ring.opt-level = 1
"""


def main() -> int:
    options = argparse.ArgumentParser(
        prog=".ci/old-guides", description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    options.add_argument("--run", action="store_true", help="run the examples and the guides")
    runs = options.parse_args().run
    signal.signal(signal.SIGTERM, lambda *_: sys.exit("stopped by SIGTERM"))

    report = Report()
    project = write_project()
    if runs:
        # A build directory of their own, because today's examples have the same names.
        flags = ["--examples", "--features", "run", "--target-dir", str(project / "target")]
        check_cargo(report, "the examples build", project, ["build", *flags])
        check_cargo(report, "their tests pass", project, ["test", *flags])
        type_guides(report, project / "target", ("README.md", *GUIDES))
    else:
        check_names(report)
        flags = ["--examples", "--profile", "test", "--target-dir", str(target_directory())]
        check_cargo(report, "the examples and their tests compile", project, ["check", *flags])

    report.summary()
    return 1 if report.failed else 0


def git(*words: str) -> str:
    return subprocess.check_output(["git", *words], cwd=repository(), text=True)


def old_files(*folders: str) -> list[str]:
    return git("ls-tree", "-r", "--name-only", RELEASE, *folders).splitlines()


def old(path: str) -> str:
    return git("show", f"{RELEASE}:{path}")


def is_broken(command: str) -> bool:
    return command.startswith(tuple(BROKEN))


def check_names(report: Report) -> None:
    report.point = "names"
    changelog = " ".join(pages.read("CHANGELOG.md").split())
    unexplained = [command for command, words in BROKEN.items() if words not in changelog]
    report.check_none("the changelog has an upgrade step for each broken command", unexplained)

    user_docs = [path for path in old_files() if re.fullmatch(r"([\w-]+/)?README\.md|docs/(?!internals/).*\.md", path)]
    lines = [(path, words) for path in user_docs for words in usage.command_lines(old(path))]
    promised = [(path, words) for path, words in lines if not is_broken(" ".join(words))]
    mistakes = [f"{path}: {' '.join(words)}: {why}" for path, words in promised if (why := usage.mistake(words))]
    report.check_none(f"{len(promised)} command lines fit the programs' --help", mistakes)

    # The test `interface` checks that today's pages agree with the programs.
    for kind, page, pattern in (
        ("metrics", "docs/reference/metrics.md", r"`(flotilla_\w+)"),
        ("routes", "docs/reference/endpoints.md", r"\n### `(.+)`"),
    ):
        names = {name for name in re.findall(pattern, old(page)) if not is_broken(name)}
        gone = names - set(re.findall(pattern, pages.read(page)))
        report.check_none(f"{page} still lists {len(names)} {kind}", sorted(gone))


def write_project() -> Path:
    """Writes a Cargo project with the old examples, and with the program that begins each library's documentation."""
    project: Path = target_directory() / "old-guides"
    files = {"Cargo.toml": MANIFEST.format(clone=repository())}
    for path in old_files("raft-core/examples", "raft-net/examples"):
        files[path.partition("/")[2]] = old(path)
    for library in ("raft-core", "raft-wal", "raft-net"):
        files[f"examples/{library}-documentation.rs"] = first_program(old(f"{library}/src/lib.rs"))

    for name, text in files.items():
        file = project / name
        file.parent.mkdir(parents=True, exist_ok=True)
        # Cargo would build a rewritten file again.
        if not file.exists() or file.read_text(encoding="utf-8") != text:
            file.write_text(text, encoding="utf-8")

    shutil.copy(repository() / "Cargo.lock", project)
    return project


def first_program(source: str) -> str:
    """The first block of Rust in a crate's documentation, completed as rustdoc would."""
    page = "\n".join(line[4:] for line in source.splitlines() if line.startswith("//!"))
    block: str = next(code for language, code in pages.blocks(page) if not language)
    code = re.sub(r"^#( |$)", "", block, flags=re.MULTILINE)
    return code if "fn main" in code else f"fn main() -> Result<(), impl std::fmt::Debug> {{\n{code}}}\n"


def check_cargo(report: Report, claim: str, project: Path, words: list[str]) -> None:
    report.point = "libraries"
    # Only the summary may count results, so cargo's output appears only after a failure.
    ended = subprocess.run(["cargo", *words], cwd=project, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
    report.check(claim, ended.returncode == 0, ended.stdout[-20_000:] if ended.returncode else "")


class OldSection(readme.Section):
    """Accepts output that has gained words, columns or JSON fields."""

    matches = staticmethod(includes)

    def run(self, command: str, shown: str | None, atm: str | None = None) -> None:
        if is_broken(command):
            super().run(f"{command} || true", None, atm)
        else:
            super().run(command, None if command.startswith(REWORDED) else shown, atm)


def type_guides(report: Report, target: Path, guides: tuple[str, ...]) -> None:
    with Stage("old-guides") as stage:
        clone = stage.dir / "flotilla"
        readme.make_clone(clone)
        (clone / "target").symlink_to(target)
        programs = os.environ.get("E2E_BIN") or target_directory() / "release"
        (clone / readme.PROGRAMS).symlink_to(Path(programs).resolve())

        for guide in guides:
            report.point = guide
            page = old(guide)
            parts = [pages.blocks(part) for part in readme.FRESH_STARTS.split(page)]
            if guide == "README.md":
                parts = [blocks for _, blocks in readme.sections(page)]
            for blocks in parts:
                OldSection(stage, report, clone, False).play(blocks)

        if report.failed:
            print("\n".join(stage.logs()), flush=True)


if __name__ == "__main__":
    sys.exit(main())
