"""Runs the linters on the Go, Java and PHP applications of the SQS tests. These linters need the applications'
libraries, so run the full .ci/setup first. Start it like lint.py.
"""

import shutil
import sys
import tempfile
from pathlib import Path

from lint import TARGET, check, complaints

SOURCES = Path("broker/tests/system/sqs/frameworks")


def gofmt(files: list[Path]) -> list[str]:
    # Some versions of gofmt exit with 0 after they have listed files.
    return complaints("sh", "-c", 'found=$(gofmt -l "$@") && [ -z "$found" ] || ! echo "$found"', "sh", *files)


def go_vet(files: list[Path]) -> list[str]:
    return complaints("env", "CGO_ENABLED=0", "go", "vet", *(file.resolve() for file in files), cwd=files[0].parent)


def javac(files: list[Path]) -> list[str]:
    # The libraries' own class files and manifests mention optional libraries that are not installed.
    options = ["-proc:none", "-Xlint:all,-classfile,-path", "-Werror", "-cp", f"{TARGET}/e2e/sqs/spring/*"]
    with tempfile.TemporaryDirectory() as classes:
        return complaints("javac", *options, "-d", classes, *files)


def phpcs(files: list[Path]) -> list[str]:
    return complaints("phpcs", "--standard=PSR12", "-s", *files)


def main() -> int:
    if missing := [tool for tool in ("go", "javac", "phpcs") if not shutil.which(tool)]:
        sys.exit(f"missing: {', '.join(missing)}")

    go, java, php = (sorted(SOURCES.rglob(pattern)) for pattern in ("*.go", "*.java", "*.php"))
    wrong_format = 'package main\nimport "fmt"\nfunc main() { fmt.Printf("%d", "one") }\n'
    results = [
        check(gofmt, go, "sample.go", "package  main\n", "sample.go"),
        check(go_vet, go, "sample.go", wrong_format, "wrong type"),
        check(javac, java, "Sample.java", "class Sample { java.util.List raw; }\n", "[rawtypes]"),
        check(phpcs, php, "sample.php", "<?php\nif(true){echo 1;}\n", "ControlSignature"),
    ]
    print(f"{sum(results)} passed, {results.count(False)} failed")
    return not all(results)


if __name__ == "__main__":
    sys.exit(main())
