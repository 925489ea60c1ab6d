"""Tests the deadlines and the scheduling in scripts/lib/test, with real test programs that hang and with stand-ins for the steps."""

import os
import signal
import subprocess
import sys
import tempfile
import time
import unittest
from pathlib import Path
from xml.etree import ElementTree

LIBRARY = Path(__file__).resolve().parents[2] / "scripts/lib/test"
PATIENCE = 120

RUST_TESTS = r"""
#[test] fn a_hangs() {
    let child = std::process::Command::new("sleep").arg("600").spawn().unwrap();
    std::fs::write("child", child.id().to_string()).unwrap();
    loop { std::thread::park(); }
}
#[test] fn b_fails() { println!("the broker's log"); panic!("the reason"); }
#[test] fn c_passes() { std::process::Command::new("printf").arg("no line end").status().unwrap(); }
#[test] #[ignore] fn d_exits() { std::process::exit(3); }
"""

STEPS = r"""#!/usr/bin/env bash
echo "$2" >>started
case $2 in
  left) touch left; until [ -e right ]; do sleep 0.05; done; touch left-ended ;;
  right) touch right; until [ -e left ]; do sleep 0.05; done ;;
  later) test -e left-ended ;;
  hangs) sleep 600 & echo $! >pid; mv pid child; wait ;;
  fails) echo '<testsuite><testcase classname="c" name="bad" time="1"><failure/></testcase></testsuite>' >"$HQUEUE_TEST_REPORTS/r.xml"; exit 1 ;;
  node) printf '✖ bad\n✔ good\n✖ failing tests:\n✖ bad\n\n  the reason\n'; seq 100; exit 1 ;;
  go) printf -- '--- FAIL: TestBad\n'; seq 100; exit 1 ;;
  unknown) seq 100; echo 'no such tool'; exit 1 ;;
  build) test ! -e broken ;;
  flaky) test ! -e unlucky ;;
  edits) echo edited >source ;;
  tier) echo "tier is $HQUEUE_TEST_TIER" ;;
  priority) echo "nice $(nice)" ;;
  times)
    cases=$(for n in {1..30}; do echo "<testcase classname='c' name='t$n' time='$n'/>"; done)
    echo "<testsuite>$cases</testsuite>" >"$HQUEUE_TEST_REPORTS/r.xml" ;;
esac
"""


class Case(unittest.TestCase):
    def setUp(self):
        directory = tempfile.TemporaryDirectory()
        self.addCleanup(directory.cleanup)
        self.path = Path(directory.name)
        self.environment = {**os.environ, "HQUEUE_TEST_SCALE": "1", "HQUEUE_TEST_REPORTS": directory.name, "CARGO_TARGET_DIR": "target"}

    def launch(self, script, *arguments):
        command = [sys.executable, LIBRARY / script, *arguments]
        return subprocess.Popen(command, cwd=self.path, env=self.environment, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)

    def check(self, process, code, *texts):
        output = process.communicate(timeout=PATIENCE)[0]
        self.assertEqual(process.returncode, code, output)
        for text in texts:
            self.assertIn(text, output)
        return output

    def wait(self, condition):
        deadline = time.monotonic() + PATIENCE
        while not condition():
            self.assertLess(time.monotonic(), deadline)
            time.sleep(0.05)

    def assert_child_ends(self):
        stat = Path("/proc", (self.path / "child").read_text().strip(), "stat")

        def has_ended():
            try:
                return stat.read_text().split()[2] == "Z"
            except OSError:
                return True

        self.wait(has_ended)


