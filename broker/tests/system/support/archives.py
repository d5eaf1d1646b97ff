"""Where the archives of old releases are, and what goes into a new one."""

from pathlib import Path

FIXTURES = Path(__file__).resolve().parent / "fixtures"


def essential(file):
    return None if Path(file.name).name in ("ballast", "admin-token") else file
