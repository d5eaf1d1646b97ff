"""A superuser manages users and ACLs, and one of those users gets only what they allow."""

from cluster import Cluster
from console.visitor import MARKUP, WITHIN, Visitor
from stage import binary, run
from until import until

PASSWORD = "correct-horse"
REFUSED = "Not authorized"


def play(stage, browser, report):
    cluster = Cluster(stage, managers=(101,), brokers=(1,), over_http=True)
    certs = cluster.encrypt()
    cluster.start().wait_healthy(certs)
    secret = stage.dir / "password"
    secret.write_text(PASSWORD)

    def flotilla(*words):
        where = ["--http", cluster.http(101)] if words[0] == "cluster" else ["--bootstrap", cluster.bootstrap]
        command = [binary("flotilla"), *words, *where, "--certs", certs]
        until(f"flotilla {' '.join(words[:2])}", lambda: run(command).returncode == 0, WITHIN)

    for topic in ("shop-orders", "shop-secrets", "payroll"):
        flotilla("topic", "create", topic, "--partitions", "1", "--replicas", "1")
    flotilla("user", "create", "root", "--new-password-file", secret)
    flotilla("cluster", "superuser", "root")
    port = cluster.http_port[101]
    stranger = Visitor(browser, report, f"https://127.0.0.1:{port}")
    stranger.visit("#/topics")
    stranger.reads("no data without a login or --console-data", ".notice", "only to authenticated users")
    browser.open("about:blank")
    flotilla("cluster", "access", "on")

    # A browser keeps one login for each host name.
    root = Visitor(browser, report, f"https://root:{PASSWORD}@127.0.0.1:{port}")
    ann = Visitor(browser, report, f"https://ann:{PASSWORD}@localhost:{port}")
    _grant(root)
    _limited(ann)
    _revoke(root)
    ann.visit("#/topics/shop-orders")
    ann.reads("that an ACL is gone", ".notice", REFUSED)
    ann.click("Log out")
    ann.reads("that it has logged out", "#login", "You are not logged in")
    Visitor(browser, report, f"https://localhost:{port}").visit("#/topics")
    report.check("the browser has forgotten the password", browser.count("#sections") == 0)


def _grant(root):
    root.visit("#/users")
    root.reads("who is logged in", "#user", "root")
    for name in ("ann", MARKUP):
        root.click("Create user")
        root.completes("that a user is created", f"{name} was created", name=name, password=PASSWORD, again=PASSWORD)
    root.sees("the users", lambda: root.rows(0, 1), [[MARKUP, ""], ["ann", ""], ["root", "yousuperuser"]])
    root.check_no_markup("the names of users")
    root.click("Create user")
    root.is_refused("that a user exists already", "already exists", name="ann", password="x", again="x")
    root.is_refused("that passwords differ", "do not match", name="bob", again="y")
    root.click("Cancel", "dialog button")

    root.click("ACLs", "nav a")
    for fields in (
        {"user": "ann", "resource": "cluster", "describe": True},
        {"user": "ann", "name": "shop-*", "read": True},
        {"user": "*", "effect": "deny", "name": "shop-secrets", "read": True},
        {"user": MARKUP, "resource": "group", "name": MARKUP, "delete": True},
    ):
        root.click("Add ACLs")
        root.completes("that an ACL is added", "Added 1 ACL", **fields)
    acls = [
        [MARKUP, "allow", "delete", f"group {MARKUP}"],
        ["ann", "allow", "describe", "the cluster"],
        ["ann", "allow", "read", "topics that begin with shop-"],
        ["everyone", "deny", "read", "topic shop-secrets"],
    ]
    root.sees("the ACLs", lambda: sorted(root.rows(0, 1, 2, 3)), acls)
    root.check_no_markup("ACLs")
    for topic in ("shop-orders", "shop-secrets"):
        root.visit(f"#/topics/{topic}")
        root.click("Send a record")
        root.completes("that a superuser writes", "offset 0", value=f"in {topic}")


def _limited(ann):
    ann.visit("#/topics")
    ann.reads("the other user", "#user", "ann")
    ann.sees("only the topics that it may describe", lambda: ann.column(0), ["shop-orders", "shop-secrets"])
    ann.click("shop-orders", "#page a")
    ann.sees("the records that it may read", ann.values, ["in shop-orders"])
    ann.click("Send a record")
    ann.is_refused("that it may not write", REFUSED, value="no")
    ann.click("Cancel", "dialog button")
    ann.click("Delete topic")
    ann.is_refused("that it may not delete", REFUSED, name="shop-orders")
    ann.click("Cancel", "dialog button")
    ann.click("Configs")
    ann.reads("which ACL the configs need", ".card .hint", "describe-configs")
    ann.visit("#/topics/shop-secrets")
    ann.reads("that a deny keeps it from records", ".panel .notice", REFUSED)
    ann.visit("#/topics/payroll")
    ann.reads("nothing of another topic", ".notice", REFUSED)
    ann.visit("#/acls")
    ann.click("Add ACLs")
    ann.is_refused("that it cannot give itself more", REFUSED, user="ann", name="*", all=True)


def _revoke(root):
    root.visit("#/acls?q=begin with shop")
    root.click("Remove")
    root.reads("a question before an ACL is removed", "dialog .warning", "allows read on topics that begin with shop-")
    root.completes("that it is removed", "was removed")
    root.reads("no such ACL", ".card .hint", "No ACLs match")
    root.visit("#/users?q=onerror")
    root.click("Set password")
    root.completes("that a password is changed", "has a new password", password="other", again="other")
    root.click("Delete")
    root.completes("that a user is deleted", "was deleted")
    root.reads("no such user", ".card .hint", "No users match")
