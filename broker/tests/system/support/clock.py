"""A wall clock for servers that a test can set, through libfaketime. Their monotonic clocks stay real."""

import time
from pathlib import Path

from stage import Process, Stage

DAY = 86_400


class Clock:
    def __init__(self, stage: Stage, name: str = "clock") -> None:
        self._file = stage.dir / name
        self._ahead = 0
        self.move(0)

    def rule(self, process: Process) -> None:
        """Gives the process this clock from its next start on."""
        library = next(Path("/usr/lib").glob("*/faketime/libfaketimeMT.so.1"), None)
        if library is None:
            raise FileNotFoundError("libfaketime is missing. Hint: apt-get install libfaketime")
        process.env |= {
            "LD_PRELOAD": str(library),
            "FAKETIME_TIMESTAMP_FILE": str(self._file),
            # So all processes see a move at the same moment.
            "FAKETIME_NO_CACHE": "1",
            "FAKETIME_DONT_FAKE_MONOTONIC": "1",
            "FAKETIME_FORCE_MONOTONIC_FIX": "0",
            "NO_FAKE_STAT": "1",
        }

    def move(self, seconds: int) -> None:
        self._ahead += seconds
        draft = self._file.with_suffix(".new")
        draft.write_text(f"{self._ahead:+}\n")
        draft.replace(self._file)

    def now_ms(self) -> int:
        return int(1000 * (time.time() + self._ahead))
