"""No page claims an absence that it cannot know, or shows a name that its user may not see."""

import re

import pytest

from browser import Browser
from console.visitor import WITHIN, Visitor
from until import until

from .steps import add_users, visitor_as

# Each page, and what it shows to a superuser while the cluster is healthy.
PAGES = {
    "": "shop-mail",
    "#/topics": "hr-salaries",
    "#/topics/shop-mail/records": "ship it",
    "#/topics/shop-mail/partitions": "leads",
    "#/topics/shop-mail/groups": "paused",
    "#/topics/shop-mail/configs": "retention.ms",
    "#/groups": "hr-audit",
    "#/groups/shop-billing/partitions": "shop-mail",
    "#/groups/shop-billing/members": "No consumer of this group is running",
    "#/queues": "hr-layoffs",
    "#/queues/shop-mail/jobs": "ship it",
    "#/queues/shop-mail/keys": "job 0:0",
    "#/queues/shop-mail/failed": "card declined",
    "#/queues/shop-mail/partitions": "Next due in",
    "#/queues/shop-mail/members": "No worker is connected",
    "#/queues/shop-mail/configs": "share.delivery.paused",
    "#/failed": "card declined",
    "#/transactions": "No transaction is open",
    "#/brokers": "% used",
    "#/brokers/{victim}": "shop-mail",
    "#/clients": "Busiest clients",
    "#/users": "superuser",
    "#/acls": "topics that begin with shop-",
}
# These pages do not depend on the partition that loses its leader.
UNAFFECTED = {"#/brokers", "#/clients", "#/users", "#/acls"}
ABSENCE = re.compile(
    r"There (?:are|is) no \w+|No (?!leader|response|broker reports|further moves|moves)\w+"
    r"|(?:have|reads|reports) no (?!leader|majority|coordinator)\w+|search is complete"
)
CAUSE = re.compile(r"[Nn]o leader|without a leader|(?:leader|coordinator) does not respond|does not report its disk")


def _prepare(nodes):
    """Returns the broker that stores the only replica of the queue `shop-mail`, which is paused and has a held job."""
    nodes.run("queue", "create", "shop-mail", "--replicas=1", "--ordered", "--on-failure=hold", "--attempts=1")
    nodes.run("queue", "send", "shop-mail", "--key", "ann", "pay", "ship it")
    nodes.run("queue", "work", "shop-mail", "--count=1", "--", "sh", "-c", "echo card declined >&2; exit 1")
    nodes.run("queue", "pause", "shop-mail")
    nodes.run("group", "reset-offsets", "shop-billing", "--topic", "shop-mail", "--to", "earliest")

    ((victim,),) = nodes.replicas("shop-mail")
    return victim


def _absences(text, known=()):
    return [claim for claim in ABSENCE.findall(text) if claim not in known]


def _read(visitor, page, expected=""):
    """The visible text of a page once the page has loaded, and shows what is expected."""

    def loaded():
        text = visitor.visible_text()
        is_busy = re.search("Loading\u2026|Searching|Connecting", text)
        if is_busy or not re.search(expected, text):
            raise ValueError(text)
        return text

    visitor.visit(page)
    return until(f"{page or 'the overview'} shows {expected}", loaded, WITHIN, every=0.2, ignoring=ValueError)


@pytest.mark.timeout(900)
def test_every_page_in_four_conditions(stage, report, start_nodes):
    nodes = start_nodes(3, with_tls=True, restore_after=3600)
    victim = _prepare(nodes)
    nodes.run("topic", "create", "hr-salaries", "--partitions", 1)
    nodes.run("queue", "create", "hr-layoffs")
    for group, topic in (("hr-audit", "shop-mail"), ("shop-billing", "hr-salaries")):
        nodes.run("group", "reset-offsets", group, "--topic", topic, "--to", "earliest")
    add_users(nodes)

    browser = Browser(stage, flags=["--ignore-certificate-errors"])
    root, ann = (visitor_as(user, browser, report, nodes[victim % 3 + 1]) for user in ("root", "ann"))
    pages = {page.format(victim=victim): expected for page, expected in PAGES.items()}

    known_absences = _while_healthy_and_after_a_logout(root, pages)
    _with_few_permissions(ann, pages, known_absences)

    ann.click("Log out")
    ann.reads("the logout", "#login", "not logged in")
    nodes[victim].process.kill()
    nodes.wait_problem("no majority of replicas")
    _without_a_leader(root, pages, known_absences)
    root.check_no_complaints()


