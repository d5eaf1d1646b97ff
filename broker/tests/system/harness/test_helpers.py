"""Tests of the helpers that the end-to-end tests use.

They need none of our programs. The clients use the mock cluster of librdkafka, and strace a small server in this file.
"""

import socket
import sys
import time
import unittest
from unittest import mock

sys.dont_write_bytecode = True

import book  # noqa: E402
import flow  # noqa: E402
import frames  # noqa: E402
import pages  # noqa: E402
import readme  # noqa: E402
import shown_output  # noqa: E402
import replicas  # noqa: E402
import strace  # noqa: E402
import text  # noqa: E402
import usage  # noqa: E402
import verify  # noqa: E402
import wire  # noqa: E402
from clients import KcatProducer, PythonProducer, read_all, read_all_with_kcat  # noqa: E402
from confluent_kafka import Producer  # noqa: E402
from group_faults import lost_commits  # noqa: E402
from report import Report  # noqa: E402
from soak.usage import cached_descriptors, is_flat  # noqa: E402
from stage import Stage, repository, run  # noqa: E402
from steady import Stream  # noqa: E402
from until import TimedOut, until  # noqa: E402

READ = {0: [(0, "a 0000001 x"), (1, "b 0000001 y"), (2, "a 0000003 z")], 1: [(0, "a 0000002 y")]}
SENT = ["a 0000001 x", "a 0000002 y", "a 0000003 z", "b 0000001 y"]
ACKNOWLEDGED = [(0, 0, "a 0000001 x"), (1, 0, "a 0000002 y"), (0, 2, "a 0000003 z")]


def problems(read, acknowledged=ACKNOWLEDGED, complete=("b 0000001 y",), sent=SENT):
    return list(verify.problems(read, acknowledged, complete, sent))


class Verification(unittest.TestCase):
    def test_correct_records_have_no_problems(self):
        self.assertEqual(problems(READ), [])

    def test_a_lost_acknowledged_record_is_found(self):
        read = {0: READ[0], 1: []}
        self.assertEqual(len(problems(read)), 1)
        self.assertIn("acknowledged at 1/0", problems(read)[0])

    def test_a_lost_line_without_a_known_offset_is_found(self):
        self.assertEqual(
            problems(READ, complete=["b 0000009 q"]), ["acknowledged but missing: 'b 0000009 q'"]
        )

    def test_a_line_read_twice_is_found(self):
        read = {0: READ[0], 1: [*READ[1], (1, "b 0000001 y")]}
        self.assertEqual(problems(read), ["read twice: at 0/1 and 1/1: 'b 0000001 y'"])

    def test_a_record_at_another_offset_than_acknowledged_is_found(self):
        read = {0: [(0, "b 0000001 y"), (1, "a 0000001 x"), (2, "a 0000003 z")], 1: READ[1]}
        self.assertEqual(len(problems(read)), 1)

    def test_a_gap_in_the_offsets_is_found(self):
        self.assertIn(
            "offset 3 where 2 comes next", problems({0: [*READ[0][:2], (3, "a 0000003 z")], 1: READ[1]})[0]
        )

    def test_lines_of_one_producer_out_of_order_are_found(self):
        read = {0: [(0, "a 0000003 z"), (1, "b 0000001 y"), (2, "a 0000001 x")], 1: READ[1]}
        self.assertEqual(problems(read, acknowledged=[]), ["partition 0: a 1 at offset 2 comes after 3"])

    def test_a_record_that_no_producer_sent_is_found(self):
        read = {0: READ[0], 1: [*READ[1], (1, "\0torn")]}
        self.assertEqual(problems(read), ["no producer sent the record at 1/1: '\\x00torn'"])


class Commits(unittest.TestCase):
    def test_an_offset_may_go_back_only_if_a_member_has_committed_the_lower_one_meanwhile(self):
        went_back = [(4, 100, 90, 10.0)]
        early = [{"at": 5, "commits": [[4, 90]]}, {"at": 6, "committed": [[4, 90]]}]
        late = [{"at": 11, "commits": [[4, 90]]}, {"at": 12, "committed": [[4, 90]]}]
        self.assertEqual(list(lost_commits(went_back, [early])), ["partition 4: 90 after 100"])
        self.assertEqual(list(lost_commits(went_back, [early, late])), [])


