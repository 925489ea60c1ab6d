"""A cluster of the release is upgraded one broker at a time, as docs/upgrading.md says, while shop.py keeps it busy."""

import json
import os
import socket
import subprocess
import sys
import threading
import tomllib
from collections import Counter, defaultdict
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any

import pytest
from cluster import run_zookeeper
from postgres import Postgres
from support import TIMEOUT, wait

from release import NEW_BIN, OLD_BIN, RELEASE

BROKERS = 3
# Enough keys that every partition has some.
KEYS = [f"customer-{number}" for number in range(24)]
# The settings of a developer's own cluster must not reach these programs.
ENVIRONMENT = {name: value for name, value in os.environ.items() if not name.startswith("HQUEUE_")}


class Broker:
    """A member of the cluster, which keeps its address and its data when its program is replaced."""

    def __init__(self, directory: Path, store: list[str], stack: ExitStack) -> None:
        # A bound socket that does not listen keeps the port from other processes while the broker is down.
        reservation = stack.enter_context(socket.socket())
        reservation.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        reservation.bind(("127.0.0.1", 0))
        self.address = f"127.0.0.1:{reservation.getsockname()[1]}"
        self._arguments = ["broker", *store, "--data", directory, "--listen", self.address, "--http", "127.0.0.1:0"]
        self._directory = directory
        self._stack = stack
        self._start(OLD_BIN, "old")

    def _start(self, program: Path, name: str) -> None:
        log = self._directory.with_suffix(f".{name}.log")
        self._process = start([program, *self._arguments], log, self._stack)

        def is_serving() -> bool:
            assert self._process.poll() is None, f"the broker has ended: see {log}"
            return "serving on" in log.read_text()

        wait(f"the broker at {self.address}", is_serving)

    def upgrade(self) -> None:
        self._process.terminate()
        assert self._process.wait(TIMEOUT) == 0
        self._start(NEW_BIN, "new")

    def program(self) -> Path:
        return Path(f"/proc/{self._process.pid}/exe").readlink()

    def run(self, *arguments: str, program: Path = NEW_BIN) -> list[Any]:
        """Runs a command through this broker, and returns its rows."""
        command = [program, *arguments, "--connect", self.address, "--format", "json"]
        output = subprocess.check_output(command, env=ENVIRONMENT, stdin=subprocess.DEVNULL, timeout=TIMEOUT)
        return [json.loads(line) for line in output.splitlines()]


class Shop:
    """The processes of shop.py, and the events that they record."""

    def __init__(self, directory: Path, brokers: list[Broker], stack: ExitStack) -> None:
        self.directory = directory
        self._stack = stack
        addresses = ",".join(broker.address for broker in brokers)
        self._variables = {"HQUEUE_CONNECT": f"hqueue://{addresses}", "PYTHONPATH": str(RELEASE / "sdk/python/src")}

    def start(self, command: str, name: str) -> subprocess.Popen[bytes]:
        program = [sys.executable, Path(__file__).with_name("shop.py"), command, *KEYS]
        return start(program, self.directory / f"{name}.log", self._stack, **self._variables)

    def events(self, name: str) -> dict[str, list[str]]:
        """The values of each key, in the order of their recording."""
        path = self.directory / name
        # The last line may still be incomplete.
        *lines, _ = (path.read_text() if path.exists() else "").split("\n")
        events = defaultdict(list)
        for key, value in (line.split(" ", 1) for line in lines):
            events[key].append(value)
        return dict(events)

    def wait_for_each(self, name: str, keys: list[str]) -> None:
        """Waits until each key has one more event of this name."""
        before = self.events(name)

        def has_grown() -> bool:
            now = self.events(name)
            return all(len(now.get(key, [])) > len(before.get(key, [])) for key in keys)

        wait(f"more events {name}", has_grown)

    def wait_for_all(self, name: str, expected: dict[str, list[str]]) -> None:
        """Waits until each expected event has happened at least once."""
        wait(f"all events {name}", lambda: not counted(expected) - counted(self.events(name)))


def counted(events: dict[str, list[str]]) -> Counter[tuple[str, str]]:
    return Counter((key, value) for key, values in events.items() for value in values)


