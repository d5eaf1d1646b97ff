"""The routes, metrics and hidden flags that the Rust source declares, wherever its files are."""

import re

import pages

NOT_SHIPPED = {"benchmarks", "tests", "tests.rs", "testing", "testing.rs", "examples", "benches", "fuzz"}


def read() -> str:
    """All Rust code but the tests."""
    return "\n".join(
        without_tests(pages.read(file)) for file in pages.files("*.rs") if NOT_SHIPPED.isdisjoint(file.parts)
    )


def without_tests(code: str) -> str:
    return re.sub(r"^#\[cfg\(test\)\]\n[\w() ]*mod \w+ \{$.*?^\}", "", code, flags=re.MULTILINE | re.DOTALL)


def paths(code: str) -> set[str]:
    console_files = re.findall(r'\(\s*"(/[\w./-]+)",[^()]*include_(?:str|bytes)!', code)
    routes = re.findall(r'\.(?:route|nest)(?:_service)?\(\s*"(/[^"]*)"', code)
    # OpenAPI has no mark for a parameter that spans several segments.
    return {*(route.replace("{*", "{") for route in routes), *console_files}


def metrics(code: str) -> set[str]:
    inline = re.findall(r'\(\s*"((?:flotilla|process)_\w+)",\s*"', code)
    constants = re.findall(r'_METRIC: &str = "(flotilla_\w+)"', code)
    return {*inline, *constants}


def hidden(code: str) -> set[str]:
    """Hidden commands, hidden flags and aliases, without leading dashes."""
    items = re.findall(r"\bhide = true.*?\)\]\s*(?:pub\S* )?(\w+)", code, re.DOTALL)
    aliases = re.findall(r'#\[(?:arg|command|value)\([^#]*?\balias(?:es)? = ("[^"]*"|\[.*?\])', code)
    kebab_case = {re.sub(r"_|(?<=[a-z])(?=[A-Z])", "-", item).lower() for item in items}
    return kebab_case | set(re.findall(r"[\w-]+", " ".join(aliases)))
