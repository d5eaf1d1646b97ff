"""Finds the command lines of our programs in a page, and compares their commands and flags with `--help`.

It checks no values, and requires no flags: a sentence may show a part of a command line.
"""

import functools
import re

import pages
from stage import binary, run

PROGRAMS = ("flotilla", "broker", "manager", "atm", "sim")
PROGRAM = rf"(?:\S*/)?({'|'.join(PROGRAMS)})"
PLACEHOLDER = re.compile(r"\[?[A-Z$]|\.\.\.")


def command_lines(page):
    """Yields the words of each command line, from the name of the program on."""
    lines = [span for span in pages.spans(page) if re.match(rf"(cargo|sudo|docker|kubectl|{PROGRAM}) ", span)]
    for language, code in pages.blocks(page):
        for line in code.replace("\\\n", " ").splitlines():
            is_bare = not language and re.match(rf"{PROGRAM} [a-z]", line)
            if language in ("sh", "bash") or line.startswith("$ ") or is_bare:
                lines.append(line)
    for line in lines:
        line = re.sub(r"'[^']*'|\"[^\"]*\"|\$\(\(.*?\)\)", "TEXT", line)
        line = re.sub(r"(^| )#.*", "", line)
        line = re.sub(rf"cargo run .*?(?:--bin|-p) {PROGRAM} --(?= )", r"\1", line)
        line = re.sub(r"cargo run(?: --release)? -- ", "flotilla ", line)
        for command in re.split(r" [\\|]+ | \d?[<>]|[;&()]", line):
            command = re.sub(r"^.*\bkubectl .*?( -- |$)", "", command)
            found = re.search(rf"(?:^|\s){PROGRAM} (.+)", command)
            # These commands take the names of our programs as arguments.
            if found and not re.search(r"\b(cargo|cp|helm|install|for|man|build|roll)\b", command[: found.start()]):
                yield [found[1], *found[2].split()]


@functools.cache
def help_of(program, *commands):
    return run([binary(program), *commands, "--help"], check=True).stdout


def mistake(words, help_of=help_of):
    """Returns what the program would not accept, or None."""
    program, *rest = words
    path = [program]
    rest = iter(rest)
    for word in rest:
        text = help_of(*path)
        commands = re.findall(r"^  ([a-z][\w-]*)", text.partition("\nCommands:\n")[2].partition("\n\n")[0], re.MULTILINE)
        if word in ("--", "help"):
            break
        if flag := re.match(r"\[?(--?[a-zA-Z][\w-]*)", word):
            before, alias, _ = text.partition(f"[alias: {flag[1]}]")
            name = re.findall(r"^ {2,6}(?:-\w, )?(--[\w-]+)", before, re.MULTILINE)[-1] if alias else flag[1]
            listed = re.search(rf"^ {{2,6}}(?:-\w, )?{name}(?![\w-])(?:, --[\w-]+)?( <)?", text, re.MULTILINE)
            if not listed:
                return f"`{' '.join(path)}` has no flag {flag[1]}"
            if listed[1] and "=" not in word:
                next(rest, None)
        elif word in commands:
            path.append(word)
        elif commands:
            # `atm` takes a command or a number.
            if not PLACEHOLDER.match(word) and not (word.isdigit() and "\nArguments:\n" in text):
                return f"`{' '.join(path)}` has no command {word}"
        elif "\nArguments:\n" not in text and word != "...":
            return f"`{' '.join(path)}` takes no argument {word}"
    return None