class Libtest(Case):
    @classmethod
    def setUpClass(cls):
        directory = tempfile.TemporaryDirectory()
        cls.addClassCleanup(directory.cleanup)
        cls.program = Path(directory.name, "deps/planted-0123")
        cls.program.parent.mkdir()
        subprocess.run(["rustc", "--test", "-", "-o", cls.program], input=RUST_TESTS, text=True, check=True)

    def test_a_hang_is_named_and_hides_no_other_result(self):
        self.environment.update(HQUEUE_TEST_DEADLINE="2.5", HQUEUE_TEST_SCALE="2", RUST_BACKTRACE="0")
        self.check(
            self.launch("libtest.py", self.program, "--test-threads=2"),
            1,
            "test planted a_hangs has not ended within 5 s",
            "test planted b_fails failed\nthe broker's log",
            "the reason",
            "planted: 1 passed, 2 failed, 1 ignored, 0 not run",
        )
        self.assert_child_ends()
        cases = ElementTree.parse(next(self.path.glob("*.xml"))).iter("testcase")
        self.assertEqual({case.get("name"): len(case) for case in cases}, {"a_hangs": 1, "b_fails": 1, "c_passes": 0})

    def test_passing_tests_pass(self):
        self.check(self.launch("libtest.py", self.program, "passes"), 0, "planted: 1 passed, 0 failed")

    def test_a_program_that_exits_fails_its_running_test(self):
        self.check(self.launch("libtest.py", self.program, "--ignored"), 1, "d_exits was running when the program ended with 3")


class StepsCase(Case):
    def steps(self, table, *arguments):
        script = self.path / "steps"
        script.write_text(STEPS)
        script.chmod(0o755)
        (self.path / "started").write_text("")
        return self.launch("steps.py", table, script, *arguments)

    def started(self):
        return (self.path / "started").read_text().split()


class Steps(StepsCase):
    def test_lanes_run_side_by_side_and_wait_where_told(self):
        table = "left core a 60\nright core b 60\nlater core c 60 left\npriority core idle 60"
        self.check(self.steps(table), 0, "[priority] nice 19")

    def test_neither_a_failure_nor_a_hang_stops_other_steps(self):
        table = "hangs core a 3\nfails core a 60\nlast core b 60 hangs fails"
        texts = ("hangs TIMED OUT", "last passed", "FAILED: [fails] c bad", "repeat with: scripts/test --core hangs fails\n")
        self.check(self.steps(table), 1, *texts)
        self.assert_child_ends()

    def test_the_summary_repeats_why_each_step_failed(self):
        output = self.check(self.steps("node core a 60\ngo core a 60\nunknown core a 60\ntier core a 60"), 1)
        summary = output.partition("== done")[2]
        for text in ("of node\n  ✖ bad\n  the reason\n", "of go\n  --- FAIL: TestBad\n", "  100\n  no such tool\n"):
            self.assertIn(text, summary)
        for text in ("good", "\n  50\n", "tier is"):
            self.assertNotIn(text, summary)

    def test_a_failed_build_stops_only_what_needs_it(self):
        (self.path / "broken").touch()
        self.check(self.steps("build core a 60\ntests core b 60 build\nlint core a 60"), 1, "scripts/test --core build tests\n")
        self.assertEqual(self.started(), ["build", "lint"])

    def test_steps_are_selected(self):
        table = "build core a 60\nsmall ci a 60\nlarge all a 60 build small"
        for arguments, started in [
            ([], "build"),
            (["--ci"], "build small"),
            (["--all"], "build small large"),
            (["large"], "build large"),
            (["--ci", "small"], "small"),
        ]:
            self.check(self.steps(table, *arguments), 0)
            self.assertEqual(self.started(), started.split())
        self.check(self.steps(table, "lage"), 2, "unknown step: lage", "build small large")

    def test_a_step_knows_its_tier(self):
        for arguments, tier in [([], "core"), (["--ci"], "ci"), (["tier"], "all"), (["--core", "tier"], "core")]:
            self.check(self.steps("tier core,ci,all a 60", *arguments), 0, f"tier is {tier}")

    def test_a_step_is_told_only_the_tiers_in_its_row(self):
        for tiers, arguments, tier in [("core,all", ["--ci"], "core"), ("core,ci", ["--all"], "ci"), ("ci,all", ["--core", "tier"], "ci")]:
            self.check(self.steps(f"tier {tiers} a 60", *arguments), 0, f"tier is {tier}")

    def test_the_twenty_slowest_tests_are_listed(self):
        output = self.check(self.steps("times core a 60"), 0)
        self.assertEqual([line.split()[-1] for line in output.splitlines() if "[times] c" in line], [f"t{n}" for n in range(30, 10, -1)])

    def test_an_interrupted_run_ends_its_steps_and_reports(self):
        process = self.steps("first core a 60\nhangs core a 600\nlast core a 60")
        self.wait((self.path / "child").exists)
        process.send_signal(signal.SIGTERM)
        self.check(process, 1, "hangs INTERRUPTED", "scripts/test --core hangs last\n")
        self.assert_child_ends()


