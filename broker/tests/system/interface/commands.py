"""The commands and flags of the programs, parsed from `--help`."""

import re
from collections.abc import Iterator
from dataclasses import dataclass

from . import programs
from .recording import Name

HIDDEN_COMMANDS = {
    "broker": ["cluster-id"],
    "broker dev": ["node"],
    "flotilla": ["cluster-id"],
    "flotilla cluster": ["roll"],
    "flotilla dev": ["node"],
}
HIDDEN_FLAGS = {
    "atm": ["--id"],
    "atm bench": ["--member", "--founders", "--dir"],
    "flotilla cluster status": ["--no-local-token"],
}


@dataclass(frozen=True)
class Option:
    """A flag or a positional argument. `syntax` is as in "-n, --count <N>" or "[RECORD]..."."""

    syntax: str
    meaning: str
    default: str
    values: tuple[str, ...]
    aliases: tuple[str, ...]

    @property
    def flags(self) -> list[str]:
        return re.findall(r"(?:^| )(--?[\w-]+)", self.syntax)

    @classmethod
    def parse(cls, entry: str) -> "Option":
        syntax, _, text = re.sub(r"\s{2,}", "\n", entry.strip()).partition("\n")
        values = re.findall(r"^- ([\w-]+)", text.partition("Possible values:")[2], re.MULTILINE)
        text = " ".join(re.sub(r"(?<![.:])\n(?=Possible values:|- )", ".\n", text).replace("\n- ", " ").split())
        note = re.compile(r" ?\[(default|possible values|alias(?:es)?): (.*?)\]")
        notes = dict(note.findall(text))
        values += re.findall(r"[^, ]+", notes.get("possible values", ""))
        return cls(syntax, note.sub("", text), notes.get("default", ""), tuple(values), _aliases(text))


@dataclass(frozen=True)
class Command:
    name: str
    help: str
    is_hidden: bool = False

    @property
    def usage(self) -> str:
        return self.help.partition("Usage: ")[2].partition("\n")[0]

    @property
    def subcommands(self) -> dict[str, tuple[str, ...]]:
        """The aliases of each subcommand."""
        listed = self.help.partition("\nCommands:\n")[2].partition("\n\n")[0]
        entries = re.findall(r"^  (\S+)(.*(?:\n   .*)*)", listed, re.MULTILINE)
        return {name: _aliases(text) for name, text in entries if name != "help"}

    @property
    def options(self) -> list[Option]:
        # An entry goes on in empty lines, and in lines that are indented further than any flag.
        entries = re.findall(r"^ {2,6}[-<\[].*\n(?: {7,}.*\n|\n)*", self.help.partition("Usage: ")[2], re.MULTILINE)
        return [option for option in map(Option.parse, entries) if "--help" not in option.flags]

    def names(self) -> Iterator[Name]:
        yield Name("commands", self.name, "--help")
        for word, aliases in self.subcommands.items():
            yield from (Name("commands", self.name, f"{alias} stands for {word}") for alias in aliases)
        for position, option in enumerate(self.options, 1):
            suffix = " VALUE" if option.flags and "<" in option.syntax else ""
            yield from (Name("commands", self.name, alias + suffix) for alias in option.aliases)
            for name in option.flags or [f"argument {position}"]:
                texts = [name + suffix]
                texts += [f"{name} accepts {value}" for value in option.values]
                # A default with spaces is a description, whose wording may change.
                if option.default and " " not in option.default:
                    texts.append(f"{name} defaults to {option.default}")
                yield from (Name("commands", self.name, text) for text in texts)

    def hidden_names(self) -> Iterator[Name]:
        """Those of the known hidden flags and aliases that the program accepts."""
        program, *words = self.name.split()
        for flag in HIDDEN_FLAGS.get(self.name, []):
            if "unexpected argument" not in programs.call(program, *words, f"{flag}=1", "--help").stderr:
                yield Name("commands", self.name, f"{flag} VALUE")


def _aliases(text: str) -> tuple[str, ...]:
    listed = re.findall(r"\[alias(?:es)?:([^]]*)\]", text)
    return tuple(re.findall(r"[\w-]+", " ".join(listed)))


def walk(name: str, is_hidden: bool = False) -> Iterator[Command]:
    """A command, if it exists, and all commands below it."""
    program, *words = name.split()
    done = programs.call(program, *words, "--help")
    if done.returncode:
        return
    command = Command(name, re.sub(r" +\n", "\n", done.stdout), is_hidden)
    yield command
    for word in command.subcommands:
        yield from walk(f"{name} {word}", is_hidden)
    for word in HIDDEN_COMMANDS.get(name, []):
        yield from walk(f"{name} {word}", is_hidden=True)