def start(command: list[Any], log: Path, stack: ExitStack, **variables: str) -> subprocess.Popen[bytes]:
    """Starts a program in the directory of its log. It is killed after the test, whose report shows the end of the log."""
    stack.callback(lambda: print(f"== {log}", *log.read_text().splitlines()[-30:], sep="\n"))
    with log.open("w") as output:
        process = subprocess.Popen(
            command, cwd=log.parent, env=ENVIRONMENT | variables, stdin=subprocess.PIPE, stdout=output, stderr=output
        )
    stack.enter_context(process)
    stack.callback(process.kill)
    return process


def start_webhook(events: Path, stack: ExitStack) -> str:
    """Records each bill that it receives as shop.py does, and returns its URL."""

    class Receiver(BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            job = json.loads(self.rfile.read(int(self.headers["content-length"])))
            with events.open("ab", buffering=0) as file:
                file.write(f"{self.headers['hq-key']} {job['number']}\n".encode())
            self.send_response(204)
            self.end_headers()

        def log_message(self, *_: object) -> None:
            pass

    class Server(ThreadingHTTPServer):
        # All keys can connect at once.
        request_queue_size = 4 * len(KEYS)

    server = stack.enter_context(Server(("127.0.0.1", 0), Receiver))
    threading.Thread(target=server.serve_forever, daemon=True).start()
    stack.callback(server.shutdown)
    return f"http://127.0.0.1:{server.server_port}/"


@pytest.fixture
def stack() -> Iterator[ExitStack]:
    with ExitStack() as stack:
        yield stack


@pytest.fixture(params=["postgres", "zookeeper"])
def store(request: pytest.FixtureRequest, stack: ExitStack) -> list[str]:
    """The flags that make brokers a cluster. With ZooKeeper, they keep the messages in local logs."""
    if request.param == "postgres":
        return ["--postgres", stack.enter_context(closing(Postgres())).url]
    return ["--zookeeper", f"127.0.0.1:{stack.enter_context(run_zookeeper())}/hqueue"]


def wait_through_each(brokers: list[Broker], what: str, command: list[str], condition: Callable[[Any], bool]) -> None:
    """Waits until both command lines get the right answer from every broker. A command that fails is not repeated."""
    for broker in brokers:
        for program in (OLD_BIN, NEW_BIN):
            wait(f"{what} at {broker.address}, with {program}", lambda b=broker, p=program: condition(b.run(*command, program=p)[0]))


def all_are_online(status: dict[str, Any]) -> bool:
    states = [broker["state"] for broker in status["brokers"]]
    return states == ["online"] * BROKERS and not any(queue["offline"] for queue in status["queues"])


def all_brokers_deliver(status: dict[str, Any]) -> bool:
    partitions = status["partitions"]
    subscribers = {each["name"]: each for each in status["subscriptions"]}
    return (
        all(partition["state"] == "online" and partition["messages"] for partition in partitions)
        and len({partition["owner"] for partition in partitions}) == BROKERS
        and subscribers.keys() == {"tasks", "hook"}
        and all(each["delivered"] and len(each["checkpoints"]) == len(partitions) for each in subscribers.values())
    )


def check_that_it_works(brokers: list[Broker], shop: Shop) -> None:
    wait_through_each(brokers, "all brokers", ["status"], all_are_online)
    wait_through_each(brokers, "deliveries by all brokers", ["status", "shop"], all_brokers_deliver)
    for name in ("billed", "hooked", "reminded", "refunds"):
        shop.wait_for_each(name, KEYS)
    shop.wait_for_each("ticked", ["tick"])
    wait_for_dead_letters(brokers[-1], shop.events("refunds"))


def dead_letters(broker: Broker) -> Counter[tuple[str, str]]:
    letters = broker.run("dlq", "list", "shop", "tasks")
    assert all(letter["topic"] == "refund" and "the bank is closed" in letter["last_error"] for letter in letters), letters
    return Counter((letter["headers"]["hq-key"], str(json.loads(letter["value"])["number"])) for letter in letters)


def wait_for_dead_letters(broker: Broker, refunds: dict[str, list[str]]) -> None:
    wait("the dead letters", lambda: not counted(refunds) - dead_letters(broker))


def check_the_repairs(broker: Broker, shop: Shop) -> None:
    """Cancels and retries jobs that the release has stored, and has every dead letter run."""
    postponed = shop.events("postponed")
    [to_cancel], [to_retry] = postponed["to-cancel"], postponed["to-retry"]
    broker.run("cancel", "shop", to_cancel)
    [cancelled] = broker.run("job", "shop", to_cancel)
    assert (cancelled["state"], cancelled["reason"]) == ("skipped", "cancelled")
    broker.run("retry", "shop", to_retry)
    shop.wait_for_all("reminded", {"to-retry": ["0"]})

    (shop.directory / "repaired").touch()
    refunds = shop.events("refunds")
    broker.run("retry", "shop", "--key", KEYS[0], "--yes")
    shop.wait_for_all("refunded", {KEYS[0]: refunds[KEYS[0]]})
    wait("the retried letters to go", lambda: all(key != KEYS[0] for key, _ in dead_letters(broker)))
    broker.run("dlq", "redrive", "shop", "tasks", "--yes")
    assert not dead_letters(broker)


def test_a_rolling_upgrade_loses_and_repeats_nothing(store: list[str], stack: ExitStack, tmp_path: Path) -> None:
    version = tomllib.loads((RELEASE / "Cargo.toml").read_text())["workspace"]["package"]["version"]
    assert version in subprocess.check_output([OLD_BIN, "--version"], text=True).split(), "HQUEUE_OLD_BIN is not the release"

    brokers = [Broker(tmp_path / f"broker-{number}", store, stack) for number in range(BROKERS)]
    wait_through_each(brokers, "all brokers", ["status"], all_are_online)
    brokers[0].run("create", "shop", "--partitions", str(2 * BROKERS), "--dedup-window", "1h", program=OLD_BIN)
    webhook = start_webhook(tmp_path / "hooked", stack)
    brokers[0].run("add_subscriber", "shop", "hook", "--address", webhook, "--topic", "bill", "--ordering", "key", program=OLD_BIN)
    shop = Shop(tmp_path, brokers, stack)
    workers = [shop.start("work", f"worker-{number}") for number in range(2)]
    producer = shop.start("produce", "producer")
    check_that_it_works(brokers, shop)

    for upgraded, broker in enumerate(brokers, 1):
        broker.upgrade()
        assert [each.program() for each in brokers] == [NEW_BIN] * upgraded + [OLD_BIN] * (BROKERS - upgraded)
        check_that_it_works(brokers, shop)
        kinds = [problem["kind"] for problem in broker.run("status")[0]["problems"]]
        assert ("upgrading" in kinds) == (upgraded < BROKERS)

    producer.communicate(timeout=TIMEOUT)
    assert producer.returncode == 0
    assert shop.start("repeat", "repeater").wait(TIMEOUT) == 0
    bills, reminders, refunds = map(shop.events, ("bills", "reminders", "refunds"))
    shop.wait_for_all("billed", bills)
    shop.wait_for_all("hooked", bills)
    shop.wait_for_all("reminded", reminders)
    wait_for_dead_letters(brokers[0], refunds)
    assert dead_letters(brokers[0]) == counted(refunds)
    check_the_repairs(brokers[0], shop)

    # A repeat could still be on its way until the brokers have nothing left, and the workers have drained.
    wait("no lag", lambda: not any(each["lag_messages"] for each in brokers[0].run("status", "shop")[0]["subscriptions"]))
    for worker in workers:
        worker.terminate()
        assert worker.wait(TIMEOUT) == 0
    assert shop.events("billed") == bills
    assert shop.events("hooked") == bills
    assert counted(shop.events("reminded")) == counted(reminders | {"to-retry": ["0"]})
    assert counted(shop.events("refunded")) == counted(refunds)
    ticks = shop.events("ticked")["tick"]
    assert ticks == sorted(set(ticks))
    assert all(Path(path).is_relative_to(RELEASE) for path in shop.events("sdk")["path"])