class Text(unittest.TestCase):
    def test_lines_are_numbered_and_all_different(self):
        lines = text.numbered("kcat", 2_000)
        self.assertEqual(len(set(lines)), 2_000)
        self.assertEqual(
            [text.producer_and_number(line) for line in lines], [("kcat", n) for n in range(1, 2_001)]
        )
        self.assertFalse(any("\n" in line for line in lines))


class Figures(unittest.TestCase):
    def test_a_figure_fails_only_at_ten_times_its_target(self):
        report = Report()
        with mock.patch("builtins.print"):
            self.assertTrue(report.figure("ten times less a bit", 9.9, 1))
            self.assertFalse(report.figure("ten times", 10.0, 1))
        self.assertEqual((report.passed, report.failed), (1, 1))

    def test_until_returns_the_true_value_or_names_the_condition(self):
        answers = iter([None, 0, "here"])
        self.assertEqual(until("an answer", lambda: next(answers), 5, every=0), "here")
        with self.assertRaisesRegex(TimedOut, "an answer"):
            until("an answer", lambda: None, 0)


class Frames(unittest.TestCase):
    ASK = frames.Frame(frames.RAFT, 0, 101, 102, bytes([frames.VOTE, 0xAC, 0x02, 7, 3, 0]))
    YES = frames.Frame(frames.RAFT, 0, 102, 101, bytes([frames.VOTE_REPLY, 0xAC, 0x02, 1, 0]))
    NO = frames.Frame(frames.RAFT, 0, 102, 101, bytes([frames.VOTE_REPLY, 0xAC, 0x02, 0, 0]))

    def test_frames_are_found_wherever_they_begin(self):
        data = (
            b"hello"
            + frames.encode(self.ASK)
            + frames.encode(self.YES)
            + b"\0" * 50
            + frames.encode(self.NO)[:-1]
        )
        self.assertEqual(frames.find(data), [self.ASK, self.YES])

    def test_a_frame_with_a_flipped_bit_is_ignored(self):
        data = bytearray(frames.encode(self.YES))
        data[42] ^= 1
        self.assertEqual(frames.find(data), [])

    def test_a_granted_vote_differs_from_a_refused_one(self):
        self.assertEqual(
            (self.YES.grants_a_vote, self.NO.grants_a_vote, self.ASK.grants_a_vote), (True, False, False)
        )
        self.assertEqual((self.YES.term, self.ASK.term), (300, 300))


def traced(begin, name, target, text="", result=1, seconds="0.001000"):
    return f"{begin:.6f} {name}(7<{target}>{text}) = {result} <{seconds}>"


def hexed(data):
    return ', "' + "".join(f"\\x{byte:02x}" for byte in data) + '"'


