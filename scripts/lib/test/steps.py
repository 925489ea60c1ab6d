"""Runs the steps of scripts/test, which describes the table: steps.py TABLE SCRIPT [--core | --ci | --all] [--resume] [STEP...]

A step is the command `SCRIPT --step NAME`, with the tier whose tests it runs in $HQUEUE_TEST_TIER.
It may leave JUnit XML files in the directory $HQUEUE_TEST_REPORTS.
"""

import signal
import sys
import tempfile
import threading
import time
from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path
from xml.etree import ElementTree

from excerpt import Excerpt
from processes import POLL_SECONDS, Process, say, scale
from results import Results

SLOWEST_TESTS = 20
# Each tier includes those before it.
TIERS = ("core", "ci", "all")
PASSED = ("passed", "passed earlier")


@dataclass
class Step:
    name: str
    # The first is the smallest that runs it. It runs more tests in each of the others.
    tiers: list[str]
    lane: str
    deadline: float
    after: list[str]
    process: Process | None = None
    began: float = 0
    seconds: float = 0
    # It is empty until the step has ended.
    outcome: str = ""
    excerpt: Excerpt = field(default_factory=Excerpt)

    def tier_within(self, tier: str) -> str:
        """Returns the tier whose tests the step runs, in a run of this tier."""
        included = TIERS[: TIERS.index(tier) + 1]
        return next((own for own in reversed(self.tiers) if own in included), self.tiers[0])

    def on_line(self, line: str) -> None:
        self.excerpt.read(line)
        say(f"[{self.name}] {line}")


def parse(table: str) -> list[Step]:
    steps: list[Step] = []
    for name, tiers, lane, seconds, *after in filter(None, map(str.split, table.splitlines())):
        # A step can wait only for earlier rows, so there is no cycle.
        if unknown := set(after) - {step.name for step in steps}:
            sys.exit(f"the step {name} comes after {', '.join(unknown)}, which must be above it in the table")
        steps.append(Step(name, tiers.split(","), lane, float(seconds) * scale(), after))
    return steps


def split_arguments(arguments: tuple[str, ...]) -> tuple[str, set[str]]:
    """Returns the tier and the named steps. Steps that are named without a tier run in full."""
    if arguments and arguments[0] in [f"--{tier}" for tier in TIERS]:
        return arguments[0].removeprefix("--"), set(arguments[1:])
    return "all" if arguments else "core", set(arguments)


def select(steps: list[Step], tier: str, names: set[str]) -> list[Step]:
    if not names:
        return [step for step in steps if TIERS.index(step.tiers[0]) <= TIERS.index(tier)]
    if unknown := names - {step.name for step in steps}:
        print(f"unknown step: {' '.join(unknown)}\nthe steps are: {' '.join(step.name for step in steps)}", file=sys.stderr)
        sys.exit(2)
    if any("build" in step.after for step in steps if step.name in names):
        names.add("build")
    # Without the steps that install for them, they could race to install the same thing.
    for step in steps:
        step.lane = "selected"
    return [step for step in steps if step.name in names]


