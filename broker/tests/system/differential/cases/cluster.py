"""ApiVersions, DescribeCluster, DescribeQuorum, log directories, ElectLeaders and reassignments."""

from functools import partial

from kafka.errors import NotLeaderForPartitionError

from until import until

from ..codec import Message
from ..script import TIMEOUT_MS, Script, View
from .requests import produce

SOFTWARE = {"ClientSoftwareName": "differential", "ClientSoftwareVersion": "1.0"}


def api_versions(s: Script) -> None:
    s.ask("ApiVersions", "the served versions", **SOFTWARE)
    s.ask(
        "ApiVersions",
        "a version from the future",
        version=99,
        only=[".", "ApiKeys[ApiVersions]"],
        **SOFTWARE,
    )
    s.ask("ApiVersions", "no software name", since=3, only=["."])
    s.ask(
        "ApiVersions",
        "a null client id",
        on=s.connect(client=None),
        only=["."],
        **SOFTWARE,
    )


def describe_cluster(s: Script) -> None:
    s.ask("DescribeCluster", "the brokers")
    s.ask(
        "DescribeCluster",
        "authorized operations",
        IncludeClusterAuthorizedOperations=True,
    )
    s.ask("DescribeCluster", "fenced brokers too", since=2, IncludeFencedBrokers=True)
    s.ask("DescribeCluster", "the controllers", since=1, EndpointType=2)
    s.ask("DescribeCluster", "an unknown endpoint type", since=1, EndpointType=9)


def describe_quorum(s: Script) -> None:
    version = s.version("DescribeQuorum")

    def outside_election(topics: list[Message]) -> Message | None:
        """On a busy machine, the managers can hold an election at any time, even right after a successful request."""
        response = s.call("DescribeQuorum", version=version, Topics=topics)
        errors = (partition["ErrorCode"] for topic in response["Topics"] for partition in topic["Partitions"])
        return None if NotLeaderForPartitionError.errno in errors else response

    for title, topic, partition in [
        ("the metadata log", "__cluster_metadata", 0),
        ("another partition", "__cluster_metadata", 1),
        ("another topic", "nope", 0),
    ]:
        topics = [{"TopicName": topic, "Partitions": [{"PartitionIndex": partition}]}]
        response = until("the metadata log has a leader", partial(outside_election, topics), 60)

        # Flotilla has three managers here, and Kafka one controller.
        outline = [".", f"Topics[{topic}]", f"Topics[{topic}].Partitions[{partition}]"]
        view = View(only=outline, ignoring=["LeaderId", "HighWatermark", "Observers"])
        s.record(f"DescribeQuorum v{version}: {title}", response, view)
    s.ask("DescribeQuorum", "no topics")


def describe_log_dirs(s: Script) -> None:
    s.create_topic("dirs", 2)
    s.call("Produce", **produce("dirs"))
    s.ask("DescribeLogDirs", "all topics", Topics=None)
    s.ask("DescribeLogDirs", "no topics", Topics=[])
    s.ask(
        "DescribeLogDirs",
        "known and unknown partitions",
        Topics=[{"Topic": "dirs", "Partitions": [0, 0, 7, -1]}],
    )
    s.ask(
        "DescribeLogDirs",
        "an unknown topic",
        Topics=[{"Topic": "nope", "Partitions": [0]}],
    )


def alter_log_dirs(s: Script) -> None:
    path = s.call("DescribeLogDirs", Topics=[])["Results"][0]["LogDir"]
    for title, directory, topic, partition in [
        ("the same directory", path, "dirs", 0),
        ("an unknown directory", "/nope", "dirs", 0),
        ("an unknown partition", path, "dirs", 7),
        ("an unknown topic", path, "nope", 0),
    ]:
        topics = [{"Name": topic, "Partitions": [partition]}]
        s.ask("AlterReplicaLogDirs", title, Dirs=[{"Path": directory, "Topics": topics}])
    s.ask("AlterReplicaLogDirs", "no directories")


def elect_leaders(s: Script) -> None:
    s.create_topic("elect")
    known = [{"Topic": "elect", "Partitions": [0]}]
    s.ask("ElectLeaders", "the preferred replica leads", TopicPartitions=known)
    s.ask("ElectLeaders", "all partitions", TopicPartitions=None)
    s.ask("ElectLeaders", "no partitions", TopicPartitions=[])
    s.ask(
        "ElectLeaders",
        "unknown partitions",
        TopicPartitions=[{"Topic": "elect", "Partitions": [7, -1]}],
    )
    s.ask(
        "ElectLeaders",
        "an unknown topic",
        TopicPartitions=[{"Topic": "nope", "Partitions": [0]}],
    )
    s.ask(
        "ElectLeaders",
        "an unclean election",
        since=1,
        ElectionType=1,
        TopicPartitions=known,
    )
    s.ask(
        "ElectLeaders",
        "an unknown type",
        since=1,
        ElectionType=9,
        TopicPartitions=known,
    )


def reassignments(s: Script) -> None:
    s.create_topic("move")
    for title, topic, partition, replicas in [
        ("the same replicas", "move", 0, [1]),
        ("cancel without a reassignment", "move", 0, None),
        ("no replicas", "move", 0, []),
        ("a repeated broker", "move", 0, [1, 1]),
        ("an unknown broker", "move", 0, [9]),
        ("a negative broker", "move", 0, [-1]),
        ("an unknown partition", "move", 7, [1]),
        ("an unknown topic", "nope", 0, [1]),
        ("cancel for an unknown topic", "nope", 0, None),
    ]:
        topics = [
            {
                "Name": topic,
                "Partitions": [{"PartitionIndex": partition, "Replicas": replicas}],
            }
        ]
        s.ask("AlterPartitionReassignments", title, TimeoutMs=TIMEOUT_MS, Topics=topics)
    s.ask("AlterPartitionReassignments", "no topics")
    topics = [{"Name": "move", "Partitions": [{"Replicas": [1]}]}]
    fixed = {"AllowReplicationFactorChange": False, "TimeoutMs": TIMEOUT_MS}
    s.ask("AlterPartitionReassignments", "a fixed replication factor", since=1, Topics=topics, **fixed)
    s.ask("ListPartitionReassignments", "all topics", Topics=None)
    named = [
        {"Name": "move", "PartitionIndexes": [0, 7]},
        {"Name": "nope", "PartitionIndexes": [0]},
    ]
    s.ask("ListPartitionReassignments", "known and unknown partitions", Topics=named)


SCENARIOS = [
    api_versions,
    describe_cluster,
    describe_quorum,
    describe_log_dirs,
    alter_log_dirs,
    elect_leaders,
    reassignments,
]
