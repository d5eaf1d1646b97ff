"""`flotilla dev`. Only its nodes have every route, so the routes are discovered here."""

from stage import Stage, binary

from .. import routes, source
from ..observer import WITHIN, Observer


def play(observer: Observer, stage: Stage) -> None:
    ports = {name: stage.consecutive_ports(3) for name in ("kafka", "peer", "manager", "http", "queue")}
    flags = ["--brokers", 1, "--verify", "--data", stage.dir / "dev"]
    flags += [f"--{name}-port={port}" for name, port in ports.items()]
    dev = stage.process("dev", [binary("flotilla"), "dev", *flags]).start()
    manager, broker = routes.Server("manager", ports["http"]), routes.Server("broker", ports["queue"])
    observer.request(manager, "GET /v1/dev", filled=".verify.")
    paths = source.paths(source.read())
    found = {*routes.discover(manager, paths), *routes.discover(broker, paths)}
    observer.names |= found
    for name in found:
        if routes.is_console_file(name.subject):
            observer.request(manager, name.subject.removeprefix("manager "), version=0, name="console.js")
    _voters(observer, manager.port, stage)
    act = "POST /v1/dev/nodes/{id}/{action}"
    observer.request(manager, act, id=1, action="start", case="running", status=409)
    for action in ("cut", "heal", "pause", "resume", "kill", "start"):
        observer.request(manager, act, id=103, action=action, case=action)
    dev.terminate(WITHIN)


def _voters(observer: Observer, port: int, stage: Stage) -> None:
    """Takes the vote of manager 103 and gives it back, over HTTP and with the commands."""
    (token_file,) = (stage.dir / "dev").glob("*101/admin-token")
    for method in ("DELETE", "PUT"):
        manager = routes.Server("manager", port, token_file.read_text().strip())
        observer.request(manager, f"{method} /v1/managers/{{id}}", id=103)
    flags = ("--http", f"127.0.0.1:{port}", "--token-file", token_file)
    for name in ("flotilla cluster remove-manager", "flotilla cluster add-manager"):
        observer.command(name, 103, *flags)
        observer.command(name, 104, *flags, case="unknown", status=1)
