"""A report must never make a figure look better than its samples."""
import unittest

from compare import compare
from figures import Figure, number
from page import Row, fill, table
from records import Record, ReportError


def record(failed=None, **samples):
    return Record("single", "2026-01-01", "2 CPUs", samples, failed or {})


def pair(ours, theirs):
    return {"shoal": ours, "docker": theirs}


class Figures(unittest.TestCase):
    def test_numbers_keep_three_digits(self):
        shown = [number(value) for value in (0, 0.004567, 9.996, -1.234, 92924.4)]
        self.assertEqual(shown, ["0", "0.00457", "10.0", "-1.23", "92,924"])

    def test_a_goal_bounds_the_ratio_or_the_figure(self):
        figure = Figure("start_ms", [5], [10])
        self.assertEqual([figure.meets(goal) for goal in ("≤ 0.5", "≥ 2", "≤ 4 ms", "≤ 5 ms")], [True, False, False, True])
        self.assertRaises(ReportError, figure.meets, "≤ 5 s")

    def test_an_interval_needs_five_samples(self):
        self.assertIsNone(Figure("start_ms", [1] * 4, [1] * 9).interval())
        self.assertEqual(Figure("start_ms", [1, 2, 3, 4, 5], [10] * 5).interval(), (0.1, 0.5))


class Comparison(unittest.TestCase):
    def passes(self, *records):
        return compare(list(records), "docker", 10)[1]

    def test_more_time_and_a_lower_rate_are_worse(self):
        self.assertTrue(self.passes(record(a_ms=pair([109], [100]), b_per_s=pair([200], [100]), c_MiB=pair([0], [0]))))
        for metric, ours, theirs in ("a_ms", 111, 100), ("b_per_s", 89, 100), ("b_per_s", 0, 100), ("c_MiB", 1, 0):
            self.assertFalse(self.passes(record(**{metric: pair([ours], [theirs])})), metric)

    def test_runs_are_pooled(self):
        slow, level = record(a_ms=pair([2], [1])), record(a_ms=pair([1], [1]))
        self.assertTrue(self.passes(level, level, slow))
        self.assertFalse(self.passes(slow, slow, level))

    def test_what_was_not_measured_fails(self):
        self.assertFalse(self.passes(record({"exec": {"shoal": "timeout"}}, a_ms=pair([1], [1]))))
        self.assertFalse(self.passes(record(a_ms=pair([1], [1]), b_ms={"docker": [1]})))
        self.assertRaises(ReportError, self.passes, record(a_ms={"shoal": [1]}))

    def test_the_verdict_follows_the_interval(self):
        for ours, verdict in ([2] * 5, "**worse**"), ([1, 1, 2, 2, 2], "uncertain"), ([2], "too few samples"):
            self.assertIn(verdict, compare([record(a_ms=pair(ours, [1] * 5))], "docker", 10)[0])


class Page(unittest.TestCase):
    def test_a_missed_goal_is_marked(self):
        records = {"single": record(a_ms=pair([1], [4]), b_ms=pair([2], [6]))}
        line = table([Row("both", "single", "a_ms+b_ms", "≤ 0.1")], records).splitlines()[2]
        self.assertEqual(line, "| both | 3.00 ms | 10.0 ms | 0.30 | | 1 | ≤ 0.1 **missed** | `single` |")

    def test_a_column_is_named_after_its_reference(self):
        records = {"single": record(a_ms=pair([1], [4]), b_ms=pair([2], [6]))}
        direct = Row("a", "single", "a_ms", "", "shoal", "b_ms")
        head, _, line = table([direct], records).splitlines()
        self.assertIn("| Shoal | direct |", head)
        self.assertIn("| 1.00 ms | 2.00 ms | 0.50 |", line)
        self.assertRaises(ReportError, table, [direct, Row("b", "single", "b_ms")], records)

    def test_only_blocks_change(self):
        page = "before\n<!-- figures: a -->\nold\n<!-- end -->\nafter\n"
        self.assertEqual(fill(page, {"a": "new"}), page.replace("old", "new"))

    def test_an_open_block_does_not_swallow_text(self):
        self.assertRaises(ReportError, fill, "<!-- figures: a -->\ntext\n<!-- figures: a -->\n<!-- end -->", {"a": "new"})
