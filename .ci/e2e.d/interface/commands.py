"""The commands and flags of the programs, parsed from `--help`."""

import re
from collections.abc import Iterator
from dataclasses import dataclass

from stage import binary, run

from .recording import Name

PROGRAMS = ("broker", "manager", "atm", "sim")
HIDDEN_COMMANDS = {"broker dev": ["node"]}
HIDDEN_FLAGS = {"atm": ["--id"], "atm bench": ["--member", "--founders", "--dir"]}
ALIASES = {"--bootstrap": "--bootstrap-server"}


@dataclass(frozen=True)
class Option:
    """A flag or a positional argument. `syntax` is as in "-n, --count <N>" or "[RECORD]..."."""

    syntax: str
    meaning: str
    default: str
    values: tuple[str, ...]

    @property
    def flags(self) -> list[str]:
        return re.findall(r"(?:^| )(--?[\w-]+)", self.syntax)

    @classmethod
    def parse(cls, entry: str) -> "Option":
        syntax, _, text = re.sub(r"\s{2,}", "\n", entry.strip()).partition("\n")
        values = re.findall(r"^- ([\w-]+)", text.partition("Possible values:")[2], re.MULTILINE)
        text = " ".join(re.sub(r"(?<![.:])\n(?=Possible values:|- )", ". ", text).split()).replace(" - ", " ")
        note = re.compile(r" ?\[(default|possible values): (.*?)\]")
        notes = dict(note.findall(text))
        values += re.findall(r"[^, ]+", notes.get("possible values", ""))
        return cls(syntax, note.sub("", text), notes.get("default", ""), tuple(values))


@dataclass(frozen=True)
class Command:
    name: str
    help: str
    is_hidden: bool = False

    @property
    def usage(self) -> str:
        return self.help.partition("Usage: ")[2].partition("\n")[0]

    @property
    def subcommands(self) -> list[str]:
        listed = self.help.partition("\nCommands:\n")[2].partition("\n\n")[0]
        return [name for name in re.findall(r"^  (\S+)", listed, re.MULTILINE) if name != "help"]

    @property
    def options(self) -> list[Option]:
        # An entry goes on in empty lines, and in lines that are indented further than any flag.
        entries = re.findall(r"^ {2,6}[-<\[].*\n(?: {7,}.*\n|\n)*", self.help.partition("Usage: ")[2], re.MULTILINE)
        return [option for option in map(Option.parse, entries) if "--help" not in option.flags]

    def names(self) -> Iterator[Name]:
        yield Name("commands", self.name, "--help")
        for position, option in enumerate(self.options, 1):
            for name in option.flags or [f"argument {position}"]:
                texts = [f"{name} VALUE" if option.flags and "<" in option.syntax else name]
                texts += [f"{name} accepts {value}" for value in option.values]
                # A default with spaces is a description, whose wording may change.
                if option.default and " " not in option.default:
                    texts.append(f"{name} defaults to {option.default}")
                yield from (Name("commands", self.name, text) for text in texts)

    def hidden_names(self) -> Iterator[Name]:
        """Those of the known hidden flags and aliases that the program accepts."""
        aliases = [ALIASES[flag] for option in self.options for flag in option.flags if flag in ALIASES]
        program, *words = self.name.split()
        for flag in HIDDEN_FLAGS.get(self.name, []) + aliases:
            if "unexpected argument" not in run([binary(program), *words, f"{flag}=1", "--help"]).stderr:
                yield Name("commands", self.name, f"{flag} VALUE")


def walk(name: str, is_hidden: bool = False) -> Iterator[Command]:
    """A command, if it exists, and all commands below it."""
    program, *words = name.split()
    done = run([binary(program), *words, "--help"], env={"NO_COLOR": "1"})
    if done.returncode:
        return
    command = Command(name, re.sub(r" +\n", "\n", done.stdout), is_hidden)
    yield command
    for word in command.subcommands:
        yield from walk(f"{name} {word}", is_hidden)
    for word in HIDDEN_COMMANDS.get(name, []):
        yield from walk(f"{name} {word}", is_hidden=True)
