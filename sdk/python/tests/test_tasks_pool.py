"""The supervisor's decisions, with simulated children and a simulated clock. HQUEUE_TEST_SCALE multiplies the seeds."""

import math
import os
import random
import signal
from collections import deque

import pytest

from hqueue_sdk.tasks._channel import CANNOT_RUN, EXIT_SECONDS, Order, Report
from hqueue_sdk.tasks._pool import LONGEST_PAUSE_SECONDS, LONGEST_START_SECONDS, SPARE_SECONDS, Ending, Pool, Step

SEEDS = range(150 * int(os.environ.get("HQUEUE_TEST_SCALE", "1")))
TICK = 0.5
SLOTS = 4
DRAIN = 30
LONG = 200
LONGEST_START = 5
# A pause, a start that fails beside the old child, and another start.
LONGEST_STALL = LONGEST_PAUSE_SECONDS + 2 * LONGEST_START + 5
STORM = 600


class Child:
    def __init__(self, world, is_spare):
        self.world = world
        self.is_spare = is_spare
        self.is_loaded = False
        self.jobs_left = None
        self.ready_at = world.now + world.random.uniform(0, LONGEST_START)
        self.is_ready = False
        self.is_due = False
        self.has_failed = False
        self.takes_jobs = False
        self.leaves_at = None
        self.jobs = set()
        self.hung = 0
        self.finished = 0
        self.awaited = None
        self.orders = deque()
        self.reports = deque()

    def tick(self):
        """Returns its exit status once it has ended."""
        world = self.world
        if not self.is_ready:
            return self.start()
        for job in sorted(job for job in self.jobs if job[0] <= world.now):
            self.jobs.remove(job)
            if job[1] == "crash":
                world.excuse()
                return world.random.choice([0, 1, -9])
            self.hung += job[1] == "hang"
            self.finished += 1
        self.report()
        while self.orders:
            self.obey(self.orders.popleft())
        while self.takes_jobs and self.has_free_slot():
            self.jobs.add(world.next_job())
        is_over = self.leaves_at is not None and (not self.jobs or world.now >= self.leaves_at)
        return 0 if is_over else None

    def start(self):
        world = self.world
        if self.has_failed:
            return world.random.choice([0, 1, 78, -11])
        if world.now >= self.ready_at and not self.is_loaded:
            self.has_failed = world.is_broken or (world.port == "exclusive" and any(each.is_loaded for each in world.children.values()))
            self.is_loaded = not self.has_failed
            if self.is_loaded and self.is_spare:
                self.reports.append(Report.LOADED)
        if self.is_loaded and self.is_spare and self.orders:
            if self.orders.popleft() is Order.STOP:
                return 0
            self.is_spare = False
        if self.is_loaded and not self.is_spare:
            self.is_ready = True
            self.takes_jobs = True
            self.reports += [Report.HOLDS_PORT, Report.READY] if world.port else [Report.READY]
        return None

    def has_free_slot(self):
        return len(self.jobs) + self.hung < SLOTS

    def report(self):
        if not self.is_due and (self.hung or self.finished >= self.world.max_jobs):
            self.is_due = True
            self.reports.append(Report.DUE)
            self.obey(Order.PAUSE)
        jobs_left = self.world.max_jobs - self.finished
        if not self.is_due and jobs_left not in (self.jobs_left, math.inf):
            self.jobs_left = jobs_left
            self.reports.append(jobs_left)
        if self.awaited and self.jobs.isdisjoint(self.awaited[0]):
            self.reports.append(self.awaited[1])
            self.awaited = None
        if self.hung == SLOTS:
            self.reports.append(Report.BLOCKED)

    def obey(self, order):
        self.takes_jobs = order is Order.RESUME and self.leaves_at is None
        if order is Order.STOP:
            self.leaves_at = self.world.now + DRAIN
        elif order is Order.RETIRE:
            self.leaves_at = self.leaves_at or math.inf
        else:
            self.awaited = (set(self.jobs), Report.IDLE if order is Order.PAUSE else Report.CLEARED)