def _while_healthy_and_after_a_logout(root, pages):
    """Returns the absences that each page claims while they are true."""
    browser = root.browser
    watched = browser.tab()
    other = browser.new_tab()
    absences = {}

    for page, expected in pages.items():
        text = _read(root, page, re.escape(expected))
        absences[page] = _absences(text)
        root.report.check(f"{page} is complete while the cluster is healthy", "incomplete" not in text, text)

        browser.switch_to(other)
        root.visit("#/nothing")
        root.click("Log out")
        root.reads("the logout", "#login", "not logged in")

        browser.switch_to(watched)
        root.reads(f"the logout in place of {page}", "#login", "not logged in")
        root.report.check_none(f"{page} keeps no name after a logout", re.findall("shop-|hr-", _whole_text(root)))
    return absences


def _with_few_permissions(ann, pages, known_absences):
    for page, expected in pages.items():
        is_own = "shop-" in page or page in ("", "#/failed")
        text = _read(ann, page, "describe-configs" if "configs" in page else re.escape(expected) if is_own else "ann")

        ann.report.check_none(f"{page} shows no foreign name", re.findall(r"hr-\w+", _whole_text(ann)))
        ann.report.check_none(f"{page} claims no other absence", _absences(text, known_absences[page]))


def _without_a_leader(root, pages, known_absences):
    for page, expected in pages.items():
        text = _read(root, page, re.escape(expected) if page in UNAFFECTED else CAUSE.pattern)

        root.report.check_none(f"{page} claims no new absence", _absences(text, known_absences[page]))
        root.report.check(f"{page} does not blame a flag", "--broker-http" not in text, text)

    root.visit("#/queues?q=shop")
    root.sees("dashes in place of counts", lambda: root.rows(1, 2, 3, 4), [["\u2013"] * 4])
    root.reads("the button that ends the pause", "#page td button", "Resume")
    root.visit("#/topics?q=shop-mail")
    root.sees("an offline partition", lambda: root.column(1)[:1], ["1 without a leader"])
    root.visit("#/topics/shop-mail")
    root.reads("that a search has missed a partition", ".progress", "The search is incomplete")


def _whole_text(visitor):
    return visitor.browser.run("return document.documentElement.textContent")


@pytest.mark.timeout(400)
def test_no_page_is_empty_while_most_brokers_are_down(stage, report, start_nodes):
    nodes = start_nodes(3, restore_after=3600, env={"FLOTILLA_CONSOLE_DATA": "true"})
    survivor = _prepare(nodes) % 3 + 1
    visitor = Visitor(Browser(stage), report, nodes[survivor].url("manager-http"))

    for node in set(nodes.members) - {survivor}:
        nodes[node].process.kill()
    nodes.wait_problem("majority")

    for page in ("", "#/queues", "#/groups", "#/failed", "#/queues/shop-mail/failed", "#/topics/shop-mail/groups"):
        text = _read(visitor, page, "may be incomplete|coordinator")
        report.check_none(f"{page} claims no absence", _absences(text))
        report.check(f"{page} does not blame a flag", "--broker-http" not in text, text)


def test_a_page_that_cannot_be_refreshed_says_how_old_it_is(node, visitor):
    _read(visitor, "#/queues", "There are no queues")
    node.process.kill()

    visitor.reads("the cause and the age", ".notice", "The manager does not respond. The content below is from ")
    assert not _absences(visitor.visible_text("#page"))
