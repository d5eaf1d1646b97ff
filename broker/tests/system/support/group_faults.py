"""Interleaves faults, and finds the commits that a group has lost through them."""

import heapq
import time

# Seconds for which a member is frozen. Its session ends after 6.
FREEZE = (7, 10)


def take_turns(*plays):
    """Runs generators. Each yields the number of seconds until its next step."""
    due = [(time.monotonic(), number, play) for number, play in enumerate(plays)]
    while due:
        at, number, play = heapq.heappop(due)
        time.sleep(max(0.0, at - time.monotonic()))
        pause = next(play, None)
        if pause is not None:
            heapq.heappush(due, (time.monotonic() + pause, number, play))


def lost_commits(went_back, notes):
    """Yields the offsets that went back although no member has committed the lower one in the meantime.

    A member that was frozen can put the group back. librdkafka sends a commit with the generation that it is in by
    then, not with the one in which it has read the records. So the broker cannot recognise such a commit.
    """
    ends = {}
    for own in notes:
        for place, end in _commits(own):
            ends[place] = max(end, ends.get(place, end))
    for partition, before, found, since in went_back:
        if ends.get((partition, found), since) <= since:
            yield f"partition {partition}: {found} after {before}"


def _commits(notes):
    """Yields each commit of a member, and when it was confirmed. If it was not, it may take effect at any time."""
    begun = []
    for note in notes:
        if "committed" in note:
            yield from ((place, note["at"]) for place in begun)
            begun = []
        elif "commits" in note:
            yield from ((place, float("inf")) for place in begun)
            begun = [tuple(place) for place in note["commits"]]
    yield from ((place, float("inf")) for place in begun)