class World:
    """There is always a job waiting. Orders and reports take time, so they can cross."""

    def __init__(self, seed):
        self.random = random.Random(seed)
        choose = self.random.choice
        self.processes = choose([1, 1, 2, 4])
        self.port = choose([None, None, "exclusive", "shared"])
        self.max_jobs = choose([1, 5, 100, math.inf])
        self.weights = {"short": 100, "long": choose([0, 1, 10]), "hang": choose([0, 1]), "crash": choose([0, 0.1])}
        self.has_crashes = self.weights["crash"] > 0
        self.breakage = choose([0, 0.003])
        self.pool = Pool(self.processes, DRAIN)
        self.children = {}
        self.now = 0
        self.is_broken = False
        self.last_broken = -math.inf
        self.last_progress = 0
        self.signals = []

    def next_job(self):
        self.excuse()
        [kind] = self.random.choices(list(self.weights), list(self.weights.values()))
        return self.now + self.random.uniform(0, LONG if kind == "long" else 3), kind

    def excuse(self):
        self.last_progress = self.now

    def run(self, seconds):
        end = self.now + seconds
        while self.now < end and self.pool.exit_status is None:
            self.now += TICK
            self.is_broken ^= self.random.random() < self.breakage
            if self.is_broken:
                self.last_broken = self.now
            for child_id, action in self.pool.decide(self.now):
                self.carry_out(child_id, action)
            for child_id, child in list(self.children.items()):
                self.follow(child_id, child)
            self.check()

    def carry_out(self, child_id, action):
        if action in (Step.START, Step.START_SPARE):
            assert not self.signals
            assert action is Step.START or self.port != "exclusive", "a spare cannot get its port"
            self.children[child_id] = Child(self, is_spare=action is Step.START_SPARE)
        elif action is Step.KILL:
            is_forced = self.signals and self.signals[-1] - self.signals[0] >= 1
            assert is_forced or (self.signals and self.children[child_id].is_spare), "a healthy job is cut off"
            del self.children[child_id]
            self.pool.on_exit(child_id, -9, self.now)
        else:
            if child := self.children.get(child_id):
                assert action is not Order.STOP or self.signals or child.is_spare, "a healthy job is cut off"
                self.check_order(child, action)
                child.orders.append(action)

    def check_order(self, child, order):
        if order is Order.RETIRE and not self.has_crashes and child.hung < SLOTS:
            staying = [each for each in self.children.values() if each.is_ready and not each.leaves_at and Order.RETIRE not in each.orders]
            must_go_first = self.port or len(self.children) == 2 * self.processes
            assert len(staying) > self.processes or (must_go_first and not child.jobs), "capacity is given up"

    def follow(self, child_id, child):
        status = child.tick()
        while child.reports and (status is not None or self.random.random() < 0.9):
            report = child.reports.popleft()
            receive = self.pool.on_report if isinstance(report, Report) else self.pool.on_jobs_left
            receive(child_id, report, self.now)
        if status is not None:
            del self.children[child_id]
            self.pool.on_exit(child_id, status, self.now)

    def check(self):
        assert len(self.children) <= 2 * self.processes, "the memory is not bounded"
        staying = [each for each in self.children.values() if each.is_ready and not each.leaves_at]
        is_full = any(each.takes_jobs and each.jobs and not each.has_free_slot() for each in staying)
        if self.signals or is_full or (self.is_broken and not staying):
            self.excuse()
        assert self.now - self.last_progress <= LONGEST_STALL, "no job starts"
        if self.pool.exit_status is not None:
            assert not self.children, "a healthy job is cut off"
            assert self.signals or self.now - self.last_broken <= TICK, "the command has ended although a child could start"

    def send_signal(self):
        self.signals.append(self.now)
        self.pool.on_signal(signal.SIGTERM, self.now)

    def check_recovery(self):
        """Once the trouble is over, every due child is replaced."""
        self.weights = {"short": 1}
        self.max_jobs = math.inf
        self.is_broken = False
        self.breakage = 0
        self.run(LONG + 6 * LONGEST_PAUSE_SECONDS)
        if self.pool.exit_status is None:
            expected = 1 if self.port == "exclusive" else self.processes
            assert [each.is_due for each in self.children.values() if each.is_ready] == [False] * expected
            assert not any(each.is_spare for each in self.children.values()), "a spare keeps its memory"


