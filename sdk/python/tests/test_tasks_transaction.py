"""Enqueues in a transaction of each of the usual PostgreSQL drivers."""

import asyncio
import contextlib
import os
import subprocess
from datetime import UTC, datetime, timedelta

import asyncpg
import psycopg
import psycopg2
import pytest
from helpers import rows, wait
from postgres import Postgres

from hqueue_sdk import Client
from hqueue_sdk.tasks import Tasks
from hqueue_sdk.testing import Broker


def enqueue_blocking(tasks, note, driver, url):
    with contextlib.closing(driver.connect(url)) as connection:
        note.using(transaction=connection).enqueue("rolled back")
        connection.rollback()
        assert note.using(transaction=connection, key=b"k", headers={"h": b"'%s"}).enqueue(driver.__name__).id is None
        times = [{"delay": 3600}, {"deliver_at": datetime.now(UTC) + timedelta(hours=1)}]
        tasks.enqueue_many(note.using(transaction=connection.cursor(), **each).job("later") for each in times)
        for options in ({"name": "n"}, {"every": 60}, {"idempotency_key": "i"}, {"key": b"\xff"}, {"headers": {"h": "\0"}}):
            with pytest.raises(ValueError, match="transaction"):
                note.using(transaction=connection, **options).enqueue("invalid")
        with pytest.raises(TypeError, match="async connection"):
            asyncio.run(note.using(transaction=connection).aenqueue("blocking"))
        connection.commit()


async def enqueue_async(note, connect, url, text):
    connection = await connect(url)
    enqueuer = note.using(transaction=connection)
    with pytest.raises(TypeError, match="needs aenqueue"):
        async with connection.transaction():
            await enqueuer.aenqueue("rolled back")
            enqueuer.enqueue("never awaited")
    async with connection.transaction():
        await enqueuer.aenqueue(text)
    await connection.close()


def test_only_committed_jobs_are_stored():
    with contextlib.closing(Postgres()) as database:
        database.sql(subprocess.run([os.environ["HQUEUE_BIN"], "outbox", "sql"], capture_output=True, check=True).stdout)
        with Broker("standalone", "--outbox", database.url) as broker:
            broker.create_queue("q")
            with Client(broker.url) as closed:
                tasks = Tasks("q", client=closed)
            note = tasks.task(name="note")(lambda text: None)
            for driver in (psycopg, psycopg2):
                enqueue_blocking(tasks, note, driver, database.url)
            asyncio.run(enqueue_async(note, psycopg.AsyncConnection.connect, database.url, "async psycopg"))
            asyncio.run(enqueue_async(note, asyncpg.connect, database.url, "asyncpg"))
            wait(lambda: not database.sql("SELECT * FROM hqueue_outbox.messages"))
            with Client(broker.url) as client:
                jobs = sorted((each.json()["text"], each.key[:7], each.headers.get("h")) for each in client.queue("q").scan())
            assert jobs[:2] == [("async psycopg", "hq-any-", None), ("asyncpg", "hq-any-", None)]
            assert jobs[2:] == [("psycopg", "k", b"'%s"), ("psycopg2", "k", b"'%s")]
            assert len(rows(broker, "delayed", "list", "q")) == 4
