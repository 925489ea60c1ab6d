"""Plain messages. Each value starts with its number."""

from random import Random

from hqueue_sdk import Message
from servers import Deployment, stopping
from tally import Tally, TrainingFailed, in_parallel, wait_until

DIGITS = 8
TTL_SECONDS = 3600


def values(random: Random, count: int, size: int) -> list[bytes]:
    return [b"%0*d%s" % (DIGITS, number, random.randbytes((size - DIGITS) // 2).hex().encode()) for number in range(count)]


def number_of(value: bytes) -> int:
    return int(value[:DIGITS])


def single_puts(deployment: Deployment, random: Random) -> None:
    """Puts of 1 KiB to an attached listener: from one caller, from many, and through a producer that does not wait for each."""
    sent = values(random, deployment.scaled(8000), 1024)
    tally = Tally(len(sent))
    numbers = range(len(sent))

    def listen(messages: list[Message]) -> None:
        for message in messages:
            tally.add(number_of(message.value))

    with deployment.connect() as client, deployment.connect() as listener:
        queue = client.ensure_queue("singles", partitions=6, ttl=TTL_SECONDS)
        with listener.queue("singles").subscribe_batch("listener", listen, start="earliest"):
            in_parallel(1, lambda number: queue.put("event", sent[number]), numbers[0::4])
            in_parallel(12, lambda number: queue.put("event", sent[number], partition=number % 6), numbers[1::4])
            with queue.producer() as producer:
                in_parallel(12, lambda number: producer.send("event", sent[number]).result(), numbers[2::4])
                for number in numbers[3::4]:
                    producer.send("event", sent[number])
            tally.wait()


def batches(deployment: Deployment, random: Random) -> None:
    """Small messages with keys and headers, for a listener with a filter and for a consumer that pulls."""
    sent = values(random, deployment.scaled(16_000), 160)
    pushed = Tally(len(sent) // 2)
    pulled = Tally(len(sent))
    with deployment.connect() as client:
        queue = client.ensure_queue("batches", partitions=4, ttl=TTL_SECONDS)
        with queue.subscribe("even", lambda message: pushed.add(number_of(message.value) // 2), topics=["even"], start="earliest"):
            with queue.producer() as producer:
                for number, value in enumerate(sent):
                    producer.send("odd" if number % 2 else "even", value, key=f"device-{random.randrange(400)}", headers={"region": "eu"})
            pushed.wait()
        with queue.pull("report", start="earliest", idle_timeout=60) as messages:
            for _, message in zip(sent, messages, strict=False):
                pulled.add(number_of(message.value))
            messages.commit()
        pulled.wait()


def command_line(deployment: Deployment, random: Random) -> None:
    """Large batches from the command line, which is faster than Python, to an attached listener and to a Thrift server."""
    directory = deployment.site.directory
    compression = "none" if deployment.is_on_postgres else "zstd"
    loads = [("lines", 120_000, 80, "none", "--attach"), ("records", 20_000, 1500, compression, "--listen=127.0.0.1:0")]
    for queue, count, size, codec, transport in loads:
        sent = values(random, deployment.scaled(count), size)
        (directory / "input").write_bytes(b"\n".join(sent) + b"\n")
        deployment.run("create", queue, "--partitions", "4", "--compression", codec)
        printed = directory / "printed"
        with printed.open("wb") as output:
            listener = deployment.site.start("subscribe", queue, "--name=printer", "--from=earliest", transport, *deployment.flags, output=output)
        with stopping(listener):
            deployment.run("put", queue, "--topic", "line", "--file", directory / "input")
            wait_until(lambda: printed.read_bytes().count(b"\n") >= len(sent), f"the messages of {queue}")  # noqa: B023
        scanned = deployment.run("scan", queue).count(b"\n")
        if scanned < len(sent):
            raise TrainingFailed(f"a scan of {queue} has found {scanned} of {len(sent)} messages")
