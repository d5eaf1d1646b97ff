"""Checks the rules of docs/internals/architecture.md that Cargo does not enforce.

The last line is "N passed, M failed".
"""

import re
import subprocess
import sys
import tomllib
from collections.abc import Iterator
from pathlib import Path

RustPath = tuple[str, ...]

CRATES = [Path(member) for member in tomllib.loads(Path("Cargo.toml").read_text())["workspace"]["members"]]
FORBIDDEN = {
    "sim": {"axum", "kafka-protocol"},
    "broker-core": {"axum", "clap", "kafka-protocol"},
    "broker-coordinators": {"axum", "clap", "kafka-protocol"},
    "broker-bucket": {"axum", "kafka-protocol"},
    "manager-metadata": {"axum", "clap"},
    "broker-client": {"broker-kafka", "broker-queues", "broker-server"},
    "broker-queues": {"broker-kafka", "broker-server", "manager"},
    "broker-link": {"broker-kafka", "broker-server"},
    "broker-schemas": {"broker-core", "kafka-protocol"},
    "broker-gateway": {"broker-server", "manager"},
    "broker-gateway-admin": {"broker-server", "manager"},
    "broker-gateway-sqs": {"broker-server", "manager"},
    "broker-server": {"manager"},
}


def modules(crate: Path) -> dict[RustPath, tuple[Path, str]]:
    """The file of each module, and its text without tests."""
    found = {}
    for file in sorted(crate.glob("src/**/*.rs")):
        parts = file.relative_to(crate / "src").with_suffix("").parts
        if "tests" not in parts:
            text = re.split(r"#\[cfg\(test\)\]\n.*mod tests \{", file.read_text(encoding="utf-8"))[0]
            found[parts[:-1] if parts[-1] in ("lib", "mod") else parts] = file, text
    return found


def imports(module: RustPath, text: str, keyword: str) -> Iterator[RustPath]:
    """What the statements that begin with `keyword` name, as paths from the root of the crate."""
    for prefix, names in re.findall(rf"^{keyword} ((?:\w+::)+)([^;]*);", text, re.MULTILINE):
        for name in re.findall(r"[\w:*]+", names):
            path = module
            for part in (prefix + name).split("::"):
                path = {"crate": (), "super": path[:-1], "self": path}.get(part, (*path, part))
            yield path


def import_graph(crate: Path) -> dict[Path, set[Path]]:
    """The files whose items each file imports. A re-export leads to the file that defines the item."""
    known = modules(crate)
    exports = {(*at, path[-1]): path for at, (_, text) in known.items() for path in imports(at, text, r"pub\S* use")}

    def home(path: RustPath) -> Path:
        if path in known:
            return known[path][0]
        return home(exports[path] if exports.get(path, path) != path else path[:-1])

    return {file: {home(path) for path in imports(at, text, "use")} for at, (file, text) in known.items()}


def reachable(graph: dict[Path, set[Path]], start: Path) -> set[Path]:
    seen, todo = set(), [start]
    while todo:
        if (file := todo.pop()) not in seen:
            seen.add(file)
            todo += graph[file]
    return seen


def folder(file: Path) -> Path:
    """`a.rs` belongs to the folder `a`, if that holds more than its tests."""
    own = file.with_suffix("")
    return own if any(child.stem != "tests" for child in own.glob("*")) else file.parent


def cycles() -> Iterator[str]:
    for graph in map(import_graph, CRATES):
        for file, used in graph.items():
            across = (other for other in sorted(used) if folder(other) != folder(file))
            yield from (f"{file} imports {other}" for other in across if file in reachable(graph, other))


def forbidden_dependencies() -> Iterator[str]:
    for package, forbidden in FORBIDDEN.items():
        tree = subprocess.check_output(["cargo", "tree", "-p", package, "-e", "normal", "--prefix", "none"], text=True)
        yield from (f"{package} needs {name}" for name in sorted(forbidden & set(tree.split())))


def crates_with_features(kinds: str) -> dict[str, str]:
    command = ["cargo", "tree", "--workspace", "--edges", kinds, "--prefix", "none", "--format", "{p}|{f}"]
    lines = subprocess.check_output(command, text=True).replace(" (*)", "").splitlines()
    return {line: line.partition("|")[0] for line in lines if line}


def features_of_tests_only() -> Iterator[str]:
    built = crates_with_features("normal")
    tested = crates_with_features("normal,dev")
    yield from (line for line, crate in tested.items() if line not in built and crate in built.values())


def unlisted_tests() -> Iterator[str]:
    for crate in CRATES:
        if (main := crate / "tests/main.rs").exists():
            listed = main.read_text(encoding="utf-8") + (crate / "Cargo.toml").read_text(encoding="utf-8")
            files = set(crate.glob("tests/*.rs")) - {main}
            yield from (str(file) for file in files if not re.search(rf'mod {file.stem};|"{file.stem}"', listed))


def main() -> bool:
    rules = {
        "no import cycle crosses a folder": cycles(),
        "the lower crates build without the dependencies of the upper ones": forbidden_dependencies(),
        "the tests need no feature that sim/test-features lacks": features_of_tests_only(),
        "every file of integration tests is part of a test program": unlisted_tests(),
    }
    failed = 0
    for rule, found in rules.items():
        violations = list(found)
        failed += bool(violations)
        print(f"{'FAIL' if violations else 'ok  '} {rule}", *violations, sep="\n       ")
    print(f"{len(rules) - failed} passed, {failed} failed")
    return bool(failed)


if __name__ == "__main__":
    sys.exit(main())