class Resume(StepsCase):
    def setUp(self):
        super().setUp()
        (self.path / ".gitignore").write_text("*\n!source*\n")
        self.source = self.path / "source"
        self.source.write_text("first")
        self.git("init")
        self.git("add", "source")

    def git(self, *arguments):
        subprocess.run(["git", *arguments], cwd=self.path, check=True, capture_output=True)

    def ran(self, table, *arguments, code=0):
        self.check(self.steps(table, *arguments), code)
        return " ".join(self.started())

    def test_only_the_latest_failures_are_repeated_after_the_build(self):
        table = "build core a 60\ngood core a 60 build\nflaky core b 60 build good"
        self.ran(table)
        (self.path / "unlucky").touch()
        self.assertEqual(self.ran(table, code=1), "build good flaky")
        (self.path / "unlucky").unlink()
        self.assertEqual(self.ran(table, "--resume"), "build flaky")
        self.assertEqual(self.ran(table, "--resume"), "")

    def test_an_interrupted_run_continues(self):
        for arguments, started in [([], ["first", "hangs"]), (["--resume"], ["hangs"])]:
            process = self.steps("first core a 60\nhangs core a 600", *arguments)
            self.wait((self.path / "child").exists)
            process.terminate()
            self.check(process, 1)
            self.assertEqual(self.started(), started)
            (self.path / "child").unlink()

    def test_files_settings_and_the_tier_count_but_staging_does_not(self):
        table = "one core,ci a 60"
        self.ran(table)
        for change in (
            lambda: self.source.write_text("other"),
            lambda: self.source.chmod(0o755),
            (self.path / "source-untracked").touch,
            self.source.unlink,
            lambda: self.environment.update(HQUEUE_TEST_SCALE="2"),
        ):
            change()
            self.assertEqual(self.ran(table, "--resume"), "one")
        self.assertEqual(self.ran(table, "--resume", "--ci"), "one")
        self.git("add", ".")
        self.assertEqual(self.ran(table, "--ci", "--resume"), "")

    def test_a_larger_tier_repeats_only_the_steps_that_run_more_tests_in_it(self):
        table = "same ci a 60\nlarger ci,all a 60\nnew all a 60"
        self.assertEqual(self.ran(table, "--ci"), "same larger")
        self.assertEqual(self.ran(table, "--all", "--resume"), "larger new")

    def test_a_step_during_which_the_tree_changed_counts_for_neither_tree(self):
        for text in ("first", "first", "edited\n"):
            self.source.write_text(text)
            self.assertEqual(self.ran("edits core a 60", "--resume"), "edits")

    def test_nothing_is_skipped_outside_a_repository(self):
        (self.path / ".git").rename(self.path / "former")
        self.assertEqual([self.ran("one core a 60", "--resume") for _ in range(2)], ["one", "one"])


class Seeded(Case):
    def test_the_scale_is_followed_through_helpers_aliases_and_macros(self):
        for name, source in {
            "lib": 'pub fn scale() {\n    var("HQUEUE_TEST_SCALE")\n}',
            "helper": "pub(super) fn seeds(\n    count: u32,\n) {\n    first();\n\n    scale()\n}",
            "mixed": "use super::seeds;\n#[test]\nfn plain() {\n    // No seeds.\n}\n#[tokio::test]\nasync fn random() {\n    seeds(1)\n}",
            "alias": "use super::seeds as many;\nmod tests {\n    #[test]\n    fn renamed() {\n        many(1)\n    }\n}",
            "generated": "macro_rules! case {\n    ($name:ident) => { #[test] fn $name() { seeds(1) } };\n}\ncase!(one);",
        }.items():
            (self.path / f"{name}.rs").write_text(source)
        self.assertEqual(self.check(self.launch("seeded.py", self.path), 0).splitlines(), ["generated::", "random", "renamed"])
