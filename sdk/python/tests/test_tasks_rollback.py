"""A rollback undoes a job, or else the enqueue is refused."""

import asyncio
import contextlib
import json
import os
import subprocess

import asyncpg
import psycopg
import psycopg2
import pytest
from postgres import Postgres
from sqlalchemy import NullPool, create_engine, event, make_url
from sqlalchemy.ext.asyncio import AsyncSession, async_scoped_session, async_sessionmaker, create_async_engine
from sqlalchemy.orm import Session, scoped_session, sessionmaker

from hqueue_sdk.tasks import EnqueueManyError, Tasks

AWKWARD = "Zoë's \"%s\" :p0 $1 \\ \0"


@pytest.fixture(scope="module")
def database():
    with contextlib.closing(Postgres()) as database:
        database.sql(subprocess.run([os.environ["HQUEUE_BIN"], "outbox", "sql"], capture_output=True, check=True).stdout)
        yield database


class Shop:
    def __init__(self, url):
        self.url = url
        self.tasks = Tasks("q")
        self.note = self.tasks.task(name="note")(lambda text: None)

    def engine(self, create, driver, **options):
        return create(make_url(self.url).set(drivername=f"postgresql+{driver}", query={}), poolclass=NullPool, **options)

    def jobs(self, transaction, *texts):
        return [self.note.using(transaction=transaction).job(text) for text in texts]

    def select(self, columns):
        with psycopg.connect(self.url) as connection:
            return connection.execute(f"SELECT {columns} FROM hqueue_outbox.messages ORDER BY id").fetchall()

    def committed(self):
        return [json.loads(value)["text"] for (value,) in self.select("value")]


@pytest.fixture
def shop(database):
    database.sql("DELETE FROM hqueue_outbox.messages")
    return Shop(database.url)


def refused():
    return pytest.raises(ValueError, match="not in a transaction")


@pytest.mark.parametrize("driver", ["psycopg", "psycopg2"])
def test_sqlalchemy(shop, driver):
    engine = shop.engine(create_engine, driver)
    for transaction in (Session(engine), scoped_session(sessionmaker(engine)), engine.connect(), engine.raw_connection()):
        for end in (transaction.rollback, transaction.commit):
            shop.note.using(transaction=transaction).enqueue(end.__name__)
            shop.tasks.enqueue_many(shop.jobs(transaction, AWKWARD, 2))
            end()
        transaction.close()
    with pytest.raises(TypeError, match="not Engine"):
        shop.note.using(transaction=engine).enqueue("refused")
    with Session(shop.engine(create_engine, driver, isolation_level="AUTOCOMMIT")) as session, refused():
        shop.note.using(transaction=session).enqueue("at once")
    assert shop.committed() == ["commit", AWKWARD, 2] * 4


def test_a_listener_of_sqlalchemy_may_begin_the_transaction(shop):
    engine = shop.engine(create_engine, "psycopg", isolation_level="AUTOCOMMIT")
    event.listen(engine, "begin", lambda connection: connection.exec_driver_sql("BEGIN"))
    with engine.connect() as connection:
        for end in (connection.rollback, connection.commit):
            shop.note.using(transaction=connection).enqueue(end.__name__)
            end()
    assert shop.committed() == ["commit"]


@pytest.mark.parametrize("driver", ["psycopg", "asyncpg"])
def test_async_sqlalchemy(shop, driver):
    async def main():
        engine = shop.engine(create_async_engine, driver)
        scoped = async_scoped_session(async_sessionmaker(engine), asyncio.current_task)
        for transaction in (AsyncSession(engine), scoped, await engine.connect()):
            for end in (transaction.rollback, transaction.commit):
                await shop.note.using(transaction=transaction, delay=60).aenqueue(end.__name__)
                await shop.tasks.aenqueue_many(shop.jobs(transaction, AWKWARD, 2))
                await end()
            with pytest.raises(TypeError, match="needs aenqueue"):
                shop.note.using(transaction=transaction).enqueue("refused")
            await transaction.close()
        async with AsyncSession(shop.engine(create_async_engine, driver, isolation_level="AUTOCOMMIT")) as session:
            with refused():
                await shop.note.using(transaction=session).aenqueue("at once")

    asyncio.run(main())
    assert shop.committed() == ["commit", AWKWARD, 2] * 3


