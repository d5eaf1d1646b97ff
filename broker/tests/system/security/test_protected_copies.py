"""A restore or a link opens no protected record, and a standby follows the revocations of its source."""

import json

from recovery.bucket import Directory
from until import until

from .https import HttpsClient, require_logins


def as_root(nodes, flags=("--client-cert", "--client-key")):
    certificate = HttpsClient(nodes, "root").certificate
    return [word for flag in flags for word in (flag, certificate)]


def topics(cluster, *login):
    return cluster.run("topic", "list", *login).stdout


def test_protected_records_reach_an_open_cluster_only_on_request(stage, start_nodes):
    bucket = Directory(stage.dir / "bucket")
    source = start_nodes(1, "--bucket", bucket.url, "--backup-interval", "1s", name="source", with_tls=True)
    target = start_nodes(1, name="target", with_tls=True)
    link = ["link", "run", "--from", source.bootstrap, "--from-certs", source.certs]
    link += as_root(source, ("--from-cert", "--from-key"))
    restore = ["restore", "--bucket", bucket.url, "--topic", "payroll", "--as"]

    require_logins(source)
    login = as_root(source)
    source.run("topic", "create", "payroll", "--partitions", 1, *login)
    source.run("produce", "payroll", "ann earns 5000", *login)
    until("the backup has the record", lambda: bucket.holders("ann earns 5000"), 60)
    until("the backup is complete", lambda: bucket.check("--topic", "payroll").code == 0, 60)

    for words in (link, [*link, "--dry-run"], [*restore, "refused"]):
        done = target.run(*words, check=False)
        assert done.returncode == 1 and "--allow-anonymous" in done.stderr, done.stderr
    assert "payroll" not in topics(target) and "refused" not in topics(target)

    target.run(*restore, "opened", "--allow-anonymous")
    assert "opened" in topics(target)

    require_logins(target)
    login = as_root(target)
    target.run(*restore, "closed", *login)
    target.spawn("link", *link, *login)
    consume = ("consume", "payroll", "--from-beginning", *login)
    until("the link copies", lambda: target.run(*consume, check=False).stdout == "ann earns 5000\n", 60)

    target.run("cluster", "access", "off")
    target.wait_problem("'payroll' is not copied")
    assert target.run("link", "status", check=False).returncode == 1

    def is_refused(name):
        outcomes = [target.run(*words, *login, check=False) for words in ([*link, "--dry-run"], [*restore, name])]
        assert outcomes[0].returncode == outcomes[1].returncode, outcomes
        return "--allow-anonymous" in outcomes[1].stderr

    side = ("--listener", f"side.address={stage.port()}", "--listener")
    target[1].restart("--listener", "kafka.login=required")
    assert not is_refused("all-ports-closed")
    target[1].restart("--listener", "kafka.login=required", *side, "side.login=cluster")
    assert is_refused("side-door")


def test_a_required_login_and_a_deny_acl_protect_records_too(stage, start_node, start_nodes):
    bucket = Directory(stage.dir / "bucket")
    source = start_nodes(1, "--bucket", bucket.url, "--backup-interval", "1s", name="source", with_tls=True)
    target = start_node(name="target")
    restore = ("restore", "--bucket", bucket.url, "--topic")

    def catalog():
        return max(bucket.path.rglob("*-catalog-*.json")).read_text()

    source.run("acl", "deny", "*", "read", "--topic", "payroll")
    for topic in ("payroll", "menu", "prices"):
        source.run("topic", "create", topic, "--partitions", 1)
        source.run("produce", topic, "a record")
    until("the backup is complete", lambda: "prices" in catalog() and bucket.check().code == 0, 60)

    target.run(*restore, "menu")
    assert "--allow-anonymous" in target.run(*restore, "payroll", check=False).stderr
    target.run("acl", "deny", "*", "read", "--topic", "payroll")
    target.run(*restore, "payroll")

    source[1].restart("--listener", "kafka.login=required")
    until("the backup knows of the login", lambda: "requires_login" in catalog(), 60)
    assert "--allow-anonymous" in target.run(*restore, "prices", check=False).stderr


