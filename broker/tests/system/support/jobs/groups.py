"""Sets the configs of a share group."""

from confluent_kafka import KafkaException
from confluent_kafka.admin import AdminClient, AlterConfigOpType, ConfigEntry, ConfigResource, ResourceType

from until import until

WITHIN = 60


def configure(admin: AdminClient, group: str, configs: dict[str, object]) -> None:
    """Also makes the group begin with the first record."""
    entries = [
        ConfigEntry(name, str(value), incremental_operation=AlterConfigOpType.SET)
        for name, value in {"share.auto.offset.reset": "earliest", **configs}.items()
    ]
    resource = ConfigResource(ResourceType.GROUP, group, incremental_configs=entries)

    def is_set() -> bool:
        admin.incremental_alter_configs([resource])[resource].result(WITHIN)
        return True

    until(f"{group} has its configs", is_set, WITHIN, every=0.5, ignoring=KafkaException)
