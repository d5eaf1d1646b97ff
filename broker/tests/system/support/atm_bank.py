"""Three ATMs that share one bank, each in its own process."""

import json
import re
import subprocess

from stage import binary, run
from until import until

DONE, REFUSED, UNKNOWN = 0, 1, 3
EXEC_WITHIN = 90
FAILOVER_WITHIN = 60


class Bank:
    def __init__(self, stage):
        self.ports = ports = {number: stage.port() for number in (1, 2, 3)}
        peers = ",".join(f"{number}=127.0.0.1:{port}" for number, port in ports.items())
        self.flags = {
            number: [
                binary("atm"),
                number,
                "--listen",
                f"127.0.0.1:{port}",
                "--peers",
                peers,
                "--data",
                stage.dir / f"data-{number}",
            ]
            for number, port in ports.items()
        }
        self.atms = {number: stage.process(f"atm-{number}", flags) for number, flags in self.flags.items()}

    def exec(self, number, command):
        """Runs a command at an ATM. Returns its exit status and output."""
        try:
            done = run([*self.flags[number], "exec", command], within=EXEC_WITHIN)
        except subprocess.TimeoutExpired:
            return None, f"no answer within {EXEC_WITHIN} s"
        return done.returncode, (done.stdout + done.stderr).strip()

    def done(self, number, command, repeatable=(REFUSED,)):
        """Repeats a command until it is done. Only a refusal may be repeated, because then nothing has happened."""
        answers = []

        def once():
            status, said = self.exec(number, command)
            answers.append(said)
            if status != DONE and status not in repeatable:
                raise AssertionError(f"ATM {number}, {command!r}: exit status {status}: {said}")
            return status == DONE

        until(f"ATM {number} does {command!r}", once, FAILOVER_WITHIN, every=0.2)
        return answers[-1]

    def read(self, number, command):
        """Like `done`, for commands that only read, which can always be repeated."""
        return self.done(number, command, repeatable=(REFUSED, UNKNOWN))

    def transfer(self, number, source, target, cents, money):
        """Makes a transfer, and repeats it until it is done: once."""
        status, said = self.exec(number, f"transfer {source} {target} {_amount(cents)}")
        if status == UNKNOWN:
            self.done(number, "retry", repeatable=(REFUSED, UNKNOWN))
        elif status == REFUSED:
            self.done(number, f"transfer {source} {target} {_amount(cents)}")
        money[source] -= cents
        money[target] += cents

    def replica(self, number):
        """What an ATM says of its log: the `first`, `last` and `commit` entry, and more."""

        def asked():
            done = run([*self.flags[number], "--json", "exec", "status"], within=EXEC_WITHIN)
            return done.returncode == DONE and json.loads(done.stdout)["replica"]

        return until(f"ATM {number} has joined the bank", asked, FAILOVER_WITHIN, every=0.1)

    def balance(self, number, account):
        """The balance in cents."""
        said = self.read(number, f"balance {account}")
        amounts = re.findall(r"-?\d[\d,']*\.\d\d\b", said)
        assert amounts, f"no amount in {said!r}"
        return int(re.sub(r"\D", "", amounts[-1]))


def _amount(cents):
    return f"{cents // 100}.{cents % 100:02d}"