class Traces(unittest.TestCase):
    SOCKET, FILE = "TCP:[127.0.0.1:9092->127.0.0.1:4000]", "/data/groups/1/0.seg"

    def produce(self, *order):
        times = {name: float(begin) for begin, name in enumerate(order, 1)}
        return strace.parse(
            [
                traced(times["receive"], "recvfrom", self.SOCKET, ', "..marker..", 4096'),
                traced(
                    times["write"], "pwritev2", self.FILE, ', [{iov_base="..marker..", iov_len=10}], 1, 0'
                ),
                traced(times["sync"], "fdatasync", self.FILE, result=0, seconds="0.500000"),
                traced(times["send"], "sendto", self.SOCKET, ', "..", 2'),
            ]
        )

    def test_an_answer_after_the_sync_differs_from_one_before_it(self):
        for order, waits in (
            (("receive", "write", "sync", "send"), True),
            (("receive", "write", "send", "sync"), False),
        ):
            calls = self.produce(*order)
            sync = strace.first_sync_covering(calls, "marker")
            answer = strace.answer_after(calls, "marker", 9092, 4000)
            self.assertEqual(sync.end <= answer.begin, waits)

    def test_a_sync_that_began_before_the_write_covers_nothing(self):
        self.assertIsNone(
            strace.first_sync_covering(self.produce("receive", "sync", "write", "send"), "marker")
        )

    def test_a_sync_of_another_file_covers_nothing(self):
        calls = strace.parse(
            [traced(1, "pwrite64", self.FILE, ', "marker", 6, 0'), traced(2, "fdatasync", "/data/other")]
        )
        self.assertIsNone(strace.first_sync_covering(calls, "marker"))

    def test_calls_that_failed_or_did_not_end_are_ignored(self):
        self.assertEqual(
            strace.parse(
                [
                    "1.000000 fdatasync(7</data/x>) = -1 EIO (Input/output error) <0.000100>",
                    "2.000000 recvfrom(5<TCP:[127.0.0.1:1->127.0.0.1:2]>,  <detached ...>",
                    "nonsense",
                ]
            ),
            [],
        )

    def vote(self, *order):
        ask, yes = frames.encode(Frames.ASK), frames.encode(Frames.YES)
        lines = {
            "asked": ("recvfrom", self.SOCKET, hexed(ask), len(ask)),
            "write": ("pwrite64", self.FILE, hexed(b"v"), 1),
            "sync": ("fdatasync", self.FILE, "", 0),
            "vote": ("sendto", self.SOCKET, hexed(yes), len(yes)),
        }
        return strace.parse(traced(begin, *lines[name]) for begin, name in enumerate(order, 1))

    def test_a_vote_is_durable_only_if_written_and_synced_between_request_and_answer(self):
        for order, durable in (
            (("asked", "write", "sync", "vote"), True),
            (("asked", "write", "vote", "sync"), False),
            (("write", "asked", "sync", "vote"), False),
            (("asked", "sync", "write", "vote"), False),
        ):
            calls = self.vote(*order)
            [(vote, send)] = strace.votes_given(calls)
            self.assertEqual(strace.sync_before_vote(calls, vote, send) is not None, durable, order)


SERVER = """
import os, socket, sys
file = os.open(sys.argv[2], os.O_RDWR | os.O_CREAT)
with socket.create_server(("127.0.0.1", int(sys.argv[1]))) as server:
    connection, _ = server.accept()
    while data := connection.recv(1000):
        os.pwritev(file, [b"head", data], 0)
        os.fdatasync(file)
        connection.send(b"done")
"""


class Servers(unittest.TestCase):
    """strace and signals on a real process."""

    def setUp(self):
        self.stage = Stage("selftest")
        self.addCleanup(self.stage.__exit__, None, None, None)
        self.port = self.stage.port()
        self.server = self.stage.process(
            "server", [sys.executable, "-c", SERVER, self.port, self.stage.dir / "f"]
        ).start()
        self.client = until(
            "the server listens",
            lambda: socket.create_connection(("127.0.0.1", self.port)),
            20,
            ignoring=OSError,
        )
        self.client.settimeout(20)
        self.addCleanup(self.client.close)

    def ask(self, data=b"marker"):
        begin = time.monotonic()
        self.client.sendall(data)
        self.assertEqual(self.client.recv(10), b"done")
        return time.monotonic() - begin

    def test_an_answer_is_late_only_while_fdatasync_is_delayed(self):
        with strace.slow_fdatasync(self.server, 0.2):
            self.assertGreaterEqual(self.ask(), 0.2)
        self.assertLess(self.ask(), 0.2)

    def test_a_trace_shows_the_sync_before_the_answer(self):
        for hex in (False, True):
            with strace.Traced(self.server, self.stage.dir / f"trace-{hex}", hex=hex) as trace:
                self.ask()
                # The client can get the answer before the server's call returns. The second request is sent later.
                self.ask(b"later")
            calls = trace.calls()
            if hex:
                self.assertIn(b"headmarker", [call.data for call in calls])
            else:
                sync = strace.first_sync_covering(calls, "marker")
                answer = strace.answer_after(calls, "marker", self.port, self.client.getsockname()[1])
                self.assertLessEqual(sync.end, answer.begin)

    def test_a_paused_process_does_not_answer_and_a_killed_one_is_gone(self):
        self.server.pause()
        self.client.settimeout(0.2)
        self.client.sendall(b"x")
        with self.assertRaises(TimeoutError):
            self.client.recv(10)
        self.server.resume()
        self.client.settimeout(20)
        self.assertEqual(self.client.recv(10), b"done")
        self.server.kill()
        self.assertFalse(self.server.alive)