def simulate(seed):
    world = World(seed)
    world.run(world.random.uniform(0, STORM))
    if seed % 2:
        world.check_recovery()
    if world.pool.exit_status is not None:
        assert world.pool.exit_status == 1
        return
    world.send_signal()
    gap = world.random.choice([0, 0.5, 5])
    world.run(gap)
    is_forced = gap > 1 and bool(world.children)
    if world.children:
        world.send_signal()
    world.run(TICK if is_forced else DRAIN + EXIT_SECONDS)
    assert world.pool.exit_status == (-signal.SIGTERM if is_forced else 0)


def test_jobs_keep_starting_and_no_healthy_one_is_cut_off():
    for seed in SEEDS:
        try:
            simulate(seed)
        except AssertionError as error:
            raise AssertionError(f"seed {seed}: {error}") from error


@pytest.mark.parametrize(
    ("name", "fault", "finding"),
    [
        ("Pool._review_paused", lambda pool, child, now: pool._retire(child, now), "capacity is given up|no job starts"),
        ("Pool._review_paused", lambda pool, child, now: None, "no job starts"),
        ("Pool._has_room", lambda pool: True, "not bounded"),
        ("REPEAT_SECONDS", 0, "cut off"),
    ],
)
def test_the_simulation_finds_a_planted_fault(monkeypatch, name, fault, finding):
    monkeypatch.setattr(f"hqueue_sdk.tasks._pool.{name}", fault)
    with pytest.raises(AssertionError, match=finding):
        test_jobs_keep_starting_and_no_healthy_one_is_cut_off()


def test_an_application_that_never_starts_ends_the_command():
    for seed in SEEDS:
        world = World(seed)
        world.is_broken = True
        world.breakage = 0
        world.run(2 * LONGEST_START)
        assert world.pool.exit_status == 1, seed


def reporting(pool, child, now, *reports):
    for report in reports:
        pool.on_report(child, report, now)
    return pool.decide(now)


@pytest.fixture
def replacing():
    """A pool whose idle child 0 has a port, and whose child 1 is starting."""
    pool = Pool(1, DRAIN)
    pool.decide(0)
    assert reporting(pool, 0, 0, Report.HOLDS_PORT, Report.READY, Report.DUE, Report.IDLE) == [(1, Step.START)]
    return pool


def test_a_port_that_was_shared_is_not_blamed_for_a_broken_deployment(replacing):
    assert reporting(replacing, 1, 1, Report.HOLDS_PORT, Report.READY) == [(0, Order.RETIRE)]
    replacing.on_exit(0, 0, 1)
    assert reporting(replacing, 1, 2, Report.DUE, Report.IDLE) == [(2, Step.START)]
    replacing.on_exit(2, 1, 3)
    assert replacing.decide(3) == [(1, Order.RESUME)]


def test_a_fixed_port_costs_one_failed_start_and_is_freed_soon(replacing):
    replacing.on_exit(1, 1, 1)
    assert replacing.decide(1) == [(0, Order.RETIRE)]
    assert replacing.decide(6) == [(0, Step.KILL)]
    replacing.on_exit(0, -9, 6)
    assert replacing.decide(6) == [(2, Step.START)]
    assert reporting(replacing, 2, 7, Report.HOLDS_PORT, Report.READY, Report.DUE, Report.IDLE) == [(2, Order.RETIRE)]


