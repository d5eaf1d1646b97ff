"""The loads of test_large_deployment.py. Each load starts once, runs until the end, and reports its problems."""

from typing import Protocol


class Load(Protocol):
    title: str

    def build(self) -> None: ...

    def problems(self) -> list[str]: ...

    def close(self) -> None: ...