class Clients(unittest.TestCase):
    """Against librdkafka's mock cluster of three brokers."""

    @classmethod
    def setUpClass(cls):
        cls.cluster = Producer({"test.mock.num.brokers": 3, "bootstrap.servers": "mock", "log_level": 0})
        brokers = cls.cluster.list_topics(timeout=20).brokers.values()
        cls.bootstrap = ",".join(f"{broker.host}:{broker.port}" for broker in brokers)
        cls.address = {broker.id: f"{broker.host}:{broker.port}" for broker in brokers}

    def test_two_producers_at_once_and_two_readers_agree(self):
        lines = {name: text.numbered(name, 1_000) for name in ("kcat", "client")}
        with Stage("selftest") as stage:
            kcat = KcatProducer(stage, self.bootstrap, "both", lines["kcat"], per_second=5_000)
            client = PythonProducer(self.bootstrap, "both", lines["client"], per_second=5_000)
            kcat.start()
            client.start()
            client.finish(60)
            self.assertEqual(kcat.finish(60), 0)
        partitions = len(self.cluster.list_topics("both", timeout=20).topics["both"].partitions)
        read = read_all(self.bootstrap, "both", partitions)
        acknowledged = [(ack.partition, ack.offset, ack.line) for ack in client.acknowledged]
        self.assertEqual(len(acknowledged), 1_000)
        sent = {*lines["kcat"], *lines["client"]}
        self.assertEqual(list(verify.problems(read, acknowledged, complete=lines["kcat"], sent=sent)), [])
        again = read_all_with_kcat(self.bootstrap, "both")
        self.assertEqual(again, {partition: records for partition, records in read.items() if records})

    def test_a_client_reads_the_records_of_the_bare_connection(self):
        self.cluster.produce("bare", b"first", partition=0)
        self.cluster.flush(20)
        metadata = self.cluster.list_topics("bare", timeout=20).topics["bare"].partitions
        with wire.Connection(self.address[metadata[0].leader]) as connection:
            self.assertEqual(
                [connection.produce("bare", 0, value)[0] for value in (b"second", b"third")], [1, 2]
            )
            self.assertEqual(next(connection.codecs("bare", 0)), "none")
        self.assertEqual(read_all(self.bootstrap, "bare", 1)[0], [(0, "first"), (1, "second"), (2, "third")])

    def test_the_loads_count_the_records_that_they_write_and_read(self):
        self.cluster.produce("flow", b"first", partition=0)
        self.cluster.flush(20)
        leaders = {}
        for number, partition in self.cluster.list_topics("flow", timeout=20).topics["flow"].partitions.items():
            leaders.setdefault(self.address[partition.leader], []).append(number)
        topic, partitions = flow.Topic("flow", lambda: leaders), sum(map(len, leaders.values()))
        written = flow.write(topic, flow.Batch(b"next", 3), seconds=0).records
        self.assertEqual(written, 3 * flow.IN_FLIGHT * partitions)
        read = read_all(self.bootstrap, "flow", partitions)
        self.assertEqual(sum(map(len, read.values())), written + 1)
        self.assertGreater(flow.read(topic, 0.2).records, 0)

    def test_crc32c_is_castagnolis(self):
        self.assertEqual(wire.crc32c(b"123456789"), 0xE3069283)


