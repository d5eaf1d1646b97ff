"""A person works with topics, records, groups, users and ACLs in the console. The parts are in ../console."""

import pytest

from browser import Browser
from console.visitor import Api, Visitor
from dev_cluster import Broken

from . import access, groups, large, looks, outage, records, share_groups, topics


@pytest.mark.timeout(600)
def test_the_console_shows_topics_records_groups_and_users(stage, report):
    # Only the cluster of `access` has certificates, and they are from an authority that it has just made.
    browser = Browser(stage, flags=["--ignore-certificate-errors"])
    dev = Broken(stage, report, "dev").start()
    visitor, api = Visitor(browser, report, f"http://127.0.0.1:{dev.base + 9}"), Api(dev.base + 12)
    topics.play(visitor, api)
    records.play(visitor, api, dev.bootstrap, stage.dir)
    groups.play(visitor, api, dev.bootstrap)
    share_groups.play(visitor, api, dev.bootstrap)
    large.play(visitor)
    looks.play(visitor, api)
    outage.play(visitor, api, dev)
    browser.open("about:blank")
    dev.interrupt()
    large.play_on_a_real_topic(stage, browser, report)
    access.play(stage, browser, report)
    visitor.check_no_complaints()
