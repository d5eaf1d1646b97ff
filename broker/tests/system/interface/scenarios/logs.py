"""`log verify` and `log migrate`, on the data directory of a stopped node. It leaves the directory damaged."""

from pathlib import Path

from ..observer import Observer


def play(observer: Observer, program: str, data: Path) -> None:
    verify, migrate = f"{program} log verify", f"{program} log migrate"
    observer.command(verify, data, case="sound")
    observer.command(migrate, data, *(["--json"] if program == "atm" else []))
    for name in (verify, migrate):
        observer.command(name, data / "absent", case="no directory", status=2)
    (data / "checkpoint").write_bytes(b"damage" * 100)
    observer.command(verify, data, "--json", case="damaged", status=1, filled=".damaged[]")
