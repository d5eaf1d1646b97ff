"""Passwords on an HTTP connection that stays open."""

import base64
import http.client
import ssl
from contextlib import closing

from until import until

WITHIN = 90


def test_a_proven_password_serves_no_other_login_and_ends_with_its_change(stage, start_nodes):
    nodes = start_nodes(1, with_tls=True)
    old = stage.dir / "old"
    new = stage.dir / "new"
    old.write_text("the old password")
    new.write_text("the new password")
    nodes.run("user", "create", "ann", "--new-password-file", old)
    for user in ("root", "bob"):
        nodes.run("user", "create", user, "--new-password-file", new)
    nodes.run("cluster", "superuser", "root")
    nodes.run("cluster", "access", "on")
    until("clients must log in", lambda: nodes.run("topic", "list", check=False).returncode, WITHIN)
    as_root = ("--user", "root", "--password-file", new)

    tls = ssl.create_default_context(cafile=nodes.certs / "ca.pem")
    connection = http.client.HTTPSConnection("127.0.0.1", nodes[1].ports["http"], context=tls, timeout=WITHIN)

    def status(user, password):
        login = base64.b64encode(f"{user}:{password.read_text()}".encode()).decode()
        connection.request("GET", "/topics", headers={"Authorization": f"Basic {login}", "Connection": "keep-alive"})
        with connection.getresponse() as response:
            response.read()
            assert not response.will_close
            return response.status

    with closing(connection):
        assert [status("ann", old), status("ann", old), status("ann", new), status("bob", old)] == [200, 200, 401, 401]

        nodes.run("user", "create", "ann", "--new-password-file", new, *as_root)
        until("the new password works", lambda: status("ann", new) == 200, WITHIN)
        assert status("ann", old) == 401

        nodes.run("user", "delete", "ann", *as_root)
        until("the deleted user is refused", lambda: status("ann", new) == 401, WITHIN)
