"""Finds parts of the interface that the survey does not reach, and that the recording therefore cannot protect."""

from . import openapi, programs, routes, source
from .recording import Name

# They inherit the global flag --json and ignore it, except for `atm` itself, which prints the replies of `atm exec`.
WITHOUT_JSON = {
    "flotilla cluster-id",
    "atm",
    *(f"atm {name}" for name in ("audit", "bench", "completions", "demo", "log", "log recover", "man")),
}
# The first prints its JSON to standard error. The second needs a reloaded config file, which the point `settings` has.
WITHOUT_JSON |= {"flotilla queue work", "flotilla cluster config confirm"}


def gaps(names: set[Name]) -> list[str]:
    return only_in_source(names, source.read()) + never_called(names) + without_counterpart(names) + undescribed(names)


def only_in_source(names: set[Name], code: str) -> list[str]:
    paths = {subject.split()[-1] for subject in _subjects(names, "routes")}
    words = {word.lstrip("-") for name in names if name.kind == "commands" for word in " ".join(name[1:]).split()}
    return sorted(
        [f"no server has the route {path}" for path in source.paths(code) - paths]
        + [f"no node reports the metric {metric}" for metric in source.metrics(code) - _subjects(names, "metrics")]
        + [f"commands.py lacks the hidden name {word}" for word in source.hidden(code) - words]
    )


def never_called(names: set[Name]) -> list[str]:
    """A call of a command also counts for its name in another program."""
    commands = _once({name.subject for name in names if name.text == "--json"})
    commands -= WITHOUT_JSON | _once(_subjects(names, "json"))
    endpoints = _subjects(names, "routes") - _subjects(names, "statuses")
    return [f"no scenario calls {subject}" for subject in sorted(commands | endpoints)]


def without_counterpart(names: set[Name]) -> list[str]:
    """The scenarios and the reference assume that `flotilla` has all that `broker` and `manager` have."""
    mapped = (name._replace(subject=programs.counterpart(name.subject)) for name in names if name.kind == "commands")
    return sorted(f"{name.subject} lacks {name.text}" for name in mapped if name.subject and name not in names)


def undescribed(names: set[Name]) -> list[str]:
    """The routes and query parameters that only the servers have, or only their OpenAPI documents."""
    found = [name for name in names if name.kind == "routes" and not routes.is_console_file(name.subject)]
    served = {subject + text.replace("exists", "") for _, subject, text in found}
    described = set(openapi.operations())
    for subject, operation in openapi.operations().items():
        if routes.lists_parameters(operation.program, operation.method):
            described.update(f"{subject}?{name}" for name in operation.query)
    problems = [f"openapi.yaml lacks {route}" for route in served - described]
    problems += [f"openapi.yaml describes {route}, which does not exist" for route in described - served]
    return sorted(problems)


def _once(commands: set[str]) -> set[str]:
    return {programs.counterpart(command) or command for command in commands}


def _subjects(names: set[Name], kind: str) -> set[str]:
    return {name.subject.partition(" (")[0] for name in names if name.kind == kind}
