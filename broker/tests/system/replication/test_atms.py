"""Three ATMs share one bank: a deposit at one shows at the others, and any one of them can die.

The test kills each ATM once, and cuts each off once, so it covers the leading one without knowing which that is.
"""

import os
import re
import select
import socket
import subprocess
import termios
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

from atm_bank import DONE, FAILOVER_WITHIN, REFUSED, UNKNOWN, Bank, _amount
from until import until

TITLE = "three ATMs"
SECONDS = 300
SNAPSHOT_WITHIN = 60


def play(stage, report):
    bank = Bank(stage)
    for atm in bank.atms.values():
        atm.start()
    bank.done(1, "deposit alice 50.00")
    report.check("a deposit at ATM 1 is in the balance at ATM 2", bank.balance(2, "alice") == 5000)
    bank.done(2, "deposit bob 10.00")
    money = {"alice": 5000, "bob": 1000}

    for victim in bank.atms:
        _kill_one(bank, report, money, victim)
    status, said = bank.exec(1, "withdraw carol 1.00")
    report.check(
        "a withdrawal from an account that does not exist is refused with a sentence",
        status == REFUSED and _sentence(said),
        said,
    )
    status, said = bank.exec(1, "dance alice")
    report.check("an unknown command is wrong usage (exit status 2)", status == 2, f"{status}: {said}")
    for alone in bank.atms:
        _cut_one_off(bank, report, money, alone)

    for away in bank.atms:
        _miss_a_snapshot(bank, report, money, away)

    bank.atms[3].kill()
    status, said = bank.exec(3, "balance alice")
    report.check(
        "`exec` reports that no ATM runs there",
        status not in (DONE, None) and _sentence(said),
        f"{status}: {said}",
    )
    _type_ahead(bank, report)


def _type_ahead(bank, report):
    """Types three lines at ATM 3 while a command waits. The ATM used to drop all but the first."""
    for number in (1, 2):
        bank.atms[number].kill()
    keyboard, terminal = os.openpty()
    termios.tcsetwinsize(terminal, (50, 200))
    modes = termios.tcgetattr(terminal)
    command = ["env", "RUST_LOG=warn", *map(str, bank.flags[3]), "--timeout", "1s"]
    atm = subprocess.Popen(command, stdin=terminal, stdout=terminal, stderr=terminal, start_new_session=True)
    screen = bytearray()

    def shows(text):
        while select.select([keyboard], [], [], 0)[0]:
            printed = os.read(keyboard, 65536)
            os.write(keyboard, b"\x1b[1;1R" * printed.count(b"\x1b[6n"))  # The editor asks where the cursor is.
            screen.extend(printed)
        return text in screen

    def shows_line():
        line = re.search(rb"WARN[^\n]*\n", screen)
        return line and line.group()

    try:
        until("ATM 3 shows its prompt", lambda: shows(b"atm 3 ("), FAILOVER_WITHIN, every=0.02)
        with socket.create_connection(("127.0.0.1", bank.ports[3])) as stranger:
            stranger.sendall(b"garbage " * 8)
            until("it logs the stranger", lambda: shows(b"WARN") and shows_line(), FAILOVER_WITHIN, every=0.02)
        report.check("a line of the log does not garble the prompt", shows_line().endswith(b"\r\n"), str(shows_line()))
        os.write(keyboard, b"\x03")
        until("Ctrl-C names quit and crash", lambda: shows(b"Type quit to stop"), FAILOVER_WITHIN, every=0.02)
        os.write(keyboard, b"mistake")
        until("it shows the line", lambda: shows(b"mistake"), FAILOVER_WITHIN, every=0.02)
        prompts = screen.count(b"atm 3 (")
        os.write(keyboard, b"\x03")
        until("it prompts", lambda: shows(b"") and screen.count(b"atm 3 (") > prompts, FAILOVER_WITHIN, every=0.02)
        os.write(keyboard, b"deposit Alice 5\r")
        until("it asks", lambda: shows(b"Account alice already exists"), FAILOVER_WITHIN, every=0.02)
        report.check("Ctrl-C only clears a line with text", screen.count(b"or crash to end it") == 1)
        os.write(keyboard, b"no\r")
        until("it deposits nothing", lambda: shows(b"Nothing was deposited"), FAILOVER_WITHIN, every=0.02)
        os.write(keyboard, b"zero; balance alice\r")
        until("the command runs", lambda: shows(b"'zero'"), FAILOVER_WITHIN, every=0.02)
        os.write(keyboard, b"one\rtwo\rquit\r")
        until("ATM 3 takes all lines", lambda: shows(b"'two'") and atm.poll() == 0, FAILOVER_WITHIN, every=0.02)
        report.check("an ATM executes the lines that were typed ahead", shows(b"'one'"))
        report.check("it leaves the terminal as it found it", termios.tcgetattr(terminal) == modes)
    finally:
        atm.kill()
        atm.wait()
        os.close(keyboard)
        os.close(terminal)


