"""The scripted requests. The scenarios run in this order on one broker, so each uses names of its own."""

from . import (
    access,
    authentication,
    cluster,
    configs,
    consumer_groups,
    group_access,
    group_configs,
    group_kinds,
    groups,
    offsets,
    producing,
    reading,
    share_groups,
    share_records,
    share_sessions,
    topics,
    transactions,
)

SCENARIOS = [
    *cluster.SCENARIOS,
    *topics.SCENARIOS,
    *configs.SCENARIOS,
    *producing.SCENARIOS,
    *reading.SCENARIOS,
    *groups.SCENARIOS,
    *offsets.SCENARIOS,
    *transactions.SCENARIOS,
    *group_configs.SCENARIOS,
    *consumer_groups.SCENARIOS,
    *share_groups.SCENARIOS,
    *share_sessions.SCENARIOS,
    *share_records.SCENARIOS,
    *group_kinds.SCENARIOS,
    *access.SCENARIOS,
    group_access.prepare,
    # After these, clients must authenticate.
    *authentication.SCENARIOS,
    group_access.forbidden,
]
