"""A user sees only what the ACLs allow, and a logout or a refusal leaves nothing on the screen."""

import pytest

from browser import Browser, Firefox
from system.security.https import HttpsClient

from .steps import add_users, visitor_as

pytestmark = pytest.mark.timeout(300)

STATUS_OF_LOGIN = "return fetch('/v1/me', { headers: { 'X-Requested-With': 'console' } }).then((it) => it.status)"
HOME_PAGE = """return fetch('/', { headers: { 'X-Requested-With': 'console', Accept: 'text/html' } })
    .then(async (it) => [it.status, await it.text()])"""


def _chromium(stage):
    return Browser(stage, flags=["--ignore-certificate-errors"])


@pytest.fixture
def nodes(start_nodes):
    nodes = start_nodes(1, with_tls=True)
    for topic in ("shop-orders", "hr-salaries"):
        nodes.run("topic", "create", topic, "--partitions", 1)
        nodes.run("produce", topic, f"in {topic}")
    return nodes


def _sees_only_the_login(visitor):
    visitor.reads("the page that offers a login", "#login button", "Log in")
    assert "shop-orders" not in visitor.browser.run("return document.documentElement.textContent + location.href")


@pytest.mark.parametrize("start_browser", [_chromium, Firefox], ids=["chromium", "firefox"])
def test_a_logout_or_a_new_password_clears_every_tab(stage, report, nodes, start_browser):
    add_users(nodes)
    browser = start_browser(stage)
    ann = visitor_as("ann", browser, report, nodes[1])
    tabs = [browser.tab(), browser.new_tab()]
    for tab in tabs:
        browser.switch_to(tab)
        ann.visit("#/topics/shop-orders")
        ann.sees("the records", ann.values, ["in shop-orders"])

    ann.click("Log out")
    for tab in tabs:
        browser.switch_to(tab)
        _sees_only_the_login(ann)
        assert browser.run(STATUS_OF_LOGIN) == 401

    root = visitor_as("root", browser, report, nodes[1])
    root.visit("#/topics")
    root.sees("the next user's topics", lambda: root.column(0), ["hr-salaries", "shop-orders"])
    root.reads("the next user", "#user", "root")

    assert HttpsClient(nodes, "root").send("PUT", "/users/root", {"password": "another"})[0] == 200
    _sees_only_the_login(root)


def test_a_refused_login_gets_a_page_that_offers_another_login(stage, report, nodes):
    add_users(nodes)
    browser = _chromium(stage)
    ann = visitor_as("ann", browser, report, nodes[1])
    ann.visit("#/users")
    ann.reads("the ACL that a page needs", ".notice", "needs an ACL that allows describe on the cluster")
    ann.click("Log in as another user")
    _sees_only_the_login(ann)

    # A browser shows this response if its user dismisses the prompt for a password.
    status, page = browser.run(HOME_PAGE)
    assert status == 401 and "You are not logged in" in page

    ann.click("Log in")
    ann.sees("that it asks the manager for the console", lambda: browser.run("return location.pathname"), "/")
    assert browser.count("#sections") == 0


def test_a_page_follows_the_acls_of_its_user(stage, report, nodes):
    add_users(nodes)
    ann = visitor_as("ann", _chromium(stage), report, nodes[1])
    ann.visit("")
    ann.reads("why the health is missing", "#problems", "an ACL that allows describe on the cluster")
    ann.click("Topics", "nav a")
    ann.sees("the user's own topics", lambda: ann.column(0), ["shop-orders"])

    ann.visit("#/topics/hr-salaries")
    ann.reads("a refusal", ".notice", "Not authorized")
    nodes.run("acl", "allow", "ann", "describe", "--topic", "hr-salaries")
    ann.reads("the topic without its records", ".panel .notice", "allows read on the topic")
    nodes.run("acl", "allow", "ann", "read", "--topic", "hr-salaries")
    ann.sees("the records once an ACL allows that", ann.values, ["in hr-salaries"])

    for operation in ("read", "describe"):
        nodes.run("acl", "remove", "ann", operation, "--topic", "hr-salaries")
    ann.sees("no records after the ACL is removed", lambda: "in hr-salaries" in ann.visible_text(), False)


def test_events_and_notices_name_only_what_the_user_may_see(stage, report, nodes):
    nodes.run("topic", "alter", "hr-salaries", "--config", "max.message.bytes=765432")
    for queue in ("hr-layoffs", "shop-mail"):
        nodes.run("queue", "create", queue)
        nodes.run("queue", "send", queue, "job")
        nodes.run("queue", "pause", queue)
    add_users(nodes)
    nodes.run("acl", "allow", "ann", "describe", "--cluster")
    nodes.wait_notice("hr-layoffs", "paused")

    ann = visitor_as("ann", _chromium(stage), report, nodes[1])
    ann.visit("")
    ann.reads("the notice about its own queue", "#notices", "shop-mail")
    ann.reads("the event of its own queue", "#events", "topic shop-mail was created")
    ann.reads("the event of an ACL", "#events", "an ACL that allows User:ann Describe on the cluster was added")

    shown = "".join(ann.browser.texts("#health, #events, #work"))
    assert "hr-" not in shown and "765432" not in shown