class Soak(unittest.TestCase):
    def test_a_stream_must_have_each_acknowledged_record_at_its_offset(self):
        stream = Stream("t", 1, 1, 64)
        for numbers in ([0, 1, 2], [], [0, 1], [0, 2], [0, 1, 1], [0, 2, 1], [0, 1, 2, 3]):
            records = enumerate(stream.value(0, number) for number in numbers)
            self.assertEqual(any(stream.problems(0, records, 3)), numbers != [0, 1, 2], numbers)

    def test_only_retention_may_remove_the_first_records(self):
        for retention, first, is_lost in ((None, 1, True), (3000, 7, False), (3000, 8, True)):
            stream = Stream("t", 1, 1, 900, retention)
            records = [(offset, stream.value(0, offset)) for offset in range(first, 10)]
            self.assertEqual(any(stream.problems(0, records, 10)), is_lost, first)

    def test_replicas_may_differ_only_in_their_start(self):
        one, two = "index=1 term=1 bytes=5 crc=ok\n", "index=2 term=1 bytes=7 crc=ok\n"
        trimmed = "starts after index=2 term=1\n"
        for equal in (one + two, "starts after index=1 term=1\n" + two, trimmed, one + trimmed):
            self.assertIsNone(replicas.difference({1: one + two, 2: equal}))
        for other in ("", one, two, one.replace("5", "6") + two, one + two.replace("ok", "BAD")):
            self.assertIsNotNone(replicas.difference({1: one + two, 2: other}), other)

    def test_a_leak_is_not_flat_but_a_cache_that_fills_is(self):
        self.assertFalse(is_flat(list(range(100, 190)), "MiB"))
        self.assertTrue(is_flat([min(minute * 10, 150) for minute in range(90)], "MiB"))

    def test_only_two_descriptors_of_a_live_file_count_as_cached(self):
        self.assertEqual(cached_descriptors(["/1.seg"] * 5 + ["/2.state", "/3.seg (deleted)", "socket:[7]"]), 3)


class Documents(unittest.TestCase):
    HELP = {
        ("broker",): "Usage\n\nCommands:\n  serve  Run\n\nOptions:\n  -h, --help  Print help\n",
        ("broker", "serve"): "Usage\n\nOptions:\n      --data <DIR>  Not --old\n      --moved\n",
    }

    def mistakes(self, page):
        return [usage.mistake(words, lambda *path: self.HELP[path]) for words in usage.command_lines(page)]

    def test_a_right_command_line_passes_and_output_is_not_taken_for_one(self):
        self.assertEqual(self.mistakes("```text\n$ broker serve --data d 2> log &\nbroker 2 starts\n```"), [None])

    def test_wrong_commands_flags_and_arguments_are_found(self):
        for page, mistake in {
            "Type `broker\nrun`.": "`broker` has no command run",
            "`cargo run --release --bin broker -- serve --old`": "`broker serve` has no flag --old",
            "```sh\nyes | target/release/broker serve \\\n  --dat d\n```": "`broker serve` has no flag --dat",
            "`broker serve --moved yes`": "`broker serve` takes no argument yes",
        }.items():
            self.assertEqual(self.mistakes(page), [mistake])

    def test_links_change_only_outside_code(self):
        page = "[`a`\nb]({}) `[c](d)`\n```rust\ne[0](f)\n```"
        self.assertEqual(pages.relink(page.format("x"), str.upper), page.format("X"))

    def test_missing_files_and_headings_are_found(self):
        with Stage("links") as stage:
            (stage.dir / "a.html").write_text('<h1 id="x"><a href="#x"><a href="a.html#y"><img src="b.svg">')
            self.assertEqual(list(book.broken_links(stage.dir)), ["a.html: a.html#y", "a.html: b.svg"])

    def test_links_between_the_books_are_checked(self) -> None:
        with Stage("links") as stage:
            (stage.dir / "internals").mkdir()
            (stage.dir / "a.html").write_text('<h1 id="x"><a href="internals/b.html#y"><a href="internals/b.html#x">')
            (stage.dir / "internals/b.html").write_text('<h1 id="y"><a href="../a.html#x"><a href="a.html">')
            broken = sorted(book.broken_links(stage.dir))
            self.assertEqual(broken, ["a.html: internals/b.html#x", "internals/b.html: a.html"])

    def test_each_book_has_only_its_own_pages(self) -> None:
        with Stage("books") as stage:
            book.Sources(stage.dir).write()
            manual = book.root_of(stage.dir, book.MANUAL) / "src"
            internals = book.root_of(stage.dir, book.INTERNALS) / "src"

            self.assertFalse((manual / "internals").exists())
            self.assertFalse((manual / "repository/sim/index.md").exists())
            self.assertTrue((internals / "repository/sim/index.md").exists())
            self.assertIn("](internals/index.md)", (manual / "index.md").read_text())
            self.assertIn("](../index.md)", (internals / "index.md").read_text())