def _kill_one(bank, report, money, victim):
    """Kills one ATM, moves money at the two others, and restarts it."""
    second, third = (number for number in bank.atms if number != victim)
    bank.atms[victim].kill()
    killed = time.monotonic()
    said = _transfer(bank, report, third, "alice", "bob", 1050, money, f"after ATM {victim} is killed")
    report.note(
        f"from SIGKILL of ATM {victim} to the end of a transfer at ATM {third}",
        f"{time.monotonic() - killed:.3f} s",
    )
    report.check(
        f"the transfer at ATM {third} shows at ATM {second}",
        (bank.balance(second, "alice"), bank.balance(second, "bob")) == (money["alice"], money["bob"]),
        said,
    )
    status, said = bank.exec(second, f"withdraw alice {_amount(money['alice'] + 1)}")
    report.check(
        "a withdrawal beyond the balance is refused with a sentence",
        status == REFUSED and _sentence(said),
        said,
    )
    bank.atms[victim].start()
    report.check(
        f"the restarted ATM {victim} catches up and shows the same balances",
        (bank.balance(victim, "alice"), bank.balance(victim, "bob")) == (money["alice"], money["bob"]),
    )
    history, same = (bank.read(number, "history") for number in (second, victim))
    report.check(
        f"the restarted ATM {victim} shows the same history as ATM {second}",
        history == same and "bob" in same,
        f"{history}\n          {same}" if history != same else f"{len(same.splitlines())} lines",
    )


def _miss_a_snapshot(bank, report, money, away):
    """Kills one ATM until the others have dropped the entries that it needs."""
    last = bank.replica(away)["last"]
    bank.atms[away].kill()
    others = [number for number in bank.atms if number != away]

    def have_dropped_them():
        # A snapshot replaces what lies before the snapshot that precedes it, so there must be something new each time.
        bank.transfer(others[0], "bob", "alice", 1, money)
        for number in others:
            bank.read(number, "snapshot")
        return all(bank.replica(number)["first"] > last + 1 for number in others)

    until(f"the others drop entry {last + 1}", have_dropped_them, SNAPSHOT_WITHIN, every=0.5)
    bank.atms[away].start()
    report.check(
        f"ATM {away} returns after the others have dropped what it needs, and shows the same balances",
        (bank.balance(away, "alice"), bank.balance(away, "bob")) == (money["alice"], money["bob"]),
    )
    first = bank.replica(away)["first"]
    report.check(f"it has got a snapshot: its log begins after entry {last}", first > last + 1, f"entry {first}")


def _transfer(bank, report, number, source, target, cents, money, when):
    """Makes one transfer. Its outcome may be unknown just after a leader died. Then the balance shows it."""

    def once():
        status, said = bank.exec(number, f"transfer {source} {target} {_amount(cents)}")
        return status not in (REFUSED, None) and (status, said)

    status, said = until(f"the transfer at ATM {number} ends {when}", once, FAILOVER_WITHIN, every=0.2)
    happened = status == DONE
    if status == UNKNOWN:
        happened = bank.balance(number, source) != money[source]
    report.check(f"a transfer at ATM {number} is done {when}", status in (DONE, UNKNOWN), f"{status}: {said}")
    if happened:
        money[source] -= cents
        money[target] += cents
    return said


def _cut_one_off(bank, report, money, alone):
    """Stops the two other ATMs. The remaining one must not show a balance or confirm a deposit."""
    others = [atm for number, atm in bank.atms.items() if number != alone]
    before = bank.balance(alone, "bob")
    for atm in others:
        atm.pause()
    try:
        # Send both at once and immediately, while a leader that is cut off still believes that it leads.
        with ThreadPoolExecutor() as pool:
            told = pool.submit(bank.exec, alone, "balance bob")
            status, said = bank.exec(alone, "deposit bob 1.00")
        reading, words = told.result()
        report.check(
            f"ATM {alone}, cut off, does not show a balance",
            reading in (REFUSED, UNKNOWN) and _no_majority(words),
            f"{reading}: {words}",
        )
        report.check(
            f"ATM {alone}, cut off, does not confirm a deposit",
            status in (REFUSED, UNKNOWN) and _no_majority(said),
            f"{status}: {said}",
        )
    finally:
        for atm in others:
            atm.resume()
    after = until("the bank answers again", lambda: bank.balance(alone, "bob"), FAILOVER_WITHIN)
    allowed = {before} if status == REFUSED else {before, before + 100}
    report.check(
        f"the balance agrees with the reply of ATM {alone} to the deposit",
        after in allowed,
        f"{before} before, {after} after: {said}",
    )
    money["bob"] = after


def _no_majority(said):
    return ": nothing was done" in said or "unknown outcome" in said


def _sentence(said):
    return len(said.split()) >= 3


@pytest.mark.timeout(SECONDS)
def test_three_atms_share_one_bank(stage, report):
    play(stage, report)
