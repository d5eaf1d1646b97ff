"""The ways in which commands log in, for the point `secured`. Its user ann has topics, and no right on the cluster."""

import os
import pty
import select
import shlex
import subprocess
from pathlib import Path

from cluster import Cluster
from report import Report
from stage import binary, run
from until import until

WITHIN = 60


def check(report: Report, cluster: Cluster, certs: Path, secret: Path, token: str) -> None:
    profiles = secret.with_name("profiles.toml")
    admin = [f"127.0.0.1:{port}" for port in cluster.http_port.values()]
    place = f"bootstrap = '{cluster.bootstrap}'\nadmin = {admin}\ncerts = '{certs}'\n"
    profiles.write_text(f"[default]\n{place}[ann]\n{place}user = 'ann'\npassword-file = '{secret}'\n")
    env = {"FLOTILLA_PROFILES": str(profiles)}

    def flotilla(line: str) -> subprocess.CompletedProcess[str]:
        # In a new session there is no terminal.
        done: subprocess.CompletedProcess[str] = run(["setsid", "-w", binary("flotilla"), *line.split()], env=env)
        return done

    def outcome(what: str, line: str, status: int, text: str) -> None:
        done = flotilla(line)
        report.check(what, done.returncode == status and text in done.stdout + done.stderr, done.stdout + done.stderr)

    password = f"--password-file {secret}"
    flotilla(f"certs client oncall --dir {certs}")
    flotilla(f"user create oncall --new-password-file {secret} --user root {password}")
    flotilla(f"acl allow oncall describe --cluster --user root {password}")
    user = f"--user oncall {password}"
    until("the managers know the user", lambda: flotilla(f"cluster brokers {user}").returncode == 0, WITHIN)
    certificate = f"--client-cert {certs}/client-oncall.pem --client-key {certs}/client-oncall.key"
    for way, login in (("a password", user), ("a certificate", certificate)):
        outcome(f"with {way} and describe, a user sees the status", f"cluster status {login}", 0, "is healthy")
        outcome("and changes nothing, even beside the token's file", f"cluster drain 1 {login}", 1, "allows alter")
    outcome("a user without describe does not", f"cluster status --user ann {password}", 1, "allows describe")
    outcome("a superuser changes the cluster", f"cluster drain 1 --undo --user root {password}", 0, "")
    outcome("a profile's user counts beside the token's file", "cluster brokers --profile ann", 1, "allows describe")
    outcome("a certificate serves the Kafka commands too", f"acl list {certificate}", 0, "oncall")
    outcome("a key of another certificate is named", f"acl list {certificate[:-17]}node-1.key", 2, "no usable key")
    secret.with_name("token").write_text(f"\ufeff{token}\r\n", encoding="utf-8")
    outcome("so does an OAuth token", f"topic list --oauth-token-file {secret.with_name('token')}", 0, "secured")
    outcome("without a terminal, a missing password is named", "topic list --user ann", 2, "add --password-file")

    flotilla("topic create secured-piped --profile ann")
    program = shlex.quote(str(binary("flotilla")))
    for command, expected in (
        (f"{program} cluster status --user oncall", "is healthy"),
        (f"echo piped | {program} produce secured-piped --user ann", "sent 1 record"),
    ):
        shown = _typed(command, secret.read_text(), env)
        report.check("a command asks for the password", expected in shown and secret.read_text() not in shown, shown)


def _typed(command: str, password: str, env: dict[str, str]) -> str:
    """Runs a command in a terminal, and answers its question. Returns what the terminal has shown."""
    ours, theirs = pty.openpty()
    argv = ["setsid", "-wc", "sh", "-c", command]
    with subprocess.Popen(argv, stdin=theirs, stdout=theirs, stderr=theirs, env={**os.environ, **env}) as process:
        os.close(theirs)
        shown = b""
        try:
            while select.select([ours], [], [], WITHIN)[0] and (more := os.read(ours, 4096)):
                shown += more
                if shown.startswith(b"Password of") and shown.endswith(b": ") and b"\n" not in shown:
                    os.write(ours, password.encode() + b"\n")
        except OSError:  # The last process has closed the terminal.
            process.wait(WITHIN)
        os.close(ours)
    return shown.decode()
