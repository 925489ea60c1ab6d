"""Calls that are safe to repeat leave a silent connection, whether it is pooled, borrowed or shared."""

import contextlib
import socket
from concurrent.futures import ThreadPoolExecutor

import pytest
from helpers import TIMEOUT, values, wait
from relay import Relay

import hqueue_sdk
from hqueue_sdk._silence import Patience, Silence, Traffic


@pytest.mark.parametrize("connection", ["pooled", "borrowed", "shared"])
def test_a_put_is_repeated_on_a_new_connection(broker, queue, monkeypatch, connection):
    monkeypatch.setattr("hqueue_sdk._silence.SILENCE_SECONDS", 0.5)
    with contextlib.closing(Relay(broker.address)) as relay, hqueue_sdk.connect(relay.address, timeout=2 * TIMEOUT) as client:
        if connection == "shared":
            client.ensure_queue("other", partitions=1, ttl=3600).producer()
        producer = client.queue("q").producer()
        client.queue("q").put("t", "first", partition=0)
        silent = [pipe for pipe in relay.pipes if pipe.is_open]
        for pipe in silent:
            pipe.is_silent = True
        if connection == "borrowed":
            client.queue("q").put("t", "second", partition=0, idempotency_key="i")
        else:
            producer.send("t", "second", partition=0).result(TIMEOUT)
        wait(lambda: not all(pipe.is_open for pipe in silent))
    assert values(queue.scan()) == ["first", "second"]


def test_a_broker_that_answers_pings_is_not_left_for_a_frozen_one(broker, queue, monkeypatch):
    for module in ("_watchdog", "_brokers"):
        monkeypatch.setattr(f"hqueue_sdk.{module}.PATIENCE_SECONDS", 3600)
    monkeypatch.setattr(Patience, "give_up", lambda *_: relay.held and client._brokers._watchdog.answering)
    with contextlib.closing(Relay(broker.address)) as relay, ThreadPoolExecutor() as pool, socket.create_server(("127.0.0.1", 0)) as frozen:
        relay.stalled = b"forwarded"
        with hqueue_sdk.connect(f"{relay.address},127.0.0.1:{frozen.getsockname()[1]}") as client:
            put = pool.submit(client.queue("q").put, "t", "forwarded", idempotency_key="i")
            wait(lambda: len(relay.held) > 1)
            relay.resume()
            assert put.result(TIMEOUT).duplicate


def test_received_and_sent_bytes_end_a_silence_but_queued_ones_do_not():
    silence = Silence(Traffic(0, 10))
    for traffic, seconds in [((0, 10), 1), ((0, 20), 2), ((0, 15), 0), ((0, 15), 1), ((7, 15), 0)]:
        silence.add(1, Traffic(*traffic))
        assert silence.seconds == seconds


def test_patience_doubles_and_the_last_try_is_not_given_up():
    patience = Patience()
    assert [patience.give_up(seconds) for seconds in (2, 3, 5, 6)] == [False, True, False, True]
    assert not Patience(repeatable_until=0).give_up(60)
