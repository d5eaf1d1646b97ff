"""What the requests of KIP-848 and of share groups tell a principal that lacks the ACLs for them."""

from ..script import Script
from . import access
from .authentication import log_in
from .configs import GROUP, SET, change
from .group_configs import RESET
from .group_kinds import share_requests
from .members import ACCEPT, Consumer, Worker
from .requests import describe_configs


def prepare(s: Script) -> None:
    """Runs before clients must authenticate."""
    s.call("CreateAcls", Creations=[access.acl(access.GROUP, "our-", ResourcePatternType=access.PREFIXED)])
    Consumer(s, "our-hidden-consumer").join("single").wait_for(1)
    Worker(s, "our-hidden-share", "single").join("single").wait_for(1)


def forbidden(s: Script) -> None:
    ann = log_in(s, "a principal with Read on some groups", "ann")
    for title, group, topic in [
        ("without ACLs on the group", "a-share", "mine"),
        ("with Read on the group, and nothing on the topic", "our-share", "single"),
        ("with Read on the group, and Write on the topic", "our-share", "mine"),
    ]:
        Consumer(s, group.replace("share", "consumer"), on=ann).join(topic, title=title)
        worker = Worker(s, group, topic, on=ann).join(topic, title=title)
        worker.fetch_nothing(title)
        worker.acknowledge(title, (0, 0, ACCEPT))
        worker.leave()
        for api, request in share_requests(s, group, topic).items():
            if api.endswith("Offsets"):
                s.ask(api, title, on=ann, **request)
    for api, kind in {"ConsumerGroupDescribe": "consumer", "ShareGroupDescribe": "share"}.items():
        s.ask(api, "without ACLs on the group or its topic", on=ann, GroupIds=[f"a-{kind}", f"our-hidden-{kind}"])
    s.ask("DescribeConfigs", "with Read on the group", on=ann, **describe_configs("our-share", RESET, kind=GROUP))
    resources = [change("our-share", (RESET, SET, "earliest"), kind=GROUP)]
    s.ask("IncrementalAlterConfigs", "with Read on the group", on=ann, Resources=resources)
