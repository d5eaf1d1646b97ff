"""The page of commands: a table for each program, in which the flags that many commands share stand once."""

import re
from collections.abc import Iterator

from ..commands import Command, Option
from ..programs import COUNTERPARTS
from .markdown import code, prose, table

INTRODUCTION = """\
# Commands

Every command has `--help`. The row of a command shows its arguments and required flags, and the rows below it
explain its flags. Flags that several commands share follow each table. Wrong usage ends with exit code 2.
[json.txt](../../.ci/e2e.d/interface/recorded/json.txt) lists the keys that `--json` prints, for most
commands under their [names in `broker` and `manager`](#broker-and-manager)."""
SEPARATE_PROGRAMS = """\
## broker and manager

These programs have the commands of `flotilla`, with the same flags and output, but read no profile. Their `serve` runs
one node, and takes only flags."""
# An option stands apart if at least this many commands have it.
SHARED_BY = 3
SYNONYM = "The same as the command"


def page(programs: dict[str, list[Command]], settings: list[Option]) -> Iterator[str]:
    yield INTRODUCTION
    for program, commands in programs.items():
        if program not in COUNTERPARTS:
            yield f"## {program}"
            yield from _tables(commands, settings)
    yield SEPARATE_PROGRAMS
    mapped = [(code(f"{old} ..."), code(f"{new} ...")) for old, new in sorted(COUNTERPARTS.items()) if new]
    yield table(("command", "is the same as"), mapped)
    own = {name for name, counterpart in COUNTERPARTS.items() if not counterpart}
    yield from _tables([it for it in programs["broker"] + programs["manager"] if it.name in own], settings)


def _tables(commands: list[Command], settings: list[Option]) -> Iterator[str]:
    shown = [command for command in commands if not command.is_hidden and _is_runnable(command)]
    aliases = {f"{parent.name} {word}": names for parent in commands for word, names in parent.subcommands.items()}
    shared = _shared(shown)
    apart = {option for options in shared.values() for option in options}
    rows = []
    for command in shown:
        # Of the flags in the usage, only those remain that have no alternative.
        usage = re.sub(r" \[OPTIONS\]| <--.*\|--\S+( <\w+>)?>|( \[\w+\])? .COMMAND.$", "", command.usage)
        if _about(command).startswith(SYNONYM):
            rows.append((f"**{_syntax(usage)}**", "", _about(command)))
            continue
        arguments = (_row(option) for option in command.options if not option.flags)
        about = _about(command) + "".join(f" {name}: {meaning}." for name, _, meaning in arguments)
        about += f" Alias: {code(*aliases[command.name])}." if aliases.get(command.name) else ""
        rows.append((f"**{_syntax(usage)}**", "", about))
        flags = [option for option in command.options if option.flags and option not in apart]
        if command.name.split()[-1] in ("serve", "check") and (same := [it for it in flags if it in settings]):
            names = "all settings" if same == settings else code(*(option.flags[-1] for option in same))
            rows.append((names, "", "See [Configuration](configuration.md#settings)"))
            flags = [option for option in flags if option not in same]
        rows += map(_row, flags)
    yield table(("command or flag", "default", "meaning"), rows)
    for names, options in shared.items():
        yield f"Shared by {code(*_shortened(names, shown))}:"
        yield table(("flag", "default", "meaning"), map(_row, options))


def _is_runnable(command: Command) -> bool:
    """A command that only groups others has no options but the global one."""
    return not command.subcommands or any(option.flags != ["--profile"] for option in command.options)


def _shared(commands: list[Command]) -> dict[tuple[str, ...], list[Option]]:
    """The shared options, by the commands that have them."""
    users: dict[Option, list[str]] = {}
    for command in commands:
        for option in command.options:
            users.setdefault(option, []).append(command.name)
    shared: dict[tuple[str, ...], list[Option]] = {}
    for option, names in users.items():
        if len(names) >= SHARED_BY and option.flags:
            shared.setdefault(tuple(names), []).append(option)
    return shared


def _shortened(names: tuple[str, ...], commands: list[Command]) -> list[str]:
    """Names a parent in place of its subcommands, if all of them are meant."""
    others = [command.name for command in commands if command.name not in names]

    def shortest(name: str) -> str:
        words = name.split()
        parents = (" ".join(words[:length]) for length in range(1, len(words) + 1))
        parent = next((parent for parent in parents if not any(other.startswith(parent) for other in others)), name)
        return name if parent == name and " " in name else f"{parent} ..."

    return list(dict.fromkeys(map(shortest, names)))


def _about(command: Command) -> str:
    """The paragraphs of a help text, without examples and options."""
    before, _, after = command.help.partition("Usage: ")
    paragraphs = [text for text in before.strip().split("\n\n") if not text.startswith(("Example", " "))]
    if exit_codes := re.findall(r"^  (\d)  (.*)", after.partition("\nExit codes:")[2], re.MULTILINE):
        paragraphs.append("Exit codes: " + ". ".join(map(" ".join, exit_codes)))
    return " ".join(prose(text).removesuffix(".") + "." for text in paragraphs)


def _row(option: Option) -> tuple[str, str, str]:
    sentences = [prose(option.meaning).removesuffix(".")]
    if option.values and "Possible values" not in option.meaning:
        sentences.append(f"One of {code(*option.values)}")
    if option.aliases:
        sentences.append(f"Also {code(*option.aliases)}")
    default = prose(option.default) if " " in option.default else code(*option.default.split(","))
    return _syntax(option.syntax), default, ". ".join(filter(None, sentences))


def _syntax(text: str) -> str:
    return code(re.sub("[<>]", "", text).replace("......", "..."))
