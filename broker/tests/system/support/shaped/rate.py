"""The rate of a link, as `tc` sets it and as TCP can use it."""

QUEUE_MS = 30
# From 100 Mbit/s on, a burst then holds a packet of 64 KiB. Splitting such packets would cost much CPU.
BURST_SECONDS = 0.006
MIN_BURST_BYTES = 16 << 10
MAX_BURST_BYTES = 256 << 10
# The limit counts the headers of Ethernet, IP and TCP.
PAYLOAD_SHARE = 1448 / 1514


def token_bucket(mbit: float) -> str:
    """The arguments of `tc qdisc` for one direction of a link."""
    burst = round(mbit * 1e6 / 8 * BURST_SECONDS)
    burst = min(max(burst, MIN_BURST_BYTES), MAX_BURST_BYTES)
    return f"tbf rate {mbit}mbit burst {burst} latency {QUEUE_MS}ms"


def payload_rate(mbit: float) -> float:
    """The bytes per second that TCP can carry in one direction of a link."""
    return mbit * 1e6 / 8 * PAYLOAD_SHARE