class Run:
    def __init__(self, steps: list[Step], tier: str, script: str, reports: Path) -> None:
        self.tier = tier
        self.steps = steps
        self.script = script
        self.reports = reports
        self.results = Results()
        self.began = time.monotonic()

    def resume(self) -> None:
        remaining = [step for step in self.steps if not self.results.has_passed(step.name, step.tier_within(self.tier))]
        # Another tree may have been built since then.
        needs_build = any("build" in step.after for step in remaining)
        for step in self.steps:
            if step not in remaining and not (step.name == "build" and needs_build):
                step.outcome = "passed earlier"
                say(f"== {step.name} {step.outcome}")

    def now(self) -> float:
        return time.monotonic() - self.began

    def start(self, step: Step) -> None:
        step.began = self.now()
        say(f"== {step.name} starts at {step.began:.0f} s")
        reports = self.reports / step.name
        reports.mkdir()
        priority = ["nice", "-n", "19"] if step.lane == "idle" else []
        command = [*priority, self.script, "--step", step.name]
        environment = {"HQUEUE_TEST_REPORTS": str(reports), "HQUEUE_TEST_TIER": step.tier_within(self.tier)}
        step.process = Process(command, environment, step.on_line)

    def end(self, step: Step, process: Process, outcome_if_running: str) -> None:
        step.seconds = self.now() - step.began
        was_running = process.is_running()
        outcome = "passed" if process.finish() == 0 else "FAILED"
        step.outcome = outcome_if_running if was_running else outcome
        self.results.record(step.name, step.tier_within(self.tier), step.outcome)
        say(f"== {step.name} {step.outcome} after {step.seconds:.0f} s")

    def advance(self, step: Step) -> None:
        """Takes the first step of a lane that has not ended."""
        if step.process:
            if not step.process.is_running() or self.now() - step.began > step.deadline:
                self.end(step, step.process, "TIMED OUT")
            return
        earlier = {other.name: other.outcome for other in self.steps if other.name in step.after}
        if earlier.get("build") not in (None, "", "passed"):
            step.outcome = "not run"
        elif all(earlier.values()):
            self.start(step)

    def run(self, interrupted: threading.Event) -> None:
        try:
            while not interrupted.is_set() and (remaining := [step for step in self.steps if not step.outcome]):
                for step in {step.lane: step for step in reversed(remaining)}.values():
                    self.advance(step)
                time.sleep(POLL_SECONDS)
        finally:
            for step in self.steps:
                if step.process and not step.outcome:
                    self.end(step, step.process, "INTERRUPTED")

    def tests(self) -> Iterator[tuple[float, str, bool]]:
        """Yields the duration and the name of each test, and whether it failed."""
        for report in sorted(self.reports.rglob("*.xml")):
            step = report.relative_to(self.reports).parts[0]
            try:
                cases = ElementTree.parse(report).iter("testcase")
            except ElementTree.ParseError:
                say(f"the report {report.name} of {step} is incomplete")
                continue
            for case in cases:
                name = f"[{step}] {case.get('classname')} {case.get('name')}"
                yield float(case.get("time", "0").replace(",", "")), name, any(part.tag in ("failure", "error") for part in case)

    def summarize(self) -> bool:
        """Returns whether every step has passed."""
        tests = list(self.tests())
        if tests:
            say("\n== the slowest tests")
        for seconds, name, _ in sorted(tests, reverse=True)[:SLOWEST_TESTS]:
            say(f"{seconds:7.1f} s  {name}")
        say(f"\n== done after {self.now():.0f} s\n{'step':14}{'start':>8}{'time':>8}")
        for step in self.steps:
            times = f"{step.began:6.0f} s{step.seconds:6.0f} s" if step.process else ""
            say(f"{step.name:14}{times:16}  {step.outcome or 'not run'}")
        for step in self.steps:
            if step.process and step.outcome != "passed":
                say("\n  ".join([f"== from the output of {step.name}", *step.excerpt.lines()]))
        for _, name, has_failed in tests:
            if has_failed:
                say(f"FAILED: {name}")
        unfinished = [step.name for step in self.steps if step.outcome not in PASSED]
        if unfinished:
            say(f"repeat with: scripts/test --{self.tier} {' '.join(unfinished)}")
        return not unfinished


def main(table: str, script: str, *arguments: str) -> int:
    tier, names = split_arguments(tuple(argument for argument in arguments if argument != "--resume"))
    steps = select(parse(table), tier, names)
    interrupted = threading.Event()
    for number in (signal.SIGINT, signal.SIGTERM):
        signal.signal(number, lambda *_: interrupted.set())
    with tempfile.TemporaryDirectory(prefix="hqueue-reports-") as reports:
        run = Run(steps, tier, script, Path(reports))
        if "--resume" in arguments:
            run.resume()
        run.run(interrupted)
        return 0 if run.summarize() else 1


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
