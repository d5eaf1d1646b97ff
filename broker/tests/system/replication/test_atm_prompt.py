"""What a person sees at an ATM that starts in the wrong folder."""

import os
import select
import termios

from atm_bank import Bank
from until import until

CURSOR_QUERY = b"\x1b[6n"


class Screen:
    def __init__(self):
        self.keyboard, self.terminal = os.openpty()
        termios.tcsetwinsize(self.terminal, (50, 400))
        self.text = b""

    def wait_for(self, text):
        def is_shown():
            while select.select([self.keyboard], [], [], 0)[0]:
                answered = self.text.count(CURSOR_QUERY)
                self.text += os.read(self.keyboard, 65536)
                os.write(self.keyboard, b"\x1b[1;1R" * (self.text.count(CURSOR_QUERY) - answered))
            return text.encode() in self.text

        until(f"the screen shows {text!r}", is_shown, 90, every=0.01)


def test_the_wrong_folder_is_suggested_and_warnings_wait_for_the_status(stage):
    bank = Bank(stage)
    for atm in bank.atms.values():
        atm.start()
    bank.done(3, "deposit alice 50")
    for atm in bank.atms.values():
        atm.kill()

    screen = Screen()
    on_screen = ["sh", "-c", 'unset RUST_LOG; exec "$@" >&0 2>&0', "sh"]
    argv = [*on_screen, *bank.flags[3][:-1], stage.dir / "elsewhere"]
    misplaced = stage.process("misplaced", argv, env={"TERM": "xterm"}, stdin=screen.terminal).start()
    screen.wait_for("atm 3 (")

    bank.atms[1].start()
    bank.atms[2].start()
    screen.wait_for("Did it start in the wrong folder?")
    assert b"WARN" not in screen.text

    os.write(screen.keyboard, b"status\r")
    screen.wait_for("this node has a new disk")

    misplaced.kill()
    bank.atms[3].start()
    assert bank.read(3, "balance inquiry alice") == "alice has 50.00"