class Guides(unittest.TestCase):
    def test_both_profiles_use_the_prebuilt_programs(self):
        for command, typed in {
            "cargo run -- dev kill 2": "prebuilt/flotilla dev kill 2",
            "cargo run --release -- serve": "prebuilt/flotilla serve",
            "cargo run --bin atm -- 1": "prebuilt/atm 1",
            "cargo run --release --bin sim -- check": "prebuilt/sim check",
            "cargo build --bin flotilla --bin atm": "ls prebuilt/flotilla > /dev/null; ls prebuilt/atm > /dev/null",
            'export PATH="$PWD/target/debug:$PATH"': 'export PATH="$PWD/prebuilt:$PATH"',
            "target/release/atm 1": "prebuilt/atm 1",
            "cargo run -p raft-net --example sqlite -- 1": "target/debug/examples/sqlite 1",
            "list=target/debug/examples/udp_list": "list=target/debug/examples/udp_list",
        }.items():
            self.assertEqual(readme.prebuilt(command), typed)

    def test_a_command_that_would_compile_is_refused(self):
        for command in ("cargo build", "cargo run --profile dist -- dev"):
            with self.assertRaisesRegex(ValueError, "would compile"):
                readme.prebuilt(command)

    def test_dev_is_a_server_but_its_subcommands_are_not(self):
        self.assertIsNotNone(readme.ready_line("cargo run -- dev"))
        self.assertIsNone(readme.ready_line("cargo run -- dev kill 2"))

    def test_times_ids_and_the_widths_of_columns_may_vary(self):
        for shown, printed in {
            "0:2  2027-01-04T09:54:08Z  bird.png": "0:2 2028-11-30T23:00:01.250Z bird.png\n",
            "images  1  0  1 second": "images  1  0  12 seconds",
            '{"timestamp_ms":1799056443948,"ack":"0:1@648efa11"}': '{"timestamp_ms":1800000000000,"ack":"0:1@0011aabb"}',
            "13960 acknowledged": "Note: this program is not fully optimised, so it is slow.\n  212 acknowledged",
        }.items():
            self.assertTrue(shown_output.matches(shown, printed), printed)

    def test_counts_settings_and_further_lines_may_not_vary(self):
        for shown, printed in {
            "0 lost": "1 lost",
            "13960 acknowledged": "0 acknowledged",
            "images  1  0  1 second": "images  2  0  1 second",
            "lock  30 seconds": "lock  20 seconds",
            "ready": "Warning\nready",
            "sent 1 record...": "sent 1 record to orders",
        }.items():
            self.assertFalse(shown_output.matches(shown, printed), printed)

    def test_the_output_for_an_old_page_may_only_grow(self):
        self.assertTrue(shown_output.includes('{"sent":1,"lost":0}', '{"sent":1,"late":2,"lost":0}'))
        for printed in ('{"sent":1,"lost":10}', '{"sent":1}', '{"sent_jobs":1,"lost":0}', ""):
            self.assertFalse(shown_output.includes('{"sent":1,"lost":0}', printed), printed)

    def test_a_page_shows_the_first_lines_of_a_server(self):
        self.assertTrue(shown_output.begins_with("one\ntwo\n", "one"))
        self.assertFalse(shown_output.begins_with("one\ntwo\n", "two"))


class Commands(unittest.TestCase):
    def test_help_lists_the_points_and_others_are_refused(self):
        here = repository() / "broker/tests/system/support"
        self.assertIn("replication/test_atms.py", run([sys.executable, here, "--help"], check=True).stdout)
        self.assertEqual(run([sys.executable, here, "nonsense"]).returncode, 2)
