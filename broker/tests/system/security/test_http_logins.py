"""Authorization headers on the HTTP ports, and the audit log's lines about refusals that no ACL decides."""

import base64
from pathlib import Path

from confluent_kafka.admin import AdminClient, AlterConfigOpType, ConfigEntry, ConfigResource

from until import until

from .https import HttpsClient, require_logins


def test_refused_attempts_to_gain_rights_are_audited(start_nodes):
    nodes = start_nodes(1, with_tls=True)
    over_http = HttpsClient(nodes, "ann")
    over_kafka = HttpsClient(nodes, "bob")
    as_bob = ["--client-cert", over_kafka.certificate, "--client-key", over_kafka.certificate]

    def wait_audited(*parts):
        def is_logged():
            lines = nodes[1].process.log_since().splitlines()
            return any(all(part in line for part in ("audit", *parts)) for line in lines)

        until(f"the audit log has a line with {parts}", is_logged, 30)

    assert over_http.send("PUT", "/v1/access", listener="manager-http", authorization="Bearer wrong")[0] == 401
    wait_audited("no login", "token is wrong")

    nodes.run("cluster", "config", "set", "allow.everyone.if.no.acl.found=true")
    require_logins(nodes)

    acl = {"user": "ann", "effect": "allow", "operation": "all", "resource": "cluster"}
    assert over_http.send("PATCH", "/acls", {"add": [acl]})[0] == 403
    wait_audited("user=ann", "first ACL on the cluster")

    assert nodes.run("acl", "allow", "bob", "all", "--cluster", *as_bob, check=False).returncode == 1
    wait_audited("user=bob", "first ACL on the cluster")

    assert over_http.send("PUT", "/users/root", {"password": "a new password"})[0] in (403, 409)
    wait_audited("user=ann", "password_of", "root")

    assert HttpsClient(nodes, "root").send("PATCH", "/acls", {"add": [acl, acl | {"user": "bob"}]})[0] == 200
    rules = "/v1/configs?set=ssl.principal.mapping.rules%3DDEFAULT"
    assert over_http.send("PATCH", rules, listener="manager-http")[0] == 403
    wait_audited("user=ann", "ssl.principal.mapping.rules")

    admin = AdminClient(over_kafka.kafka_config())
    entry = ConfigEntry("ssl.principal.mapping.rules", "DEFAULT", incremental_operation=AlterConfigOpType.SET)
    [altered] = admin.incremental_alter_configs([ConfigResource("broker", "1", incremental_configs=[entry])]).values()
    assert "only a superuser" in str(altered.exception(60))
    wait_audited("user=bob", "ssl.principal.mapping.rules")


def test_the_letter_case_of_a_scheme_does_not_matter(start_nodes):
    nodes = start_nodes(1, with_tls=True)
    client = HttpsClient(nodes)
    assert client.send("PUT", "/users/root", {"password": "a password"})[0] == 200
    require_logins(nodes)

    login = base64.b64encode(b"root:a password").decode()
    token = Path(nodes.client_env()["FLOTILLA_TOKEN_FILE"]).read_text()
    for spell in (str.lower, str.upper):
        assert client.send("GET", "/users", authorization=f"{spell('Basic')} {login}")[0] == 200
        for value in (f"{spell('Basic')} {login}", f"{spell('Bearer')} {token}"):
            assert client.send("GET", "/cluster", listener="manager-http", authorization=value)[0] == 200


def test_a_refused_token_gets_no_hint_about_passwords(stage, start_nodes):
    nodes = start_nodes(1, with_tls=True)
    (token := stage.dir / "token").write_text("eyJhbGciOiJFUzI1NiJ9.e30.c2ln")

    refused = nodes.run("topic", "list", "--oauth-token-file", token, check=False)
    assert refused.returncode == 1 and "put a current token" in refused.stderr and "password" not in refused.stderr
