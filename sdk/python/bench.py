"""Measures the Python SDK, and optionally confluent-kafka, and prints JSON.

Throughput: one process produces keyed 1 KiB messages as fast as it can while another consumes them, and the rate is the consumer's.
Slow listeners: the share of `concurrency` that a listener of 5 ms reaches on a backlog.
Many queues (with --queues): one client sends single messages at a fixed rate and consumes them, over N partitions and then over N queues.
Single puts (with --puts): the CPU time and the rate of the blocking `put`, beside the same bytes on a plain socket.
"""

import argparse
import contextlib
import itertools
import json
import multiprocessing
import os
import socket
import statistics
import struct
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from multiprocessing.synchronize import Event

import hqueue_sdk
from hqueue_sdk import _encode, _put
from hqueue_sdk.testing import Broker

PARTITIONS = 4
CONCURRENCY = 16
HANDLER_SECONDS = 0.005
DRAIN_SECONDS = 30
PUT_ROUNDS = 5
STAMP = struct.Struct("d")
VALUE = os.urandom(1024)
KEYS = [f"key-{n}" for n in range(1000)]


class Meter:
    """Counts from any thread."""

    def __init__(self) -> None:
        self.count = itertools.count()

    def tick(self, _message: object) -> None:
        next(self.count)

    def rate(self, warm_up: float, seconds: float, sleep: Callable[[float], object] = time.sleep) -> float:
        sleep(warm_up)
        first, started = next(self.count), time.monotonic()
        sleep(seconds)
        return (next(self.count) - first - 1) / (time.monotonic() - started)


@contextlib.contextmanager
def producing(produce: Callable[[str, str, Event], None], address: str, queue: str) -> Iterator[None]:
    context = multiprocessing.get_context("spawn")
    stop = context.Event()
    process = context.Process(target=produce, args=(address, queue, stop))
    process.start()
    try:
        yield
    finally:
        stop.set()
        process.join()
    if process.exitcode != 0:
        raise RuntimeError("the producer failed")


def produce_hqueue(url: str, queue: str, stop: Event) -> None:
    with hqueue_sdk.connect(url) as client, client.queue(queue).producer() as producer:
        while not stop.is_set():
            for key in KEYS:
                producer.send("t", VALUE, key=key)


def hqueue_throughput(warm_up: float, seconds: float) -> float:
    meter = Meter()
    with Broker() as broker, hqueue_sdk.connect(broker.url) as client:
        broker.create_queue("q", PARTITIONS)
        with client.queue("q").subscribe("s", meter.tick), producing(produce_hqueue, broker.url, "q"):
            return meter.rate(warm_up, seconds)


def slow_share(ordering: str, partitions: int, warm_up: float, seconds: float) -> float:
    meter = Meter()

    def handle(message: hqueue_sdk.Message) -> None:
        time.sleep(HANDLER_SECONDS)
        meter.tick(message)

    ideal = CONCURRENCY / HANDLER_SECONDS
    with Broker() as broker, hqueue_sdk.connect(broker.url) as client:
        broker.create_queue("q", partitions)
        broker.run("add_subscriber", "q", "s", "--ordering", ordering, "--from", "earliest")
        with client.queue("q").producer() as producer:
            for n in range(round(2 * ideal * (warm_up + seconds))):
                producer.send("t", VALUE, key=KEYS[n % len(KEYS)], partition=n % partitions)
        with client.queue("q").subscribe("s", handle, concurrency=CONCURRENCY):
            return meter.rate(warm_up, seconds) / ideal


def spread(queues: int, partitions: int, rate: int, warm_up: float, seconds: float) -> dict[str, float]:
    """Measures the time from when a message is due until its listener runs, and this process's CPU time."""
    latencies: list[float] = []

    def handle(message: hqueue_sdk.Message) -> None:
        latencies.append(time.monotonic() - STAMP.unpack_from(message.value)[0])

    def run(duration: float) -> None:
        latencies.clear()
        started, count = time.monotonic(), round(rate * duration)
        for n in range(count):
            due = started + n / rate
            if (early := due - time.monotonic()) > 0:
                time.sleep(early)
            producers[n % queues].send("t", STAMP.pack(due) + VALUE[STAMP.size :], partition=n % partitions)
        while len(latencies) < count:
            if time.monotonic() > started + duration + DRAIN_SECONDS:
                raise RuntimeError(f"only {len(latencies)} of {count} messages arrived")
            time.sleep(0.01)

    with Broker() as broker, hqueue_sdk.connect(broker.url, max_concurrency=CONCURRENCY) as client:
        producers = []
        for number in range(queues):
            queue = client.ensure_queue(f"q{number}", partitions=partitions, ttl=3600)
            queue.subscribe("s", handle, start="earliest")
            producers.append(queue.producer())
        run(warm_up)
        cpu_before = time.process_time()
        run(seconds)
        cpu = time.process_time() - cpu_before
    percentiles = statistics.quantiles(latencies, n=100)
    return {
        "p50_ms": round(1e3 * percentiles[49], 2),
        "p99_ms": round(1e3 * percentiles[98], 2),
        "cpu_us_per_message": round(1e6 * cpu / len(latencies)),
    }


