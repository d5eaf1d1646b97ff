"""The page of commands: a section for each command, with its arguments and flags."""

import re
from collections.abc import Iterator

from ..commands import Command, Option
from ..programs import COUNTERPARTS
from .markdown import bullets, code, prose

INTRODUCTION = """\
# Commands

Each section lists the flags of one command, except for the common flags below. Every command has `--help`, and wrong
usage ends with exit code 2. [json.txt](../../broker/tests/system/interface/recorded/json.txt) lists the keys that
`--json` prints, for most commands under their [names in `broker` and `manager`](#broker-and-manager).

## Common flags"""
SEPARATE_PROGRAMS = """\
## broker and manager

These programs run one role in each process. Their `serve` runs one broker or one manager, and takes only flags. Their
other commands are those of [`flotilla`](#flotilla), with the same flags and output, but read no profile."""
# Each entry has an introduction, a command whose help explains the flags, and the flags.
COMMON = (
    ("Every command of `flotilla` accepts:", "flotilla", "--profile"),
    (
        "Commands that connect to brokers, such as `produce`, `topic` and `queue`, accept:",
        "flotilla topic list",
        "--bootstrap --certs --oauth-token-file --json",
    ),
    (
        "The `cluster` commands, except `cluster log`, connect to managers and accept:",
        "flotilla cluster status",
        "--http --certs --token-file",
    ),
    (
        "Both kinds of commands log in with:",
        "flotilla topic list",
        "--user --password-file --client-cert --client-key",
    ),
    ("`user` and `acl` can also use the admin token:", "flotilla user list", "--token-file --http"),
    ("Every command of `atm` accepts:", "atm", "--timeout --json"),
)
# These flags of `broker serve` and `manager serve` work like the settings of that name, although their help differs.
REWORDED = {"--moved", "--token-file", "--restore-after", "--allow-host", "--log-format", "--log-level"}
# Their own README and --help explain these programs, and the recording still covers them.
FOR_CONTRIBUTORS = {"sim"}
SYNONYM = "The same as the command"
# Such a description of an argument adds nothing to the heading.
OBVIOUS = re.compile(r"The (topic|node id|(name|id) of the \w+|[\w ]+'s? names?)")


def page(programs: dict[str, list[Command]], settings: list[Option]) -> Iterator[str]:
    commands = {command.name: command for found in programs.values() for command in found}
    common = []
    yield INTRODUCTION
    for introduction, name, flags in COMMON:
        by_flag = {option.flags[-1]: option for option in commands[name].options if option.flags}
        options = [by_flag[flag] for flag in flags.split()]
        common.append(set(options))
        yield introduction
        yield bullets(map(_item, options))

    for program, found in programs.items():
        if program not in COUNTERPARTS and program not in FOR_CONTRIBUTORS:
            yield from sections(found, common, settings)

    yield SEPARATE_PROGRAMS
    yield bullets(f"`{old} ...` is `{new} ...`" for old, new in sorted(COUNTERPARTS.items()) if new)
    yield from sections([commands[name] for name, new in COUNTERPARTS.items() if not new], common, settings)


def sections(commands: list[Command], common: list[set[Option]], settings: list[Option]) -> Iterator[str]:
    """A set of common flags is left out only for a command that has the whole set."""
    aliases = {f"{parent.name} {word}": names for parent in commands for word, names in parent.subcommands.items()}
    for command in commands:
        hidden = {option for options in common if options.issubset(command.options) for option in options}
        own = [it for it in command.options if it not in hidden and (it.flags or not OBVIOUS.fullmatch(it.meaning))]
        if command.is_hidden or (command.subcommands and not own):
            continue

        yield f"{'###' if ' ' in command.name else '##'} `{_title(command)}`"
        yield _about(command) + (f" Alias: {code(*aliases[command.name])}." if aliases.get(command.name) else "")
        if _about(command).startswith(SYNONYM):
            continue

        linked, link = _explained_as_settings(command, own, settings)
        items = [_item(option, _is_required(option, command)) for option in own if option not in linked]
        if linked:
            items.append(link)
        if items:
            yield bullets(items)


def _explained_as_settings(command: Command, own: list[Option], settings: list[Option]) -> tuple[list[Option], str]:
    """The options that the page of settings explains, and the item that refers to that page."""
    word = command.name.rpartition(" ")[2]

    def is_setting(option: Option) -> bool:
        is_reworded = command.name.startswith(("broker ", "manager ")) and not REWORDED.isdisjoint(option.flags)
        return option in settings or is_reworded

    if word in ("serve", "check") and (same := list(filter(is_setting, own))):
        names = "A flag for each setting" if command.name.startswith("flotilla ") else _names(same)
        return same, f"{names}: see [Configuration](configuration.md#settings)"

    return [], ""


def _title(command: Command) -> str:
    """The name of a command, and its positional arguments."""
    arguments = [_syntax(option) for option in command.options if not option.flags]
    if " -- " in command.usage:
        arguments.insert(-1, "--")
    return " ".join([command.name, *arguments])


def _is_required(option: Option, command: Command) -> bool:
    """The usage shows required flags as separate words, and a choice of flags as <--a|--b>."""
    return any(flag in command.usage.split() for flag in option.flags)


def _about(command: Command) -> str:
    """The paragraphs of a help text, without examples and options."""
    before, _, after = command.help.partition("Usage: ")
    paragraphs = [text for text in before.strip().split("\n\n") if not text.startswith(("Example", " "))]
    if exit_codes := re.findall(r"^  (\d)  (.*)", after.partition("\nExit codes:")[2], re.MULTILINE):
        paragraphs.append("Exit codes: " + ". ".join(map(" ".join, exit_codes)))
    return " ".join(prose(text).removesuffix(".") + "." for text in paragraphs)


def _item(option: Option, is_required: bool = False) -> str:
    sentences = [prose(option.meaning).removesuffix(".")]
    if option.values and "Possible values" not in option.meaning:
        sentences.append(f"One of {code(*option.values)}")
    if option.default:
        sentences.append("Default: " + (prose(option.default) if " " in option.default else code(option.default)))
    if option.aliases:
        sentences.append(f"Also {code(*option.aliases)}")
    return f"`{_syntax(option)}`{' (required)' if is_required else ''}: " + ". ".join(filter(None, sentences))


def _names(options: list[Option]) -> str:
    return code(*(option.flags[-1] if option.flags else _syntax(option) for option in options))


def _syntax(option: Option) -> str:
    return re.sub("[<>]", "", option.syntax).replace("......", "...")
