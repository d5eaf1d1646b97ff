"""Many ACLs: ten topics for each of many users."""

from contextlib import closing

from cluster import NOT_YET, Cluster
from raw_client import Client
from stage import binary, run
from until import until

TOPIC, LITERAL, WRITE, ALLOW, ANY = 2, 3, 4, 3, 1


class Acls:
    COUNT = 50_000
    title = f"{COUNT:,} ACLs"

    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        self._grants = [(f"team-{number // 10}", f"granted-{number}") for number in range(self.COUNT)]

    def build(self) -> None:
        rest = {"ResourceType": TOPIC, "ResourcePatternType": LITERAL, "Operation": WRITE, "PermissionType": ALLOW}
        acls = [{"Principal": f"User:{user}", "ResourceName": it, "Host": "*", **rest} for user, it in self._grants]
        with closing(Client(self._cluster)) as client:
            for first in range(0, self.COUNT, 1000):
                client.ask("CreateAcls", 3, Creations=acls[first : first + 1000])

    def problems(self) -> list[str]:
        everything = dict.fromkeys(("ResourceTypeFilter", "PatternTypeFilter", "Operation", "PermissionType"), ANY)
        everything |= dict.fromkeys(("ResourceNameFilter", "PrincipalFilter", "HostFilter"))
        with closing(Client(self._cluster)) as client:
            resources = client.ask("DescribeAcls", 3, **everything)["Resources"]
        listed = [(acl["Principal"].split(":")[1], it["ResourceName"]) for it in resources for acl in it["Acls"]]
        return [] if sorted(listed) == sorted(self._grants) else [f"{len(listed)} are listed"]

    def enforce(self) -> list[str]:
        """Requires authentication, which disconnects all other clients. Returns what is wrong."""
        cluster, (user, own), (_, foreign) = self._cluster, self._grants[-1], self._grants[0]
        password = cluster.stage.dir / "password"
        password.write_text("correct horse battery staple")
        for topic in (own, foreign):
            cluster.create_topic(topic, 1)
        for name in ("root", user):
            cluster.broker("user", "create", name, "--new-password-file", password)
        for words in (("superuser", "root"), ("access", "on")):
            until(f"manager {words}", lambda words=words: cluster.manager(*words).returncode == 0, 60, ignoring=NOT_YET)

        def may_write(topic: str) -> bool:
            login = ["--user", user, "--password-file", password, "--bootstrap", cluster.bootstrap]
            return run([binary("flotilla"), "produce", topic, "a record", *login]).returncode == 0

        until(f"{user} may not write to {foreign}", lambda: not may_write(foreign), 60)
        return [] if may_write(own) else [f"{user} may not write to {own}"]

    def close(self) -> None:
        pass