def measure_puts(puts: list[Callable[[], object]], seconds: float) -> tuple[float, float]:
    """Calls each function in a loop on its own thread. Returns this process's CPU microseconds per call, and the calls per second."""

    def repeat(put: Callable[[], object]) -> int:
        count = 0
        while time.monotonic() < end:
            put()
            count += 1
        return count

    end = time.monotonic() + seconds
    cpu_before = time.process_time()
    with ThreadPoolExecutor(len(puts)) as pool:
        count = sum(pool.map(repeat, puts))
    return 1e6 * (time.process_time() - cpu_before) / count, count / seconds


def single_puts(callers: int, warm_up: float, seconds: float) -> dict[str, float]:
    """The medians of alternating rounds."""
    request = _encode.call("publish", _put.encode("q", "t", VALUE, None, None, None, None, None, None))
    with Broker() as broker, hqueue_sdk.connect(broker.url) as client, contextlib.ExitStack() as sockets:
        queue = client.ensure_queue("q", partitions=PARTITIONS, ttl=3600)

        def plain_put() -> Callable[[], object]:
            host, port = broker.url.removeprefix("hqueue://").split(":")
            plain = sockets.enter_context(socket.create_connection((host, int(port))))
            plain.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)

            def put() -> None:
                plain.sendall(request)
                plain.recv(4096)

            return put

        with_sdk: list[Callable[[], object]] = [lambda: queue.put("t", VALUE)] * callers
        with_socket = [plain_put() for _ in range(callers)]
        measure_puts(with_sdk, warm_up)
        rounds = [(*measure_puts(with_sdk, seconds / PUT_ROUNDS), *measure_puts(with_socket, seconds / PUT_ROUNDS)) for _ in range(PUT_ROUNDS)]
    names = ("cpu_us", "puts_per_second", "socket_cpu_us", "socket_puts_per_second")
    return {name: round(statistics.median(column)) for name, column in zip(names, zip(*rounds, strict=True), strict=True)}


def produce_kafka(bootstrap: str, topic: str, stop: Event) -> None:
    from confluent_kafka import Producer

    producer = Producer({"bootstrap.servers": bootstrap, "enable.idempotence": True, "linger.ms": 5, "queue.buffering.max.kbytes": 32768})
    while not stop.is_set():
        for key in KEYS:
            while True:
                try:
                    producer.produce(topic, VALUE, key)
                    break
                except BufferError:
                    producer.poll(0.001)
        producer.poll(0)
    producer.flush()


def kafka_throughput(bootstrap: str, warm_up: float, seconds: float) -> float:
    from confluent_kafka import Consumer
    from confluent_kafka.admin import AdminClient, NewTopic

    topic, meter, admin = f"bench-{os.urandom(4).hex()}", Meter(), AdminClient({"bootstrap.servers": bootstrap})
    # HQueue syncs every batch too.
    admin.create_topics([NewTopic(topic, PARTITIONS, 1, config={"flush.messages": "1"})])[topic].result()
    consumer = Consumer({"bootstrap.servers": bootstrap, "group.id": topic, "auto.offset.reset": "earliest", "fetch.queue.backoff.ms": 5})
    consumer.subscribe([topic])

    def consume(duration: float) -> None:
        end = time.monotonic() + duration
        while time.monotonic() < end:
            for message in consumer.consume(1000, 0.1):
                meter.tick(message.value())

    try:
        # Joining the group takes seconds, in which a backlog would build up.
        while not consumer.assignment():
            consume(0.1)
        with producing(produce_kafka, bootstrap, topic):
            return meter.rate(warm_up, seconds, consume)
    finally:
        consumer.close()
        admin.delete_topics([topic])[topic].result()


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, epilog="The broker is $HQUEUE_BIN, with its data under $TMPDIR.")
    parser.add_argument("--seconds", type=float, default=5, help="length of each measurement")
    parser.add_argument("--warm-up", type=float, default=2, help="seconds before each measurement")
    parser.add_argument("--kafka", metavar="HOST:PORT", help="also measure confluent-kafka against this broker")
    parser.add_argument("--kafka-warm-up", type=float, default=18, help="seconds for Kafka's JVM to warm up")
    parser.add_argument("--queues", type=int, metavar="N", help="only compare N queues with N partitions of one queue")
    parser.add_argument("--rate", type=int, default=2000, help="messages per second with --queues")
    parser.add_argument("--puts", action="store_true", help="only measure single blocking puts")
    options = parser.parse_args()
    times = (options.warm_up, options.seconds)
    if options.puts:
        print(json.dumps({f"callers_{callers}": single_puts(callers, *times) for callers in (1, CONCURRENCY)}))
        return
    if options.queues:
        shapes = {"partitions": (1, options.queues), "queues": (options.queues, 1)}
        print(json.dumps({name: spread(*shape, options.rate, *times) for name, shape in shapes.items()}))
        return
    results = {
        "messages_per_second": round(hqueue_throughput(*times)),
        "concurrency": CONCURRENCY,
        "share_of_concurrency_by_partition": round(slow_share("partition", CONCURRENCY, *times), 3),
        "share_of_concurrency_by_key": round(slow_share("key", 1, *times), 3),
    }
    if options.kafka:
        results["kafka_messages_per_second"] = round(kafka_throughput(options.kafka, options.kafka_warm_up, options.seconds))
    print(json.dumps(results))


if __name__ == "__main__":
    main()
