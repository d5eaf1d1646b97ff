"""Three nodes as an operator sets them up: with config files, the default ports, and a profile for the commands."""

import json
from collections.abc import Iterable, Mapping

from stage import Stage
from system.harness.node import Node
from system.harness.nodes import NodeGroup


class ConfiguredNodes(NodeGroup):
    def __init__(self, stage: Stage, env: Mapping[str, str] | None = None) -> None:
        super().__init__(stage)
        for node in (1, 2, 3):
            self.members[node] = Node(stage, name=f"node-{node}", env=env, default_ports=True, bare=True)

        self.hosts = {node: member.host for node, member in self.members.items()}
        self.certs = stage.dir / "certs"
        self.profiles = stage.dir / "profiles.toml"

    def configure(self, node: int, text: str) -> None:
        """Saves the file as Notepad does."""
        self[node].config_file.write_text(f'data = "data"\n{text}', encoding="utf-8-sig", newline="\r\n")

    def configure_cluster(self, node: int, managers: Iterable[int]) -> None:
        listed = json.dumps([f"{100 + other}={self.hosts[other]}" for other in managers])
        self.configure(node, f'id = {node}\nmanagers = {listed}\nhost = "{self.hosts[node]}"\ncerts = "../certs"')

    def use(self, *hosts: str, node: int = 1, more: str = "") -> None:
        token = self[node].data / "manager/admin-token"
        listed = ", ".join(hosts)
        self.profiles.write_text(
            f'[default]\nbootstrap = "{listed}"\nadmin = "{listed}"\ntoken-file = "{token}"\n{more}'
        )

    def client_env(self) -> dict[str, str]:
        return {"FLOTILLA_PROFILES": str(self.profiles)}

    def in_sync_counts(self, topic: str) -> set[int]:
        return {len(partition["in-sync"]) for partition in self.json("topic", "describe", topic)["partitions"]}
