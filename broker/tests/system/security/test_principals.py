"""The users of client certificates, and the ACLs that name their subjects."""

import json
import ssl
import urllib.error
import urllib.request
from pathlib import Path

import pytest

from jars import classpath, short_lived
from stage import run
from system.harness.status import find_notice, problem_kinds
from until import until

from .authority import Authority

RULES_CONFIG = "ssl.principal.mapping.rules"
LONG_SUBJECT = "/O=Example" + "/OU=Information Technology Services and Operations" * 6 + "/CN=payments"
SUBJECTS = [
    "/CN=ann",
    "/C=DE/ST=Berlin/L=Mitte/O=Example/OU=ServiceUsers/CN=Billing",
    "/CN=Billing/OU=ServiceUsers/O=Example",
    "/DC=com/DC=example/UID=7/street=Main St. 1/CN=kafka-1.example.com",
    "/O=Müller & Söhne/OU=ServiceUsers/CN=Jörg Straße",
    "/O=研究所/CN=ΟΔΟΣ 😀",
    r'/O=Example, Inc./CN=a\+b "c" <d>;e\\f\/g=h #1',
    "/O=Example/CN=#first",
    "/O=Example/CN= spaces ",
    "/O=Example/CN=ann+UID=42+OU=lab",
    "/O=Example/CN=ann/emailAddress=ann@example.com/serialNumber=12/title=Dr",
    "/O=Example/OU=no common name",
    "/CN=one/CN=two",
    r"/CN=mallory,OU=ServiceUsers",
    LONG_SUBJECT,
    "/CN=KAFKA",
    "/CN=\N{KELVIN SIGN}afka",
    "/CN=JÖRG",
    "/CN=İda",
    "/CN=a\N{LINE SEPARATOR}b",
]
RULES = [
    "DEFAULT",
    "RULE:^CN=(.*?),OU=ServiceUsers.*$/$1/",
    "RULE:^CN=(.*?),OU=ServiceUsers.*$/$1/L, RULE:^CN=(.*?),O=(.*?)$/$1@$2/U,DEFAULT",
    "RULE:^.*[Cc][Nn]=([a-zA-Z0-9.]*).*$/$1/L,DEFAULT",
    r"RULE:^CN=([\w-.]+)(,.*)?$/$1$3$10/,RULE:(?i)^.*o=(?<company>\p{Alpha}+).*$/${company}\/\$/L",
    r"RULE:^CN=((\\, *|\w| )+)(,.*|$)/$1/ , DEFAULT",
    "RULE:CN=(.*?)/<$1>/,RULE:.*/anyone/",
    "RULE:^(.*)$/$1/L",
    r"RULE:^CN=\Qa\+b\E.*$/quoted/,RULE:^(CN=.{1,4}),.*$/$1/,,DEFAULT",
    r"RULE:(?i)^cn=kafka$/literal/,RULE:(?iu)^cn=(jörg|ida)$/$1/,RULE:^CN=(a.b)$/dot/,DEFAULT",
    r"RULE:(?i)^cn=([a-z&&[^n]]+)$/$1/,RULE:(?i)^cn=([^,k]{2,5}?)$/$1/,RULE:(?s)^CN=(\p{L}).*$/$1/",
]


def get(nodes, certificate: Path | None, path: str, listener: str = "http"):
    """The status and the body of a request to node 1."""
    context = ssl.create_default_context(cafile=nodes.certs / "ca.pem")
    if certificate:
        context.load_cert_chain(certificate)

    try:
        with urllib.request.urlopen(f"https://{nodes[1].address(listener)}{path}", timeout=60, context=context) as page:
            return page.status, json.load(page)
    except urllib.error.HTTPError as refusal:
        return refusal.code, refusal.read().decode()


def set_rules(nodes, rules: str) -> None:
    nodes.run("cluster", "config", "set", f"{RULES_CONFIG}={rules}")
    # A broker catches up with the managers before it lists ACLs.
    nodes.run("acl", "list")


@pytest.mark.needs("java", "mvn")
def test_each_subject_gets_the_name_that_kafkas_mapper_gives_it(start_nodes, stage):
    nodes = start_nodes(1, with_tls=True)
    authority = Authority(nodes.certs)
    certificates = [authority.issue(f"subject-{number}", subject) for number, subject in enumerate(SUBJECTS)]

    rules_file = stage.dir / "rules"
    rules_file.write_text("\n".join(RULES))
    files = [certificate.with_suffix(".crt") for certificate in certificates]
    mapper = short_lived(classpath("java"), Path(__file__).with_name("Mapper.java"), rules_file, *files)
    kafkas = iter(run(mapper, within=180, check=True).stdout.split("\n"))

    for rules in RULES:
        set_rules(nodes, rules)
        ours = [get(nodes, certificate, "/users")[1]["me"] or "" for certificate in certificates]
        assert ours == [next(kafkas) for _ in certificates], rules


def test_the_user_is_the_most_specific_common_name_on_both_http_ports(start_nodes):
    nodes = start_nodes(1, with_tls=True)
    authority = Authority(nodes.certs)
    ann, bob = (authority.issue(name, f"/DC=example/CN=Users/CN={name}+UID=7") for name in ("Ann", "Bob"))
    assert [get(nodes, holder, "/users")[1]["me"] for holder in (ann, bob)] == ["Ann", "Bob"]

    nodes.run("cluster", "superuser", "Ann")
    nodes.run("cluster", "access", "on")
    assert [get(nodes, holder, "/v1/status", "manager-http")[0] for holder in (ann, bob)] == [200, 403]


