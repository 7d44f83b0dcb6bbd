"""A report must never make a figure look better than its samples."""
import unittest

from compare import compare
from figures import Figure, number
from goals import missed
from page import Row, blocks, fill, table
from records import Record, ReportError


def record(failed=None, **samples):
    return Record("single", "2026-01-01", "1.0.0", "2 CPUs", samples, failed or {})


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


class Goals(unittest.TestCase):
    def rows(self, goals):
        return missed({"single": goals}, [record(a_ms=pair([1], [4]), b_ms=pair([2], [6]))]).splitlines()[2:]

    def test_only_missed_goals_are_listed(self):
        rows = self.rows({"a_ms": "≤ 0.25", "a_ms+b_ms": "≤ 0.1"})
        self.assertEqual(rows, ["| single | a_ms+b_ms | 3.00 ms | 10.0 ms | 0.30 | | 1 | ≤ 0.1 |"])

    def test_a_goal_that_a_failure_left_unmeasured_is_listed(self):
        self.assertIn("| a_ms | not measured |", missed({"single": {"a_ms": "≤ 1"}}, [record({"exec": {"shoal": "timeout"}})]))
        self.assertRaises(ReportError, self.rows, {"c_ms": "≤ 1"})

    def test_a_goal_may_name_its_reference(self):
        self.assertIn("| 1.00 ms | 2.00 ms | 0.50 |", self.rows({"a_ms": ["≤ 0.1", "shoal", "b_ms"]})[0])


class Page(unittest.TestCase):
    def table(self, run, reference="docker"):
        return table([Row("a", "a_ms", "unequal", reference)], run)

    def test_only_a_clear_difference_has_a_factor(self):
        for metric, ours, standing in [
            ("a_ms", [85] * 5, "level"),
            ("a_ms", [119] * 5, "level"),
            ("a_ms", [40, 50, 50, 110, 120], "within noise"),
            ("a_ms", [50] * 5, "2.0× better"),
            ("a_ms", [121] * 5, "**1.2× worse**"),
            ("a_per_s", [50] * 5, "**2.0× worse**"),
        ]:
            self.assertEqual(Figure(metric, ours, [100] * 5).standing(), standing)

    def test_a_table_has_its_notes(self):
        self.assertIn("| a | 1.00 ms | 4.00 ms | 4.0× better | 1 | unequal |", self.table(record(a_ms=pair([1], [4]))))

    def test_only_docker_is_called_docker(self):
        made = self.table(record(a_ms=pair([4], [8]), b_ms={"shoal": [2]}), "b_ms")
        self.assertNotIn("Docker", made)
        self.assertIn("| a | 4.00 ms | 2.00 ms | **2.0× worse** |", made)

    def test_a_figure_of_shoal_alone_has_no_comparison(self):
        self.assertIn("| a | 1.00 ms | | | 1 |", self.table(record(a_ms={"shoal": [1]}), ""))

    def test_the_readme_counts_the_figures_that_it_leaves_out(self):
        run = record(a_ms=pair([1], [4]), b_ms=pair([4], [1]), c_ms=pair([1], [1]))
        rows = [Row(metric, metric) for metric in run.samples]
        made = blocks({"readme": rows[:1], "all": rows, "floor": [Row("b", "b_ms", "", "a_ms")]}, run)
        self.assertRegex(made["readme"], r"all 3 figures.*worse than Docker in 1 and level in 1\.$")
        self.assertEqual(made["run"], "Shoal 1.0.0; 2 CPUs; 2026-01-01.")

    def test_a_figure_may_be_missing_only_after_a_failure(self):
        self.assertIn("| a | not measured |", self.table(record({"exec": {"shoal": "timeout"}}, a_ms={"docker": [1]})))
        self.assertRaises(ReportError, self.table, record())

    def test_a_median_that_is_not_positive_is_refused(self):
        for samples in pair([1], [0]), pair([-1], [1]):
            self.assertRaises(ReportError, self.table, record(a_ms=samples))

    def test_only_blocks_change(self):
        page = "before\n<!-- figures: a -->\nold\n<!-- end -->\nafter\n"
        self.assertEqual(fill(page, {"a": "new"}), page.replace("old", "new"))

    def test_an_open_block_does_not_swallow_text(self):
        self.assertRaises(ReportError, fill, "<!-- figures: a -->\ntext\n<!-- figures: a -->\n<!-- end -->", {"a": "new"})