@pytest.mark.parametrize("driver", [psycopg, psycopg2])
@pytest.mark.parametrize("is_cursor", [False, True])
def test_auto_commit_is_refused_only_outside_a_block(shop, driver, is_cursor):
    with contextlib.closing(driver.connect(shop.url)) as connection:
        connection.autocommit = True
        cursor = connection.cursor()
        enqueue = shop.note.using(transaction=cursor if is_cursor else connection).enqueue
        cursor.execute("BEGIN")
        enqueue(0)
        cursor.execute("COMMIT")
        with refused():
            enqueue(1)
        with connection.transaction() if driver is psycopg else connection:
            enqueue(2)
    assert shop.committed() == [0, 2]


def test_async_drivers_are_refused_outside_a_transaction(shop):
    async def check_refused(transaction):
        with refused():
            await shop.note.using(transaction=transaction).aenqueue("alone")
        with pytest.raises(EnqueueManyError, match="not in a transaction"):
            await shop.tasks.aenqueue_many(shop.jobs(transaction, "in", "bulk"))

    async def main():
        async with asyncpg.create_pool(shop.url, min_size=1) as pool, pool.acquire() as connection:
            await check_refused(pool)
            await check_refused(connection)
            async with connection.transaction():
                await shop.note.using(transaction=connection).aenqueue(1)
        async with shop.engine(create_async_engine, "asyncpg").begin() as connection:
            await check_refused((await connection.get_raw_connection()).driver_connection)
        async with await psycopg.AsyncConnection.connect(shop.url, autocommit=True) as connection:
            await check_refused(connection)
            await check_refused(connection.cursor())
            async with connection.transaction():
                await shop.note.using(transaction=connection).aenqueue(2)

    asyncio.run(main())
    assert shop.committed() == [1, 2]


def test_a_list_takes_one_statement_for_each_chunk_of_a_transaction(shop):
    engine = shop.engine(create_engine, "psycopg")
    statements = []
    with engine.begin() as kept, engine.connect() as undone:
        event.listen(kept, "before_cursor_execute", lambda *_: statements.append(None))
        first = shop.note.using(transaction=kept, key="k", headers={"h": "é"}, delay=3600).job(0)
        assert shop.tasks.enqueue_many([first, *shop.jobs(kept, *range(1, 1500)), *shop.jobs(undone, "a", "b")]) == 1502
    assert (shop.committed(), len(statements)) == (list(range(1500)), 2)
    assert shop.select("queue, topic, key, headers, deliver_at > now()")[0] == ("q", "note", "k", {"h": "é"}, True)


def test_a_generator_may_end_the_transaction_between_its_jobs(shop):
    def jobs():
        for end in (connection.commit, connection.rollback, connection.commit):
            yield from shop.jobs(connection, end.__name__)
            end()

    with contextlib.closing(psycopg.connect(shop.url)) as connection:
        shop.tasks.enqueue_many(jobs())
    assert shop.committed() == ["commit", "commit"]


def test_a_job_that_the_database_refuses_fails_the_earlier_ones(shop):
    with psycopg.connect(shop.url) as connection:
        jobs = shop.jobs(connection, *range(4))
        jobs[2] = shop.note.using(transaction=connection, delay=400 * 86400).job("too late")
        with pytest.raises(EnqueueManyError, match="366 days") as raised:
            shop.tasks.enqueue_many(jobs)
    assert [each.index for each in raised.value.failed] == [0, 1, 2, 3]
    assert shop.committed() == []


def test_a_pipeline_in_autocommit_needs_a_transaction(shop):
    with psycopg.connect(shop.url, autocommit=True) as connection, connection.pipeline():
        note = shop.note.using(transaction=connection)
        connection.execute("SELECT 1")
        with refused():
            note.enqueue("at once")
        for end in ("ROLLBACK", "COMMIT"):
            connection.execute("BEGIN")
            note.enqueue(end)
            connection.execute(end)
            with refused():
                note.enqueue("too late")
        with connection.transaction():
            note.enqueue("in a block")
    assert shop.committed() == ["COMMIT", "in a block"]


def test_an_async_pipeline_in_autocommit_needs_a_transaction(shop):
    async def main():
        async with await psycopg.AsyncConnection.connect(shop.url, autocommit=True) as connection, connection.pipeline():
            note = shop.note.using(transaction=connection)
            await connection.execute("SELECT 1")
            with refused():
                await note.aenqueue("at once")
            async with connection.transaction():
                await note.aenqueue("in a block")

    asyncio.run(main())
    assert shop.committed() == ["in a block"]
