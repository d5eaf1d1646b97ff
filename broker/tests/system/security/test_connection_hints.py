"""A command that cannot connect tells a missing broker from a refused handshake."""

from .authority import Authority

START_HINT = "start a broker with `flotilla dev`"


def test_only_a_missing_broker_gets_the_hint_to_start_one(stage, start_nodes):
    address = f"127.0.0.1:{stage.port()}"
    other = Authority(stage.dir / "other")
    settings = {"address": address, "advertise": address, "login": "certificate", "client-ca": other.file}
    nodes = start_nodes(1, *(f"--listener=apps.{key}={value}" for key, value in settings.items()), with_tls=True)

    def refusal(*flags: object) -> str:
        return nodes.run("topic", "list", "--bootstrap", *flags, check=False).stderr

    without_certificate = refusal(address)
    assert "CertificateRequired" in without_certificate
    with_other_authority = refusal(address, "--certs", other.directory)
    assert "certificate" in with_other_authority
    for said in (without_certificate, with_other_authority):
        assert "check --certs and --client-cert" in said and START_HINT not in said

    assert START_HINT in refusal(f"127.0.0.1:{stage.port()}")
