"""Compares the outputs of `log dump` for the replicas of a partition."""


def difference(dumps: dict[int, str]) -> str | None:
    """Says how the outputs of `log dump` differ, or returns None. Each replica deletes its old entries by itself."""
    # A replica that deletes entries during the dump prints another start.
    logs = {node: dump[max(dump.rfind("starts after"), 0) :].splitlines() for node, dump in dumps.items()}
    ends = {node: log[-1].removeprefix("starts after ").split()[:2] if log else [] for node, log in logs.items()}
    if len(set(map(tuple, ends.values()))) > 1:
        return f"they end at {ends}"
    seen = {}
    for node, log in logs.items():
        indexes = [int(line.split("index=")[1].split()[0]) for line in log]
        first = indexes[0] if log and log[0].startswith("starts after") else 1
        if indexes != list(range(first, first + len(log))):
            return f"broker {node} lacks entries"
        for line in log:
            if line.startswith("index="):
                other = seen.setdefault(line.split()[0], line)
                if other != line or "crc=ok" not in line.split():
                    return f"broker {node} has {line!r}, the first has {other!r}"
    return None
