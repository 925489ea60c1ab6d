"""The SDK in processes that log, handle signals, fork, exit or use gevent in their own ways."""

import textwrap

import pytest
from helpers import run_python, values

from hqueue_sdk import Queue
from hqueue_sdk.testing import Broker

PRELUDE = """
import asyncio, atexit, logging, os, signal, sys, threading, time, hqueue_sdk
client = hqueue_sdk.connect(sys.argv[1])
queue = client.queue("q")
producer = queue.producer()
"""


def run(broker: Broker, code: str, first: str = "") -> list[str]:
    done = run_python(first + PRELUDE + textwrap.dedent(code), broker.url.replace("127.0.0.1", "localhost"))
    assert "Traceback" not in done.stderr, done.stderr
    return done.stdout.split()


def test_a_log_handler_can_put_and_the_application_can_hold_its_lock(broker: Broker, queue: Queue) -> None:
    code = """
        class Shipper(logging.Handler):
            def emit(self, record):
                queue.put("t", record.getMessage().split()[0], partition=0)
                shipped.set()
        shipper, shipped = Shipper(), threading.Event()
        logging.basicConfig(level=logging.DEBUG, handlers=[shipper])
        with shipper.lock:
            delivery = producer.send("t", "v", partition=99)
            while not delivery.done():
                time.sleep(0.01)
            queue.put("t", "locked", partition=0)
        shipped.wait()
        if os.fork() == 0:
            logging.info("child")
            os._exit(0)
        os.wait()
    """
    run(broker, code)
    assert values(queue.scan()) == ["locked", "dropped", "child"]


def test_a_signal_handler_can_use_the_producer_at_every_line_of_a_send(broker: Broker, queue: Queue) -> None:
    code = """
        def interrupt(frame, event, argument):
            if "hqueue_sdk" in frame.f_code.co_filename:
                signal.raise_signal(signal.SIGUSR1)
                return interrupt
        signal.signal(signal.SIGUSR1, lambda *_: (producer.send("t", "v").result(), producer.flush(), print("sent")))
        sys.settrace(interrupt)
        producer.send("t", "v")
        sys.settrace(None)
        signal.signal(signal.SIGTERM, lambda *_: (client.close(), print("sent", flush=True), os._exit(0)))
        signal.raise_signal(signal.SIGTERM)
    """
    assert len(run(broker, code)) == len(values(queue.scan())) > 10


@pytest.mark.parametrize(
    ("first", "code"),
    [
        ("", "send()"),
        ("", "atexit.register(send)"),
        ("import atexit; atexit.register(lambda: send())", ""),
        ("", "threading.Thread(target=lambda: (threading.main_thread().join(), send())).start()"),
    ],
    ids=["main", "atexit", "last-atexit", "thread"],
)
def test_an_exiting_process_resolves_names_and_stores_its_messages(broker: Broker, queue: Queue, first: str, code: str) -> None:
    run(broker, f"send = lambda: hqueue_sdk.connect(sys.argv[1]).queue('q').producer().send('t', 'v')\n{code}", first)
    assert values(queue.scan()) == ["v"]


def test_a_fork_that_skips_pythons_hooks(broker: Broker, queue: Queue) -> None:
    code = """
        import ctypes
        # Such a fork breaks the interpreter if another thread is waiting to run.
        time.sleep(0.5)
        if ctypes.PyDLL(None).fork() == 0:
            producer.send("t", "child", partition=0)
            client.close()
            os._exit(0)
        os.wait()
        producer.send("t", "parent", partition=0)
    """
    run(broker, code)
    assert values(queue.scan()) == ["child", "parent"]


@pytest.mark.parametrize("before", ["", "import hqueue_sdk"], ids=["patched-first", "imported-first"])
def test_greenlets_wait_cooperatively_and_see_no_event_loop(broker: Broker, before: str) -> None:
    code = """
        pull = queue.pull("p")
        waiting, heard = gevent.spawn(next, pull), gevent.event.AsyncResult()
        queue.subscribe("s", lambda _: heard.set(gevent.get_hub()))
        queue.put("t", "v")
        # Django refuses database queries on a thread that has a running event loop.
        print(waiting.get().text(), heard.get() is gevent.get_hub(), asyncio._get_running_loop())

        def relay():
            producer.send("t", "v", partition=99)
            try:
                producer.flush()
            except hqueue_sdk.Error:
                print("failed")
        gevent.joinall([gevent.spawn(relay) for _ in range(2)])
        signal.signal(signal.SIGALRM, lambda *_: (client.close(), sys.exit()))
        signal.setitimer(signal.ITIMER_REAL, 0.1)
        time.sleep(600)
    """
    first = f"{before}\nimport gevent.event, gevent.monkey; gevent.monkey.patch_all()"
    assert run(broker, code, first) == ["v", "True", "None", "failed", "failed"]


@pytest.mark.parametrize("install", ["signal.signal", "asyncio.get_running_loop().add_signal_handler"])
@pytest.mark.parametrize("is_late", [False, True])
def test_run_leaves_the_host_its_signals(broker: Broker, install: str, is_late: bool) -> None:
    code = f"""
        import hqueue_sdk.aio
        async def main():
            client, signals = await hqueue_sdk.aio.connect(sys.argv[1]), asyncio.Queue()
            await client.queue("q").subscribe("s", print)
            running = asyncio.create_task(client.run())
            if {is_late}:
                await asyncio.sleep(0)
            {install}(signal.SIGTERM, lambda *_: signals.put_nowait("host"))
            await asyncio.sleep(0)
            for _ in range(2):
                signal.raise_signal(signal.SIGTERM)
                print(await signals.get())
                if {is_late}:
                    client.stop()
                await running
        asyncio.run(main())
    """
    assert run(broker, code) == ["host", "host"]


def test_run_leaves_a_signal_alone_that_is_handled_in_c(broker: Broker) -> None:
    code = """
        gevent.signal_handler(signal.SIGTERM, lambda: (print("host"), client.stop()))
        queue.subscribe("s", print)
        gevent.spawn(signal.raise_signal, signal.SIGTERM)
        client.run()
    """
    assert run(broker, code, "import gevent.monkey; gevent.monkey.patch_all()") == ["host"]
