"""Runs the linters on all Python and JavaScript files that exempt.txt does not list, and the type checkers on those of
them that are not tests. Start it from the top of the repository, with the Python that .ci/setup prints.

Each tool must also reject a faulty sample, so that a broken setup cannot pass. The last line is "N passed, M failed".
"""

import os
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Callable
from pathlib import Path

HERE = Path(__file__).resolve().parent
TARGET = Path(os.environ.get("CARGO_TARGET_DIR", "target")).resolve()
PACKAGES = TARGET / "e2e/lint"
TEST_FOLDERS = {"tests", "testing", "benchmarks", "package.d"}

# Takes files, and returns its complaints.
Tool = Callable[[list[Path]], list[str]]


def new_files() -> list[Path]:
    listing = ["git", "ls-files", "-z", "--cached", "--others", "--exclude-standard"]
    names = subprocess.run(listing, check=True, capture_output=True, text=True).stdout.split("\0")
    exempt = set((HERE / "exempt.txt").read_text().splitlines())
    return [Path(name) for name in names if name not in exempt and Path(name).is_file()]


def is_python(path: Path) -> bool:
    with path.open("rb") as file:
        first = file.readline(100)
    return path.suffix == ".py" or (first.startswith(b"#!") and b"python" in first)


def complaints(*command: str | Path, cwd: Path | None = None) -> list[str]:
    done = subprocess.run(command, capture_output=True, text=True, cwd=cwd)
    return (done.stdout + done.stderr).splitlines() or ["failed without a message"] if done.returncode else []


def ruff(files: list[Path]) -> list[str]:
    options = ["--no-cache", "--output-format", "concise"]
    return complaints(sys.executable, "-m", "ruff", "check", "--config", HERE / "ruff.toml", *options, *files)


def mypy(files: list[Path]) -> list[str]:
    options = ["--strict", "--follow-imports", "silent", "--scripts-are-modules"]
    return complaints(sys.executable, "-m", "mypy", "--cache-dir", TARGET / "e2e/mypy", *options, *files)


def eslint(files: list[Path]) -> list[str]:
    config = shutil.copy(HERE / "eslint.config.mjs", PACKAGES)
    # ESLint skips files outside its working directory.
    top = Path(os.path.commonpath([file.resolve().parent.parent for file in files]))
    program = PACKAGES / "node_modules/.bin/eslint"
    return complaints(program, "--config", config, "--max-warnings", "0", *(file.resolve() for file in files), cwd=top)


def tsc(files: list[Path]) -> list[str]:
    options = ["--allowJs", "--checkJs", "--noEmit", "--strict", "--target", "es2022", "--module", "es2022"]
    found = complaints(PACKAGES / "node_modules/.bin/tsc", *options, "--lib", "es2022,dom,dom.iterable", *files)
    # It also checks the exempt files that these import. An indented line continues the one before it.
    exempt = tuple(f"{name}(" for name in (HERE / "exempt.txt").read_text().splitlines())
    return [line for line in found if not line.startswith((" ", *exempt))]


def check(tool: Tool, files: list[Path], sample: str, fault: str, expected: str) -> bool:
    """Whether the tool accepts `files`, and reports `expected` for a file named `sample` that holds `fault`."""
    with tempfile.TemporaryDirectory() as folder:
        faulty = Path(folder, "console", sample)
        faulty.parent.mkdir()
        faulty.write_text(fault)
        missed = tool([faulty])
    problems = tool(files) if files else []
    if not any(expected in line for line in missed):
        problems += [f"it does not report {expected} in a faulty sample", *missed]
    print(f"{'FAIL' if problems else 'ok  '} {tool.__name__}: {len(files)} files", *problems, sep="\n       ")
    return not problems


def main() -> int:
    files = new_files()
    python = [file for file in files if is_python(file)]
    javascript = [file for file in files if file.suffix in {".js", ".mjs", ".cjs"}]
    source = [file for file in python if TEST_FOLDERS.isdisjoint(file.parts)]
    console = [file for file in javascript if "console" in file.parts and TEST_FOLDERS.isdisjoint(file.parts)]
    results = [
        check(ruff, python, "sample.py", "import os\n", "F401"),
        check(mypy, source, "sample.py", "count: int = 'one'\n", "[assignment]"),
        check(eslint, javascript, "sample.js", "document.title = missing;\n", "no-undef"),
        check(tsc, console, "sample.js", "document.title = 1;\n", "TS2322"),
    ]
    print(f"{sum(results)} passed, {results.count(False)} failed")
    return not all(results)


if __name__ == "__main__":
    sys.exit(main())
