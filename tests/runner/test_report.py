import os
import subprocess
import tempfile
import time
import unittest
from pathlib import Path

import report

REPORT = """<testsuites><testsuite>
<testcase name="good" classname="a::it" timestamp="2027-01-01T00:00:00.000+00:00" time="1"/>
<testcase name="bad" classname="a::it" timestamp="2027-01-01T00:00:00.000+00:00" time="1">
<failure type="test failure">thread 'bad' panicked at a.rs:1:1:
the reason
more</failure></testcase>
<testcase name="hung" classname="a::it" timestamp="2027-01-01T00:00:00.000+00:00" time="1"><failure type="timeout"/></testcase>
</testsuite></testsuites>"""


class Runner(unittest.TestCase):
    def test_the_slowest_are_tests_and_steps_without_tests(self):
        tests = [report.Test(f"test{n}", 10, 10 + n, None) for n in range(1, 6)]
        lines = report.describe_slowest({"build": 65, "tests": 300, "tools": 0}, {"tests": tests})
        self.assertEqual([line.split(maxsplit=1) for line in lines][::4], [["1:05", "step build"], ["0:02", "test2"]])

    def test_each_failed_test_has_one_line(self):
        with tempfile.NamedTemporaryFile() as file:
            Path(file.name).write_text(REPORT)
            tests = list(report.read_report(Path(file.name)))
        self.assertEqual(
            list(report.describe_failures(tests + tests[1:2])),
            ["FAILED a::it bad (2 times): the reason", "FAILED a::it hung: timeout"],
        )

    def test_a_leak_names_its_test(self):
        world = Path(tempfile.gettempdir(), f"shoal-t{os.getpid()}x0")
        world.mkdir()
        self.addCleanup(world.rmdir)
        tests = [report.Test("earlier", 0, 1, None), report.Test("running", 2, time.time() + 60, None)]
        self.assertEqual(report.find_owner(f"mount {world}", tests), "probably running")
        (world / ".test").write_text("owner")
        self.addCleanup((world / ".test").unlink)
        self.assertEqual(report.find_owner(f"netns {world.name}n1", tests), "owner")

    def test_a_process_names_its_test(self):
        pipe = subprocess.PIPE
        with subprocess.Popen("echo; read line", shell=True, stdin=pipe, stdout=pipe, env={"NEXTEST_TEST_NAME": "a"}) as child:
            child.stdout.readline()
            self.assertEqual(report.find_owner(f"process {child.pid} sh", []), "a")
