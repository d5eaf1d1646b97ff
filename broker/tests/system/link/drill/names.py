"""The topics and groups of the load."""

EVENTS = "events"
TABLE = "table"
JOBS = "jobs"
# The input and the transactional output of the pipeline.
ORDERS = "orders"
LEDGER = "ledger"

BILLING = "billing"
AUDIT = "audit"
PIPELINE = "pipeline"
CREW = "crew"

PARTITIONS = {EVENTS: 2, TABLE: 2, JOBS: 1, ORDERS: 1, LEDGER: 2}
COMPACTED = {"cleanup.policy": "compact", "segment.ms": "2000", "min.cleanable.dirty.ratio": "0.01"}
CONFIGS = {TABLE: COMPACTED}

# The partitions that each plain consumer group reads.
READS = {
    BILLING: [(EVENTS, 0), (EVENTS, 1)],
    AUDIT: [(EVENTS, 0), (LEDGER, 0), (LEDGER, 1)],
}
CONSUMER_GROUPS = (*READS, PIPELINE)
GROUPS = (*CONSUMER_GROUPS, CREW)
