"""Each kind of reply of an ATM."""

import json

from atm_bank import Bank
from stage import Stage

from ..observer import WITHIN, Observer
from ..recording import Name
from . import logs


def play(observer: Observer) -> None:
    with Stage("interface-bank") as stage:
        bank = Bank(stage)
        for atm in bank.atms.values():
            atm.start()
        _replies(observer, bank)
        bank.atms[2].terminate(WITHIN)
        observer.command("atm audit", stage.dir / "data-2")
        logs.play(observer, "atm", stage.dir / "data-2")


def _replies(observer: Observer, bank: Bank) -> None:
    def execute(line: str, *flags: str, status: int = 0, filled: str = "") -> None:
        before = tuple(bank.flags[1][1:])
        text = observer.command(
            "atm exec", line, "--json", *flags, before=before, case=line, status=status, filled=filled
        )
        # Programs tell the kinds of replies apart by these values.
        tags = {key: value for key, value in json.loads(text).items() if key in ("outcome", "report")}
        observer.names |= {Name("json", f"atm exec ({line})", f".{key} is {value}") for key, value in tags.items()}

    for line in ("deposit a 5", "balance a", "balance a --local", "history", "accounts", "log", "help", "heal"):
        execute(line)
    execute("status", filled=".members[] .replica.")
    execute("withdraw a 1000000", status=1)
    execute("no-such-command", status=2)
    bank.read(2, "balance a")
    bank.atms[1].pause()
    execute("deposit a 1", "--timeout", "100ms", status=3)
    bank.atms[1].resume()
    bank.atms[1].expect_exit(137)
    execute("crash")
