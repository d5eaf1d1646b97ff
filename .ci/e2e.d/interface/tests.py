"""Shows that each check of the interface can fail. selftest.py runs these tests."""

import tempfile
import unittest
from pathlib import Path

from . import coverage, metrics, recording, routes, source
from .commands import Command
from .observer import key_paths
from .recording import Name

OLD, NEW = Name("json", "manager status", ".leader"), Name("json", "manager status", ".leader_id")
HELP = """Usage: sim run [OPTIONS] <FILE>

Arguments:
  <FILE>  A script

Options:
      --tier <TIER>
          Unlike
          --other, it takes a value

          Possible values:
          - core: Less
          - full: More

          [default: full]
"""
CODE = """
#[cfg(test)]
mod tests {
    fn fake() { Router::new().route("/only-in-tests", get(fake)); }
}
routes.route(
    "/v1/new", get(new));
page.gauges(("flotilla_new", "label"), "Help.", values);
#[arg(long, alias = "old-name", hide = true)]
pub secret_flag: bool,
"""


class Interface(unittest.TestCase):
    def setUp(self) -> None:
        self.folder = Path(self.enterContext(tempfile.TemporaryDirectory()))
        recording.write({OLD}, {}, self.folder)

    def test_an_addition_is_recorded(self) -> None:
        self.assertEqual(recording.write({OLD, NEW}, {}, self.folder), ["json: manager status: .leader_id"])
        self.assertEqual(recording.read(self.folder), {OLD, NEW})

    def test_a_renaming_is_refused_and_changes_no_file(self) -> None:
        with self.assertRaisesRegex(recording.BrokenPromise, r"\.leader$"):
            recording.write({NEW}, {self.folder / "page.md": "text"}, self.folder)
        self.assertEqual(recording.read(self.folder), {OLD})
        self.assertFalse((self.folder / "page.md").exists())

    def test_a_missing_or_different_page_is_stale(self) -> None:
        page = self.folder / "page.md"
        self.assertTrue(recording.stale({page: "old\n"}))
        page.write_text("old\n")
        self.assertEqual(recording.stale({page: "old\n"}), [])
        self.assertEqual(recording.stale({page: "new\n"}), ["page.md: -old", "page.md: +new"])

    def test_flags_defaults_and_values_are_names_but_wording_is_not(self) -> None:
        tier = {f"--tier {text}" for text in ("VALUE", "accepts core", "accepts full", "defaults to full")}
        self.assertEqual({name.text for name in Command("sim run", HELP).names()}, {"--help", "argument 1", *tier})

    def test_keys_are_found_in_every_item_of_a_list(self) -> None:
        found = set(key_paths([{"a": None}, {"a": {"b": 1}, "settings": {"any": 1}}]))
        self.assertEqual(found, {".[]", ".[].a", ".[].a.b", ".[].settings", ".[].settings.*"})

    def test_a_metric_has_its_type_and_labels(self) -> None:
        found: dict[str, metrics.Metric] = {}
        metrics.collect(found, "broker", '# TYPE a_total counter\na_total{api="Fetch",client="x"} 1\n')
        texts = {name.text for name in found["a_total"].names()}
        self.assertEqual(texts, {"counter of a broker", "label api=Fetch", "label client=*"})

    def test_what_only_the_source_has_is_a_gap(self) -> None:
        gaps = coverage.only_in_source(recording.read(), source.without_tests(CODE))
        self.assertEqual({gap.split()[-1] for gap in gaps}, {"/v1/new", "flotilla_new", "old-name", "secret-flag"})

    def test_the_search_of_the_source_finds_every_recorded_metric(self) -> None:
        recorded = {name.subject for name in recording.read() if name.kind == "metrics"}
        self.assertEqual(recorded - source.metrics(source.read()), set())

    def test_new_routes_and_commands_need_a_call_and_a_description(self) -> None:
        names = recording.read() | {
            Name("routes", "broker PUT /topics", "exists"),
            Name("routes", "broker GET /topics", "?new"),
            Name("commands", "broker new", "--json"),
        }
        calls = [f"no scenario calls broker {what}" for what in ("PUT /topics", "new")]
        entries = [f"endpoints.toml lacks broker {what}" for what in ("GET /topics?new", "PUT /topics")]
        self.assertEqual(coverage.never_called(names), calls)
        self.assertEqual(coverage.undescribed(names, routes.described()), entries)