def test_an_acl_applies_to_a_subject_above_255_bytes(start_nodes):
    nodes = start_nodes(1, with_tls=True)
    certificate = Authority(nodes.certs).issue("long", LONG_SUBJECT)
    user = ",".join(reversed(LONG_SUBJECT.split("/")[1:]))
    set_rules(nodes, "DEFAULT")
    for topic in "payments", "other":
        nodes.run("topic", "create", topic)
    nodes.run("acl", "allow", user, "describe", "--topic", "payments")

    nodes.run("cluster", "superuser", "root")
    nodes.run("cluster", "access", "on")
    until("the broker requires logins over HTTP", lambda: get(nodes, None, "/topics")[0] == 401, 60)

    listed = nodes.run("topic", "list", "--client-cert", certificate, "--client-key", certificate).stdout
    assert "payments" in listed and "other" not in listed


def test_a_rule_that_java_reads_differently_is_refused(start_nodes):
    nodes = start_nodes(1, with_tls=True)
    refused = nodes.run("cluster", "config", "set", f"{RULES_CONFIG}=RULE:(?i)^cn=jörg$/admin/", check=False)

    assert refused.returncode == 1 and "Write (?iu)" in refused.stderr


def test_no_acl_for_a_subject_is_ineffective_in_silence(start_nodes):
    nodes = start_nodes(1, with_tls=True)
    deny = ["acl", "deny", "CN=bob,O=lab", "write", "--topic", "orders"]
    refused = nodes.run(*deny, check=False)
    assert refused.returncode == 1 and f"{RULES_CONFIG}=DEFAULT" in refused.stderr

    nodes.run(*deny, "--literal")
    nodes.run("acl", "allow", "CN=ann, O=lab", "read", "--topic", "orders", "--literal")
    nodes.run("quota", "set", "CN=cy", "--write", "1M", "--literal")
    status = nodes.wait_problem("deny ACL", "CN=bob,O=lab", f"{RULES_CONFIG}=DEFAULT")
    assert problem_kinds(status) == {"ineffective-acl"}
    assert find_notice(status, "allow ACL", "CN=ann, O=lab") and find_notice(status, "quota", "CN=cy")
    assert "CN=bob,O=lab" in nodes.run("acl", "list").stderr
    assert "CN=cy" in nodes.run("quota", "list").stderr

    set_rules(nodes, "DEFAULT")
    status = nodes.wait_healthy()
    assert find_notice(status, "CN=ann, O=lab", "without spaces") and not find_notice(status, "CN=cy")
    assert "CN=bob" not in nodes.run("acl", "list").stderr
    nodes.run("acl", "allow", "CN=dan,O=lab", "read", "--topic", "orders")


def test_open_resources_and_anonymous_clients_do_not_open_the_admin_routes(start_nodes):
    nodes = start_nodes(1, "--listener=kafka.login=optional", with_tls=True)
    root, ann = (Authority(nodes.certs).issue(name, f"/O=lab/CN={name}") for name in ("root", "ann"))
    nodes.run("cluster", "config", "set", f"{RULES_CONFIG}=DEFAULT", "allow.everyone.if.no.acl.found=true")
    nodes.run("cluster", "superuser", "CN=root,O=lab")
    nodes.run("cluster", "access", "on")
    nodes.wait_notice("every client may change ACLs")

    def admin_statuses():
        return [get(nodes, holder, "/v1/status", "manager-http")[0] for holder in (None, ann, root)]

    until("the broker requires logins over HTTP", lambda: get(nodes, None, "/topics")[0] == 401, 60)
    nodes.run("topic", "create", "open")
    # Unlike the cluster's commands, those of a node have no admin token.
    refused = nodes[1].run("acl", "allow", "*", "all", "--cluster", check=False)
    assert "only a superuser" in refused.stderr
    assert admin_statuses() == [401, 403, 200]

    nodes.run("acl", "allow", "ANONYMOUS", "all", "--cluster", "--client-cert", root, "--client-key", root)
    assert admin_statuses() == [401, 403, 200]


def test_every_port_logs_why_a_certificate_has_no_user(start_nodes):
    nodes = start_nodes(1, with_tls=True)
    authority = Authority(nodes.certs)
    nodes.run("cluster", "superuser", "root")
    root = authority.issue("root", "/CN=root")
    nodes.run("cluster", "access", "on")
    until("the broker requires logins over HTTP", lambda: get(nodes, None, "/topics")[0] == 401, 60)

    def check(name, subject, cause):
        certificate = authority.issue(name, subject)
        until("the broker has the rules", lambda: cause in get(nodes, certificate, "/topics")[1], 60)
        status, text = get(nodes, certificate, "/v1/status", "manager-http")
        assert status == 401 and cause in text
        assert nodes.run("topic", "list", "--client-cert", certificate, "--client-key", certificate, check=False).stderr

        def logged():
            lines = [line for line in nodes[1].process.log_since().splitlines() if cause in line]
            over_http = sum("audit" in line for line in lines)
            return over_http >= 2 and len(lines) > over_http

        until(f"all three ports log {cause!r}", logged, 30)

    check("ambiguous", "/CN=Ann+CN=Users", "ambiguous")

    rules = f"{RULES_CONFIG}=RULE:^CN=(root)$/$1/,RULE:^(CN=payments,.*)$/$1$1$1$1/"
    nodes.run("cluster", "config", "set", rules, "--client-cert", root, "--client-key", root)
    check("long", LONG_SUBJECT, "but the limit is 1024")
    check("unmatched", "/CN=bob", "no rule of ssl.principal.mapping.rules matches")
