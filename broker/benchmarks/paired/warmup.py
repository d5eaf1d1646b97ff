"""Runs a load until its CPU per record stops falling."""

from statistics import median

from .loads import Load, Sample

SAMPLE_SECONDS = 1
MIN_SAMPLES = 6
# A smaller decline counts as noise.
DECLINE = 0.03
# While Java's compilers take a larger share of the CPU, a level cost is only a plateau.
COMPILER_SHARE = 0.05


def warm_up(load: Load, max_seconds: float, notes: list[str]) -> None:
    """Adds a note if it hits the cap."""
    samples = [load.sample(SAMPLE_SECONDS)]
    while not is_warm(samples) and len(samples) * SAMPLE_SECONDS < max_seconds:
        samples.append(load.sample(SAMPLE_SECONDS))
    load.release()
    costs = " ".join(f"{sample.server_us:.4g}" for sample in samples)
    compiling = f"compiling took {_compiler_share(samples[-_window(samples) :]):.0%} of the CPU at the end"
    print(f"<!-- warm-up, {load}: {costs} us for each record; {compiling} -->", flush=True)
    if not is_warm(samples):
        notes.append(f"The warm-up hit its cap of {max_seconds:g} s: {load}; {compiling}.")


def is_warm(samples: list[Sample]) -> bool:
    """Compares the medians of the last two windows. The windows grow with the warm-up, so a slow decline shows, too."""
    if len(samples) < MIN_SAMPLES:
        return False
    window, costs = _window(samples), [sample.server_us for sample in samples]
    is_level = median(costs[-window:]) >= (1 - DECLINE) * median(costs[-2 * window : -window])
    return is_level and _compiler_share(samples[-window:]) < COMPILER_SHARE


def _window(samples: list[Sample]) -> int:
    return max(MIN_SAMPLES // 2, len(samples) // 6)


def _compiler_share(samples: list[Sample]) -> float:
    return median(sample.compiler_us / sample.server_us for sample in samples)