def test_the_acls_of_a_backup_do_not_lock_its_restore_out(stage, start_node):
    bucket = Directory(stage.dir / "bucket")
    source = start_node("--bucket", bucket.url, "--backup-interval", "1s", name="source")
    target = start_node(name="target")
    restore = ("restore", "--bucket", bucket.url)

    def has_all_acls():
        catalogs = list(bucket.path.rglob("*-catalog-*.json"))
        return catalogs and "kafka-cluster" in max(catalogs).read_text()

    for topic in ("hid", "jobs", "menu"):
        source.run("topic", "create", topic, "--partitions", 1)
        source.run("produce", topic, f"a record of {topic}")
        until("the backup has the record", lambda topic=topic: bucket.holders(f"a record of {topic}"), 60)
    source.run("acl", "deny", "*", "all", "--topic", "hid")
    source.run("acl", "deny", "ANONYMOUS", "write", "--topic", "jobs")
    source.run("acl", "deny", "*", "alter-configs", "--cluster")
    until("the backup is complete", lambda: has_all_acls() and bucket.check().code == 0, 60)

    assert "--allow-anonymous" in target.run(*restore, check=False).stderr
    assert target.json("acl", "list") == [] and "menu" not in topics(target)

    target.run(*restore, "--allow-anonymous")
    assert target.json("acl", "list") == source.json("acl", "list")
    assert "hid" not in topics(target)
    target.run("produce", "menu", "soup")


def test_a_restore_that_needs_a_superuser_refuses_before_it_copies(stage, start_node):
    bucket = Directory(stage.dir / "bucket")
    source = start_node("--bucket", bucket.url, "--backup-interval", "1s", name="source")
    target = start_node(name="target")

    source.run("cluster", "config", "set", "connections.max.reauth.ms=600000")
    source.run("topic", "create", "menu", "--partitions", 1)
    source.run("produce", "menu", "soup of the day")
    until("the backup is complete", lambda: bucket.holders("soup of the day") and bucket.check().code == 0, 60)

    refusal = target.run("restore", "--bucket", bucket.url, check=False).stderr
    assert "changed nothing" in refusal and "flotilla cluster superuser NAME" in refusal, refusal
    assert "menu" not in topics(target)


def test_a_running_link_leaves_out_a_new_protected_topic_and_copies_the_others(stage, start_node):
    source = start_node(name="source")
    standby = start_node(name="standby")
    password = stage.dir / "password"
    password.write_text("only for this test")
    source.run("user", "create", "link", "--new-password-file", password)
    source.run("produce", "menu", "soup")

    login = ("--from-user", "link", "--from-password-file", password)
    standby.spawn("link", "link", "run", "--from", source.bootstrap, *login)
    until("the open topic is copied", lambda: "menu" in topics(standby), 60)

    source.run("acl", "deny", "ANONYMOUS", "read", "--topic", "payroll")
    for topic in ("payroll", "prices"):
        source.run("produce", topic, "a record")
    standby.wait_problem("'payroll' is not copied")
    assert "prices" in topics(standby) and "payroll" not in topics(standby)

    standby.run("acl", "deny", "ANONYMOUS", "read", "--topic", "payroll")
    until("the topic is copied once its copy is protected", lambda: "payroll" in topics(standby), 60)


def test_a_standby_loses_the_acls_that_its_source_revokes(start_node):
    source = start_node(name="source")
    standby = start_node(name="standby")
    flags = ["--from", source.bootstrap, "--acls"]

    def users():
        return {acl["user"] for acl in standby.json("acl", "list")}

    def revoke(user):
        source.run("acl", "remove", user, "read", "--topic", "payroll")

    source.run("produce", "payroll", "ann earns 5000")
    for user in ("ann", "bob", "cy"):
        source.run("acl", "allow", user, "read", "--topic", "payroll")
    for user in ("bob", "own"):
        standby.run("acl", "allow", user, "read", "--topic", "payroll")
    link = standby.spawn("link", "link", "run", *flags)
    until("the ACLs are copied", lambda: users() == {"ann", "bob", "cy", "own"}, 60)
    until("the record is copied", lambda: standby.run("link", "verify", *flags, check=False).returncode == 0, 60)

    revoke("ann")
    until("the running link removes the copy", lambda: users() == {"bob", "cy", "own"}, 60)

    link.kill()
    revoke("bob")
    verified = json.loads(standby.run("link", "verify", *flags, "--json", check=False).stdout)
    assert [(it["kind"], it["name"]) for it in verified["differences"]] == [("acl", "User:bob")]
    assert "User:own" in str(verified["warnings"])

    standby.run("link", "promote", *flags)
    assert users() == {"cy", "own"}

    # The source is dismantled after the move.
    revoke("cy")
    standby.run("link", "promote", *flags)
    assert users() == {"cy", "own"}
