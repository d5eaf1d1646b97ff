"""Finds parts of the interface that the survey does not reach, and that the recording therefore cannot protect."""

from . import routes, source
from .recording import Name

# They inherit the global flag --json and ignore it, except for `atm` itself, which prints the replies of `atm exec`.
WITHOUT_JSON = {
    "atm",
    *(f"atm {name}" for name in ("audit", "bench", "completions", "demo", "log", "log recover", "man")),
}


def gaps(names: set[Name]) -> list[str]:
    return only_in_source(names, source.read()) + never_called(names) + undescribed(names, routes.described())


def only_in_source(names: set[Name], code: str) -> list[str]:
    paths = {subject.split()[-1] for subject in _subjects(names, "routes")}
    words = {word.lstrip("-") for name in names if name.kind == "commands" for word in " ".join(name[1:]).split()}
    return sorted(
        [f"no server has the route {path}" for path in source.paths(code) - paths]
        + [f"no node reports the metric {metric}" for metric in source.metrics(code) - _subjects(names, "metrics")]
        + [f"commands.py lacks the hidden name {word}" for word in source.hidden(code) - words]
    )


def never_called(names: set[Name]) -> list[str]:
    commands = {name.subject for name in names if name.text == "--json"} - WITHOUT_JSON - _subjects(names, "json")
    endpoints = _subjects(names, "routes") - _subjects(names, "statuses")
    return [f"no scenario calls {subject}" for subject in sorted(commands | endpoints)]


def undescribed(names: set[Name], described: dict[str, routes.Description]) -> list[str]:
    served = {subject for subject in _subjects(names, "routes") if not routes.is_console_file(subject)}
    problems = [f"endpoints.toml lacks {subject}" for subject in served - described.keys()]
    problems += [f"endpoints.toml describes {subject}, which does not exist" for subject in described.keys() - served]
    for _, subject, text in names:
        if text.startswith("?") and subject in described and text[1:] not in described[subject].query:
            problems.append(f"endpoints.toml lacks {subject}{text}")
    return sorted(problems)


def _subjects(names: set[Name], kind: str) -> set[str]:
    return {name.subject.partition(" (")[0] for name in names if name.kind == kind}
