"""The loads of the point `large`. Each is built once, stays until the end, and can say what is wrong with it."""

from typing import Protocol


class Load(Protocol):
    title: str

    def build(self) -> None: ...

    def problems(self) -> list[str]: ...

    def close(self) -> None: ...