def test_a_replacement_that_is_stuck_gets_the_lock_and_is_tried_again_later(replacing):
    assert replacing.decide(LONGEST_PAUSE_SECONDS) == [(0, Order.RETIRE)]
    replacing.on_exit(0, 0, LONGEST_PAUSE_SECONDS)
    now = 0
    for child in (1, 2):
        now += LONGEST_START_SECONDS
        assert replacing.decide(now) == [(child, Step.KILL)]
        replacing.on_exit(child, -9, now)
        now += 2
        assert replacing.decide(now) == [(child + 1, Step.START)]


def counting(pool: Pool, child: int, now: float, jobs_left: int) -> list[tuple[int, Step | Order]]:
    pool.on_jobs_left(child, jobs_left, now)
    return pool.decide(now)


@pytest.fixture
def preparing() -> Pool:
    """A pool whose child 0 took 5 s to start and has finished ten jobs a second, and whose child 1 is a spare since second 15."""
    pool = Pool(1, DRAIN)
    pool.decide(0)
    reporting(pool, 0, 5, Report.READY)
    for second in range(10):
        assert counting(pool, 0, 5 + second, 200 - 10 * second) == []
    assert counting(pool, 0, 15, 100) == [(1, Step.START_SPARE)]
    return pool


@pytest.mark.parametrize("reports", [[], [Report.LOADED]])
def test_a_spare_attaches_only_at_the_limit(preparing: Pool, reports: list[Report]) -> None:
    assert reporting(preparing, 1, 20, *reports) == []
    assert reporting(preparing, 0, 25, Report.DUE) == [(1, Order.BEGIN)]
    assert reporting(preparing, 1, 25, Report.READY) == [(0, Order.RETIRE)]


def test_a_spare_is_dismissed_when_the_jobs_stop_and_another_starts_when_they_return(preparing: Pool) -> None:
    reporting(preparing, 1, 20, Report.LOADED)
    assert preparing.decide(15 + SPARE_SECONDS) == [(1, Order.STOP)]
    assert preparing.on_exit(1, 0, 100) is Ending.EXPECTED
    assert counting(preparing, 0, 1000, 99) == []
    assert counting(preparing, 0, 1001, 50) == [(2, Step.START_SPARE)]


@pytest.mark.parametrize("status", [1, CANNOT_RUN])
def test_a_failed_spare_leaves_an_ordinary_replacement(preparing: Pool, status: int) -> None:
    assert preparing.on_exit(1, status, 16) is Ending.FAILED_TO_START
    assert counting(preparing, 0, 24, 10) == []
    assert reporting(preparing, 0, 25, Report.DUE) == [(2, Step.START)]


def test_a_stop_does_not_wait_for_the_import_of_a_spare(preparing: Pool) -> None:
    preparing.on_signal(signal.SIGTERM, 16)
    assert preparing.decide(16) == [(0, Order.STOP), (1, Order.STOP)]
    assert preparing.decide(18) == [(1, Step.KILL)]


def test_a_child_that_was_ended_is_replaced_by_a_new_import(preparing: Pool) -> None:
    reporting(preparing, 1, 20, Report.LOADED)
    preparing.on_exit(0, 0, 21)
    assert preparing.decide(22) == [(1, Order.STOP), (2, Step.START)]


def test_a_port_that_was_shared_allows_a_spare(replacing: Pool) -> None:
    reporting(replacing, 1, 1, Report.HOLDS_PORT, Report.READY)
    replacing.on_exit(0, 0, 1)
    counting(replacing, 1, 1, 10)
    assert counting(replacing, 1, 2, 1) == [(2, Step.START_SPARE)]


def test_a_child_that_ignores_the_stop_is_killed():
    pool = Pool(1, DRAIN)
    [(child, _)] = pool.decide(0)
    pool.on_signal(signal.SIGTERM, 0)
    assert pool.decide(DRAIN) == [(child, Order.STOP)]
    assert pool.decide(DRAIN + EXIT_SECONDS) == [(child, Step.KILL)]
