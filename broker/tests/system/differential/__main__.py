"""The command line of the differential test. Start it with .ci/differential."""

import argparse
import sys

from . import compare, page, recording
from .servers import Flotilla, Kafka


def main() -> int:
    parser = argparse.ArgumentParser(
        prog=".ci/differential",
        description="Compares Flotilla's responses with those of Apache Kafka. `.ci/e2e differential` is the test.",
    )
    commands = parser.add_subparsers(dest="command", required=True)
    commands.add_parser(
        "record",
        help="run the cases against Apache Kafka, and save its responses (needs Maven)",
    )
    diff = commands.add_parser(
        "diff",
        help="run the cases against the release build, and print unlisted differences",
    )
    diff.add_argument(
        "--all", action="store_true", help="print the listed differences too"
    )
    commands.add_parser("page", help="generate docs/reference/kafka-differences.md")
    arguments = parser.parse_args()
    if arguments.command == "record":
        recording.write(recording.run_cases(Kafka))
    elif arguments.command == "page":
        page.FILE.write_text(page.text(), encoding="utf-8")
    else:
        lines = compare.differences(recording.read(), recording.run_cases(Flotilla))
        problems = compare.unlisted(lines) + [
            f"listed, but gone: {pattern}" for pattern in compare.obsolete(lines)
        ]
        for line in lines if arguments.all else problems:
            print(line)
        return 1 if problems else 0
    return 0


if __name__ == "__main__":
    sys.exit(main())
