"""The command-line tools of Apache Kafka 4, with both kinds of groups."""

from jars import short_lived
from report import Report
from stage import run

from .admin import WITHIN, Admin
from .consumers import BATCH, PARTITIONS, Group
from .libraries import Library
from .workers import Queue

_CLASSES = {
    "kafka-configs.sh": "org.apache.kafka.tools.ConfigCommand",
    "kafka-groups.sh": "org.apache.kafka.tools.GroupsCommand",
    "kafka-consumer-groups.sh": "org.apache.kafka.tools.consumer.group.ConsumerGroupCommand",
    "kafka-share-groups.sh": "org.apache.kafka.tools.consumer.group.ShareGroupCommand",
    "kafka-console-share-consumer.sh": "org.apache.kafka.tools.consumer.ConsoleShareConsumer",
}


class Tools:
    def __init__(self, report: Report, admin: Admin, jars: str) -> None:
        self.report, self.admin, self.jars = report, admin, jars

    def run(self, command: str) -> str:
        name, *words = command.split()
        done = run(short_lived(self.jars, _CLASSES[name], "--bootstrap-server", self.admin.bootstrap, *words), WITHIN)
        return done.stdout + done.stderr

    def table(self, command: str, columns: str, expected: list[str], of: str = "") -> None:
        """Checks these columns of the table that a command prints, in the rows that begin with `of`."""
        output = self.run(command)
        lines = [line.split() for line in output.splitlines() if line.strip()]
        head = next((at for at, line in enumerate(lines) if set(columns.split()) <= set(line)), len(lines))
        rows = (dict(zip(lines[head], line, strict=False)) for line in lines[head + 1 :] if line[0].startswith(of))
        found = sorted(" ".join(row.get(column, "") for column in columns.split()) for row in rows)
        self.report.check(f"{command}: {columns}", found == expected, "" if found == expected else output[-1500:])

    def says(self, command: str, text: str) -> None:
        output = self.run(command)
        self.report.check(f"{command}: {text}", text in output, "" if text in output else output[-1500:])


def consumer_groups(tools: Tools, library: Library) -> None:
    group = Group(tools.admin, library, "watched")
    members = [group.join(name) for name in ("ann", "bob")]
    group.wait_shared(*members)
    group.pass_records()
    name, tool = group.name, "kafka-consumer-groups.sh"
    tools.table("kafka-groups.sh --list", "GROUP TYPE PROTOCOL", [f"{name} Consumer consumer"], of=name)
    listing = f"{tool} --list --type consumer --state stable"
    tools.table(listing, "GROUP TYPE STATE", [f"{name} Consumer Stable"], of=name)
    offsets = [f"{partition} {BATCH} 0" for partition in range(PARTITIONS)]
    tools.table(f"{tool} --describe --group {name}", "PARTITION CURRENT-OFFSET LAG", offsets)
    halves = [f"{member.name} {PARTITIONS // 2}" for member in members]
    tools.table(f"{tool} --describe --group {name} --members --verbose", "CLIENT-ID #PARTITIONS", halves)
    tools.says(f"{tool} --delete --group {name}", "GroupNotEmptyException")
    for member in members:
        member.leave()
    tools.run(f"{tool} --reset-offsets --group {name} --topic {name} --to-offset 3 --execute")
    tools.report.check(f"{tool} resets the offsets", tools.admin.committed(name) == 3 * PARTITIONS)
    tools.says(f"{tool} --delete --group {name}", "was successful")
    tools.says(f"{tool} --describe --group {name}", "GroupIdNotFoundException")


def share_groups(tools: Tools, library: Library) -> None:
    queue = Queue(tools.admin, library, "tools")
    name, tool = queue.name, "kafka-share-groups.sh"
    configs = f"kafka-configs.sh --entity-type groups --entity-name {name}"
    tools.says(f"{configs} --alter --add-config share.delivery.count.limit=3", "Completed updating config")
    tools.says(f"{configs} --alter --add-config share.delivery.count.limit=0", "InvalidConfigurationException")
    queue.write("one", "two", "three")
    ann = queue.join("ann")
    queue.wait_settled(3)
    tools.says(f"{configs} --describe", "share.delivery.count.limit=3")
    tools.table("kafka-groups.sh --list --share", "GROUP TYPE PROTOCOL", [f"{name} Share share"], of=name)
    tools.table(f"{tool} --list --state", "GROUP STATE", [f"{name} Stable"], of=name)
    tools.table(f"{tool} --describe --group {name} --members", "CLIENT-ID ASSIGNMENT", [f"{ann.name} {name}:0"])
    tools.says(f"{tool} --delete --group {name}", "not EMPTY")
    queue.close()
    queue.write("four", "five")
    offsets = f"{tool} --describe --group {name}", "TOPIC PARTITION START-OFFSET LAG"
    tools.table(*offsets, [f"{name} 0 3 2"])
    tools.run(f"{tool} --reset-offsets --group {name} --topic {name} --to-earliest --execute")
    tools.table(*offsets, [f"{name} 0 0 5"])
    console = f"kafka-console-share-consumer.sh --group {name} --topic {name} --max-messages 5"
    output = tools.run(console)
    found = [line for line in output.splitlines() if line.isalpha()]
    is_all = found == ["one", "two", "three", "four", "five"]
    tools.report.check(f"{console} reads all again", is_all, "" if is_all else output[-1500:])
    tools.table(*offsets, [f"{name} 0 5 0"])
    tools.table(f"{tool} --delete-offsets --group {name} --topic {name}", "TOPIC STATUS", [f"{name} Successful"])
    tools.says(offsets[0], "has no offset information")
    tools.says(f"{tool} --delete --group {name}", "was successful")
    listed = tools.run(f"{tool} --list").split()
    tools.report.check(f"{tool} --list has the other groups only", listed and name not in listed, str(listed[:3]))
