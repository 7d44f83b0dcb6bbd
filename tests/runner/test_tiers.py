import unittest

import tiers
from tiers import Area, Record, Test

CLUSTER = "tests/cluster"
TESTS = [
    Test("node/a", "a", "quick"),
    Test("node/a", "a", "slow", is_ignored=True),
    Test(CLUSTER, "c", "released::opens"),
    Test(CLUSTER, "c", "data::named"),
    Test(CLUSTER, "c", "data::named_too"),
    Test(CLUSTER, "c", "data::mixed_builds", is_ignored=True),
    Test(CLUSTER, "c", "database::other"),
]
NAMED = tiers.read_system_tests("# Data\ncluster data::named  # a comment\n\ncluster released::\n")
AREAS = {
    "rest": Area("", crates=["node", CLUSTER], scripts=["mixed"]),
    "data": Area("", modules={CLUSTER: ["data"]}),
    "upgrades": Area("", names=["mixed_builds"]),
}


def names(by_area):
    return {area: [test.name for test in tests] for area, tests in by_area.items() if tests}


class Tiers(unittest.TestCase):
    def test_each_test_is_in_one_place(self):
        self.assertEqual(
            names(tiers.assign(TESTS, NAMED, AREAS)),
            {
                "commit": ["quick", "released::opens", "data::named"],
                "rest": ["slow", "database::other", "mixed"],
                "data": ["data::named_too"],
                "upgrades": ["data::mixed_builds"],
            },
        )

    def test_a_test_without_an_area_is_refused(self):
        with self.assertRaisesRegex(SystemExit, "no area runs a slow"):
            tiers.assign(TESTS, NAMED, {})

    def test_names_without_a_test_are_found(self):
        self.assertEqual(list(tiers.find_unused(TESTS, NAMED, AREAS)), [])
        named = [(CLUSTER, "data::name"), (CLUSTER, "data::mixed_builds")]
        self.assertEqual(len(list(tiers.find_unused(TESTS, named, {"a": Area("", modules={CLUSTER: ["dat"]})}))), 3)

    def test_an_area_continues_and_a_named_test_runs_again(self):
        assigned = tiers.assign(TESTS, NAMED, AREAS)
        record = Record.parse("now a slow\nbefore c database::other\nnow script mixed\nnow c data::named_too\n", ["now"])
        for arguments, expected in [
            ([], {"rest": ["database::other"], "upgrades": ["data::mixed_builds"]}),
            (["data"], {}),
            (["slo", "named"], {"rest": ["slow"], "data": ["data::named_too"]}),
            (["mixed"], {"rest": ["mixed"]}),
        ]:
            self.assertEqual(names(tiers.plan(assigned, arguments, record)), expected)
